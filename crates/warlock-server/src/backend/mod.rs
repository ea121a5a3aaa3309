//! The I/O behind the storage backends `disk` and `redis`.

pub(crate) mod fetchers;
pub(crate) mod lsm;
pub(crate) mod redis;
