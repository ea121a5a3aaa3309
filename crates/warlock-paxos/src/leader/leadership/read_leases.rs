//! The master's side of read leases: names holders, grants leases, and lets chosen slots through
//! the gate (R3 to R5, R8).

use alloc::vec::Vec;

use super::Leadership;
use super::lessee::Lessee;
use super::punctuality::Punctuality;
use crate::base::{Instant, NodeId, Slot, Span};
use crate::leader::Context;
use crate::role::{Emit, Event, Outputs, Tell};
use crate::wire::{Holder, Holding, Message, Named, P2a, PValue};

impl Leadership {
    /// Handles a holder's report to this ballot.
    pub(in crate::leader) fn handle_holding(
        &mut self,
        cx: &Context,
        now: Instant,
        node: NodeId,
        holding: &Holding,
        out: &mut Outputs,
    ) {
        self.gate.note_yielded(Holder { node, boot: holding.boot });
        assert!(!self.lessees.contains_key(&cx.node), "R4: a master would wait for itself");
        if node != cx.node && cx.membership.is_member(node) {
            let new = || Lessee::new(holding.boot, Punctuality::NEW);
            let lessee = self.lessees.entry(node).or_insert_with(new);
            review(cx, now, node, lessee, out);
            if lessee.admit(now, holding) {
                lessee.punctuality.note_held(now, holding.held, self.chosen, patience(cx, node));
                let round = cx.heartbeats.round();
                if holding.claim.is_some_and(|claim| lessee.note_claim(now, round, claim)) {
                    self.grant_read_lease(cx, now, node, out);
                }
            }
        }
        self.open_gate(now, out);
    }

    /// Records that a quorum has accepted `slot`.
    pub(super) fn note_chosen(&mut self, now: Instant, slot: Slot, out: &mut Outputs) {
        self.chosen = self.chosen.max(slot.next());
        self.lessees.values_mut().for_each(|it| it.punctuality.note_chosen(now, self.chosen));
        self.gate.note_chosen(slot);
        self.open_gate(now, out);
    }

    /// Has the replica apply the chosen slots that no holder may lack.
    pub(super) fn open_gate(&mut self, now: Instant, out: &mut Outputs) {
        if self.gate.is_empty() {
            return;
        }
        for node in self.gate.expire(now) {
            out.log(Event::HolderAwaited(node));
        }
        self.lessees.values_mut().for_each(|lessee| lessee.expire(now));
        let is_lacked = |slot| self.lessees.values().any(|lessee| lessee.lacks(now, slot));
        for (slot, batch) in self.gate.pass(|slot| !is_lacked(slot) || mutant!(RevealedBeforeHeld))
        {
            out.tell(Tell::Chosen(PValue { ballot: self.ballot, slot, batch }));
        }
        self.note_busy(now);
    }

    /// Lists the holders that heartbeat round `round` names.
    pub(super) fn name_holders(&mut self, cx: &Context, now: Instant, round: u64) -> Vec<Named> {
        let grants = !self.is_leaving() && self.is_recovered(cx);
        let mut named = Vec::new();
        for (&node, lessee) in &mut self.lessees {
            let is_named = grants && is_fit(cx, now, node, lessee);
            lessee.note_named(round, is_named);
            let holder = Holder { node, boot: lessee.boot() };
            named.extend(is_named.then(|| Named { holder, is_leased: lessee.is_leased(now) }));
        }
        named
    }

    /// Renews the read leases, now that the master's own lease is longer.
    pub(super) fn renew_read_leases(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        for node in self.lessees.keys().copied().collect::<Vec<_>>() {
            self.grant_read_lease(cx, now, node, out);
        }
    }

    /// Finds the holders that are late, and sends withheld slots once more to those that may have
    /// missed them. They cannot learn these slots from any replica.
    pub(super) fn review_holders(&mut self, cx: &Context, now: Instant, out: &mut Outputs) {
        let (ballot, decided) = (self.ballot, self.decision(cx).decided);
        for (&node, lessee) in &mut self.lessees {
            review(cx, now, node, lessee, out);
            let is_overdue =
                lessee.punctuality.waited(now) > cx.timing.retry().plus(round_trip(cx, node));
            if is_overdue && lessee.is_leased(now) {
                for (slot, batch) in self.gate.withheld(lessee.repeat(self.window.next_slot())) {
                    let batch = batch.clone();
                    out.send(node, Message::P2a(P2a { ballot, slot, batch, decided }));
                }
            }
        }
    }

    /// Whether a slot that is proposed now must go through the gate. If not, it is below the floor
    /// of every later lease.
    pub(super) fn must_withhold(&self, now: Instant) -> bool {
        self.gate.has_inherited() || self.holders(now).next().is_some()
    }

    /// The nodes that have a lease of this ballot.
    pub(super) fn holders(&self, now: Instant) -> impl Iterator<Item = NodeId> {
        self.lessees.iter().filter(move |(_, it)| it.is_leased(now)).map(|(node, _)| *node)
    }

    /// When the first lease runs out that a slot may wait for.
    pub(super) fn gate_timeout(&self) -> Option<Instant> {
        if self.gate.is_empty() {
            return None;
        }
        let ends = self.lessees.values().filter_map(Lessee::lease_end);
        ends.chain(self.gate.next_timeout()).min()
    }

    fn grant_read_lease(&mut self, cx: &Context, now: Instant, node: NodeId, out: &mut Outputs) {
        let Some(basis) = self.lease.basis().filter(|_| self.serves_reads(cx)) else { return };
        let (ballot, next_slot) = (self.ballot, self.window.next_slot());
        let Some(lessee) = self.lessees.get_mut(&node).filter(|it| is_fit(cx, now, node, it))
        else {
            return;
        };
        let round_trip = round_trip(cx, node);
        if let Some(lease) = lessee.grant(now, ballot, basis, next_slot, round_trip, &cx.timing) {
            assert!(lease.floor >= self.barrier, "R4: a lower ballot may reveal {}", lease.floor);
            assert!(lessee.lease_end() <= self.lease.end(), "R3: {lease} outlasts the master's");
            out.send(node, Message::ReadLease(lease));
        }
    }
}

/// Whether `node` wants a lease, and is unlikely to keep writes waiting.
fn is_fit(cx: &Context, now: Instant, node: NodeId, lessee: &Lessee) -> bool {
    lessee.has_asked(now, cx.timing.patience())
        && lessee.punctuality.is_fit(now, cx.timing.lease())
        && cx.is_healthy(now, node)
        // An acceptor that has lost its state accepts nothing, and reports that as silence.
        && cx.detector.may_promise(node)
}

fn review(cx: &Context, now: Instant, node: NodeId, lessee: &mut Lessee, out: &mut Outputs) {
    let is_leased = lessee.is_leased(now);
    if let Some(pause) =
        lessee.punctuality.review(now, patience(cx, node), cx.timing.lease(), is_leased)
    {
        out.log(Event::HolderLate { node, pause });
    }
}

/// How long `node` may lack a chosen slot.
fn patience(cx: &Context, node: NodeId) -> Span {
    cx.timing.lease().per_mille(500).plus(round_trip(cx, node))
}

fn round_trip(cx: &Context, node: NodeId) -> Span {
    cx.detector.distances.to(node)
}
