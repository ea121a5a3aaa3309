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
//! deadline gets [`ReadOutcome::Limbo`] and asks through the log.
//!
//! *Atomicity.* What a command looks at or changes stays locked to its end, and the counters are
//! changed before that. So each command is one point in time for every other.
//!
//! *Outcome and events.* A step replies, or parks its client and writes nothing. What it means for
//! other clients of this node, who wait or listen, is told by [`Event`]s.

mod accounts;
mod applier;
mod clients;
mod command;
mod commands;
pub mod conformance;
mod core;
mod deadline;
mod directive;
pub mod entry;
mod events;
mod eviction;
mod image;
mod item;
mod legacy;
pub mod limits;
mod locks;
mod lua;
mod number;
mod parts;
mod pattern;
mod placement;
mod prefetch;
mod rdb;
mod reader;
mod restore;
mod scope;
mod scripts;
mod settings;
mod shared;
mod side;
mod snapshot;
mod state_kinds;
mod storage;
mod transaction;
mod value;

pub use self::core::Replaced;
pub use applier::{Applier, new, with_backend};
pub use clients::{Audience, Presence, Process};
pub use command::{
    Bond, CATEGORIES, COMMANDS, Class, CommandSpec, ConnectionCommand, check, command_reply,
    help_reply, is_heavy, key_slot, lookup, usage,
};
pub use directive::Directive;
pub use events::{Event, LOST_REPLY};
pub use legacy::RULES;
pub use reader::{ReadOutcome, Reader, ShortReads};
pub use restore::{Audit, Contents, Restore, RestoreError, Restored};
pub use settings::Settings;
pub use shared::Checkpoint;
pub use side::{Side, SideFault, SideServer};
pub use snapshot::{SNAPSHOT_VERSION, SnapshotStep, SnapshotStream};
pub use storage::Backend;
pub use storage::disk::{DiskOptions, Fetch, Pressure, WriteBack};
pub use storage::engine::{Change, Edition, Engine};
pub use transaction::{Transaction, parse_database};

/// Has the example of the contract compiled.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/internals/engines.md")]
struct Contract;
