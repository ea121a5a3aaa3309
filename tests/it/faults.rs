//! Failures of processes, networks, disks and clocks.

mod catch_up;
mod chaos;
pub(crate) mod clocks;
mod crash;
mod disk;
mod displaced;
mod distance;
mod exactly_once;
mod growth;
mod lease_length;
mod lifetimes;
mod memory;
mod partition;
mod pause;
mod peer_links;
mod pipelines;
mod power;
mod proven_death;
mod repair;
mod rollback;
mod slow_links;
mod slow_reads;
mod unreadable;
