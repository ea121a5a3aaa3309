//! The command line of `warlockd`: parses the arguments, runs the command, and reports its result.

mod app;
mod arguments;
mod child;
mod config;
mod dev;
mod node;
mod offline;
mod reload;
mod spelling;
mod stand_in;
mod waiting;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::FromArgMatches;
use clap::error::{ContextKind, ErrorKind};
use warlock_apps::rooms::voter;
use warlock_apps::yjs;
use warlock_errors::DaemonExit;
use warlock_resp::text::{escape, escape_lines};
use warlock_runtime::process::heap::{self, Allocator};
use warlock_runtime::process::watcher::{self, WATCH_FLAG};
use warlock_runtime::process::{clock, fatal_entry, journal, program};
use warlock_terminal::{manual, usage, wrap};

use self::arguments::{Action, Cli, Flags};
use self::dev::{DevError, DevOptions};
use self::spelling::Line;

/// The columns of a terminal whose size is unknown.
const USUAL_WIDTH: usize = 80;

/// A message for standard error, and the exit status.
struct Failure(DaemonExit, String);

impl Failure {
    fn usage(message: &(impl Display + ?Sized)) -> Self {
        Self(DaemonExit::Usage, message.to_string())
    }
}

impl<E: Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(DaemonExit::Failed, error.to_string())
    }
}

/// Runs `warlockd` with the arguments of this process. `--version` prints `version`.
pub fn main(version: &'static str, allocator: &'static dyn Allocator) -> ExitCode {
    heap::install(allocator);
    program::restore_name();
    fatal_entry::report_panics();
    let Err(Failure(exit, message)) = run(version) else { return ExitCode::SUCCESS };
    write_lines(journal::prefix(tracing::Level::ERROR), &message);
    exit.code().into()
}

fn run(version: &'static str) -> Result<(), Failure> {
    let first = std::env::args_os().nth(1);
    if first.as_ref().is_some_and(|it| it == yjs::FLAG) {
        heap::start_purging();
        yjs::work();
        return Ok(());
    } else if first.as_ref().is_some_and(|it| it == voter::FLAG)
        && let Some(id) = std::env::args_os().nth(2).and_then(|it| it.to_str()?.parse().ok())
    {
        return Ok(voter::run(id, clock::now)?);
    }
    if let Some(id) = first.and_then(|it| it.to_str()?.strip_prefix(WATCH_FLAG)?.parse().ok()) {
        return Ok(watcher::watch(id)?);
    }
    let command = || arguments::command().version(version);
    let line = Line::sort(&command(), std::env::args_os()).map_err(|it| Failure::usage(&it))?;
    let matches = match command().try_get_matches_from(&line.words) {
        Ok(matches) => matches,
        Err(error) if !error.use_stderr() && names_host(line.words.iter().skip(1).cloned()) => {
            return Err(Failure::usage(
                "-h takes no value: set the address with --client.listen HOST:PORT, or see --help",
            ));
        }
        Err(error) if error.kind() == ErrorKind::DisplayHelp && line.asks_for_short_help() => {
            return print(fitted(arguments::SHORT_HELP).as_bytes());
        }
        Err(error) => return show_usage(&arguments::with_counterpart(error)),
    };
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let mut flags = arguments::setting_flags(&matches);
    flags.extend(line.redis_flags);
    flags.extend(arguments::start_flags(cli.bootstrap, cli.join.clone()));
    match cli.command.take() {
        None => node::run(cli, flags),
        Some(Action::Dev(options)) => run_dev(options, flags),
        Some(Action::App(options)) => app::run(&options, flags),
        Some(Action::CheckConfig { file }) => config::check(&file, flags),
        Some(Action::Restore(arguments)) => offline::restore(arguments, cli, flags),
        Some(Action::Recover(arguments)) => offline::recover(arguments, cli, flags),
        Some(Action::Log(arguments)) => offline::log(arguments, cli, flags),
        Some(Action::Flushed(arguments)) => offline::flushed(arguments, cli, flags),
        Some(Action::Migrate(arguments)) => offline::migrate(arguments, cli, flags),
        Some(Action::ResetAdmin(arguments)) => offline::reset_admin(arguments, cli, flags),
        Some(Action::Completions { shell }) => print(&manual::completions(command(), shell)),
        Some(Action::Man { directory }) => manual::write_pages(command(), "8", &directory)
            .map_err(|error| format!("cannot write into {}: {error}", directory.display()).into()),
    }
}

/// Whether something follows `-h`, which is then not meant as a request for help.
fn names_host(words: impl Iterator<Item = OsString>) -> bool {
    let rest: Vec<_> = words.skip_while(|it| !it.as_encoded_bytes().starts_with(b"-h")).collect();
    !rest.is_empty() && rest != ["-h"]
}

/// Prints clap's error, the help or the version.
fn show_usage(error: &clap::Error) -> Result<(), Failure> {
    let named = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let is_file = |name: &String| {
        name.ends_with(".toml") || name.ends_with(".conf") || Path::new(name).is_file()
    };
    if let Some(file) = named.filter(is_file) {
        return Err(config::without_flag(Path::new(&file)));
    }
    let is_terminal =
        if error.use_stderr() { io::stderr().is_terminal() } else { io::stdout().is_terminal() };
    let variable = |name| std::env::var_os(name).unwrap_or_default();
    let has_colours = is_terminal && variable("NO_COLOR").is_empty() && variable("TERM") != "dumb";
    let text = fitted(&usage::render(error, has_colours));
    if !error.use_stderr() {
        return print(text.as_bytes());
    }
    let _ = io::stderr().write_all(text.as_bytes());
    Err(Failure::usage(""))
}

/// The text with its lines broken between words, for the terminal on which it will be read. In a
/// pipe to a pager, that is the terminal of standard error.
fn fitted(text: &str) -> String {
    let stated = || std::env::var("COLUMNS").ok()?.parse().ok().filter(|columns| *columns > 0);
    let width = wrap::terminal_width(io::stdout()).or_else(stated);
    let width = width.or_else(|| wrap::terminal_width(io::stderr()));
    wrap::wrap(text, Some(width.unwrap_or(USUAL_WIDTH)))
}

fn run_dev(mut options: DevOptions, settings: Flags) -> Result<(), Failure> {
    options.settings = settings;
    match dev::run(&options) {
        Err(error @ DevError::Usage(_)) => Err(Failure::usage(&error)),
        outcome => Ok(outcome?),
    }
}

/// Writes the result of a command. A closed standard output is not an error.
fn print(text: &[u8]) -> Result<(), Failure> {
    let _ = io::stdout().write_all(text);
    Ok(())
}

/// Writes a result that is a message for people.
fn print_text(text: &str) -> Result<(), Failure> {
    print(escape_lines(text).as_bytes())
}

/// Writes each line to standard error, after the name of the program.
fn complain(message: &str) {
    write_lines("", message);
}

fn write_lines(priority: &str, message: &str) {
    let mut stderr = io::stderr().lock();
    for line in message.lines() {
        // Without a standard error, the exit status has to suffice.
        let _ = writeln!(stderr, "{priority}warlockd: {}", escape(line));
    }
}

#[cfg(test)]
mod tests;
