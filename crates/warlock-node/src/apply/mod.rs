//! The path of a command from its proposal to its execution by the state machine.

pub mod backlog;
pub(crate) mod ledger;
pub(crate) mod machine;
pub(crate) mod uploads;
