//! Answers reads from the local store or the backing Redis, after a read index if they need one.

mod compound;

use warlock_paxos::{Slot, mutant};
use warlock_resp::{Request, glance};
use warlock_store::{CommandSpec, Lookups, ReadOutcome};

use super::order::Start;
use super::pipeline::Pipeline;
use super::queues::in_flight::Entry;
use super::read_grant::{Obstacle, Permit};
use super::request::Step;
use crate::api::replies::NO_MASTER;
use crate::client::commands::Needs;
use crate::client::state::ReadLevel;
use crate::client::state::load::Load;
use crate::client::worker::Turn;

impl Pipeline {
    /// Prefetches the keys of the reads at the start of `input`, if they are about to run.
    pub(super) fn look_ahead(&self, input: &[u8], turn: &Turn) {
        let (next, store, database) = (glance(input), &turn.shared.store, self.state.database);
        let looks = |[name, ..]: [&[u8]; 3]| {
            warlock_store::lookup(name).is_some_and(|it| it.is_looked_up(store.has_long(database)))
        };
        if self.unanswered() == 0 && next.clone().next().is_some_and(looks) {
            store.look_ahead(database, next);
        }
    }

    pub(super) fn read(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        if let Some(running) = self.listing.take() {
            return self.continue_listing(running, turn);
        }
        let (now_us, level) = (turn.log_time_us(), self.state.reads);
        let Some(permit) = self.read_grant.permit(level, &turn.front, &turn.shared) else {
            return self.await_read_index(turn);
        };
        self.state.note_command(spec, request);
        let is_leased = permit.is_leased();
        if spec.is_listing() {
            permit.outlook().inspect(|it| turn.shared.store.judge_words(spec, request, it));
            if let Some(obstacle) = permit.obstacle() {
                return self.await_pending(obstacle, turn);
            }
            if let Some(running) = self.start_listing(&permit, spec, request, now_us, turn) {
                // Only a key that is there has too many fields for one step.
                turn.stats.count_lookups(Lookups { hits: spec.lists_fields().into(), misses: 0 });
                turn.stats.count_leased(is_leased);
                turn.stats.count_read();
                return self.continue_listing(running, turn);
            }
        }
        let (store, start) = (self.state.reader(&turn.shared.store), self.output.buffer().len());
        let mut lookups = Lookups::default();
        let mut read_at = |permit: &Permit<'_>, now_us| {
            let asker = (self.state.login.user(), self.state.database);
            let mut reply = self.reply();
            reply.limit(turn.memory.reply_limit(turn.now));
            let at = (now_us, permit.outlook());
            let outcome = store.read_beside(spec, asker, &request, at, &mut reply, &mut lookups);
            if reply.is_cut() {
                turn.memory.note_cut(&turn.front.limits, turn.now);
                self.output.trim();
            }
            outcome == ReadOutcome::Done
        };
        // A key may have expired by the clock but not yet in the log, and only the log may decide
        // that. A client that accepts any staleness gets the key as it is.
        let is_answered = read_at(&permit, now_us)
            || (level == ReadLevel::Any
                && [store.log_time_us(), 0].into_iter().any(|at| read_at(&permit, at)));
        if let Some(obstacle) = permit.obstacle() {
            return self.await_pending(obstacle, turn);
        }
        if !is_answered {
            let step = self.write(spec, request, turn);
            assert!(step == Step::Done || mutant!(RepliesOutOfOrder), "a read runs alone");
        } else if self.must_read_again(turn) {
            self.output.buffer().truncate(start);
            return Step::Blocked;
        } else {
            turn.stats.count_read();
        }
        turn.stats.count_lookups(lookups);
        turn.stats.count_leased(is_leased && is_answered);
        Step::Done
    }

    /// Passes a read to the backing Redis if that is possible now. Returns whether it did.
    pub(super) fn proxy(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> bool {
        if !self.may_start(Start::Proxy, turn) {
            return false;
        }
        let (level, database) = (self.state.reads, self.state.database);
        let mut now_us = if level == ReadLevel::Any { 0 } else { turn.log_time_us() };
        let Some(permit) = self.read_grant.permit(level, &turn.front, &turn.shared) else {
            return false;
        };
        if let Some(outlook) = permit.outlook() {
            turn.shared.store.judge_words(spec, request, outlook);
            now_us = outlook.time_us(now_us);
        }
        let (needs_lease, is_leased) = (permit.needs_lease(), permit.is_leased());
        let batch = turn.batcher.proxied_batch();
        let is_next = self.in_flight.all() == 0 || self.in_flight.proxied_batch() == Some(batch);
        // The reply to a tracked read could arrive after the invalidation of its key.
        let may_pass = is_next && self.state.tracking.is_none() && permit.obstacle().is_none();
        if !may_pass || !turn.shared.store.proxies(spec, database, now_us) {
            return false;
        }
        self.state.note_command(spec, request);
        let (caller, now_us) = (self.caller(), turn.log_time_us());
        let (login, named) = (&self.state.login, spec.specific(&request).unwrap_or(spec));
        let length = turn.batcher.proxy(now_us, |it| {
            it.note_judged(login.access().version);
            it.push(caller, (login.user(), database), (named.name, request), needs_lease)
        });
        self.in_flight.note_proxied(batch);
        let load = Load { heavy_commands: spec.is_heavy(&request).into(), ..Load::default() };
        self.in_flight.push(named, length, &Entry { load, weight: 0 }, turn);
        turn.stats.submitted(named);
        turn.stats.count_leased(is_leased);
        true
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
            Needs::FreshStateOrLog => !turn.shared.store.registers_watches() && awaits_answer(),
            Needs::Quorum => !turn.conditions.is_loading() && lacks(ReadLevel::Linearizable),
            Needs::Nothing | Needs::Host | Needs::Replicas | Needs::Target | Needs::Transaction => {
                false
            }
        }
    }

    /// Has a request wait for a read index, or refuses it if no master confirmed the last one.
    pub(super) fn await_read_index(&mut self, turn: &mut Turn) -> Step {
        if self.read_grant.is_answered() {
            let unready = turn.shared.status.lock().unready.clone();
            let error = unready.map(|reason| format!("CLUSTERDOWN {reason}"));
            self.reply().error(error.as_deref().unwrap_or(NO_MASTER));
            return Step::Done;
        }
        if self.read_grant.want(None) {
            turn.read_indexes.want(self.id, None);
        }
        Step::Blocked
    }

    /// Has a read under a read lease wait until the batches that may change its reply are applied.
    #[cold]
    fn await_pending(&mut self, obstacle: Obstacle, turn: &mut Turn) -> Step {
        turn.stats.count_waited(self.read_grant.is_idle());
        let level = self.read_grant.level_in_force(self.state.reads, &turn.shared);
        // Only a ticket for every write lets later reads that accept some staleness pass.
        let obstacle = Some(obstacle).filter(|_| level == ReadLevel::Linearizable);
        if self.read_grant.want(obstacle) {
            turn.read_indexes.want(self.id, obstacle.map(|it| Slot::new(it.awaited)));
        }
        Step::Blocked
    }

    /// Has the reads of a pipeline wait together, or each of them might wait for a later write.
    pub(super) fn share_ticket(&mut self, turn: &mut Turn) {
        if self.deferred_count() > 1 && self.read_grant.widen() {
            turn.read_indexes.widen();
        }
    }

    /// Takes the answer to a read index request.
    pub(crate) fn on_indexed(&mut self, ticket: u64, allowed: bool, turn: &mut Turn) {
        let next_slot = turn.shared.store.next_slot();
        if self.read_grant.answer((ticket, allowed), next_slot, self.deferred.as_deref()) {
            self.advance(turn);
        }
    }
}
