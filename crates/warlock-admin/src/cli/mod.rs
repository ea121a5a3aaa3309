//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::locks::LockAction;
use crate::commands::upgrade::UpgradeAction;

/// Deadline of a command that names none.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// Deadline of `wait-ready` without `--timeout`.
pub(crate) const TIMEOUT_READY: Duration = Duration::from_secs(30);

/// Deadline without `--timeout` of what may have to copy all data.
pub(crate) const TIMEOUT_COPY: Duration = Duration::from_secs(600);

const EXAMPLES: &str = "\
Examples:
  warlock-admin status                          the cluster as the local node sees it
  warlock-admin --addr 10.0.0.2:6379 status     ... as another node sees it
  warlock-admin wait-ready --timeout 1m         in scripts, before the first request
  warlock-admin --json status | jq .master      for programs; null: there is no master
  warlock-admin remove n3 --dry-run             what a change would lead to
  warlock-admin --addr new:6379 join n1:7379    a node that was just started joins
  warlock-admin exec SET greeting \"hello\"       any command of the Redis protocol
  warlock-admin lock nightly -- ./report.sh     a program, one run at a time
  warlock-admin backup monday.backup            everything, while the cluster works
  warlock-admin import redis://old:6379         everything that a Redis holds

Exit status:
  0  done
  1  refused; nothing was changed
  2  the command line is wrong
  3  no node can be reached; nothing was changed
  4  timed out, or it is unknown whether the command took effect
  5  to 8: see `warlock-admin check --help`
  9  and 10: see `warlock-admin import --help`
  11 and 12: see `warlock-admin lock --help`";

const CHECK_EXAMPLES: &str = "\
Exit status:
  0  every voter is well, and the node may be stopped
  5  something is wrong with a voter or between two, and yet the node may be stopped
  6  without the node the cluster would stop
  7  the cluster is stopped: it has no master
  8  the cluster takes no writes: too few nodes have room, or disks that work
  others as for every command

Examples:
  warlock-admin check && sudo systemctl restart warlockd
  warlock-admin --json check n3 | jq .can_stop";

const REMOVE_EXAMPLES: &str = "\
Examples:
  warlock-admin remove n3 --dry-run             who must answer, and what is at risk
  warlock-admin remove n3";

const BACKUP_EXAMPLES: &str = "\
Examples:
  warlock-admin backup /backups/$(date +%F).backup
  warlock-admin --json backup all.backup --overwrite | jq .applied
  warlock-admin verify all.backup               is it whole, and what is in it?
  warlockd restore all.backup --config w.toml   a new cluster that begins with it";

const IMPORT_EXAMPLES: &str = "\
Examples:
  warlock-admin --addr new:6379 import dump.rdb
  warlock-admin --addr new:6379 import redis://old:6379 --verify
  REDISCLI_AUTH=secret warlock-admin --addr new:6379 import redis://old:6379 --follow

To move an application while it runs:
  1. import with --follow, and wait until it says \"level\"
  2. stop what writes to Redis
  3. press Ctrl-C (or send SIGTERM): it takes the last writes, and ends
  4. start the application with the address of the cluster

Exit status:
  0  everything has arrived; what had expired does not count
  4  it broke off, and the cluster holds a part of the data
  9  something was skipped; the summary says what and why
  10 the comparison found differences
  others as for every command";

