//! What a node counts for each user. The workers, the host and the APIs all add to it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use warlock_paxos::{Instant, Span};
use warlock_store::entry::User;

use crate::limits::NEIGHBOUR_KEPT;

/// The times in the log expire in steps of this length.
const STEP: Span = Span::from_millis(5000);

/// How the errors begin with which the state refuses a command at a limit that users share.
const AT_LIMIT: [&str; 3] =
    ["OOM ", "ERR a cluster has at most ", "ERR all patterns of a cluster "];

/// The counts of one node.
#[derive(Debug, Default)]
pub struct UserActivity {
    /// Connections within `client.connections_max`.
    pub(crate) connections: Counts,
    /// That limit, once the front end has started.
    pub(crate) connections_max: OnceLock<Arc<AtomicUsize>>,
    /// Connections that are blocked on a key or a lock.
    pub(crate) waits: Counts,
    /// Connections and commands that were refused at a limit.
    pub(crate) refusals: Counts,
    /// Costly requests that had to wait for their turn.
    pub(crate) paced: Counts,
    pub(crate) log_times: Mutex<LogTimes>,
    apis: Mutex<Vec<Box<dyn ApiTables>>>,
}

/// The tables that the clients of the gateway or the etcd API share.
pub trait ApiTables: Debug + Send {
    /// Their present use.
    fn read(&self) -> Vec<TableUse>;
}

/// The use of one such table.
#[derive(Debug)]
pub struct TableUse {
    /// The name of its limit.
    pub name: String,
    /// The places that are taken.
    pub used: u64,
    /// The limit, without headroom.
    pub max: u64,
    /// It shuts clients out.
    pub is_full: bool,
    /// The places of each user.
    pub held: Vec<(String, u64)>,
    /// How often each user was refused.
    pub refused: Vec<(String, u64)>,
}

/// A number for each user.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts(Arc<Mutex<BTreeMap<User, u64>>>);

/// Adds one to the count of a user until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted {
    counts: Counts,
    user: User,
}

/// How long the entries of each user have taken in the last minute.
#[derive(Debug, Default)]
pub(crate) struct LogTimes {
    /// Each step with its end, the oldest first.
    steps: VecDeque<(Instant, BTreeMap<User, Span>)>,
}

impl UserActivity {
    /// Includes the tables of an API in all reports.
    pub fn show(&self, tables: Box<dyn ApiTables>) {
        self.apis.lock().push(tables);
    }

    /// Counts an error, given without its `-`, if it is a refusal at a limit.
    #[cold]
    pub(crate) fn note_error(&self, user: User, text: &[u8]) {
        if AT_LIMIT.iter().any(|start| text.starts_with(start.as_bytes())) {
            self.refusals.add(user);
        }
    }

    pub(crate) fn tables(&self) -> Vec<TableUse> {
        self.apis.lock().iter().flat_map(|api| api.read()).collect()
    }
}

impl Counts {
    pub(crate) fn add(&self, user: User) {
        *self.0.lock().entry(user.tenant()).or_default() += 1;
    }

    pub(crate) fn enter(&self, user: User) -> Counted {
        self.add(user);
        Counted { counts: self.clone(), user: user.tenant() }
    }

    pub(crate) fn retain(&self, is_kept: impl Fn(User) -> bool) {
        self.0.lock().retain(|user, _| is_kept(*user));
    }

    /// The user who has more than all others together.
    pub(crate) fn majority(&self) -> Option<User> {
        let counts = self.0.lock();
        let total: u64 = counts.values().sum();
        counts.iter().find(|(_, count)| **count > total / 2).map(|(user, _)| *user)
    }

    pub(crate) fn read(&self) -> BTreeMap<User, u64> {
        self.0.lock().clone()
    }
}

impl Counted {
    pub(crate) fn move_to(&mut self, user: User) {
        if user.tenant() != self.user {
            *self = self.counts.enter(user);
        }
    }

    pub(crate) const fn user(&self) -> User {
        self.user
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        match counts.get_mut(&self.user) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => _ = counts.remove(&self.user),
        }
    }
}

impl LogTimes {
    /// Adds times, and drops those that are too old.
    pub(crate) fn add(&mut self, now: Instant, times: BTreeMap<User, Span>) {
        self.steps.retain(|(end, _)| now.since(*end) < NEIGHBOUR_KEPT);
        match self.steps.back_mut().filter(|(end, _)| now < *end) {
            Some((_, sums)) => add_all(sums, &times),
            None => self.steps.push_back((now.after(STEP), times)),
        }
    }

    /// The users who have had an entry. They may repeat.
    pub(crate) fn users(&self) -> impl Iterator<Item = User> {
        self.steps.iter().flat_map(|(_, times)| times.keys().copied())
    }

    pub(crate) fn read(&self) -> BTreeMap<User, Span> {
        let mut sums = BTreeMap::new();
        self.steps.iter().for_each(|(_, times)| add_all(&mut sums, times));
        sums
    }
}

fn add_all(sums: &mut BTreeMap<User, Span>, times: &BTreeMap<User, Span>) {
    for (user, time) in times {
        sums.entry(*user).and_modify(|sum| *sum = sum.plus(*time)).or_insert(*time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_is_no_majority_and_a_client_without_a_login_is_default() {
        let counts = Counts::default();
        let mut all = [User::ANONYMOUS, User::DEFAULT, User(2), User(3)].map(|it| counts.enter(it));
        assert_eq!(counts.majority(), None);
        all[3].move_to(User::ANONYMOUS);
        assert_eq!(counts.majority(), Some(User::DEFAULT));
        drop(all);
        assert!(counts.read().is_empty());
    }

    #[test]
    fn a_time_in_the_log_counts_for_a_minute() {
        let (mut times, second) = (LogTimes::default(), Span::from_millis(1000));
        let at = |seconds: u64| Instant::from_nanos(seconds * second.nanos());
        for seconds in [0, 4, 30] {
            times.add(at(seconds), [(User(2), second)].into());
        }
        let sums = [64, 65, 95].map(|seconds| {
            times.add(at(seconds), BTreeMap::new());
            times.read().get(&User(2)).map(|it| it.millis())
        });
        assert_eq!(sums, [Some(3000), Some(1000), None]);
    }
}
