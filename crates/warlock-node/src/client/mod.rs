//! The client front end: parses requests, runs them or sends them to the log, and replies in order.
//!
//! The caller owns the sockets. It gives each I/O worker a [`Turn`] and its [`Connection`]s. In one
//! iteration of its event loop, a worker hands over the host's answers and the clients' bytes,
//! finishes the turn, forwards the requests for the host, and flushes each connection. Work is
//! therefore batched per turn, not paid per command.
//!
//! Each module imports only those below it:
//!
//! | module | holds |
//! |---|---|
//! | `connection` | one connection; start reading at `connection/request.rs` |
//! | `commands` | the connection commands: one row and one function each |
//! | `state` | the settings of a connection, which those commands change |
//! | `worker` | what the connections of one I/O worker share |
//! | `front` | what all workers of a node share |
//!
//! The front end never reorders the replies of a connection, never reads local state without a
//! lease or a read index requested after the read arrived (L3), and never holds more memory for a
//! client than [`limits`] allow.

mod commands;
mod connection;
mod front;
pub mod limits;
mod state;
mod worker;

pub use commands::{command_table, has_no_effect, parse_users_file};
pub use connection::{Connection, Connections, may_be_paced};
pub use front::endpoint::Endpoint;
pub use front::registry::Client;
pub use front::tuning::{LogLevel, Tuning};
pub use front::{Front, HeapFacts, Identity, Pose, ProcessFacts, Surroundings, UnixSocket};
pub use state::login::user_without_password;
pub use state::origin::{CertificateNames, Origin};
pub use worker::Turn;
pub use worker::polling::{Awaited, Polling};
pub use worker::reads::Reads;

#[cfg(test)]
mod tests;
