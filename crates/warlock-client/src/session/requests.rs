//! The lock requests of a session, as the replies and the session's stream report them.
//!
//! Replies and events travel on different connections, so they arrive in any order. Each request
//! has an owner of its own, and tokens grow: the latest grant and the latest end tell its status.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use warlock_resp::Value;

use crate::claims::Token;
use crate::error::{Error, Loss};
use crate::reply::FromValue as _;

/// The requests that the application waits for or holds, by their owners.
#[derive(Default)]
pub(crate) struct Requests {
    table: Mutex<Table>,
    /// Notified when the cluster has a request that the application has given up.
    pub(super) stray_found: Notify,
}

#[derive(Default)]
struct Table {
    known: HashMap<String, watch::Sender<Status>>,
    strays: HashSet<String>,
}

/// A grant of a lock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Grant {
    pub(crate) token: Token,
    /// The time of the grant, in log time. Zero in the reply to a request without a longest hold.
    pub(crate) time: Duration,
}

/// The keys that came with a grant, each followed by its value.
#[derive(Default, Debug)]
pub(crate) struct GrantValues(Vec<Value>);

/// The end of all grants of an owner up to a token.
#[derive(Clone, Debug)]
pub(crate) struct End {
    pub(crate) token: Token,
    pub(crate) loss: Loss,
    /// What is known beyond `loss`; empty if nothing.
    pub(crate) cause: String,
}

/// What is known of one request.
#[derive(Default, Debug)]
pub(crate) struct Status {
    granted: Option<Grant>,
    /// The values of that grant that have not been read.
    pub(crate) values: GrantValues,
    ended: Option<End>,
    /// The request may have left the queue, so a waiter must repeat it.
    pub(crate) must_repeat: bool,
    /// The request has left the queue because another holder has done its job.
    pub(crate) is_done: bool,
    /// The user lacks the right to release or to cancel the request.
    pub(super) is_stuck: bool,
}

impl Grant {
    pub(crate) fn read(token: Value, time: Value) -> Result<Self, Error> {
        let time = Duration::from_millis(u64::from_value(time)?);
        Ok(Self { token: Token::from_value(token)?, time })
    }
}

impl GrantValues {
    pub(crate) fn read(values: Value) -> Self {
        if let Value::Array(values) = values { Self(values) } else { Self::default() }
    }

    /// Removes the value of a key.
    pub(crate) fn take(&mut self, key: &[u8]) -> Option<Value> {
        let is_named = |pair: &[Value; 2]| matches!(&pair[0], Value::Bulk(name) if **name == *key);
        let index = self.0.as_chunks().0.iter().position(is_named)?;
        self.0.drain(2 * index..2 * index + 2).next_back()
    }
}

impl Requests {
    /// Registers a request before it is sent.
    pub(crate) fn register(&self, owner: &str) -> watch::Sender<Status> {
        let status = watch::Sender::new(Status::default());
        self.table().known.insert(owner.to_owned(), status.clone());
        status
    }

    /// Forgets a request whose grant with the token `released` is over. A later grant of the
    /// request becomes a stray.
    pub(crate) fn unregister(&self, owner: &str, released: Option<Token>) {
        let mut table = self.table();
        let grant = table.known.remove(owner).and_then(|status| status.borrow().grant());
        if grant.is_some_and(|grant| Some(grant.token) > released) {
            self.add_stray(&mut table, owner);
        }
    }

    pub(super) fn granted(&self, owner: &str, grant: Grant, values: GrantValues) {
        let mut table = self.table();
        match table.known.get(owner) {
            Some(status) => status.send_modify(|status| status.enter_grant(grant, values)),
            None => self.add_stray(&mut table, owner),
        }
    }

    /// Records that another holder has done the job of a waiting request.
    pub(super) fn skipped(&self, owner: &str) {
        if let Some(status) = self.table().known.get(owner) {
            status.send_modify(|status| status.is_done = true);
        }
        self.ended(owner, None);
    }

