//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! What tests and benchmarks share. Of the workspace it needs only `warlock-resp`, so the tests of
//! every other crate can use it.

mod error;
mod isolation;
mod need;
mod target;

pub mod bucket;
pub mod client;
pub mod dev;
pub mod http;
pub mod node;
pub mod ports;
pub mod process;
pub mod redis;
pub mod reference;
pub mod relay;
pub mod seeds;
pub mod wait;

pub use error::{Context, Error, Result};
pub use isolation::in_own_process;
pub use need::Need::Root;
pub use need::{Need, can_run};
pub use target::target;
