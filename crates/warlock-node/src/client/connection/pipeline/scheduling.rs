//! Asks the [scheduler](crate::scheduler) whether a request may enter the log.
//!
//! A request that waits stays first among the deferred ones, so the connection keeps its order.

use std::mem;
use std::sync::Arc;

use warlock_paxos::Instant;
use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};
use warlock_store::{Addressee, Class, Property};

use super::Pipeline;
use crate::api::shared::Shared;
use crate::client::commands::{self, Commit};
use crate::client::worker::Turn;
use crate::limits::HELD_UP;
use crate::scheduler::{Application, CostKey, Demand, Need, Permit, Verdict};

/// Where the next request of a connection stands with the scheduler.
#[derive(Debug, Default)]
pub(super) enum Standing {
    #[default]
    Unasked,
    Waiting {
        _interest: Arc<()>,
        /// From then on, a client that hangs up has given the request up. Before, it has rather
        /// come to the end of a pipeline, and still reads the replies.
        overdue_at: Option<Instant>,
    },
    Permitted(Permit),
}

impl Pipeline {
    /// Whether a request may enter the log now. If so, it [takes](Standing::take_permit) its
    /// permit.
    #[inline]
    pub(super) fn may_enter(
        &mut self,
        demand: &Demand,
        is_renewal: impl FnOnce() -> bool,
        turn: &Turn,
    ) -> bool {
        let user = self.state.login.user().tenant();
        let is_first_heavy = demand.is_heavy && !self.in_flight.has_heavy();
        let may_wait = turn.shared.scheduler.may_delay(user, demand.cost_key, is_first_heavy);
        if may_wait && matches!(self.standing, Standing::Unasked) && !is_renewal() {
            self.ask_scheduler(demand, is_first_heavy, turn);
        }
        !self.awaits_permit()
    }

    fn ask_scheduler(&mut self, demand: &Demand, is_first_heavy: bool, turn: &Turn) {
        let (scheduler, user) = (&turn.shared.scheduler, self.state.login.user().tenant());
        let client = Addressee { worker: turn.batcher.worker(), connection: self.state.id };
        let (cost_key, bytes) = (demand.cost_key, self.in_flight.shared_bytes() + demand.length);
        let application = Application { user, client, cost_key, is_first_heavy, bytes };
        self.standing = match scheduler.apply(application, turn.now) {
            Verdict::Enter(permit) => permit.map_or(Standing::Unasked, Standing::Permitted),
            Verdict::Wait { interest, need } => {
                if matches!(need, Need::Paced(_)) {
                    turn.shared.counters.activity.users.paced.add(user);
                }
                // The gateway closes a link only when its client has left.
                let is_gateway = self.state.login.origin().is_gateway;
                let overdue_at = if is_gateway { turn.now } else { turn.now.after(HELD_UP) };
                let overdue_at = (need != Need::Nothing).then_some(overdue_at);
                Standing::Waiting { _interest: interest, overdue_at }
            }
        };
    }

    /// Goes on with the request that has waited. Returns whether it has taken the permit.
    pub(crate) fn on_permitted(&mut self, permit: Permit, turn: &mut Turn) -> bool {
        if !self.arrivals.has_hung_up() {
            // An old arrival would prolong everybody's leases by the wait.
            self.arrivals.note_wait_ended(turn.now);
        }
        if !self.awaits_permit() {
            return false;
        }
        self.standing = Standing::Permitted(permit);
        self.advance(turn);
        self.standing.take_permit().is_none()
    }

    pub(crate) const fn awaits_permit(&self) -> bool {
        matches!(self.standing, Standing::Waiting { .. })
    }

    pub(super) fn has_waited_long(&self, now: Instant) -> bool {
        matches!(self.standing, Standing::Waiting { overdue_at: Some(at), .. } if at <= now)
    }

    /// Such a request is known to need the log, and is not tried beside it again.
    pub(super) const fn has_permit(&self) -> bool {
        matches!(self.standing, Standing::Permitted(_))
    }
}

impl Standing {
    #[inline]
    pub(super) fn take_permit(&mut self) -> Option<Permit> {
        if !matches!(self, Self::Permitted(_)) {
            return None;
        }
        if let Self::Permitted(permit) = mem::take(self) { Some(permit) } else { None }
    }
}

/// Whether one of these requests of a user is costly now, and may have to wait for its turn.
#[must_use]
pub fn may_be_paced(user: &str, mut requests: &[u8], shared: &Shared) -> bool {
    if !shared.scheduler.neighbours.are_several() {
        return false;
    }
    let Some(user) = shared.store.access().users.named(user.as_bytes()).map(|it| it.number())
    else {
        return false;
    };
    let (mut parser, mut spans) =
        (RequestParser::new(RequestLimits::CEILING), RequestSpans::default());
    let (mut key, mut is_queued) = (None, false);
    while let Ok(Progress::Complete { consumed }) = parser.parse(requests, &mut spans) {
        let request = spans.request(requests);
        let Some(spec) = commands::find(request.name()) else { return false };
        is_queued = (is_queued || spec.has(Property::BeginsTransaction))
            && !spec.has(Property::ExecutesTransaction)
            && !commands::is_exec_once(spec, request);
        if request.name().eq_ignore_ascii_case(b"LOCK.COMMIT") {
            let commit = Commit::parse(request, &shared.store).ok();
            key = commit.and_then(|it| it.demand(&shared.store).cost_key);
        } else if is_queued || spec.class == Class::Write {
            key = CostKey::of(spec, request).map(|it| it.after(key)).or(key);
        }
        if !is_queued && shared.scheduler.paced_cost(user, key.take()).is_some() {
            return true;
        }
        requests = &requests[consumed..];
    }
    false
}
