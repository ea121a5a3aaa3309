//! Chooses the length of the lease that this node wishes, and finds a lease that is too short for
//! the node's links.
//!
//! The length that an operator has set for the cluster precedes that of the settings. Only a master
//! can change it, so it gives way to longer settings while it keeps the cluster from having one.

use std::collections::VecDeque;
use std::mem;

use warlock_paxos::limits::LEASE_MAX;
use warlock_paxos::{Instant, NodeId, Span, Timing};

use crate::status::{LeaseSource, LeaseStatus, ShortLease};
use crate::util::throttle::LogThrottle;

/// A round trip counts once it has lasted for this many ticks. A stall of a LAN is over sooner.
const LASTING_TICKS: usize = 10;

/// How long voters that hear each other may go without a master, beyond their silence after a
/// restart (L2), before the cluster's lease is blamed.
const VACANCY_MAX: Span = Span::from_millis(5000);

/// How long this node wishes a lease that an operator is setting, while the log cannot store it.
const REQUEST_LASTS: Span = Span::from_millis(30_000);

/// The round trip to a peer.
pub(crate) type Link = (Span, NodeId);

/// What a node finds at one tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Facts {
    /// What an operator has set for the cluster.
    pub(crate) stored: Option<Span>,
    /// What an operator has asked this node to set since the last tick.
    pub(crate) requested: Option<Span>,
    /// Enough voters are heard for an election, and yet there is no master.
    pub(crate) is_vacant: bool,
    /// The longest link to another voter, if this node is one.
    pub(crate) to_voter: Option<Link>,
    /// The longest link of this node that a read lease has to cross.
    pub(crate) of_read_lease: Option<Link>,
}

/// The length of the lease on one node.
#[derive(Debug)]
pub(crate) struct LeaseWatch {
    local: NodeId,
    settings: Timing,
    in_force: Timing,
    wished: Span,
    stored: Option<Span>,
    /// No master was elected under the stored length.
    has_failed: bool,
    vacant_since: Option<Instant>,
    /// What an operator is setting, and until when this node wishes it.
    requested: Option<(Span, Instant)>,
    to_voter: Lasting,
    of_read_lease: Lasting,
    warnings: LogThrottle,
}

impl LeaseWatch {
    pub(crate) fn new(local: NodeId, settings: Timing) -> Self {
        Self {
            local,
            settings,
            in_force: settings,
            wished: settings.lease(),
            stored: None,
            has_failed: false,
            vacant_since: None,
            requested: None,
            to_voter: Lasting::default(),
            of_read_lease: Lasting::default(),
            warnings: LogThrottle::default(),
        }
    }

    pub(crate) fn note_in_force(&mut self, timing: Timing) {
        let (lease_ms, heartbeat_ms) = (timing.lease().millis(), timing.heartbeat().millis());
        if mem::replace(&mut self.in_force, timing).lease() != timing.lease() {
            tracing::info!(lease_ms, heartbeat_ms, "the lease has a new length");
        }
    }

    /// Takes in the `facts`, and logs a lease that is too short. Returns this node's wish if that
    /// has changed.
    pub(crate) fn handle_tick(&mut self, now: Instant, facts: Facts) -> Option<Span> {
        self.to_voter.note(facts.to_voter);
        self.of_read_lease.note(facts.of_read_lease);
        self.vacant_since = facts.is_vacant.then(|| self.vacant_since.unwrap_or(now));
        let too_short = self.too_short();
        if let Some(length) = facts.requested.filter(|_| facts.is_vacant || too_short.is_some()) {
            self.requested = Some((length, now.after(REQUEST_LASTS)));
        }
        if mem::replace(&mut self.stored, facts.stored) != facts.stored {
            (self.has_failed, self.requested) = (false, None);
        }
        self.requested.take_if(|(_, until)| now >= *until);
        let patience = VACANCY_MAX.plus(self.settings.grant());
        self.has_failed |= self.vacant_since.is_some_and(|since| now.since(since) > patience);
        match too_short {
            Some(found) if self.warnings.lasts(now) => tracing::warn!("{}", found.reason),
            None if self.warnings.ends() => tracing::info!("the lease is long enough again"),
            Some(_) | None => {}
        }
        let wished = self.wish();
        (mem::replace(&mut self.wished, wished) != wished).then_some(wished)
    }

    pub(crate) const fn wished(&self) -> Span {
        self.wished
    }

