//! Derives from the [`Overview`] what operators and clients are told: the status of each node, and
//! why this node is not ready.

use warlock_errors::texts::NO_MASTER;
use warlock_paxos::{Fault, FeatureVersion, Instant, NodeId, Seat, Shortage, Slot, Span};

use super::Overview;
use crate::health::remedies;
use crate::status::{NodeStatus, Role, State, Status, Trouble};

/// The reason why there is no master is logged after this long, and at most this often.
const VACANCY_PAUSE: Span = Span::from_millis(1000);

/// A node with more slots to catch up than this shows as recovering.
const LAG_MAX: u64 = 10_000;

/// The same for one that has not yet made up for the time when it was away.
const MISSED_MAX: u64 = 100;

/// How long a refusal explains a member's absence. A refused node retries sooner.
const REFUSAL_COUNTS: Span = Span::from_millis(5000);

/// A command that takes longer is reported: clients notice.
const WORK_PATIENCE: Span = Span::from_millis(1000);

/// What a node without a membership waits for, if it neither founds nor joins a cluster.
const NO_CLUSTER: &str =
    "this node belongs to no cluster yet: have it join one with warlock-admin join HOST:PORT";

/// A reason for the lack of a master. Each is logged once.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Vacancy {
    ShortLease,
    Other(String),
}

impl Overview {
    /// Logs why there is no master, in the words that clients and operators get.
    pub(crate) fn log_vacancy(&mut self, now: Instant) {
        let Some(reason) = self.vacancy(now).filter(|_| self.voters() > 0) else {
            self.vacancy_logged = None;
            return;
        };
        // The figures of a lease that is too short change with each measurement of a round trip.
        let is_of_lease = self.obstacle.is_none() && self.lease_obstacle(now).is_some();
        let vacancy =
            if is_of_lease { Vacancy::ShortLease } else { Vacancy::Other(reason.clone()) };
        let (logged, at) = self.vacancy_logged.get_or_insert((None, now));
        if logged.as_ref() != Some(&vacancy) && now.since(*at) >= VACANCY_PAUSE {
            tracing::warn!("{reason}");
            (*logged, *at) = (Some(vacancy), now);
        }
    }

