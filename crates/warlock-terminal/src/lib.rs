//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! What the command lines of `warlockd` and `warlock-admin` share.

pub mod manual;
pub mod secrets;
pub mod usage;
pub mod wrap;
