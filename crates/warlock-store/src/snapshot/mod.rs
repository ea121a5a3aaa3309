//! Saves the state while batches are applied, and restores it.

pub(crate) mod install;
pub(crate) mod restore;
pub(crate) mod stored;
pub(crate) mod write;
pub(crate) mod write_back;
