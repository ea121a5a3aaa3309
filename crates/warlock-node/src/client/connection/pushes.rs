//! Delivers what a client gets without asking: messages, invalidations, monitor lines, and the
//! reply that ends a blocked command. A client that would miss one of them is closed.
//!
//! It gets an error reply first only if it has asked for one (`CLIENT CLOSE-REASON`). Redis sends
//! none, so libraries reconnect after a close but pass an error on, and workers exit at it.

use std::mem;

use warlock_paxos::mutant;
use warlock_resp::{Protocol, ReplyWriter, Request};
use warlock_store::{Class, CommandSpec, LiveChange};

use super::closing::Fault;
use super::pipeline::Pipeline;
use super::subscriptions::Pending;
use super::wait::Awaiting;
use crate::api::worker::{Bulletin, ConnectionId, WorkerRequest};
use crate::client::limits::SUBSCRIBER_OUTPUT_MAX;
use crate::client::state::Replies;
use crate::client::state::tracking::{Disclosure, Mode};
use crate::client::state::watch::Watch;
use crate::client::worker::Turn;

impl Pipeline {
    /// Records that a command on its way to the log may register the connection.
    pub(super) fn bind(&mut self, pending: Pending, turn: &mut Turn) {
        if self.subscriptions.expect(pending) {
            turn.subscribers.bind(self.id, &turn.shared);
        }
    }

    /// Removes the connection from the state machine, after all commands that it has sent.
    pub(super) fn cancel(&mut self, turn: &mut Turn) {
        if self.subscriptions.unbind() {
            turn.batcher.flush(turn.now);
            turn.batcher.ask(|_| WorkerRequest::Cancel(self.id));
        }
    }

    /// Ends subscriptions, tracking, monitoring and watching.
    pub(super) fn unsubscribe_all(&mut self, turn: &mut Turn) {
        self.state.subscriptions = [0; 3];
        self.state.track(None, &mut turn.tracked);
        if mem::take(&mut self.state.is_monitor) {
            turn.subscribers.set_monitor(self.id, false, &turn.shared);
        }
        if self.state.watch.take().is_some() {
            turn.subscribers.set_watcher(self.id, false, &turn.shared);
        }
        self.cancel(turn);
    }

    /// Tracks the keys that a command reads, which ran or `is_in_log`.
    #[inline]
    pub(super) fn observe(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        is_in_log: bool,
        turn: &mut Turn,
    ) {
        let Some(tracking) = &mut self.state.tracking else { return };
        // All declared keys of a script count. The store reports the others that it reads.
        let reads = spec.class_of(&request) == Class::Read || spec.group == "scripting";
        if tracking.tracks_next() && reads {
            let keys = spec.keys_named(&request).into_iter();
            tracking.queued.extend(keys.map(|key| turn.shared.store.hash(key)));
        }
        if self.state.transaction.is_open() {
            return;
        }
        // An invalidation that is pushed before the reply must not end the tracking of its key.
        if !is_in_log || mutant!(TrackedTooEarly) {
            turn.tracked.remember(tracking.queued.drain(..), self.id);
        } else if !tracking.queued.is_empty() {
            tracking.in_log.push_back((self.in_flight.sent(), mem::take(&mut tracking.queued)));
        }
        tracking.is_exception &= spec.name == "client";
    }

    /// Tracks a key that a script has read in the log. The reply of the script has come.
    pub(super) fn on_read(&self, hash: u64, turn: &mut Turn) {
        if self.state.tracking.as_ref().is_some_and(|it| it.mode != Mode::Broadcast) {
            turn.tracked.remember([hash], self.id);
        }
    }

    /// Takes the reply to the blocked command.
    pub(super) fn on_woken(&mut self, reply: &[u8], turn: &mut Turn) {
        let Some(Awaiting::Data(spec)) = self.wait.awaiting() else { return };
        self.wait.end(&turn.front);
        self.arrivals.note_wait_ended(turn.now);
        self.deliver(spec, reply, turn);
    }

