//! Starts the commands on data: writes, reads, scripts and transactions.

use warlock_paxos::mutant;
use warlock_resp::Request;
use warlock_store::{Class, CommandSpec, Compound, Property, Renewal};

use super::Pipeline;
use super::order::Start;
use crate::api::worker::WorkerRequest;
use crate::client::commands::{Command, Commit, Needs};
use crate::client::connection::queueing;
use crate::client::connection::reader::Verdict;
use crate::client::connection::step::{Reason, Step};
use crate::client::front::registry::Mark;
use crate::client::limits::SCRIPTS_FOLLOWING;
use crate::client::state::ReadLevel;
use crate::client::worker::Turn;
use crate::scheduler::Demand;

impl Pipeline {
    /// Sends a data command to the log, unless it must wait for those in flight.
    pub(super) fn write(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        let entry = self.in_flight.entry(Demand::of(spec, request), turn);
        let start =
            if spec.is_subscription() { Start::Subscription(&entry) } else { Start::Log(&entry) };
        if !self.may_start(start, turn) && !self.may_try((spec, request), &entry, turn) {
            return Step::Waits(Reason::Order);
        }
        if !self.may_enter(&entry.demand, || spec.renewal(&request) == Renewal::Only, turn) {
            return Step::Waits(Reason::Permit);
        }
        self.sender().submit_command(spec, request, &entry, turn);
        if let Some(permit) = self.standing.take_permit() {
            turn.batcher.attach(permit);
        }
        Step::Done
    }

    /// Answers a read from the local store, or else sends it to the log.
    #[inline(always)]
    pub(super) fn read(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        match self.reader().read(spec, request, turn) {
            Verdict::Answered => Step::Done,
            Verdict::Unanswered(step) => step,
            Verdict::NeedsLog => {
                let step = self.write(spec, request, turn);
                let has_started = step != Step::Waits(Reason::Order);
                assert!(has_started || mutant!(RepliesOutOfOrder), "a read runs alone");
                step
            }
        }
    }

