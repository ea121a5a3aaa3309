//! Identifiers, time, limits and randomness: the vocabulary of all other modules.

pub(crate) mod fault;
pub(crate) mod ids;
pub mod limits;
pub(crate) mod random;
pub(crate) mod time;
pub(crate) mod timing;
