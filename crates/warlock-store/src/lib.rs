//! Internal crate of Warlock, except for the backend contract ([`Backend`] and [`conformance`]).
//!
//! The deterministic state machine behind the log. Every replica applies the same batches in the
//! same order with one [`Applier`]; any number of [`Reader`]s read the state from other threads.
//! The crate has no clock, random source, thread or file: time and seeds come with each batch, and
//! snapshots are streams of chunks.
//!
//! - *Expiry.* A key is absent from the moment that log time reaches its deadline. A reader whose
//!   own clock is past the deadline gets [`ReadOutcome::NeedsLog`], and asks through the log.
//! - *Atomicity.* A command keeps the shards that it touches locked until it ends, and publishes
//!   its counters before it releases them.
//! - *Events.* A step replies, or blocks its client. Its effects on other clients are [`Event`]s.
//!
//! # Layers
//!
//! A module imports only those below it.
//!
//! | module | contents |
//! |---|---|
//! | `conformance` | the checks that every backend must pass |
//! | `apply` | the applier and the reader |
//! | `commands` | the command table, the commands, and the executor that runs them |
//! | `features` | locks, blocked clients, subscriptions, scripts, etcd keys, eviction, exports |
//! | `snapshot` | snapshots, restores and write-backs |
//! | `keyspace` | the state, and the scope through which a step accesses it |
//! | `storage` | tables in memory or on disk; the connection to a backing Redis |
//! | `access` | users, security policy, certificate authorities, join tokens |
//! | `log` | the encoding of log entries |
//! | `value` | items, the values of each type, and their `DUMP` payloads |
//! | `base` | limits, feature versions, errors, deadlines, hashing, numbers, patterns |

pub mod access;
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
pub use apply::applier::history::Outliner;
pub use apply::applier::postponing::Applied;
pub use apply::applier::resuming::DueEntry;
pub use apply::backend::{Backend, new, with_backend};
pub use apply::budget::EntryCost;
pub use apply::compound::{Asking, Compound, CompoundReader};
pub use apply::fetch::Fetch;
pub use apply::forecast::{Forecast, Pending};
pub use apply::outline::{Impact, Outline};
pub use apply::reader::{ReadOutcome, Reader, ShortReads};
pub use base::error::CommandError;
pub use base::limits;
pub use base::number::{first_release_float_sum, human};
pub use base::pattern::Pattern;
pub use base::version::{FEATURE_VERSION, Feature, Version};
pub use commands::legacy::REDIS_VERSION;
pub use commands::listing::{Listing, ListingStep};
pub use commands::observer::{Observed, Observer};
pub use commands::proxy::catalog::RedisBackend;
pub use commands::script_counts::ScriptCounts;
pub use commands::spec::{Bond, Class, CommandSpec, ConnectionCommand, Flag, Group};
pub use commands::spec::{Property, Renewal, Work, Wrapper, usage};
pub use commands::table::{
    COMMANDS, acl_categories, authorize, authorize_name, check, command_reply, help_reply,
    is_heavy, key_slot, lookup,
};
pub use commands::{Args, parse_database};
pub use features::export::{ExportOptions, Exported, Loss, Scratch, export, library_as_written};
pub use features::locks::rewind::{IssuedTokens, LockClaim};
pub use keyspace::clients::{ClientCounts, Presence, Process};
pub use keyspace::counts::{EtcdCounts, LockChange, LockCounts, Lookups, Removals};
pub use keyspace::events::live::{LiveChange, Subject};
pub use keyspace::events::{Event, Glimpse, KeyCounts, LOST_REPLY};
pub use keyspace::pending::Outlook;
pub use keyspace::prefetch::hashed::HashedKeys;
pub use keyspace::refusals::{Addressee, Context, Refusal};
pub use keyspace::settings::Settings;
pub use keyspace::shared::memory_use::{FeedUse, MemoryUse};
pub use keyspace::shared::usage::Sampler;
pub use keyspace::state::Checkpoint;
pub use keyspace::state::Replaced;
pub use log::directive::Directive;
pub use log::entry;
pub use log::transaction::{Serial, Stop, Transaction};
pub use snapshot::install::Restored;
pub use snapshot::restore::{Audit, Contents, Restore};
pub use snapshot::stored::{EngineReader, StoredState};
pub use snapshot::write::{SnapshotStep, SnapshotStream};
pub use snapshot::write_back::{Sweep, WriteBack};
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
