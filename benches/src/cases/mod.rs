//! The cases of the report, one module for each kind of figure.

pub mod applications;
pub mod archive;
pub mod backends;
pub mod contests;
pub mod counts;
pub mod distance;
pub mod etcd;
pub mod eviction;
pub mod failover;
pub mod feeds;
pub mod footprint;
pub mod gateway;
pub mod growth;
pub mod import;
pub mod large;
pub mod listeners;
pub mod locks;
pub mod membership;
pub mod python;
pub mod section;
pub mod security;
pub mod snapshots;
pub mod standard;
