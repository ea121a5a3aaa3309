//! What this node knows of its cluster, gathered for `status`, `INFO` and the status page.

use std::collections::BTreeMap;

use warlock_paxos::{
    Ballot, Fault, FeatureVersion, Heartbeat, Instant, Membership, NodeId, Seat, Shortage, Slot,
    Span, Support,
};

use crate::api::status::{NodeStatus, Role, State, Status, Trouble};

/// A node with more slots to catch up than this shows as recovering.
const LAG_MAX: u64 = 10_000;

/// The same for one that has not yet made up for the time when it was away.
const MISSED_MAX: u64 = 100;

/// A refusal says why a member is not there for so long: whoever is refused comes again sooner.
const REFUSAL_COUNTS: Span = Span::from_millis(5000);

/// A wall clock that is so far from the date of the log is reported.
const CLOCK_ERROR_MS: u64 = 1000;

/// A command that takes longer is reported: clients notice.
const WORK_PATIENCE: Span = Span::from_millis(1000);

/// So long it must be: what a node hears after a pause was said before.
const CLOCK_PATIENCE: Span = Span::from_millis(2000);

/// What a peer said of itself when it connected.
#[derive(Clone, Debug, Default)]
pub struct PeerFacts {
    /// What keeps its data.
    pub backend: String,
    /// Version of its `warlockd`.
    pub version: String,
    /// Where its clients connect.
    pub client_addr: String,
}

impl PeerFacts {
    const UNKNOWN: Self =
        Self { backend: String::new(), version: String::new(), client_addr: String::new() };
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
    /// How far its wall clock is ahead of the date of the log.
    clock_ahead_ms: Option<i64>,
    /// Since when that is too far.
    clock_off_since: Option<Instant>,
    /// That was reported.
    clock_is_off: bool,
}

/// What a node without a membership waits for, if it neither founds nor joins a cluster.
const NO_CLUSTER: &str =
    "this node belongs to no cluster yet: have it join one with warlock-admin join HOST:PORT";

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
    lease_end: Option<Instant>,
    patience: Span,
    /// Since when this node executes what it executes, if that may take long.
    at_work: Option<Instant>,
    /// Why this node takes part in nothing, if it does not.
    misfit: Option<String>,
    /// What keeps the voters from electing a master although enough of them are there, or the
    /// cluster from being founded, or this node from joining it.
    hindrance: Option<String>,
}

