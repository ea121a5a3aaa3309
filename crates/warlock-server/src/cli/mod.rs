//! `warlockd`: the command line of the daemon.
//!
//! Exit: 0 after an orderly stop, 1 if the node failed, 2 for wrong usage or settings, 3 if it was
//! removed from its cluster or is too old for it.

mod dev;
mod manual;

use std::ffi::OsString;
use std::io::{self, IsTerminal, Read, Write};
use std::num::NonZeroU64;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use rustix::process::{Signal, getpid, kill_process};
use warlock_paxos::Slot;
use warlock_wal::holds_membership;

use self::dev::{DevError, DevOptions};
use crate::cluster::migrate::{Migration, follow_join_file, is_migrating};
use crate::cluster::rescue::{Rescue, restore};
use crate::daemon;
use crate::first_release::is_first_release;
use crate::process::log::Log;
use crate::process::program;
use crate::process::watcher::{self, WATCH_FLAG, Watcher};
use crate::runtime::{RunError, Start};
use crate::settings::{ClusterStart, Key, Layers, Problems, RETIRED, Settings, counterpart, keys};

/// The node failed while it started or ran.
const FAILED: u8 = 1;

/// The command line or the settings are wrong.
const WRONG_USAGE: u8 = 2;

/// Restarting does not help: the node was removed from its cluster, or is too old for it.
const USELESS: u8 = 3;

/// How long an orderly stop may take after the parent process ended.
const ORPHAN_TIME_MAX: Duration = Duration::from_secs(10);

/// The flag of a start without state, with the slot below which it is gone.
const FORGET: &str = "--forget-state=";

const ABOUT: &str =
    "A strongly consistent lock manager and key-value store that speaks the Redis protocol";

const LONG_ABOUT: &str = "\
A strongly consistent lock manager and key-value store that speaks the Redis protocol.

One warlockd is one node; 3, 5 or 7 of them make a cluster that goes on while any minority fails.
Any Redis client may connect to any node.";

const EXAMPLES: &str = "\
Examples:
  warlockd                                  a single node, for an application under development
  warlockd dev                              a cluster of 3 nodes on this machine, then:
  redis-cli -p 7002 SET k v
  warlockd check-config warlock.toml        explain what is wrong with a settings file
  warlockd --config warlock.toml            run a node
  warlockd --bootstrap --config w.toml      ... that is a cluster of its own at first
  warlockd --join node1:7379 --config w.toml   ... that joins the cluster of node1
  warlockd restore all.backup --config w.toml  begin a new cluster with a backup
  warlockd recover --config w.toml          go on after a majority was lost for good
  warlockd migrate --config w.toml          convert a data directory of the first release
  warlockd --config warlock.toml --log.level debug
  WARLOCK_NODE_ID=2 warlockd --config warlock.toml

Precedence:
  A flag beats its environment variable (--client.listen: WARLOCK_CLIENT_LISTEN), that beats the
  file, and the file beats the default.

Exit status:
  0  after an orderly stop (SIGTERM, Ctrl-C): the master hands over, clients get their replies
  1  the node failed, and standard error says why
  2  the command line or the settings are wrong
  3  starting it again does not help: it was removed from its cluster, or is too old for it";

#[derive(Debug, Parser)]
#[command(name = "warlockd", version = env!("VERSION_AND_COMMIT"))]
#[command(about = ABOUT, long_about = LONG_ABOUT, after_help = EXAMPLES)]
struct Cli {
    /// Read settings from this TOML file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Start a cluster of this node alone, for others to join; means nothing once that is done
    #[arg(long, conflicts_with = "join")]
    bootstrap: bool,

    /// Join the cluster of which a member listens for peers here
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,

    /// Start without the state below this slot, which peers have to tell: what `warlock-admin
    /// reset` does
    #[arg(long, hide = true, value_name = "SLOT", require_equals = true)]
    forget_state: Option<NonZeroU64>,

