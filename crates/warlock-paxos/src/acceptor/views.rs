//! The acceptor's part in membership changes (M1). Once it knows a view, it permanently refuses
//! lower ones (M4).

use alloc::vec;

use super::Acceptor;
use crate::base::{Instant, NodeId, View};
use crate::membership::{Membership, MembershipRecord};
use crate::role::{Emit, Notice, Output, Outputs, Tell};
use crate::wire::{InForce, Message, P2aView, P2bView, Reconfiguration, Record};

impl Acceptor {
    /// Handles a request to accept a membership for the next reconfiguration slot. A second
    /// membership under the same ballot is ignored, because no correct leader proposes it (M1).
    pub(super) fn handle_p2a_view(
        &mut self,
        now: Instant,
        from: NodeId,
        p2a: P2aView,
        out: &mut Outputs,
    ) {
        let P2aView { ballot, record } = p2a;
        if ballot.node != from || self.answers_lower_view(from, ballot.view, out) {
            return;
        }
        let known = self.reconfiguration.as_ref().filter(|known| known.ballot == ballot);
        let takes = ballot.view == self.membership.view()
            && record.view == ballot.view.next()
            && known.is_none_or(|known| known.record == record)
            && self.membership.is_voter(self.node)
            && self.may_vote();
        if !takes || !self.membership.is_elector(from) {
            return;
        }
        let (view, again) = (record.view, known.is_some());
        if ballot < self.ballot {
            let p2b = P2bView { asked: ballot, promised: self.ballot, view };
            out.send(from, Message::P2bView(p2b));
            return;
        }
        self.promise(now, ballot, out);
        assert!(self.ballot == ballot, "P2: accepted {view} under {ballot} at {}", self.ballot);
        let accepted = Reconfiguration { ballot, record };
        let record = (!again).then(|| Record::AcceptView(accepted.clone()));
        self.reconfiguration = Some(accepted);
        let p2b = P2bView { asked: ballot, promised: ballot, view };
        let then = vec![Output::Send { to: from, message: Message::P2bView(p2b) }];
        self.disk.persist(now, record, then, out);
    }

    /// Handles a decided membership. Lower views are refused from now on, and a second membership
    /// for the same view is ignored (M1).
    pub fn handle_in_force(&mut self, now: Instant, record: MembershipRecord, out: &mut Outputs) {
        if record.view <= self.membership.view() {
            return;
        }
        let Ok(membership) = Membership::from_record(record.clone()) else {
            return;
        };
        let before = core::mem::replace(&mut self.membership, membership.clone());
        assert!(membership.view() > before.view(), "M4: {membership} comes after {before}");
        self.reconfiguration = None;
        if let Some(recovery) = &mut self.recovery {
            recovery.restart();
        }
        if mutant!(ViewEndsGrants)
            && let Some(ballot) = self.granted_to(now)
        {
            self.grants.release(ballot);
        }
        let admitted = self.is_admitted();
        // The other roles act on the membership only once it is durable.
        let mut then = vec![
            Output::Tell(Tell::InForce { membership: membership.clone(), admitted }),
            Output::Tell(Tell::Members { others: membership.others(self.node), admitted }),
            Output::Tell(Tell::Entered(membership.clone())),
            Output::Notify(Notice::InForce(membership)),
        ];
        if !admitted {
            then.push(Output::Notify(Notice::Retired));
        }
        self.disk.persist(now, Some(Record::InForce(record)), then, out);
    }

    /// The membership in force.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The membership accepted for the next reconfiguration slot.
    #[must_use]
    pub const fn reconfiguration(&self) -> Option<&Reconfiguration> {
        self.reconfiguration.as_ref()
    }

    /// Whether this node, with this data directory, is part of the view (M4, P7).
    pub(super) fn is_admitted(&self) -> bool {
        self.membership.admits(self.node, self.incarnation)
    }

    /// Sends the membership in force to a node that acts in a lower view (M4). Returns whether
    /// `view` is lower.
    pub(super) fn answers_lower_view(&self, from: NodeId, view: View, out: &mut Outputs) -> bool {
        let lower = view < self.membership.view() && !mutant!(LowerViewAccepted);
        if lower {
            self.send_in_force(from, out);
        }
        lower
    }

    /// Sends the membership in force to a peer that is in a lower view or is not a member, and
    /// returns whether the peer is. The local leader is exempt, because it learns each view shortly
    /// after the acceptor.
    pub(super) fn answers_stranger(&self, from: NodeId, view: View, out: &mut Outputs) -> bool {
        let known = self.membership.view();
        let stranger = view < known || (view == known && !self.membership.is_member(from));
        if from == self.node || !stranger {
            return false;
        }
        self.send_in_force(from, out);
        true
    }

    fn send_in_force(&self, to: NodeId, out: &mut Outputs) {
        if to == self.node || self.membership.members().is_empty() {
            return;
        }
        let record = self.membership.record().clone();
        out.send(to, Message::InForce(InForce { record }));
    }
}
