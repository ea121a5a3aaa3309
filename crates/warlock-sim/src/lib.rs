//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Whole Warlock clusters on one thread and in virtual time, everything drawn from one seed.
//! `warlock-checkers` judges what happened.

pub mod links;
pub mod model;
pub mod mutants;

mod judge;
pub mod report;
pub mod rooms;
mod run;
mod users;
mod world;

pub use run::{Options, Outcome, Scene, Verdict, run_seed};
pub use world::Counters;

/// Messages and records live for moments: with the allocator of the system a third more time goes.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
