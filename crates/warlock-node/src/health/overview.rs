//! Collects what this node knows about the members of its cluster and their health.

mod lease;
mod placement;
mod report;

use std::collections::BTreeMap;

use warlock_paxos::{
    Ballot, Fault, Heartbeat, Instant, Membership, NodeId, RoundTrips, Seat, Shortage, Slot, Span,
    Support, Timing,
};

use self::placement::Placements;
use crate::health::clocks::ClockError;
use crate::health::lease::LeaseWatch;

/// What a peer reported about itself in the handshake.
#[derive(Clone, Debug, Default)]
pub struct PeerFacts {
    /// What keeps its data.
    pub backend: String,
    /// Version of its `warlockd`.
    pub version: String,
    /// Where its clients connect.
    pub client_addr: String,
    /// Whether the connections to it use TLS.
    pub is_encrypted: bool,
    /// It has said that it has no `tls.cert_file`.
    pub lacks_certificate: bool,
}

#[derive(Clone, Debug)]
struct Member {
    seat: Seat,
    peer_addr: String,
    facts: PeerFacts,
    /// Since when messages can be sent to it.
    connected: Option<Instant>,
    heard: Option<Instant>,
    /// Why there is no connection with whoever is at its address, and when that was found.
    refusal: Option<(String, Instant)>,
    /// When it last said that it lost what it had promised.
    state_lost: Option<Instant>,
    applied: Slot,
    recorded: Slot,
    /// How far others were when it was first heard on this connection, or last met one.
    goal: Option<Slot>,
    /// What is wrong with it though it answers, and since when.
    fault: Option<(Fault, Instant)>,
    shortage: Option<Shortage>,
    /// What it said last about feature versions; `None` until it is heard.
    support: Option<Support>,
    clock: ClockError,
    /// The length of the lease that it wishes, as it said last.
    wished: Option<Span>,
    /// It has just restarted, and promises nothing yet (L2).
    is_silent: bool,
}

/// The cluster as one node sees it.
#[derive(Debug)]
pub struct Overview {
    local: NodeId,
    cluster: String,
    own: PeerFacts,
    own_support: Option<Support>,
    /// Where members are whose address the membership does not name.
    addresses: BTreeMap<NodeId, String>,
    membership: Membership,
    members: BTreeMap<NodeId, Member>,
    master: Option<Ballot>,
    lease: LeaseWatch,
    lease_end: Option<Instant>,
    placements: Placements,
    patience: Span,
    round_trips: RoundTrips,
    /// Since when this node executes what it executes, if that may take long.
    at_work: Option<Instant>,
    /// Why this node is excluded from its cluster, if it is.
    exclusion: Option<String>,
    /// What prevents an election although enough voters are up, or the bootstrap, or joining.
    obstacle: Option<String>,
    /// This node is to become a voter, and is none yet.
    is_joining: bool,
    /// The last logged reason why there is no master, and when it was logged. Before the first
    /// line, an empty reason and the time when the master was lost.
    vacancy_logged: Option<(Option<report::Vacancy>, Instant)>,
}

impl Overview {
    /// A cluster whose members were not heard yet. `addresses` are the peer addresses from the
    /// settings, and `own` describes the node `local`. A member silent for `patience` is down.
    #[must_use]
    pub fn new(
        local: NodeId,
        cluster: String,
        membership: &Membership,
        addresses: BTreeMap<NodeId, String>,
        own: PeerFacts,
        patience: Span,
    ) -> Self {
        let mut overview = Self {
            local,
            cluster,
            own,
            own_support: None,
            addresses,
            membership: Membership::unknown(),
            members: BTreeMap::new(),
            master: None,
            lease: LeaseWatch::new(local, Timing::DEFAULT),
            lease_end: None,
            placements: Placements::default(),
            patience,
            round_trips: RoundTrips::NONE,
            at_work: None,
            exclusion: None,
            obstacle: None,
            is_joining: false,
            vacancy_logged: None,
        };
        overview.enter(membership);
        overview
    }

    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Goes on with the nodes of a new membership; keeps what is known of those that stay.
    pub(crate) fn enter(&mut self, membership: &Membership) {
        if self.voters() == 0 {
            self.obstacle = None;
        }
        let mut before = std::mem::take(&mut self.members);
        for entry in membership.members() {
            let own = (entry.node == self.local).then_some(&self.own);
            let mut member = before.remove(&entry.node).unwrap_or_else(|| Member {
                seat: entry.seat,
                peer_addr: self.addresses.get(&entry.node).cloned().unwrap_or_default(),
                facts: own.cloned().unwrap_or_default(),
                connected: None,
                heard: None,
                refusal: None,
                state_lost: None,
                applied: Slot::FIRST,
                recorded: Slot::FIRST,
                goal: None,
                fault: None,
                shortage: None,
                support: None,
                clock: ClockError::default(),
                wished: None,
                is_silent: false,
            });
            member.seat = entry.seat;
            if !entry.address.is_empty() {
                member.peer_addr.clone_from(&entry.address);
            }
            self.members.insert(entry.node, member);
        }
        self.membership = membership.clone();
    }

