//! Writes results, progress and failures, as text or as JSON.

pub(crate) mod failure;
pub(crate) mod reply;

use std::env;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use comfy_table::{Table, presets};
use serde::Serialize;
use serde_json::json;

use self::failure::Failure;

/// Results go to stdout, everything else to stderr.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    /// Whether to print one JSON object instead of text.
    pub(crate) json: bool,
    /// Whether stdout is a terminal.
    pub(crate) terminal: bool,
    colour: bool,
    /// Whether stderr is a terminal that can show progress.
    progress: bool,
    /// Whether stdin is a terminal too, so that the user can confirm a change.
    pub(crate) can_ask: bool,
}

impl Output {
    /// Inspects the standard streams. `NO_COLOR` with any value turns colours off.
    pub(crate) fn of_this_process(json: bool) -> Self {
        let terminal = io::stdout().is_terminal();
        let no_colour = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let progress = !json && io::stderr().is_terminal();
        Self {
            json,
            terminal,
            colour: terminal && !no_colour,
            progress,
            can_ask: progress && io::stdin().is_terminal(),
        }
    }

    /// Writes to stdout. A closed pipe is not an error: its reader has read enough.
    pub(crate) fn print(&self, text: &[u8]) {
        let mut stdout = io::stdout().lock();
        let _closed = stdout.write_all(text).and_then(|()| stdout.flush());
    }

    /// Writes one JSON object as a line.
    pub(crate) fn print_json(&self, object: &impl Serialize) {
        let mut line = serde_json::to_vec(object).expect("results have string keys");
        line.push(b'\n');
        self.print(&line);
    }

    /// Writes the result: `object` with `--json`, and `text` otherwise.
    pub(crate) fn show(&self, object: &impl Serialize, text: &str) {
        if self.json { self.print_json(object) } else { self.print(text.as_bytes()) }
    }

    /// An empty table in the style of all tables.
    pub(crate) fn table(&self, header: &[&str]) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header(header);
        if self.colour {
            table.enforce_styling();
        } else {
            table.force_no_tty();
        }
        table
    }

    /// Shows the progress on a terminal, as one line that the next call replaces.
    pub(crate) fn progress(&self, text: &str) {
        if self.progress {
            // A line that wrapped could not be replaced by the next.
            let _closed = write!(io::stderr(), "\r\x1b[2K\x1b[?7l{text}\x1b[?7h");
        }
    }

    /// Whether [`progress`](Self::progress) shows anything.
    pub(crate) const fn shows_progress(&self) -> bool {
        self.progress
    }

    /// Writes a lasting line to stderr: `object` with `--json`, and `text` otherwise.
    pub(crate) fn remark(&self, text: &str, object: &serde_json::Value) {
        self.progress_end();
        let line = if self.json { format!("{object}\n") } else { format!("{text}\n") };
        let _closed = io::stderr().write_all(line.as_bytes());
    }

    /// Removes the line of the last progress.
    pub(crate) fn progress_end(&self) {
        self.progress("");
    }

    /// Shows `text`, and asks the user to confirm it.
    pub(crate) fn confirms(&self, text: &str) -> bool {
        let _closed = write!(io::stderr(), "{text}Continue? Type yes: ");
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).is_ok() && answer.trim() == "yes"
    }

    /// Reports a failure, and returns its exit status.
    pub(crate) fn fail(&self, failure: &Failure) -> ExitCode {
        let (Failure { code, message, next }, (kind, exit)) = (failure, failure.class());
        let text = if self.json {
            json!({ "code": code.code(), "kind": kind, "message": message, "next": next })
                .to_string()
        } else {
            // The message may quote a server, which must not control the terminal.
            let message = message.replace(|it: char| it.is_control() && it != '\n', "?");
            format!("error: {message} [{code}]\n  next: {next}")
        };
        let _closed = writeln!(io::stderr(), "{text}");
        exit.code().into()
    }
}

/// The lines of a table, without the blanks around them.
pub(crate) fn render(table: &Table) -> String {
    let trim = |line: String| format!("{}\n", line.strip_prefix(' ').unwrap_or(&line).trim_end());
    table.lines().map(trim).collect()
}

/// The text, or `?` if it is unknown.
pub(crate) fn known(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or("?")
}

/// A count with its noun, such as `1 slot` or `2 slots`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A number of failures that a cluster survives.
pub(crate) fn failures(count: u64) -> String {
    if count == 0 { "no failure".to_owned() } else { counted(count, "failure") }
}
