//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! The lowest part of the state machine: what it stores, and how. Use it through `warlock-store`.
//! A module imports only those below it.
//!
//! | module | contents |
//! |---|---|
//! | `storage` | tables in memory or on disk; the connection to a backing Redis |
//! | `access` | users, security policy, certificate authorities, join tokens |
//! | `log` | the encoding of log entries |
//! | `value` | items, the values of each type, and their `DUMP` payloads |
//! | `base` | limits, feature versions, errors, deadlines, hashing, numbers, patterns |

#![expect(missing_docs, reason = "most items are public only for the other crates of the store")]
#![expect(rustdoc::private_intra_doc_links, reason = "it is documented with its private items")]
#![expect(clippy::len_without_is_empty, reason = "no caller would use it")]

pub mod access;
pub mod base;
pub mod log;
pub mod storage;
pub mod value;