    pub(crate) const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Whether the node is this one, or answers.
    pub(crate) fn answers(&self, now: Instant, node: NodeId) -> bool {
        let member = self.members.get(&node);
        node == self.local || member.is_some_and(|member| self.is_up(now, member))
    }

    /// How long a member may be silent before it counts as down.
    pub(crate) const fn down_after(&self) -> Span {
        self.patience
    }

    /// Records and logs the fault of a reachable node, or its end.
    pub(crate) fn note_fault(
        &mut self,
        now: Instant,
        node: NodeId,
        fault: Option<(Fault, Instant)>,
    ) {
        match fault {
            Some((fault, since)) => {
                let seconds = now.since(since).millis() / 1000;
                tracing::warn!(%node, seconds, "answers, but {fault}");
            }
            None => tracing::info!(%node, "is healthy again"),
        }
        if let Some(member) = self.members.get_mut(&node) {
            member.fault = fault;
        }
    }

    /// Every slot below is on record as decided there, as the node said since it is connected.
    pub(crate) fn recorded(&self, node: NodeId) -> Slot {
        self.members.get(&node).map_or(Slot::FIRST, |member| member.recorded)
    }

    /// Where the node's clients connect; empty if that is unknown.
    pub(crate) fn client_addr(&self, node: NodeId) -> &str {
        self.members.get(&node).map_or("", |member| &member.facts.client_addr)
    }

    /// Where the node listens for peers; empty if that is unknown.
    pub(crate) fn peer_addr(&self, node: NodeId) -> &str {
        self.members.get(&node).map_or("", |member| &member.peer_addr)
    }

    pub(crate) fn voters(&self) -> usize {
        self.membership.voters().len()
    }

    pub(crate) const fn master(&self) -> Option<Ballot> {
        self.master
    }

    pub(crate) const fn local(&self) -> NodeId {
        self.local
    }

    pub(crate) fn is_master(&self) -> bool {
        self.master.is_some_and(|ballot| ballot.node == self.local)
    }

    pub(crate) const fn note_joining(&mut self, is_joining: bool) {
        self.is_joining = is_joining;
    }

    pub(crate) fn note_master(&mut self, master: Option<Ballot>) {
        self.master = master;
        if master.is_some() {
            self.obstacle = None;
        }
    }

    pub(crate) fn note_round_trips(&mut self, round_trips: RoundTrips) {
        self.round_trips = round_trips;
    }

    pub(crate) const fn round_trips(&self) -> &RoundTrips {
        &self.round_trips
    }

    /// The round trip to a peer that answers.
    pub(crate) fn round_trip(&self, now: Instant, node: NodeId) -> Option<Span> {
        self.round_trips.to(node).filter(|_| self.answers(now, node))
    }

    pub(crate) fn note_obstacle(&mut self, reason: Option<String>) {
        self.obstacle = reason;
    }

    /// Records why there is no connection with the process at a member's address.
    pub(crate) fn note_refusal(&mut self, now: Instant, node: NodeId, reason: String) {
        if let Some(member) = self.members.get_mut(&node) {
            member.refusal = Some((reason, now));
        }
    }

    pub(crate) fn note_state_lost(&mut self, now: Instant, node: NodeId) {
        if let Some(member) = self.members.get_mut(&node) {
            member.state_lost = Some(now);
        }
    }

    pub(crate) const fn is_excluded(&self) -> bool {
        self.exclusion.is_some()
    }

    pub(crate) fn note_exclusion(&mut self, reason: Option<String>) {
        self.exclusion = reason;
    }

