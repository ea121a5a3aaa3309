//! Error replies that more than one layer sends.

/// The reply to a request that needs a master while there is none.
pub(crate) const NO_MASTER: &str = "CLUSTERDOWN no master with a quorum can be reached";

/// The reply to a command whose outcome is unknown.
pub(crate) const UNKNOWN: &str = "UNKNOWN the command was proposed but not confirmed in time; it \
    may or may not take effect";

/// The reply to a read when the replies before it have used up the memory for replies.
pub(crate) const TOO_MANY_REPLIES: &str = "ERR the replies before this one are too long: ask again";
