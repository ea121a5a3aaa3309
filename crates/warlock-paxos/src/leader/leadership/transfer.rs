//! The master's side of a leadership transfer: stop serving, drain, release the lease (L5, M5).

use super::{Leadership, StepDown};
use crate::base::{Instant, NodeId};
use crate::leader::Context;
use crate::role::{Emit, Event, Notice, Outputs};
use crate::wire::Message;

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Transfer {
    /// When to step down even if slots are still in flight.
    pub(super) deadline: Instant,
    /// The successor that the operator named.
    to: Option<NodeId>,
    /// This node is not part of the next membership, and must get that decided first (M5).
    is_retiring: bool,
    /// The host waits for the end of the transfer.
    is_requested: bool,
}

impl Leadership {
    /// Begins the transfer that the host requested, or joins the one that retires this node.
    #[must_use]
    pub(in crate::leader) fn leave(
        &mut self,
        cx: &Context,
        now: Instant,
        to: Option<NodeId>,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        if let Some(transfer) = self.transfer.as_mut().filter(|transfer| transfer.is_retiring) {
            transfer.is_requested = true;
            return None;
        }
        let deadline = drain_deadline(cx, now);
        self.stop_serving(Transfer { deadline, to, is_retiring: false, is_requested: true }, out);
        self.advance_transfer(cx, now, out)
    }

    /// Begins the transfer to a voter with a higher priority.
    #[must_use]
    pub(in crate::leader) fn give_way(
        &mut self,
        cx: &Context,
        now: Instant,
        node: NodeId,
        priority: u32,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        out.log(Event::GivingWay { node, priority });
        let (deadline, to) = (drain_deadline(cx, now), Some(node));
        self.stop_serving(Transfer { deadline, to, is_retiring: false, is_requested: false }, out);
        self.advance_transfer(cx, now, out)
    }

    /// Begins the transfer of a master that is not part of the next membership (M5).
    pub(super) fn begin_retiring(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        let (deadline, to) = (drain_deadline(cx, now), None);
        self.stop_serving(Transfer { deadline, to, is_retiring: true, is_requested: false }, out);
        if self.window.is_empty() {
            self.retire(cx, now, out);
        }
    }

    /// Takes the next step once no slot is in flight or the deadline has passed.
    pub(super) fn advance_transfer(
        &mut self,
        cx: &Context,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<StepDown> {
        let Transfer { deadline, to, is_retiring, is_requested } = self.transfer?;
        assert!(!self.queue.has_proposals(), "L5: a leaving master has queued a proposal");
        let is_proposed = self.reconfigurer.proposed().is_some();
        if now < deadline && (!self.window.is_empty() || (is_retiring && is_proposed)) {
            return None;
        }
        // A node that was reset meanwhile may hold less. Then the successor ends the transition.
        if is_retiring && !is_proposed && self.is_secured(cx) {
            self.retire(cx, now, out);
            return None;
        }
        self.announce_decision(cx, out);
        let named = to.filter(|&node| cx.is_healthy(now, node));
        Some(StepDown::Transfer { successor: self.successor(cx, now, named), is_requested })
    }

    /// The successor of a master that does not continue in the view that has come into force.
    pub(in crate::leader) fn successor_in_view(
        &self,
        cx: &Context,
        now: Instant,
    ) -> Option<NodeId> {
        let is_fit = |&node: &NodeId| cx.membership.is_voter(node) && cx.is_healthy(now, node);
        self.successor(cx, now, self.transfer.and_then(|transfer| transfer.to).filter(is_fit))
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.transfer.is_some()
    }

    pub(in crate::leader) fn is_transfer_requested(&self) -> bool {
        self.transfer.is_some_and(|transfer| transfer.is_requested)
    }

    pub(super) fn is_retiring(&self) -> bool {
        self.transfer.is_some_and(|transfer| transfer.is_retiring)
    }

    fn stop_serving(&mut self, transfer: Transfer, out: &mut Outputs) {
        self.transfer = Some(transfer);
        self.decline_queue(out);
        if !mutant!(HandOverWhileServing) {
            out.notify(Notice::Serve(None));
        }
    }

    /// Releases the lease, and only then proposes the membership without this node (M5).
    fn retire(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        let transfer =
            self.transfer.as_mut().expect("L5: a master stops serving before it retires");
        transfer.deadline = now.after(cx.with_distance(now, cx.timing.lease(), 1));
        self.lease.give_up();
        self.announce_decision(cx, out);
        self.release_lease(cx, out);
        if let Some(next) = self.reconfigurer.due(&cx.membership) {
            self.begin_change(cx, now, None, next, out);
        }
    }

    fn announce_decision(&self, cx: &Context, out: &mut Outputs) {
        let message = Message::Decision(self.decision(cx));
        out.broadcast(cx.membership.others(cx.node), message);
    }

    /// The `named` node, or else the healthy voter with the highest priority and then the most log,
    /// preferring voters that are not silent after a restart (L2). Never this node.
    fn successor(&self, cx: &Context, now: Instant, named: Option<NodeId>) -> Option<NodeId> {
        let fit = cx
            .detector
            .connected(now)
            .filter(|&it| cx.membership.is_voter(it) && cx.is_healthy(now, it));
        let rank = |&node: &NodeId| {
            let priority = cx.priorities.rank(now, node);
            (cx.detector.may_promise(node), priority, self.replication.held_by(node))
        };
        named.or_else(|| fit.max_by_key(rank)).filter(|&node| node != cx.node)
    }
}

/// Until when a leaving master waits for its slots in flight.
fn drain_deadline(cx: &Context, now: Instant) -> Instant {
    now.after(cx.with_distance(now, cx.timing.heartbeat(), 1))
}