    /// Ends the wait of a client that the state machine has removed from its queues.
    pub(super) fn on_forgotten(&mut self, reason: &str, turn: &mut Turn) {
        if turn.stopping && self.wait.is_blocked() {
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
            self.dismiss(reason, turn);
        }
    }

    /// Ends the wait of a client that may have been served without this node knowing.
    pub(super) fn give_up_blocked(&mut self, reason: &str, turn: &mut Turn) {
        if self.wait.is_blocked() {
            let text = format!("-UNKNOWN {reason}; the command may or may not take effect\r\n");
            self.break_wait(&text, reason, turn);
            self.dismiss_if_subscribed(reason, turn);
            self.cancel(turn);
        }
    }

    pub(super) const fn on_subscribed(&mut self, counts: [usize; 3]) {
        if self.subscriptions.is_active() {
            self.state.subscriptions = counts;
        }
    }

    /// Takes a message, encoded as a RESP2 array.
    pub(super) fn on_message(&mut self, push: &[u8], turn: &mut Turn) {
        if self.state.is_subscribed() && self.has_room(push.len(), SUBSCRIBER_OUTPUT_MAX, turn) {
            let out = self.output.buffer();
            let start = out.len();
            out.extend_from_slice(push);
            if self.state.protocol == Protocol::Resp3 {
                out[start] = b'>';
            }
        }
    }

    pub(super) fn on_patterns_untried(&mut self, turn: &mut Turn) {
        let [_, patterns, _] = self.state.subscriptions;
        if patterns > 0 {
            self.dismiss("there are too many patterns to be tried on a long key", turn);
        }
    }

    pub(super) fn on_maintenance(&mut self, push: &[u8], turn: &mut Turn) {
        if self.state.protocol == Protocol::Resp3 {
            self.on_monitored(push, turn);
        }
    }

    pub(super) fn on_monitored(&mut self, line: &[u8], turn: &mut Turn) {
        if self.follow_users(turn) && self.has_room(line.len(), SUBSCRIBER_OUTPUT_MAX, turn) {
            self.output.buffer().extend_from_slice(line);
        }
    }

    /// Takes a change of any key or lock. The users that decide are at least as new as it (A5).
    pub(super) fn on_live(&mut self, change: &LiveChange, turn: &mut Turn) {
        if self.follow_users(turn)
            && self.state.watch.as_ref().is_some_and(|watch| watch.shows(change))
            && self.has_room(Watch::length(change), SUBSCRIBER_OUTPUT_MAX, turn)
        {
            Watch::write(change, &mut self.reply());
        }
    }

    /// What the client may learn of a change of a tracked key, which has this hash (A5). The users
    /// that decide are at least as new as the change, which the connection `by` has made.
    pub(super) fn disclosure(
        &mut self,
        (db, key, hash): (u8, &[u8], u64),
        by: Option<ConnectionId>,
        turn: &mut Turn,
    ) -> Disclosure {
        let is_let_in = self.follow_users(turn);
        let tracking = self.state.tracking.as_mut().filter(|_| is_let_in);
        let Some(tracking) = tracking else { return Disclosure::Nothing };
        let (access, user) = (self.state.login.access(), self.state.login.user());
        let may_read = access.users.acting(user).is_ok_and(|it| it.may_read_key(db, key));
        if may_read && !(tracking.skips_own && by == Some(self.id)) {
            return Disclosure::Name;
        }
        // The client keeps its own change, or the key of another database, in its cache.
        if tracking.mode != Mode::Broadcast {
            turn.tracked.remember([hash], self.id);
        }
        if may_read { Disclosure::Nothing } else { tracking.hide((access.version, user)) }
    }

    /// The connection that gets the invalidations of this one.
    pub(super) fn listener(&self) -> ConnectionId {
        let redirect = self.state.tracking.as_ref().and_then(|it| it.redirect.as_ref());
        redirect.map_or(self.id, |client| client.connection())
    }

