//! What a session believes: how long it lasts, and what has become of each of its requests.
//!
//! News comes by replies, by pushed messages and by `SESSION.INFO`, in any order and more than
//! once. Every request has an owner of its own, an owner has one grant at a time, and tokens grow:
//! so the greatest token that was granted and the greatest that has ended say it all.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::claims::{Claim, Token};
use crate::clock::{self, LOOK_EVERY};
use crate::error::Loss;
use crate::link::Listener;

pub(crate) struct Ledger {
    /// Until when the session may be relied on, by `clock::now`; or why it is over.
    life: watch::Sender<Result<Duration, Loss>>,
    /// By owner, as long as somebody wants the lock.
    requests: Mutex<BTreeMap<String, watch::Sender<Fate>>>,
    /// Told when the cluster may know better.
    pub(crate) doubt: Notify,
    is_subscribed: AtomicBool,
}

/// What is known of one request.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Fate {
    /// The latest grant that was heard of.
    pub(crate) granted: Option<Token>,
    /// The latest grant that is over, and why.
    pub(crate) ended: Option<(Token, Loss)>,
    /// The grant that a guard stands for.
    pub(crate) taken: Option<Token>,
    /// It may have lost its place in line, and must ask again.
    pub(crate) is_adrift: bool,
}

impl Ledger {
    /// The ledger of a session that is not open yet.
    pub(crate) fn new() -> Self {
        let life = watch::Sender::new(Ok(Duration::ZERO));
        let is_subscribed = AtomicBool::new(true);
        Self { life, requests: Mutex::default(), doubt: Notify::new(), is_subscribed }
    }

