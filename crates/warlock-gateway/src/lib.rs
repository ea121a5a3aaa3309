//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The HTTP API of a node: keys, locks, sessions, commands and feeds.
