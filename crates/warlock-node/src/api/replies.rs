//! Error replies that the layers of a node share.

/// The reply to a request that needs a master while there is none.
pub(crate) const NO_MASTER: &str = "CLUSTERDOWN no master with a quorum can be reached";

/// The reply to a command whose outcome is unknown.
pub(crate) const UNKNOWN: &str = "UNKNOWN the command was proposed but not confirmed in time; it \
    may or may not take effect";

/// The reply to a command that was certainly not executed. Clients retry it by themselves.
pub(crate) const NOT_EXECUTED: &str =
    "CLUSTERDOWN no master with a quorum could be reached in time; the command was not executed";
