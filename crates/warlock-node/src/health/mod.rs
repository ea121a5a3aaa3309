//! What a node knows about its own health and that of its peers.

pub(crate) mod memory;
pub(crate) mod overview;
pub(crate) mod reserve;
