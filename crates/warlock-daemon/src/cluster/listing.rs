//! `warlockd log`: lists the commands in the log of a stopped node.

use std::fmt;
use std::io::{self, Write};
use std::ops::ControlFlow;

use serde::Serialize;
use warlock_node::{Date, History, LoggedCommand};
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
    let text = |bytes: &Vec<u8>| {
        str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
    };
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
    serde_json::to_writer(&mut *out, &line)?;
    writeln!(out)
}

/// A command as a line of text: slot, time, user, name and keys, then remarks in parentheses.
pub(super) struct Line<'a>(pub(super) &'a LoggedCommand);

impl fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LoggedCommand { slot, date_micros, is_decided, user, outline } = self.0;
        let user = Word(user.as_bytes());
        write!(f, "{} {} {user} {}", slot.position(), Date(*date_micros), outline.command)?;
        for key in &outline.keys {
            write!(f, " {}", Word(key))?;
        }
        let mut remarks = Vec::new();
        if !outline.subjects.is_empty() {
            let subjects = outline.subjects.iter().map(|it| Word(it).to_string());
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

/// A client's bytes as one word that is safe for a terminal. It is quoted unless it is plain.
pub(super) struct Word<'a>(pub(super) &'a [u8]);

impl fmt::Display for Word<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        for chunk in self.0.utf8_chunks() {
            for letter in chunk.valid().chars() {
                match u8::try_from(letter).ok().filter(u8::is_ascii) {
                    Some(byte) => text.extend(byte.escape_ascii().map(char::from)),
                    None => text.extend(letter.escape_debug()),
                }
            }
            text.extend(chunk.invalid().escape_ascii().map(char::from));
        }
        let quote = if text.is_empty() || text.contains([' ', '\\', '(', ')']) { "\"" } else { "" };
        write!(f, "{quote}{text}{quote}")
    }
}

#[cfg(test)]
mod tests {
    use super::Word;

    #[test]
    fn letters_of_any_script_stay_and_controls_are_escaped() {
        assert_eq!(Word("caf\u{e9}".as_bytes()).to_string(), "caf\u{e9}");
        assert_eq!(Word("a\u{9b}\u{202e}".as_bytes()).to_string(), r#""a\u{9b}\u{202e}""#);
        assert_eq!(Word(b"a \x1b\xff").to_string(), r#""a \x1b\xff""#);
    }
}
