//! Takes the replies of the log, and gives them to the client in the order of its requests.

use warlock_store::{CommandSpec, Property};

use super::Pipeline;
use crate::api::replies::UNKNOWN;
use crate::client::connection::ongoing::Ongoing;
use crate::client::connection::queues::in_flight::Due;
use crate::client::connection::queues::postponed::Reply;
use crate::client::connection::step::Reason;
use crate::client::connection::subscriptions::Conclusion;
use crate::client::connection::wait::Awaiting;
use crate::client::worker::Turn;

impl Pipeline {
    /// Takes the log's reply to the oldest command in flight. It is empty if the command blocked.
    ///
    /// # Panics
    /// If no command is in flight: the host answers each command once.
    pub(crate) fn on_reply(&mut self, reply: &[u8], turn: &mut Turn) {
        match self.postponed.len() {
            0 => self.answer_oldest(reply, turn),
            _ => self.set_aside(Reply::Early(reply.to_vec()), turn),
        }
    }

    #[inline]
    pub(super) fn answer_oldest(&mut self, reply: &[u8], turn: &mut Turn) {
        let revealed = self.in_flight.take_revealed(reply);
        let (due, is_awaited) = self.in_flight.pop(turn);
        if is_awaited {
            self.take_reply(due, revealed.as_deref().unwrap_or(reply), turn);
        }
    }

    /// Answers all commands in flight with `-UNKNOWN` if the log is overdue. Returns whether it is.
    pub(crate) fn give_up(&mut self, turn: &mut Turn) -> bool {
        let is_over = |patience| self.in_flight.is_overdue(patience, turn);
        let configured = turn.front.limits.answer;
        if !is_over(configured) || !is_over(turn.shared.status.lock().request_timeout(configured)) {
            return false;
        }
        self.give_up_in_flight(turn);
        self.advance(turn);
        true
    }

    fn give_up_in_flight(&mut self, turn: &mut Turn) {
        let reply = format!("-{UNKNOWN}\r\n");
        while let Some(due) = self.in_flight.give_up() {
            self.take_reply(due, reply.as_bytes(), turn);
        }
    }

