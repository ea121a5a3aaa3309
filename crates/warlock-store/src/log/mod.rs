//! The encoding of log entries: commands, transactions and directives.

pub(crate) mod directive;
pub mod entry;
