//! Saves the state while batches are applied, and restores it.

pub(crate) mod restore;
pub(crate) mod write;
