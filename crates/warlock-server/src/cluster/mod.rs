//! How a node gets a cluster: by bootstrap, join, restart, restore, recovery or migration.

pub(crate) mod bootstrap;
pub(crate) mod join;
pub(crate) mod migrate;
pub(crate) mod recovery;
pub(crate) mod rescue;
