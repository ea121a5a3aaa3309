//! Delivers what a client gets without asking: messages, invalidations and monitor lines. A client
//! that would miss one of them is closed.
//!
//! It gets an error reply first only if it has asked for one (`CLIENT CLOSE-REASON`). Redis sends
//! none, so libraries reconnect after a close but pass an error on, and workers exit at it.

use std::mem;

use warlock_paxos::mutant;
use warlock_resp::{Protocol, ReplyWriter, growth};
use warlock_store::{CommandSpec, LiveChange, SessionChange, Stream};

use super::closing::{Closing, Fault};
use super::queues::output::Output;
use super::subscriptions::Subscriptions;
use crate::api::worker::{Bulletin, ConnectionId, WorkerRequest};
use crate::client::limits::SUBSCRIBER_OUTPUT_MAX;
use crate::client::state::login::Bar;
use crate::client::state::tracking::{Disclosure, Mode};
use crate::client::state::watch::Watch;
use crate::client::state::{ConnectionState, Replies};
use crate::client::worker::Turn;

/// The parts of a connection that a push needs.
#[derive(Debug)]
pub(super) struct Pushes<'a> {
    pub(super) state: &'a mut ConnectionState,
    pub(super) output: &'a mut Output,
    pub(super) subscriptions: &'a mut Subscriptions,
    pub(super) closing: &'a mut Closing,
    /// A command is blocked in the state machine.
    pub(super) is_blocked: bool,
    /// The connection has to drop its deferred requests, and to close.
    pub(super) is_expelled: bool,
}

impl Pushes<'_> {
    /// Catches up with the users of the local state. Returns whether the connection may go on.
    #[inline]
    pub(super) fn follow_users(&mut self, turn: &mut Turn) -> bool {
        let is_stale = !self.state.login.is_current(&turn.shared.store);
        if is_stale && !mutant!(ReadJudgedByStaleUsers) {
            self.state.login.follow(&turn.shared.store, turn.now);
            self.enforce_login(turn);
        }
        !self.state.login.is_revoked()
    }

    /// Closes the connection if its user is gone, or if it waits for what it may no longer get.
    #[cold]
    pub(super) fn enforce_login(&mut self, turn: &mut Turn) {
        let state = &mut self.state;
        let listens = state.is_subscribed() || state.tracking.is_some() || state.is_watching();
        let has_lost = match state.login.bar() {
            _ if state.login.awaits_act() && state.login.is_anonymous() => false,
            _ if state.is_monitor && !state.login.may_monitor() => true,
            _ if state.watch.as_ref().is_some_and(|it| !it.suits(state.login.account())) => true,
            None if state.stream_user.is_some() => {
                !CommandSpec::may_watch_sessions(state.login.access(), state.login.user())
            }
            None => false,
            // The state machine ends the wait, with a reply.
            Some(Bar::NoLogin | Bar::Ended) => listens,
            Some(Bar::Protected | Bar::NoTls) => listens || self.is_blocked,
        };
        if has_lost {
            state.login.revoke();
        }
        if !state.login.is_revoked() {
            state.publish_login();
        } else if self.subscriptions.dismiss() {
            self.expel(Fault::Untold, turn);
        }
    }

    /// Ends all that the state machine may know of a connection whose outcome is unknown.
    pub(super) fn give_up(&mut self, reason: &str, turn: &mut Turn) {
        self.dismiss_if_subscribed(reason, turn);
        self.cancel(turn);
    }

    /// Removes the connection from the state machine, after all commands that it has sent.
    pub(super) fn cancel(&mut self, turn: &mut Turn) {
        if self.subscriptions.unbind() {
            turn.batcher.flush(turn.now);
            turn.batcher.ask(|_| WorkerRequest::Cancel(self.state.id));
        }
    }

    /// Ends subscriptions, tracking, monitoring and watching.
    pub(super) fn unsubscribe_all(&mut self, turn: &mut Turn) {
        (self.state.subscriptions, self.state.stream_user) = ([0; 3], None);
        self.state.track(None, &mut turn.tracked);
        if mem::take(&mut self.state.is_monitor) {
            turn.subscribers.set_monitor(self.state.id, false, &turn.shared);
        }
        if self.state.watch.take().is_some() {
            turn.subscribers.set_watcher(self.state.id, false, &turn.shared);
        }
        self.cancel(turn);
    }

    /// Tracks a key that a script has read in the log. The reply of the script has come.
    pub(super) fn on_read(&self, hash: u64, turn: &mut Turn) {
        if self
            .state
            .tracking
            .as_ref()
            .is_some_and(|it| it.mode != Mode::Broadcast && !it.ignores_script)
        {
            turn.tracked.remember([hash], self.state.id);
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
            growth::append(out, push);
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
            growth::append(self.output.buffer(), line);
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

    /// Takes a change of a session, unless the connection has been reset since it opened the
    /// stream.
    pub(super) fn on_streamed(&mut self, stream: Stream, change: &SessionChange, turn: &mut Turn) {
        if self.state.stream_user.is_none() || !self.follow_users(turn) {
            return;
        }
        if stream.user != self.state.login.user() || self.state.protocol != Protocol::Resp3 {
            self.dismiss("its user or protocol has changed since SESSION.WATCH", turn);
        } else if self.has_room(change.length(), SUBSCRIBER_OUTPUT_MAX, turn) {
            change.write(&mut self.reply());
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
        if may_read && !(tracking.skips_own && by == Some(self.state.id)) {
            return Disclosure::Name;
        }
        // The client keeps its own change, or the key of another database, in its cache.
        if tracking.mode != Mode::Broadcast {
            turn.tracked.remember([hash], self.state.id);
        }
        if may_read { Disclosure::Nothing } else { tracking.hide((access.version, user)) }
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
        let state = &self.state;
        let has_stream = state.stream_user.is_some() && !mutant!(StreamOutlivesGap);
        if state.is_subscribed() || state.tracking.is_some() || has_stream {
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
    fn expel(&mut self, fault: Fault, turn: &mut Turn) {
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
        self.unsubscribe_all(turn);
        self.state.replies = Replies::All;
        self.closing.fail(fault);
        self.is_expelled = true;
    }

    fn reply(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(self.output.buffer(), self.state.protocol)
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