impl Overview {
    /// The cluster `cluster` before anything was heard of its members; `addresses` are those for
    /// peers that the settings name. `own` says what this node, `local`, is; silence of `patience`
    /// makes a member down.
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
            lease_end: None,
            patience,
            at_work: None,
            misfit: None,
            hindrance: None,
        };
        overview.enter(membership);
        overview
    }

    /// The name of the cluster.
    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Goes on with the nodes of a new membership; keeps what is known of those that stay.
    pub(crate) fn enter(&mut self, membership: &Membership) {
        if self.voters() == 0 {
            self.hindrance = None;
        }
        let mut before = std::mem::take(&mut self.members);
        for entry in membership.members() {
            let mut member = before.remove(&entry.node).unwrap_or_else(|| Member {
                seat: entry.seat,
                peer_addr: self.addresses.get(&entry.node).cloned().unwrap_or_default(),
                facts: if entry.node == self.local { self.own.clone() } else { PeerFacts::UNKNOWN },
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
                clock_ahead_ms: None,
                clock_off_since: None,
                clock_is_off: false,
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

    /// Takes note of what is wrong with a node that answers.
    pub(crate) fn note_fault(&mut self, node: NodeId, fault: Option<(Fault, Instant)>) {
        if let Some(member) = self.members.get_mut(&node) {
            member.fault = fault;
        }
    }

    /// What is wrong with a node, whether it answers or not.
    pub(crate) fn trouble(&self, now: Instant, node: NodeId) -> Option<Trouble> {
        let member = self.members.get(&node)?;
        let lasts = |since: Instant| Some(now.since(since).millis());
        if !self.answers(now, node) {
            let refusal = member.refusal.as_ref();
            let refusal = refusal.filter(|(_, at)| now.since(*at) < REFUSAL_COUNTS);
            let reason = match (refusal, member.heard) {
                (Some((reason, _)), _) => reason.clone(),
                (None, Some(_)) => "it does not answer".to_owned(),
                // It runs, or it would not have let this node in.
                (None, None)
                    if member.connected.is_some_and(|at| now.since(at) >= self.patience) =>
                {
                    let own = self.peer_addr(self.local);
                    format!(
                        "it lets this node in and says nothing: its disk hangs, or it does not \
                         reach this node at {own}, where the cluster knows it"
                    )
                }
                (None, None) => "it was not heard since this node started".to_owned(),
            };
            let (is_refused, lasts_ms) = (refusal.is_some(), member.heard.and_then(lasts));
            return Some(Trouble { reason, is_refused, lasts_ms });
        }
        let at_work =
            self.at_work.filter(|at| node == self.local && now.since(*at) > WORK_PATIENCE);
        if at_work.is_some() {
            let what = match member.facts.backend.starts_with("redis") {
                true => "its side server is stopped, or executes a long command",
                false => "it executes a long command",
            };
            let reason = format!("{what}, and what comes behind it waits");
            return Some(Trouble { reason, is_refused: false, lasts_ms: at_work.and_then(lasts) });
        }
        let (fault, since) = member.fault?;
        let is_full = fault == Fault::Disk && member.shortage == Some(Shortage::Disk);
        let reason = if is_full { "its disk is full".to_owned() } else { fault.to_string() };
        Some(Trouble { reason, is_refused: false, lasts_ms: lasts(since) })
    }

    /// Why a node does not count for what is to be decided, if it does not.
    fn absence(&self, now: Instant, node: NodeId) -> Option<String> {
        let member = self.members.get(&node);
        let is_forgetful = |at: Instant| now.since(at) < REFUSAL_COUNTS;
        if member.and_then(|member| member.state_lost).is_some_and(is_forgetful) {
            return Some("it lost what it had promised and does not vote yet".to_owned());
        }
        let fault = member.and_then(|member| member.fault);
        let counts = self.answers(now, node) && fault.is_none_or(|(fault, _)| !fault.is_absence());
        self.trouble(now, node).filter(|_| !counts).map(|trouble| trouble.reason)
    }

    /// Those who elect masters and do not answer now, each with the reason.
    pub(crate) fn absent(&self, now: Instant) -> String {
        let absent = |&node: &NodeId| Some(format!("{node} ({})", self.absence(now, node)?));
        self.membership.electors().iter().filter_map(absent).collect::<Vec<_>>().join(", ")
    }

    /// Why there is no master; `None` if there is one.
    pub(crate) fn vacancy(&self, now: Instant) -> Option<String> {
        if self.master.is_some() {
            return None;
        }
        let voters = self.membership.voters();
        if voters.is_empty() {
            return Some(self.hindrance.clone().unwrap_or_else(|| NO_CLUSTER.to_owned()));
        }
        if self.membership.is_election_quorum(|node| self.absence(now, node).is_none()) {
            let hindrance = self.hindrance.as_deref().unwrap_or("electing one");
            return Some(format!("no master: {hindrance}"));
        }
        let absent = self.absent(now);
        if self.membership.is_transitional() {
            return Some(format!(
                "no master: the voters change, and a majority of the old ones and one of the new \
                 ones are needed, waiting for {absent}"
            ));
        }
        let (needed, all) = (self.membership.quorum(), voters.len());
        Some(format!("no master: {needed} of {all} voters are needed, waiting for {absent}"))
    }

    /// Why this node cannot serve linearizable requests, if it cannot.
    fn unready(&self, now: Instant) -> Option<String> {
        let own = || {
            let trouble = self.trouble(now, self.local)?;
            Some(format!("something is wrong with this node: {trouble}"))
        };
        self.misfit.clone().or_else(|| self.vacancy(now)).or_else(own)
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

    pub(crate) fn note_master(&mut self, master: Option<Ballot>) {
        self.master = master;
        if master.is_some() {
            self.hindrance = None;
        }
    }

    pub(crate) fn note_hindrance(&mut self, reason: Option<String>) {
        self.hindrance = reason;
    }

    /// There is no connection with whoever is at the address of a member.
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

    /// Whether this node takes part in nothing.
    pub(crate) const fn is_misfit(&self) -> bool {
        self.misfit.is_some()
    }

    pub(crate) fn note_misfit(&mut self, reason: Option<String>) {
        self.misfit = reason;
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

    /// Takes note of the feature versions that this node supports.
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

    /// Records what the wall clock of a node shows when the log has the date `date`; both in
    /// microseconds since the Unix epoch. Says if it is far from it now, or is no longer.
    pub(crate) fn note_wall_clock(
        &mut self,
        now: Instant,
        node: NodeId,
        wall: u64,
        date: u64,
    ) -> Option<bool> {
        let member = self.members.get_mut(&node)?;
        let ahead_ms = wall.wrapping_sub(date).cast_signed() / 1000;
        member.clock_ahead_ms = Some(ahead_ms);
        let bound = if member.clock_is_off { CLOCK_ERROR_MS / 2 } else { CLOCK_ERROR_MS };
        let is_far = ahead_ms.unsigned_abs() >= bound;
        let since = is_far.then(|| member.clock_off_since.unwrap_or(now));
        member.clock_off_since = since;
        let lasts = |since: Instant| member.clock_is_off || now.since(since) >= CLOCK_PATIENCE;
        let is_off = since.is_some_and(lasts);
        let changes = std::mem::replace(&mut member.clock_is_off, is_off) != is_off;
        changes.then_some(is_off)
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

    /// The first slot that a node needs from the log, of those that answer and are not so far
    /// behind that they need a snapshot anyway: at or above `start`.
    pub(crate) fn lowest_needed(&self, now: Instant, start: Slot) -> Option<Slot> {
        let others = self.members.iter().filter(|(node, _)| **node != self.local);
        let answering = others.filter(|(_, member)| self.is_up(now, member));
        answering.map(|(_, member)| member.applied).filter(|applied| *applied >= start).min()
    }

    fn is_up(&self, now: Instant, member: &Member) -> bool {
        let fresh = member.heard.is_some_and(|at| now.since(at) < self.patience);
        member.connected.is_some() && fresh
    }

    /// All of it, with `applied` as the first slot that this node has not applied.
    #[must_use]
    pub fn status(&self, now: Instant, applied: Slot) -> Status {
        let master = self.master.map(|ballot| ballot.node);
        let master_applied = match master {
            Some(node) if node == self.local => applied,
            Some(node) => self.members.get(&node).map_or(applied, |member| member.applied),
            None => applied,
        };
        let nodes = self
            .members
            .iter()
            .map(|(&node, member)| {
                let own = node == self.local;
                let applied = if own { applied } else { member.applied };
                let lag = master_applied.distance_from(applied);
                NodeStatus {
                    id: node.number(),
                    addr: member.facts.client_addr.clone(),
                    peer: member.peer_addr.clone(),
                    role: role(member.seat, master == Some(node)),
                    state: self.state(now, node, applied, lag),
                    trouble: self.trouble(now, node),
                    applied: applied.position() - 1,
                    lag,
                    clock_ahead_ms: member.clock_ahead_ms,
                    lease_ms_left: self.lease_left(now, own && master == Some(node)),
                    snapshot: None,
                    disk_full: member.shortage == Some(Shortage::Disk),
                    memory_full: member.shortage == Some(Shortage::Memory),
                    feature_version_max: self.support(node).map(|it| it.newest.number()),
                    upgrade_manual: self.support(node).is_some_and(|it| it.is_manual),
                    backend: member.facts.backend.clone(),
                    version: member.facts.version.clone(),
                }
            })
            .collect();
        Status {
            cluster: self.cluster.clone(),
            view: self.membership.view().number(),
            master: master.map(NodeId::number),
            unready: self.unready(now).or_else(|| {
                let lag = master_applied.distance_from(applied);
                let reason = || format!("this node catches up: it lacks {lag} slots");
                self.has_missed(self.local, applied, lag).then(reason)
            }),
            feature_version: FeatureVersion::FIRST.number(),
            nodes,
            local: self.local.number(),
            ballot: self.master.map(|ballot| ballot.to_string()).unwrap_or_default(),
            at: now,
        }
    }

    /// Whether a node that has come to `applied`, `lag` slots behind the master, still lacks what
    /// was decided without it. To lag under load is another thing.
    fn has_missed(&self, node: NodeId, applied: Slot, lag: u64) -> bool {
        let goal = self.members.get(&node).and_then(|member| member.goal);
        goal.is_some_and(|goal| goal.distance_from(applied).min(lag) > MISSED_MAX)
    }

    fn state(&self, now: Instant, node: NodeId, applied: Slot, lag: u64) -> State {
        let fault = self.members.get(&node).and_then(|member| member.fault);
        match fault {
            _ if !self.answers(now, node) => State::Down,
            Some((Fault::Behind, _)) => State::Recovering,
            Some(_) => State::Faulty,
            None if lag > LAG_MAX || self.has_missed(node, applied, lag) => State::Recovering,
            None => State::Up,
        }
    }

    fn lease_left(&self, now: Instant, own_mastership: bool) -> Option<u64> {
        self.lease_end.filter(|_| own_mastership).map(|end| end.since(now).millis())
    }
}

const fn role(seat: Seat, master: bool) -> Role {
    match (master, seat) {
        (true, _) => Role::Master,
        (false, Seat::Observer) => Role::Observer,
        (false, Seat::Voter | Seat::Leaving) => Role::Follower,
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::View;

    use super::*;

    const PATIENCE: Span = Span::from_millis(1000);

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    /// Node 1 of three, which has heard the others at the instant 0.
    fn overview() -> Overview {
        let membership = Membership::new(View::new(1), (1..=3).map(node));
        let own = PeerFacts::UNKNOWN;
        let (name, addresses) = ("test".to_owned(), BTreeMap::new());
        let mut overview = Overview::new(node(1), name, &membership, addresses, own, PATIENCE);
        for peer in [2, 3].map(node) {
            overview.note_peer(at(0), peer, Some(PeerFacts::UNKNOWN));
            overview.members.get_mut(&peer).unwrap().heard = Some(at(0));
        }
        overview
    }

    fn unready(overview: &Overview, now: Instant) -> Option<String> {
        overview.status(now, Slot::FIRST).unready
    }

    #[test]
    fn a_node_that_was_away_recovers_until_it_has_what_it_missed() {
        let beat = |slot| Heartbeat { applied: Slot::new(slot), ..Heartbeat::first(View::new(1)) };
        let (mut own, mut master) = (overview(), overview());
        own.note_master(Some(Ballot { view: View::new(1), round: 1, node: node(2) }));
        own.note_heartbeat(at(0), node(2), &beat(500), Slot::FIRST);
        assert_eq!(unready(&own, at(0)).unwrap(), "this node catches up: it lacks 499 slots");
        own.note_heartbeat(at(0), node(2), &beat(900), Slot::new(500));
        assert_eq!(own.status(at(0), Slot::new(500)).unready, None, "it merely lags");
        master.note_master(Some(Ballot { view: View::new(1), round: 1, node: node(1) }));
        for (other, applied, state) in [(1, 500, State::Recovering), (500, 900, State::Up)] {
            master.note_heartbeat(at(0), node(2), &beat(other), Slot::new(applied));
            assert_eq!(master.status(at(0), Slot::new(applied)).nodes[1].state, state);
        }
    }

    #[test]
    fn a_node_without_a_master_says_for_whom_it_waits() {
        let mut overview = overview();
        assert_eq!(unready(&overview, at(0)).unwrap(), "no master: electing one");
        overview.note_fault(node(3), Some((Fault::Disk, at(0))));
        assert_eq!(unready(&overview, at(0)).unwrap(), "no master: electing one");
        overview.note_peer(at(0), node(2), None);
        let waits = "no master: 2 of 3 voters are needed, waiting for n2 (it does not answer), n3 \
                     (its disk does not confirm writes in time)";
        assert_eq!(unready(&overview, at(0)).unwrap(), waits);
        overview.members.get_mut(&node(3)).unwrap().shortage = Some(Shortage::Disk);
        assert!(unready(&overview, at(0)).unwrap().ends_with("n3 (its disk is full)"));
        overview.note_master(Some(Ballot { view: View::new(1), round: 1, node: node(2) }));
        assert_eq!(unready(&overview, at(0)), None);
        overview.note_misfit(Some("a copy".to_owned()));
        assert_eq!(unready(&overview, at(0)).unwrap(), "a copy");
    }

    #[test]
    fn who_is_refused_is_not_said_to_be_silent() {
        let mut overview = overview();
        let reason = |overview: &Overview, now| overview.trouble(now, node(2)).unwrap().reason;
        overview.note_peer(at(0), node(2), None);
        overview.note_refusal(at(2000), node(2), "a copy".to_owned());
        assert_eq!(reason(&overview, at(2000)), "a copy");
        assert_eq!(reason(&overview, at(60_000)), "it does not answer", "it is gone since");
        overview.note_refusal(at(60_000), node(2), "a copy".to_owned());
        overview.note_peer(at(0), node(2), Some(PeerFacts::UNKNOWN));
        overview.note_peer(at(0), node(2), None);
        assert_eq!(reason(&overview, at(60_000)), "it does not answer");
    }

    #[test]
    fn who_lets_in_and_is_never_heard_knows_another_address() {
        let mut overview = overview();
        overview.members.get_mut(&node(1)).unwrap().peer_addr = "host-1:1".to_owned();
        overview.members.get_mut(&node(2)).unwrap().heard = None;
        let reason = |now| overview.trouble(now, node(2)).unwrap().reason;
        assert_eq!(reason(at(10)), "it was not heard since this node started", "it needs a moment");
        let moved = "it lets this node in and says nothing: its disk hangs, or it does not reach \
                     this node at host-1:1, where the cluster knows it";
        assert_eq!(reason(at(1000)), moved);
    }

    #[test]
    fn a_clock_is_reported_when_it_stays_wrong() {
        let (mut overview, date) = (overview(), 1_800_000_000_000_000);
        let mut shows = |after, wall| overview.note_wall_clock(at(after), node(2), wall, date);
        // What was said before a pause of this node is heard in one go, then comes what is new.
        for old in 0..9 {
            assert_eq!(shows(5000 + old, date - 5_000_000), None);
        }
        assert_eq!(shows(5010, date), None);
        assert_eq!(shows(7000, date + 3_000_000), None);
        assert_eq!(shows(9000, date + 3_000_000), Some(true));
        assert_eq!(shows(9100, date + 3_000_000), None, "it was said");
        assert_eq!(shows(9200, date), Some(false));
    }
}
