//! `lease`: shows the length of the master lease, and changes it.

use std::time::Duration;

use warlock_client::{Command, Error};
use warlock_node::status::{LeaseSource, LeaseStatus};

use crate::cluster::health::Survey;
use crate::cluster::operator::Operator;
use crate::cluster::survey::survey;
use crate::output::Output;
use crate::output::failure::Failure;

/// After shortening the lease, the command waits for the longer one if it ends within this time.
const LONGER_LEASE_WAIT_MS: u64 = 10_000;

/// Shows the lease, after setting it to `length` if there is one. Zero removes the stored length.
pub(super) async fn run(
    length: Option<Duration>,
    operator: &Operator,
    output: &Output,
) -> Result<(), Failure> {
    let wanted = length.map(|it| u64::try_from(it.as_micros().div_ceil(1000)).unwrap_or(u64::MAX));
    if let Some(millis) = wanted {
        store(millis, operator).await?;
    }
    let (lease, left_ms) = loop {
        let (_, survey) = survey(operator.client(), Duration::ZERO).await?;
        let lease = survey.status().lease.clone().ok_or_else(|| Failure::unexpected("STATUS"))?;
        let nodes = survey.reports().flat_map(|it| &it.nodes);
        let left_ms = nodes.filter_map(|it| it.lease_ms_left).max();
        let left_ms = left_ms.filter(|left| *left > lease.length_ms);
        let mut all = survey.reports().filter_map(|it| it.lease.as_ref());
        if let Some(other) =
            wanted.and_then(|millis| all.find(|it| !has_reached(it, millis, &survey)))
        {
            operator.pause(&format!("it is stored, but {}", summary(other))).await?;
        } else if wanted.is_none()
            || left_ms.is_none_or(|left| left > LONGER_LEASE_WAIT_MS)
            || operator.pause("the longer lease is still running").await.is_err()
        {
            break (lease, left_ms);
        }
    };
    output.progress_end();
    let longer = left_ms.map(|left| {
        let seconds = left.div_ceil(1000);
        format!("a longer one runs for another {seconds} s, and a failover would wait for it")
    });
    let warning = lease.too_short.as_ref().map(|it| format!("warning: {}", it.reason));
    let lines = [Some(summary(&lease)), longer, warning].into_iter().flatten();
    output.show(&lease, &(Vec::from_iter(lines).join("\n") + "\n"));
    Ok(())
}

/// The lines of `status` about the lease. The usual one, that of all settings, needs none.
pub(super) fn notes(survey: &Survey) -> impl Iterator<Item = String> {
    let leases = || survey.reports().filter_map(|it| it.lease.as_ref());
    let is_unusual = leases().any(|it| it.cluster_ms.is_some() || it.length_ms != it.setting_ms);
    let line = survey.status().lease.as_ref().filter(|_| is_unusual).map(summary);
    // The verdict of a node that is not ready says only what that node has found.
    let too_short = survey.short_lease().filter(|it| !survey.verdict().contains(&it.reason));
    line.into_iter().chain(too_short.map(|it| it.reason.clone()))
}

/// Repeats the command until the log has it. A node without a master may use the new length to
/// get one, so the first attempts may fail.
async fn store(millis: u64, operator: &Operator) -> Result<(), Failure> {
    let command = Command::new("CONFIG").arg("SET").arg("consensus.lease_ms");
    let command = command.arg(millis.to_string());
    loop {
        match operator.client().call(&command).await {
            Ok(_) => return Ok(()),
            Err(error @ (Error::Refused(_) | Error::Unknown(_))) => {
                operator.pause(&error.to_string()).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Whether the node has stored `millis`, or nothing for zero, and goes by that.
fn has_reached(lease: &LeaseStatus, millis: u64, survey: &Survey) -> bool {
    // A node's last heartbeat may still have wished the stored length.
    let may_be_setting_of = |node: &u16| {
        let own = survey.report_of(*node).and_then(|it| it.lease.as_ref());
        own.is_none_or(|it| it.setting_ms == lease.length_ms)
    };
    match millis {
        0 => {
            lease.cluster_ms.is_none()
                && lease.source == LeaseSource::Settings
                && lease.length_ms >= lease.setting_ms
                && lease.wished_by.iter().all(may_be_setting_of)
        }
        _ => lease.cluster_ms == Some(millis) && lease.length_ms == millis,
    }
}

/// The length in force, and where it comes from.
fn summary(lease: &LeaseStatus) -> String {
    let nodes = Vec::from_iter(lease.wished_by.iter().map(|id| format!("n{id}"))).join(", ");
    let source = match (lease.source, lease.cluster_ms) {
        (LeaseSource::Cluster, _) => "as set for the cluster".to_owned(),
        (LeaseSource::Settings, None) => {
            format!("from consensus.lease_ms in the settings of {nodes}")
        }
        (LeaseSource::Settings, Some(stored)) => {
            format!("from the settings of {nodes}, in place of the {stored} ms set for the cluster")
        }
        (LeaseSource::Change, _) => "and is being changed".to_owned(),
    };
    format!("the lease is {} ms, {source}", lease.length_ms)
}
