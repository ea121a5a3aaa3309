//! Whether the state machine knows a connection: as blocked, as a subscriber, or as tracking keys.
//!
//! The reply to such a command decides what the connection is afterwards, so later requests wait
//! for it. If the outcome is unknown, the connection is cancelled in the state machine, which makes
//! both sides agree again.

use std::mem;

use warlock_store::CommandSpec;

use crate::client::state::tracking::Tracking;

/// The registration of one connection in the state machine.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// What the last command in flight may change.
    pending: Option<Pending>,
    /// The state machine may know the connection.
    is_bound: bool,
    /// The connection gets no more messages, and is about to be closed.
    is_dismissed: bool,
}

/// A change that a command in the log may make to its connection.
#[derive(Debug)]
pub(super) enum Pending {
    /// The commands behind the first of these are tentative.
    Block,
    /// Several of these may be in flight together.
    Subscription,
    Tracking(Box<Tracking>),
}

/// What a reply from the log means for the connection.
#[derive(Debug)]
pub(super) enum Conclusion {
    Unchanged,
    Blocked,
    Tracks(Box<Tracking>),
    /// The outcome of the command is unknown.
    Uncertain {
        was_subscription: bool,
    },
}

impl Subscriptions {
    /// Records a command on its way to the log. Returns whether it newly binds the connection.
    pub(super) fn expect(&mut self, pending: Pending) -> bool {
        self.pending = Some(pending);
        !mem::replace(&mut self.is_bound, true)
    }

    /// Takes a reply from the log, which is empty if the command has blocked. `is_last` tells that
    /// no other reply is awaited.
    #[inline]
    pub(super) fn conclude(&mut self, reply: &[u8], is_last: bool) -> Conclusion {
        let Some(pending) = &self.pending else { return Conclusion::Unchanged };
        let was_subscription = matches!(pending, Pending::Subscription);
        match self.pending.take_if(|_| is_last) {
            _ if reply.starts_with(b"-UNKNOWN") => Conclusion::Uncertain { was_subscription },
            Some(Pending::Block) if reply.is_empty() => Conclusion::Blocked,
            Some(Pending::Tracking(tracking)) if reply.starts_with(b"+") => {
                Conclusion::Tracks(tracking)
            }
            Some(_) | None => Conclusion::Unchanged,
        }
    }

    /// Returns whether the connection has to be cancelled in the state machine.
    pub(super) const fn unbind(&mut self) -> bool {
        mem::replace(&mut self.is_bound, false)
    }

    /// Stops all messages. Returns false if they were stopped before.
    pub(super) const fn dismiss(&mut self) -> bool {
        !mem::replace(&mut self.is_dismissed, true)
    }

    /// What the commands in flight may change.
    pub(super) const fn pending(&self) -> Option<&Pending> {
        self.pending.as_ref()
    }

    /// Whether the last command in flight may block.
    #[inline]
    pub(super) const fn may_block(&self) -> bool {
        matches!(self.pending, Some(Pending::Block))
    }

    /// Whether the next reply, which is to `spec`, is that of a command that subscribes.
    #[inline]
    pub(super) fn is_awaited(&self, spec: &CommandSpec) -> bool {
        matches!(self.pending, Some(Pending::Subscription)) && spec.is_subscription()
    }

    /// Whether events about its subscriptions still apply to the connection.
    pub(super) const fn is_active(&self) -> bool {
        self.is_bound && !self.is_dismissed
    }

    pub(super) const fn is_dismissed(&self) -> bool {
        self.is_dismissed
    }
}
