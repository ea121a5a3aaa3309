//! The HTTP API and its applications, with real nodes.

mod description;
mod feeds;
pub(crate) mod logins;
mod memory;
mod registry;
mod routes;
mod server;
mod sessions;
mod watch;
