//! The arguments of `warlockd`, and their help texts.

use std::num::NonZeroU64;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Args, CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use warlock_paxos::Slot;
use warlock_settings::{Key, counterpart, keys};

use super::{app, dev};

/// Settings that were given as flags, by key or by the name of a flag of `redis-server`.
pub(super) type Flags = Vec<(String, String)>;

const ABOUT: &str =
    "A strongly consistent lock manager and key-value store that speaks the Redis protocol";

const LONG_ABOUT: &str = "\
A strongly consistent lock manager and key-value store that speaks the Redis protocol.

Each warlockd process is one node. A cluster of 3, 5 or 7 nodes keeps working while any minority \
fails. Any Redis client can connect to any node.";

/// The answer to `-h`, which fits a screen of 24 lines and 80 columns.
pub(super) const SHORT_HELP: &str = "\
A consistent lock manager and key-value store that speaks the Redis protocol

Usage: warlockd [OPTIONS] [COMMAND]

Commands (without one, warlockd runs a node):
  dev           Run a development cluster on this machine until Ctrl-C
  app           Serve a web app to the local network until Ctrl-C
  check-config  Check a settings file, or convert a redis.conf
  restore       Start a new cluster of this node from a backup
  recover       Continue without a majority, or from before a bad command
  log           List the commands in the log of a stopped node
  migrate       Convert a data directory of the first release
  reset-admin   Make an administrator, when nobody can log in
  completions   Print the completion script for a shell

Options:
  --config <FILE>      Read settings from this TOML file
  --bootstrap          Start a new cluster of this node alone
  --join <HOST:PORT>   Join the cluster of the member with this peer address
  --<SETTING> <VALUE>  Override a setting, as in --client.listen 0.0.0.0:6379
  --port, --dir, ...   As for redis-server
  -V, --version        Print the version
  --help               Print all settings and flags, with examples
";

/// The common flags of `redis-server`, for help, manual page and completions. They are taken out of
/// the command line before clap sees it, like the uncommon ones.
const REDIS_FLAGS: [(&str, &str, &str); 8] = [
    ("port", "PORT", "The port of client.listen. Without --config, it moves the other ports too"),
    ("bind", "HOST", "The hosts of client.listen. One with a leading - may be missing"),
    ("dir", "DIR", "Sets data_dir"),
    ("maxmemory", "SIZE", "Sets backend.memory_max"),
    ("maxmemory-policy", "POLICY", "Sets cluster.eviction"),
    ("requirepass", "PASSWORD", "Sets security.password"),
    ("unixsocket", "FILE", "Sets client.unix_socket"),
    ("unixsocketperm", "OCTAL", "Sets client.unix_socket_mode"),
];

const EXAMPLES: &str = "\
Examples:
  warlockd                                     run one node for development
  warlockd --port 6380 --dir ./data            the same, as for redis-server
  warlockd dev                                 run 3 nodes on this machine
  warlockd app ./queue                         serve a web app as queue.local
  warlockd check-config redis.conf > w.toml    convert the settings of Redis
  warlockd check-config w.toml                 check a settings file
  warlockd --config w.toml                     run a node
  warlockd --config w.toml --bootstrap         run the first node of a cluster
  warlockd --config w.toml --join node1:7379   join the cluster of node1
  warlockd --config w.toml --log.level debug   override a setting by a flag
  WARLOCK_NODE_ID=2 warlockd --config w.toml   override a setting by a variable
  warlockd restore all.backup --config w.toml  start a cluster from a backup
  warlockd recover --config w.toml             continue without a majority
  warlockd log --config w.toml                 list the log of a stopped node
  warlockd recover --config w.toml --before 9  drop slot 9 and all later ones
  warlockd migrate --config w.toml             convert data of the first release

Precedence:
A flag (--client.listen) overrides its variable (WARLOCK_CLIENT_LISTEN), which
overrides the settings file, which overrides the default.

Spelling:
Sizes and times may have units, as in 512mb or 5s. In the name of a flag, - and
_ are the same. Any other flag of redis-server is translated, accepted with a
note, or refused with the reason.

Exit status:
  0  orderly stop (SIGTERM, Ctrl-C), after a transfer of leadership
  1  the node failed; the reason is on standard error
  2  the command line or the settings are invalid
  3  restarting does not help: the node was removed, or is too old";

#[derive(Debug, Parser)]
#[command(name = "warlockd", version)]
#[command(about = ABOUT, long_about = LONG_ABOUT, after_help = EXAMPLES)]
pub(super) struct Cli {
    /// Read settings from this TOML file
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Start a new cluster of this node alone, for others to join. Ignored once it exists
    #[arg(long, conflicts_with = "join")]
    pub(super) bootstrap: bool,

