//! The metrics of each user's waits, holds and losses (H6).

use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::{EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use warlock_node::statistics::lock_history::meters::{Times, UserMeters};
use warlock_store::HoldEnd;

use super::Output;

pub(super) fn encode(out: &mut Output<'_>, users: &[UserMeters]) -> fmt::Result {
    let help = "Time from the request to the grant, of all locks of a user in the cluster";
    histograms(out, ("user_lock_wait_seconds", help), users, |it| &it.waits)?;
    let help = "Time from the grant to the end, of all locks of a user in the cluster";
    histograms(out, ("user_lock_hold_seconds", help), users, |it| &it.holds)?;
    let help = "Locks of a user in the cluster that ended without a release, by cause";
    let mut family = out.0.encode_descriptor("user_locks_lost", help, None, MetricType::Counter)?;
    for meters in users {
        for end in HoldEnd::ALL.into_iter().filter(|it| *it != HoldEnd::Released) {
            let labels = [("user", meters.user.as_str()), ("cause", end.name())];
            ConstCounter::new(meters.ends[end as usize]).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

fn histograms(
    out: &mut Output<'_>,
    (name, help): (&str, &str),
    users: &[UserMeters],
    times_of: fn(&UserMeters) -> &Times,
) -> fmt::Result {
    let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
    let mut family = out.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
    for meters in users {
        let Times { counts, sum_ms } = times_of(meters);
        let bounds = (0..counts.len() - 1).map(|place| seconds(1 << (2 * place)));
        let buckets = Vec::from_iter(bounds.chain([f64::MAX]).zip(*counts));
        let (labels, count) = ([("user", meters.user.as_str())], counts.iter().sum());
        let mut series = family.encode_family(&labels)?;
        series.encode_histogram::<NoLabelSet>(seconds(*sum_ms), count, &buckets, None)?;
    }
    Ok(())
}