const EXEC_EXAMPLES: &str = "\
Examples:
  warlock-admin exec GET greeting
  warlock-admin exec SET job:7 me NX PX 30000
  warlock-admin --json exec MGET a b             {\"reply\":[\"1\",null]}";

const COMPLETIONS_EXAMPLES: &str = "\
Examples:
  source <(warlock-admin completions bash)      in this shell; or for every one of yours:
  warlock-admin completions bash >~/.local/share/bash-completion/completions/warlock-admin
  warlock-admin completions zsh >\"${fpath[1]}/_warlock-admin\"
  warlock-admin completions fish >~/.config/fish/completions/warlock-admin.fish";

/// Looks at a Warlock cluster and operates it.
#[derive(Debug, Parser)]
#[command(name = "warlock-admin", version = env!("VERSION_AND_COMMIT"), after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// Node to ask; several with commas between them: the first that answers.
    #[arg(
        long,
        global = true,
        env = "WARLOCK_ADDR",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        default_value = "127.0.0.1:6379",
        value_parser = address
    )]
    pub(crate) addr: Vec<String>,

    /// Print exactly one JSON object, for programs.
    #[arg(long, global = true)]
    pub(crate) json: bool,

    /// Longest time for everything, such as 500ms, 5s or 2m; for an import, longest wait for a
    /// side that does not answer [default: 5s; what changes the cluster, wait-ready and import:
    /// 30s; join, reset and backup: 10m]. How long lock waits for its turn, --wait says.
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,

    #[command(subcommand)]
    pub(crate) action: Action,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Show whether the cluster serves, and how each of its nodes is.
    ///
    /// The exit status is 7 if there is no master.
    Status,
    /// Tell a script whether the cluster is well, and whether it can do without a node.
    #[command(after_help = CHECK_EXAMPLES)]
    Check {
        /// The node that is to stop, as n3 or 3 [default: the one that is asked].
        #[arg(value_parser = node)]
        node: Option<u16>,
    },
    /// Show who belongs to the cluster, where, and how far it is behind the master.
    Members,
    /// Wait until the node can serve requests.
    WaitReady,
    /// Show how far an upgrade of the cluster is, or make it final.
    #[command(subcommand)]
    Upgrade(UpgradeAction),
    /// Show the digest of the node's state, and the slot it is of.
    Digest,
    /// Have the node join the cluster of which a member listens for peers there.
    ///
    /// The node asked (--addr) runs with an empty data directory and cluster.start = "join". It
    /// gets a copy of the data first, and a vote once it holds what the others do.
    Join {
        /// Address for peers of any member, such as node1:7379.
        #[arg(value_name = "HOST:PORT", value_parser = peer_address)]
        member: String,
        /// Without a vote: it follows, and serves reads that may be old.
        #[arg(long)]
        observer: bool,
    },
    /// Take the node asked out of the cluster.
    ///
    /// A master hands over first. The node stops when it is no member any more.
    Leave {
        #[command(flatten)]
        consent: Consent,
    },
    /// Take a node out of the cluster, dead or alive.
    ///
    /// It never takes part again with the same data directory, nor under the same number.
    #[command(after_help = REMOVE_EXAMPLES)]
    Remove {
        /// The node, as n3 or 3.
        #[arg(value_parser = node)]
        node: u16,
        #[command(flatten)]
        consent: Consent,
    },
    /// Give the vote of one node to another in one step.
    ///
    /// The old one leaves the cluster, so that it survives as many failures as before.
    Replace {
        /// The node that goes.
        #[arg(value_parser = node)]
        old: u16,
        /// An observer that holds what the others do.
        #[arg(value_parser = node)]
        new: u16,
        #[command(flatten)]
        consent: Consent,
    },
    /// Give an observer a vote.
    Promote {
        /// The node.
        #[arg(value_parser = node)]
        node: u16,
        #[command(flatten)]
        consent: Consent,
    },
    /// Have the others reach a node at another address.
    ///
    /// For a machine that has moved. Start the node with its data directory and the settings of its
    /// new place first: the master looks for it there. It keeps its number and its vote. The others
    /// must be a majority without it.
    Readdress {
        /// The node, as n3 or 3.
        #[arg(value_parser = node)]
        node: u16,
        /// Its new address for peers, such as node3:7379.
        #[arg(value_name = "HOST:PORT", value_parser = peer_address)]
        peer: String,
        #[command(flatten)]
        consent: Consent,
    },
    /// Make another node the master.
    #[command(alias = "transfer_master")]
    TransferMaster {
        /// The node [default: the fittest].
        #[arg(value_parser = node)]
        node: Option<u16>,
    },
    /// Have the node forget its data, and get all of it from the others again.
    ///
    /// What it promised stays, so that it goes on voting under its number. Refused while the others
    /// could not do without it.
    Reset,
    /// Have the node take a snapshot, beside everything else that it does.
    Snapshot,
    /// Copy everything that the cluster holds into a file.
    ///
    /// It is the state at one slot, with all that was acknowledged before the command began. A
    /// follower takes it beside its work if there is one. The file is verified before it gets its
    /// name. It holds all data, and nothing that would let anybody join the cluster.
    ///
    /// Without a master it is what the node has that was asked, and the exit status is 7.
    #[command(after_help = BACKUP_EXAMPLES)]
    Backup {
        /// Where to.
        file: PathBuf,
        /// Replace the file if it is there.
        #[arg(long)]
        overwrite: bool,
    },
    /// Read a backup to its end, and say what is in it; asks no node.
    Verify {
        /// A file that `backup` wrote.
        file: PathBuf,
    },
    /// Fill the cluster from an RDB file, or from a Redis or Valkey that runs.
    ///
    /// All databases arrive, with their times to live and values of any size, also if nodes fail
    /// meanwhile. A server is asked for a copy as by a replica, and goes on serving; that copy
    /// waits in TMPDIR. What cannot be taken is skipped, and named at the end.
    #[command(after_help = IMPORT_EXAMPLES)]
    Import(Import),
    #[command(flatten)]
    Locks(LockAction),
    /// Show the versions of this program and of every node.
    Version,
    /// Send a command, and show the reply.
    ///
    /// The reply looks as in redis-cli: typed and quoted on a terminal, raw when piped.
    #[command(after_help = EXEC_EXAMPLES)]
    Exec {
        /// Name and arguments of the command.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Print what makes a shell complete this program's command line.
    #[command(after_help = COMPLETIONS_EXAMPLES)]
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the manual pages.
    #[command(hide = true)]
    Man {
        /// Where to.
        directory: PathBuf,
    },
}

