//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The middle part of the state machine: the state, and all behaviour that is not a command. Use it
//! through `warlock-store`. A module imports only those below it.
//!
//! | module | contents |
//! |---|---|
//! | `features` | locks, blocked clients, subscriptions, scripts, etcd keys, eviction, exports |
//! | `snapshot` | snapshots, restores and write-backs |
//! | `keyspace` | the state, and the scope through which a step accesses it |

#![expect(missing_docs, reason = "most items are public only for the other crates of the store")]
#![expect(rustdoc::private_intra_doc_links, reason = "it is documented with its private items")]
#![expect(clippy::len_without_is_empty, reason = "no caller would use it")]

pub mod features;
pub mod keyspace;
pub mod snapshot;
