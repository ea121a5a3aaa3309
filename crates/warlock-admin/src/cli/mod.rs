//! The command line. The doc comments of the arguments are their `--help`.

pub(crate) mod app;
pub(crate) mod enrol;
pub(crate) mod export;
mod help;
pub(crate) mod history;
mod host;
mod overview;
pub(crate) mod placement;
pub(crate) mod quota;
pub(crate) mod security;
pub(crate) mod undo;
pub(crate) mod user;
pub(crate) mod values;
pub(crate) mod watch;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, Args, Parser, Subcommand};
use clap_complete::Shell;
use warlock_client::Credentials;
use warlock_client::internal::Address;

use self::help::with_exits;
pub(crate) use self::host::parse;
use self::placement::{LocalReadsAction, Priority};
use self::quota::QuotaAction;
use self::security::{CertAction, SecureAction};

/// Inspect and operate a Warlock cluster.
#[derive(Debug, Parser)]
#[command(name = "warlock-admin", version = env!("VERSION_AND_COMMIT"))]
#[command(after_help = with_exits(help::MAIN, "warlock-admin", "0    Success. For statuses \
    above 4, see the help of the subcommand."))]
#[command(disable_help_flag = true)]
#[command(arg = Arg::new("help").long("help").global(true).action(ArgAction::Help)
    .display_order(100).help("Print help. -h alone prints a summary"))]
pub(crate) struct Arguments {
    /// Client address of a node: HOST, HOST:PORT, a URL, or the path of a Unix socket. Of a
    /// comma-separated list, the first that responds is used. To log in, write
    /// redis://USER@HOST:PORT, or rediss:// for TLS, and put the password into WARLOCK_PASSWORD.
    #[arg(
        short = 'u',
        long,
        global = true,
        env = "WARLOCK_ADDR",
        default_value = "127.0.0.1:6379"
    )]
    #[arg(value_name = "HOST:PORT", value_delimiter = ',', hide_env_values = true)]
    pub(crate) addr: Vec<String>,

    /// The addresses as they were written. `parse` leaves only `host:port` or a path in `addr`.
    #[arg(skip)]
    pub(crate) urls: Vec<Address>,

    /// Whether a flag names the node.
    #[arg(skip)]
    pub(crate) names_node: bool,

    /// Whether neither a flag nor `WARLOCK_ADDR` names the node.
    #[arg(skip)]
    pub(crate) is_addr_default: bool,

    /// Host of a node, as for redis-cli, in place of --addr. The default is 127.0.0.1.
    #[arg(short, long, global = true, value_parser = values::host)]
    host: Option<String>,

    /// Client port of that node. The default is 6379.
    #[arg(short, long, global = true, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,

    /// Unix socket of a node, as for redis-cli, in place of --addr.
    #[arg(short, long, global = true, value_name = "PATH")]
    socket: Option<PathBuf>,

    /// Print exactly one JSON object; for watch, one for each line.
    #[arg(long, global = true)]
    pub(crate) json: bool,

    /// Time limit for the whole command, such as 500ms, 5s or 2m. For import, the longest wait for
    /// a side that does not respond. For lock, --wait limits the time in the queue. The default is
    /// 10m for init, join, reset and backup; 30s for other changes, wait-ready and import; else 5s.
    /// A watch that has begun has no limit by default.
    #[arg(long, global = true, value_name = "TIME", value_parser = values::duration)]
    pub(crate) timeout: Option<Duration>,

    #[command(flatten)]
    pub(crate) login: LoginFlags,

    #[command(subcommand)]
    pub(crate) action: Action,
}

#[derive(Debug, Args)]
pub(crate) struct LoginFlags {
    /// Log in with this credentials file, as `secure init` and `cert issue` write it. A file that
    /// has a CA turns TLS on.
    #[arg(long, global = true, env = "WARLOCK_CREDENTIALS", value_name = "FILE")]
    pub(crate) credentials: Option<OsString>,

    /// Use TLS, and trust the certificate authorities in this PEM file instead of the system's.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,

