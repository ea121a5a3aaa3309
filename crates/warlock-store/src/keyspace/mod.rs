//! The state of a replica, and the [`Scope`](scope::Scope) through which a step accesses it.

pub(crate) mod events;
pub(crate) mod image;
pub(crate) mod prefetch;
pub(crate) mod scope;
pub(crate) mod shared;
pub(crate) mod state;
pub(crate) mod stats;