    /// Stop when standard input ends: the lifeline of a node that another process started
    #[arg(long, hide = true)]
    exit_with_stdin: bool,

    #[command(subcommand)]
    command: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Run a development cluster on this machine until Ctrl-C
    Dev(DevArguments),
    /// Explain what is wrong with a settings file, and where
    CheckConfig {
        /// The TOML file
        file: PathBuf,
    },
    /// Begin a new cluster of this node with a backup
    Restore(RestoreArguments),
    /// Go on with what this node has, after a majority was lost for good
    Recover(RecoverArguments),
    /// Convert a data directory of the first release (0.1.0, commit 2296fbd)
    Migrate(MigrateArguments),
    /// Print what makes a shell complete this program's command line
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write the manual pages
    #[command(hide = true)]
    Man {
        /// Where to
        directory: PathBuf,
    },
}

/// A line that starts with `ready` names addresses and process ids once a master serves; then each
/// change of master and each node that exits has a line. Settings given as flags go to every node.
/// Each node takes 320 MB of disk from the beginning.
#[derive(Debug, Args)]
struct DevArguments {
    /// Number of nodes, 1 to 7
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    nodes: u16,

    /// Port for clients of node 1; peers are 100 and HTTP is 200 ports higher
    #[arg(long, value_name = "PORT", default_value_t = 7001)]
    base_port: u16,

    /// Keep data and logs here [default: a temporary directory, removed at the end]
    #[arg(id = "dev_data_dir", long = "data-dir", value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Start nodes that exit again
    #[arg(long)]
    restart: bool,
}

/// The data directory of the settings must be empty. The state in it is then the beginning of a
/// new cluster, which has nothing to do with the old one, whatever its name is. Start the
/// node as always, and have others join it with empty data directories, whatever
/// cluster.initial_members says.
///
/// Times to live go on as in Redis: what would have expired since the backup has expired.
#[derive(Debug, Args)]
struct RestoreArguments {
    /// A file that `warlock-admin backup` wrote
    file: PathBuf,

    /// Read the settings of the node from this TOML file
    #[arg(id = "restore_config", long = "config", value_name = "FILE")]
    config: Option<PathBuf>,

    /// Make a copy that lives beside the cluster of which the backup is, at other addresses
    #[arg(long)]
    copy: bool,

    /// Do it although a node of the old cluster may run
    #[arg(long, conflicts_with = "copy")]
    force: bool,
}

/// For a node that is stopped, of a cluster whose other nodes will not come back in such a number
/// that there is a majority. It says what the node has and what may be lost, and asks. The node is
/// then the beginning of a new cluster, which others join with empty data directories; the old one
/// ends. It refuses while a majority answers. Run it on the node that has most.
#[derive(Debug, Args)]
struct RecoverArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "recover_config", long = "config", value_name = "FILE")]
    config: Option<PathBuf>,

    /// Do not ask
    #[arg(long)]
    yes: bool,

    /// Do it although something speaks against it: without this it says what
    #[arg(long)]
    force: bool,

    /// Do it although a node of another cluster is at this address of a member; may be repeated
    #[arg(long, value_name = "HOST:PORT")]
    beside: Vec<String>,
}

/// Stop all nodes, and run this on each to see its log position. Add --yes on the node with the
/// highest ballot and, among those, the highest slot: it becomes a new cluster with its data. Add
/// --join and --yes on the others. The old files are kept in the subdirectory pre-migration.
#[derive(Debug, Args)]
struct MigrateArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "migrate_config", long = "config", value_name = "FILE")]
    config: Option<PathBuf>,

    /// Change the directory; without this, only show what it holds
    #[arg(long)]
    yes: bool,

    /// Set this node's data aside, and join the migrated node with this peer address at the next
    /// start
    #[arg(id = "migrate_join", long = "join", value_name = "HOST:PORT")]
    join: Option<String>,

    /// Migrate although another node cannot be reached, or this node was removed
    #[arg(long, conflicts_with = "migrate_join")]
    force: bool,
}

