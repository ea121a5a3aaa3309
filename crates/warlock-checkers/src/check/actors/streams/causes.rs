//! Which changes the commands of a run can have caused, and which of them `NOLOOP` omits.

use crate::actors::HolderLog;
use crate::actors::holder::{Cause, Change, Command, Grant, Reply};

pub(super) struct Causes<'a> {
    log: &'a HolderLog,
    exchanges: Vec<(Command, Option<&'a Reply>)>,
}

impl<'a> Causes<'a> {
    pub(super) fn new(log: &'a HolderLog) -> Self {
        Self { log, exchanges: log.exchanges() }
    }

    /// Requires that the stream of this session may push a change.
    pub(super) fn require_possible(
        &self,
        session: u64,
        change: Change,
        is_noloop: bool,
    ) -> Result<(), &'static str> {
        let is_own = |request: usize| self.log.requests[request].session == session;
        let is_possible = match change {
            Change::Granted(Grant { request, .. }) if is_noloop => {
                let may_wait = |it| {
                    matches!(it, Command::Acquire { request: of, queue_ms: Some(_) }
                    if of == request)
                };
                is_own(request) && self.any(may_wait, |it| *it == Reply::Queued)
            }
            Change::Granted(Grant { request, .. }) => is_own(request),
            Change::Withdrawn { request, cause } => {
                let is_cancelled = || self.any(|it| it == Command::Cancel { request }, |_| true);
                is_own(request)
                    && (cause == Cause::Timeout
                        || (cause == Cause::Done && self.log.period_ms(request).is_some())
                        || (cause == Cause::Cancelled && is_cancelled())
                        || self.can_end_session(session, cause))
            }
            Change::Ended { request, token, cause } => {
                is_own(request) && self.can_end_hold(request, token, cause, is_noloop)
            }
            Change::Over(cause) => self.can_end_session(session, cause),
        };
        is_possible.then_some(()).ok_or("has no command that can cause it in this stream")
    }

    /// Whether the grant of a request may have been the reply to one of its attempts.
    pub(super) fn may_reply_with_grant(&self, of: usize) -> bool {
        let is_attempt = |it| matches!(it, Command::Acquire { request, .. } if request == of);
        self.any(is_attempt, |reply| matches!(reply, Reply::Granted(_)))
    }

    /// Whether a command that names the session may have ended a hold.
    pub(super) fn may_reply_with_end(&self, of: u64) -> bool {
        let is_release =
            |it| matches!(it, Command::Release { token, session: Some(_), .. } if token == of);
        self.has_succeeded(|it| is_release(it) || self.is_commit(it, of))
    }

    fn can_end_hold(&self, request: usize, of: u64, cause: Cause, is_noloop: bool) -> bool {
        let request = self.log.requests[request];
        let is_pushed = |it| {
            let is_release = matches!(it, Command::Release { token, session, is_overdue: false, .. }
                if token == of && (session.is_none() || !is_noloop));
            is_release || (self.is_commit(it, of) && !is_noloop)
        };
        match cause {
            Cause::Released => self.has_succeeded(is_pushed),
            Cause::Overdue => request.hold_ms.is_some(),
            Cause::Forced(sent) => self.exchanges.get(sent).is_some_and(|(command, _)| {
                matches!(*command, Command::Force { lock, token }
                    if lock == request.lock && token.is_none_or(|token| token == of))
            }),
            Cause::Timeout | Cause::Cancelled | Cause::Done => false,
            Cause::SessionExpired | Cause::SessionClosed => {
                self.can_end_session(request.session, cause)
            }
        }
    }

    fn can_end_session(&self, session: u64, cause: Cause) -> bool {
        let is_closed = || self.any(|it| it == Command::Close { session }, |_| true);
        cause == Cause::SessionExpired || (cause == Cause::SessionClosed && is_closed())
    }

    fn is_commit(&self, command: Command, token: u64) -> bool {
        matches!(command, Command::Commit { section } if self.log.sections[section].token == token)
    }

    /// Whether such a command may have found its token valid.
    fn has_succeeded(&self, is_such: impl Fn(Command) -> bool) -> bool {
        self.any(is_such, |reply| !matches!(reply, Reply::Fenced | Reply::NoSession))
    }

    /// Whether such a command has such a reply, or none.
    fn any(&self, is_such: impl Fn(Command) -> bool, has_reply: impl Fn(&Reply) -> bool) -> bool {
        self.exchanges.iter().any(|(it, reply)| is_such(*it) && reply.is_none_or(&has_reply))
    }
}
