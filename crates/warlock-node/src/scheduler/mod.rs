//! Decides which requests wait before the log, and for how long (S1 to S3).
//!
//! The scheduler does no I/O, and nothing in the state depends on it. The workers and the host
//! share it. A short request takes no lock.
//! `docs/internals/scheduler.md` has the rules.

mod account;
mod costs;
mod demand;
mod neighbours;
pub mod stalls;
#[cfg(test)]
mod tests;
pub(crate) mod window;

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use warlock_paxos::{Instant, Span, mutant};
use warlock_store::entry::User;
use warlock_store::{Addressee, StorageKind};

pub use self::account::Permit;
use self::account::{Account, Waiter};
pub(crate) use self::costs::CostKey;
use self::costs::Costs;
pub(crate) use self::demand::Demand;
use self::neighbours::Neighbours;
pub use self::window::PaceCell;
use self::window::SHARE_MIN;

/// A script or a heavy command that takes no longer is short.
const SHORT_MAX: Span = Span::from_millis(1);

/// The expected work that a user may have in the log from one node.
const WORK_MAX: Span = Span::from_millis(20);

/// The accounts of all users of one node.
#[derive(Debug, Default)]
pub struct Scheduler {
    pub(crate) neighbours: Neighbours,
    costs: Costs,
    /// The log outruns a snapshot.
    is_braking: AtomicBool,
    /// Only those that are not settled.
    accounts: Mutex<BTreeMap<User, Account>>,
}

/// A request that is about to enter the log. Renewals do not ask.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Application {
    pub(crate) user: User,
    pub(crate) client: Addressee,
    pub(crate) cost_key: Option<CostKey>,
    /// It is the only heavy entry that its connection would have in the log.
    pub(crate) is_first_heavy: bool,
    /// What its connection would have in the log with it.
    pub(crate) bytes: usize,
}

/// The answer to an [`Application`].
#[derive(Debug)]
pub(crate) enum Verdict {
    /// The request enters the log. A short one needs no permit.
    Enter(Option<Permit>),
    /// It waits until [`Scheduler::grant`] names its client, or this is dropped.
    Wait(Arc<()>),
}

/// Why the host looks at the requests that wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// A permit was returned.
    Progress,
    /// One request of each user passes the brake, so that every wait ends.
    Tick,
    /// There is no master. All go on, or they would time out one after the other.
    Outage,
}

impl Scheduler {
    /// Whether [`Self::apply`] is needed for a request with this key.
    #[inline]
    pub(crate) fn may_delay(&self, user: User, key: Option<CostKey>, is_first_heavy: bool) -> bool {
        self.is_braking.load(Ordering::Relaxed) || self.work(user, key, is_first_heavy).is_some()
    }

    /// The time for which a request needs room. The connections of a lone user take turns with
    /// costly heavy commands too, or its locks would wait for all of them.
    #[inline]
    pub(crate) fn work(
        &self,
        user: User,
        key: Option<CostKey>,
        is_first_heavy: bool,
    ) -> Option<Span> {
        if is_first_heavy { self.cost(user, key?) } else { self.paced_cost(user, key) }
    }

    /// The time that a request counts for, if it is costly and its user has neighbours.
    #[inline]
    pub(crate) fn paced_cost(&self, user: User, key: Option<CostKey>) -> Option<Span> {
        let has_neighbours = |_: &_| self.neighbours.exist_for(user) || mutant!(LoneUserPaced);
        self.cost(user, key.filter(has_neighbours)?)
    }

    /// The expected time of a costly request. An unmeasured one takes the user's whole share.
    fn cost(&self, user: User, key: CostKey) -> Option<Span> {
        let measured = self.costs.get(user, key).filter(|_| !mutant!(ShortRequestWaits));
        Some(measured.unwrap_or(WORK_MAX)).filter(|it| *it > SHORT_MAX)
    }

