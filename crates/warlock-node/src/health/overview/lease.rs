//! Gives the [`LeaseWatch`] what the [`Overview`] knows of the members.

use warlock_paxos::{Instant, NodeId, Span, Timing};

use super::Overview;
use crate::api::shared::Shared;
use crate::health::lease::{Facts, LeaseWatch, Link};
use crate::status::LeaseStatus;

/// A node that was heard within this time runs, however short the lease is.
const HEARD_LATELY: Span = Span::from_millis(500);

impl Overview {
    /// Starts from the timing in this node's settings.
    pub(crate) fn note_settings(&mut self, settings: Timing) {
        self.lease = LeaseWatch::new(self.local, settings);
    }

    /// Follows the lease in force.
    pub(crate) fn note_timing(&mut self, timing: Timing) {
        self.patience = timing.patience();
        self.lease.note_in_force(timing);
    }

    /// Checks the length of the lease. Returns this node's wish if that has changed.
    pub(crate) fn watch_lease(&mut self, now: Instant, shared: &Shared) -> Option<Span> {
        let is_voter = self.membership.is_elector(self.local);
        let voters = self.membership.electors().iter().copied().filter(|_| is_voter);
        let facts = Facts {
            stored: shared.store.setting(|it| it.lease_ms).map(Span::from_millis),
            requested: shared.lease.length.take_request(),
            is_vacant: self.master.is_none()
                && is_voter
                && self.membership.is_election_quorum(|it| self.runs(now, it)),
            to_voter: self.longest_link(now, voters),
            of_read_lease: self.longest_link(now, self.read_lease_peers()),
        };
        self.lease.handle_tick(now, facts)
    }

    pub(super) fn lease_status(&self, now: Instant) -> LeaseStatus {
        let running = self.members.iter().filter(|(node, _)| self.answers(now, **node));
        self.lease.status(running.filter_map(|(&node, member)| {
            Some((node, if node == self.local { self.lease.wished() } else { member.wished? }))
        }))
    }

    /// Records whether a peer says that it is silent after a restart (L2).
    pub(crate) fn note_silent(&mut self, from: NodeId, is_silent: bool) {
        if let Some(member) = self.members.get_mut(&from) {
            member.is_silent = is_silent;
        }
    }

    /// Whether this node is the master, and only the silence of restarted voters (L2) would keep
    /// another from being elected.
    pub(crate) fn awaits_silence(&self, now: Instant) -> bool {
        let may_promise = |node: NodeId| {
            self.answers(now, node) && self.members.get(&node).is_some_and(|it| !it.is_silent)
        };
        self.is_master()
            && self.membership.is_election_quorum(|node| self.answers(now, node))
            && !self.membership.is_election_quorum(may_promise)
    }

    /// The wished holders of read leases if this node is the master, or the master of a holder.
    fn read_lease_peers(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied().filter(|&peer| match self.master.map(|ballot| ballot.node) {
            Some(master) if master == self.local => self.wishes(peer).local_reads,
            master => master == Some(peer) && self.wishes(self.local).local_reads,
        })
    }

    fn longest_link(&self, now: Instant, peers: impl Iterator<Item = NodeId>) -> Option<Link> {
        let running = peers.filter(|node| self.runs(now, *node));
        running.filter_map(|node| Some((self.round_trips.to(node)?, node))).max()
    }

    /// Whether a node answers, or would if the lease were not too short for that.
    fn runs(&self, now: Instant, node: NodeId) -> bool {
        let heard = self.members.get(&node).and_then(|member| member.connected.and(member.heard));
        self.answers(now, node) || heard.is_some_and(|at| now.since(at) < HEARD_LATELY)
    }
}
