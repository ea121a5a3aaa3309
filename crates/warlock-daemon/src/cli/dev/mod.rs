//! `warlockd dev`: a development cluster of child processes on loopback.
//!
//! Children run the same program with settings as flags.

mod apis;
mod children;
mod demo;
mod free_ports;
mod report;
mod test_mode;
mod watch;

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use apis::{Api, ETCD, GATEWAY};
use children::{Child, Exit};
use free_ports::FreePorts;
use report::Event;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};
use warlock_errors::ErrorCode;
use warlock_paxos::Ballot;
use warlock_resp::text::escape_lines;
use warlock_runtime::process::shutdown::Shutdown;
use warlock_settings::redis::setting_of;
use warlock_settings::{GatewaySettings, Layers};
use watch::Watcher;

use super::child::{STOP_TIME_MAX, open_data_directory};
use crate::first_release::is_first_release;

/// Distance between the ports of clients, peers, HTTP, the gateway and the etcd API.
const PORT_SPAN: u16 = 100;

pub(crate) const NODES_MAX: u16 = 7;

/// How often people are told what a cluster that is not ready waits for.
const REPORTED_EVERY: Duration = Duration::from_secs(5);

const READY_TIME_MAX: Duration = Duration::from_secs(60);

/// A cluster without a master for so long needs its operator.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(3);

/// Lines of a log that are shown when a node fails at its start.
const LAST_WORDS: usize = 5;

/// How often free ports are chosen, if other programs take them before the nodes do.
const PORT_CHOICES_MAX: u32 = 5;

fn directory(node: u16) -> String {
    format!("node-{node}")
}

/// Settings that a development cluster gives to each node itself.
pub(crate) const OWN_SETTINGS: &[&str] = &[
    "node_id",
    "data_dir",
    "cluster.name",
    "cluster.initial_members",
    "cluster.start",
    "cluster.join",
    "cluster.join_as",
    "client.listen",
    "client.advertise",
    "peer.listen",
    "peer.advertise",
    "http.listen",
    GATEWAY.setting,
    ETCD.setting,
    "etcd.advertise",
];

#[derive(Clone, Debug, clap::Args)]
pub(super) struct DevOptions {
    /// Number of nodes, 1 to 7
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    nodes: u16,
    /// Client port of node 1. Its peer port is 100 higher, its HTTP port 200, its gateway 300, and
    /// its etcd API 400. With 0, free ports are chosen
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 7001,
        default_value_if("test", "true", "0")
    )]
    base_port: u16,
    /// Keep data and logs here [default: a temporary directory, removed at the end]
    #[arg(id = "dev_data_dir", long = "data-dir", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Restart nodes that exit
    #[arg(long)]
    restart: bool,
    /// Run a small workload of locks, a queue and a cache under demo:, to see in the console.
    /// Implies --restart
    #[arg(long)]
    demo: bool,
    /// Print each event as one line of JSON
    ///
    /// The key `event` is ready, master, exited, restarted or stopped (no master). The first line
    /// is `ready`, with the lists nodes, pids, clients, peers, http, gateway, etcd and logs
    #[arg(long)]
    json: bool,
    /// Run a small cluster for tests until standard input closes. It does not sync, and ignores the
    /// environment. Implies --base-port 0, --json and --restart
    #[arg(long)]
    test: bool,
    /// Further settings for every node, by key path.
    #[arg(skip)]
    pub(super) settings: Vec<(String, String)>,
}

/// Why a development cluster could not run, or ended by itself.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DevError {
    #[error("{0}")]
    Usage(String),
    #[error("{0}: {1}")]
    System(String, io::Error),
    #[error("{0}")]
    PortTaken(String),
    /// The nodes do not form a cluster, or have all exited.
    #[error("{0}")]
    Cluster(String),
}

#[derive(Clone, Copy, Debug)]
struct Ports {
    client: u16,
    peer: u16,
    http: u16,
}

