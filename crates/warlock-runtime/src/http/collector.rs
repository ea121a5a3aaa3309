//! The metrics that are read from the node's shared state at each scrape.

mod activity;
mod archives;
pub(super) mod etcd;
mod lock_history;
mod usage;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use warlock_gateway::server::{Statistics, Times};
use warlock_node::status::{NodeStatus, State, Status};
use warlock_node::{DenialKind, Shared};

use crate::process::{clock, heap, restarts};

/// Without a node, while the disk is read, reports only the metrics that are known. A 0 for the
/// number of keys or the applied slot would be wrong.
pub(super) struct NodeCollector(pub(super) Option<Arc<Shared>>);

impl fmt::Debug for NodeCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeCollector")
    }
}

impl Collector for NodeCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let node = self.0.as_deref().map(|shared| (shared, Arc::clone(&shared.status.lock())));
        let is =
            |test: fn(&Shared, &Status) -> bool| node.as_ref().is_some_and(|it| test(it.0, &it.1));
        let out = &mut Output(encoder);
        let is_master = is(|_, status| status.master == Some(status.local));
        out.gauge("is_master", "1 if this node is the master", is_master)?;
        let has_master = is(|_, status| status.master.is_some());
        out.gauge("has_master", "1 if this node knows a master with a majority", has_master)?;
        let recovered = is(|shared, _| shared.recovered.load(Ordering::Acquire));
        out.gauge("recovered", "1 once this node has replayed its log", recovered)?;
        let stopping = is(|shared, _| shared.stopping.load(Ordering::Acquire));
        out.gauge("stopping", "1 while this node shuts down", stopping)?;
        let help = "Times that this node has restarted itself since its process was created";
        out.metric("self_restarts", help, &ConstCounter::new(restarts::count()))?;
        let Some((shared, status)) = node else { return Ok(()) };
        cluster(out, &status)?;
        placement(out, &status)?;
        round_trips(out, &status)?;
        let own = status.nodes.iter().find(|node| node.id == status.local);
        own.map_or(Ok(()), |own| member(out, own))?;
        consensus(out, shared)?;
        clients(out, shared)?;
        memory(out, shared)?;
        activity::encode(out, shared)?;
        usage::encode(out, &shared.usage().of_busiest())
    }
}

/// The seconds until each kind of certificate expires.
#[derive(Debug)]
pub(super) struct CertificateCollector(pub(super) Vec<(&'static str, f64)>);

impl Collector for CertificateCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Time until a certificate expires; negative afterwards. Absent without one";
        let name = "certificate_expiry_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (kind, left) in &self.0 {
            ConstGauge::new(*left).encode(family.encode_family(&[("certificate", *kind)])?)?;
        }
        Ok(())
    }
}

/// The requests and connections of the gateway.
#[derive(Debug)]
pub(super) struct GatewayCollector(pub(super) Arc<Statistics>);

impl Collector for GatewayCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (out, it) = (&mut Output(encoder), &self.0);
        let help = "HTTP requests answered, by class of status. Absent without gateway.listen";
        let mut family =
            out.0.encode_descriptor("gateway_requests", help, None, MetricType::Counter)?;
        for (class, count) in ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(&it.responses) {
            ConstCounter::new(read(count)).encode(family.encode_family(&[("status", class)])?)?;
        }
        let help = "Time until the head of a response, by group of routes";
        let name = "gateway_latency_seconds";
        let mut family = out.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (route, Times { counts, micros }) in it.routes() {
            let bounds = Times::BOUNDS.into_iter().chain([f64::MAX]);
            let buckets = Vec::from_iter(bounds.zip(counts.iter().map(read)));
            let count = buckets.iter().map(|(_, count)| count).sum();
            let sum = Duration::from_micros(read(micros)).as_secs_f64();
            let labels = [("route", route)];
            family
                .encode_family(&labels)?
                .encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
        }
        let help = "Memory that large requests, replies and messages hold, of client.memory_max";
        out.gauge("gateway_memory_bytes", help, it.budget.reserved())?;
        out.gauge("gateway_connections_open", "Open HTTP connections", read(&it.connections))?;
        let help = "Idle or stalled HTTP connections that were closed to make room for others";
        out.counters(&[("gateway_evictions", help, &it.evictions)])
    }
}

