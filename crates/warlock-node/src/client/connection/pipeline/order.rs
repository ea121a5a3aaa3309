//! Decides whether the next request of a connection may start before the earlier ones have ended.
//!
//! A request that starts early must have the effect and the reply that it would have after them.
//! One that may not start is deferred, and so are all behind it.

use warlock_paxos::mutant;
use warlock_resp::Request;
use warlock_store::{Bond, CommandSpec};

use super::Pipeline;
use crate::client::connection::queues::in_flight::Entry;
use crate::client::connection::subscriptions::Pending;
use crate::client::state::Replies;
use crate::client::worker::Turn;

/// What the earlier requests of a connection wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Nothing,
    /// Replies of the log that change nothing about the connection.
    Log,
    /// The same, and then confirmations of subscriptions.
    Subscriptions,
    /// Replies of a remote backend to reads.
    RemoteReads,
    /// A reply of the log that decides how later requests run: the command may block, start
    /// tracking, or select a database. Only [tentative](Pipeline::may_try) commands follow it.
    Outcome,
    /// The end of a command that has the connection to itself: it is blocked, waits for the host,
    /// changes users, or is a transaction with connection commands. Later requests are not even
    /// looked up.
    Completion,
}

/// How a request would start.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start<'a> {
    /// Its reply depends on no data, like that of `PING` or a queued command.
    Immediate,
    Log(&'a Entry),
    /// It goes to the log, and changes the subscriptions.
    Subscription(&'a Entry),
    /// It is a read for a remote backend.
    RemoteRead,
    /// It looks at the data or the node.
    Alone,
}

impl Pipeline {
    #[inline(always)]
    pub(super) fn awaited(&self) -> Awaited {
        if self.wait.is_waiting() || self.state.login.awaits_act() || self.ongoing.is_transaction()
        {
            return Awaited::Completion;
        }
        match self.subscriptions.pending() {
            Some(Pending::Block | Pending::Tracking(_)) => Awaited::Outcome,
            Some(Pending::Subscription) => Awaited::Subscriptions,
            None if self.in_flight.remote_batch().is_some() => Awaited::RemoteReads,
            None if !self.awaits_log() => Awaited::Nothing,
            None if self.state.transaction.awaits_database() => Awaited::Outcome,
            None => Awaited::Log,
        }
    }

    #[inline(always)]
    pub(super) fn may_start(&self, start: Start<'_>, turn: &Turn) -> bool {
        match (self.awaited(), start) {
            (Awaited::Nothing, _) | (Awaited::RemoteReads, Start::RemoteRead) => true,
            (Awaited::Log, Start::Immediate) => self.may_queue_reply(turn),
            (Awaited::Log, Start::Log(entry) | Start::Subscription(entry))
            | (Awaited::Subscriptions, Start::Subscription(entry)) => self.may_follow(entry, turn),
            (Awaited::Log, Start::Alone) => mutant!(RepliesOutOfOrder),
            (Awaited::Log, Start::RemoteRead)
            | (
                Awaited::Subscriptions,
                Start::Immediate | Start::Log(_) | Start::RemoteRead | Start::Alone,
            )
            | (
                Awaited::RemoteReads,
                Start::Immediate | Start::Log(_) | Start::Subscription(_) | Start::Alone,
            )
            | (Awaited::Outcome | Awaited::Completion, _) => false,
        }
    }

    /// Whether an entry may enter the log behind those in flight.
    #[inline(always)]
    fn may_follow(&self, entry: &Entry, turn: &Turn) -> bool {
        let (user, backend) = (self.state.login.user().tenant(), turn.shared.store.backend());
        self.in_flight.admits(entry, turn)
            && !turn.shared.scheduler.runs_alone(user, &entry.demand, backend)
    }

    /// Whether a command that may not start may be sent as a tentative one (B4). It is sent again
    /// if one ahead of it blocks, so it must leave no trace on the connection.
    #[inline(never)]
    pub(super) fn may_try(
        &self,
        (spec, request): (&CommandSpec, Request<'_>),
        entry: &Entry,
        turn: &Turn,
    ) -> bool {
        self.subscriptions.may_block()
            && self.tentative.has_room()
            && spec.bond(&request) == Some(Bond::Waits)
            && !entry.has_parts
            && turn.batcher.ends_with(self.state.id)
            && self.may_follow(entry, turn)
            && self.may_queue_reply(turn)
            // Its user may be another one by then.
            && !self.state.login.origin().is_shared
    }

    /// `CLIENT REPLY SKIP` counts replies as they are made, and a monitor would see the command
    /// ahead of those in the log. The pushes that a write causes follow its reply, and a client may
    /// send `PING` to wait for them.
    fn may_queue_reply(&self, turn: &Turn) -> bool {
        matches!(self.state.replies, Replies::All | Replies::None)
            && self.state.tracking.is_none()
            && !self.state.is_subscribed()
            && self.state.stream_user.is_none()
            && self.in_flight.has_room_for_reply()
            && !turn.shared.counters.statistics.is_monitored()
    }
}
