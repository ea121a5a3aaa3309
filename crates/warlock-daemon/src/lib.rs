//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The part of `warlockd` that no request passes through: it starts and stops the threads and tasks
//! of `warlock-runtime`, and has the offline tools. A module imports only those below it.
//!
//! | module | contents |
//! |---|---|
//! | `cli` | the command line, and the development cluster |
//! | `daemon` | the lifecycle of a node: start, run, stop |
//! | `cluster` | bootstrap, join, restore, recover, migrate, and the detection of rival clusters |
//! | `security` | the audit file, `reset-admin`, and new keys for administrative commands |
//! | `first_release` | a reader for the data directories of the first release |
//! | `unit` | the systemd unit of a node: its directory, user, sandbox and volume |

mod cli;
mod cluster;
mod daemon;
mod first_release;
mod security;
mod unit;

pub use cli::main;
pub use warlock_node::client::HeapFacts;
pub use warlock_runtime::process::heap::Allocator;