/// Runs `warlockd` with the arguments of this process.
pub fn main() -> ExitCode {
    program::restore_name();
    let first = std::env::args_os().nth(1);
    if let Some(id) = first.and_then(|it| it.to_str()?.strip_prefix(WATCH_FLAG)?.parse().ok()) {
        return watcher::watch(id).map_or_else(|error| failed(&error), |()| ExitCode::SUCCESS);
    }
    let matches = match command().try_get_matches() {
        Ok(matches) => matches,
        Err(error) => return wrong_usage(&with_counterpart(error)),
    };
    let cli = match Cli::from_arg_matches(&matches) {
        Ok(cli) => cli,
        Err(error) => error.exit(),
    };
    let mut flags = setting_flags(&matches);
    flags.extend(start_flags(cli.bootstrap, cli.join.clone()));
    match cli.command {
        Some(Action::Dev(arguments)) => run_dev(arguments, flags),
        Some(Action::CheckConfig { file }) => check_config(&file, flags),
        Some(Action::Restore(RestoreArguments { file, config, copy, force })) => {
            with_settings(config.or(cli.config), flags, |settings| {
                if file.extension().is_some_and(|it| it == "unconfirmed") {
                    complain(&"no master confirmed this backup: it may lack acknowledged writes");
                }
                if !force && file.is_file() {
                    complain(&LISTENING);
                }
                report(restore(settings, &file, copy, force))
            })
        }
        Some(Action::Recover(arguments)) => {
            let file = arguments.config.clone().or(cli.config);
            with_settings(file, flags, |settings| recover(settings, &arguments))
        }
        Some(Action::Migrate(MigrateArguments { config, yes, join, force })) => {
            // As a setting, the address is checked like any other.
            flags.extend(join.iter().map(|address| ("cluster.join".to_owned(), address.clone())));
            with_settings(config.or(cli.config), flags, |settings| {
                migrate(settings, join.or(cli.join).as_deref(), yes, force)
            })
        }
        Some(Action::Completions { shell }) => {
            // Whoever closed standard output has read enough.
            let _ = io::stdout().write_all(&manual::completions(command(), shell));
            ExitCode::SUCCESS
        }
        Some(Action::Man { directory }) => match manual::write_pages(command(), "8", &directory) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => failed(&format!("cannot write into {}: {error}", directory.display())),
        },
        None => {
            let below = cli.forget_state.map(|below| Start::Forgotten(Slot::new(below.get())));
            let start = below.unwrap_or(Start::Kept);
            run_node(cli.config, cli.exit_with_stdin, start, flags)
        }
    }
}

/// Suggests the flag that does what an unknown one does in Redis, not one that looks like it.
fn with_counterpart(mut error: clap::Error) -> clap::Error {
    let given = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let meant = given.and_then(|flag| counterpart(flag.trim_start_matches('-')));
    if let Some(key) = keys().iter().find(|key| Some(key.path) == meant) {
        error.insert(ContextKind::SuggestedArg, ContextValue::String(format!("--{}", key.flag())));
        error.remove(ContextKind::Usage);
    }
    error
}

/// Says what is wrong with the command line, or shows the help or the version.
fn wrong_usage(error: &clap::Error) -> ExitCode {
    // Without a standard error the exit status has to do.
    let _ = error.print();
    let named = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    if let Some(file) = named.filter(|name| name.ends_with(".toml") || Path::new(name).is_file()) {
        complain(&format!("to run a node with these settings: warlockd --config {file}"));
    }
    ExitCode::from(if error.use_stderr() { WRONG_USAGE } else { 0 })
}

