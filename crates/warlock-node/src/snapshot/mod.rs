//! Snapshots: when they are taken, and how they are written, sent and backed up.

pub(crate) mod backup;
pub(crate) mod transfers;
pub(crate) mod worker;
