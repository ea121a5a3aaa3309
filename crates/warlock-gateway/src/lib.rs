//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The HTTP API of a node: keys, locks, sessions, commands and feeds. It also serves the console,
//! and the routers that `warlock-apps` plugs in.

#[macro_use]
mod declare;

mod console;
#[cfg(test)]
#[path = "routes/description/generator.rs"]
mod description;
pub mod feeds;
#[cfg(test)]
mod fuzzing;
pub mod json;
pub mod limits;
mod logins;
pub mod parameters;
pub mod routes;
pub mod server;
pub mod text;

pub use warlock_bridge::auth::{Caller, Gateway};
pub use warlock_bridge::budget::Budget;
pub use warlock_bridge::link::{
    Access, App, AppPort, CertificateNames, Command, IntoResult, Node, Peer, Reply, Script,
};
pub use warlock_bridge::problem::Problem;
pub use warlock_errors::{ErrorCode, HttpError};
