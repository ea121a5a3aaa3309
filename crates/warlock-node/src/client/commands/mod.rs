//! Connection commands: those that concern a connection or this node, not the data.

pub(crate) mod acl;
pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod discovery;
pub(crate) mod info;
pub(crate) mod maintenance;
pub(crate) mod memory;
pub(crate) mod monitor;
pub(crate) mod server;
pub(crate) mod slow_log;
pub(crate) mod topology;
