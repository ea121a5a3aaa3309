//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Load generator and side-by-side measurements.
//!
//! [`workload`] says what is sent, [`resp`], [`http_load`] and [`etcd_load`] send it, [`system`]
//! starts the servers, [`pairs`] alternates between two of them, and `cases` holds one module for
//! each figure of the report. `docs/internals/benchmarks.md` explains them.

pub mod callgrind;
pub mod cases;
pub mod client;
pub mod closed_loop;
pub mod crowd;
pub mod driver;
pub mod environment;
pub mod etcd_load;
mod grpc;
pub mod http_load;
pub mod link;
pub mod machine;
pub mod page;
pub mod pairs;
pub mod plot;
pub mod reply;
pub mod report;
pub mod resp;
pub mod slow_syncs;
pub mod suite;
pub mod system;
pub mod trace;
pub mod workload;
pub mod zookeeper_load;

pub use warlock_support::{Context, Error, Result};
