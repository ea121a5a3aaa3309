//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The Warlock daemon: settings, role tasks, peers, front end, metrics.

mod clock;
mod core;
pub mod dev;
mod fetchers;
mod files;
mod first_release;
mod front;
mod http;
pub mod log;
mod metrics;
mod peer;
mod priority;
pub mod program;
mod service;
pub mod settings;
mod shutdown;
mod side;
mod watcher;

/// Exit status of a node that is of no use to start again: it was removed, or is too old.
pub const USELESS: u8 = 3;

pub use core::{
    Inspected, Migration, Rescue, RunError, Start, follow_join_file, is_migrating, restore, run,
};
pub use first_release::is_first_release;
pub use peer::frame;
pub use warlock_node::status;
pub use watcher::{WATCH_FLAG, Watcher, watch};
