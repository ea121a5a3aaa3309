//! Commands that execute another command, which follows their own arguments.

use warlock_resp::Request;

use super::CommandSpec;

/// A command that executes another one, and costs what that does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wrapper {
    /// `LOCK.GUARD name token`
    Guard,
    /// `SESSION.ONCE session serial`
    Once,
    /// `SESSION.CALL session serial lowest after`
    Call,
}

impl Wrapper {
    /// The number of words before the wrapped command.
    #[inline]
    pub(crate) const fn length(self) -> usize {
        match self {
            Self::Guard | Self::Once => 3,
            Self::Call => 5,
        }
    }

    /// The wrapped command of a request for a wrapper. It may be empty or unknown.
    #[inline]
    pub(crate) fn inner(self, request: Request<'_>) -> Request<'_> {
        request.skip(self.length())
    }
}

impl CommandSpec {
    /// Whether it is `LOCK.GUARD`.
    #[must_use]
    #[inline]
    pub fn is_guard(&self) -> bool {
        self.wrapper == Some(Wrapper::Guard)
    }

    /// Whether the command is `SESSION.ONCE` or `SESSION.CALL`.
    #[must_use]
    #[inline]
    pub const fn is_exactly_once(&self) -> bool {
        matches!(self.wrapper, Some(Wrapper::Once | Wrapper::Call))
    }

    /// Whether it runs a script or guards a command. It only reads if that does.
    #[must_use]
    #[inline]
    pub fn runs_others(&self) -> bool {
        self.runs_script() || self.is_guard()
    }

    /// The words of the command that `request` wraps, if this is a wrapper. To ask what a request
    /// does, use [`innermost`](Self::innermost).
    #[must_use]
    #[inline]
    pub fn wrapped<'a>(&self, request: &Request<'a>) -> Option<Request<'a>> {
        self.wrapper.map(|wrapper| wrapper.inner(*request))
    }
}