    /// Join the cluster of the member with this peer address
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) join: Option<String>,

    /// Discard the state below this slot and fetch it from peers, for `warlock-admin reset`
    #[arg(long, hide = true, value_name = "SLOT", require_equals = true)]
    pub(super) forget_state: Option<NonZeroU64>,

    /// Stop when standard input ends, so that the node ends with the process that started it
    #[arg(long, hide = true)]
    pub(super) exit_with_stdin: bool,

    #[command(subcommand)]
    pub(super) command: Option<Action>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Run a development cluster on this machine until Ctrl-C
    ///
    /// Once a master serves, a line that starts with `ready` lists the addresses and process ids,
    /// and lines that start with `gateway`, `console` and `etcd` the URLs of the HTTP API, the
    /// console and the etcd API. Each change of master and each exit of a node then prints a line.
    /// Settings given as flags apply to every node; `warlockd --help` lists all. With --data-dir,
    /// each node reserves 320 MB of disk. Without it, the nodes have small logs, and start with 6
    /// MB each.
    Dev(dev::DevOptions),
    /// Serve a web app to the local network until Ctrl-C
    ///
    /// It runs a node with its gateway, deploys the files of DIR, announces NAME.local by mDNS, and
    /// prints a line with which further machines join. With three machines, any one may fail. On
    /// Ctrl-C a machine leaves the cluster, so the last one still serves. The same command joins
    /// again. Settings given as flags apply to the node.
    App(app::AppOptions),
    /// Check a settings file, or convert a redis.conf
    ///
    /// For a redis.conf or valkey.conf, it prints the matching settings as TOML. Comments name the
    /// directives that have no counterpart. A password is printed as its hash.
    CheckConfig {
        /// The TOML file, or a redis.conf
        file: PathBuf,
    },
    /// Start a new cluster of this node from a backup
    ///
    /// The data directory must be empty. The new cluster is independent of the old one, even with
    /// the same name. Start the node as usual, and join the others to it with empty data
    /// directories, whatever cluster.initial_members says.
    ///
    /// The CA stays if its key is found in old data beside the directory, such as warlock.old.
    /// After `warlock-admin init` or `join`, use `warlock-admin init --restore` instead.
    ///
    /// As in Redis, TTLs keep running: keys that would have expired since the backup are removed.
    Restore(RestoreArguments),
    /// Continue with this node's data without a majority, or from before a bad command
    ///
    /// Run it on the stopped node that has the most data. It shows what the node has and what may
    /// be lost, and asks for confirmation. The node then becomes a new cluster, which the others
    /// join with empty data directories, and the old cluster ends. It refuses while a majority
    /// responds.
    ///
    /// With --before, the new cluster gets the state before that slot. This gets past a command at
    /// which every node fails, and rolls a mistake back. Stop all nodes and all lock holders
    /// first. The old files are kept in the subdirectory pre-recovery-N.
    Recover(RecoverArguments),
    /// List the commands in the log of a stopped node
    ///
    /// Each line has the slot, the time, the user, the command and its keys, and never a value or a
    /// password. No command is executed. A note on standard error says which slots `recover
    /// --before` accepts.
    Log(LogArguments),
    /// Convert a data directory of the first release (0.1.0, commit 2296fbd)
    ///
    /// Stop all nodes, and run this on each to see its log position. Add --yes on the node with the
    /// highest ballot and, among those, the highest slot: it becomes a new cluster with its data.
    /// Add --join and --yes on the others. The old files are kept in the subdirectory
    /// pre-migration.
    Migrate(MigrateArguments),
    /// Make an administrator with a new password, when nobody can log in
    ///
    /// Run it on the machine of a running member, as root or as the user of the node. The cluster
    /// needs a majority. It prints the password. An existing user of that name loses its other
    /// passwords and rules, and gets all rights. The audit trail records it.
    ResetAdmin(ResetAdminArguments),
    /// Print the completion script for a shell
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Write the data from before a flush as an RDB file, for `warlock-admin undo`
    #[command(hide = true)]
    Flushed(FlushedArguments),
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man { directory: PathBuf },
}

#[derive(Debug, Args)]
pub(super) struct RestoreArguments {
    /// A file that `warlock-admin backup` wrote, or - for standard input. A pipe is copied into
    /// TMPDIR first
    pub(super) file: PathBuf,

    /// Read the settings of the node from this TOML file
    #[arg(id = "restore_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Make a copy that runs beside the original cluster, at other addresses
    #[arg(long)]
    pub(super) copy: bool,

    /// Restore even if a node of the old cluster may be running
    #[arg(long, conflicts_with = "copy")]
    pub(super) force: bool,

    /// Keep the CA, with the key that `warlock-admin cert save-key` has saved
    #[arg(long, value_name = "FILE", conflicts_with_all = ["copy", "new_ca"])]
    pub(super) ca_key: Option<PathBuf>,

    /// Make a new CA, even if the key of the old one is found
    #[arg(long)]
    pub(super) new_ca: bool,

    /// Set existing data aside, for `warlock-admin init --restore`
    #[arg(long, hide = true)]
    pub(super) for_init: bool,
}

#[derive(Debug, Args)]
pub(super) struct FlushedArguments {
    #[arg(value_parser = parse_slot)]
    pub(super) slot: Slot,
    pub(super) cluster_id: String,
}

#[derive(Debug, Args)]
pub(super) struct ResetAdminArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "reset_admin_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// The name of the administrator
    #[arg(long, value_name = "NAME", default_value = "admin")]
    pub(super) user: String,
}

