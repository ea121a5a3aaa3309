//! Internal crate of Warlock: its Rust interface may change in any release.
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
//! | `conformance` | the checks that every backend must pass; a default feature |
//! | `apply` | the applier and the reader |
//! | `commands` | the command table, the commands, and the executor that runs them |
//!
//! The layers below these are in `warlock-keyspace` and `warlock-data`.

mod apply;
mod commands;
#[cfg(feature = "conformance")]
pub mod conformance;

pub use apply::applier::Applier;
pub use apply::applier::batch::{BatchOptions, BatchOutcome, NAME_LENGTH, Proposal, Stamp};
pub use apply::applier::engine::EngineView;
pub use apply::applier::history::Outliner;
pub use apply::applier::postponing::Applied;
pub use apply::applier::replies::{MALFORMED, Position, Replies, Source};
pub use apply::applier::resuming::DueEntry;
pub use apply::applier::status::{LockNews, Status};
pub use apply::backend::{Backend, new, with_backend};
pub use apply::budget::EntryCost;
pub use apply::compound::{Asking, Compound, CompoundReader};
pub use apply::fetch::Fetch;
pub use apply::forecast::{Forecast, Pending};
pub use apply::outline::{Impact, Outline};
pub use apply::reader::etcd::EtcdReader;
pub use apply::reader::locks::{LockHolder, LockSight};
pub use apply::reader::statistics::{DatabaseCounts, Statistics};
pub use apply::reader::uses::KeyUses;
pub use apply::reader::{ReadOutcome, Reader, ShortReads};
pub use commands::listing::{Listing, ListingStep};
pub use commands::observer::{Observed, Observer};
pub use commands::once::{parse_serial, parse_serial_with_gaps};
pub use commands::proxy::catalog::RedisBackend;
pub use commands::proxy::remote::Remote;
pub use commands::script_counts::ScriptCounts;
pub use commands::spec::{Bond, Class, CommandSpec, ConnectionCommand, Flag, Group};
pub use commands::spec::{Docs, Property, Renewal, Routing, Row, Wrapper, usage};
pub use commands::table::{
    COMMANDS, acl_categories, authorize, authorize_etcd, authorize_name, check, command_reply,
    help_reply, key_slot, lookup,
};
pub use commands::{Args, parse_database};
pub use warlock_data::access;
pub use warlock_data::base::deadline::Clock;
pub use warlock_data::base::error::CommandError;
pub use warlock_data::base::limits;
pub use warlock_data::base::number::{first_release_float_sum, human};
pub use warlock_data::base::pattern::Pattern;
pub use warlock_data::base::version::{FEATURE_FLOOR, FEATURE_VERSION, Feature, Version};
pub use warlock_data::log::directive::Directive;
pub use warlock_data::log::entry;
pub use warlock_data::log::transaction::{Serial, Stop, Transaction};
pub use warlock_data::storage::StorageKind;
pub use warlock_data::storage::disk::{DiskOptions, Pressure};
pub use warlock_data::storage::engine::{Change, Edition, Engine};
pub use warlock_data::storage::redis::{RedisConnection, RedisFault};
pub use warlock_data::storage::saved::{RestoreError, SNAPSHOT_VERSION};
pub use warlock_keyspace::features::etcd::leases::Lessee;
pub use warlock_keyspace::features::export::{
    ExportOptions, Exported, Loss, Scratch, export, library_as_written,
};
pub use warlock_keyspace::features::locks::rewind::{IssuedTokens, LockClaim};
pub use warlock_keyspace::keyspace::app_usage::{AppUsage, Resource};
pub use warlock_keyspace::keyspace::by_user::ByUser;
pub use warlock_keyspace::keyspace::clients::{ClientCounts, Presence, Process};
pub use warlock_keyspace::keyspace::counts::{EtcdCounts, LockCounts, Lookups, Removals};
pub use warlock_keyspace::keyspace::events::live::{LiveChange, Subject};
pub use warlock_keyspace::keyspace::events::streams::{KeyValues, SessionChange, Stream};
pub use warlock_keyspace::keyspace::events::{Event, Glimpse, KeyCounts, LOST_REPLY};
pub use warlock_keyspace::keyspace::locks::changes::{
    EndedHold, EtcdContender, EtcdMove, EtcdPlace, Forcing, HoldEnd, LockChange, push_word,
    take_word,
};
pub use warlock_keyspace::keyspace::pending::Outlook;
pub use warlock_keyspace::keyspace::prefetch::hashed::HashedKeys;
pub use warlock_keyspace::keyspace::quotas::QuotaUse;
pub use warlock_keyspace::keyspace::redis_size::Measurement;
pub use warlock_keyspace::keyspace::refusals::{Addressee, Context, Refusal};
pub use warlock_keyspace::keyspace::reserve::Scarcity;
pub use warlock_keyspace::keyspace::settings::ClockFreeReads;
pub use warlock_keyspace::keyspace::settings::Settings;
pub use warlock_keyspace::keyspace::shared::holdings::{Holdings, SharedTable};
pub use warlock_keyspace::keyspace::shared::memory_use::{FeedUse, MemoryUse};
pub use warlock_keyspace::keyspace::shared::usage::Sampler;
pub use warlock_keyspace::keyspace::state::Checkpoint;
pub use warlock_keyspace::keyspace::state::Replaced;
pub use warlock_keyspace::snapshot::install::Restored;
pub use warlock_keyspace::snapshot::restore::{Audit, Contents, Restore};
pub use warlock_keyspace::snapshot::stored::{EngineReader, StoredState};
pub use warlock_keyspace::snapshot::write::{SnapshotStep, SnapshotStream};
pub use warlock_keyspace::snapshot::write_back::{Sweep, WriteBack};

/// Compiles the example of the backend contract.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/internals/engines.md")]
struct Contract;
