//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The HTTP API of a node: keys, locks, sessions, commands, feeds, and the WebSockets of shared
//! objects and Yjs. It also serves the console and the files of apps.

#[macro_use]
mod declare;

mod apps;
mod console;
pub mod feeds;
#[cfg(test)]
#[path = "../../warlock-bridge/src/fuzzing.rs"]
mod fuzzing;
pub mod json;
pub mod limits;
mod logins;
mod parameters;
pub mod routes;
pub mod server;
pub mod sockets;
mod text;

pub use warlock_bridge::auth::{Caller, Gateway};
pub use warlock_bridge::budget::Budget;
pub use warlock_bridge::link::{
    Access, App, AppPort, CertificateNames, Command, Node, Peer, Reply, Script,
};
pub use warlock_bridge::problem::Problem;
pub use warlock_errors::{ErrorCode, HttpError};
