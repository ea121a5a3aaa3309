//! Answers scripts, guards and transactions that change nothing from the local store, like any
//! read. What the store declines goes to the log.

use warlock_paxos::mutant;
use warlock_resp::ReplyWriter;
use warlock_store::{Addressee, Asking, Compound, ReadOutcome};

use super::{LocalReader, Verdict};
use crate::client::connection::read_grant::Permit;
use crate::client::connection::step::{Reason, Step};
use crate::client::front::registry::Mark;
use crate::client::state::ReadLevel;
use crate::client::worker::Turn;
use crate::statistics::SlowCommand;

impl LocalReader<'_> {
    /// Tries a command, or else the open transaction.
    pub(crate) fn read_compound(
        &mut self,
        command: Option<Compound<'_>>,
        turn: &mut Turn,
    ) -> Verdict {
        let level = match command {
            Some(Compound::Command(spec, _)) => self.state.level_for(spec),
            Some(Compound::Transaction(_)) | None => self.state.reads,
        };
        let now_us = turn.log_time_us();
        let permit = self.read_grant.permit(level, &turn.front, &turn.shared);
        if permit.is_none() && !mutant!(CompoundReadStale) {
            return Verdict::Unanswered(self.await_read_index(turn));
        }
        let state = &self.state;
        let transaction = || state.transaction.as_read().map(Compound::Transaction);
        let Some(compound) = command.or_else(transaction) else { return Verdict::NeedsLog };
        let asking = Asking {
            access: state.login.access(),
            user: state.login.user(),
            client: Addressee { worker: turn.batcher.worker(), connection: self.state.id },
            db: state.database,
            now_us,
            accepts_due_keys: level == ReadLevel::Any,
            counts_uses: !state.marks.has(Mark::NoTouch),
            reply_max: turn.memory.reply_limit(&state.login, turn.now),
        };
        let is_monitored = turn.shared.counters.statistics.is_monitored();
        let peer = is_monitored.then(|| state.client.peer().monitored().to_string());
        let start = self.output.buffer().len();
        let reply = &mut ReplyWriter::new(self.output.buffer(), state.protocol);
        let outlook = permit.as_ref().and_then(Permit::outlook);
        if state.tracks_next() {
            turn.compounds.gather_keys();
        }
        let outcome = turn.compounds.read(compound, (&asking, outlook), peer, reply);
        let read_keys = turn.compounds.take_keys();
        // Each may use its whole budget, so a pipeline of them has to yield to other clients.
        turn.time_slice.note_work(self.state.id, true, 0);
        let is_leased = permit.as_ref().is_some_and(Permit::is_leased);
        if outcome == ReadOutcome::NeedsLog {
            return match permit.and_then(|permit| permit.obstacle()) {
                Some(obstacle) => self.await_pending(obstacle, turn),
                None => Verdict::NeedsLog,
            };
        }
        if self.must_read_again(turn) {
            turn.compounds.take_back();
            self.output.buffer().truncate(start);
            return Verdict::Unanswered(Step::Waits(Reason::Yield));
        }
        for SlowCommand { words, took, .. } in turn.compounds.keep(&self.output.buffer()[start..]) {
            let now = turn.front.surroundings.wall();
            turn.front.slow_log.enter(Some(&self.state.client), words, took, now);
        }
        turn.tracked.remember(read_keys, self.state.id);
        turn.stats.count_leased(is_leased);
        turn.stats.count_read();
        Verdict::Answered
    }
}
