//! The life cycle of a cluster and its data directories: bootstrap, restart and disaster recovery.

pub(crate) mod bootstrap;
pub(crate) mod disaster;
pub(crate) mod operator;
pub(crate) mod proof;
pub(crate) mod recovery;
pub(crate) mod starts;
pub(crate) mod succession;