    pub(crate) const fn note_work(&mut self, since: Option<Instant>) {
        self.at_work = since;
    }

    pub(crate) const fn note_lease(&mut self, end: Option<Instant>) {
        self.lease_end = end;
    }

    /// Records a heartbeat that comes when this node has `applied` every slot below.
    pub(crate) fn note_heartbeat(
        &mut self,
        now: Instant,
        from: NodeId,
        heartbeat: &Heartbeat,
        applied: Slot,
    ) {
        let Some(member) = self.members.get_mut(&from) else { return };
        member.heard = Some(now);
        member.applied = member.applied.max(heartbeat.applied);
        member.shortage = heartbeat.shortage;
        member.wished = heartbeat.lengths.map(|lengths| lengths.wished);
        member.support = Some(Support::of(heartbeat));
        if member.goal.is_none() {
            member.goal = Some(applied);
            if let Some(own) = self.members.get_mut(&self.local) {
                own.goal = own.goal.max(Some(heartbeat.applied));
            }
        }
    }

    pub(crate) fn note_recorded(&mut self, from: NodeId, recorded: Slot) {
        if let Some(member) = self.members.get_mut(&from) {
            member.recorded = member.recorded.max(recorded);
        }
    }

    pub(crate) const fn note_support(&mut self, support: Support) {
        self.own_support = Some(support);
    }

    /// The feature versions that a member supports, as far as is known.
    pub(crate) fn support(&self, node: NodeId) -> Option<Support> {
        if node == self.local { self.own_support } else { self.members.get(&node)?.support }
    }

    /// This node has too little of something, or not any more.
    pub(crate) fn note_shortage(&mut self, shortage: Option<Shortage>) {
        if let Some(own) = self.members.get_mut(&self.local) {
            own.shortage = shortage;
        }
    }

    /// Whether a write would need room on a disk or in memory that is nearly used up.
    pub(crate) fn lacks_room(&self, now: Instant) -> bool {
        let is_full =
            |node: NodeId| self.members.get(&node).is_some_and(|it| it.shortage.is_some());
        let has_room = |node: NodeId| self.answers(now, node) && !is_full(node);
        let voters = self.membership.voters();
        voters.iter().any(|&node| is_full(node)) && !self.membership.is_quorum(has_room)
    }

    /// Whether a voter has reported this shortage.
    pub(crate) fn lacks(&self, shortage: Shortage) -> bool {
        let voters = self.membership.voters();
        let mut members = voters.iter().filter_map(|node| self.members.get(node));
        members.any(|member| member.shortage == Some(shortage))
    }

    /// Records that the wall clock of a node shows `wall` at the cluster time `date`.
    pub(crate) fn note_wall_clock(&mut self, now: Instant, node: NodeId, wall: u64, date: u64) {
        if let Some(member) = self.members.get_mut(&node) {
            member.clock.note(now, node, wall, date);
        }
    }

    /// A connection came up with these facts, or went down.
    pub(crate) fn note_peer(&mut self, now: Instant, node: NodeId, facts: Option<PeerFacts>) {
        if let Some(member) = self.members.get_mut(&node) {
            member.connected = facts.is_some().then_some(now);
            if let Some(facts) = facts {
                member.facts = facts;
                member.refusal = None;
                // A node that lost its data starts again from the beginning.
                (member.applied, member.recorded, member.goal) = (Slot::FIRST, Slot::FIRST, None);
            }
        }
    }

    /// The connections to a peer were replaced by encrypted ones, without a gap.
    pub(crate) fn note_encrypted(&mut self, node: NodeId) {
        if let Some(member) = self.members.get_mut(&node) {
            member.facts.is_encrypted = true;
        }
    }

    /// The first slot that a reachable peer needs. Peers below `start` need a snapshot instead.
    pub(crate) fn lowest_needed(&self, now: Instant, start: Slot) -> Option<Slot> {
        let others = self.members.iter().filter(|(node, _)| **node != self.local);
        let answering = others.filter(|(_, member)| self.is_up(now, member));
        answering.map(|(_, member)| member.applied).filter(|applied| *applied >= start).min()
    }

    fn is_up(&self, now: Instant, member: &Member) -> bool {
        let fresh = member.heard.is_some_and(|at| now.since(at) < self.patience);
        member.connected.is_some() && fresh
    }
}