    /// Records that a waiting request was withdrawn, or that a grant has ended with `end`.
    pub(super) fn ended(&self, owner: &str, end: Option<End>) {
        let mut table = self.table();
        table.strays.remove(owner);
        if let Some(status) = table.known.get(owner) {
            status.send_modify(|status| {
                status.must_repeat = true;
                end.into_iter().for_each(|end| status.enter_end(end));
            });
        }
    }

    /// Applies the snapshot that starts a stream: all requests at the time when `last` was the
    /// latest token of the cluster.
    pub(super) fn snapshot(&self, last: Token, listed: &HashMap<String, Option<Grant>>) {
        let mut table = self.table();
        for (owner, status) in &table.known {
            let (is_listed, grant) = listed.get(owner).map_or((false, None), |it| (true, *it));
            let token = grant.map_or(last, |grant| Token(grant.token.0 - 1));
            status.send_modify(|status| {
                status.must_repeat |= !is_listed;
                status.enter_end(End { token, loss: Loss::Revoked, cause: String::new() });
                grant.into_iter().for_each(|it| status.enter_grant(it, GrantValues::default()));
            });
        }
        for owner in listed.keys() {
            if !table.known.contains_key(owner) {
                self.add_stray(&mut table, owner);
            }
        }
    }

    /// Whether any stray is left, which the caller is then to remove.
    pub(super) fn take_strays(&self) -> bool {
        !std::mem::take(&mut self.table().strays).is_empty()
    }

    pub(super) fn contains(&self, owner: &str) -> bool {
        self.table().known.contains_key(owner)
    }

    pub(super) fn are_all_stuck(&self) -> bool {
        self.table().known.values().all(|status| status.borrow().is_stuck)
    }

    fn add_stray(&self, table: &mut Table, owner: &str) {
        table.strays.insert(owner.to_owned());
        self.stray_found.notify_one();
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Status {
    pub(crate) fn enter_grant(&mut self, grant: Grant, values: GrantValues) {
        // A grant may be reported twice, and its holder may have written in between.
        if self.granted.is_none_or(|known| known.token < grant.token) {
            self.values = values;
        }
        self.granted = self.granted.max(Some(grant));
    }

    pub(crate) fn enter_end(&mut self, end: End) {
        // A later snapshot would only hide the cause of a grant that is known to be over.
        let is_over = self.granted.is_some() && self.grant().is_none();
        let is_later = self.ended.as_ref().is_none_or(|known| known.token < end.token);
        if is_later {
            let known = self.ended.take().filter(|_| is_over && end.cause.is_empty());
            self.ended = Some(End { token: end.token, ..known.unwrap_or(end) });
        }
    }

    /// The end of the grant with this token, if one is known.
    pub(crate) fn end(&self, token: Token) -> Option<&End> {
        self.ended.as_ref().filter(|end| end.token >= token)
    }

    /// The grant that is in force, as far as the client knows.
    pub(crate) fn grant(&self) -> Option<Grant> {
        self.granted.filter(|grant| self.end(grant.token).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, End, Grant, GrantValues, HashMap, Loss, Requests, Token};

    const fn grant(token: u64) -> Grant {
        Grant { token: Token(token), time: Duration::ZERO }
    }

    #[test]
    fn a_grant_that_arrives_after_its_end_does_not_hold() {
        let requests = Requests::default();
        let status = requests.register("me");
        let forced = End { token: Token(7), loss: Loss::Revoked, cause: "forced".to_owned() };
        requests.ended("me", Some(forced));
        requests.granted("me", grant(7), GrantValues::default());
        requests.snapshot(Token(8), &HashMap::new());
        assert_eq!(status.borrow().end(Token(7)).unwrap().cause, "forced");
        requests.granted("me", grant(9), GrantValues::default());
        assert_eq!(status.borrow().grant(), Some(grant(9)));
    }

    #[test]
    fn a_snapshot_ends_only_the_grants_that_it_could_have_listed() {
        for (token, is_held) in [(7, false), (8, true)] {
            let requests = Requests::default();
            let status = requests.register("me");
            requests.snapshot(Token(7), &HashMap::new());
            status.send_modify(|status| status.enter_grant(grant(token), GrantValues::default()));
            assert_eq!(status.borrow().grant().is_some(), is_held);
        }
    }
}
