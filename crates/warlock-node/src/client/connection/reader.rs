//! Answers reads from the local store, after a read index if they need one.

mod compound;

use std::mem;

use warlock_paxos::{Slot, mutant};
use warlock_resp::{ReplyWriter, Request, glance};
use warlock_store::{Class, CommandSpec, Lookups, ReadOutcome};

use super::ongoing::Ongoing;
use super::ongoing::listing::{Slice, SlicedListing};
use super::queues::output::Output;
use super::read_grant::{Obstacle, Permit, ReadGrant};
use super::step::{Reason, Step};
use crate::api::replies::NO_MASTER;
use crate::client::commands::Needs;
use crate::client::limits::ROOM_PAUSE;
use crate::client::state::{ConnectionState, ReadLevel};
use crate::client::worker::Turn;

/// The parts of a connection that a read needs. All its earlier requests have their replies.
#[derive(Debug)]
pub(super) struct LocalReader<'a> {
    pub(super) state: &'a mut ConnectionState,
    pub(super) output: &'a mut Output,
    pub(super) read_grant: &'a mut ReadGrant,
    pub(super) ongoing: &'a mut Ongoing,
}

/// What became of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verdict {
    Answered,
    /// It waits, or has failed for lack of a master.
    Unanswered(Step),
    NeedsLog,
}

/// The least input for which keys are prefetched. Shorter input has too few commands for
/// prefetching to pay.
const LOOKED_AHEAD_MIN: usize = 4 * "*2\r\n$3\r\nGET\r\n$4\r\n1234\r\n".len();

/// Prefetches the keys of the reads at the start of `input`, unless they wait for a read index.
#[inline]
pub(super) fn look_ahead(
    state: &ConnectionState,
    grant: &ReadGrant,
    input: &[u8],
    turn: &mut Turn,
) {
    if input.len() < LOOKED_AHEAD_MIN {
        return;
    }
    let (next, store, database) = (glance(input), &turn.shared.store, state.database);
    let looks = |[name, ..]: [&[u8]; 3]| {
        warlock_store::lookup(name).is_some_and(|it| it.class == Class::Read)
    };
    if next.clone().next().is_some_and(looks)
        && grant.permit(state.reads, &turn.front, &turn.shared).is_some()
    {
        store.look_ahead(database, next, &mut turn.hashed);
    }
}

