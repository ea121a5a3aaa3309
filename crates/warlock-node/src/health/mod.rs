//! What a node knows about its own health and that of its peers.

pub(crate) mod capacity;
pub(crate) mod clocks;
pub(crate) mod disk_reads;
pub(crate) mod divergence;
pub(crate) mod events;
pub(crate) mod heap;
pub(crate) mod lease;
pub(crate) mod overview;
pub(crate) mod remedies;
