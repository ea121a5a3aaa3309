//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The HTTP API of a node: keys, locks, sessions, commands and feeds. It also serves the console.

pub mod auth;
mod console;
pub mod feeds;
pub mod json;
pub mod limits;
pub mod link;
mod parameters;
pub mod problem;
pub mod routes;
pub mod server;
mod text;

pub use auth::{Caller, Gateway, Visit};
pub use link::{Access, CertificateNames, Command, Node, Peer, Reply, Script};
pub use problem::Problem;
pub use warlock_errors::{ErrorCode, HttpError};
