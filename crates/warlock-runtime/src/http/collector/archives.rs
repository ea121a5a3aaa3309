//! The metrics of the cluster's archives.

use std::fmt;
use std::time::Duration;

use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use warlock_node::status::ArchiveStatus;

use super::Output;
use super::usage::family;

pub(super) fn encode(out: &mut Output<'_>, archives: &[ArchiveStatus]) -> fmt::Result {
    let labels = |it: &ArchiveStatus| vec![("store", it.store.clone()), ("id", it.id.clone())];
    let series = || archives.iter().map(|it| (labels(it), it));
    let help = "Age of the newest state that can be restored from an archive. Absent without one";
    family(out, ("archive_lag_seconds", help, MetricType::Gauge), series(), |it| {
        ConstGauge::new(Duration::from_millis(it.behind_ms()).as_secs_f64())
    })?;
    let help = "1 while the archiver reports a problem, which `warlock-admin status` shows";
    family(out, ("archive_has_problem", help, MetricType::Gauge), series(), |it| {
        ConstGauge::new(i64::from(it.problem.is_some()))
    })
}
