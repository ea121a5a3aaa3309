//! Writes results, progress and failures, as text or as JSON.
//!
//! Any of them may quote a user or a server, so hidden characters are escaped here. Only a line
//! break cannot be told from those of a message: apply `escape` to a name that may have one.

pub(crate) mod failure;
mod layout;
pub(crate) mod reply;
mod table;

use std::env;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::json;
use warlock_errors::ErrorCode;
use warlock_resp::text::{escape, escape_json, escape_lines};

use self::failure::Failure;
pub(crate) use self::layout::{render, render_by_first};
pub(crate) use self::table::{Cell, Table};
use warlock_terminal::secrets::keep_private;
use warlock_terminal::usage;
use warlock_terminal::wrap::{terminal_width, wrap};

/// The width of help that goes into a pipe, unless `COLUMNS` or standard error tells another.
const HELP_WIDTH: usize = 100;

/// Time between two reports of the progress on a terminal, and in a log.
const PROGRESS_APART: Duration = Duration::from_millis(200);
const LINES_APART: Duration = Duration::from_secs(5);

/// Results go to stdout, everything else to stderr.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    /// Whether to print one JSON object instead of text.
    pub json: bool,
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
    pub fn of_this_process(json: bool) -> Self {
        let terminal = io::stdout().is_terminal();
        let progress = !json && io::stderr().is_terminal();
        Self {
            json,
            terminal,
            colour: terminal && allows_colour(),
            progress,
            can_ask: progress && io::stdin().is_terminal(),
        }
    }

    /// Writes to stdout. A closed pipe is not an error: its reader has read enough.
    pub fn print(&self, text: &[u8]) {
        let mut stdout = io::stdout().lock();
        let _closed = stdout.write_all(text).and_then(|()| stdout.flush());
    }

    /// Lets only its owner read the file to which stdout is redirected, before it gets a secret.
    pub(crate) fn keep_private(&self) -> Result<(), Failure> {
        keep_private(&io::stdout()).map_err(|error| {
            let message = format!("others can read the file of the standard output: {error}");
            Failure::new(ErrorCode::FileNotWritable, message).advise("Write to a file of your own.")
        })
    }

    /// Writes text for people to stdout, with lines that fit the terminal.
    pub fn print_text(&self, text: &str) {
        self.print_styled(&escape_lines(text));
    }

    fn print_styled(&self, text: &str) {
        self.print(wrap(text, terminal_width(io::stdout())).as_bytes());
    }

    /// Writes one JSON object as a line.
    pub(crate) fn print_json(&self, object: &impl Serialize) {
        self.print(json_line(object).as_bytes());
    }

    /// Writes the result: `object` with `--json`, and `text` otherwise.
    pub fn show(&self, object: &impl Serialize, text: &str) {
        if self.json { self.print_json(object) } else { self.print_text(text) }
    }

    /// Writes a result whose text is a table with colours, between two other texts.
    pub(crate) fn show_table(
        &self,
        object: &impl Serialize,
        head: &str,
        table: &Table,
        tail: &str,
    ) {
        if self.json {
            return self.print_json(object);
        }
        self.print_styled(&[escape_lines(head), render(table), escape_lines(tail)].concat());
    }

    /// An empty table in the style of all tables.
    pub(crate) fn table(&self, header: &[&str]) -> Table {
        Table::new(header, self.colour)
    }

    /// Shows the progress on a terminal, as one line that the next call replaces.
    pub fn progress(&self, text: &str) {
        if self.progress {
            // A line that wrapped could not be replaced by the next.
            let _closed = write!(io::stderr(), "\r\x1b[2K\x1b[?7l{}\x1b[?7h", escape(text));
        }
    }

    /// Returns a function that shows a count now and then: as the progress on a terminal, and
    /// otherwise as a lasting line.
    pub fn meter(self, text: impl Fn(u64) -> String) -> impl FnMut(u64) {
        let mut shown = Instant::now();
        move |count| {
            if shown.elapsed() >= if self.progress { PROGRESS_APART } else { LINES_APART } {
                shown = Instant::now();
                match self.progress {
                    true => self.progress(&text(count)),
                    false => self.remark(&text(count), &json!({ "progress": text(count) })),
                }
            }
        }
    }

    /// Writes a warning to stderr.
    pub fn warn(&self, message: &str) {
        self.remark(&format!("warning: {message}"), &json!({ "warning": message }));
    }

    /// Whether [`progress`](Self::progress) shows anything.
    pub(crate) const fn shows_progress(&self) -> bool {
        self.progress
    }

    /// Writes a lasting line to stderr: `object` with `--json`, and `text` otherwise.
    pub fn remark(&self, text: &str, object: &serde_json::Value) {
        self.progress_end();
        let line = if self.json { json_line(object) } else { for_stderr(&format!("{text}\n")) };
        let _closed = io::stderr().write_all(line.as_bytes());
    }

    /// Removes the line of the last progress.
    pub fn progress_end(&self) {
        self.progress("");
    }

    /// Shows `text`, and asks the user to confirm it.
    pub(crate) fn confirms(&self, text: &str) -> bool {
        let _closed = write!(io::stderr(), "{}Continue? Type yes: ", for_stderr(text));
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).is_ok() && answer.trim() == "yes"
    }

    /// Reports a failure, and returns its exit status.
    pub fn fail(&self, failure: &Failure) -> ExitCode {
        let (Failure { code, message, next }, (kind, exit)) = (failure, failure.class());
        let text = if self.json {
            json_line(
                &json!({ "code": code.code(), "kind": kind, "message": message, "next": next }),
            )
        } else {
            for_stderr(&format!("error: {message} [{code}]\n  next: {next}\n"))
        };
        let _closed = io::stderr().write_all(text.as_bytes());
        exit.code().into()
    }
}