    /// Whether a request for the log is a script or a guard to be tried beside it first.
    #[inline]
    pub(super) fn is_compound_read(
        &mut self,
        spec: &CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> bool {
        if !spec.runs_others() || self.has_permit() || !turn.compounds.admits(spec, request) {
            return false;
        }
        let follows = self.scripts_following > 0 && self.awaits_log();
        self.scripts_following -= u8::from(follows);
        !follows
    }

    pub(super) fn read_compound(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        self.state.note_command(spec, request);
        self.scripts_following = 0;
        match self.reader().read_compound(Some(Compound::Command(spec, request)), turn) {
            Verdict::Answered => Step::Done,
            Verdict::Unanswered(step) => step,
            Verdict::NeedsLog => {
                self.scripts_following = SCRIPTS_FOLLOWING;
                self.write(spec, request, turn)
            }
        }
    }

    /// Handles a request between `MULTI` and `EXEC`. Nothing goes to the log until `EXEC`.
    pub(super) fn queue(
        &mut self,
        command: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        let is_immediate = queueing::is_immediate(command, request);
        if !self.may_start(if is_immediate { Start::Immediate } else { Start::Alone }, turn) {
            return Step::Waits(Reason::Order);
        }
        if command.is_never_queued() {
            return self.run_here(command, Needs::Nothing, request, turn);
        }
        match queueing::queue(&mut self.state, command, request, turn) {
            Ok(()) => self.reply().simple("QUEUED"),
            Err(text) => self.reply().error(&text),
        }
        Step::Done
    }

    /// Runs `EXEC`, by itself or under `SESSION.ONCE`.
    pub(super) fn execute(&mut self, exec: Command, request: Request<'_>, turn: &mut Turn) -> Step {
        let transaction = &self.state.transaction;
        let meets_offer =
            |it| turn.shared.store.transaction_meets_offer(it) && self.waits_for_offers(exec.spec);
        // A serial is used in the log, also by a transaction of reads.
        let is_read = exec.spec.has(Property::ExecutesTransaction)
            && !self.has_permit()
            && transaction.as_read().is_some_and(|it| !meets_offer(it));
        let is_plain = !is_read && transaction.is_plain(self.state.database);
        let entry = is_plain.then(|| self.in_flight.entry(transaction.demand(), turn));
        if !self.may_start(entry.as_ref().map_or(Start::Alone, Start::Log), turn) {
            Step::Waits(Reason::Order)
        } else if is_read {
            self.read_transaction(exec, request, turn)
        } else {
            self.write_transaction(exec, request, turn)
        }
    }

    /// Runs `LOCK.COMMIT`. The error for a malformed one must not overtake earlier replies.
    pub(super) fn commit(
        &mut self,
        commit: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Step {
        let store = &turn.shared.store;
        let demand = Commit::parse(request, store).ok().map(|it| it.demand(store));
        let entry = demand.map(|demand| self.in_flight.entry(demand, turn));
        if !self.may_start(entry.as_ref().map_or(Start::Alone, Start::Log), turn) {
            return Step::Waits(Reason::Order);
        }
        self.state.note_command(commit.spec, request);
        self.enter_transaction((commit, request), demand.unwrap_or_default(), false, turn)
    }

    fn write_transaction(&mut self, exec: Command, request: Request<'_>, turn: &mut Turn) -> Step {
        let transaction = &self.state.transaction;
        self.enter_transaction(
            (exec, request),
            transaction.demand(),
            transaction.only_renews(),
            turn,
        )
    }

    /// Sends the transaction of a command to the log, once the scheduler permits that.
    fn enter_transaction(
        &mut self,
        (exec, request): (Command, Request<'_>),
        demand: Demand,
        is_renewal: bool,
        turn: &mut Turn,
    ) -> Step {
        if !self.may_enter(&demand, || is_renewal, turn) {
            return Step::Waits(Reason::Permit);
        }
        let sent = self.in_flight.sent();
        let step = self.run_here(exec, Needs::Transaction, request, turn);
        match self.standing.take_permit() {
            Some(permit) if self.in_flight.sent() > sent => turn.batcher.attach(permit),
            Some(_) => turn.batcher.ask(|_| WorkerRequest::PermitUnused),
            None => {}
        }
        step
    }

    /// Whether a read of an offered key goes to the log. One that may be stale need not.
    pub(super) fn waits_for_offers(&self, spec: &CommandSpec) -> bool {
        self.state.level_for(spec) == ReadLevel::Linearizable
    }

    /// Whether a read that holds up a write goes to the log instead of waiting. They then cost one
    /// round together; a pipeline of read-write pairs would otherwise cost one for each pair.
    pub(super) fn reads_through_log(&self, turn: &Turn) -> bool {
        let lacks_permit =
            || self.read_grant.permit(self.state.reads, &turn.front, &turn.shared).is_none();
        (self.awaits_log() || lacks_permit())
            && !turn.orders.pauses(Class::Write)
            // In the log a read counts as a use.
            && !self.state.marks.has(Mark::NoTouch)
    }

    /// Runs the `EXEC` of a transaction of reads.
    fn read_transaction(&mut self, exec: Command, request: Request<'_>, turn: &mut Turn) -> Step {
        self.state.note_command(exec.spec, request);
        match self.reader().read_compound(None, turn) {
            Verdict::Answered => {
                let state = &mut self.state;
                state.database = state.transaction.database().unwrap_or(state.database);
            }
            Verdict::Unanswered(Step::Done) => {}
            Verdict::Unanswered(step @ (Step::Waits(_) | Step::Last)) => return step,
            Verdict::NeedsLog => return self.write_transaction(exec, request, turn),
        }
        self.state.transaction.discard();
        Step::Done
    }
}