impl Ports {
    fn of(base: u16, node: u16) -> Self {
        let client = base + node - 1;
        Self { client, peer: client + PORT_SPAN, http: client + 2 * PORT_SPAN }
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddrV4::new(Ipv4Addr::LOCALHOST, port).into()
}

/// Runs a cluster until the operator stops it.
pub(super) fn run(options: &DevOptions) -> Result<(), DevError> {
    let failed = |error| DevError::System("cannot start".into(), error);
    let (input, input_closed) = oneshot::channel();
    if options.test {
        test_mode::leave_environment().map_err(failed)?;
        test_mode::watch_input(input).map_err(failed)?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(failed)?.block_on(async {
        let signals = Shutdown::install()
            .and_then(Shutdown::with_terminal)
            .map_err(|error| DevError::System("cannot catch signals".into(), error))?;
        let ends = &mut Ends { signals, input_closed };
        match options.base_port {
            0 => run_on_free_ports(options, ends).await,
            _ => run_cluster(options, ends, false).await,
        }
    })
}

/// What tells a cluster to stop.
struct Ends {
    signals: Shutdown,
    /// Only with `--test`.
    input_closed: oneshot::Receiver<()>,
}

async fn run_on_free_ports(options: &DevOptions, ends: &mut Ends) -> Result<(), DevError> {
    if let Some(data) = options.data_dir.as_ref().filter(|it| it.join(directory(1)).exists()) {
        return Err(DevError::Usage(format!(
            "the nodes in {} know each other by their ports: write --base-port with the client \
             port that node 1 had, or choose another --data-dir",
            data.display()
        )));
    }
    let mut choices = 1;
    loop {
        let none = || DevError::PortTaken("no ports are free on 127.0.0.1: stop a cluster".into());
        let ports = FreePorts::choose().ok_or_else(none)?;
        let options = DevOptions { base_port: ports.base, ..options.clone() };
        let may_retry = choices < PORT_CHOICES_MAX && options.data_dir.is_none();
        match run_cluster(&options, ends, may_retry).await {
            Err(DevError::PortTaken(_)) if may_retry => choices += 1,
            outcome => return outcome,
        }
    }
}

/// If the caller `may_retry` on other ports, the cluster runs only with all of its ports.
async fn run_cluster(
    options: &DevOptions,
    ends: &mut Ends,
    may_retry: bool,
) -> Result<(), DevError> {
    check(options)?;
    let data = Data::open(options.data_dir.as_deref())?;
    let mut cluster = Cluster::start(options, data.path())?;
    let outcome = if may_retry && cluster.children.iter().any(|child| child.lacks_api(options)) {
        Err(DevError::PortTaken("the port of an API is taken".into()))
    } else {
        tokio::select! {
            outcome = cluster.supervise() => outcome,
            _ = ends.signals.next() => Ok(()),
            _ = &mut ends.input_closed, if options.test => {
                if !cluster.is_ready {
                    complain("--test ends when standard input closes: give it an open pipe");
                }
                Ok(())
            }
        }
    };
    tokio::select! {
        () = cluster.stop() => {}
        _ = ends.signals.next() => cluster.kill().await,
    }
    let is_retried = may_retry && matches!(outcome, Err(DevError::PortTaken(_)));
    data.close(outcome.is_ok() || is_retried || options.test);
    outcome
}

/// Refuses options and ports before anything is started.
fn check(options: &DevOptions) -> Result<(), DevError> {
    if !(1..=NODES_MAX).contains(&options.nodes) {
        let text = format!("--nodes {}: must be 1 to {NODES_MAX}", options.nodes);
        return Err(DevError::Usage(text));
    }
    let base_max = u16::MAX - 2 * PORT_SPAN - NODES_MAX;
    if !(1..=base_max).contains(&options.base_port) {
        let text = format!(
            "--base-port {}: must be 1 to {base_max}, or 0 for free ports",
            options.base_port
        );
        return Err(DevError::Usage(text));
    }
    let is_own = |(flag, value): &&(String, String)| {
        let turns_off = Api::is_set_by(flag) && GatewaySettings::is_off(value);
        OWN_SETTINGS.contains(&setting_of(flag).unwrap_or(flag)) && !turns_off
    };
    if let Some((own, _)) = options.settings.iter().find(is_own) {
        let hint = match &**own {
            "data_dir" | "dir" => "write --data-dir after dev",
            "port" => "write --base-port after dev",
            "gateway.listen" => "it is --base-port + 300. Leave it out, or write off",
            "etcd.listen" => "it is --base-port + 400. Leave it out, or write off",
            _ => "leave it out",
        };
        let text = format!("--{own}: dev gives every node its own; {hint}");
        return Err(DevError::Usage(text));
    }
    // What all nodes would refuse is better refused once, and before there are any.
    let flags = children::settings(options, 1, Path::new("data"));
    match (Layers { flags, ..Layers::default() }).settings() {
        Ok(settings) => settings.warnings.iter().for_each(|warning| complain(warning)),
        Err(problems) => return Err(DevError::Usage(problems.to_string())),
    }
    if let Some(data) = &options.data_dir {
        let found = (1..=NODES_MAX).take_while(|&node| data.join(directory(node)).is_dir()).last();
        if let Some(found) = found.filter(|found| *found != options.nodes) {
            return Err(DevError::Usage(format!(
                "{} has data up to {}: write --nodes {found}, or choose another --data-dir",
                data.display(),
                directory(found)
            )));
        }
        refuse_first_release(options, data)?;
    }
    for node in 1..=options.nodes {
        let ports = Ports::of(options.base_port, node);
        let uses = [("clients", ports.client), ("peers", ports.peer), ("HTTP", ports.http)];
        for (what, port) in uses {
            if let Err(error) = TcpListener::bind(loopback(port)) {
                return Err(DevError::PortTaken(format!(
                    "port {port} ({what} of node {node}) cannot be used: {error}; stop what uses \
                     it, or choose another --base-port: each node takes one port above it, and \
                     those 100, 200, 300 and 400 higher"
                )));
            }
        }
    }
    Ok(())
}

/// Refuses nodes that the first release wrote, and gives the command that migrates each.
fn refuse_first_release(options: &DevOptions, data: &Path) -> Result<(), DevError> {
    let old = (1..=options.nodes).filter(|node| is_first_release(&data.join(directory(*node))));
    let command = |node| {
        let settings = children::settings(options, node, data).into_iter();
        let flags: String = settings.map(|(path, value)| format!(" --{path} {value}")).collect();
        let first = loopback(Ports::of(options.base_port, 1).peer);
        let join = if node == 1 { String::new() } else { format!(" --join {first}") };
        format!("\n  warlockd migrate --yes{join}{flags}")
    };
    match old.map(command).collect::<String>().as_str() {
        "" => Ok(()),
        commands => Err(DevError::Cluster(format!(
            "{} was written by the first release and has not been changed. To keep the data of \
             node 1, run:{commands}",
            data.display()
        ))),
    }
}

enum Data {
    Kept(PathBuf),
    Temporary(TempDir),
}

impl Data {
    fn open(path: Option<&Path>) -> Result<Self, DevError> {
        let Some(path) = path else {
            let directory = tempfile::Builder::new().prefix("warlock-dev-").tempdir();
            let failed = |error| DevError::System("no temporary directory".into(), error);
            return directory.map(Self::Temporary).map_err(failed);
        };
        let failed = |it| DevError::System(format!("cannot use --data-dir {}", path.display()), it);
        open_data_directory(path, 0o777).map(Self::Kept).map_err(failed)
    }

    fn path(&self) -> &Path {
        match self {
            Self::Kept(path) => path,
            Self::Temporary(directory) => directory.path(),
        }
    }

    /// Removes temporary data, unless its logs explain a failure.
    fn close(self, orderly: bool) {
        let Self::Temporary(directory) = self else { return };
        if !orderly {
            complain(&format!("data and logs are kept in {}", directory.keep().display()));
        } else if let Err(error) = directory.close() {
            complain(&format!("cannot remove the temporary data: {error}"));
        }
    }
}

struct Cluster {
    children: Vec<Child>,
    data: PathBuf,
    /// They stay when the cluster ends.
    is_kept: bool,
    restart: bool,
    demo: bool,
    json: bool,
    test: bool,
    is_ready: bool,
    master: Option<Ballot>,
}

impl Cluster {
    fn start(options: &DevOptions, data: &Path) -> Result<Self, DevError> {
        let children = (1..=options.nodes)
            .map(|node| Child::start(options, node, data))
            .collect::<Result<_, _>>()?;
        let (data, is_kept) = (data.to_owned(), options.data_dir.is_some());
        let DevOptions { demo, test, .. } = *options;
        let (restart, json) = (options.restart || demo || test, options.json || test);
        Ok(Self {
            children,
            data,
            is_kept,
            restart,
            demo,
            json,
            test,
            is_ready: false,
            master: None,
        })
    }

    /// Reports what happens; returns when it makes no sense to go on.
    async fn supervise(&mut self) -> Result<(), DevError> {
        self.wait_until_ready().await?;
        self.is_ready = true;
        let mut watcher = Watcher::new(self.https());
        let clients = self.children.iter().map(|child| loopback(child.ports.client).to_string());
        // It ends with this function, before the nodes are stopped.
        let _workload = self.demo.then(|| demo::start(&clients.collect::<Vec<_>>()));
        self.report(Event::Ready);
        // When the master was there last; nothing once its absence was told.
        let mut led = None;
        loop {
            if watcher.any_ready() {
                led = Some(Instant::now());
                if let Some(ballot) = watcher.newest_master().filter(|it| self.master < Some(*it)) {
                    self.report(Event::Master(ballot));
                    self.master = Some(ballot);
                }
            } else if led.is_some_and(|led| led.elapsed() > ELECTION_TIME_MAX) {
                self.report(Event::Stopped(&watcher.reasons()));
                led = None;
            }
            let due = self.children.iter().filter_map(|child| child.due).min();
            tokio::select! {
                exit = next_exit(&mut self.children) => self.exited(exit)?,
                () = watcher.poll() => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.start_again()?;
                }
            }
        }
    }

    async fn wait_until_ready(&mut self) -> Result<(), DevError> {
        let deadline = Instant::now() + READY_TIME_MAX;
        let mut watcher = Watcher::new(self.https());
        let mut report = Instant::now() + REPORTED_EVERY;
        while !watcher.all_ready() {
            tokio::select! {
                () = sleep_until(report) => {
                    complain(&format!("not ready yet: {}", watcher.reasons()));
                    report += REPORTED_EVERY;
                }
                exit = next_exit(&mut self.children) => {
                    self.drop_if_removed(&exit)?;
                    watcher = Watcher::new(self.https());
                }
                () = watcher.poll() => {}
                () = sleep_until(deadline) => {
                    return Err(DevError::Cluster(format!(
                        "the cluster is not ready after {} s: {}",
                        READY_TIME_MAX.as_secs(),
                        watcher.reasons()
                    )));
                }
            }
        }
        Ok(())
    }

    /// Goes on without a node that is no longer a member. Any other exit at the start is an error.
    fn drop_if_removed(&mut self, exit: &Exit) -> Result<(), DevError> {
        let has_others = self.children.len() > 1;
        let process = &mut self.child(exit.node).process;
        let code = process.take_failure().map(|(code, _)| code);
        if !(has_others && code == Some(ErrorCode::NodeRemoved)) {
            let log = process.log_end(LAST_WORDS);
            let is_taken = code == Some(ErrorCode::CannotListen);
            let error = if is_taken { DevError::PortTaken } else { DevError::Cluster };
            return Err(error(format!("{exit} before the cluster was ready\n{log}")));
        }
        complain(&format!("node {} was removed from the cluster, and does not run", exit.node));
        self.children.retain(|child| child.node != exit.node);
        Ok(())
    }

    fn exited(&mut self, exit: Exit) -> Result<(), DevError> {
        self.report(Event::Exited(&exit));
        if self.restart && exit.may_pass() {
            let is_intended = self.test && exit.was_killed();
            self.child(exit.node).start_later(is_intended);
        } else if self.has_person() && self.children.iter().any(Child::runs) {
            let line = self.child(exit.node).command_line();
            say(&format!("  To restart it (--restart does that automatically):\n    {line}"));
        } else if self.children.iter().all(|child| !child.runs()) {
            return Err(DevError::Cluster("every node has exited".into()));
        }
        Ok(())
    }

    fn start_again(&mut self) -> Result<(), DevError> {
        for place in 0..self.children.len() {
            let child = &mut self.children[place];
            if child.due.take_if(|due| *due <= Instant::now()).is_some() {
                child.start_again()?;
                self.report(Event::Restarted(&self.children[place]));
            }
        }
        Ok(())
    }

    /// Asks all children to stop, and kills those that take too long.
    async fn stop(&mut self) {
        if self.test && !self.is_kept {
            // Their data is about to be removed.
            for child in &mut self.children {
                child.process.kill().await;
            }
        }
        self.children.iter().for_each(|child| child.process.terminate());
        let all_gone = async {
            for child in &mut self.children {
                _ = child.process.wait().await;
            }
        };
        if timeout(STOP_TIME_MAX, all_gone).await.is_err() {
            self.kill().await;
        }
    }

    async fn kill(&mut self) {
        for child in self.children.iter_mut().filter(|child| child.runs()) {
            complain(&format!("node {} had not stopped yet, and was killed", child.node));
            child.process.kill().await;
        }
    }

    fn https(&self) -> Vec<SocketAddr> {
        self.children.iter().map(|child| loopback(child.ports.http)).collect()
    }

    fn child(&mut self, node: u16) -> &mut Child {
        self.children.iter_mut().find(|child| child.node == node).expect("only a child can exit")
    }
}

/// The next child to exit; for ever, if none runs.
async fn next_exit(children: &mut [Child]) -> Exit {
    std::future::poll_fn(|context| {
        let mut exits = children.iter_mut().map(|child| child.poll_exit(context));
        exits.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

/// Writes a line to standard output, which scripts read. A closed one is not an error.
fn say(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

fn complain(line: &str) {
    let _ = writeln!(io::stderr(), "warlockd dev: {}", escape_lines(line));
}

#[cfg(test)]
mod tests;