/// The failure that a wrong command line is. `None` if the help or the version is to be shown.
pub(crate) fn usage_failure(error: &clap::Error) -> Option<Failure> {
    let text = error.render().to_string();
    let message = text.strip_prefix("error: ")?.split("\n\n").next()?;
    Some(Failure::new(ErrorCode::InvalidUsage, message.trim_end()))
}

/// Reports a command line that clap has not parsed, as JSON if the arguments include `--json`.
pub fn exit_with_usage(error: &clap::Error, words: &[OsString]) -> ExitCode {
    match usage_failure(error) {
        Some(failure) if words.iter().any(|word| word == "--json") => {
            Output::of_this_process(true).fail(&failure)
        }
        Some(_) | None => exit_with(error),
    }
}

/// Prints the help or the usage error of the command line, and ends the process.
fn exit_with(error: &clap::Error) -> ! {
    let text = |is_terminal: bool| usage::render(error, is_terminal && allows_colour());
    if error.use_stderr() {
        let text = wrap(&text(io::stderr().is_terminal()), terminal_width(io::stderr()));
        let _closed = io::stderr().write_all(text.as_bytes());
    } else {
        let given = || env::var("COLUMNS").ok()?.parse().ok().filter(|width| *width > 0);
        let width = terminal_width(io::stdout()).or_else(given);
        let width = width.or_else(|| terminal_width(io::stderr())).unwrap_or(HELP_WIDTH);
        let text = wrap(&text(io::stdout().is_terminal()), Some(width));
        let _closed = io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush());
    }
    std::process::exit(error.exit_code())
}

fn allows_colour() -> bool {
    env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && env::var_os("TERM").is_none_or(|terminal| terminal != "dumb")
}

fn for_stderr(text: &str) -> String {
    wrap(&escape_lines(text), terminal_width(io::stderr()))
}

/// Formats a JSON object as one line.
pub(crate) fn json_line(object: &impl Serialize) -> String {
    escape_json(&serde_json::to_string(object).expect("results have string keys")) + "\n"
}

/// The text, or `?` if it is unknown.
pub(crate) fn known(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or("?")
}

/// A count with its noun, such as `1 slot` or `2 slots`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A number of failures that a cluster survives.
pub(crate) fn failures(count: u64) -> String {
    if count == 0 { "no failure".to_owned() } else { counted(count, "failure") }
}

/// A size with a binary unit, such as `1.5 MiB`.
pub fn bytes(bytes: u64) -> String {
    let (size, unit) = match bytes.max(1).ilog2() / 10 {
        0 | 1 => (1 << 10, "KiB"),
        2 => (1 << 20, "MiB"),
        _ => (1 << 30, "GiB"),
    };
    format!("{:.1} {unit}", bytes as f64 / f64::from(size))
}

/// A length of time in its largest unit that gives at least two digits, such as `90 s`.
pub fn time_span(millis: u64) -> String {
    match millis / 1000 {
        0..10 => format!("{:.1} s", millis as f64 / 1000.0),
        seconds @ 10..600 => format!("{seconds} s"),
        seconds @ 600..36_000 => format!("{} min", seconds / 60),
        seconds @ 36_000..864_000 => format!("{} hours", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
