//! Tells blocked clients, subscribers, watchers and metrics what has become of a claim.

use super::{Claim, EXPIRED, FORCED, Locks};
use crate::keyspace::clients::Client;
use crate::keyspace::counts::LockChange;
use crate::keyspace::events::live::Subject;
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
        self.state.lock_tally.changes.push(LockChange::Granted { waited_ms });
        self.announce(claim, "granted", Some(token));
    }

    pub(super) fn ended(&mut self, number: u64, claim: &Claim, word: &'static str) {
        self.call(claim.client);
        if claim.missing.is_some() {
            return self.announce(claim, "withdrawn", None);
        }
        self.state.lock_tally.changes.extend(match word {
            EXPIRED => Some(LockChange::Expired),
            FORCED => Some(LockChange::Forced),
            _ => None,
        });
        self.announce(claim, word, Some(number));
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
