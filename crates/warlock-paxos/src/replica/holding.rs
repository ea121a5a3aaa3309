//! The holder's side of a read lease (R1, R2, R4 to R6).
//!
//! The host carries out the replica's outputs in order. So it knows a pending slot before the
//! master hears that the slot is held, and has stopped using a lease before the master hears that.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::{Ballot, Instant, NodeId, Slot, Span};
use crate::role::{Emit, Event, Loss, Notice, Outputs};
use crate::wire::{Batch, Claim, Heartbeat, Holder, Holding, Message, ReadLease, Standing};

/// An expired lease is logged as lost after this time. On a long link there is a gap between any
/// two renewals, and the log must not show each.
const GAP_UNLOGGED: Span = Span::from_millis(500);

/// Whether this node is to hold a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Wish {
    Unwanted,
    Wanted,
    /// The process is about to end, or the node was removed.
    Stopped,
}

/// The read lease of this process, and what it has told the master.
#[derive(Clone, Debug, Hash)]
pub(super) struct HeldLease {
    holder: Holder,
    wish: Wish,
    /// The highest ballot that was heard leading. No other ballot's lease is taken.
    ballot: Ballot,
    /// Every slot below is applied, or was announced as pending with the content of `ballot`.
    held: Slot,
    /// When the newest request was sent.
    asked: Option<Instant>,
    /// The requests up to this instant are withdrawn.
    returned: Option<Instant>,
    /// The end and the floor of a lease whose floor is not reached yet.
    offer: Option<(Instant, Slot)>,
    /// The end of the lease that the host knows.
    end: Option<Instant>,
    /// The nodes with a lease, as the host knows them.
    leased: Vec<NodeId>,
}

impl HeldLease {
    pub(super) const fn new(holder: Holder) -> Self {
        Self {
            holder,
            wish: Wish::Unwanted,
            ballot: Ballot::ZERO,
            held: Slot::FIRST,
            asked: None,
            returned: None,
            offer: None,
            end: None,
            leased: Vec::new(),
        }
    }

    /// Records whether the cluster wants this node to hold a lease.
    pub(super) fn handle_wish(&mut self, is_wanted: bool, out: &mut Outputs) {
        self.change_wish(if is_wanted { Wish::Wanted } else { Wish::Unwanted }, out);
        assert!(self.is_active() || self.offer.is_none(), "R6: a returned lease could revive");
    }

    /// Returns the lease, and never asks for another.
    pub(super) fn stop(&mut self, out: &mut Outputs) {
        self.change_wish(Wish::Stopped, out);
    }

    /// Handles any heartbeat, even this node's own. Returns whether it is the master's, in which
    /// case the caller must [`extend`](Self::extend) and then [`answer`](Self::answer).
    pub(super) fn handle_heard(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        out: &mut Outputs,
    ) -> bool {
        if self.end.is_some_and(|end| now >= end.after(GAP_UNLOGGED)) {
            self.give_up(Loss::Expired, out);
        }
        // Only a ballot that has completed phase 1 asks for the master's lease. From then on no
        // lower ballot grants anything, not even to a later process of this node.
        if !heartbeat.lease || heartbeat.ballot.node != from || heartbeat.ballot < self.ballot {
            return false;
        }
        if heartbeat.ballot > self.ballot {
            if !mutant!(LowerLeaseKept) {
                self.give_up(Loss::NewBallot, out);
            }
            (self.ballot, self.held) = (heartbeat.ballot, Slot::FIRST);
        }
        assert!(self.is_active() || self.end.is_none(), "R5: a lease outlives its ballot");
        let leased = heartbeat.holders.iter().filter(|it| it.is_leased).map(|it| it.holder.node);
        self.publish_leased(leased.collect(), out);
        true
    }

    /// Asks the master of `heartbeat` for a lease, or tells it that this process has none if it may
    /// think otherwise.
    pub(super) fn answer(&mut self, now: Instant, heartbeat: &Heartbeat, out: &mut Outputs) {
        if self.is_active() {
            self.asked = Some(now);
            return self.report(Some(Claim::Ask(now.nanos())), out);
        }
        let is_recovered = matches!(heartbeat.standing, Standing::Master { barrier, .. }
            if heartbeat.applied >= barrier);
        if !is_recovered || heartbeat.holders.iter().any(|it| it.holder == self.holder) {
            self.report_return(out);
        }
    }

