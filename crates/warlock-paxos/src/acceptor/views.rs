//! The acceptor's part in changes of the membership (M1, M4).

use alloc::vec;
use alloc::vec::Vec;

use super::Acceptor;
use crate::base::ids::{Ballot, NodeId, Slot, View};
use crate::base::time::Instant;
use crate::membership::{Membership, MembershipRecord};
use crate::role::output::{Notice, Output, Tell};
use crate::wire::message::{InForce, Message, P2aView, P2bView, Reconfiguration};
use crate::wire::record::Record;

impl Acceptor {
    /// Handles a request to accept a membership for the next reconfiguration slot. Of two under
    /// one ballot the second is ignored (M1): no sound leader proposes it.
    pub fn handle_p2a_view(
        &mut self,
        now: Instant,
        from: NodeId,
        p2a: P2aView,
        out: &mut Vec<Output>,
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
            && self.is_admitted()
            && !self.has_lost_state();
        if !takes || !self.membership.is_elector(from) {
            return;
        }
        let (view, again) = (record.view, known.is_some());
        if ballot < self.ballot {
            let p2b = P2bView { asked: ballot, promised: self.ballot, view };
            out.push(Output::Send { to: from, message: Message::P2bView(p2b) });
            return;
        }
        if ballot > self.ballot {
            self.persist_decided(now, out);
            self.raise_ballot(ballot);
            out.push(Output::Tell(Tell::Promised(ballot)));
        }
        let record = (!again).then_some(Reconfiguration { ballot, record });
        if let Some(accepted) = &record {
            self.reconfiguration = Some(accepted.clone());
        }
        let record = record.map(Record::AcceptView);
        let p2b = P2bView { asked: ballot, promised: ballot, view };
        let then = vec![Output::Send { to: from, message: Message::P2bView(p2b) }];
        self.persist(now, record, then, out);
    }

    /// Handles the word that a membership is decided: from now on lower views are refused. Of two
    /// for one view the first stays (M1).
    pub fn handle_in_force(
        &mut self,
        now: Instant,
        record: MembershipRecord,
        out: &mut Vec<Output>,
    ) {
        if record.view <= self.membership.view() {
            return;
        }
        let Ok(membership) = Membership::from_record(record.clone()) else {
            return;
        };
        self.membership = membership.clone();
        self.reconfiguration = None;
        self.ask_anew();
        if mutant!(ViewEndsGrants) {
            self.grant = None;
        }
        let admitted = self.is_admitted();
        // The others of this node act on it only once a restart would remember it.
        let mut then = vec![
            Output::Tell(Tell::InForce { membership: membership.clone(), admitted }),
            Output::Tell(Tell::Members { others: membership.others(self.node), admitted }),
            Output::Notify(Notice::InForce(membership)),
        ];
        if !admitted {
            then.push(Output::Notify(Notice::Retired));
        }
        self.persist(now, Some(Record::InForce(record)), then, out);
    }

    /// The membership in force.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// What was accepted for the reconfiguration slot after the view in force.
    #[must_use]
    pub const fn reconfiguration(&self) -> Option<&Reconfiguration> {
        self.reconfiguration.as_ref()
    }

    /// Whether this node, with this data directory, is part of the view (M4, P7).
    pub(super) fn is_admitted(&self) -> bool {
        self.membership.admits(self.node, self.incarnation)
    }

    /// Tells whoever acts in a lower view which membership is in force; says whether it did (M4).
    pub(super) fn answers_lower_view(
        &self,
        from: NodeId,
        view: View,
        out: &mut Vec<Output>,
    ) -> bool {
        let lower = view < self.membership.view() && !mutant!(LowerViewAccepted);
        if lower {
            self.tell_in_force(from, out);
        }
        lower
    }

    /// Tells a node that is in a lower view, or not part of this one, which membership is in force;
    /// says whether it did. This node's own leader hears of a view a little later than the
    /// acceptor.
    pub(super) fn answers_stranger(&self, from: NodeId, view: View, out: &mut Vec<Output>) -> bool {
        let known = self.membership.view();
        let stranger = view < known || (view == known && !self.membership.is_member(from));
        if from == self.node || !stranger {
            return false;
        }
        self.tell_in_force(from, out);
        true
    }

    fn tell_in_force(&self, to: NodeId, out: &mut Vec<Output>) {
        if to == self.node || self.membership.members().is_empty() {
            return;
        }
        let record = self.membership.record().clone();
        out.push(Output::Send { to, message: Message::InForce(InForce { record }) });
    }

    /// What is durable here for the leader of `ballot`.
    pub(super) fn held_under(&self, ballot: Ballot) -> Slot {
        let recorded = self.recorded();
        if ballot == self.ballot { self.held_durably.max(recorded) } else { recorded }
    }
}