    /// The link that needs a longer lease than the one in force, if there is one.
    pub(crate) fn too_short(&self) -> Option<ShortLease> {
        let timing = &self.in_force;
        let master = self.to_voter.link.filter(|(trip, _)| !carries_master(timing, *trip));
        let reads = self.of_read_lease.link.filter(|(trip, _)| !carries_reads(timing, *trip));
        let (trip, node) = master.max(reads)?;
        let (lease, round_trip_ms) = (timing.lease().millis(), trip.millis());
        let (needed_ms, local) = (needed(trip).millis(), self.local);
        let purpose = if master.is_some() { "" } else { "gapless read leases over " };
        let command = format!("`warlock-admin lease {needed_ms}ms`");
        let edit = format!("set consensus.lease_ms = {needed_ms} and restart the nodes one by one");
        let remedy = if self.vacant_since.is_some() {
            edit
        } else if master.is_some() || self.stored.is_none() {
            format!("run {command}, or {edit}")
        } else {
            // The settings replace a stored length only for the sake of a master.
            format!("run {command}")
        };
        let reason = format!(
            "the lease of {lease} ms is too short for {purpose}the round trip of {round_trip_ms} \
             ms between {local} and {node}: {remedy}"
        );
        let (node, only_read_leases) = (node.number(), master.is_none());
        Some(ShortLease { node, round_trip_ms, needed_ms, only_read_leases, reason })
    }

    /// The status, given the `wishes` of the running members.
    pub(crate) fn status(&self, wishes: impl Iterator<Item = (NodeId, Span)>) -> LeaseStatus {
        let length = self.in_force.lease();
        let wished_by = wishes.filter(|(_, wished)| *wished == length);
        let wished_by = Vec::from_iter(wished_by.map(|(node, _)| node.number()));
        let is_requested = self.requested.is_some_and(|(requested, _)| requested == length);
        let source = if self.stored == Some(length) {
            LeaseSource::Cluster
        } else if wished_by.is_empty() || is_requested {
            LeaseSource::Change
        } else {
            LeaseSource::Settings
        };
        LeaseStatus {
            length_ms: length.millis(),
            source,
            wished_by,
            heartbeat_ms: self.in_force.heartbeat().millis(),
            setting_ms: self.settings.lease().millis(),
            cluster_ms: self.stored.map(Span::millis),
            too_short: self.too_short(),
            round_trip: self.to_voter.link.map_or(Span::ZERO, |(trip, _)| trip),
            settings: Some(self.settings),
        }
    }

    fn wish(&self) -> Span {
        let own = self.settings.lease();
        let chosen = self.stored.map_or(own, |stored| {
            let timing = self.settings.with_lease(stored);
            let works = self.to_voter.link.is_none_or(|(trip, _)| carries_master(&timing, trip));
            if works && !self.has_failed { stored } else { stored.max(own) }
        });
        self.requested.map_or(chosen, |(requested, _)| requested.max(chosen))
    }
}

/// Whether a voter at this distance answers within the failure detector's timeout, and renews a
/// grant before the master stops trusting the previous one, with a twentieth of the lease to spare.
pub(crate) fn carries_master(timing: &Timing, round_trip: Span) -> bool {
    let renewal = round_trip.plus(timing.heartbeat()).plus(timing.lease().per_mille(50));
    round_trip < timing.patience() && renewal < trusted(timing)
}

/// Whether a holder at this distance gets each read lease before the previous one has ended. Its
/// request and the answer each follow a round trip of the master's.
fn carries_reads(timing: &Timing, round_trip: Span) -> bool {
    let span = Span::from_nanos(trusted(timing).nanos().saturating_sub(round_trip.nanos()));
    round_trip.plus(timing.heartbeat()) < timing.least_elsewhere(span)
}

fn trusted(timing: &Timing) -> Span {
    let origin = Instant::from_nanos(0);
    timing.lease_end(origin).since(origin)
}

/// A lease that carries both a master and read leases over this round trip, with room for jitter.
pub(crate) fn needed(round_trip: Span) -> Span {
    Span::from_millis((4 * round_trip.millis() + 1).next_multiple_of(100)).min(LEASE_MAX)
}

/// The longest link, as far as it has lasted.
#[derive(Debug, Default)]
struct Lasting {
    recent: VecDeque<Option<Link>>,
    /// It ignores jitter, so that the words about it stay the same.
    link: Option<Link>,
}