/// The derived command, with one flag for each setting. All subcommands that read settings take
/// them; they are shown where they are of use.
fn command() -> clap::Command {
    let flag = |key: &'static Key, is_shown: bool| {
        Arg::new(key.path)
            .long(key.flag())
            .visible_aliases(key.path.strip_suffix(".kind"))
            .value_name(key.value_name())
            .help(key.help())
            .help_heading("Settings")
            .allow_negative_numbers(true)
            .hide(!is_shown)
    };
    let retired = || RETIRED.iter().map(|path| Arg::new(path).long(path).hide(true));
    let with_settings = |command: clap::Command| {
        let is_dev = command.get_name() == "dev";
        let founds = ["restore", "recover", "migrate"].contains(&command.get_name());
        let is_shown = |key: &Key| {
            (is_dev && !dev::OWN_SETTINGS.contains(&key.path))
                || (founds && ["data_dir", "cluster.name"].contains(&key.path))
        };
        command.args(keys().iter().map(|key| flag(key, is_shown(key)))).args(retired())
    };
    Cli::command()
        .args(keys().iter().map(|key| flag(key, true)))
        .args(retired())
        .mut_subcommands(with_settings)
}

/// Settings given as flags, before or after a subcommand.
fn setting_flags(matches: &ArgMatches) -> Vec<(String, String)> {
    let innermost = matches.subcommand().map(|(_, inner)| inner);
    let given = |path: &str| {
        let inner = innermost.and_then(|inner| inner.get_one::<String>(path));
        inner.or_else(|| matches.get_one::<String>(path)).cloned()
    };
    let paths = keys().iter().map(|key| key.path).chain(RETIRED.iter().copied());
    paths.filter_map(|path| Some((path.to_owned(), given(path)?))).collect()
}

/// What `--bootstrap` and `--join` stand for.
fn start_flags(bootstrap: bool, join: Option<String>) -> Vec<(String, String)> {
    let flag = |path: &str, value: String| (path.to_owned(), value);
    match (bootstrap, join) {
        (true, _) => vec![flag("cluster.start", "bootstrap".to_owned())],
        (false, Some(address)) => {
            vec![flag("cluster.start", "join".to_owned()), flag("cluster.join", address)]
        }
        (false, None) => Vec::new(),
    }
}

fn run_node(
    file: Option<PathBuf>,
    exit_with_stdin: bool,
    start: Start,
    flags: Vec<(String, String)>,
) -> ExitCode {
    let names_member = flags.iter().any(|(path, _)| path == "cluster.join");
    let mut settings = match read_settings(file.as_deref(), flags) {
        Ok(settings) => settings,
        Err(problems) => {
            complain(&problems);
            return ExitCode::from(WRONG_USAGE);
        }
    };
    if !names_member {
        follow_join_file(&mut settings);
    }
    let log = match Log::start(&settings.log, settings.node_id) {
        Ok(log) => log,
        Err(error) => return failed(&error),
    };
    for doubt in settings.doubts() {
        tracing::warn!("{doubt}");
    }
    if exit_with_stdin && let Err(error) = hold_lifeline() {
        return failed(&error);
    }
    let watcher = Watcher::default();
    let outcome = daemon::run(settings, file, start, watcher.clone());
    let start_again = |below| {
        watcher.dismiss();
        start_again(below)
    };
    drop(log);
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(RunError::Reset(below)) => failed(&start_again(Some(below))),
        Err(RunError::Recompute | RunError::Renamed) => failed(&start_again(None)),
        Err(error) => {
            complain(&error);
            let for_ever = matches!(error, RunError::Outdated(_) | RunError::Removed(_));
            ExitCode::from(if for_ever { USELESS } else { FAILED })
        }
    }
}

fn run_dev(arguments: DevArguments, settings: Vec<(String, String)>) -> ExitCode {
    let DevArguments { nodes, base_port, data_dir, restart } = arguments;
    match dev::run(&DevOptions { nodes, base_port, data_dir, restart, settings }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ DevError::Usage(_)) => {
            complain(&error);
            ExitCode::from(WRONG_USAGE)
        }
        Err(error @ (DevError::Port(_) | DevError::System(..) | DevError::Cluster(_))) => {
            failed(&error)
        }
    }
}

