//! `undo`: lists the flushes that the nodes have kept, and copies the keys of one back.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;
use warlock_client::Client;
use warlock_client::internal::Login;
use warlock_errors::ErrorCode;
use warlock_node::status::FlushStatus;
use warlock_resp::text::escape;

use super::copy_back::{OldKeys, Origin, are_on_redis, copy_back};
use super::security::acts;
use crate::cli::undo::Undo;
use crate::cluster::status::Node;
use crate::cluster::survey::{SETTLING_MAX, survey};
use crate::machine::{Machine, warlockd};
use crate::output::Output;
use crate::output::failure::Failure;

/// How long a node takes to report a flush.
const KEPT_WITHIN: Duration = Duration::from_secs(2);

/// A flush, and the nodes that have kept it. Its JSON form is a public interface.
#[derive(Serialize)]
pub(super) struct Kept<'a> {
    #[serde(flatten)]
    flush: &'a FlushStatus,
    nodes: Vec<u16>,
}

/// The flushes that these nodes report, oldest first.
pub(super) fn flushes(nodes: &[Node]) -> Vec<Kept<'_>> {
    let mut all = BTreeMap::new();
    for node in nodes {
        for flush in node.rollback.iter().flat_map(|it| &it.flushes) {
            all.entry(flush.slot).or_insert(Kept { flush, nodes: Vec::new() }).nodes.push(node.id);
        }
    }
    all.into_values().collect()
}

impl fmt::Display for Kept<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = Vec::from_iter(self.nodes.iter().map(|id| format!("n{id}")));
        write!(f, "{}: can be undone on {}", self.flush, nodes.join(", "))
    }
}

pub(super) async fn undo(
    request: &Undo,
    client: &Client,
    login: Login,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let Some(slot) = request.slot else {
        return list(client, output).await.map(|()| ExitCode::SUCCESS);
    };
    let (membership, survey) = survey(client, SETTLING_MAX).await?;
    let (backends, flushes) = (are_on_redis(survey.status()), flushes(&survey.status().nodes));
    let listed = flushes.iter().find(|it| it.flush.slot == slot).map(|it| it.flush);
    let cluster_id = membership.cluster_id.unwrap_or_default();
    let rebuilt = rebuild(request, (slot, &cluster_id), !backends.contains(&false), output);
    let old = match (rebuilt, listed) {
        (Ok(rebuilt), _) if !rebuilt.databases.is_empty() => rebuilt,
        (Err(failure), Some(_)) => return Err(failure),
        (rebuilt, _) => {
            let why = rebuilt.err().map(|it| format!(": {}", it.message)).unwrap_or_default();
            let message = format!("no flush of a key was found in slot {slot}{why}");
            let next =
                "`warlock-admin undo` lists the slots. For an older flush, restore a backup.";
            return Err(Failure::new(ErrorCode::InvalidUsage, message).advise(next));
        }
    };
    let origin = Origin {
        slot,
        act: format!("undo of slot {slot}"),
        headline: listed.map(|it| format!("{it}.\n")).unwrap_or_default(),
        needs_consent: true,
    };
    let takes_payloads = !backends.contains(&true);
    copy_back(&request.back, &origin, old, takes_payloads, (client, login), output).await
}

