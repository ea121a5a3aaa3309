//! A connection that is part of the state: it is parked, subscribes, or tracks keys.
//!
//! What comes behind such a command waits for its reply, which decides what the connection is then.
//! If that stays unknown the connection is cancelled in the state, so that both agree again.

use std::mem;
use std::sync::atomic::Ordering;

use warlock_paxos::mutant;
use warlock_resp::{Protocol, ReplyWriter, Request};
use warlock_store::entry::{Caller, Head, Kind};
use warlock_store::{Bond, Class, CommandSpec, ConnectionCommand, Directive};

use super::Flow;
use crate::api::worker::{Bulletin, ConnectionId};
use crate::client::commands::monitor;
use crate::client::connection::state::{Replies, Wish};
use crate::client::connection::tracking::{Mode, Tracking};
use crate::client::limits::SUBSCRIBER_OUTPUT_MAX;
use crate::client::worker::Turn;

/// What a connection has to do with the state.
#[derive(Debug, Default)]
pub(crate) struct Bonds {
    /// What the last command in flight may make of the connection.
    pending: Option<Pending>,
    /// The command that waits in the state.
    parked: Option<&'static CommandSpec>,
    /// The state may know of the connection.
    is_bound: bool,
    /// It has been told that it gets no more messages, and is about to be closed.
    is_dismissed: bool,
}

#[derive(Debug)]
enum Pending {
    Wait,
    /// There may be several in a row.
    Subscription,
    Tracking(Box<Tracking>),
}

impl Flow {
    /// Whether a command has to wait until it is known what an earlier one makes of the connection.
    pub(crate) fn is_behind_bond(&self, bond: Option<Bond>) -> bool {
        match &self.bonds.pending {
            None => self.is_parked(),
            Some(Pending::Subscription) => bond != Some(Bond::Listens),
            Some(Pending::Wait | Pending::Tracking(_)) => true,
        }
    }

    /// Whether a command waits in the state.
    pub(crate) const fn is_parked(&self) -> bool {
        self.bonds.parked.is_some()
    }

    pub(crate) const fn is_dismissed(&self) -> bool {
        self.bonds.is_dismissed
    }

    /// The head of an entry that is about to be sent to the log.
    pub(crate) fn head(&mut self, kind: Kind, bond: Option<Bond>, turn: &mut Turn) -> Head {
        let skips_own = self.session.tracking.as_ref().is_some_and(|it| it.skips_own);
        // All side servers are to answer in the protocol of the client.
        let is_named = bond.is_some() || skips_own || turn.shared.store.has_redis();
        let caller = is_named.then(|| self.caller());
        if let Some(bond) = bond {
            self.bind(
                if bond == Bond::Waits { Pending::Wait } else { Pending::Subscription },
                turn,
            );
        }
        Head { kind, user: self.session.user, caller }
    }

    pub(crate) const fn caller(&self) -> Caller {
        Caller { connection: self.id, protocol: self.session.protocol }
    }

    fn bind(&mut self, pending: Pending, turn: &mut Turn) {
        self.bonds.pending = Some(pending);
        if !mem::replace(&mut self.bonds.is_bound, true) {
            turn.bound.insert(self.id);
            turn.shared.has_audience.store(true, Ordering::Relaxed);
        }
    }

    /// Has the log do what a command about the connection or the cluster wants.
    pub(crate) fn direct(&mut self, spec: &'static CommandSpec, wish: Wish, turn: &mut Turn) {
        let id;
        let directive = match &wish {
            Wish::Track(_) => Directive::Track,
            Wish::Configure(changes) => Directive::Configure(changes),
            Wish::Unblock { connection, is_error } => {
                id = connection.0.to_le_bytes();
                if *is_error { Directive::Unblock(&id) } else { Directive::TimeOut(&id) }
            }
        };
        let caller = self.caller();
        let head = Head { kind: Kind::Directive, user: self.session.user, caller: Some(caller) };
        let length = turn.submit(caller, head, directive.words().into_iter(), 0);
        self.note_submitted(spec, length, false, turn);
        if let Wish::Track(tracking) = wish {
            self.bind(Pending::Tracking(tracking), turn);
        }
    }

    /// Draws the consequences of the reply to a command in flight, which may be none: it is parked.
    pub(crate) fn conclude(&mut self, spec: &'static CommandSpec, reply: &[u8], turn: &mut Turn) {
        if !reply.is_empty() {
            self.remember_answered(turn);
        }
        if self.bonds.pending.is_none() {
            return;
        }
        if reply.starts_with(b"-UNKNOWN") {
            // Those behind it in the same chunk are about to hear the same.
            return self.doubt_bond(turn);
        }
        if self.awaits_log() {
            return;
        }
        match self.bonds.pending.take() {
            Some(Pending::Wait) if reply.is_empty() => {
                self.bonds.parked = Some(spec);
                turn.front.blocked.fetch_add(1, Ordering::Relaxed);
            }
            Some(Pending::Tracking(tracking)) if reply.starts_with(b"+") => {
                self.session.track(Some(tracking), turn);
            }
            Some(Pending::Wait | Pending::Subscription | Pending::Tracking(_)) | None => {}
        }
    }

