//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! One node between its roles, its disk, its state machine and its clients, as plain data in and
//! plain data out.
//!
//! The daemon gives it sockets, threads and clocks; the simulator gives it virtual ones. Both run
//! this very code, so what a simulated cluster proves holds for a real one. The crate never reads
//! a clock, draws a random number, opens a socket or starts a thread: time and entropy are inputs,
//! and what is to be done is returned.

pub mod backlog;
mod backup;
pub mod client;
mod date;
mod founding;
mod host;
mod ledger;
pub mod limits;
mod machine;
mod memory;
pub mod operations;
mod overview;
mod proof;
mod recovery;
mod refounding;
mod reminder;
mod reserve;
mod room;
pub mod seam;
mod shared;
mod snapshots;
mod starts;
pub mod status;
mod transfers;
mod uploads;

pub use backup::{Backup, BackupError};
pub use date::Date;
pub use founding::{Answer, Founding, Statement};
pub use host::{Effect, Fatal, Host, HostOptions, JoinReply, JoinWish, LogUse, TICK};
pub use machine::{Machine, ReplyLimits, Work};
pub use overview::{Overview, PeerFacts};
pub use proof::{NO_CLUSTER, Transcript, WRONG_CLUSTER, compare_clusters, incarnation_of};
pub use recovery::{Recovery, RecoveryOptions, RoleStates, outdated};
pub use refounding::{Survivor, lineage_after, restore};
pub use reminder::Reminder;
pub use room::Room;
pub use shared::{
    Counters, Freshness, LeaseCell, LeaseHeld, LogClockCell, Shared, SnapshotHistory,
};
pub use snapshots::{Reader, SnapshotDesk, SnapshotEvent, SnapshotJob};
pub use starts::{Misfit, Rejection, StartRegister};