impl LocalReader<'_> {
    pub(super) fn read(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Verdict {
        if matches!(self.ongoing, Ongoing::Listing(_)) {
            return self.continue_listing(turn);
        }
        if turn.time_slice.is_spent_on(spec.name, turn.now, &turn.front) {
            return Verdict::Unanswered(Step::Waits(Reason::Yield));
        }
        let (now_us, level) = (turn.log_time_us(), self.state.reads);
        let Some(permit) = self.read_grant.permit(level, &turn.front, &turn.shared) else {
            return Verdict::Unanswered(self.await_read_index(turn));
        };
        self.state.note_command(spec, request);
        let is_leased = permit.is_leased();
        if spec.is_listing() {
            permit.outlook().inspect(|it| turn.shared.store.judge_words(spec, request, it));
            if let Some(obstacle) = permit.obstacle() {
                return self.await_pending(obstacle, turn);
            }
            if let Some(listing) = self.start_listing(&permit, spec, request, now_us, turn) {
                // Only a key that is there has too many fields for one step.
                turn.stats.count_lookups(Lookups { hits: spec.lists_fields().into(), misses: 0 });
                turn.stats.count_leased(is_leased);
                turn.stats.count_read();
                self.ongoing.begin(Ongoing::Listing(listing));
                return self.continue_listing(turn);
            }
        }
        let (store, start) = (self.state.reader(&turn.shared.store), self.output.buffer().len());
        let (mut lookups, mut is_starved) = (Lookups::default(), false);
        let mut read_at = |permit: &Permit<'_>, now_us| {
            let asker = (self.state.login.user(), self.state.database);
            let mut reply = ReplyWriter::new(self.output.buffer(), self.state.protocol);
            let room = turn.memory.reply_limit(&self.state.login, turn.now);
            reply.limit(room);
            let (words, at) = ((&request, &mut turn.hashed), (now_us, permit.outlook()));
            let outcome = store.read_hashed(spec, asker, words, at, &mut reply, &mut lookups);
            // The writer leaves out only strings, and a reply may consist of numbers.
            if reply.is_cut() || reply.length() > room {
                is_starved = turn.memory.note_cut(&self.state.login, &turn.front.limits, turn.now);
                turn.time_slice.note_costly(spec.name);
                self.output.trim();
            }
            outcome == ReadOutcome::Done
        };
        // A key may have expired by the clock but not yet in the log, and only the log may decide
        // that. A client that accepts any staleness gets the key as it is.
        let is_answered = read_at(&permit, now_us)
            || (level == ReadLevel::Any
                && [store.clock().log_time_us, 0].into_iter().any(|at| read_at(&permit, at)));
        if let Some(obstacle) = permit.obstacle() {
            return self.await_pending(obstacle, turn);
        }
        let starves = self.output.waits_for_room(is_starved, turn.now, turn.front.limits.answer);
        if starves || (is_answered && self.must_read_again(turn)) {
            self.output.buffer().truncate(start);
            let reason =
                if starves { Reason::Memory(turn.now.after(ROOM_PAUSE)) } else { Reason::Yield };
            return Verdict::Unanswered(Step::Waits(reason));
        }
        turn.stats.count_lookups(lookups);
        if !is_answered {
            return Verdict::NeedsLog;
        }
        turn.stats.count_read();
        turn.stats.count_leased(is_leased);
        Verdict::Answered
    }

    /// Starts a listing, if the request needs one. The permit covers all its steps: the local state
    /// only moves forward, so any later moment includes what the permit vouches for (L3).
    fn start_listing(
        &self,
        permit: &Permit<'_>,
        spec: &CommandSpec,
        request: Request<'_>,
        now_us: u64,
        turn: &Turn,
    ) -> Option<Box<SlicedListing>> {
        // A key is tracked from its reply on, so a change between the slices would go unreported.
        if spec.lists_fields() && self.state.tracking.is_some() {
            return None;
        }
        let store = self.state.reader(&turn.shared.store);
        // A client that accepts any staleness does not wait for the log to expire keys.
        let now_us =
            if self.state.reads == ReadLevel::Any { store.clock().log_time_us } else { now_us };
        // A pending batch may have expired the key, and another node may have revealed that.
        let now_us = permit.outlook().map_or(now_us, |outlook| outlook.time_us(now_us));
        let reply = (self.state.protocol, turn.memory.reply_limit(&self.state.login, turn.now));
        let (login, database) = (&self.state.login, self.state.database);
        let listing = store.listing(spec, (login.user(), database), request, now_us, reply)?;
        Some(Box::new(SlicedListing::new(listing, login.access().version)))
    }

    /// Runs the next slice of the listing. One that is outdated begins again.
    fn continue_listing(&mut self, turn: &mut Turn) -> Verdict {
        let Ongoing::Listing(listing) = mem::take(self.ongoing) else {
            unreachable!("a listing has begun")
        };
        match listing.run(&mut ReplyWriter::new(self.output.buffer(), self.state.protocol), turn) {
            Slice::Replied => return Verdict::Answered,
            Slice::More(listing) => *self.ongoing = Ongoing::Listing(listing),
            Slice::Outdated => {}
        }
        Verdict::Unanswered(Step::Waits(Reason::Yield))
    }

    /// Whether the users have changed since the request was judged, so that it may have read data
    /// that it must not see. The connection then continues in the next turn.
    #[inline]
    fn must_read_again(&self, turn: &Turn) -> bool {
        !self.state.login.is_current(&turn.shared.store)
            && !mutant!(ReadJudgedByStaleUsers, UsersNotComparedAfterRead)
    }

    /// Whether a connection command with these needs cannot run without a read index.
    pub(super) fn lacks_read_index(&self, needs: Needs, turn: &Turn) -> bool {
        let lacks = |level| {
            let permit = self.read_grant.permit(level, &turn.front, &turn.shared);
            permit.is_none_or(|permit| permit.outlook().is_some())
        };
        let is_unready =
            || self.read_grant.is_idle() && turn.shared.status.lock().unready.is_some();
        let awaits_answer = || lacks(self.state.reads) && !self.read_grant.is_answered();
        match needs {
            Needs::FreshState => awaits_answer(),
            Needs::FreshStateIfReady => awaits_answer() && !is_unready(),
            Needs::Quorum => !turn.conditions.is_loading() && lacks(ReadLevel::Linearizable),
            Needs::Nothing
            | Needs::Host
            | Needs::Replicas
            | Needs::Target
            | Needs::Transaction
            | Needs::Commit => false,
        }
    }

    /// Has a request wait for a read index, or refuses it if no master confirmed the last one.
    pub(super) fn await_read_index(&mut self, turn: &mut Turn) -> Step {
        if self.read_grant.is_answered() {
            let unready = turn.shared.status.lock().unready.clone();
            let error = unready.map(|reason| format!("CLUSTERDOWN {reason}"));
            ReplyWriter::new(self.output.buffer(), self.state.protocol)
                .error(error.as_deref().unwrap_or(NO_MASTER));
            return Step::Done;
        }
        if self.read_grant.want(None) {
            turn.read_indexes.want(self.state.id, None);
        }
        Step::Waits(Reason::ReadIndex)
    }

    /// Has a read under a read lease wait until the batches that may change its reply are applied.
    #[cold]
    fn await_pending(&mut self, obstacle: Obstacle, turn: &mut Turn) -> Verdict {
        turn.stats.count_waited(self.read_grant.is_idle());
        let level = self.read_grant.level_in_force(self.state.reads, &turn.shared);
        // Only a ticket for every write lets later reads that accept some staleness pass.
        let obstacle = (level == ReadLevel::Linearizable).then_some(obstacle);
        if self.read_grant.want(obstacle) {
            turn.read_indexes.want(self.state.id, obstacle.map(|it| Slot::new(it.awaited)));
        }
        Verdict::Unanswered(Step::Waits(Reason::ReadIndex))
    }
}