/// What to import, and how.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Import {
    /// An RDB file, or a server as redis://HOST:PORT or redis://USER:PASSWORD@HOST:PORT.
    ///
    /// Other users of this machine can read a command line: the password may be in REDISCLI_AUTH.
    pub(crate) source: String,
    /// Go on with every write of the server, until Ctrl-C or SIGTERM.
    #[arg(long)]
    pub(crate) follow: bool,
    /// Accept a cluster that holds keys: those that the source has too are overwritten, and the
    /// others stay and count as no difference.
    #[arg(long)]
    pub(crate) replace: bool,
    /// Read the server key by key, so that it does not fork; what is written meanwhile may be
    /// missed. This is also what happens if it refuses replicas.
    #[arg(long, conflicts_with = "follow")]
    pub(crate) scan: bool,
    /// In the end compare type, contents and time to live of every key on both sides.
    #[arg(long)]
    pub(crate) verify: bool,
    /// Only compare, and change nothing.
    #[arg(long, conflicts_with_all = ["follow", "scan", "verify"])]
    pub(crate) verify_only: bool,
}

/// Whether to do it at all.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Consent {
    /// Only show the membership before and after, who must answer, and what is at risk.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask, even if the cluster will survive fewer failures. Only a person at a terminal is
    /// asked.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) yes: bool,
}

impl Arguments {
    /// The deadline that was asked for, or that of the action.
    pub(crate) fn timeout(&self) -> Duration {
        let standard = match self.action {
            Action::WaitReady | Action::Import(_) => TIMEOUT_READY,
            Action::Join { .. } | Action::Reset | Action::Backup { .. } => TIMEOUT_COPY,
            Action::Leave { .. }
            | Action::Remove { .. }
            | Action::Replace { .. }
            | Action::Promote { .. }
            | Action::Readdress { .. }
            | Action::Upgrade(UpgradeAction::Finish)
            | Action::TransferMaster { .. } => TIMEOUT_READY,
            Action::Status
            | Action::Upgrade(UpgradeAction::Status)
            | Action::Check { .. }
            | Action::Members
            | Action::Digest
            | Action::Snapshot
            | Action::Verify { .. }
            | Action::Locks(_)
            | Action::Version
            | Action::Exec { .. }
            | Action::Completions { .. }
            | Action::Man { .. } => TIMEOUT,
        };
        self.timeout.unwrap_or(standard)
    }
}

