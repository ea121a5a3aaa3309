//! The outcome of one attempt to run a request.

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It was answered or sent to the log.
    Done,
    /// It was answered, and the connection closes.
    Last,
    /// It must wait.
    Blocked,
}
