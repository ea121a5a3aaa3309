//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! One node between its roles, its disk, its state machine and its clients, as plain data in and
//! plain data out.
//!
//! The daemon gives it sockets, threads and clocks; the simulator gives it virtual ones. Both run
//! this very code, so what a simulated cluster proves holds for a real one. The crate never reads
//! a clock, draws a random number, opens a socket or starts a thread: time and entropy are inputs,
//! and what is to be done is returned.

pub mod api;
pub mod apply;
pub mod assembly;
pub mod client;
mod cluster;
mod health;
mod host;
mod snapshot;
mod util;

pub use api::roles::{DryRun, ToAcceptor, ToLeader, ToReplica};
pub use api::shared::{
    Counters, Freshness, LeaseCell, LeaseHeld, LogClockCell, Shared, SnapshotHistory,
};
pub use apply::machine::{Machine, ReplyLimits, Work};
pub use cluster::bootstrap::{Bootstrap, BootstrapReply, Statement};
pub use cluster::disaster::{Survivor, lineage_after, restore};
pub use cluster::operator::changes::{JoinReply, JoinRequest};
pub use cluster::proof::{NO_CLUSTER, Transcript, WRONG_CLUSTER, compare_clusters, incarnation_of};
pub use cluster::recovery::{Recovery, RecoveryOptions, RoleStates, outdated};
pub use cluster::starts::{Rejection, StartRegister, StartRejection};
pub use health::overview::{Overview, PeerFacts};
pub use host::{Control, Effect, Fatal, Host, HostOptions, LogUse, TICK};
pub use snapshot::backup::{Backup, BackupError};
pub use snapshot::worker::{Downloader, SnapshotEvent, SnapshotJob, SnapshotWorker};
pub use util::date::Date;
pub use util::throttle::LogThrottle;
pub use util::window::SendWindow;
