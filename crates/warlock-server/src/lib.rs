//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The Warlock daemon: settings, role tasks, peers, front end, metrics.

mod backend;
pub mod cli;
mod cluster;
mod daemon;
mod first_release;
mod http;
mod metrics;
mod peer;
mod process;
mod resp;
mod runtime;
pub mod settings;
