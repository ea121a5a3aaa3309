//! The metrics of command latency, syncs, locks, sessions and the etcd API.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::encoding::{MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use warlock_node::status::EtcdStatus;
use warlock_node::{Distribution, Shared};
use warlock_store::HoldEnd;

use super::{Output, lock_history};
use crate::process::clock;

/// The bounds of the buckets, as powers of two of microseconds: from 16 us to 8 s for commands and
/// syncs, and from 1 ms to 18 minutes for locks.
pub(super) const LATENCIES: RangeInclusive<u32> = 4..=23;
const WAITS: RangeInclusive<u32> = 10..=30;

pub(super) fn encode(out: &mut Output<'_>, shared: &Shared) -> fmt::Result {
    let activity = &shared.counters.activity;
    let help = "Time from taking up a command of this node's clients to its reply";
    let mut family =
        out.0.encode_descriptor("command_latency_seconds", help, None, MetricType::Histogram)?;
    for (kind, histogram) in [("read", &activity.reads), ("write", &activity.writes)] {
        buckets(family.encode_family(&[("kind", kind)])?, &histogram.read(), LATENCIES)?;
    }
    let syncs = AtomicU64::new(activity.syncs.read().count());
    out.counters(&[("wal_syncs", "Syncs of the write-ahead log", &syncs)])?;
    let (help, unit) = ("Duration of syncs of the write-ahead log", Some(&Unit::Seconds));
    let durations = out.0.encode_descriptor("wal_fsync", help, unit, MetricType::Histogram)?;
    buckets(durations, &activity.syncs.read(), LATENCIES)?;
    let counts = shared.lock_counts();
    let help = "Locks that are held, or reserved for a request that waits for other locks too";
    out.gauge("locks_held", help, counts.held)?;
    out.gauge(
        "locks_waiting",
        "Requests that wait, once for each lock that they name",
        counts.waiting,
    )?;
    let longest = Duration::from_millis(shared.longest_lock_wait(clock::now()).millis());
    let help = "Age of the oldest request that waits, or 0";
    out.seconds("locks_longest_wait_seconds", help, longest.as_secs_f64())?;
    out.gauge("sessions", "Open sessions", counts.sessions)?;
    let meters = activity.locks.meters();
    let by_time = [HoldEnd::Expired, HoldEnd::SessionExpired, HoldEnd::Overdue];
    let expired: u64 = by_time.into_iter().map(|end| meters.ended(end)).sum();
    let forced = meters.ended(HoldEnd::Forced);
    let ends = HoldEnd::ALL.into_iter().filter(|end| *end != HoldEnd::Released);
    let lost: u64 = ends.map(|end| meters.ended(end)).sum();
    out.counters(&[
        ("locks_granted", "Requests that got their locks", &meters.granted().into()),
        ("locks_expired", "Holders whose TTL, session or longest hold ran out", &expired.into()),
        ("locks_forced", "Holders that lost their locks to LOCK.FORCE", &forced.into()),
        ("locks_lost", "Holds that ended without a release, for any cause", &lost.into()),
    ])?;
    let help = "Time until the grant, of requests that had to wait";
    let waits = out.0.encode_descriptor("locks_wait_seconds", help, None, MetricType::Histogram)?;
    buckets(waits, &meters.waits, WAITS)?;
    lock_history::encode(out, &meters.users)?;
    etcd(out, shared.etcd_status().unwrap_or_default())
}

fn etcd(out: &mut Output<'_>, status: EtcdStatus) -> fmt::Result {
    out.gauge("etcd_keys", "Keys of the etcd API", status.keys)?;
    out.gauge("etcd_leases", "Leases of the etcd API", status.leases)?;
    out.gauge("etcd_watches", "Open watches of the etcd API on this node", status.watches)?;
    out.gauge("etcd_revision", "Newest revision, or 0 while the API is unused", status.revision)?;
    out.gauge("etcd_compacted_revision", "Oldest revision that can be read", status.compacted)?;
    out.gauge("etcd_history_bytes", "Memory of past versions of etcd keys", status.history_bytes)
}

pub(super) fn buckets(
    mut encoder: MetricEncoder<'_>,
    distribution: &Distribution,
    powers: RangeInclusive<u32>,
) -> fmt::Result {
    let mut below = 0;
    let seconds = |micros| Duration::from_micros(micros).as_secs_f64();
    let bounded = powers.map(|power| (seconds(1 << power), distribution.at_most(1 << power)));
    let all = bounded.chain([(f64::MAX, distribution.count())]);
    let buckets: Vec<(f64, u64)> =
        all.map(|(bound, count)| (bound, count - std::mem::replace(&mut below, count))).collect();
    let sum = seconds(distribution.micros());
    encoder.encode_histogram::<NoLabelSet>(sum, distribution.count(), &buckets, None)
}
