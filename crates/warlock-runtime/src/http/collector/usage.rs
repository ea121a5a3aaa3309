//! The metrics of the busiest users, of the limits that users share, and of quotas.

use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::EncodeMetric;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use warlock_node::status::{LimitUse, Usage, UserUsage};

use super::Output;

type Labels = Vec<(&'static str, String)>;

/// A name, its help, and its value.
type Row<T> = (&'static str, &'static str, fn(&T) -> u64);

const USER_GAUGES: [Row<UserUsage>; 8] = [
    ("user_connections", "Connections of a user to this node", |it| it.connections),
    ("user_locks", "Lock requests of a user in the cluster that hold or wait", |it| it.locks),
    ("user_queued", "Lock requests of a user in the cluster that wait", |it| it.queued),
    ("user_sessions", "Sessions and etcd leases of a user in the cluster", |it| it.sessions),
    ("user_waits", "Requests of a user on this node that are blocked on a key", |it| it.waits),
    ("user_watches", "Open etcd watches of a user on this node", |it| it.watches),
    ("user_feeds", "Feeds of a user in the cluster", |it| it.feeds),
    ("user_subscriptions", "Subscriptions of a user in the cluster", |it| it.subscriptions),
];

const USER_COUNTERS: [Row<UserUsage>; 2] = [
    ("user_paced", "Costly requests of a user that had to wait for their turn", |it| it.paced),
    ("user_refusals", "Requests and connections of a user refused at a limit", |it| it.refusals),
];

const LIMIT_GAUGES: [Row<LimitUse>; 2] = [
    ("limit_used", "Use of a shared limit, or of a quota, which also has the label prefix", |it| {
        it.used
    }),
    ("limit_max", "Size of that limit, without its headroom", |it| it.max),
];

pub(super) fn encode(out: &mut Output<'_>, Usage { users, limits, .. }: &Usage) -> fmt::Result {
    let users = || users.iter().map(|it| (vec![("user", it.user.clone())], it));
    for (name, help, value) in USER_GAUGES {
        family(out, (name, help, MetricType::Gauge), users(), |it| gauge(value(it)))?;
    }
    for (name, help, value) in USER_COUNTERS {
        family(out, (name, help, MetricType::Counter), users(), |it| ConstCounter::new(value(it)))?;
    }
    let help = "Time to apply the entries of a user, from all nodes, in the last minute";
    family(out, ("user_log_time_seconds", help, MetricType::Gauge), users(), |it| {
        ConstGauge::new(Duration::from_millis(it.log_time_ms).as_secs_f64())
    })?;
    for (name, help, value) in LIMIT_GAUGES {
        let limits = limits.iter().map(|it| (labels_of(it), it));
        family(out, (name, help, MetricType::Gauge), limits, |it| gauge(value(it)))?;
    }
    let largest = limits.iter().map(|it| {
        let user = it.user.as_ref().map(|user| ("user", user.clone()));
        (labels_of(it).into_iter().chain(user).collect(), it)
    });
    let help = "What the largest user has of that limit. A quota has no user";
    family(out, ("limit_largest_user", help, MetricType::Gauge), largest, |it| gauge(it.user_used))
}

pub(super) fn family<T, M: EncodeMetric>(
    out: &mut Output<'_>,
    (name, help, kind): (&str, &str, MetricType),
    mut series: impl Iterator<Item = (Labels, T)>,
    metric: impl Fn(T) -> M,
) -> fmt::Result {
    let mut family = out.0.encode_descriptor(name, help, None, kind)?;
    series.try_for_each(|(labels, it)| metric(it).encode(family.encode_family(&labels)?))
}

fn gauge(value: u64) -> ConstGauge {
    ConstGauge::new(value.try_into().unwrap_or(i64::MAX))
}

fn labels_of(limit: &LimitUse) -> Labels {
    let prefix = limit.prefix.as_ref().map(|prefix| ("prefix", prefix.clone()));
    [("limit", limit.name.clone())].into_iter().chain(prefix).collect()
}
