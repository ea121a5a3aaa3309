//! Decides operator commands and join requests: membership changes, leadership transfer, reset and
//! upgrade. The parts return verdicts, which the host turns into effects and replies.

pub(crate) mod admission;
pub(crate) mod changes;
pub(crate) mod checks;
mod plan;
pub(crate) mod reset;
