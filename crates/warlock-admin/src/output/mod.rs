//! Writes results, progress and failures, as text or as JSON.

pub(crate) mod failure;
pub(crate) mod reply;
mod table;

use std::env;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use comfy_table::{Table, presets};
use serde::Serialize;
use serde_json::json;
use warlock_errors::ErrorCode;

use self::failure::Failure;
pub(crate) use self::table::{render, render_by_first};
use warlock_terminal::secrets::keep_private;
use warlock_terminal::wrap::{terminal_width, wrap};

/// The width of help that goes into a pipe, unless `COLUMNS` or standard error tells another.
const HELP_WIDTH: usize = 100;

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
    pub(crate) fn print(&self, text: &[u8]) {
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
    pub(crate) fn print_text(&self, text: &str) {
        self.print(wrap(text, terminal_width(io::stdout())).as_bytes());
    }

    /// Writes one JSON object as a line.
    pub(crate) fn print_json(&self, object: &impl Serialize) {
        let mut line = serde_json::to_vec(object).expect("results have string keys");
        line.push(b'\n');
        self.print(&line);
    }

    /// Writes the result: `object` with `--json`, and `text` otherwise.
    pub(crate) fn show(&self, object: &impl Serialize, text: &str) {
        if self.json { self.print_json(object) } else { self.print_text(text) }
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
        let line = if self.json { format!("{object}\n") } else { for_stderr(&format!("{text}\n")) };
        let _closed = io::stderr().write_all(line.as_bytes());
    }

    /// Removes the line of the last progress.
    pub(crate) fn progress_end(&self) {
        self.progress("");
    }

    /// Shows `text`, and asks the user to confirm it.
    pub(crate) fn confirms(&self, text: &str) -> bool {
        let _closed = write!(io::stderr(), "{}Continue? Type yes: ", for_stderr(text));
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
            for_stderr(&format!("error: {message} [{code}]\n  next: {next}"))
        };
        let _closed = writeln!(io::stderr(), "{text}");
        exit.code().into()
    }
}

/// The failure that a wrong command line is. `None` if the help or the version is to be shown.
pub(crate) fn usage_failure(error: &clap::Error) -> Option<Failure> {
    let text = error.render().to_string();
    let message = text.strip_prefix("error: ")?.split("\n\n").next()?;
    Some(Failure::new(ErrorCode::InvalidUsage, message.trim_end()))
}

/// Prints the help or the usage error of the command line, and ends the process.
pub(crate) fn exit_with(error: &clap::Error) -> ! {
    let rendered = error.render();
    let text = |is_terminal: bool| match is_terminal && allows_colour() {
        true => rendered.ansi().to_string(),
        false => rendered.to_string(),
    };
    if error.use_stderr() {
        let text = for_stderr(&text(io::stderr().is_terminal()));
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
    wrap(text, terminal_width(io::stderr()))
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

/// A size with a binary unit, such as `1.5 MiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    let (size, unit) = match bytes.max(1).ilog2() / 10 {
        0 | 1 => (1 << 10, "KiB"),
        2 => (1 << 20, "MiB"),
        _ => (1 << 30, "GiB"),
    };
    format!("{:.1} {unit}", bytes as f64 / f64::from(size))
}

/// A text from the cluster that cannot control a terminal, or pose as another line.
pub(crate) fn printable(text: &str) -> String {
    let escape =
        |it: char| if it.is_control() { it.escape_default().collect() } else { it.to_string() };
    text.chars().map(escape).collect()
}