    /// Tracks the keys that commands in the log have read, whose replies the client has now.
    fn remember_answered(&mut self, turn: &mut Turn) {
        if let Some(tracking) = &mut self.session.tracking {
            let answered = self.in_flight.answered();
            while let Some((_, keys)) = tracking.in_log.pop_front_if(|(it, _)| *it <= answered) {
                turn.tracked.remember(keys, self.id);
            }
        }
    }

    /// Nobody knows what the commands in flight make of the connection.
    fn doubt_bond(&mut self, turn: &mut Turn) {
        if matches!(self.bonds.pending, Some(Pending::Subscription)) {
            self.end_listening(UNCERTAIN, turn);
        }
        if !self.awaits_log() {
            self.bonds.pending = None;
            self.unbind(UNCERTAIN, turn);
        }
    }

    /// Takes the reply to the command that is parked.
    pub(crate) fn on_woken(&mut self, reply: &[u8], turn: &mut Turn) {
        let Some(spec) = self.bonds.parked.take() else { return };
        turn.end_wait();
        if turn.stopping && reply.starts_with(b"-UNBLOCKED") {
            // As when a Redis stops: clients connect again by themselves, and pass errors on.
            self.forget_held();
            return self.close();
        }
        turn.tally.replied(Some(spec), reply);
        self.deliver(spec, reply);
        self.remember_answered(turn);
    }

    /// Tells a parked client that it may have been served without this node knowing.
    pub(crate) fn give_up_wait(&mut self, reason: &str, turn: &mut Turn) {
        if self.is_parked() {
            let text = format!("-UNKNOWN {reason}; the command may or may not take effect\r\n");
            self.on_woken(text.as_bytes(), turn);
            self.unbind(reason, turn);
        }
    }

    /// The node stops, and nothing must be given to this client any more.
    pub(crate) fn stop_waiting(&mut self, turn: &mut Turn) {
        if self.is_parked() {
            self.cancel(turn);
        }
    }

    pub(crate) const fn on_subscribed(&mut self, counts: [usize; 3]) {
        if self.bonds.is_bound && !self.bonds.is_dismissed {
            self.session.subscriptions = counts;
        }
    }

    /// Takes a message, as an array of RESP2.
    pub(crate) fn on_message(&mut self, push: &[u8], turn: &mut Turn) {
        if self.session.is_subscribed() && self.has_room(push.len(), SUBSCRIBER_OUTPUT_MAX, turn) {
            let out = self.output.buffer();
            let start = out.len();
            out.extend_from_slice(push);
            if self.session.protocol == Protocol::Resp3 {
                out[start] = b'>';
            }
        }
    }

    pub(crate) fn on_patterns_untried(&mut self, turn: &mut Turn) {
        let [_, patterns, _] = self.session.subscriptions;
        if patterns > 0 {
            self.end_listening("there are too many patterns to be tried on a long key", turn);
        }
    }

    pub(crate) fn on_maintenance(&mut self, push: &[u8], turn: &mut Turn) {
        if self.session.protocol == Protocol::Resp3 {
            self.on_monitored(push, turn);
        }
    }

    pub(crate) fn on_monitored(&mut self, line: &[u8], turn: &mut Turn) {
        if self.has_room(line.len(), SUBSCRIBER_OUTPUT_MAX, turn) {
            self.output.buffer().extend_from_slice(line);
        }
    }

    /// A tracked key has changed, or any. Gives the connection to be told if that is another one.
    pub(crate) fn on_changed(
        &mut self,
        key: Option<&[u8]>,
        is_own_change: bool,
        turn: &mut Turn,
    ) -> Option<ConnectionId> {
        let tracking = self.session.tracking.as_ref()?;
        if is_own_change && tracking.skips_own {
            // Who is not told keeps the key, and has to be told of the next change.
            if tracking.mode != Mode::Broadcast {
                turn.tracked.remember(key.map(|key| turn.shared.store.hash(key)), self.id);
            }
            return None;
        }
        if let Some(other) = tracking.redirect.as_ref().filter(|other| !other.is_closed()) {
            return Some(other.connection());
        }
        let (id, is_resp3) = (self.session.redirection(), self.session.protocol == Protocol::Resp3);
        if is_resp3 && id == 0 {
            self.on_redirected(key, turn);
        } else if is_resp3 && self.has_room(0, usize::MAX, turn) {
            let mut reply = self.reply();
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(id);
        }
        None
    }

    /// Tells the client that a key has changed, or any. RESP2 has only messages for that.
    pub(crate) fn on_redirected(&mut self, key: Option<&[u8]>, turn: &mut Turn) {
        let can_hear = self.session.protocol == Protocol::Resp3 || self.session.is_subscribed();
        let length = key.map_or(0, <[u8]>::len) + AROUND_KEY;
        if can_hear && self.has_room(length, usize::MAX, turn) {
            invalidate(key, &mut self.reply());
        }
    }

