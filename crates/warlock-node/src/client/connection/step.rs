//! The outcome of one attempt to run a request, and why a request waits.

use warlock_paxos::Instant;

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It was answered or sent to the log.
    Done,
    /// It was answered, and the connection closes.
    Last,
    /// It must wait.
    Waits(Reason),
}

/// Why the next request of a connection waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// An earlier request has no reply yet.
    Order,
    /// The host or a background job carries the request out.
    Host,
    /// The request needs a read index.
    ReadIndex,
    /// The request needs a permit of the scheduler.
    Permit,
    /// `CLIENT PAUSE` holds the request.
    Pause,
    /// The node starts or lags, and is not ready for the request.
    Node,
    /// The connection has yielded to the others, or the request has to run again.
    Yield,
    /// The client has to read its replies first.
    Output,
    /// The worker has no memory for the reply. The request is tried again at this time.
    Memory(Instant),
    /// Logins from the client's address are throttled until this time (A8).
    Login(Instant),
}

/// What has a request tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WakeUp {
    /// An answer of the host to the connection.
    Answer,
    /// The end of a pause, at which the worker advances all its connections.
    Orders,
    /// The worker's next retry of the requests that wait for the node.
    Retry,
    /// The next turn in which the output has room.
    Turn,
    /// The first such turn from this time on.
    At(Instant),
}

impl Step {
    pub(super) const fn reason(self) -> Option<Reason> {
        if let Self::Waits(reason) = self { Some(reason) } else { None }
    }
}

impl Reason {
    pub(super) const fn wake_up(self) -> WakeUp {
        match self {
            Self::Order | Self::Host | Self::ReadIndex | Self::Permit => WakeUp::Answer,
            Self::Pause => WakeUp::Orders,
            Self::Node => WakeUp::Retry,
            Self::Yield | Self::Output => WakeUp::Turn,
            Self::Memory(at) | Self::Login(at) => WakeUp::At(at),
        }
    }
}
