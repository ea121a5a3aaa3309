//! Reports the changes of a lock request to blocked clients, streams, subscribers and the history.

use warlock_resp::mutant;

use super::{Claim, Locks};
use crate::keyspace::clients::Client;
use crate::keyspace::events::live::Subject;
use crate::keyspace::events::streams::SessionChange;
use crate::keyspace::locks::changes::{EndedHold, Forcing, HoldEnd, LockChange, push_word};
use crate::keyspace::state::State;
use crate::keyspace::visibility::{LOCK_CHANNEL, Named};

/// How a hold ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct EndReport<'r> {
    pub cause: HoldEnd,
    /// The text that the holder has given with its release, or when it closed its session.
    pub reason: &'r [u8],
    /// Whether a command that names the session of the hold reports the end in its reply.
    pub is_replied: bool,
    /// Whether the request has waited, and another one has done its job meanwhile.
    pub is_skipped: bool,
}

impl From<HoldEnd> for EndReport<'_> {
    fn from(cause: HoldEnd) -> Self {
        Self { cause, ..Self::default() }
    }
}

pub(super) struct Notices<'s> {
    state: &'s mut State,
}

impl Locks<'_, '_> {
    pub(super) fn notices(&mut self) -> Notices<'_> {
        Notices { state: self.scope.state_mut() }
    }
}

impl Notices<'_> {
    /// Has the claim of a blocked client looked at when the step is over.
    pub(super) fn call(&mut self, client: Option<Client>) {
        self.state.clients.blocked.call(client);
    }

    pub(super) fn queued(&mut self, claim: &Claim) {
        self.tell_watchers(claim, "queued", None);
    }

    pub(super) fn granted(&mut self, token: u64, claim: &Claim, waited_ms: Option<u64>) {
        self.state.lock_tally.changes.push(LockChange::Granted {
            token,
            user: claim.user,
            waited_ms,
        });
        if let Some(session) = self.streamed(claim, waited_ms.is_none()) {
            let change = SessionChange::of(session, SessionChange::GRANTED, &claim.owner, "");
            let change = SessionChange { token, time_ms: claim.since_ms, ..change };
            self.state.events.stream(&change, waited_ms.is_none());
        }
        self.announce(claim, "granted", Some(token));
    }

    pub(super) fn forcing(&mut self, name: &[u8], reason: &[u8]) {
        let forcing = Forcing { name: name.into(), by: self.state.user, reason: reason.into() };
        self.state.events.streams.note_forcing(&forcing);
        self.state.lock_tally.changes.push(LockChange::Forcing(Box::new(forcing)));
    }

    /// Reports the end of a lock request that was not granted.
    pub(super) fn withdrawn(&mut self, claim: &Claim, end: EndReport<'_>, has_timed_out: bool) {
        self.call(claim.client);
        if let Some(session) = self.streamed(claim, false) {
            let cause = match end.cause {
                _ if has_timed_out => "timeout",
                _ if end.is_skipped => "done",
                HoldEnd::SessionExpired | HoldEnd::SessionClosed => end.cause.name(),
                HoldEnd::Released | HoldEnd::Expired | HoldEnd::Forced | HoldEnd::Overdue => {
                    "cancelled"
                }
            };
            let change = SessionChange::of(session, "withdrawn", &claim.owner, cause);
            self.state.events.stream(&change, false);
        }
        self.announce(claim, "withdrawn", None);
    }

    pub(super) fn session_over(&mut self, session: u64, end: HoldEnd) {
        if self.state.events.streams.wants(session, false) {
            let change = SessionChange::of(session, SessionChange::OVER, b"", end.name());
            self.state.events.stream(&change, false);
        }
    }

    pub(super) fn ended(&mut self, number: u64, claim: &Claim, report: EndReport<'_>) {
        self.call(claim.client);
        if let Some(session) = self.streamed(claim, report.is_replied) {
            self.stream_end(session, (number, claim), report);
        }
        let end = report.cause;
        let tally = &mut self.state.lock_tally;
        let first = tally.words.len();
        push_word(&mut tally.words, &claim.owner);
        claim.names.iter().for_each(|name| push_word(&mut tally.words, name));
        let is_own = |(id, _): &(u64, u64)| claim.session == Some(*id);
        let expiry = tally.last_expiry.filter(|it| end == HoldEnd::SessionExpired && is_own(it));
        tally.changes.push(LockChange::Ended(EndedHold {
            token: number,
            user: claim.user,
            since_ms: claim.since_ms,
            end,
            renewed_ms: expiry.map(|(_, ms)| ms),
            words: first..tally.words.len(),
            reason: report.reason.into(),
        }));
        self.announce(claim, end.event(), Some(number));
    }

    /// The session of a lock request, if a stream on this node wants such a change of it.
    #[inline]
    fn streamed(&self, claim: &Claim, is_replied: bool) -> Option<u64> {
        claim.session.filter(|id| self.state.events.streams.wants(*id, is_replied))
    }

    fn stream_end(&mut self, session: u64, (token, claim): (u64, &Claim), report: EndReport<'_>) {
        let change = SessionChange::of(session, "ended", &claim.owner, report.cause.name());
        let mut change = SessionChange { token, reason: report.reason.into(), ..change };
        if report.cause == HoldEnd::Forced {
            if mutant!(StreamSkipsEnd) {
                return;
            }
            let is_named = |name: &[u8]| claim.names.iter().any(|it| **it == *name);
            if let Some(forcing) = self.state.events.streams.last_forcing(is_named) {
                change.by = self.state.access.shown_name(forcing.by).to_owned();
                change.reason.clone_from(&forcing.reason);
            }
        }
        self.state.events.stream(&change, report.is_replied);
    }

    /// Tells the owner of a claim, and of a grant also those who subscribe to its names.
    fn announce(&mut self, claim: &Claim, word: &'static str, token: Option<u64>) {
        self.tell_watchers(claim, word, token);
        if !self.state.clients.topics.has_own() {
            return;
        }
        let start = format!("{word} {} ", token.unwrap_or(0));
        let message = |name: &[u8]| [start.as_bytes(), &claim.owner, b" ", name].concat();
        for name in claim.names.iter().filter(|_| token.is_some()) {
            self.state.announce(Named::Lock(name), &[LOCK_CHANNEL, name].concat(), &message(name));
        }
        if let Some(channel) = &claim.channel {
            self.state.announce(Named::Lock(&claim.names[0]), channel, &message(&claim.names[0]));
        }
    }

    /// Tells those who watch this node's changes of each name of a claim.
    fn tell_watchers(&mut self, claim: &Claim, word: &'static str, token: Option<u64>) {
        if self.state.events.is_watched {
            for name in &claim.names {
                let subject = Subject::Lock { owner: claim.owner.to_vec(), token };
                self.state.tell_watchers(subject, name, word);
            }
        }
    }
}
