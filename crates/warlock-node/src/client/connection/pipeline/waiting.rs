//! Keeps the [`Reason`] for which the next request of a connection waits.

use std::mem;
use std::sync::atomic::Ordering;

use warlock_paxos::Instant;

use super::Pipeline;
use super::order::Awaited;
use crate::client::connection::step::{Reason, WakeUp};
use crate::client::worker::Turn;

impl Pipeline {
    /// Replaces the reason. A paused connection counts as a blocked client.
    #[inline]
    pub(super) fn set_reason(&mut self, reason: Option<Reason>, turn: &Turn) {
        let is_pause = |reason| matches!(reason, Some(Reason::Pause));
        match (is_pause(mem::replace(&mut self.reason, reason)), is_pause(reason)) {
            (false, true) => _ = turn.front.blocked.fetch_add(1, Ordering::Relaxed),
            (true, false) => _ = turn.front.blocked.fetch_sub(1, Ordering::Relaxed),
            (false, false) | (true, true) => {}
        }
    }

    pub(crate) const fn reason(&self) -> Option<Reason> {
        self.reason
    }

    /// The reason while a command has the connection to itself.
    pub(super) fn reason_of_completion(&self) -> Reason {
        match self.reason {
            _ if self.wait.is_for_host() => Reason::Host,
            Some(own @ (Reason::Yield | Reason::Login(_))) if self.ongoing.is_transaction() => own,
            Some(_) | None => Reason::Order,
        }
    }

    /// Whether the request that waits could run without an answer of the host.
    #[inline]
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.reason.is_some_and(|reason| match reason.wake_up() {
            WakeUp::Answer | WakeUp::Orders | WakeUp::Retry => false,
            WakeUp::Turn => true,
            WakeUp::At(at) => at <= now,
        })
    }

    /// Asserts that a deferred request has a reason, and that its wake-up is still to come.
    pub(crate) fn assert_reason(&self, turn: &Turn) {
        let holds = |reason| match reason {
            Reason::Order => self.awaited() != Awaited::Nothing,
            Reason::Host => self.wait.is_for_host(),
            Reason::ReadIndex => !self.read_grant.is_idle(),
            Reason::Permit => self.awaits_permit(),
            Reason::Pause => turn.paused_until().is_some(),
            Reason::Node => turn.retry_at().is_some(),
            Reason::Yield | Reason::Output | Reason::Memory(_) | Reason::Login(_) => true,
        };
        assert!(
            self.deferred_count() == 0 || self.reason.is_some_and(holds),
            "S3: nothing will wake a deferred request whose reason is {:?}",
            self.reason
        );
    }
}
