//! The node's figures under the names that etcd's alert rules use.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use warlock_node::status::State;
use warlock_node::{Histogram, Shared};
use warlock_paxos::Span;

use super::Output;
use super::activity::{LATENCIES, buckets};

#[derive(Clone)]
pub(in crate::http) struct EtcdCollector {
    pub(in crate::http) shared: Arc<Shared>,
    peers: Arc<Mutex<BTreeMap<u16, Samples>>>,
}

/// What was seen of another member.
#[derive(Default)]
struct Samples {
    round_trips: Histogram,
    failures: u64,
}

impl EtcdCollector {
    pub(in crate::http) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, peers: Arc::default() }
    }

    pub(in crate::http) fn sample_peers(&self) {
        let status = Arc::clone(&self.shared.status.lock());
        let mut peers = self.peers.lock();
        peers.retain(|id, _| status.nodes.iter().any(|node| node.id == *id));
        for node in status.nodes.iter().filter(|it| it.id != status.local) {
            let samples = peers.entry(node.id).or_default();
            samples.failures += u64::from(node.state == State::Down);
            node.round_trip_ms.inspect(|ms| samples.round_trips.observe(Span::from_millis(*ms)));
        }
    }

    fn network(&self, out: &mut Output<'_>) -> fmt::Result {
        let (peers, to) = (self.peers.lock(), |id: &u16| [("To", format!("{id:x}"))]);
        let (name, help) = ("network_peer_sent_failures", "Seconds for which a member was down");
        let mut family = out.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (id, samples) in &*peers {
            ConstCounter::new(samples.failures).encode(family.encode_family(&to(id))?)?;
        }
        let (name, help) = ("network_peer_round_trip_time_seconds", "Round trip to a member");
        let mut family = out.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (id, samples) in &*peers {
            buckets(family.encode_family(&to(id))?, &samples.round_trips.read(), LATENCIES)?;
        }
        Ok(())
    }
}

impl Collector for EtcdCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (out, shared) = (&mut Output(encoder), &*self.shared);
        let status = Arc::clone(&shared.status.lock());
        let (counters, activity) = (&shared.counters, &shared.counters.activity);
        let (master, local) = (status.master, Some(status.local));
        out.gauge("server_has_leader", "1 if this node knows a master", master.is_some())?;
        out.gauge("server_is_leader", "1 if this node is the master", master == local)?;
        out.counters(&[
            ("server_leader_changes_seen", "Changes of the master", &activity.etcd.master_changes),
            ("server_proposals_failed", "Proposals that timed out", &counters.proposals_unknown),
        ])?;
        // The alert rules of etcd divide by the quota, so 0 would fire them.
        if let Some(limit) = shared.memory_limit() {
            out.gauge("server_quota_backend_bytes", "Bytes that the data may take", limit)?;
        }
        for name in ["mvcc_db_total_size_in_bytes", "mvcc_db_total_size_in_use_in_bytes"] {
            out.gauge(name, "Bytes of all data, with Redis keys", shared.store.used_bytes())?;
        }
        let (name, help) = ("disk_wal_fsync_duration_seconds", "Duration of syncs of the log");
        let durations = out.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        buckets(durations, &activity.syncs.read(), LATENCIES)?;
        self.network(out)
    }
}

impl fmt::Debug for EtcdCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EtcdCollector")
    }
}
