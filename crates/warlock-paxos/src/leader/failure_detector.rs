//! Detects which peers are reachable and which node is the master.
//!
//! Only the round trip of a heartbeat proves a connection. Who is master follows from the
//! [`Standing`] in the heartbeats that arrive.

use alloc::collections::{BTreeMap, VecDeque};

use crate::base::limits::ROUND_TRIP_MAX;
use crate::base::{Ballot, Instant, NodeId, Slot, Span, View};
use crate::leader::distances::Distances;
use crate::leader::upgrade::Support;
use crate::membership::Membership;
use crate::role::Mastership;
use crate::wire::Standing;

#[derive(Clone, Debug, Default, Hash)]
struct Peer {
    /// When the newest round that the peer has answered was sent.
    answered: Option<Instant>,
    heard: Option<(Instant, Standing)>,
    /// The peer's acceptor has just started, and promises nothing yet (L2).
    silent: bool,
    support: Support,
}

/// What one node has recently heard from its peers.
#[derive(Clone, Debug, Hash)]
pub(super) struct FailureDetector {
    node: NodeId,
    patience: Span,
    peers: BTreeMap<NodeId, Peer>,
    /// The rounds that can still be answered, and when they were sent.
    rounds: VecDeque<(u64, Instant)>,
    pub(super) distances: Distances,
    released: Ballot,
    view: View,
}

impl FailureDetector {
    pub(super) fn new(node: NodeId, membership: &Membership, patience: Span) -> Self {
        let peers = membership.others(node).iter().map(|&other| (other, Peer::default())).collect();
        let view = membership.view();
        let (rounds, released) = (VecDeque::new(), Ballot::ZERO);
        Self { node, patience, peers, rounds, distances: Distances::default(), released, view }
    }

    /// Switches to a new membership. What is known of the remaining peers is kept, but a master of
    /// an older view no longer counts (M4).
    pub(super) fn enter(&mut self, membership: &Membership) {
        self.peers.retain(|&node, _| membership.is_member(node));
        for &other in membership.others(self.node).iter() {
            self.peers.entry(other).or_default();
        }
        self.distances.enter(membership);
        self.view = membership.view();
    }

    pub(super) const fn set_patience(&mut self, patience: Span) {
        self.patience = patience;
    }

    fn counts(&self, ballot: Ballot) -> bool {
        ballot > self.released && ballot.view >= self.view
    }

    pub(super) fn note_round(&mut self, number: u64, sent: Instant) {
        // One older round stays, to show how long this node has been asking.
        let kept = ROUND_TRIP_MAX.max(self.patience);
        while self.rounds.get(1).is_some_and(|(_, at)| sent.since(*at) > kept) {
            self.rounds.pop_front();
        }
        self.rounds.push_back((number, sent));
    }

    /// Records a round trip, which proves the connection as of the time when the round was sent.
    pub(super) fn note_ack(&mut self, now: Instant, from: NodeId, number: u64) {
        let sent = self.rounds.iter().rfind(|(round, _)| *round == number).map(|&(_, sent)| sent);
        if let (Some(peer), Some(sent)) = (self.peers.get_mut(&from), sent) {
            peer.answered = peer.answered.max(Some(sent));
            self.distances.note(from, now.since(sent).min(ROUND_TRIP_MAX));
        }
    }