    /// Why this node is not ready, if it is waiting to become a voter.
    pub(crate) fn waiting_for_vote(&self, now: Instant) -> Option<String> {
        self.is_joining.then(|| match self.absent(now).as_str() {
            "" => "this node waits for its vote".to_owned(),
            absent => format!("this node waits for its vote until it reaches {absent}"),
        })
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
                        "it lets this node in and says nothing: it is paused, its disk hangs, or \
                         it does not reach this node at {own}, where the cluster knows it"
                    )
                }
                (None, None) => "it was not heard since this node started".to_owned(),
            };
            let (is_refused, lasts_ms) = (refusal.is_some(), member.heard.and_then(lasts));
            let remedy = if is_refused { remedies::REFUSED } else { remedies::SILENT };
            return Some(Trouble { reason, is_refused, lasts_ms, remedy });
        }
        let at_work =
            self.at_work.filter(|at| node == self.local && now.since(*at) > WORK_PATIENCE);
        if at_work.is_some() {
            let what = match member.facts.backend.starts_with("redis") {
                true => "its side server is stopped, or executes a long command",
                false => "it executes a long command",
            };
            let reason = format!("{what}, and what comes behind it waits");
            let (lasts_ms, remedy) = (at_work.and_then(lasts), remedies::BUSY);
            return Some(Trouble { reason, is_refused: false, lasts_ms, remedy });
        }
        let (fault, since) = member.fault?;
        let is_full = fault == Fault::Disk && member.shortage == Some(Shortage::Disk);
        let reason = if is_full { "its disk is full".to_owned() } else { fault.to_string() };
        let remedy = if is_full { remedies::DISK_FULL } else { remedies::of_fault(fault) };
        Some(Trouble { reason, is_refused: false, lasts_ms: lasts(since), remedy })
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

    /// Lists the electors that do not count now, each with the reason.
    fn absent(&self, now: Instant) -> String {
        let absent = |&node: &NodeId| Some(format!("{node} ({})", self.absence(now, node)?));
        self.membership.electors().iter().filter_map(absent).collect::<Vec<_>>().join(", ")
    }

    /// Why the lease keeps a quorum from having a master, if it does.
    fn lease_obstacle(&self, now: Instant) -> Option<String> {
        let too_short = self.lease.too_short().filter(|it| !it.only_read_leases)?;
        let has_quorum = self.membership.is_election_quorum(|it| self.absence(now, it).is_none());
        has_quorum.then_some(too_short.reason)
    }

    /// Why there is no master; `None` if there is one.
    fn vacancy(&self, now: Instant) -> Option<String> {
        if self.master.is_some() {
            return None;
        }
        let voters = self.membership.voters();
        if voters.is_empty() {
            return Some(self.obstacle.clone().unwrap_or_else(|| NO_CLUSTER.to_owned()));
        }
        if self.membership.is_election_quorum(|node| self.absence(now, node).is_none()) {
            let obstacle = self.obstacle.clone().or_else(|| self.lease_obstacle(now));
            let obstacle = obstacle.as_deref().unwrap_or("electing one");
            return Some(format!("{NO_MASTER}{obstacle}"));
        }
        let absent = self.absent(now);
        if self.membership.is_transitional() {
            return Some(format!(
                "{NO_MASTER}the voters change, and a majority of the old ones and one of the new \
                 ones are needed, waiting for {absent}"
            ));
        }
        let (needed, all) = (self.membership.quorum(), voters.len());
        Some(format!("{NO_MASTER}{needed} of {all} voters are needed, waiting for {absent}"))
    }

    /// Why this node cannot serve linearizable requests, if it cannot.
    fn unready(&self, now: Instant) -> Option<String> {
        let own = || {
            let trouble = self.trouble(now, self.local)?;
            Some(format!("something is wrong with this node: {trouble}"))
        };
        self.exclusion.clone().or_else(|| self.vacancy(now)).or_else(own)
    }

    /// The status of the cluster, when `applied` is the first slot that this node has not applied.
    #[must_use]
    pub fn status(&self, now: Instant, applied: Slot) -> Status {
        let master = self.master.map(|ballot| ballot.node);
        let remote_master = master.filter(|node| *node != self.local);
        let master_applied = remote_master.and_then(|node| self.members.get(&node));
        let master_applied = master_applied.map_or(applied, |member| member.applied);
        let nodes = self
            .members
            .iter()
            .map(|(&node, member)| {
                let own = node == self.local;
                let applied = if own { applied } else { member.applied };
                let lag = master_applied.distance_from(applied);
                let lease_end = self.lease_end.filter(|_| own && master == Some(node));
                NodeStatus {
                    id: node.number(),
                    addr: member.facts.client_addr.clone(),
                    peer: member.peer_addr.clone(),
                    role: role(member.seat, master == Some(node)),
                    state: self.state(now, node, applied, lag),
                    trouble: self.trouble(now, node),
                    applied: applied.position() - 1,
                    lag,
                    clock_ahead_ms: member.clock.ahead_ms(),
                    round_trip_ms: self.round_trip(now, node).map(Span::millis),
                    lease_ms_left: lease_end.map(|end| end.since(now).millis()),
                    snapshot: None,
                    disk_full: member.shortage == Some(Shortage::Disk),
                    memory_full: member.shortage == Some(Shortage::Memory),
                    feature_version_max: self.support(node).map(|it| it.newest.number()),
                    upgrade_manual: self.support(node).is_some_and(|it| it.is_manual),
                    encrypted: member.connected.map(|_| member.facts.is_encrypted),
                    lacks_certificate: member.facts.lacks_certificate,
                    placement: self.placement(now, node),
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
            lease: self.lease_status(now),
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
    use std::collections::BTreeMap;

    use warlock_paxos::{Ballot, Heartbeat, Membership, View};

    use super::*;
    use crate::health::overview::PeerFacts;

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
        let own = PeerFacts::default();
        let (name, addresses) = ("test".to_owned(), BTreeMap::new());
        let mut overview = Overview::new(node(1), name, &membership, addresses, own, PATIENCE);
        for peer in [2, 3].map(node) {
            overview.note_peer(at(0), peer, Some(PeerFacts::default()));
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
        overview.note_fault(at(0), node(3), Some((Fault::Disk, at(0))));
        assert_eq!(unready(&overview, at(0)).unwrap(), "no master: electing one");
        overview.note_peer(at(0), node(2), None);
        let waits = "no master: 2 of 3 voters are needed, waiting for n2 (it does not answer), n3 \
                     (its disk does not confirm writes in time)";
        assert_eq!(unready(&overview, at(0)).unwrap(), waits);
        overview.members.get_mut(&node(3)).unwrap().shortage = Some(Shortage::Disk);
        assert!(unready(&overview, at(0)).unwrap().ends_with("n3 (its disk is full)"));
        overview.note_master(Some(Ballot { view: View::new(1), round: 1, node: node(2) }));
        assert_eq!(unready(&overview, at(0)), None);
        overview.note_exclusion(Some("a copy".to_owned()));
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
        overview.note_peer(at(0), node(2), Some(PeerFacts::default()));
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
        let moved = "it lets this node in and says nothing: it is paused, its disk hangs, or it \
                     does not reach this node at host-1:1, where the cluster knows it";
        assert_eq!(reason(at(1000)), moved);
    }
}
