//! The encoding of log entries: commands, transactions and directives.

pub(crate) mod directive;
pub mod entry;
pub(crate) mod transaction;

pub(crate) const FIRST_SLOT: u64 = 1;