/// Does something with the data directory of a node that does not run. To whom it belongs is not
/// asked of the settings.
fn with_settings(
    file: Option<PathBuf>,
    flags: Vec<(String, String)>,
    act: impl FnOnce(&Settings) -> ExitCode,
) -> ExitCode {
    match read_settings_of(file.as_deref(), flags, |_| true) {
        Ok(settings) => {
            settings.warnings.iter().for_each(|warning| complain(warning));
            act(&settings)
        }
        Err(problems) => {
            complain(&problems);
            ExitCode::from(WRONG_USAGE)
        }
    }
}

/// Said before some seconds pass.
const LISTENING: &str = "looking for nodes that run ...";

fn recover(settings: &Settings, arguments: &RecoverArguments) -> ExitCode {
    let RecoverArguments { yes, force, beside, .. } = arguments;
    complain(&LISTENING);
    let rescue = match Rescue::prepare(settings) {
        Ok(rescue) => rescue,
        Err(reason) => return failed(&reason),
    };
    let mut stderr = io::stderr().lock();
    // Without a standard error nobody can be asked, and who said yes needs no answer.
    let _ = write!(stderr, "{rescue}");
    if let Err(reason) = rescue.refuse_harm(beside, *force) {
        drop(stderr);
        return failed(&format!("nothing was changed: {reason}"));
    }
    if !yes {
        if !io::stdin().is_terminal() {
            complain(&"nothing was changed: say --yes to go on");
            return ExitCode::from(WRONG_USAGE);
        }
        let _ = write!(stderr, "Go on? Write yes: ");
        let mut answer = String::new();
        if io::stdin().read_line(&mut answer).is_err() || answer.trim() != "yes" {
            return failed(&"nothing was changed");
        }
        // Much may have happened before the answer came.
        drop(rescue);
        complain(&LISTENING);
        let again = Rescue::prepare(settings).and_then(|rescue| {
            rescue.refuse_harm(beside, *force)?;
            rescue.carry_out(beside)
        });
        return report(again);
    }
    report(rescue.carry_out(beside))
}

fn migrate(settings: &Settings, join: Option<&str>, yes: bool, force: bool) -> ExitCode {
    let progress = |line: &str| complain(&line);
    let migration = match Migration::open(settings) {
        Ok(migration) => migration,
        Err(reason) => return failed(&reason),
    };
    if let Some(address) = join.filter(|_| yes) {
        if let Some(position) = migration.position(&progress) {
            complain(&format!(
                "this node is at {position}. If the node at {address} showed a lower position, \
                 the new cluster lacks writes: go back, and migrate this node instead"
            ));
        }
        return report(migration.join(address));
    }
    let inspected = match migration.inspect(&progress) {
        Ok(inspected) => inspected,
        Err(reason) => return failed(&reason),
    };
    // Whoever closed standard output reads the exit status.
    let _ = write!(io::stdout(), "{inspected}");
    if !yes {
        complain(
            &"nothing was changed. Add --yes on the node with the highest log position, and \
              --join HOST:PORT --yes with its peer address on the others",
        );
        return ExitCode::from(WRONG_USAGE);
    }
    report(inspected.found(force, &progress))
}