    /// Use TLS, and show the client certificate in this PEM file.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// The private key of --tls-cert, as PEM.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,

    #[arg(skip)]
    pub(crate) stored: Stored,
}

/// The part that the credentials of `init` or `join TOKEN` have in a command.
#[derive(Debug, Default)]
pub(crate) enum Stored {
    #[default]
    Unused,
    /// The machine has some, and this user cannot read them.
    OnlyForRoot,
    /// The settings of the machine do not lead to the data of their cluster.
    Unusable,
    Used(Credentials),
}

impl LoginFlags {
    /// The path of the credentials file. An empty variable is one that is not set.
    pub(crate) fn file(&self) -> Option<&OsString> {
        let is_unset = std::env::var_os("WARLOCK_CREDENTIALS").is_some_and(|it| it.is_empty());
        self.credentials.as_ref().filter(|path| !(path.is_empty() && is_unset))
    }

    /// Whether a flag or its variable says how to log in.
    pub(crate) fn is_given(&self) -> bool {
        let has_file = self.file().is_some();
        has_file || self.tls_ca.is_some() || self.tls_cert.is_some()
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Show the health of the cluster and of each node.
    ///
    /// The exit status is 7 if there is no master.
    Status,
    /// Check whether the cluster is healthy and a node can be stopped.
    #[command(after_help = with_exits(help::CHECK, "check", "0    All voters are healthy, and the \
        node can be stopped."))]
    Check {
        /// The node to stop, as n3 or 3. The default is the node at --addr.
        #[arg(value_parser = values::node)]
        node: Option<u16>,
        /// Exit with 0 if the cluster can lose this node, whatever else is wrong.
        #[arg(long)]
        can_stop: bool,
    },
    /// List the members with their addresses and their lag behind the master.
    Members,
    /// Show what each user holds, and how much of the shared limits and the quotas is used.
    Usage,
    /// Watch the nodes, the contended locks and the busiest commands.
    ///
    /// The screen is updated every second, and goes on with another node when one fails. Keys: up
    /// and down select a lock, Enter opens it, s changes the order, / filters by name, Esc goes
    /// back, q quits.
    Top {
        /// Print one sample and exit. This is the default with --json, and without a terminal.
        #[arg(long)]
        once: bool,
    },
    /// Wait until the node can serve requests.
    WaitReady,
    /// Show the progress of an upgrade, or make it final.
    #[command(subcommand)]
    Upgrade(UpgradeAction),
    /// Set up TLS and users on a running cluster, and enforce them.
    #[command(subcommand, after_help = security::SECURE)]
    Secure(SecureAction),
    /// Use or replace the cluster's certificate authority.
    #[command(subcommand)]
    Cert(CertAction),
    /// Create, list and remove users, and rotate their passwords.
    #[command(subcommand)]
    User(user::UserAction),
    /// List the administrative acts that are on record, oldest first.
    ///
    /// The cluster keeps the last 10,000. The setting audit.file writes them to a file as well.
    Audit {
        /// Only the newest N.
        #[arg(long, value_name = "N")]
        last: Option<u32>,
    },
    /// Show the digest of the node's state, and its slot.
    Digest,
    /// Found a secured cluster on this machine, and print the command for the other machines.
    ///
    /// Run it as root. It writes /etc/warlock/warlock.toml, enables and starts warlockd.service,
    /// and returns when the node serves. The cluster requires TLS and a login, and root on this
    /// machine is an administrator.
    ///
    /// It never deletes data or replaces edited settings. On a member it founds nothing: it starts
    /// the node, repairs the login of root, and prints the same token while that is valid.
    #[command(after_help = enrol::INIT)]
    Init(enrol::Init),
    /// Add this machine, or a running node, to a cluster.
    ///
    /// With a token, run it as root. It sets up this machine as `init` does, and returns when the
    /// node votes. It is safe to repeat.
    ///
    /// With an address, the node at --addr must run with an empty data directory and cluster.start
    /// = "join". It copies the data first, and becomes a voter when it has caught up. A protected
    /// or secured cluster wants a token from `token create` in the node's cluster.token_file.
    #[command(after_help = enrol::JOIN)]
    Join(enrol::Join),
    /// Create, list or revoke the tokens with which new nodes join.
    #[command(subcommand)]
    Token(TokenAction),
    /// Deploy, list or remove the web apps that the gateways serve.
    #[command(subcommand)]
    App(app::AppAction),
    /// Remove the node at --addr from the cluster.
    ///
    /// A master transfers the leadership first. The node stops when it is no longer a member. Under
    /// sudo on its machine, the unit is disabled too.
    Leave(Consent),
    /// Remove a node from the cluster, whether it is up or down.
    ///
    /// Its data directory and its node id can never be used again.
    #[command(after_help = help::REMOVE)]
    Remove {
        /// The node, as n3 or 3.
        #[arg(value_parser = values::node)]
        node: u16,
        #[command(flatten)]
        consent: Consent,
    },
    /// Replace a voter with an observer in one step.
    ///
    /// The old voter leaves the cluster, which tolerates as many failures as before.
    Replace {
        /// The voter to remove.
        #[arg(value_parser = values::node)]
        old: u16,
        /// An observer that has caught up.
        #[arg(value_parser = values::node)]
        new: u16,
        #[command(flatten)]
        consent: Consent,
    },
    /// Make an observer a voter.
    Promote {
        /// The observer, as n3 or 3.
        #[arg(value_parser = values::node)]
        node: u16,
        #[command(flatten)]
        consent: Consent,
    },
    /// Record the new address of a node that has moved.
    ///
    /// After `init` or `join`, run it with sudo on each machine that has moved. If a majority has
    /// moved, name all new addresses each time.
    ///
    /// Otherwise first start the node at the new address, with its data directory: the master
    /// checks that it is there. The other voters must form a majority without it.
    #[command(after_help = help::READDRESS)]
    Readdress {
        /// Each node, as n3 or 3, with its new peer address. The default is the node of this
        /// machine, at the address that leads to the cluster.
        #[arg(value_name = "NODE HOST:PORT")]
        words: Vec<String>,
        #[arg(skip)]
        moves: BTreeMap<u16, String>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Show the length of the master lease, or change it while the cluster runs.
    ///
    /// A length that is set here is stored in the cluster, and overrides consensus.lease_ms in the
    /// settings of the nodes. The command returns when it is in force on every node that answers.
    Lease {
        /// From 50ms to 60s; or `reset` or 0, to go by the settings of the nodes again. A number
        /// without a unit is seconds below 50, and milliseconds above 60.
        #[arg(value_name = "DURATION", value_parser = values::lease)]
        length: Option<Duration>,
    },
    /// Make another node the master.
    ///
    /// If a healthy voter has a higher priority than the new master, the leadership moves to it
    /// after about 10 seconds.
    TransferMaster {
        /// The new master, as n3 or 3. The default is the best candidate.
        #[arg(value_parser = values::node)]
        node: Option<u16>,
    },
    /// Set or show which voters are preferred as the master.
    ///
    /// The healthy voter with the highest priority becomes the master once it has been stable for
    /// 10 seconds. Every voter begins with 0, and equal priorities never move the master.
    #[command(after_help = placement::PRIORITY)]
    Priority(Priority),
    /// Let chosen nodes answer linearizable reads without asking the master.
    ///
    /// Such a node holds a read lease. Every write waits until each holder has it, and a holder
    /// that fails delays writes by one lease, once.
    #[command(subcommand, after_help = placement::LOCAL_READS)]
    LocalReads(LocalReadsAction),
    /// Limit the size of the keys with a prefix, or list such limits.
    ///
    /// At the limit, commands that may grow these keys get -OOM. Reads, deletions, native locks and
    /// renewals of SET NX locks continue. A quota covers all databases, and evicts nothing. That of
    /// an app also limits the locks, sessions and scripts of its visitors.
    #[command(after_help = quota::EXAMPLES)]
    Quota {
        #[command(subcommand)]
        action: Option<QuotaAction>,
    },
    /// Discard the node's data, and copy it again from the other nodes.
    ///
    /// The node keeps its acceptor state, its id and its vote. The reset is refused while the other
    /// nodes need its data.
    Reset,
    /// Start a snapshot in the background.
    Snapshot,
    /// Copy all data of the cluster into a file.
    ///
    /// The backup is the state at one slot, and includes every write that was acknowledged before
    /// the command started. A follower provides it if possible. The file is verified before it gets
    /// its name. It contains nothing that would let a node join the cluster.
    ///
    /// If the cluster writes a newer format than this program reads, only the checksums are
    /// verified. The backup is saved with a warning, and the exit status is 0.
    ///
    /// Pipes and devices are written through, and a symbolic link keeps pointing to the file. A
    /// node that makes no progress for 10 seconds is given up.
    ///
    /// Without a master, the backup has the data of the node at --addr, and the exit status is 7.
    #[command(after_help = help::BACKUP)]
    Backup {
        /// The file to write, or - for standard output. The summary then goes to standard error.
        /// In a directory, the file is named after the id of the cluster and the date.
        file: PathBuf,
        /// Replace the file if it exists.
        #[arg(long)]
        overwrite: bool,
        /// Keep so many dated backups of this cluster in the directory, and delete older ones. That
        /// happens only after the new one is verified, and confirmed by a master.
        #[arg(long, value_name = "N", conflicts_with = "overwrite", value_parser = at_least_one)]
        keep: Option<NonZeroUsize>,
    },
    /// Check a backup and show its contents, without contacting a node.
    Verify {
        /// A file that `backup` wrote, or - for standard input. A pipe is copied into TMPDIR first.
        file: PathBuf,
    },
    /// Copy the keys of a FLUSHALL or FLUSHDB back, while the cluster serves.
    ///
    /// Without a slot, it lists the flushes that can be undone. With one, run it with sudo on a
    /// node that has the flush. The keys keep their deadlines, and no existing key is overwritten.
    /// Native locks and the keys of sessions do not return. An interrupted run can be resumed.
    ///
    /// A second process rebuilds the old state with the node's backend, and needs as much memory as
    /// that state took. The keys then wait in TMPDIR.
    #[command(after_help = with_exits(undo::EXAMPLES, "undo", "0    Every selected key is back, or \
        has expired."))]
    Undo(undo::Undo),
    /// Import a backup, an RDB file, an AOF, or a running Redis, Valkey or etcd.
    ///
    /// The import copies all databases, with TTLs and values of any size, even if nodes fail
    /// meanwhile. From a server it takes a copy as a replica does, and stores it in TMPDIR. The
    /// server keeps serving. What cannot be imported is skipped, and listed at the end.
    ///
    /// From etcd it copies one revision with its leases, into a cluster without etcd keys, and
    /// verifies it. The exit status is 10 if clients have changed keys in etcd meanwhile.
    ///
    /// With --match it copies keys of a backup into a cluster that serves, and overwrites none.
    #[command(after_help = with_exits(help::IMPORT, "import", "0    Everything was imported, apart \
        from expired keys."))]
    Import(Import),
    /// Write all data as an RDB file, or into a running Redis or Valkey.
    ///
    /// The file is one consistent state, with every write that was acknowledged before the command
    /// started. The summary lists what Redis cannot hold, such as native locks. Without a master,
    /// the file has the data of the node at --addr.
    #[command(after_help = with_exits(help::EXPORT, "export", "0    All keys were exported."))]
    Export(export::Export),
    #[command(flatten)]
    Locks(LockAction),
    /// Print the changes of the keys that begin with a prefix.
    ///
    /// Each change is printed once and in order, also when nodes fail. The command reads a feed
    /// that covers the prefix. If there is none, it creates __watch__:PREFIX, which all watchers
    /// share and which stays, so that --after can resume. Before it creates a feed, it drops those
    /// of this kind that nobody has watched for an hour. `exec FEED.DROP NAME` drops one at once.
    ///
    /// It ends with --timeout, and then with the exit status 4 if --count was not reached.
    #[command(after_help = watch::EXAMPLES)]
    Watch(watch::Watch),
    /// List the feeds.
    Feeds,
    /// Show the versions of this program and of every node.
    Version,
    /// Send a command, and show the reply.
    ///
    /// The reply looks as in redis-cli: typed and quoted on a terminal, raw when piped.
    #[command(after_help = help::EXEC)]
    Exec {
        /// Name and arguments of the command.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Print a shell completion script.
    #[command(after_help = help::COMPLETIONS)]
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the manual pages into a directory.
    #[command(hide = true)]
    Man { directory: PathBuf },
    /// Found the cluster of a `StatefulSet` once, and replace its outdated pods. The chart's
    /// setup pod runs this.
    #[command(hide = true)]
    Kubernetes {
        name: String,
        /// Replace no pods.
        #[arg(long)]
        only_found: bool,
    },
}

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum UpgradeAction {
    /// Show the feature version of the cluster, and the version that each node supports.
    Status,
    /// Put the new feature version into force, where cluster.upgrade is "manual".
    ///
    /// Every member must be up and run the new program. Afterwards no node can go back to the
    /// earlier release.
    Finish,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TokenAction {
    /// Print a token that lets a node join.
    ///
    /// Pass it to `sudo warlock-admin join`, or put it into the file that cluster.token_file names
    /// on the new node. It is shown only once, because the cluster keeps only its hash. The cluster
    /// needs a CA: see `secure init`.
    Create {
        /// How long the token is valid, such as 10m or 24h. The limit is 365d.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = values::duration)]
        ttl: Duration,
        /// How many nodes the token admits, up to 32.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        uses: u16,
    },
    /// List the tokens, with their expiry and the node that has used each.
    List,
    /// Revoke a token. A node that has joined with it stays a member.
    Revoke {
        /// The id that `token list` shows.
        id: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum LockAction {
    /// Run a program while holding a lock.
    ///
    /// Signals are forwarded to the program and its descendants. The lock is released when the last
    /// of them has ended. After a signal to stop, those that outlast the program get SIGKILL within
    /// 10 seconds. If the lock cannot be renewed, all get SIGTERM, and SIGKILL a fifth of the TTL
    /// later, before another client can get the lock. They get SIGKILL at once if the lock is
    /// force-released, or if warlock-admin is killed.
    #[command(after_help = with_exits(help::LOCK, "lock", "The program's status, or 128 plus the \
        signal that ended it. Otherwise:"))]
    Lock(LockRequest),
    /// List the holders and waiters of locks, possible deadlocks, and the jobs that are done.
    Locks {
        /// Only the names that match, such as 'jobs:*'.
        #[arg(default_value = "*")]
        pattern: String,
    },
    /// Show who held a lock, and how that ended.
    ///
    /// It merges the records of all nodes, and lists the newest holds first. The present holders of
    /// a named lock come before them. Notes below the table say where holds may be missing. Dates
    /// are in UTC.
    #[command(after_help = history::EXAMPLES)]
    History(history::HistoryRequest),
    /// List the sessions, with the number of locks that each holds and waits for.
    Sessions,
    /// Release a lock from all its holders.
    ///
    /// The next waiter gets the lock at once, possibly before the old holder has stopped. Without
    /// --token, a free lock is not an error; --json shows how many holders lost it.
    ///
    /// The holder of an etcd lock loses its lease, with all keys of that lease. If a native lock
    /// and an etcd lock of this name are both held, pass --native or --etcd.
    ForceUnlock {
        /// The name of the lock.
        name: String,
        /// The reason, which every node logs.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Take the lock only from the holder with this token, and fail if it no longer holds it.
        #[arg(long, value_name = "NUMBER")]
        token: Option<u64>,
        /// Clear the mark of a job that runs once in a period, so that its next caller runs it.
        /// Holders keep the lock.
        #[arg(long, conflicts_with = "token")]
        mark: bool,
        /// Force only the native lock of this name.
        #[arg(long)]
        native: bool,
        /// Force only the etcd lock or election of this name.
        #[arg(long, conflicts_with_all = ["native", "mark"])]
        etcd: bool,
    },
    /// Run a program for `lock`, and kill it when the input ends or its last deadline passes.
    #[command(hide = true)]
    LockWatch,
    /// Become the program of `lock-watch`, and die with that process.
    #[command(hide = true)]
    LockStart,
}

#[derive(Debug, Args)]
pub(crate) struct LockRequest {
    /// The name of the lock.
    pub(crate) name: String,
    /// Share the lock with other holders that pass --shared.
    #[arg(long, conflicts_with = "permits")]
    pub(crate) shared: bool,
    /// Allow up to N holders. If holders and earlier waiters pass different N, the smallest counts.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) permits: Option<u32>,
    /// Longest wait in the queue, such as 5m, or 30 for seconds. 0 does not wait. The default is
    /// no limit.
    #[arg(long, value_name = "TIME", value_parser = values::wait)]
    pub(crate) wait: Option<Duration>,
    /// How long the lock stays held if this process dies. It survives an outage a third as long.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = values::ttl)]
    pub(crate) ttl: Duration,
    /// Stop the program after this time under the lock, such as 1h: it gets SIGTERM, and SIGKILL a
    /// fifth of the TTL later. The default is no limit.
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    pub(crate) max_hold: Option<Duration>,
    /// Skip the program, with status 0, if a run that succeeded began less than this time ago, such
    /// as 20h for a nightly job. A run succeeds if it exits with 0. Callers wait for a run that is
    /// under way, and one of them runs if it fails.
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    #[arg(conflicts_with_all = ["shared", "permits"])]
    pub(crate) once_in: Option<Duration>,
    /// Hold the lock for at least this time, such as 30s, also if the program ends sooner. With
    /// --once-in, it applies only to a run that fails.
    #[arg(long, value_name = "TIME", value_parser = values::wait)]
    pub(crate) min_hold: Option<Duration>,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<OsString>,
}

#[derive(Clone, Debug, Args)]
#[command(mut_group("CopyBack", |group| group.requires("pattern").conflicts_with_all([
    "users", "follow", "replace", "master", "shard", "scan", "verify", "verify_only",
])))]
pub(crate) struct Import {
    /// A backup of Warlock, an RDB file, an AOF or any of its parts, their directory, a pipe, or -
    /// for standard input; each may be compressed with gzip. Or a server, a Sentinel or a node of a
    /// Redis Cluster, as HOST:PORT, the path of a Unix socket, or redis://USER:PASSWORD@HOST:PORT,
    /// with rediss:// for
    /// TLS. Other users can read the command line, so prefer REDISCLI_AUTH for the password, with
    /// redis://USER:@HOST:PORT. Or members of etcd, as etcd://USER@HOST:PORT,HOST:PORT, with
    /// etcds:// for TLS, and the password in ETCDCTL_PASSWORD or REDISCLI_AUTH.
    pub(crate) source: String,
    /// Use TLS to the source, and trust the certificate authorities in this PEM file instead of the
    /// system's.
    #[arg(long, value_name = "FILE")]
    pub(crate) source_ca: Option<PathBuf>,
    /// Use TLS to the source, and show it the client certificate in this PEM file.
    #[arg(long, value_name = "FILE", requires = "source_key")]
    pub(crate) source_cert: Option<PathBuf>,
    /// The private key of --source-cert, as PEM.
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    pub(crate) source_key: Option<PathBuf>,
    /// Also copy the server's users with their passwords, except for default and the user of this
    /// import. They replace users of the same name.
    #[arg(long)]
    pub(crate) users: bool,
    /// Keep copying the server's writes until Ctrl-C or SIGTERM.
    #[arg(long)]
    pub(crate) follow: bool,
    /// Import into a cluster that has keys. Keys and function libraries that the source also has
    /// are overwritten. The others stay, and do not count as differences, unless the last import
    /// has not finished. An import from etcd first deletes all etcd keys and leases.
    #[arg(long)]
    pub(crate) replace: bool,
    /// The master to import, if the source is a Sentinel that monitors several.
    #[arg(long, value_name = "NAME")]
    pub(crate) master: Option<String>,
    /// Import only the shard of the named node, instead of the whole Redis Cluster.
    #[arg(long, conflicts_with = "master")]
    pub(crate) shard: bool,
    /// Read the server key by key, so that it does not fork. Concurrent writes may be missed. This
    /// is also the fallback if the server refuses replicas.
    #[arg(long, conflicts_with = "follow")]
    pub(crate) scan: bool,
    /// After the import, compare the type, contents and TTL of every key on both sides.
    #[arg(long)]
    pub(crate) verify: bool,
    /// Only compare, and change nothing.
    #[arg(long, conflicts_with_all = ["follow", "scan", "verify", "users"])]
    pub(crate) verify_only: bool,
    #[command(flatten, next_help_heading = "Copying keys back from a backup")]
    pub(crate) back: undo::CopyBack,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Consent {
    /// Only show the membership before and after, the required quorums, and the risk.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask at a terminal, even if the cluster will tolerate fewer failures.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) yes: bool,
}

impl Action {
    /// Whether the result depends on which node is asked.
    pub(crate) const fn is_about_one_node(&self) -> bool {
        use Action::{Digest, Exec, Join, Leave, Reset, Snapshot, WaitReady};
        matches!(self, Digest | Exec { .. } | Join(_) | Leave(_) | Reset | Snapshot | WaitReady)
    }
}

impl Arguments {
    /// The value of `--timeout`, or the default of the subcommand.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(match self.action {
            // These may have to copy all data.
            Action::Join(_) | Action::Reset | Action::Backup { .. } | Action::Export(_) => 600,
            Action::Init(_) | Action::Quota { action: Some(QuotaAction::Set { .. }) } => 600,
            Action::Readdress { ref moves, .. } => 30 * moves.len().max(1) as u64,
            Action::WaitReady
            | Action::App(_)
            | Action::Import(_)
            | Action::Undo(_)
            | Action::Leave(_)
            | Action::Remove { .. }
            | Action::Replace { .. }
            | Action::Promote { .. }
            | Action::Lease { length: Some(_) }
            | Action::Upgrade(UpgradeAction::Finish)
            | Action::Secure(SecureAction::Init { .. } | SecureAction::Rotate)
            | Action::Cert(CertAction::RotateCa { .. })
            | Action::User(_)
            | Action::Quota { action: Some(QuotaAction::Del { .. }) }
            | Action::LocalReads(LocalReadsAction::Add { .. } | LocalReadsAction::Remove { .. })
            | Action::Priority(Priority { priority: Some(_), .. })
            | Action::TransferMaster { .. } => 30,
            Action::Status
            | Action::Top { .. }
            | Action::Secure(_)
            | Action::Cert(_)
            | Action::Audit { .. }
            | Action::Lease { length: None }
            | Action::Upgrade(UpgradeAction::Status)
            | Action::Check { .. }
            | Action::Members
            | Action::Usage
            | Action::LocalReads(LocalReadsAction::List)
            | Action::Priority(_)
            | Action::Quota { .. }
            | Action::Token(_)
            | Action::Digest
            | Action::Snapshot
            | Action::Verify { .. }
            | Action::Locks(_)
            | Action::Watch(_)
            | Action::Feeds
            | Action::Version
            | Action::Exec { .. }
            | Action::Completions { .. }
            | Action::Kubernetes { .. }
            | Action::Man { .. } => 5,
        }))
    }
}

fn at_least_one(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "it must be a whole number from 1")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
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