    /// Whether news is pushed. A user without the right to the channel has to ask for it.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.is_subscribed.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(&self, end: Duration) {
        self.life.send_modify(|life| *life = Ok(end));
    }

    /// A renewal that comes too late revives nothing: holders may have been told of the loss.
    pub(crate) fn prolong(&self, end: Duration) {
        self.life.send_modify(|life| *life = left(*life).map(|_| end));
    }

    pub(crate) fn end(&self, loss: Loss) {
        self.life.send_modify(|life| *life = left(*life).and(Err(loss)));
    }

    pub(crate) fn enter(&self, owner: &str) -> watch::Sender<Fate> {
        let fate = watch::Sender::new(Fate::default());
        self.requests().insert(owner.to_owned(), fate.clone());
        fate
    }

    /// From now on, whatever this owner is granted is given back.
    pub(crate) fn retire(&self, owner: &str) {
        let fate = self.requests().remove(owner).map(|fate| *fate.borrow());
        if fate.is_some_and(|fate| fate.granted > fate.taken) {
            self.doubt.notify_one();
        }
    }

    /// Compares what was believed `before` the cluster was asked with its answer, and returns the
    /// claims that nobody wants.
    pub(crate) fn compare(&self, before: Vec<(String, Fate)>, claims: Vec<Claim>) -> Vec<Claim> {
        let found: BTreeMap<_, _> = claims.iter().map(|it| (&it.owner, it.token)).collect();
        for (owner, fate) in before {
            match (fate.taken.or_else(|| fate.grant()), found.get(&owner)) {
                (Some(token), found) if found != Some(&Some(token)) => {
                    self.change(&owner, |fate| fate.end(token, Loss::Revoked));
                }
                (None, None) => self.change(&owner, |fate| fate.is_adrift = true),
                (Some(_), _) | (None, Some(_)) => {}
            }
        }
        claims.into_iter().filter(|claim| !self.is_wanted(&claim.owner, claim.token)).collect()
    }

    pub(crate) fn beliefs(&self) -> Vec<(String, Fate)> {
        self.requests().iter().map(|(owner, fate)| (owner.clone(), *fate.borrow())).collect()
    }

    /// How much longer the session may be relied on.
    pub(crate) fn remaining(&self) -> Result<Duration, Loss> {
        // The clock is read while no renewal can be entered.
        let life = self.life.borrow();
        left(*life)
    }

    /// Completes when no more than `margin` is left.
    pub(crate) async fn ending(&self, margin: Duration) -> Loss {
        let mut life = self.life.subscribe();
        loop {
            match self.remaining() {
                Ok(left) if left > margin => {
                    let _either = timeout((left - margin).min(LOOK_EVERY), life.changed()).await;
                }
                Ok(_) => return Loss::Unconfirmed,
                Err(loss) => return loss,
            }
        }
    }

    /// Notes a grant or a place in line, and says whether somebody has a use for it.
    fn is_wanted(&self, owner: &str, token: Option<Token>) -> bool {
        let mut is_wanted = false;
        self.change(owner, |fate| {
            fate.granted = fate.granted.max(token);
            is_wanted = fate.taken.is_none() || token <= fate.taken;
        });
        is_wanted
    }

    fn change(&self, owner: &str, change: impl FnOnce(&mut Fate)) {
        if let Some(fate) = self.requests().get(owner) {
            fate.send_modify(change);
        }
    }

    fn requests(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<Fate>>> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Listener for Ledger {
    fn hear(&self, message: &[u8]) {
        let message = String::from_utf8_lossy(message);
        let mut words = message.split(' ');
        let (event, token) = (words.next(), words.next().and_then(|it| it.parse().ok()));
        let (Some(event), Some(token), Some(owner)) = (event, token.map(Token), words.next())
        else {
            return self.miss();
        };
        match event {
            "granted" if self.is_wanted(owner, Some(token)) => {}
            "withdrawn" => self.change(owner, |fate| fate.is_adrift = true),
            "forced" | "released" => self.change(owner, |fate| fate.end(token, Loss::Revoked)),
            "expired" => self.change(owner, |fate| fate.end(token, Loss::Ended)),
            _ => self.miss(),
        }
    }

    fn miss(&self) {
        self.doubt.notify_one();
    }

    fn set_subscribed(&self, is_subscribed: bool) {
        self.is_subscribed.store(is_subscribed, Ordering::Relaxed);
    }
}

impl Fate {
    pub(crate) fn end(&mut self, token: Token, loss: Loss) {
        if self.ended.is_none_or(|(ended, _)| ended < token) {
            self.ended = Some((token, loss));
        }
        self.is_adrift = true;
    }

    /// Why this grant is over, if it is known to be.
    pub(crate) fn loss(&self, token: Token) -> Option<Loss> {
        self.ended.filter(|(ended, _)| *ended >= token).map(|(_, loss)| loss)
    }

    /// The grant that holds, for all that is known.
    pub(crate) fn grant(&self) -> Option<Token> {
        self.granted.filter(|token| self.loss(*token).is_none())
    }
}

fn left(life: Result<Duration, Loss>) -> Result<Duration, Loss> {
    life?.checked_sub(clock::now()).filter(|left| !left.is_zero()).ok_or(Loss::Unconfirmed)
}

#[cfg(test)]
mod tests {
    use super::{Duration, Ledger, Listener, Loss, Token};

    #[test]
    fn late_renewal_revives_nothing() {
        let ledger = Ledger::new();
        ledger.prolong(Duration::MAX);
        assert_eq!(ledger.remaining(), Err(Loss::Unconfirmed));
    }

    #[test]
    fn grant_that_is_heard_of_after_its_end_is_none() {
        let ledger = Ledger::new();
        let fate = ledger.enter("me");
        ledger.hear(b"forced 7 me a name");
        ledger.hear(b"granted 7 me a name");
        assert_eq!(fate.borrow().grant(), None);
        ledger.hear(b"granted 8 me a name");
        assert_eq!(fate.borrow().grant(), Some(Token(8)));
    }

    #[test]
    fn only_what_was_held_before_the_question_can_be_missing_in_the_answer() {
        let ledger = Ledger::new();
        let fate = ledger.enter("me");
        let before = ledger.beliefs();
        fate.send_modify(|fate| fate.taken = Some(Token(7)));
        ledger.compare(before, Vec::new());
        assert_eq!(fate.borrow().loss(Token(7)), None);
        ledger.compare(ledger.beliefs(), Vec::new());
        assert_eq!(fate.borrow().loss(Token(7)), Some(Loss::Revoked));
    }
}
