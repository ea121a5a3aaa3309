//! `undo`: lists the flushes that the nodes have kept, and copies the keys of one back.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::json;
use warlock_client::Client;
use warlock_client::internal::Login;
use warlock_errors::ErrorCode;
use warlock_node::status::FlushStatus;

use super::security::acts;
use crate::cli::undo::Undo;
use crate::cluster::query::warlock;
use crate::cluster::status::Node;
use crate::cluster::survey::{SETTLING_MAX, survey};
use crate::import::undo::{Census, Copy, Named, Selection, Tally};
use crate::machine::{Machine, warlockd};
use crate::output::failure::Failure;
use crate::output::{Output, counted, printable};

/// Time between two reports of the progress on a terminal, and in a log.
const PROGRESS_APART: Duration = Duration::from_millis(200);
const LINES_APART: Duration = Duration::from_secs(5);

/// The newest flushes that are listed from the audit trail.
const OTHERS_MAX: usize = 10;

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
) -> Result<(), Failure> {
    let (membership, survey) = survey(client, SETTLING_MAX).await?;
    let (nodes, flushes) = (&survey.status().nodes, flushes(&survey.status().nodes));
    let Some(slot) = request.slot else {
        list(&flushes, &acts(client).await.unwrap_or_default(), output);
        return Ok(());
    };
    let listed = flushes.iter().find(|it| it.flush.slot == slot).map(|it| it.flush);
    let rebuilt = rebuild(request, slot, &membership.cluster_id.unwrap_or_default(), output);
    let (file, databases) = match (rebuilt, listed) {
        (Ok((file, _)), Some(flush)) => (file, flush.databases.clone()),
        (Ok((file, databases)), None) if !databases.is_empty() => (file, databases),
        (Err(failure), Some(_)) => return Err(failure),
        (rebuilt, None) => {
            let why = rebuilt.err().map(|it| format!(": {}", it.message)).unwrap_or_default();
            let message = format!("no flush in slot {slot} was found{why}");
            let next =
                "`warlock-admin undo` lists the slots. For an older flush, restore a backup.";
            return Err(Failure::new(ErrorCode::InvalidUsage, message).advise(next));
        }
    };
    let selection = Selection {
        slot,
        databases: &databases,
        pattern: request.pattern.as_deref(),
        prefix: request.prefix.as_deref(),
        takes_payloads: !nodes
            .iter()
            .filter_map(|it| it.backend.as_ref())
            .any(|it| it.starts_with("redis")),
    };
    let options = client.options();
    let mut copy = Copy::new((&options.addresses, login), options.call_timeout, selection, file)?;
    let census = copy.census(progress(output, |keys| format!("looking up keys: {keys}")))?;
    output.progress_end();
    let finished = format!("undo of slot {slot} is finished");
    let is_repeated = acts(client).await?.iter().any(|it| it.1.contains(&finished));
    confirm(request, listed, &census, is_repeated, output)?;
    let note = async |text| client.call(&warlock("AUDIT").arg("NOTE").arg(text)).await;
    note(format!("undo of slot {slot} begins, for {}", counted(census.keys, "key"))).await?;
    let tally =
        copy.run(progress(output, |keys| format!("copying: {keys} of {} keys", census.keys)));
    output.progress_end();
    let tally = tally.map_err(|it| {
        Failure::new(ErrorCode::Unknown, format!("the undo is incomplete: {}", it.message))
            .advise("Remove the cause, and run the command again. It continues where it stopped.")
    })?;
    note(format!("{finished}: {} copied", counted(tally.copied + tally.under_prefix, "key")))
        .await?;
    copy.conclude()?;
    output.show(&tally, &report(&tally, request.prefix.as_deref().unwrap_or_default()));
    Ok(())
}