impl Lasting {
    fn note(&mut self, link: Option<Link>) {
        self.recent.push_front(link);
        self.recent.resize(LASTING_TICKS, None);
        let least = self.recent.iter().copied().min().flatten();
        let is_close = |((known, _), (now, _)): (Link, Link)| {
            known.nanos().abs_diff(now.nanos()) <= known.nanos() / 20
        };
        if !self.link.zip(least).is_some_and(is_close) {
            self.link = least;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Span {
        Span::from_millis(milliseconds)
    }

    #[expect(clippy::unnecessary_wraps, reason = "every use needs an option")]
    fn link(milliseconds: u64) -> Option<Link> {
        Some((ms(milliseconds), NodeId::new(2)))
    }

    /// A node with the default settings, and its clock.
    struct Bench(LeaseWatch, Instant);

    impl Bench {
        fn new() -> Self {
            Self(LeaseWatch::new(NodeId::new(1), Timing::DEFAULT), Instant::from_nanos(0))
        }

        /// Returns the wish in milliseconds after so many ticks.
        fn run(&mut self, ticks: usize, facts: Facts) -> u64 {
            for _ in 0..ticks {
                self.1 = self.1.after(ms(100));
                self.0.handle_tick(self.1, facts);
            }
            self.0.wished().millis()
        }
    }

    #[test]
    fn a_long_link_is_named_with_its_remedy_and_a_stall_is_not() {
        let (mut bench, far) = (Bench::new(), Facts { to_voter: link(440), ..Facts::default() });
        for _ in 0..3 {
            bench.run(LASTING_TICKS - 1, far);
            assert_eq!(bench.0.too_short(), None);
            bench.run(1, Facts { to_voter: link(0), ..far });
        }
        bench.run(LASTING_TICKS, far);
        bench.run(LASTING_TICKS, Facts { to_voter: link(447), ..far });
        let reason = "the lease of 500 ms is too short for the round trip of 440 ms between n1 \
                      and n2: run `warlock-admin lease 1800ms`, or set consensus.lease_ms = 1800 \
                      and restart the nodes one by one";
        assert_eq!(bench.0.too_short().unwrap().reason, reason);
        bench.run(1, Facts { is_vacant: true, ..far });
        assert!(bench.0.too_short().unwrap().reason.contains("n2: set consensus.lease_ms = 1800"));
        bench.0.note_in_force(Timing::DEFAULT.with_lease(ms(1800)));
        assert_eq!(bench.0.too_short(), None);
    }

    #[test]
    fn read_leases_need_a_longer_lease_than_a_master() {
        let mut bench = Bench::new();
        let far = Facts { to_voter: link(200), ..Facts::default() };
        bench.run(LASTING_TICKS, Facts { of_read_lease: link(160), ..far });
        assert_eq!(bench.0.too_short(), None);
        bench.run(LASTING_TICKS, Facts { of_read_lease: link(200), ..far });
        let found = bench.0.too_short().unwrap();
        assert!(found.only_read_leases && found.needed_ms == 900, "{found:?}");
    }

    #[test]
    fn the_value_to_set_is_enough_with_any_heartbeat() {
        for round_trip in (0..5000).map(ms) {
            let lease = needed(round_trip);
            let timing = Timing::new(lease, lease.per_mille(250), 50).unwrap();
            assert!(carries_master(&timing, round_trip) && carries_reads(&timing, round_trip));
        }
    }

    #[test]
    fn the_stored_length_gives_way_to_longer_settings_only_if_it_keeps_no_master() {
        let (mut bench, stored) =
            (Bench::new(), Facts { stored: Some(ms(200)), ..Facts::default() });
        assert_eq!(bench.run(1, stored), 200);
        assert_eq!(bench.run(LASTING_TICKS, Facts { to_voter: link(190), ..stored }), 500);
        assert_eq!(bench.run(1, Facts { to_voter: link(1), ..stored }), 200);
        assert_eq!(bench.run(50, Facts { is_vacant: true, ..stored }), 200);
        assert_eq!(bench.run(10, Facts { is_vacant: true, ..stored }), 500);
        assert_eq!(bench.run(100, stored), 500, "the cause is unknown, and may still be there");
        assert_eq!(bench.run(1, Facts { stored: Some(ms(300)), ..stored }), 300);
        assert_eq!(bench.run(1, Facts::default()), 500);
    }

    #[test]
    fn a_length_that_is_being_set_helps_to_elect_the_master_that_stores_it() {
        let (mut bench, asked) =
            (Bench::new(), Facts { requested: Some(ms(2000)), ..Facts::default() });
        assert_eq!(bench.run(1, asked), 500);
        assert_eq!(bench.run(1, Facts { is_vacant: true, ..asked }), 2000);
        assert_eq!(bench.run(299, Facts::default()), 2000);
        assert_eq!(bench.run(1, Facts::default()), 500);
    }
}
