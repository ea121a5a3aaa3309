//! The metrics that the log and the peer connections update.
//!
//! A counter costs its writer one relaxed atomic addition. The
//! HTTP server reads all other metrics from the node at each scrape. No label ever holds a key
//! name.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use warlock_paxos::NodeId;

pub type SharedMetrics = Arc<Metrics>;

type FloatGauge = Gauge<f64, AtomicU64>;

/// Labels of a metric that exists once for each peer.
type PeerLabels = Vec<(&'static str, String)>;

pub const PREFIX: &str = "warlock";

pub struct Metrics {
    registry: Registry,
    pub(crate) wal_written_bytes: Counter,
    pub(crate) wal_bytes: Gauge,
    peers: PeerFamilies,
}

#[derive(Clone)]
pub struct PeerMetrics {
    pub up: Gauge,
    pub(crate) rtt_seconds: FloatGauge,
    pub connections: Counter,
    pub(crate) sent_messages: Counter,
    /// Bytes given to the operating system, frames included.
    pub(crate) sent_bytes: Counter,
    pub(crate) received_messages: Counter,
    /// Bytes received, frames included.
    pub(crate) received_bytes: Counter,
    pub(crate) dropped_messages: Counter,
}

impl Metrics {
    pub fn new(peers: impl IntoIterator<Item = NodeId>) -> Self {
        let mut registry = Registry::with_prefix(PREFIX);
        let build = vec![("version", env!("CARGO_PKG_VERSION"))];
        registry.register("build", "Version of this warlockd", Info::new(build));
        let families = PeerFamilies::register(&mut registry);
        // A peer that was never met shows with zeros.
        peers.into_iter().for_each(|peer| drop(families.of(peer)));
        let wal_written_bytes = Counter::default();
        let help = "Bytes appended to the write-ahead log";
        registry.register("wal_written_bytes", help, wal_written_bytes.clone());
        let wal_bytes = Gauge::default();
        registry.register("wal_bytes", "Size of the write-ahead log", wal_bytes.clone());
        Self { registry, wal_written_bytes, wal_bytes, peers: families }
    }

    pub fn peer(&self, peer: NodeId) -> PeerMetrics {
        self.peers.of(peer)
    }

    /// Everything, and what `more` collects at this moment, in the OpenMetrics text format.
    pub fn encode(&self, more: &Registry) -> Result<String, fmt::Error> {
        let mut out = String::with_capacity(16 * 1024);
        text::encode_registry(&mut out, more)?;
        text::encode_registry(&mut out, &self.registry)?;
        text::encode_eof(&mut out)?;
        Ok(out)
    }
}

struct PeerFamilies {
    up: Family<PeerLabels, Gauge>,
    rtt: Family<PeerLabels, FloatGauge>,
    connections: Family<PeerLabels, Counter>,
    sent_messages: Family<PeerLabels, Counter>,
    sent_bytes: Family<PeerLabels, Counter>,
    received_messages: Family<PeerLabels, Counter>,
    received_bytes: Family<PeerLabels, Counter>,
    dropped_messages: Family<PeerLabels, Counter>,
}

impl PeerFamilies {
    fn register(registry: &mut Registry) -> Self {
        let up: Family<PeerLabels, Gauge> = Family::default();
        registry.register("peer_up", "1 while this node is connected to the peer", up.clone());
        let rtt: Family<PeerLabels, FloatGauge> = Family::default();
        let help = "Round-trip time of the latest heartbeat to the peer";
        registry.register_with_unit("peer_rtt", help, Unit::Seconds, rtt.clone());
        let mut family = |name: &str, help: &str| {
            let family: Family<PeerLabels, Counter> = Family::default();
            registry.register(name, help, family.clone());
            family
        };
        Self {
            up,
            rtt,
            connections: family("peer_connections", "Connections made to the peer"),
            sent_messages: family("peer_sent_messages", "Messages sent to the peer"),
            sent_bytes: family("peer_sent_bytes", "Bytes sent to the peer"),
            received_messages: family("peer_received_messages", "Messages received from the peer"),
            received_bytes: family("peer_received_bytes", "Bytes received from the peer"),
            dropped_messages: family(
                "peer_dropped_messages",
                "Messages dropped because the peer was not connected, or its queue was full",
            ),
        }
    }

    fn of(&self, peer: NodeId) -> PeerMetrics {
        let labels = vec![("peer", peer.number().to_string())];
        PeerMetrics {
            up: self.up.get_or_create_owned(&labels),
            rtt_seconds: self.rtt.get_or_create_owned(&labels),
            connections: self.connections.get_or_create_owned(&labels),
            sent_messages: self.sent_messages.get_or_create_owned(&labels),
            sent_bytes: self.sent_bytes.get_or_create_owned(&labels),
            received_messages: self.received_messages.get_or_create_owned(&labels),
            received_bytes: self.received_bytes.get_or_create_owned(&labels),
            dropped_messages: self.dropped_messages.get_or_create_owned(&labels),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_openmetrics_with_prefix_and_units() {
        let metrics = Metrics::new([NodeId::new(2), NodeId::new(3)]);
        metrics.wal_written_bytes.inc_by(7);
        metrics.wal_bytes.set(4096);
        metrics.peer(NodeId::new(2)).rtt_seconds.set(0.25);
        let text = metrics.encode(&Registry::default()).unwrap();
        for line in [
            "warlock_wal_written_bytes_total 7",
            "warlock_wal_bytes 4096",
            "warlock_peer_rtt_seconds{peer=\"2\"} 0.25",
            "warlock_peer_up{peer=\"3\"} 0",
            concat!("warlock_build_info{version=\"", env!("CARGO_PKG_VERSION"), "\"} 1"),
        ] {
            assert!(text.lines().any(|seen| seen == line), "{line} is not in:\n{text}");
        }
        assert!(text.ends_with("# EOF\n"));
    }
}