/// Of the flushes of a database between two snapshots, nodes report only the largest. The audit
/// trail has the others.
fn list(flushes: &[Kept<'_>], acts: &[(u64, String)], output: &Output) {
    let Some(first) = flushes.first() else {
        return output.show(&json!({ "flushes": [], "others": [] }), "no flush can be undone\n");
    };
    let is_listed = |slot: u64| flushes.iter().any(|it| it.flush.slot == slot);
    let others = acts.iter().filter(|it| it.1.starts_with("FLUSH") && !is_listed(it.0));
    let others = Vec::from_iter(others.filter(|it| it.0 > first.flush.slot).rev().take(OTHERS_MAX));
    let mut lines = BTreeMap::from_iter(flushes.iter().map(|it| (it.flush.slot, it.to_string())));
    lines.extend(
        others.iter().map(|(slot, act)| (*slot, format!("slot {slot} {}", printable(act)))),
    );
    let text = String::from_iter(lines.into_values().map(|it| it + "\n"))
        + "\nOn one of these nodes, run `sudo warlock-admin undo SLOT`.\n";
    let others = Vec::from_iter(others.iter().rev().map(|it| it.0));
    output.show(&json!({ "flushes": flushes, "others": others }), &text);
}

/// Has `warlockd` write the data from before the flush into a temporary RDB file. Also returns the
/// databases that the log shows as flushed.
fn rebuild(
    request: &Undo,
    slot: u64,
    cluster_id: &str,
    output: &Output,
) -> Result<(File, Vec<u8>), Failure> {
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
    command.args(["flushed", &slot.to_string(), cluster_id]).stderr(Stdio::piped());
    let file = tempfile::tempfile().map_err(|it| failed(&format!("TMPDIR: {it}")))?;
    output.progress("reading the data before the flush");
    let mut child =
        file.try_clone().and_then(|it| command.stdout(it).spawn()).map_err(|it| failed(&it))?;
    let (mut last, mut databases) = (None, Vec::new());
    for line in child
        .stderr
        .take()
        .into_iter()
        .flat_map(|it| BufReader::new(it).lines().map_while(Result::ok))
    {
        let line = line.trim_start_matches("warlockd: ");
        match line.split_once(": ") {
            Some(("database", "all")) => databases.extend(0..=u8::MAX),
            Some(("database", number)) => databases.extend(number.parse::<u8>()),
            Some(("warning", text)) => output.remark(line, &json!({ "warning": text })),
            Some(("replaying the log", _)) => output.remark(line, &json!({ "progress": line })),
            Some(_) | None => last = Some(line.to_owned()),
        }
    }
    output.progress_end();
    match child.wait().map_err(|it| failed(&it))? {
        status if status.success() => Ok((file, databases)),
        status => Err(failed(&last.unwrap_or_else(|| status.to_string()))),
    }
}

fn confirm(
    request: &Undo,
    flush: Option<&FlushStatus>,
    census: &Census,
    is_repeated: bool,
    output: &Output,
) -> Result<(), Failure> {
    let Census { keys, locks, existing, is_resumed, is_restarted } = census;
    let more = if *is_resumed { " more, after an interrupted run" } else { "" };
    let mut text = flush.map(|it| format!("{it}.\n")).unwrap_or_default();
    text += &format!("To copy back: {}{more}.\n", counted(keys - existing.count, "key"));
    if existing.count > 0 {
        let old = match &request.prefix {
            Some(prefix) => format!("Their old values go under the prefix {prefix:?}"),
            None => "--prefix would put their old values beside them".to_owned(),
        };
        text += &format!(
            "Existing keys, which stay as they are: {}. {old}.\n{}",
            existing.count,
            listed(existing)
        );
    }
    text += &format!(
        "Keys that look like Redis locks: {locks}. Such a key blocks others again until its \
         deadline. Native locks and sessions do not return.\n"
    );
    let returns = (is_repeated && !is_resumed) || *is_restarted;
    if returns {
        text += "warning: an undo of this flush has run before. Keys that it has copied, and that \
                 were deleted since then, would return.\n";
    }
    let unconfirmed = Failure::new(ErrorCode::NotConfirmed, "nothing was changed");
    if output.can_ask && !request.yes {
        return output
            .confirms(&text)
            .then_some(())
            .ok_or(unconfirmed.advise("To go on, type yes."));
    }
    let object = json!({
        "keys": keys,
        "locks": locks,
        "existing": existing,
        "resumed": is_resumed,
        "repeated": returns,
    });
    output.remark(text.trim_end(), &object);
    let next = match (request.yes, returns && !request.again) {
        (true, false) => return Ok(()),
        (_, true) => "To go on, add --yes and --again.",
        (false, false) => "To go on, add --yes.",
    };
    Err(unconfirmed.advise(next))
}

fn report(tally: &Tally, prefix: &str) -> String {
    let Tally { copied, under_prefix, existing, expired, unknown } = tally;
    let others = [
        (*under_prefix, format!("existed, and the old value is under the prefix {prefix:?}\n")),
        (*expired, "had expired\n".to_owned()),
        (*unknown, "copied unless they existed: a node failed before it replied\n".to_owned()),
        (existing.count, format!("existed, and stayed unchanged:\n{}", listed(existing))),
    ];
    let others = others.into_iter().filter(|it| it.0 > 0);
    let others = others.map(|(count, text)| format!("{} {text}", counted(count, "key")));
    format!("{} copied back\n{}", counted(*copied, "key"), String::from_iter(others))
}

fn listed(keys: &Named) -> String {
    let more = (keys.count > keys.examples.len() as u64).then_some("...");
    keys.examples.iter().map(String::as_str).chain(more).map(|it| format!("  {it}\n")).collect()
}

/// Shows a number of keys now and then.
fn progress(output: &Output, text: impl Fn(u64) -> String) -> impl FnMut(u64) {
    let (mut shown, is_terminal) = (Instant::now(), output.shows_progress());
    move |keys| {
        if shown.elapsed() >= if is_terminal { PROGRESS_APART } else { LINES_APART } {
            shown = Instant::now();
            match is_terminal {
                true => output.progress(&text(keys)),
                false => output.remark(&text(keys), &json!({ "progress": text(keys) })),
            }
        }
    }
}
