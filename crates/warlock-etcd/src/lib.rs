//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The etcd v3 API, over gRPC and JSON. Like the gateway, it is a RESP client of its own node (G1),
//! and the node judges every command.
//!
//! A module imports only those below it.
//!
//! | module | contents |
//! |---|---|
//! | `server` | threads, connections, routes, and the framing of gRPC and JSON |
//! | `services` | the methods of the API |
//! | `watches` | the reader of changes, and the positions of watches |
//! | `commands` | requests as commands, and replies as responses |
//! | `seats` | the open connections, and the memory that each holds |
//! | `host` | what the node knows of its cluster |
//! | `status` | errors, with the codes and texts of etcd |
//! | `limits` | every limit |

mod commands;
mod host;
pub mod limits;
mod seats;
mod server;
mod services;
mod status;
mod watches;

pub use host::{Cluster, Facts, Host};
pub use server::{Options, Threads, serve};