    /// Whether the client gets something that it has not asked for; it is dismissed if it has
    /// `most` bytes to take already, or if the node has no room.
    fn has_room(&mut self, length: usize, most: usize, turn: &mut Turn) -> bool {
        let (pending, most) = (self.output.pending(), most.min(turn.front.limits.output_hard));
        if self.bonds.is_dismissed || self.closing {
            return false;
        }
        if pending >= most && !mutant!(SlowSubscriberKept) {
            self.end_listening("it takes its messages more slowly than they come", turn);
        } else if !turn.take_room(pending, length) {
            self.end_listening("client.memory_max has no room for its messages", turn);
        }
        !self.bonds.is_dismissed
    }

    /// Ends the connection if the client listens, as it would miss something from here on.
    pub(crate) fn dismiss(&mut self, reason: &str, turn: &mut Turn) {
        if self.session.is_subscribed() || self.session.tracking.is_some() {
            self.end_listening(reason, turn);
        }
    }

    fn end_listening(&mut self, reason: &str, turn: &mut Turn) {
        if mem::replace(&mut self.bonds.is_dismissed, true) {
            return;
        }
        turn.report_dismissal(self.session.client.id(), reason);
        // Not every client empties its cache when a connection ends.
        match self.session.tracking.as_ref().map(|tracking| &tracking.redirect) {
            Some(Some(other)) => {
                turn.tell(Bulletin::Invalidated { connection: other.connection(), key: None });
            }
            Some(None) if self.session.protocol == Protocol::Resp3 => {
                invalidate(None, &mut self.reply());
            }
            Some(None) | None => {}
        }
        self.forget_held();
        self.stop_listening(turn);
        self.session.replies = Replies::All;
        self.fail(format!("ERR closing the connection, which would miss messages: {reason}"));
    }

    /// Takes the connection out of the state. If it listens it ends, for the reason given.
    fn unbind(&mut self, reason: &str, turn: &mut Turn) {
        self.dismiss(reason, turn);
        self.cancel(turn);
    }

    /// Ends subscriptions, tracking and monitoring.
    pub(crate) fn stop_listening(&mut self, turn: &mut Turn) {
        self.session.subscriptions = [0; 3];
        self.session.track(None, turn);
        if mem::take(&mut self.session.is_monitor) {
            turn.monitors.remove(&self.id);
            turn.front.monitors.fetch_sub(1, Ordering::Relaxed);
        }
        self.cancel(turn);
    }

    fn cancel(&mut self, turn: &mut Turn) {
        if mem::take(&mut self.bonds.is_bound) {
            turn.cancel(self.id);
        }
    }

    /// The connection has closed.
    pub(crate) fn end_bonds(&mut self, turn: &mut Turn) {
        if self.bonds.parked.take().is_some() {
            turn.end_wait();
        }
        self.stop_listening(turn);
        turn.bound.remove(&self.id);
        turn.stop_notifying(self.id);
    }

    /// A command was run or, if it `is_in_log`, sent there: monitors see it, and its keys may be
    /// tracked.
    #[inline]
    pub(crate) fn observe(
        &mut self,
        spec: &'static CommandSpec,
        request: Request<'_>,
        is_in_log: bool,
        turn: &mut Turn,
    ) {
        if turn.front.monitors.load(Ordering::Relaxed) > 0
            && !spec.specific(&request).unwrap_or(spec).has_flag("admin")
        {
            turn.tell(Bulletin::Monitored(monitor::line(&turn.front, &self.session, request)));
        }
        let (is_queued, sent) = (self.session.has_transaction(), self.in_flight.sent());
        let Some(tracking) = &mut self.session.tracking else { return };
        let class = spec.class_of(&request);
        // What a script will read is not known here, so all that it declares counts.
        if tracking.remembers() && (class == Class::Read || spec.group == "scripting") {
            let keys = spec.keys_named(&request).into_iter();
            tracking.queued.extend(keys.map(|key| turn.shared.store.hash(key)));
        }
        if is_queued {
            return;
        }
        // A change that is told before the reply must not use the key up.
        if !is_in_log || mutant!(TrackedTooEarly) {
            turn.tracked.remember(tracking.queued.drain(..), self.id);
        } else if !tracking.queued.is_empty() {
            tracking.in_log.push_back((sent, mem::take(&mut tracking.queued)));
        }
        tracking.is_exception &= class == Class::Connection(ConnectionCommand::Client);
    }
}

fn invalidate(key: Option<&[u8]>, reply: &mut ReplyWriter<'_>) {
    let words: &[&[u8]] = match reply.protocol() {
        Protocol::Resp2 => &[b"message", b"__redis__:invalidate"],
        Protocol::Resp3 => &[b"invalidate"],
    };
    reply.push(words.len() + 1);
    words.iter().for_each(|word| reply.bulk(word));
    match key {
        Some(key) => {
            reply.array(1);
            reply.bulk(key);
        }
        None => reply.null(),
    }
}

/// About what [`invalidate`] puts around a key, in bytes.
const AROUND_KEY: usize = 64;

const UNCERTAIN: &str = "it is unknown what became of its last command";
