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
use self::account::{Account, Ask, Waiter, rest_limit};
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
    /// It waits until [`Scheduler::grant`] names its client, or `interest` is dropped.
    Wait { interest: Arc<()>, need: Need },
}

/// What a request needs, apart from passing the brake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing: it is short, or the script of a lone user.
    Nothing,
    /// Room for so much work. The connections of a lone user take turns with costly heavy commands,
    /// or its locks would wait for all of them.
    Room(Span),
    /// The same beside other users. It may have to rest too.
    Paced(Span),
}

/// What keeps a request out of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    Rest,
    Brake,
    /// It lacks room, or an earlier request does. Only this holds up later costly requests.
    Turn,
}

impl Need {
    const fn work(self) -> Option<Span> {
        match self {
            Self::Nothing => None,
            Self::Room(work) | Self::Paced(work) => Some(work),
        }
    }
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
        self.is_braking.load(Ordering::Relaxed)
            || self.need(user, key, is_first_heavy) != Need::Nothing
    }

    #[inline]
    fn need(&self, user: User, key: Option<CostKey>, is_first_heavy: bool) -> Need {
        match self.paced_cost(user, key) {
            Some(work) => Need::Paced(work),
            None if !is_first_heavy => Need::Nothing,
            None => key.and_then(|key| self.cost(user, key)).map_or(Need::Nothing, Need::Room),
        }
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

    /// Lets a request enter the log, or queues it.
    pub(crate) fn apply(&self, application: Application, now: Instant) -> Verdict {
        let Application { user, client, cost_key, is_first_heavy, bytes } = application;
        let (need, obeys_brake) = (self.need(user, cost_key, is_first_heavy), bytes > SHARE_MIN);
        if need == Need::Nothing && !(obeys_brake && self.is_braking.load(Ordering::Relaxed)) {
            return Verdict::Enter(None);
        }
        let ask = Ask { cost_key, is_first_heavy, obeys_brake };
        let mut accounts = self.accounts.lock();
        let account = accounts.entry(user).or_default();
        let waiting = mem::take(&mut account.waiting);
        let mut judge = |ask, is_next| self.judge((user, account), ask, is_next, now);
        let is_next = waiting.iter().all(|it| judge(it.ask, true) == Err(Obstacle::Rest));
        let judged = judge(ask, is_next);
        account.waiting = waiting;
        match judged {
            Ok(work) => Verdict::Enter(work.map(|it| account.permit(it))),
            Err(_) => Verdict::Wait { interest: account.enqueue(client, ask), need },
        }
    }

    /// The requests whose turn has come. Those of one user keep their order, unless they rest or
    /// wait for the brake.
    pub(crate) fn grant(&self, now: Instant, occasion: Occasion) -> Vec<(Addressee, Permit)> {
        let mut granted = Vec::new();
        self.accounts.lock().retain(|user, account| {
            self.grant_to((*user, account), now, occasion, &mut granted);
            !account.is_settled(now)
        });
        granted
    }

    fn grant_to(
        &self,
        (user, account): (User, &mut Account),
        now: Instant,
        occasion: Occasion,
        granted: &mut Vec<(Addressee, Permit)>,
    ) {
        let (mut is_next, mut passes_brake) = (true, occasion == Occasion::Tick);
        for mut waiter in mem::take(&mut account.waiting).into_iter().filter(Waiter::is_wanted) {
            // It has passed for good, or shorter requests could keep taking its room.
            if waiter.ask.obeys_brake && mem::take(&mut passes_brake) {
                waiter.ask.obeys_brake = false;
            }
            let ask = waiter.ask;
            let work = match self.judge((user, account), ask, is_next, now) {
                Ok(work) => work,
                Err(_) if occasion == Occasion::Outage => {
                    self.need(user, ask.cost_key, ask.is_first_heavy).work()
                }
                Err(obstacle) => {
                    is_next &= obstacle != Obstacle::Turn;
                    account.waiting.push_back(waiter);
                    continue;
                }
            };
            granted.push((waiter.client, account.permit(work.unwrap_or(Span::ZERO))));
        }
    }

    /// Judges a request, which `is_next` if no earlier one waits for room. Returns the work for its
    /// permit, if it is costly.
    fn judge(
        &self,
        (user, account): (User, &mut Account),
        ask: Ask,
        is_next: bool,
        now: Instant,
    ) -> Result<Option<Span>, Obstacle> {
        let need = self.need(user, ask.cost_key, ask.is_first_heavy);
        if matches!(need, Need::Paced(work) if account.holds(work, now)) {
            Err(Obstacle::Rest)
        } else if ask.obeys_brake && self.is_braking.load(Ordering::Relaxed) {
            Err(Obstacle::Brake)
        } else if need.work().is_some_and(|work| !is_next || !account.has_room(work)) {
            Err(Obstacle::Turn)
        } else {
            Ok(need.work())
        }
    }

    /// Whether a paused connection with this key has to rest now. It has waited `since` then.
    pub(crate) fn rests(
        &self,
        user: User,
        key: Option<CostKey>,
        since: Instant,
        now: Instant,
    ) -> bool {
        self.paced_cost(user, key).is_some_and(|cost| {
            let limit = Some(rest_limit(cost, since));
            self.accounts.lock().get(&user).is_some_and(|it| it.rests(cost, limit, now))
        })
    }

    /// Records how long an entry has taken, from whatever node.
    pub(crate) fn note_cost(&self, user: User, key: CostKey, took: Span, now: Instant) {
        self.costs.note(user, key, took, now);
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