/// Prints what was done, or why it was not.
fn report(outcome: Result<String, String>) -> ExitCode {
    match outcome {
        Ok(text) => {
            // Whoever closed standard output reads the exit status.
            let _ = io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Err(reason) => failed(&reason),
    }
}

fn check_config(file: &Path, flags: Vec<(String, String)>) -> ExitCode {
    match read_settings(Some(file), flags) {
        Ok(settings) => {
            // Whoever closed standard output reads the exit status.
            let _ = io::stdout().write_all(summary(file, &settings).as_bytes());
            ExitCode::SUCCESS
        }
        Err(problems) => {
            complain(&problems);
            ExitCode::from(WRONG_USAGE)
        }
    }
}

fn read_settings(file: Option<&Path>, flags: Vec<(String, String)>) -> Result<Settings, Problems> {
    read_settings_of(file, flags, |data| holds_membership(data) || is_migrating(data))
}

fn read_settings_of(
    file: Option<&Path>,
    flags: Vec<(String, String)>,
    knows_its_cluster: fn(&Path) -> bool,
) -> Result<Settings, Problems> {
    // Names and values that are not Unicode belong to others.
    let unicode = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    let environment = std::env::vars_os().filter_map(unicode).collect();
    let mut layers = Layers { file: None, environment, flags };
    match file {
        Some(file) => layers.read_file(file)?,
        None => layers.stand_alone(),
    }
    layers.settings_over(knows_its_cluster)
}

fn summary(file: &Path, settings: &Settings) -> String {
    let members = settings.cluster.initial_members.len();
    let survived = settings.failures_survived();
    let place = match &settings.cluster.start {
        ClusterStart::Members if members == 0 => ", as its data directory has it".to_owned(),
        ClusterStart::Members => format!(" of {members}, which survives the failure of {survived}"),
        ClusterStart::Bootstrap => " alone at first".to_owned(),
        ClusterStart::Join { address: Some(address), .. } => format!(", joins by {address}"),
        ClusterStart::Join { address: None, .. } => ", waits for warlock-admin join".to_owned(),
    };
    let mut text = format!(
        "ok: {}\n  {} in cluster {:?}{place}\n  \
         clients {}, peers {}, http {}\n  data in {}, durability {}\n",
        file.display(),
        settings.node_id,
        settings.cluster.name,
        settings.client.listen,
        settings.peer.listen,
        settings.http.listen,
        settings.data_dir.display(),
        settings.durability,
    );
    let migration = is_first_release(&settings.data_dir).then(|| {
        format!(
            "the first release wrote data_dir: run `warlockd migrate --config {}`",
            file.display()
        )
    });
    for doubt in settings.doubts().into_iter().chain(migration) {
        text.push_str("note: ");
        text.push_str(&doubt);
        text.push('\n');
    }
    text
}

/// Becomes a new process of the same program and arguments, which first forgets the state below a
/// slot if one is given: nothing of the old one can be left behind, and whoever watches the process
/// sees no end. Returns only if that fails.
fn start_again(below: Option<Slot>) -> io::Error {
    let is_older = |argument: &OsString| argument.as_bytes().starts_with(FORGET.as_bytes());
    let given = std::env::args_os().skip(1).filter(|argument| !is_older(argument));
    let below = below.map(|below| format!("{FORGET}{}", below.position()).into());
    let arguments: Vec<OsString> = below.into_iter().chain(given).collect();
    program::command().args(arguments).exec()
}

/// Stops the node in order when standard input ends, and at once if that takes too long.
fn hold_lifeline() -> io::Result<()> {
    let watch = || {
        let mut stdin = io::stdin().lock();
        while !matches!(stdin.read(&mut [0; 64]), Ok(0) | Err(_)) {}
        tracing::warn!("the process that started this node is gone");
        if let Err(error) = kill_process(getpid(), Signal::TERM) {
            tracing::error!(%error, "cannot signal myself");
        }
        std::thread::sleep(ORPHAN_TIME_MAX);
        std::process::exit(FAILED.into());
    };
    std::thread::Builder::new().name("lifeline".into()).spawn(watch)?;
    Ok(())
}

fn failed(error: &dyn std::fmt::Display) -> ExitCode {
    complain(error);
    ExitCode::from(FAILED)
}

/// Every line on standard error with the name of the program.
fn complain(message: &dyn std::fmt::Display) {
    let mut stderr = io::stderr().lock();
    for line in message.to_string().lines() {
        // Without a standard error the exit status has to do.
        let _ = writeln!(stderr, "warlockd: {line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(arguments: &[&str]) -> Vec<(String, String)> {
        let line = std::iter::once(&"warlockd").chain(arguments);
        setting_flags(&command().try_get_matches_from(line).unwrap())
    }

    #[test]
    fn command_line_holds_together() {
        command().debug_assert();
    }

    #[test]
    fn flags_of_redis_lead_to_their_counterparts() {
        for flag in ["--port", "--client.port"] {
            let error = command().try_get_matches_from(["warlockd", flag, "1"]).unwrap_err();
            let text = with_counterpart(error).to_string();
            assert!(text.contains("'--client.listen'") && !text.contains("role"), "{text}");
        }
    }

    #[test]
    fn every_setting_is_a_flag_before_and_after_subcommands() {
        for key in keys() {
            let flag = format!("--{}", key.flag());
            let expected = vec![(key.path.to_owned(), "x".to_owned())];
            assert_eq!(flags(&[&flag, "x"]), expected);
            assert_eq!(flags(&["dev", &flag, "x"]), expected);
            assert_eq!(flags(&[&flag, "x", "check-config", "f"]), expected);
        }
    }

    #[test]
    fn help_teaches_every_setting_and_the_way_to_a_first_cluster() {
        let help = command().render_long_help().to_string();
        // Lines break where the terminal ends.
        let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
        for key in keys() {
            assert!(help.contains(&format!("--{} <{}>", key.flag(), key.value_name())), "{help}");
        }
        assert!(help.contains("warlockd dev "), "{help}");
        assert!(help.contains("[default: 127.0.0.1:6379]"), "{help}");
    }

    #[test]
    fn pages_and_completions_name_every_command_and_setting() {
        let directory = tempfile::tempdir().unwrap();
        manual::write_pages(command(), "8", directory.path()).unwrap();
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        let page = read("warlockd.8").replace('\\', "");
        assert!(page.contains("\n.SH EXAMPLES\n.nf\n"), "{page}");
        let shells = [Shell::Bash, Shell::Zsh, Shell::Fish];
        let scripts = shells.map(|shell| manual::completions(command(), shell));
        let scripts = scripts.map(|script| String::from_utf8(script).unwrap());
        for visible in command().get_subcommands().filter(|visible| !visible.is_hide_set()) {
            let name = visible.get_name();
            assert!(page.contains(&format!("warlockd-{name}(8)")), "{page}");
            assert!(read(&format!("warlockd-{name}.8")).contains(".SH SYNOPSIS"), "{name}");
            assert!(scripts.iter().all(|script| script.contains(name)), "{name}");
        }
        for key in keys() {
            assert!(page.contains(&format!("--{}", key.flag())), "{page}");
            assert!(scripts.iter().all(|script| script.contains(key.flag())), "{}", key.path);
        }
    }

    #[test]
    fn command_reference_is_current() {
        let intro = "Every [setting](settings.md) is also a flag. This page is generated from the \
                     program. Do not edit it;\nrun `UPDATE=1 cargo test --package warlock-server \
                     reference`.";
        let page = manual::reference::markdown(command(), intro, Some("Settings"));
        manual::reference::check("warlockd.md", &page);
    }

    #[test]
    fn summary_names_what_an_operator_checks() {
        let mut layers = Layers::default();
        layers.flags.push(("node_id".into(), "1".into()));
        layers.flags.push(("cluster.initial_members".into(), "1=a:1,2=b:1,3=c:1".into()));
        let text = summary(Path::new("w.toml"), &layers.settings().unwrap());
        assert!(text.starts_with("ok: w.toml\n  n1 in cluster \"warlock\" of 3, "), "{text}");
        assert!(text.contains("survives the failure of 1\n"), "{text}");
        assert!(text.contains("\nnote: peer.listen = 127.0.0.1:7379: "), "{text}");
    }
}