/// Checks an address for clients.
fn address(text: &str) -> Result<String, String> {
    host_and_port(text, "127.0.0.1:6379")
}

/// Checks an address for peers.
fn peer_address(text: &str) -> Result<String, String> {
    host_and_port(text, "node3:7379, with the port for peers")
}

/// Checks `host:port`, with an IPv6 host in brackets.
pub(crate) fn host_and_port(text: &str, example: &str) -> Result<String, String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!("write it as host:port, without {scheme}://"));
    }
    let Some((host, port)) = text.trim().rsplit_once(':') else {
        return Err(format!("write it as host:port, such as {example}"));
    };
    if host.is_empty() || (host.contains(':') && !host.starts_with('[')) {
        return Err("write it as host:port, an IPv6 address in brackets".to_owned());
    }
    if port.parse::<u16>().is_ok_and(|port| port != 0) {
        Ok(text.trim().to_owned())
    } else {
        Err(format!("the port is from 1 to 65535, not {port:?}"))
    }
}

/// Reads a node as `n3` or `3`.
fn node(text: &str) -> Result<u16, String> {
    let number = text.strip_prefix('n').unwrap_or(text).parse().ok().filter(|id| *id > 0);
    number.ok_or_else(|| "write it as n3 or 3, from 1 to 65535".to_owned())
}

/// Reads a positive time: a whole number with `ms`, `s`, `m` or `h`, or of seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let number: u32 = digits
        .parse()
        .map_err(|_| "write a whole number and a unit, such as 500ms, 5s or 2m".to_owned())?;
    let time = match &text[digits.len()..] {
        "ms" => Duration::from_millis(u64::from(number)),
        "s" | "" => Duration::from_secs(u64::from(number)),
        "m" => Duration::from_secs(60 * u64::from(number)),
        "h" => Duration::from_secs(60 * 60 * u64::from(number)),
        unit => return Err(format!("the unit is ms, s, m or h, not {unit:?}")),
    };
    if time.is_zero() {
        return Err("a time of zero leaves no time to do anything".to_owned());
    }
    Ok(time)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::{CommandFactory, Parser};

    use super::{Action, Arguments, address, duration, peer_address};

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn times_have_units() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("7"), Ok(Duration::from_secs(7)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(duration("1h"), Ok(Duration::from_secs(3600)));
        for wrong in ["", "s", "1d", "-1s", "1.5s", "0ms", "99999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for right in ["127.0.0.1:6379", "node-1.example:1", "[::1]:65535"] {
            assert_eq!(address(right), Ok(right.to_owned()));
        }
        for wrong in ["localhost", ":6379", "host:0", "host:65536", "host:", "::1:6379"] {
            assert!(address(wrong).is_err(), "{wrong}");
        }
        assert!(peer_address("node3").unwrap_err().contains("node3:7379"));
    }

    #[test]
    fn words_after_exec_belong_to_the_command() {
        let words = ["warlock-admin", "exec", "SET", "k", "-1", "--json"];
        let arguments = Arguments::try_parse_from(words).unwrap();
        assert!(!arguments.json);
        let Action::Exec { command } = arguments.action else { panic!("{arguments:?}") };
        assert_eq!(command, ["SET", "k", "-1", "--json"]);
    }

    #[test]
    fn only_waiting_takes_longer() {
        let timeout = |words: &[&str]| Arguments::try_parse_from(words).unwrap().timeout();
        assert_eq!(timeout(&["warlock-admin", "wait-ready"]), Duration::from_secs(30));
        assert_eq!(timeout(&["warlock-admin", "status"]), Duration::from_secs(5));
        let given = timeout(&["warlock-admin", "wait-ready", "--timeout", "1s"]);
        assert_eq!(given, Duration::from_secs(1));
    }
}
