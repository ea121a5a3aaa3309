//! The path of a command from its proposal to its execution by the state machine.

pub mod backlog;
pub(crate) mod distance;
pub(crate) mod held_back;
pub(crate) mod liveness;
pub(crate) mod machine;
pub(crate) mod proposer;
pub(crate) mod resumer;
pub(crate) mod runner;
pub(crate) mod samples;
pub mod tracker;
pub(crate) mod uploads;
pub(crate) mod waits;