#[derive(Debug, Args)]
pub(super) struct RecoverArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "recover_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Drop this slot and all later ones. `warlockd log` lists the slots
    #[arg(long, value_name = "SLOT", value_parser = parse_slot)]
    pub(super) before: Option<Slot>,

    /// Do not ask for confirmation
    #[arg(long)]
    pub(super) yes: bool,

    /// Override the objection that the command reports without this flag
    #[arg(long)]
    pub(super) force: bool,

    /// Ignore an unrelated cluster at this address of a member. Can be repeated
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) beside: Vec<String>,
}

#[derive(Debug, Args)]
pub(super) struct LogArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "log_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Print each command as a JSON object on one line
    ///
    /// Its keys are slot, time, user, command, keys, db, within, subjects and decided. A command
    /// that is not shown as decided may still have been acknowledged
    #[arg(long)]
    pub(super) json: bool,
}

#[derive(Debug, Args)]
pub(super) struct MigrateArguments {
    /// Read the settings of the node from this TOML file
    #[arg(id = "migrate_config", long = "config", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Convert the directory. Without this, only show what it holds
    #[arg(long)]
    pub(super) yes: bool,

    /// Set this node's data aside, and join the migrated node with this peer address at the next
    /// start
    #[arg(id = "migrate_join", long = "join", value_name = "HOST:PORT")]
    pub(super) join: Option<String>,

    /// Migrate even if another node cannot be reached, or this node was removed
    #[arg(long, conflicts_with = "migrate_join")]
    pub(super) force: bool,
}

/// Accepts `17`, and `s17` as messages show it.
fn parse_slot(text: &str) -> Result<Slot, &'static str> {
    let number = text.strip_prefix('s').unwrap_or(text).parse::<NonZeroU64>();
    number.map(|it| Slot::new(it.get())).map_err(|_| "give a slot that `warlockd log` lists")
}

/// Suggests the flag that does what an unknown one does in Redis, not one that looks like it.
pub(super) fn with_counterpart(mut error: clap::Error) -> clap::Error {
    let given = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let meant = given.and_then(|flag| counterpart(flag.trim_start_matches('-')));
    if let Some(key) = keys().iter().find(|key| Some(key.path) == meant) {
        error.insert(ContextKind::SuggestedArg, ContextValue::String(format!("--{}", key.flag())));
        error.remove(ContextKind::Usage);
    }
    let command = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let of_tool = "init join leave status check members backup verify undo import export user";
    if let Some(name) = command.filter(|name| of_tool.split(' ').any(|it| it == name)) {
        let tip = format!("it is a command of the other program: run `warlock-admin {name}`");
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// The derived command, with one flag for each setting. All subcommands that read settings take
/// them; they are shown where they are of use.
pub(super) fn command() -> clap::Command {
    let flag = |key: &'static Key, is_shown: bool| {
        Arg::new(key.path)
            .long(key.flag())
            .visible_aliases(key.path.strip_suffix(".kind"))
            .value_name(key.value_name())
            .help(key.help())
            .help_heading("Settings")
            .allow_negative_numbers(true)
            .hide(!is_shown)
            .hide_short_help(true)
    };
    let of_redis = |(name, value, help): (&'static str, &'static str, &'static str)| {
        Arg::new(name).long(name).value_name(value).help(help).help_heading("As for redis-server")
    };
    let with_settings = |command: clap::Command| {
        let is_dev = command.get_name() == "dev";
        let is_offline = ["restore", "recover", "log", "migrate"].contains(&command.get_name());
        let is_shown = |key: &Key| {
            (is_dev && ["backend.kind", "backend.memory_max", "log.level"].contains(&key.path))
                || (is_offline && ["data_dir", "cluster.name"].contains(&key.path))
        };
        command.args(keys().iter().map(|key| flag(key, is_shown(key))))
    };
    Cli::command()
        // Lines are broken later, for the width of the terminal.
        .term_width(0)
        .args(REDIS_FLAGS.map(of_redis))
        .args(keys().iter().map(|key| flag(key, true)))
        .mut_subcommands(with_settings)
}

/// Settings given as flags, before or after a subcommand.
pub(super) fn setting_flags(matches: &ArgMatches) -> Flags {
    let innermost = matches.subcommand().map(|(_, inner)| inner);
    let given = |path: &str| {
        let inner = innermost.and_then(|inner| inner.get_one::<String>(path));
        inner.or_else(|| matches.get_one::<String>(path)).cloned()
    };
    keys().iter().filter_map(|key| Some((key.path.to_owned(), given(key.path)?))).collect()
}

/// What `--bootstrap` and `--join` stand for.
pub(super) fn start_flags(bootstrap: bool, join: Option<String>) -> Flags {
    let flag = |path: &str, value: String| (path.to_owned(), value);
    match (bootstrap, join) {
        (true, _) => vec![flag("cluster.start", "bootstrap".to_owned())],
        (false, Some(address)) => {
            vec![flag("cluster.start", "join".to_owned()), flag("cluster.join", address)]
        }
        (false, None) => Vec::new(),
    }
}