    /// Whether an entry waits for the earlier replies of its connection, because the state could
    /// not pause it. Work that is not metered has no budget.
    #[inline]
    pub(crate) fn runs_alone(&self, user: User, demand: &Demand, backend: StorageKind) -> bool {
        let key = demand.cost_key.filter(|_| demand.is_heavy && !backend.is_metered());
        key.is_some_and(|key| self.cost(user, key).is_some())
    }

    pub(crate) fn apply(&self, application: Application, now: Instant) -> Verdict {
        let Application { user, client, cost_key, is_first_heavy, bytes } = application;
        let (cost, obeys_brake) = (self.work(user, cost_key, is_first_heavy), bytes > SHARE_MIN);
        let is_braked = obeys_brake && self.is_braking.load(Ordering::Relaxed);
        if cost.is_none() && !is_braked {
            return Verdict::Enter(None);
        }
        let mut accounts = self.accounts.lock();
        let account = accounts.entry(user).or_default();
        let rests = |key| self.paced_cost(user, key).is_some_and(|it| account.rests(it, now));
        let is_next = !rests(cost_key) && account.waiting.iter().all(|it| rests(it.cost_key));
        if let Some(cost) = cost.filter(|it| !is_braked && is_next && account.has_room(*it)) {
            return Verdict::Enter(Some(account.permit(cost)));
        }
        let held = Arc::new(());
        let interest = Arc::downgrade(&held);
        account.enqueue(Waiter {
            client,
            cost_key,
            is_first_heavy,
            obeys_brake,
            round: 0,
            interest,
        });
        Verdict::Wait(held)
    }

    /// The requests whose turn has come. Those of one user keep their order, unless they rest or
    /// wait for the brake.
    pub(crate) fn grant(&self, now: Instant, occasion: Occasion) -> Vec<(Addressee, Permit)> {
        let (is_braking, mut granted) = (self.is_braking.load(Ordering::Relaxed), Vec::new());
        self.accounts.lock().retain(|user, account| {
            let (mut waiting, mut is_full) = (mem::take(&mut account.waiting), false);
            let mut passes_brake = occasion == Occasion::Tick;
            waiting.retain(|waiter| {
                let is_wanted = waiter.interest.strong_count() > 0;
                let cost = self.work(*user, waiter.cost_key, waiter.is_first_heavy);
                let paced = self.paced_cost(*user, waiter.cost_key);
                let is_braked = is_braking && waiter.obeys_brake;
                let is_held =
                    (is_braked && !passes_brake) || paced.is_some_and(|it| account.rests(it, now));
                is_full |= is_wanted && !is_held && cost.is_some_and(|it| !account.has_room(it));
                let waits =
                    occasion != Occasion::Outage && (is_held || (is_full && cost.is_some()));
                if is_wanted && !waits {
                    passes_brake &= !is_braked;
                    granted.push((waiter.client, account.permit(cost.unwrap_or(Span::ZERO))));
                }
                is_wanted && waits
            });
            account.waiting = waiting;
            !account.is_settled(now)
        });
        granted
    }

    /// Whether a request with this key has to rest now.
    pub(crate) fn rests(&self, user: User, key: Option<CostKey>, now: Instant) -> bool {
        let rests = |cost| self.accounts.lock().get(&user).is_some_and(|it| it.rests(cost, now));
        self.paced_cost(user, key).is_some_and(rests)
    }

    /// Records how long an entry has taken, from whatever node.
    pub(crate) fn note_cost(&self, user: User, key: CostKey, took: Span) {
        self.costs.note(user, key, took);
    }

    /// Has a user rest whose entries have just held the log up for so long.
    pub(crate) fn note_slow(&self, user: User, now: Instant, took: Span) {
        self.accounts.lock().entry(user).or_default().charge(now, took);
    }

    pub(crate) fn set_brake(&self, is_on: bool) {
        self.is_braking.store(is_on, Ordering::Relaxed);
    }

    /// Whether no user has a permit, a request that waits, or a rest.
    #[must_use]
    pub fn is_settled(&self, now: Instant) -> bool {
        self.accounts.lock().values().all(|account| account.is_settled(now))
    }
}