/// Of the flushes of a database between two snapshots, nodes report only the largest. The audit
/// trail has the others.
async fn list(client: &Client, output: &Output) -> Result<(), Failure> {
    let acts = acts(client).await.unwrap_or_default();
    let newest = acts.iter().rfind(|it| it.1.starts_with("FLUSH")).map(|it| it.0);
    let (_, mut found) = survey(client, SETTLING_MAX).await?;
    let last_kept = |it: &Kept<'_>| it.flush.reach.map_or(it.flush.slot, |[_, last]| last);
    if newest > flushes(&found.status().nodes).iter().map(last_kept).max() {
        sleep(KEPT_WITHIN).await;
        (_, found) = survey(client, SETTLING_MAX).await?;
    }
    let flushes = flushes(&found.status().nodes);
    if flushes.is_empty() {
        output.show(&json!({ "flushes": [], "others": [] }), "no flush can be undone\n");
        return Ok(());
    }
    let is_listed = |slot: u64| flushes.iter().any(|it| it.flush.slot == slot);
    let others = acts.iter().filter(|it| it.1.starts_with("FLUSH") && !is_listed(it.0));
    let is_kept = |slot: u64| {
        let mut reaches = flushes.iter().map(|it| it.flush.reach.unwrap_or([it.flush.slot, slot]));
        reaches.any(|[first, last]| (first..=last).contains(&slot))
    };
    let others = Vec::from_iter(others.filter(|it| is_kept(it.0)));
    let mut lines = BTreeMap::from_iter(flushes.iter().map(|it| (it.flush.slot, it.to_string())));
    lines.extend(others.iter().map(|(slot, act)| (*slot, format!("slot {slot} {}", escape(act)))));
    let text = String::from_iter(lines.into_values().map(|it| it + "\n"))
        + "\nOn one of these nodes, run `sudo warlock-admin undo SLOT`.\n";
    let others = Vec::from_iter(others.iter().map(|it| it.0));
    output.show(&json!({ "flushes": flushes, "others": others }), &text);
    Ok(())
}

/// Has `warlockd` write the data from before the flush into a temporary RDB file.
fn rebuild(
    request: &Undo,
    (slot, cluster_id): (u64, &str),
    is_on_redis: bool,
    output: &Output,
) -> Result<OldKeys, Failure> {
    let failed = |why: &dyn fmt::Display| {
        let message = format!("cannot read the data before the flush: {why}");
        Failure::new(ErrorCode::DataDirUnusable, message).advise(
            "Run the command with sudo on a node that has the flush, with room in TMPDIR. \
             --config or --data-dir names another node.",
        )
    };
    let mut command = Command::new(warlockd());
    let usual = || request.data_dir.is_none().then(|| Machine::this().settings_file());
    for (flag, path) in [
        ("--config", request.config.clone().or_else(usual)),
        ("--data_dir", request.data_dir.clone()),
    ] {
        command.args(path.iter().flat_map(|it| [flag.as_ref(), it.as_os_str()]));
    }
    command.envs(is_on_redis.then_some(("WARLOCK_BACKEND_KIND", "redis")));
    command.args(["flushed", &slot.to_string(), cluster_id]).stderr(Stdio::piped());
    let file = tempfile::tempfile().map_err(|it| failed(&format!("TMPDIR: {it}")))?;
    output.progress("reading the data before the flush");
    let mut child =
        file.try_clone().and_then(|it| command.stdout(it).spawn()).map_err(|it| failed(&it))?;
    let (mut last, mut databases, mut bytes, mut left_out) = (None, Vec::new(), 0, None);
    for line in child
        .stderr
        .take()
        .into_iter()
        .flat_map(|it| BufReader::new(it).lines().map_while(Result::ok))
    {
        let line = line.trim_start_matches("warlockd: ");
        match line.split_once(": ") {
            Some(("bytes", number)) => bytes = number.parse().unwrap_or(0),
            Some(("left out", text)) => left_out = Some(text.to_owned()),
            Some(("database", number)) => databases.extend(number.parse::<u8>()),
            Some(("warning", text)) => output.remark(line, &json!({ "warning": text })),
            Some(("replaying the log", _)) => output.remark(line, &json!({ "progress": line })),
            Some(_) | None => last = Some(line.to_owned()),
        }
    }
    output.progress_end();
    match child.wait().map_err(|it| failed(&it))? {
        status if status.success() => Ok(OldKeys { file, databases, bytes, left_out }),
        status => Err(failed(&last.unwrap_or_else(|| status.to_string()))),
    }
}
