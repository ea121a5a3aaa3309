//! `warlockd log`: lists the commands in the log of a stopped node.

use std::fmt;
use std::io::{self, Write};
use std::ops::ControlFlow;

use serde::Serialize;
use warlock_node::{Date, History, LoggedCommand};
use warlock_resp::text::{decode, escape_json, quote, quote_if_needed};
use warlock_settings::{Durability, Settings};
use warlock_wal::IDENTITY_FILE;

use super::directory;
use super::offline::{self, InDirectory, OfflineError};

/// Why the log is not listed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ListingError {
    #[error("data_dir = {0}: no node has its data there. Give the node's settings with --config")]
    NoData(String),
    #[error("cannot write the listing: {0}")]
    Output(io::Error),
}

/// Writes one line for each command to `out`. Returns notes for the operator.
pub(crate) fn list(
    settings: &Settings,
    as_json: bool,
    out: &mut impl Write,
) -> Result<Vec<String>, OfflineError<ListingError>> {
    let path = &settings.data_dir;
    if !path.join(IDENTITY_FILE).try_exists().in_directory(settings)? {
        return Err(OfflineError::Refused(ListingError::NoData(path.display().to_string())));
    }
    let disk = directory::open(path, Durability::Fsync).in_directory(settings)?;
    let _ownership = offline::BackendOwnership(disk.path().clone());
    let options = directory::with_backend(settings, &disk).in_directory(settings)?;
    let (history, outliner) = History::open(&disk, &options).in_directory(settings)?;
    let listed = history.visit(outliner, |command| {
        let written = match as_json {
            true => write_json(&command, out),
            false => writeln!(out, "{}", Line(&command)),
        };
        written.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    });
    match listed.in_directory(settings)?.break_value().map_or_else(|| out.flush(), Err) {
        // A reader such as `head` may stop early.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(OfflineError::Refused(ListingError::Output(error)))
        }
        Ok(()) | Err(_) => {
            // The listing does not show a flush that a script has called.
            let flushes = history.flushes().iter().map(ToString::to_string);
            Ok(history.notes().chain(flushes).chain([history.reach().to_string()]).collect())
        }
    }
}

/// A line of `log --json`, which is a public interface.
#[derive(Serialize)]
struct JsonLine<'a> {
    slot: u64,
    time: String,
    /// The name, or `#` and the user's number if the name is unknown.
    user: &'a str,
    /// `INCOMPLETE` lacks its first parts, and `INTERNAL ADMIN` is a security change by a node.
    command: &'a str,
    keys: Vec<String>,
    /// Null for an administrative command.
    db: Option<u8>,
    /// The enclosing commands, such as `EXEC` and `LOCK.GUARD`.
    within: &'a [String],
    /// The owner in a lock request, or the users and settings that are changed.
    subjects: Vec<String>,
    /// False if the node stopped before it recorded that a majority has the slot.
    decided: bool,
}

fn write_json(command: &LoggedCommand, out: &mut impl Write) -> io::Result<()> {
    let text = |bytes: &Vec<u8>| decode(bytes);
    let outline = &command.outline;
    let line = JsonLine {
        slot: command.slot.position(),
        time: Date(command.date_micros).to_string(),
        user: &command.user,
        command: &outline.command,
        keys: outline.keys.iter().map(text).collect(),
        db: outline.db,
        within: &outline.wrappers,
        subjects: outline.subjects.iter().map(text).collect(),
        decided: command.is_decided,
    };
    writeln!(out, "{}", escape_json(&serde_json::to_string(&line)?))
}

/// A command as a line of text: slot, time, user, name and keys, then remarks in parentheses.
pub(super) struct Line<'a>(pub(super) &'a LoggedCommand);

impl fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LoggedCommand { slot, date_micros, is_decided, user, outline } = self.0;
        let user = field(user.as_bytes());
        write!(f, "{} {} {user} {}", slot.position(), Date(*date_micros), outline.command)?;
        for key in &outline.keys {
            write!(f, " {}", field(key))?;
        }
        let mut remarks = Vec::new();
        if !outline.subjects.is_empty() {
            let subjects = outline.subjects.iter().map(|it| field(it));
            remarks.push(format!("for {}", Vec::from_iter(subjects).join(" ")));
        }
        remarks.extend(outline.wrappers.iter().rev().map(|outer| format!("in {outer}")));
        remarks.extend(outline.db.filter(|db| *db > 0).map(|db| format!("db {db}")));
        if !is_decided {
            remarks.push("unconfirmed".to_owned());
        }
        if remarks.is_empty() { Ok(()) } else { write!(f, " ({})", remarks.join(", ")) }
    }
}

/// A client's bytes as one field of a line. Parentheses are quoted too, as they begin the remarks.
pub(super) fn field(bytes: &[u8]) -> String {
    if bytes.iter().any(|it| b"()".contains(it)) { quote(bytes) } else { quote_if_needed(bytes) }
}
