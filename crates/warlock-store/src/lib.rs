//! Internal crate of Warlock, except for the back-end contract ([`Backend`] and [`conformance`]).
//!
//! The deterministic state machine behind the log: keys with values and deadlines.
//!
//! Every replica applies the same batches in the same order with one [`Applier`] and comes to the
//! same state; any number of [`Reader`]s look at it from other threads, and see each command
//! whole or not at all. The crate has no clock, no random source, no thread and no file: time and
//! seeds come with each batch, snapshots leave and enter as chunks of bytes.
//!
//! *Expiry.* A key with a deadline is absent, for everybody, from the moment that log time
//! reaches the deadline. Nothing else makes it expire: a reader whose own clock is past the
//! deadline gets [`ReadOutcome::NeedsLog`] and asks through the log.
//!
//! *Atomicity.* What a command looks at or changes stays locked to its end, and the counters are
//! changed before that. So each command is one point in time for every other.
//!
//! *Outcome and events.* A step replies, or parks its client and writes nothing. What it means for
//! other clients of this node, who wait or listen, is told by [`Event`]s.

mod apply;
mod base;
mod commands;
pub mod conformance;
mod features;
mod keyspace;
mod log;
mod snapshot;
mod storage;
mod value;

pub use apply::applier::Applier;
pub use apply::backend::{Backend, new, with_backend};
pub use apply::fetch::Fetch;
pub use apply::reader::{ReadOutcome, Reader, ShortReads};
pub use base::error::CommandError;
pub use base::limits;
pub use commands::executor::parse_database;
pub use commands::legacy::FEATURE_VERSION;
pub use commands::proxy::catalog::RedisBackend;
pub use commands::table::{
    Bond, CATEGORIES, COMMANDS, Class, CommandSpec, ConnectionCommand, check, command_reply,
    help_reply, is_heavy, key_slot, lookup, usage,
};
pub use keyspace::clients::{ClientCounts, Presence, Process};
pub use keyspace::events::{Event, LOST_REPLY};
pub use keyspace::settings::Settings;
pub use keyspace::shared::Checkpoint;
pub use keyspace::state::Replaced;
pub use log::directive::Directive;
pub use log::entry;
pub use log::transaction::Transaction;
pub use snapshot::install::Restored;
pub use snapshot::restore::{Audit, Contents, Restore};
pub use snapshot::write::{SnapshotStep, SnapshotStream};
pub use snapshot::write_back::WriteBack;
pub use storage::disk::{DiskOptions, Pressure};
pub use storage::engine::{Change, Edition, Engine};
pub use storage::redis::{RedisConnection, RedisFault};
pub use storage::saved::{RestoreError, SNAPSHOT_VERSION};

/// The name of [`RedisBackend`] in the released backend contract.
pub type Side = RedisBackend;

/// Compiles the example of the backend contract.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/internals/engines.md")]
struct Contract;
