//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! One node: everything between its consensus roles, its disk, its state machine and its clients.
//!
//! The daemon supplies sockets, threads and clocks, and the simulator supplies virtual ones. Both
//! run this same code, so what a simulated cluster shows also holds for a real one. The crate never
//! reads a clock, draws a random number, opens a socket or starts a thread. Time and entropy are
//! inputs, and actions are returned as values.
//!
//! # Layers
//!
//! A module imports only from those below it, and always by the real path. The re-exports at the
//! root are for other crates.
//!
//! | module | job |
//! |---|---|
//! | `assembly` | routes effects between the host and the roles |
//! | `host` | dispatches inputs to the parts in the lower layers, and returns effects |
//! | `client` | RESP connections, their commands, and the I/O workers |
//! | `cluster` | bootstrap, restart, disaster recovery and operator commands |
//! | `snapshot` | snapshots, write-backs, backups and log retention |
//! | `apply` | proposes commands, and applies decided batches |
//! | `health` | the state of this node and its peers, free disk space and memory |
//! | `api` | the data that the layers exchange |
//! | `scheduler` | decides which requests wait before the log |
//! | `statistics` | what a node counts and times, for `INFO`, the metrics and the console |
//! | `access` | logins, and how open each port is |
//! | `status` | the cluster as a node reports it |
//! | `limits` | the limits that the layers share |
//! | `util` | helpers without dependencies |

pub mod access;
pub mod api;
pub mod apply;
pub mod assembly;
pub mod client;
mod cluster;
mod health;
mod host;
pub mod limits;
pub mod scheduler;
mod snapshot;
pub mod statistics;
pub mod status;
mod util;

pub use access::logins::{DenialKind, LoginVerdict, Logins};
pub use access::secrets::Secrets;
pub use access::throttle::Patience;
pub use api::roles::{DryRun, ToAcceptor, ToLeader, ToReplica};
pub use api::shared::{
    Freshness, LeaseCell, LeaseHeld, LeaseLength, LogClockCell, Shared, SnapshotHistory,
};
pub use apply::machine::{Machine, ReplyLimits, Work};
pub use apply::runner::outdated;
pub use cluster::after_gap::AfterGap;
pub use cluster::bootstrap::{Bootstrap, BootstrapReply, Statement, Terms};
pub use cluster::disaster::{Survivor, lineage_after, restore};
pub use cluster::dropped::{Dropped, Excerpt};
pub use cluster::error::{Reach, RecoveryError};
pub use cluster::flushed::{Flushed, Removed};
pub use cluster::history::{History, LoggedCommand};
pub use cluster::operator::admission::Credential;
pub use cluster::operator::changes::{JoinReply, JoinRequest};
pub use cluster::proof::{Transcript, WRONG_CLUSTER, compare_clusters, incarnation_of};
pub use cluster::recovery::{Recovery, RecoveryOptions, RoleStates};
pub use cluster::rejection::{Rejection, StartRejection};
pub use cluster::roll_forward::RollForward;
pub use cluster::starts::StartRegister;
pub use cluster::token::{JoinToken, TokenError, TokenFile};
pub use health::heap::MachineMemory;
pub use health::overview::{Overview, PeerFacts};
pub use host::{Control, Effect, Fatal, Host, HostOptions, TICK};
pub use snapshot::backup::{Backup, BackupError, NewerBackup, VerifiedBackup};
pub use snapshot::export::{Export, ExportError};
pub use snapshot::job::{Downloader, SnapshotEvent, SnapshotJob};
pub use snapshot::log_shipping::{LogHead, decode_batches};
pub use snapshot::pace::SnapshotPace;
pub use snapshot::policy::LogUse;
pub use snapshot::undo::order::{UndoLimits, UndoOrder, UndoReport, UndoTerms};
pub use snapshot::worker::SnapshotWorker;
pub use statistics::counters::Counters;
pub use statistics::histogram::{Distribution, Histogram};
pub use util::address::split_address;
pub use util::date::Date;
pub use util::throttle::LogThrottle;
pub use util::window::SendWindow;
pub use warlock_store::{ExportOptions, Exported, Pattern, library_as_written};
