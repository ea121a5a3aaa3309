//! Saves the state while batches are applied, and restores it.

pub mod install;
pub mod restore;
pub mod stored;
pub mod write;
pub mod write_back;
