//! The encoding of log entries: commands, transactions and directives.

pub mod directive;
pub mod entry;
pub mod transaction;

pub const FIRST_SLOT: u64 = 1;
