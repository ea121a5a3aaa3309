//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! Harness for tests with real processes: programs, clusters, networks, disks, clients.
//!
//! Nothing here knows how `warlockd` works inside. It starts the programs as a person would, does
//! to them what the world does (kills, pauses, cuts cables, fills disks), and asks over the public
//! protocol what became of it. Tests wait for conditions with [`eventually`] and never for time.
//!
//! A process runs one [`Cluster`] or [`DevCluster`] at a time. The test scripts give each test a
//! process of its own, and run several at once.

mod archive;
mod audience;
mod backups;
pub mod chaos;
mod cluster;
mod dev;
mod gateway;
mod machine;
mod manager;
mod node;
mod operator;
mod process;
mod programs;
mod redis;
mod register;
pub mod releases;
mod secured;
mod traffic;
mod wait;

pub use archive::Archive;
pub use audience::Audience;
pub use backups::compare_backups;
pub use cluster::{Builder, Cluster};
pub use dev::DevCluster;
pub use gateway::{Event, Events, Http, Response, Transport};
pub use machine::disk::{Disk, Stalled};
pub use machine::hold::HeldThread;
pub use machine::network::Network;
pub use machine::volume::Volume;
pub use machine::wall_clock::WallClock;
pub use machine::{Machine, run, run_ok};
pub use manager::ServiceManager;
pub use node::Node;
pub use operator::{done, operate, refused};
pub use process::{Finished, Process};
pub use programs::{Programs, admin, clients_directory, use_programs, warlockd};
pub use redis::Redis;
pub use register::Register;
pub use secured::Secured;
pub use traffic::{Ledger, Traffic};
pub use wait::{PATIENCE, eventually, let_time_pass, within};
pub use warlock_support::client::{Client, Fate, Lost, text};
