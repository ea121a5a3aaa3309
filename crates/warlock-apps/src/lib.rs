//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The systems that are built on the lock server. They plug into the gateway as routers, and reach
//! their node as RESP clients.
//!
//! | module | system |
//! |---|---|
//! | [`registry`] | the domain registry |
//! | `objects`, [`yjs`] | shared sets and counters, and Yjs documents |
//! | [`local`] | local apps: their files, and their names in mDNS |
//! | [`rooms`] | the voters of rooms |
//! | `routes`, `sockets` | the WebSockets of these systems |

#[cfg(test)]
#[path = "../../warlock-gateway/src/routes/description/generator.rs"]
mod description;
#[cfg(test)]
#[path = "../../warlock-gateway/src/fuzzing.rs"]
mod fuzzing;
mod limits;
pub mod local;
mod objects;
mod process;
pub mod registry;
pub mod rooms;
mod routes;
mod sockets;
pub mod yjs;

pub use routes::websockets;
#[cfg(test)]
use warlock_gateway::parameters;
