//! The life cycle of a cluster and its data directories: bootstrap, restart, operator commands and
//! disaster recovery.

pub(crate) mod after_gap;
pub(crate) mod bootstrap;
mod clock_note;
pub(crate) mod disaster;
pub(crate) mod dropped;
pub(crate) mod error;
pub(crate) mod floor;
pub(crate) mod flushed;
pub(crate) mod history;
mod kept_log;
pub(crate) mod operator;
pub(crate) mod proof;
pub(crate) mod queries;
pub(crate) mod recovery;
pub(crate) mod rejection;
pub(crate) mod roll_forward;
pub(crate) mod starts;
pub(crate) mod succession;
pub(crate) mod token;