    /// Announces the accepted slots that continue what is held. Returns whether more is held now.
    pub(super) fn extend(
        &mut self,
        applied: Slot,
        accepted: &BTreeMap<Slot, (Ballot, Batch)>,
        out: &mut Outputs,
    ) -> bool {
        if !self.is_active() {
            return false;
        }
        let before = self.held;
        self.held = self.held.max(applied);
        while let Some((_, batch)) = accepted.get(&self.held).filter(|it| it.0 == self.ballot) {
            if !mutant!(HeldBeforePending) {
                out.notify(Notice::Pending { slot: self.held, batch: batch.clone() });
            }
            self.held = self.held.next();
        }
        self.take_offer(out);
        self.held > before
    }

    /// Tells the master what is held.
    pub(super) fn report(&self, claim: Option<Claim>, out: &mut Outputs) {
        let Self { ballot, held, holder: Holder { boot, .. }, .. } = *self;
        out.send(ballot.node, Message::Holding(Holding { ballot, boot, held, claim }));
    }

    /// Handles a grant.
    pub(super) fn handle_grant(
        &mut self,
        now: Instant,
        from: NodeId,
        lease: &ReadLease,
        out: &mut Outputs,
    ) {
        assert!(self.end.is_none() || self.asked.is_some(), "R2: a lease that was not requested");
        let asked = Instant::from_nanos(lease.asked);
        let is_own = lease.boot == self.holder.boot || mutant!(EarlierBootCounts);
        let is_open = Some(asked) <= self.asked
            && (Some(asked) > self.returned || mutant!(ReturnedLeaseTaken));
        let is_current = lease.ballot == self.ballot && from == self.ballot.node;
        if !(is_own && is_open && is_current && self.is_active()) {
            return;
        }
        let end = if mutant!(ReadLeaseFromArrival) { now } else { asked }.after(lease.span);
        if now < end && Some(end) > self.end.max(self.offer.map(|(end, _)| end)) {
            self.offer = Some((end, lease.floor));
            self.take_offer(out);
        }
    }

    /// Tells the host which nodes have a lease, if that has changed.
    pub(super) fn publish_leased(&mut self, leased: Vec<NodeId>, out: &mut Outputs) {
        if leased != self.leased {
            self.leased.clone_from(&leased);
            out.notify(Notice::Holders(leased));
        }
    }

    /// Under a valid lease, a slot above every write that any node has revealed (R7).
    pub(super) fn index(&self, now: Instant) -> Option<Slot> {
        self.end.is_some_and(|end| now < end).then_some(self.held)
    }

    /// The end of the lease, which may have passed.
    pub(super) const fn end(&self) -> Option<Instant> {
        self.end
    }

    /// Whether this node wants a lease of a master other than itself.
    fn is_active(&self) -> bool {
        self.wish == Wish::Wanted
            && self.ballot != Ballot::ZERO
            && self.ballot.node != self.holder.node
    }

    fn change_wish(&mut self, wish: Wish, out: &mut Outputs) {
        if self.wish == Wish::Stopped {
            return;
        }
        let was_active = self.is_active();
        self.wish = wish;
        if was_active && !self.is_active() {
            self.give_up(Loss::Returned, out);
            self.report_return(out);
            // The host need not keep what is pending now. It is announced again if need be.
            self.held = Slot::FIRST;
        }
    }

    fn take_offer(&mut self, out: &mut Outputs) {
        let held = self.held;
        let is_reached = |(_, floor): &mut (Instant, Slot)| held >= *floor || mutant!(FloorIgnored);
        let Some((end, _)) = self.offer.take_if(is_reached) else { return };
        assert!(self.is_active(), "R6: a lease is used that this node has returned");
        if self.end.replace(end).is_none() {
            out.log(Event::ReadLeaseHeld(self.ballot));
        }
        out.notify(Notice::ReadLease(Some(end)));
    }

    fn give_up(&mut self, loss: Loss, out: &mut Outputs) {
        self.offer = None;
        if self.end.take().is_some() {
            out.notify(Notice::ReadLease(None));
            out.log(Event::ReadLeaseLost(loss));
        }
    }

