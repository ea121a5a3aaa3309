//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The HTTP API of a node: keys, locks, sessions, commands, feeds, and the WebSockets of shared
//! objects and Yjs. It also serves the console and the files of apps.

#[macro_use]
mod declare;

mod apps;
pub mod auth;
mod budget;
mod console;
pub mod feeds;
#[cfg(test)]
mod fuzzing;
pub mod json;
pub mod limits;
pub mod link;
mod parameters;
pub mod problem;
pub mod routes;
pub mod server;
pub mod sockets;
mod text;

pub use auth::{Caller, Gateway, Visit};
pub use budget::Budget;
pub use link::{Access, App, AppPort, CertificateNames, Command, Node, Peer, Reply, Script};
pub use problem::Problem;
pub use warlock_errors::{ErrorCode, HttpError};
