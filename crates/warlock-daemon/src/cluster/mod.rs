//! How a node gets its cluster.
//!
//! A starting node opens its [`directory`], makes the checks of [`start`], and then takes part in a
//! [`bootstrap`] or asks to [`join`]. The commands [`restore`], [`recover`] and [`migrate`] make a
//! new cluster in the directory of a stopped node. Such a cluster watches for [`rivals`].
//! Every member keeps its [`keys`] in step with the state, and its [`address`] with the membership.
//! Whichever way it came, a node serves only once the state has what its [`bootstrap_policy`]
//! names, and the [`edits`] of its settings. `warlock_settings::start` decides which way it is.

pub(crate) mod address;
pub(crate) mod bootstrap;
pub(crate) mod bootstrap_policy;
pub(crate) mod directory;
pub(crate) mod edits;
pub(crate) mod flushed;
pub(crate) mod founders;
pub(crate) mod join;
pub(crate) mod join_file;
pub(crate) mod keys;
pub(crate) mod listing;
pub(crate) mod migrate;
mod offline;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod rivals;
pub(crate) mod start;

#[cfg(test)]
mod tests;