fn cluster(out: &mut Output<'_>, status: &Status) -> fmt::Result {
    out.gauge("view", "Number of the membership in force", status.view)?;
    out.gauge("members", "Members of the cluster, including observers", status.nodes.len())?;
    let up = status.nodes.iter().filter(|node| node.state == State::Up).count();
    out.gauge("members_up", "Members that respond and are caught up", up)?;
    out.gauge("voters", "Members that vote", status.voters().count())?;
    if let Some(survives) = status.survives() {
        let help = "Voters that may still fail, as this node sees them. Absent without a master";
        out.gauge("failures_survived", help, survives)?;
    }
    let help = "Duration of a member's current problem, or -1 if unknown. Absent without a problem";
    let mut family =
        out.0.encode_descriptor("member_trouble_seconds", help, None, MetricType::Gauge)?;
    for node in &status.nodes {
        let Some(trouble) = &node.trouble else { continue };
        let lasts = trouble.lasts_ms.map_or(-1.0, |it| Duration::from_millis(it).as_secs_f64());
        // The text after ": " varies, and may come from other hosts.
        let reason = trouble.reason.split(": ").next().unwrap_or_default().to_owned();
        let labels = [("member", node.id.to_string()), ("reason", reason)];
        ConstGauge::new(lasts).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn placement(out: &mut Output<'_>, status: &Status) -> fmt::Result {
    let holders = || status.nodes.iter().filter(|node| node.placement.local_reads);
    let help = "Members that should hold a read lease";
    out.gauge("members_local_reads", help, holders().count())?;
    let help = "Those of them that hold one now, or are the master";
    out.gauge("members_read_lease", help, holders().filter(|it| it.placement.read_lease).count())?;
    let own = status.nodes.iter().find(|node| node.id == status.local);
    let own = own.map(|node| node.placement).unwrap_or_default();
    out.gauge("local_reads", "1 if this node should hold a read lease", own.local_reads)?;
    let help = "1 if this node should hold a read lease, and does or is the master";
    out.gauge("read_lease", help, own.read_lease)?;
    out.gauge("priority", "The priority of this node for becoming the master", own.priority)
}

fn round_trips(out: &mut Output<'_>, status: &Status) -> fmt::Result {
    let help = "Round trip to another member, in whole milliseconds. Absent while it is down";
    let mut family =
        out.0.encode_descriptor("member_round_trip_seconds", help, None, MetricType::Gauge)?;
    for node in &status.nodes {
        let Some(round_trip) = node.round_trip_ms.map(Duration::from_millis) else { continue };
        let labels = [("member", node.id.to_string())];
        ConstGauge::new(round_trip.as_secs_f64()).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn member(out: &mut Output<'_>, own: &NodeStatus) -> fmt::Result {
    out.gauge("disk_full", "1 if the disk of the data directory is nearly full", own.disk_full)?;
    out.gauge("memory_full", "1 if the data has reached backend.memory_max", own.memory_full)?;
    out.gauge("applied_slot", "Slots that this node has applied", own.applied)?;
    out.gauge("lag_slots", "Slots that the master has applied and this node has not", own.lag)?;
    if let Some(snapshot) = own.snapshot {
        let help = "Bytes received of the incoming snapshot. Absent without one";
        out.gauge("snapshot_progress_bytes", help, snapshot.bytes)?;
        let help = "Size of the incoming snapshot. Absent without one";
        out.gauge("snapshot_length_bytes", help, snapshot.total)?;
    }
    if let Some(ahead_ms) = own.clock_ahead_ms {
        let help = "How far this node's wall clock is ahead of the cluster's. Absent while unknown";
        let distance = Duration::from_millis(ahead_ms.unsigned_abs()).as_secs_f64();
        let ahead = if ahead_ms < 0 { -distance } else { distance };
        out.seconds("wall_clock_ahead_seconds", help, ahead)?;
    }
    let Some(left) = own.lease_ms_left.map(Duration::from_millis) else { return Ok(()) };
    let help = "Time left of the master lease. Absent on other nodes";
    out.seconds("lease_left_seconds", help, left.as_secs_f64())
}

fn consensus(out: &mut Output<'_>, shared: &Shared) -> fmt::Result {
    let it = &shared.counters;
    out.counters(&[
        ("masterships", "Times that this node became the master", &it.masterships),
        ("elections", "Elections that this node started", &it.elections),
        ("failovers", "Times that this node became the master unplanned", &it.activity.failovers),
        ("divergences", "Times that a member's data was found to differ", &it.activity.divergences),
        ("slots_decided", "Slots that this node learned to be decided", &it.slots_decided),
        ("commands_applied", "Commands applied, from clients of all nodes", &it.commands_applied),
        ("proposals", "Proposals made for this node's clients", &it.proposals),
        ("proposals_unknown", "Proposals answered with -UNKNOWN", &it.proposals_unknown),
        ("reads_confirmed", "Reads that needed the master's confirmation", &it.reads_confirmed),
        ("reads_leased", "Reads answered at once under a read lease", &it.reads_leased),
        ("reads_waited", "Reads under a read lease that waited for a write", &it.reads_waited),
        ("snapshots", "Snapshots taken or received", &it.snapshots),
        ("snapshot_sent_bytes", "Snapshot bytes sent to peers", &it.snapshot_sent_bytes),
        ("snapshot_received_bytes", "Snapshot bytes received", &it.snapshot_received_bytes),
        ("log_sent_bytes", "Log bytes read from disk for lagging peers", &it.log_sent_bytes),
    ])?;
    let (running, streams) = (read(&it.snapshot_running), read(&it.snapshot_streams));
    out.gauge("snapshot_running", "1 while this node takes a snapshot", running)?;
    out.gauge("snapshot_streams", "Peers that are being sent a snapshot", streams)
}

fn clients(out: &mut Output<'_>, shared: &Shared) -> fmt::Result {
    out.counters(&[
        ("commands", "Client commands answered", &shared.counters.commands_total),
        ("connections", "Client connections accepted", &shared.counters.connections_total),
    ])?;
    out.gauge("connections_open", "Open client connections", read(&shared.connections))?;
    let help = "Logins and commands that this node's clients were denied";
    let mut family = out.0.encode_descriptor("denials", help, None, MetricType::Counter)?;
    for kind in DenialKind::ALL {
        let labels = [("reason", kind.name())];
        ConstCounter::new(shared.logins.denied(kind)).encode(family.encode_family(&labels)?)?;
    }
    let help = "1 if anybody who reaches this node over the network can use or join the cluster";
    out.gauge("open_to_network", help, !shared.warnings().is_empty())?;
    let store = &shared.store;
    let statistics = store.statistics();
    out.gauge("keys", "Keys in all databases", statistics.keys())?;
    let expiring: u64 = statistics.databases.iter().map(|it| it.expiring).sum();
    out.gauge("keys_with_expiry", "Keys with a TTL", expiring)?;
    out.gauge("used_bytes", "Bytes of keys and values, with their overhead", store.used_bytes())?;
    let help = "Bytes that the data may take, or 0 if there is no limit";
    out.gauge("memory_max_bytes", help, shared.memory_limit().unwrap_or(0))?;
    let evicts = store.settings().get("maxmemory-policy") != "noeviction";
    out.gauge("evicts", "1 if maxmemory-policy evicts keys at that limit", evicts)?;
    let help = "1 while writes that need room are refused, because disks or memory are full";
    out.gauge("writes_refused", help, shared.lacks_room.load(Ordering::Relaxed))?;
    if let backup_us @ 1.. = read(&shared.counters.activity.last_backup_us) {
        let help =
            "When this node sent the last backup that its taker confirmed. Absent after a start";
        let date = Duration::from_micros(backup_us).as_secs_f64();
        out.seconds("last_backup_timestamp_seconds", help, date)?;
    }
    let known = shared.counters.activity.archives.lock().all(clock::now());
    archives::encode(out, &known)?;
    let date = shared.log_clock.at(clock::now()).map_or(0, |time| time.date_micros());
    let help = "The cluster's wall-clock time since the Unix epoch, or 0 while unknown";
    out.seconds("log_clock_seconds", help, Duration::from_micros(date).as_secs_f64())
}

fn memory(out: &mut Output<'_>, shared: &Shared) -> fmt::Result {
    out.gauge("resident_bytes", "Resident memory of the process", heap::resident_bytes())?;
    let heap = heap::facts().unwrap_or_default();
    let help = "Memory that the process has allocated and not freed";
    out.gauge("allocator_allocated_bytes", help, heap.allocated_bytes)?;
    let help = "Pages that hold allocated memory. The excess over that is fragmentation";
    out.gauge("allocator_active_bytes", help, heap.active_bytes)?;
    let help = "Active pages, the allocator's own records, and free pages not yet returned";
    out.gauge("allocator_resident_bytes", help, heap.resident_bytes)?;
    let help = "Memory of compiled scripts and functions";
    out.gauge("compiled_scripts_bytes", help, shared.store.statistics().compiled_bytes)
}

fn read(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

struct Output<'a>(DescriptorEncoder<'a>);

impl Output<'_> {
    fn metric(&mut self, name: &str, help: &str, metric: &impl EncodeMetric) -> fmt::Result {
        metric.encode(self.0.encode_descriptor(name, help, None, metric.metric_type())?)
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<i64>) -> fmt::Result {
        self.metric(name, help, &ConstGauge::new(value.try_into().unwrap_or(i64::MAX)))
    }

    fn seconds(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        self.metric(name, help, &ConstGauge::new(value))
    }

    fn counters(&mut self, rows: &[(&str, &str, &AtomicU64)]) -> fmt::Result {
        rows.iter()
            .try_for_each(|(name, help, it)| self.metric(name, help, &ConstCounter::new(read(it))))
    }
}