    pub(super) fn note_silent(&mut self, from: NodeId, silent: bool) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.silent = silent;
        }
    }

    /// Whether the last reply of `node` showed that it can promise a ballot.
    pub(super) fn may_promise(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| !peer.silent)
    }

    pub(super) fn note_heard(&mut self, now: Instant, from: NodeId, standing: Standing) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.heard = Some((now, standing));
        }
    }

    pub(super) fn note_support(&mut self, from: NodeId, support: Support) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.support = support;
        }
    }

    /// What each peer supports; `None` for one that has not been heard recently.
    pub(super) fn supports(&self, now: Instant) -> impl Iterator<Item = Option<Support>> {
        self.peers.values().map(move |peer| {
            let is_heard = peer.heard.is_some_and(|(at, _)| now.since(at) < self.patience);
            is_heard.then_some(peer.support)
        })
    }

    /// Treats `node` as down before the timeout, although a closed connection is no proof.
    pub(super) fn note_down(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(&node) {
            *peer = Peer::default();
        }
        // Its followers have probably lost it too, so they are no relays.
        for peer in self.peers.values_mut() {
            if let Some((_, Standing::Follower { ballot, barrier })) = &mut peer.heard {
                *barrier = barrier.filter(|_| ballot.node != node);
            }
        }
    }

    /// Records that the master of `ballot` has given up. Heartbeats that still name it are stale.
    pub(super) fn note_released(&mut self, ballot: Ballot) {
        self.released = self.released.max(ballot);
    }

    /// The ballot and barrier of the highest master that claims to have a quorum.
    pub(super) fn master(&self, now: Instant) -> Option<(Ballot, Slot)> {
        self.heard(now)
            .filter_map(|(_, standing)| match standing {
                Standing::Master { ballot, barrier } => Some((ballot, barrier)),
                Standing::Follower { .. } | Standing::NoMaster => None,
            })
            .filter(|(ballot, _)| self.counts(*ballot))
            .max()
    }

    /// The highest master that is reachable through a relay. A node that needs a relay itself does
    /// not offer to be one, so messages cannot loop.
    pub(super) fn relay(&self, now: Instant) -> Option<Mastership> {
        let heard = self.master(now).map(|(ballot, _)| ballot);
        let relays = self.peers.iter().filter_map(|(&via, peer)| {
            let (heard_at, standing) = peer.heard?;
            let Standing::Follower { ballot, barrier: Some(barrier) } = standing else {
                return None;
            };
            // All nodes lose a dead master at the same time, so their earlier reports are stale.
            let last = self.peers.get(&ballot.node)?.heard;
            let missed = last.map_or(heard_at, |(at, _)| at.after(self.patience));
            let is_current = heard == Some(ballot) || heard_at >= missed;
            let is_open = now.since(heard_at) < self.patience && self.reaches(now, via);
            let counts = is_current && is_open && self.counts(ballot) && !mutant!(NoDetour);
            counts.then_some(Mastership { ballot, barrier, via })
        });
        relays.max_by_key(|relay| relay.ballot)
    }

    /// Whether any peer that was heard recently is a master with a quorum, or sees one.
    pub(super) fn any_sees_master(&self, now: Instant) -> bool {
        self.heard(now).any(|(_, standing)| match standing {
            Standing::Master { ballot, .. } | Standing::Follower { ballot, .. } => {
                self.counts(ballot)
            }
            Standing::NoMaster => false,
        })
    }

    /// Whether the near nodes, including this one, are enough for an election.
    pub(super) fn is_quorum_connected(&self, now: Instant, membership: &Membership) -> bool {
        membership.is_election_quorum(|node| self.is_near(now, node))
    }

    /// Whether a round trip with `node` has succeeded recently. The time that a reply needs for the
    /// distance does not count. This node reaches itself.
    pub(super) fn reaches(&self, now: Instant, node: NodeId) -> bool {
        let answered = self.peers.get(&node).and_then(|peer| peer.answered);
        let is_recent = |at| now.since(at) < self.patience.plus(self.distances.to(node));
        node == self.node || answered.is_some_and(is_recent)
    }

    /// Whether `node` is reachable, and its grants would arrive before the lease has run out.
    pub(super) fn is_near(&self, now: Instant, node: NodeId) -> bool {
        self.reaches(now, node) && self.distances.to(node) < self.patience
    }

    /// The longest round trip to a near elector, which bounds each step of an election.
    pub(super) fn electoral_round_trip(&self, now: Instant, membership: &Membership) -> Span {
        let near = membership.electors().iter().filter(|&&node| self.is_near(now, node));
        near.map(|&node| self.distances.to(node)).max().unwrap_or(Span::ZERO)
    }

    pub(super) fn connected(&self, now: Instant) -> impl Iterator<Item = NodeId> + '_ {
        self.peers.keys().copied().filter(move |&node| self.reaches(now, node))
    }

    /// Whether `node` has answered no heartbeat for the whole timeout. It may still be heard, but
    /// it does not hear this node. False until this node has sent heartbeats for that long.
    pub(super) fn is_deaf(&self, now: Instant, node: NodeId) -> bool {
        let asked = self.rounds.front().is_some_and(|(_, sent)| now.since(*sent) >= self.patience);
        asked && !self.reaches(now, node)
    }

    /// Whether any heartbeat of `node` has arrived recently.
    pub(super) fn hears(&self, now: Instant, node: NodeId) -> bool {
        self.heard(now).any(|(heard, _)| heard == node)
    }

    fn heard(&self, now: Instant) -> impl Iterator<Item = (NodeId, Standing)> + '_ {
        self.peers.iter().filter_map(move |(&node, peer)| {
            let (at, standing) = peer.heard?;
            (now.since(at) < self.patience).then_some((node, standing))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Span = Span::from_millis(400);

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn ballot(round: u64, number: u16) -> Ballot {
        Ballot { view: View::new(1), round, node: node(number) }
    }

    fn master(round: u64, number: u16) -> Standing {
        Standing::Master { ballot: ballot(round, number), barrier: Slot::FIRST }
    }

    fn follower(round: u64, number: u16) -> Standing {
        Standing::Follower { ballot: ballot(round, number), barrier: Some(Slot::FIRST) }
    }

    fn five() -> (Membership, FailureDetector) {
        let membership = Membership::new(View::new(1), (1..=5).map(NodeId::new));
        let detector = FailureDetector::new(node(1), &membership, PATIENCE);
        (membership, detector)
    }

    #[test]
    fn only_round_trips_connect_and_they_age_from_the_sending() {
        let (membership, mut seen) = five();
        seen.note_heard(at(0), node(2), Standing::NoMaster);
        seen.note_heard(at(0), node(3), Standing::NoMaster);
        assert!(!seen.is_quorum_connected(at(0), &membership));
        seen.note_round(7, at(0));
        seen.note_ack(at(0), node(2), 7);
        assert!(!seen.is_quorum_connected(at(1), &membership));
        seen.note_ack(at(0), node(3), 7);
        assert!(seen.is_quorum_connected(at(399), &membership));
        assert!(!seen.is_quorum_connected(at(400), &membership));
    }

    #[test]
    fn a_node_that_never_answers_is_deaf() {
        let (_, mut seen) = five();
        assert!(!seen.is_deaf(at(0), node(2)));
        seen.note_round(7, at(0));
        seen.note_round(8, at(100));
        seen.note_heard(at(399), node(2), master(4, 2));
        assert!(!seen.is_deaf(at(399), node(2)));
        assert!(seen.is_deaf(at(400), node(2)));
        seen.note_ack(at(100), node(2), 8);
        assert!(!seen.is_deaf(at(499), node(2)));
        assert!(seen.is_deaf(at(500), node(2)));
        assert!(!seen.is_deaf(at(500), node(1)), "a node hears itself");
    }

    #[test]
    fn an_answer_to_an_unknown_round_or_of_a_stranger_says_nothing() {
        let (_, mut seen) = five();
        seen.note_round(7, at(0));
        seen.note_ack(at(0), node(2), 6);
        seen.note_ack(at(0), node(9), 7);
        assert_eq!(seen.connected(at(0)).count(), 0);
    }

    #[test]
    fn the_highest_master_heard_lately_is_the_master() {
        let (_, mut seen) = five();
        seen.note_heard(at(0), node(2), master(4, 2));
        seen.note_heard(at(100), node(3), master(3, 3));
        assert_eq!(seen.master(at(399)), Some((ballot(4, 2), Slot::FIRST)));
        assert_eq!(seen.master(at(400)), Some((ballot(3, 3), Slot::FIRST)));
        assert_eq!(seen.master(at(500)), None);
    }

    #[test]
    fn a_follower_sees_a_master_but_is_none() {
        let (_, mut seen) = five();
        seen.note_heard(at(0), node(2), follower(4, 3));
        assert_eq!(seen.master(at(0)), None);
        assert!(seen.any_sees_master(at(399)));
        assert!(!seen.any_sees_master(at(400)));
    }

    #[test]
    fn a_released_ballot_counts_as_no_master() {
        let (_, mut seen) = five();
        seen.note_heard(at(0), node(2), master(4, 2));
        seen.note_heard(at(0), node(3), follower(4, 2));
        seen.note_released(ballot(4, 2));
        assert_eq!(seen.master(at(0)), None);
        assert!(!seen.any_sees_master(at(0)));
        seen.note_heard(at(1), node(3), follower(5, 2));
        assert!(seen.any_sees_master(at(1)));
    }

    #[test]
    fn a_closed_connection_ends_what_is_known_of_a_node() {
        let (_, mut seen) = five();
        seen.note_round(1, at(0));
        seen.note_ack(at(0), node(2), 1);
        seen.note_heard(at(0), node(2), master(4, 2));
        seen.note_down(node(2));
        assert_eq!(seen.connected(at(0)).count(), 0);
        assert_eq!(seen.master(at(0)), None);
    }

    #[test]
    fn a_far_node_is_reached_without_gaps_but_is_no_part_of_an_election() {
        let (membership, mut seen) = five();
        for round in 0..200 {
            let now = at(10 * round);
            seen.note_round(round, now);
            let Some(answered) = round.checked_sub(90) else { continue };
            seen.note_ack(now, node(2), answered);
            seen.note_ack(now, node(3), round - 25);
            assert_eq!(seen.connected(now.after(Span::from_millis(399))).count(), 2);
            assert!(!seen.is_quorum_connected(now, &membership));
            assert_eq!(seen.electoral_round_trip(now, &membership), Span::from_millis(250));
        }
        assert_eq!(seen.distances.to(node(2)), Span::from_millis(900));
        assert_eq!(seen.connected(at(2390)).count(), 0, "silence is noticed as soon as on a LAN");
    }
}
