//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! What the gateway and the etcd API share: they accept clients of another protocol, log them in,
//! and pass their requests to the node as RESP (G1).
//!
//! A module imports only those below it.
//!
//! | module | contents |
//! |---|---|
//! | `listener` | TLS detection, and the table of open connections |
//! | `auth` | callers, tokens and tickets |
//! | `link` | RESP connections to the node |
//! | `problem` | errors, and their HTTP statuses |
//! | `places` | tables that users share |
//! | `budget` | the memory of large requests and replies |
//! | `limits` | the limits of links and logins |

pub mod auth;
pub mod budget;
pub mod limits;
pub mod link;
pub mod listener;
pub mod places;
pub mod problem;
