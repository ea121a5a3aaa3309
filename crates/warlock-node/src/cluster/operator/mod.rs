//! Decides operator commands and join requests: membership changes, leadership transfer, reset and
//! upgrade. The parts return verdicts, which the host turns into effects and replies.

pub(crate) mod admission;
pub(crate) mod changes;
pub(crate) mod checks;
mod plan;
pub(crate) mod relay;
pub(crate) mod reset;

/// The operator commands that have begun, and have no reply yet.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    pub(crate) changes: changes::PendingChanges,
    pub(crate) relay: relay::Relay,
    pub(crate) reset: reset::Reset,
}
