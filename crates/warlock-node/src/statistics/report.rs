//! What a member says of itself, for `WARLOCK OVERVIEW` on any node.
//!
//! A node asks its peers once a second while a client wants their reports, however many do. The
//! command replies with the last ones, and so never waits for a member.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use warlock_paxos::{Instant, Span};

use super::history::Rates;
use crate::status::Usage;

const ASKED_EVERY: Span = Span::from_millis(1000);

/// For so long after a client has asked, peers are asked too. An older report is not shown.
const LASTS: Span = Span::from_millis(4000);

/// The figures of one member. Its JSON form is a public interface.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// How many voters may fail, as far as it sees them; `None` without a master.
    pub survives: Option<u32>,
    /// Whole milliseconds of a round trip to each member that answers it.
    pub round_trip_ms: BTreeMap<u16, u64>,
    /// Open client connections.
    pub connections: u64,
    /// Keys in all databases.
    pub keys: u64,
    /// What the data takes.
    pub used_bytes: u64,
    /// The memory that the data may take, or 0 if there is no limit.
    pub memory_max: u64,
    /// Where its gateway listens.
    pub gateway: Option<SocketAddr>,
    /// The address of its etcd API.
    pub etcd: Option<String>,
    /// Those of its peers, from which a restarted node learns that of a member that is down.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub etcd_peers: BTreeMap<u16, String>,
    /// The open watches of that API.
    pub etcd_watches: u64,
    /// Those of its last second.
    pub rates: Option<Rates>,
    /// Its own limits, and what its busiest users hold on it.
    pub usage: Option<Usage>,
}

/// The last report of each peer.
#[derive(Debug, Default)]
pub(crate) struct PeerReports {
    wanted: Option<Instant>,
    asked: Option<Instant>,
    reports: BTreeMap<u16, (Instant, Report)>,
    /// They outlast the reports, because etcd lists the members that are down too.
    pub(crate) etcd_addresses: BTreeMap<u16, String>,
}

impl PeerReports {
    /// Those that are recent. A client wants them, so the next ones are asked for.
    pub(crate) fn want(&mut self, now: Instant) -> BTreeMap<u16, Report> {
        self.wanted = Some(now);
        self.reports.retain(|_, (at, _)| now.since(*at) <= LASTS);
        self.reports.iter().map(|(node, (_, report))| (*node, report.clone())).collect()
    }

    /// Whether the peers are to be asked now.
    pub(crate) fn begin_round(&mut self, now: Instant) -> bool {
        let is_due = self.wanted.is_some_and(|at| now.since(at) <= LASTS)
            && self.asked.is_none_or(|at| now.since(at) >= ASKED_EVERY);
        if is_due {
            self.asked = Some(now);
        }
        is_due
    }

    pub(crate) fn note(&mut self, now: Instant, node: u16, report: Report) {
        for (peer, address) in
            report.etcd_peers.iter().filter(|(it, _)| !self.reports.contains_key(it))
        {
            self.etcd_addresses.entry(*peer).or_insert_with(|| address.clone());
        }
        self.etcd_addresses.remove(&node);
        self.etcd_addresses.extend(report.etcd.clone().map(|address| (node, address)));
        self.reports.insert(node, (now, report));
    }
}
