//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The domain registry: a directory of where users can be reached.
