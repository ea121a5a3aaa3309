//! Follows the commands that the state has postponed, and decides when they may be resumed.

use warlock_store::Class;
use warlock_store::entry::EntryId;

use super::Pipeline;
use crate::api::worker::{Postponement, WorkerRequest};
use crate::client::connection::queues::postponed::Reply;
use crate::client::limits::STARVED_MAX;
use crate::client::worker::Turn;

impl Pipeline {
    pub(crate) fn on_postponement(&mut self, news: Postponement, reply: &[u8], turn: &mut Turn) {
        match news {
            Postponement::Begins(id) => self.set_aside(Reply::Awaited(id), turn),
            Postponement::Ends(id) => {
                let is_oldest = self.end_postponement(id, reply, turn);
                assert!(is_oldest, "B1: postponed commands are answered in order");
            }
        }
    }

    /// Answers a postponed command that was not executed, unless its proposal had timed out.
    pub(crate) fn on_dropped(&mut self, id: EntryId, reason: &str, turn: &mut Turn) {
        let error = format!("-CLUSTERDOWN {reason}; the command was not executed\r\n");
        self.end_postponement(id, error.as_bytes(), turn);
    }

    /// Records that the state still keeps commands of this connection. Returns whether they need
    /// not rest, and there is room for their replies.
    pub(crate) fn has_room_for_postponed(&mut self, turn: &Turn) -> bool {
        self.in_flight.note_heard(turn.now);
        let login = &self.state.login;
        let (key, paused) =
            (self.in_flight.cost_key(), *self.postponed.paused_since.get_or_insert(turn.now));
        if turn.shared.scheduler.rests(login.user().tenant(), key, paused, turn.now) {
            return false;
        }
        // A client that sends its whole pipeline first would wait for the node, and this for it.
        let has_room = !self.output.is_over_soft_limit(login, turn)
            || (!self.output.is_full(login, turn) && self.is_stalled(turn));
        let since = self.postponed.starved_since.unwrap_or(turn.now);
        let is_starved = turn.memory.is_crowded() && turn.now.since(since) < STARVED_MAX;
        self.postponed.starved_since = is_starved.then_some(since);
        let may_be_paused = turn.orders.pauses(Class::Write) || !turn.conditions.knows_pauses();
        let is_ready = has_room && !is_starved && !may_be_paused;
        self.postponed.awaits_reader = !is_ready && self.output.pending() > 0;
        is_ready
    }

    /// Has a paused connection resumed as soon as its client has read all replies. Such a client
    /// holds memory only briefly, so it does not wait for those that hold much.
    #[inline]
    pub(crate) fn resume_if_drained(&mut self, turn: &mut Turn) {
        if self.postponed.awaits_reader && self.output.pending() == 0 {
            self.postponed.awaits_reader = false;
            if !turn.orders.pauses(Class::Write) {
                turn.batcher.ask(|_| WorkerRequest::Resume(vec![self.state.id]));
            }
        }
    }

    /// A client that may be blocked or subscribed is cancelled at once instead.
    pub(crate) fn outlives_stream(&self) -> bool {
        self.postponed.len() > 0 && self.in_flight.has_write() && !self.subscriptions.is_active()
    }

    /// Keeps the answer to the oldest command that has none, behind the postponed ones.
    #[cold]
    pub(super) fn set_aside(&mut self, reply: Reply, turn: &mut Turn) {
        let bytes = self.in_flight.leave_window(self.postponed.len(), turn);
        self.postponed.push(reply, bytes);
    }

    fn end_postponement(&mut self, id: EntryId, reply: &[u8], turn: &mut Turn) -> bool {
        if !self.postponed.pop_awaited(id) {
            return false;
        }
        self.postponed.paused_since = None;
        self.answer_oldest(reply, turn);
        while let Some(reply) = self.postponed.pop_early() {
            self.answer_oldest(&reply, turn);
        }
        true
    }
}