    /// Withdraws all requests, if this process has made any.
    fn report_return(&mut self, out: &mut Outputs) {
        let Some(asked) = self.asked else { return };
        assert!(self.end.is_none(), "R6: a lease is returned while the host uses it");
        self.returned = Some(asked);
        self.report(Some(Claim::Return(asked.nanos())), out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{LogTime, View};
    use crate::role::Output;
    use crate::wire::{FeatureVersion, Stamp};

    const MASTER: NodeId = NodeId::new(1);
    const BOOT: u64 = 7;

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn ballot(round: u64) -> Ballot {
        Ballot { view: View::new(1), round, node: MASTER }
    }

    fn hear(lease: &mut HeldLease, milliseconds: u64, round: u64) -> Outputs {
        let first = Heartbeat::first(View::new(1));
        let heartbeat = Heartbeat { ballot: ballot(round), lease: true, ..first };
        let mut out = Vec::new();
        if lease.handle_heard(at(milliseconds), MASTER, &heartbeat, &mut out) {
            lease.extend(Slot::new(10), &BTreeMap::new(), &mut out);
            lease.answer(at(milliseconds), &heartbeat, &mut out);
        }
        out
    }

    /// A holder that has applied the slots below 10, and has asked ballot 2 at 100 ms.
    fn asking() -> HeldLease {
        let mut lease = HeldLease::new(Holder { node: NodeId::new(2), boot: BOOT });
        lease.handle_wish(true, &mut Vec::new());
        hear(&mut lease, 100, 2);
        lease
    }

    fn grant() -> ReadLease {
        let (span, floor) = (Span::from_millis(400), Slot::new(10));
        ReadLease { ballot: ballot(2), boot: BOOT, asked: at(100).nanos(), span, floor }
    }

    fn takes(lease: &mut HeldLease, grant: ReadLease) -> bool {
        lease.handle_grant(at(250), MASTER, &grant, &mut Vec::new());
        lease.index(at(250)).is_some()
    }

    #[test]
    fn a_read_lease_runs_from_the_request() {
        let mut lease = asking();
        assert!(takes(&mut lease, grant()));
        assert_eq!(lease.index(at(499)), Some(Slot::new(10)));
        assert_eq!(lease.index(at(500)), None);
    }

    #[test]
    fn a_read_lease_of_another_boot_ballot_or_request_is_not_taken() {
        assert!(!takes(&mut asking(), ReadLease { boot: BOOT - 1, ..grant() }));
        assert!(!takes(&mut asking(), ReadLease { ballot: ballot(1), ..grant() }));
        assert!(!takes(&mut asking(), ReadLease { asked: at(101).nanos(), ..grant() }));
    }

    #[test]
    fn a_read_lease_waits_for_its_floor_and_slots_are_pending_before_they_are_held() {
        let (mut lease, mut out) = (asking(), Vec::new());
        assert!(!takes(&mut lease, ReadLease { floor: Slot::new(11), ..grant() }));
        let stamp =
            Stamp { log_time: LogTime::ZERO, seed: 0, feature_version: FeatureVersion::FIRST };
        let accepted = |slot, round| (Slot::new(slot), (ballot(round), Batch::no_op(stamp)));
        let accepted = BTreeMap::from([accepted(10, 2), accepted(11, 1), accepted(12, 2)]);
        assert!(lease.extend(Slot::new(10), &accepted, &mut out));
        assert!(matches!(out[0], Output::Notify(Notice::Pending { .. })), "{out:?}");
        assert_eq!(lease.index(at(250)), Some(Slot::new(11)));
    }

    #[test]
    fn a_read_lease_is_given_up_before_a_higher_ballot_is_answered() {
        let mut lease = asking();
        assert!(takes(&mut lease, grant()));
        let out = hear(&mut lease, 200, 3);
        assert!(matches!(out[0], Output::Notify(Notice::ReadLease(None))), "{out:?}");
        assert!(hear(&mut lease, 210, 2).is_empty());
        assert!(!takes(&mut lease, grant()));
    }

    #[test]
    fn a_returned_read_lease_is_not_taken_when_the_wish_comes_back() {
        let mut lease = asking();
        lease.handle_wish(false, &mut Vec::new());
        lease.handle_wish(true, &mut Vec::new());
        hear(&mut lease, 200, 2);
        assert!(!takes(&mut lease, grant()));
        assert!(takes(&mut lease, ReadLease { asked: at(200).nanos(), ..grant() }));
        lease.stop(&mut Vec::new());
        lease.handle_wish(true, &mut Vec::new());
        hear(&mut lease, 220, 2);
        assert!(!takes(&mut lease, ReadLease { asked: at(220).nanos(), ..grant() }));
    }
}
