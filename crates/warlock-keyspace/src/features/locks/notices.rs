//! Tells blocked clients, subscribers, watchers and the history what has become of a claim.

use super::{Claim, Locks};
use crate::keyspace::clients::Client;
use crate::keyspace::events::live::Subject;
use crate::keyspace::locks::changes::{EndedHold, Forcing, HoldEnd, LockChange, push_word};
use crate::keyspace::state::State;
use crate::keyspace::visibility::{LOCK_CHANNEL, Named};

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
        self.announce(claim, "granted", Some(token));
    }

    pub(super) fn forcing(&mut self, name: &[u8], reason: &[u8]) {
        let forcing = Forcing { name: name.into(), by: self.state.user, reason: reason.into() };
        self.state.lock_tally.changes.push(LockChange::Forcing(Box::new(forcing)));
    }

    pub(super) fn ended(&mut self, number: u64, claim: &Claim, end: HoldEnd) {
        self.call(claim.client);
        if claim.missing.is_some() {
            return self.announce(claim, "withdrawn", None);
        }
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
        }));
        self.announce(claim, end.event(), Some(number));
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
