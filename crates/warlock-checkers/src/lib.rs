//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Test clients that record what they are told, and the checkers of those records. The simulator
//! and the tests of real processes share them.

#![expect(missing_docs, reason = "most items are public only for the simulator")]

pub mod actors;
pub mod check;
pub mod forms;
pub mod history;
pub mod ledger;
pub mod random;