    fn take_reply(&mut self, due: Due, reply: &[u8], turn: &mut Turn) {
        const UNCERTAIN: &str = "it is unknown what became of its last command";
        if let Ongoing::Migration(migration) = &mut self.ongoing {
            return migration.note_reply(reply);
        }
        let spec = due.spec;
        let may_block =
            self.subscriptions.may_block() && self.in_flight.unanswered() <= self.tentative.len();
        // Such a client reconnects after a close, but may end for good at an error.
        let closes_instead = (may_block || self.subscriptions.is_awaited(spec))
            && !self.state.wants_close_reason
            && reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(UNKNOWN.as_bytes()));
        if may_block {
            self.settle_tentative(spec, reply.is_empty() || closes_instead, turn);
        }
        let is_last = !self.awaits_log();
        if reply.is_empty() || closes_instead {
            assert!(due.followers.count == 0, "a reply has passed a command that may block");
        } else {
            self.deliver(spec, reply, turn);
            self.in_flight.release_replies(due, self.output.buffer());
        }
        if is_last && self.state.login.awaits_act() {
            let of_acts = self.ongoing.execution().and_then(|it| it.has_ended_anonymity());
            let has_succeeded = of_acts.unwrap_or(!reply.starts_with(b"-"));
            self.state.login.end_act(has_succeeded, &turn.shared.store, turn.now);
            self.with_pushes(|it| it.enforce_login(turn));
        }
        match self.subscriptions.conclude(reply, is_last) {
            Conclusion::Unchanged => {}
            Conclusion::Blocked => self.wait.block(spec, self.state.login.user(), turn),
            Conclusion::Tracks(tracking) => self.state.track(Some(tracking), &mut turn.tracked),
            // The later commands of the same chunk are about to get the same reply.
            Conclusion::Uncertain { was_subscription } => {
                if was_subscription || closes_instead {
                    self.with_pushes(|it| it.dismiss(UNCERTAIN, turn));
                }
                if is_last {
                    self.with_pushes(|it| it.give_up(UNCERTAIN, turn));
                }
            }
        }
        if self.ongoing.is_transaction() {
            // Before the next event, which may concern what the transaction has begun to track.
            self.complete_execution(turn);
        }
    }

    /// Follows the outcome of a command that may block. If it `is_unanswered`, the client must not
    /// get the replies to the tentative commands behind it either.
    fn settle_tentative(&mut self, spec: &CommandSpec, is_unanswered: bool, turn: &mut Turn) {
        if self.tentative.is_promoted() {
            self.state.note_named(spec);
            turn.stats.ran_in_log(spec.name);
        }
        if !is_unanswered {
            return self.tentative.promote();
        }
        for _ in 0..self.tentative.take_back(&mut self.deferred) {
            self.in_flight.give_up().expect("a tentative command is in flight");
            self.set_reason(Some(Reason::Order), turn);
        }
        // It has counted the deferred requests that it covers.
        self.read_grant.revoke();
    }

    /// Takes the reply to the blocked command.
    pub(crate) fn on_woken(&mut self, reply: &[u8], turn: &mut Turn) {
        let Some(Awaiting::Data(spec)) = self.wait.awaiting() else { return };
        self.wait.end(&turn.front);
        self.arrivals.note_wait_ended(turn.now);
        self.output.note_wait_ended(turn.now);
        turn.memory.charge(reply.len());
        self.deliver(spec, reply, turn);
    }

    /// Ends the wait of a client that the state machine has removed from its queues.
    pub(crate) fn on_forgotten(&mut self, reason: &str, turn: &mut Turn) {
        if (turn.stopping || self.arrivals.has_hung_up()) && self.wait.is_blocked() {
            self.wait.end(&turn.front);
            return self.drop_deferred_and_close();
        }
        self.break_wait(
            &format!("-UNBLOCKED {reason}; the command took nothing\r\n"),
            reason,
            turn,
        );
    }

    /// Ends a wait with an error if the client has asked for that, and else closes the connection.
    fn break_wait(&mut self, error: &str, reason: &str, turn: &mut Turn) {
        if self.state.wants_close_reason {
            self.on_woken(error.as_bytes(), turn);
        } else if self.wait.is_blocked() {
            self.wait.end(&turn.front);
            self.with_pushes(|it| it.dismiss(reason, turn));
        }
    }

    /// Ends the wait of a client that may have been served without this node knowing.
    pub(crate) fn give_up_blocked(&mut self, reason: &str, turn: &mut Turn) {
        if self.wait.is_blocked() {
            let text = format!("-UNKNOWN {reason}; the command may or may not take effect\r\n");
            self.break_wait(&text, reason, turn);
            self.with_pushes(|it| it.give_up(reason, turn));
        } else if self.postponed.len() > 0 && self.subscriptions.may_block() {
            // No timeout of a proposal ends this wait, because the log already has the command.
            self.give_up_in_flight(turn);
        }
    }

    /// Gives the client a reply from the log, and starts tracking the keys that its command read.
    #[inline]
    fn deliver(&mut self, spec: &CommandSpec, reply: &[u8], turn: &mut Turn) {
        turn.stats.replied(Some(spec.name), reply);
        if let [b'-', text @ ..] = reply {
            turn.shared.counters.activity.users.note_error(self.state.login.user(), text);
            if spec.has(Property::Watches) {
                self.state.transaction.note_failed_watch();
            }
        }
        if let Some(database) = self.state.transaction.selected_by(reply) {
            self.state.database = database;
        }
        self.state.replies.begin();
        // The confirmation of a subscription counts as a message, which `CLIENT REPLY` lets pass.
        if let Some(execution) = self.ongoing.execution() {
            self.output.hold();
            execution.take_from_log(reply, &self.state.login, turn);
        } else if self.state.replies.end() || (spec.is_subscription() && !reply.starts_with(b"-")) {
            self.output.append_from_log(reply);
        }
        if let Some(tracking) = &mut self.state.tracking {
            let answered = self.in_flight.answered();
            tracking.ignores_script = !self.ongoing.is_transaction();
            while let Some((_, keys)) = tracking.in_log.pop_front_if(|(it, _)| *it <= answered) {
                turn.tracked.remember(keys, self.state.id);
                tracking.ignores_script = false;
            }
        }
    }
}
