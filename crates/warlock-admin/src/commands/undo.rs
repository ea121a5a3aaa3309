//! `undo`: lists the flushes that the nodes have kept, and copies the keys of one back.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;
use warlock_client::Client;
use warlock_client::internal::Login;
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::status::FlushStatus;
use warlock_resp::text::{escape, quote};

use super::security::acts;
use crate::cli::undo::Undo;
use crate::cluster::query::warlock;
use crate::cluster::status::Node;
use crate::cluster::survey::{SETTLING_MAX, survey};
use crate::import::undo::{Census, Copy, Named, Room, Selection, Tally};
use crate::machine::{Machine, warlockd};
use crate::output::failure::Failure;
use crate::output::{Output, bytes, counted};

/// Time between two reports of the progress on a terminal, and in a log.
const PROGRESS_APART: Duration = Duration::from_millis(200);
const LINES_APART: Duration = Duration::from_secs(5);

/// How long a node takes to report a flush.
const KEPT_WITHIN: Duration = Duration::from_secs(2);

/// The data from before a flush, as `warlockd flushed` describes it.
struct Rebuilt {
    /// In the format RDB.
    file: File,
    /// The databases that the flush has emptied, and the memory that they took.
    databases: Vec<u8>,
    bytes: u64,
    /// What the file lacks.
    left_out: Option<String>,
}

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
    let (nodes, flushes) = (&survey.status().nodes, flushes(&survey.status().nodes));
    let on_redis = nodes.iter().map(|it| it.backend.as_ref().map(|it| it.starts_with("redis")));
    let on_redis = Vec::from_iter(on_redis.flatten());
    let listed = flushes.iter().find(|it| it.flush.slot == slot).map(|it| it.flush);
    let cluster_id = membership.cluster_id.unwrap_or_default();
    let rebuilt = rebuild(request, (slot, &cluster_id), !on_redis.contains(&false), output);
    let Rebuilt { file, databases, bytes, left_out } = match (rebuilt, listed) {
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
    let [begins, finished] =
        ["begins", "is finished"].map(|it| format!("undo of slot {slot} {it}"));
    let earlier = acts(client).await?;
    let selection = Selection {
        slot,
        databases: &databases,
        flushed_bytes: bytes,
        may_evict: request.evict,
        pattern: request.pattern.as_deref(),
        prefix: request.prefix.as_deref(),
        takes_payloads: !on_redis.contains(&true),
        may_resume: !is_flushed_since(&earlier, &begins, &databases),
    };
    let options = client.options();
    let mut copy = Copy::new((&options.addresses, login), options.call_timeout, selection, file)?;
    let census = copy.census(progress(output, |keys| format!("looking up keys: {keys}")))?;
    output.progress_end();
    let is_repeated =
        earlier.iter().any(|it| it.1.contains(&finished) && !it.1.contains(": 0 keys"));
    require_room(request, &census)?;
    confirm(request, listed, &census, is_repeated, output)?;
    let note = async |text| client.call(&warlock("AUDIT").arg("NOTE").arg(text)).await;
    note(format!("{begins}, for {}", counted(census.keys, "key"))).await?;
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
    if is_flushed_since(&acts(client).await?, &begins, &databases) {
        let message = "a database was flushed during the undo, so keys may be missing again";
        return Err(Failure::new(ErrorCode::Unknown, message).advise("Repeat it with --again."));
    }
    Ok(summarize(&tally, left_out.as_deref(), request, output))
}

/// Whether one of the databases was flushed after the last act that has this text.
fn is_flushed_since(acts: &[(u64, String)], text: &str, databases: &[u8]) -> bool {
    let empties = |act: &str| {
        let names = |database| act.contains(&format!("database {database} "));
        act.starts_with("FLUSHALL") || (act.starts_with("FLUSHDB") && databases.iter().any(names))
    };
    let last = acts.iter().rposition(|it| it.1.contains(text));
    last.is_some_and(|last| acts[last..].iter().any(|it| empties(&it.1)))
}

fn summarize(tally: &Tally, left_out: Option<&str>, request: &Undo, output: &Output) -> ExitCode {
    let (mut object, mut text) = (json!(tally), report(tally, request.prefix.as_deref()));
    if let Some(what) = left_out {
        object["left_out"] = json!(what);
        text += &format!("left out: {what}\n");
    }
    output.show(&object, &text);
    let is_whole = tally.left_out() == 0 && left_out.is_none();
    if is_whole { 0 } else { AdminExit::LeftOut.code() }.into()
}

/// Refuses a copy that would fill the cluster, or evict keys without consent.
fn require_room(request: &Undo, census: &Census) -> Result<(), Failure> {
    let Some(Room { bytes: free, evicts }) = census.room else { return Ok(()) };
    if census.bytes <= free || (evicts && request.evict) {
        return Ok(());
    }
    let message = format!(
        "the keys need about {}, and {} are free; nothing was changed",
        bytes(census.bytes),
        bytes(free)
    );
    Err(Failure::new(ErrorCode::OutOfMemory, message).advise(match evicts {
        true => "Raise the memory limit, select keys with --match, or evict others with --evict.",
        false => "Raise the memory limit, delete keys, or select fewer with --match.",
    }))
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
) -> Result<Rebuilt, Failure> {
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
        status if status.success() => Ok(Rebuilt { file, databases, bytes, left_out }),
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
    let Census { keys, missing, locks, existing, room, is_resumed, is_restarted, .. } = census;
    let more = if *is_resumed { " more, after an interrupted run" } else { "" };
    let mut text = flush.map(|it| format!("{it}.\n")).unwrap_or_default();
    text += &format!("To copy back: {}{more}.\n", counted(*missing, "key"));
    let free = room.map(|it| format!(" of the {} that are free", bytes(it.bytes)));
    text += &format!("Memory: about {}{}.\n", bytes(census.bytes), free.unwrap_or_default());
    if existing.count > 0 {
        let old = match &request.prefix {
            Some(prefix) => format!("Their old values go under the prefix {}", quote(prefix)),
            None => "--prefix would put their old values beside them".to_owned(),
        };
        text += &format!(
            "Keys with another value, which stay as they are: {}. {old}.\n{}",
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
        "bytes": census.bytes,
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

fn report(tally: &Tally, prefix: Option<&str>) -> String {
    let Tally { copied, existing, session_keys, pending_deleted, .. } = tally;
    let prefix = prefix.unwrap_or_default();
    let named = |keys: &Named, text: &str| (keys.count, format!("{text}:\n{}", listed(keys)));
    let others = [
        (tally.unchanged, "had the old value already\n".to_owned()),
        (
            tally.under_prefix,
            format!("existed, and the old value is under the prefix {}\n", quote(prefix)),
        ),
        (tally.expired, "had expired\n".to_owned()),
        (tally.unknown, "may be left out: a node failed, and the value differs now\n".to_owned()),
        (tally.left_out_earlier, "left out by the interrupted run\n".to_owned()),
        named(existing, "existed with another value, and stayed unchanged"),
        named(session_keys, "of a session left out; only its owner can set it again"),
        named(pending_deleted, "copied without the pending entries of deleted messages"),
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
