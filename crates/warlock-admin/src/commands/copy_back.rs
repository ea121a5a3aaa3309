//! Copies old keys into a cluster that serves, and overwrites none. `undo` takes them from before a
//! flush, and `import --match` from a backup.

use std::fs::File;
use std::process::ExitCode;

use serde_json::json;
use warlock_client::Client;
use warlock_client::internal::Login;
use warlock_errors::{AdminExit, ErrorCode};
use warlock_node::ExportOptions;
use warlock_resp::text::quote;

use super::security::acts;
use crate::cli::Import;
use crate::cli::undo::CopyBack;
use crate::cluster::query::{describe, warlock};
use crate::cluster::status::Status;
use crate::import::files::backup::Converted;
use crate::import::flushes::displaces;
use crate::import::undo::{Census, Copy, Named, Room, Selection, Tally};
use crate::output::failure::Failure;
use crate::output::{Output, bytes, counted};

/// The approximate memory that a key takes besides its name and value, in bytes.
const KEY_OVERHEAD: u64 = 64;

/// The keys to choose from.
pub(super) struct OldKeys {
    /// The keys, in the RDB format.
    pub(super) file: File,
    /// The databases to copy, and the memory that they took.
    pub(super) databases: Vec<u8>,
    pub(super) bytes: u64,
    /// What the file lacks.
    pub(super) left_out: Option<String>,
}

/// The source of the old keys.
pub(super) struct Origin {
    /// The keys are from the state before this slot.
    pub(super) slot: u64,
    /// The text that identifies the copy in the audit trail.
    pub(super) act: String,
    /// A line for the operator, which may be empty.
    pub(super) headline: String,
    /// Whether `--yes` is needed without a terminal.
    pub(super) needs_consent: bool,
}

/// Whether the backend is `redis`, for each node whose backend is known.
pub(super) fn are_on_redis(status: &Status) -> Vec<bool> {
    status.nodes.iter().filter_map(|it| Some(it.backend.as_ref()?.starts_with("redis"))).collect()
}

/// Runs `import --match`.
pub(super) async fn from_backup(
    request: &Import,
    client: &Client,
    login: Login,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let takes_payloads = !are_on_redis(&describe(client, "STATUS").await?).contains(&true);
    output.progress("reading the backup");
    let Converted { file, export } = Converted::open(&request.source, ExportOptions::UNDO)?;
    output.progress_end();
    let (slot, length) = (export.meta.slot.position(), file.metadata().map_or(0, |it| it.len()));
    let pattern = request.back.pattern.as_ref().map(|it| quote(&it.text)).unwrap_or_default();
    let origin = Origin {
        slot,
        act: format!("import of {pattern} from the backup of {}, slot {}", export.date(), slot - 1),
        headline: format!("The backup is of {}.\n", export.date()),
        needs_consent: false,
    };
    let left_out = export
        .exported
        .has_import_marker
        .then(|| "whatever an import had yet to copy when the backup was taken".to_owned());
    let (databases, bytes) = ((0..16).collect(), length + KEY_OVERHEAD * export.exported.keys);
    let old = OldKeys { file, databases, bytes, left_out };
    copy_back(&request.back, &origin, old, takes_payloads, (client, login), output).await
}

/// Counts the keys, has the operator confirm, and copies them. `takes_payloads` is false for a
/// backing Redis.
pub(super) async fn copy_back(
    request: &CopyBack,
    origin: &Origin,
    OldKeys { file, databases, bytes, left_out }: OldKeys,
    takes_payloads: bool,
    (client, login): (&Client, Login),
    output: &Output,
) -> Result<ExitCode, Failure> {
    let [begins, finished] = ["begins", "is finished"].map(|it| format!("{} {it}", origin.act));
    let earlier = acts(client).await?;
    let selection = Selection {
        slot: origin.slot,
        databases: &databases,
        flushed_bytes: bytes,
        may_evict: request.evict,
        pattern: request.pattern.as_ref().map(|it| &it.compiled),
        prefix: request.prefix.as_deref(),
        takes_payloads,
        may_resume: !is_flushed_since(&earlier, &begins, &databases),
    };
    let options = client.options();
    let mut copy = Copy::new((&options.addresses, login), options.call_timeout, selection, file)?;
    let census = copy.census(output.meter(|keys| format!("looking up keys: {keys}")))?;
    output.progress_end();
    let is_repeated =
        earlier.iter().any(|it| it.1.contains(&finished) && !it.1.contains(": 0 keys"));
    require_room(request, &census)?;
    confirm(request, origin, &census, is_repeated, output)?;
    let note = async |text| client.call(&warlock("AUDIT").arg("NOTE").arg(text)).await;
    note(format!("{begins}, for {}", counted(census.keys, "key"))).await?;
    let tally = copy.run(output.meter(|keys| format!("copying: {keys} of {} keys", census.keys)));
    output.progress_end();
    let tally = tally.map_err(|it| {
        Failure::new(ErrorCode::Unknown, format!("the copy is incomplete: {}", it.message))
            .advise("Remove the cause, and run the command again. It continues where it stopped.")
    })?;
    note(format!("{finished}: {} copied", counted(tally.copied + tally.under_prefix, "key")))
        .await?;
    copy.conclude()?;
    if is_flushed_since(&acts(client).await?, &begins, &databases) {
        let message = "a database was flushed during the copy, so keys may be missing again";
        return Err(Failure::new(ErrorCode::Unknown, message).advise("Repeat it with --again."));
    }
    Ok(summarize(&tally, left_out.as_deref(), request, output))
}

/// Whether one of the databases was flushed or swapped after the last audit record with this text.
fn is_flushed_since(acts: &[(u64, String)], text: &str, databases: &[u8]) -> bool {
    let last = acts.iter().rposition(|it| it.1.contains(text));
    last.is_some_and(|last| acts[last..].iter().any(|it| displaces(&it.1, databases)))
}

fn summarize(
    tally: &Tally,
    left_out: Option<&str>,
    request: &CopyBack,
    output: &Output,
) -> ExitCode {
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
fn require_room(request: &CopyBack, census: &Census) -> Result<(), Failure> {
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

fn confirm(
    request: &CopyBack,
    origin: &Origin,
    census: &Census,
    is_repeated: bool,
    output: &Output,
) -> Result<(), Failure> {
    let Census { keys, missing, locks, existing, room, is_resumed, is_restarted, .. } = census;
    let more = if *is_resumed { " more, after an interrupted run" } else { "" };
    let mut text = origin.headline.clone();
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
        text += &format!(
            "warning: the {} has run before. Keys that it has copied, and that were deleted since \
             then, would return.\n",
            origin.act
        );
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
    let next = match (request.yes || !origin.needs_consent, returns && !request.again) {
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
    if *copied == 0 && others.iter().all(|it| it.0 == 0) {
        return "0 keys copied back: none matches\n".to_owned();
    }
    let others = others.into_iter().filter(|it| it.0 > 0);
    let others = others.map(|(count, text)| format!("{} {text}", counted(count, "key")));
    format!("{} copied back\n{}", counted(*copied, "key"), String::from_iter(others))
}

fn listed(keys: &Named) -> String {
    let more = (keys.count > keys.examples.len() as u64).then_some("...");
    keys.examples.iter().map(String::as_str).chain(more).map(|it| format!("  {it}\n")).collect()
}
