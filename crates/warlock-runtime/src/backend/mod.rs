//! The I/O behind the storage backends `disk` and `redis`.

pub(crate) mod fetchers;
pub mod lsm;
pub mod redis;
