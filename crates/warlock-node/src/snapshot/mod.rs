//! Snapshots: when they are taken, and how they are written, sent and backed up.

pub(crate) mod backup;
pub(crate) mod backups;
pub(crate) mod export;
pub(crate) mod job;
pub(crate) mod log_shipping;
pub(crate) mod pace;
pub(crate) mod policy;
pub(crate) mod retention;
pub(crate) mod transfers;
pub(crate) mod undo;
pub(crate) mod worker;
pub(crate) mod write_backs;