    /// Handles a change of tracked keys, or of all keys. Returns the connection that gets the
    /// invalidation if that is another one.
    pub(super) fn on_changed(
        &mut self,
        keys: Option<&[&[u8]]>,
        turn: &mut Turn,
    ) -> Option<ConnectionId> {
        let tracking = self.state.tracking.as_ref()?;
        if let Some(other) = tracking.redirect.as_ref().filter(|other| !other.is_closed()) {
            return Some(other.connection());
        }
        let (id, is_resp3) = (self.state.redirection(), self.state.protocol == Protocol::Resp3);
        if is_resp3 && id == 0 {
            self.on_invalidated(keys, turn);
        } else if is_resp3 && self.has_room(0, usize::MAX, turn) {
            let mut reply = self.reply();
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(id);
        }
        None
    }

    /// Pushes an invalidation. In RESP2 only a subscriber can receive one.
    pub(super) fn on_invalidated(&mut self, keys: Option<&[&[u8]]>, turn: &mut Turn) {
        /// About the bytes that an invalidation needs besides its keys, and for each of them.
        const AROUND: (usize, usize) = (56, 8);
        let can_hear = self.state.protocol == Protocol::Resp3 || self.state.is_subscribed();
        let length: usize = keys.unwrap_or_default().iter().map(|key| key.len() + AROUND.1).sum();
        if can_hear && self.has_room(length + AROUND.0, usize::MAX, turn) {
            invalidate(keys, &mut self.reply());
        }
    }

    /// Whether the client gets a push of `length` bytes. It is dismissed instead if it has `most`
    /// unsent bytes already, or if the worker has no memory left.
    fn has_room(&mut self, length: usize, most: usize, turn: &mut Turn) -> bool {
        let pending = self.output.pending() + self.output.held();
        let most = most.min(turn.front.limits.output_hard);
        if self.subscriptions.is_dismissed() || self.closing.has_begun() {
            return false;
        }
        if pending >= most && !mutant!(SlowSubscriberKept) {
            self.dismiss("it takes its messages more slowly than they come", turn);
        } else if !turn.memory.reserve_push(pending, length) {
            self.dismiss("client.memory_max has no room for its messages", turn);
        }
        !self.subscriptions.is_dismissed()
    }

    pub(super) fn dismiss_if_subscribed(&mut self, reason: &str, turn: &mut Turn) {
        if self.state.is_subscribed() || self.state.tracking.is_some() {
            self.dismiss(reason, turn);
        }
    }

    /// Closes the connection, because it would miss messages from now on.
    pub(super) fn dismiss(&mut self, reason: &str, turn: &mut Turn) {
        if !self.subscriptions.dismiss() {
            return;
        }
        turn.subscribers.note_dismissal(self.state.client.id(), reason, &turn.front, turn.now);
        let text = format!("ERR closing the connection, which would miss messages: {reason}");
        self.expel(
            if self.state.wants_close_reason { Fault::Told(text) } else { Fault::Untold },
            turn,
        );
    }

    /// Closes a dismissed connection once it has the replies to the commands that are in the log.
    pub(super) fn expel(&mut self, fault: Fault, turn: &mut Turn) {
        // Not every client empties its cache when a connection ends.
        match self.state.tracking.as_ref().map(|tracking| &tracking.redirect) {
            Some(Some(other)) => {
                let connection = other.connection();
                turn.subscribers.broadcast(Bulletin::Invalidated { connection, keys: None });
            }
            Some(None) if self.state.protocol == Protocol::Resp3 => {
                invalidate(None, &mut self.reply());
            }
            Some(None) | None => {}
        }
        self.drop_deferred();
        self.unsubscribe_all(turn);
        self.state.replies = Replies::All;
        self.fail(fault);
    }
}

fn invalidate(keys: Option<&[&[u8]]>, reply: &mut ReplyWriter<'_>) {
    let words: &[&[u8]] = match reply.protocol() {
        Protocol::Resp2 => &[b"message", b"__redis__:invalidate"],
        Protocol::Resp3 => &[b"invalidate"],
    };
    reply.push(words.len() + 1);
    words.iter().for_each(|word| reply.bulk(word));
    match keys {
        Some(keys) => {
            reply.array(keys.len());
            keys.iter().for_each(|key| reply.bulk(key));
        }
        None => reply.null(),
    }
}
