//! What `status` says about archives and backups (V8).

use warlock_node::status::ArchiveStatus;
use warlock_resp::text::escape;

use crate::cluster::status::Status;
use crate::output::time_span;

/// A backup is recent for as long as the alert `WarlockNoRecentBackup` accepts it.
const BACKUP_RECENT_MS: u64 = 2 * 86_400_000;

/// The archive lag above which `status` warns, even if the archiver has reported no problem.
const LAG_USUAL_MS: u64 = 300_000;

/// The advice for a cluster without an archive.
pub(super) const HOW_TO_ARCHIVE: &str = "To survive the loss of all machines, run `sudo \
    warlock-archive setup s3://BUCKET/FOLDER --key-out archive.key`.";

/// A paragraph about what would remain if all machines were lost.
pub(super) fn summary(status: &Status) -> Option<String> {
    let archives = status.archives.as_ref()?;
    let mut text = String::from_iter(archives.iter().map(archive_lines));
    let backup = status.backup_age_ms.map(|age| format!("last backup: {} ago\n", time_span(age)));
    text.extend(backup);
    if archives.is_empty() && status.backup_age_ms.is_none_or(|age| age > BACKUP_RECENT_MS) {
        text += &format!("archive: none, and no recent backup is known. {HOW_TO_ARCHIVE}\n");
    }
    Some(format!("\n{text}"))
}

fn archive_lines(archive: &ArchiveStatus) -> String {
    let (store, archiver) = (escape(&archive.store), escape(&archive.archiver.name));
    let state = match archive.lag_ms {
        Some(lag_ms) => format!("{} behind", time_span(lag_ms)),
        None => "nothing can be restored yet".to_owned(),
    };
    let warning = match &archive.problem {
        _ if !archive.is_live() => Some(format!(
            "no archiver has reported for {}: see `systemctl status warlock-archive`",
            time_span(archive.silent_ms)
        )),
        Some(problem) => Some(escape(problem)),
        None => (archive.behind_ms() > LAG_USUAL_MS).then(|| "it is far behind".to_owned()),
    };
    let warning = warning.map(|it| format!("warning: archive: {it}\n")).unwrap_or_default();
    format!("archive {store}: {state}, written by {archiver}\n{warning}")
}
