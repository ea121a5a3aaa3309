//! `warlockd dev`: a development cluster of child processes on loopback.
//!
//! Children run the same program with settings as flags.

mod apis;
mod children;
mod demo;
mod watch;

use std::env;
use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use apis::{Api, ETCD, GATEWAY};
use children::{Child, Exit};
use tempfile::TempDir;
use tokio::time::{Instant, sleep_until, timeout};
use warlock_errors::ErrorCode;
use warlock_paxos::Ballot;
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

#[derive(Debug, clap::Args)]
pub(super) struct DevOptions {
    /// Number of nodes, 1 to 7
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    nodes: u16,
    /// Client port of node 1. Its peer port is 100 higher, its HTTP port 200, its gateway 300, and
    /// its etcd API 400
    #[arg(long, value_name = "PORT", default_value_t = 7001)]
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
    /// A port is taken, or the nodes do not form a cluster, or have all exited.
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
    check(options)?;
    let data = Data::open(options.data_dir.as_deref())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| DevError::System("cannot start".into(), error))?;
    let outcome = runtime.block_on(async {
        let mut shutdown = Shutdown::install()
            .and_then(Shutdown::with_terminal)
            .map_err(|error| DevError::System("cannot catch signals".into(), error))?;
        let mut cluster = Cluster::start(options, data.path())?;
        let outcome = tokio::select! {
            outcome = cluster.supervise() => outcome,
            _ = shutdown.next() => Ok(()),
        };
        tokio::select! {
            () = cluster.stop() => {}
            _ = shutdown.next() => cluster.kill().await,
        }
        outcome
    });
    data.close(outcome.is_ok());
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
        let text = format!("--base-port {}: must be 1 to {base_max}", options.base_port);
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
                return Err(DevError::Cluster(format!(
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
    master: Option<Ballot>,
}

impl Cluster {
    fn start(options: &DevOptions, data: &Path) -> Result<Self, DevError> {
        let children = (1..=options.nodes)
            .map(|node| Child::start(options, node, data))
            .collect::<Result<_, _>>()?;
        let (data, is_kept) = (data.to_owned(), options.data_dir.is_some());
        let (restart, demo) = (options.restart || options.demo, options.demo);
        Ok(Self { children, data, is_kept, restart, demo, master: None })
    }

    /// Reports what happens; returns when it makes no sense to go on.
    async fn supervise(&mut self) -> Result<(), DevError> {
        self.wait_until_ready().await?;
        let mut watcher = Watcher::new(self.https());
        let clients = self.children.iter().map(|child| loopback(child.ports.client).to_string());
        // It ends with this function, before the nodes are stopped.
        let _workload = self.demo.then(|| demo::start(&clients.collect::<Vec<_>>()));
        say(&if io::stdout().is_terminal() {
            super::fitted(&self.introduction())
        } else {
            self.ready_line()
        });
        // When the master was there last; nothing once its absence was told.
        let mut led = None;
        loop {
            if let Some(ballot) = watcher.newest_master() {
                led = Some(Instant::now());
                if self.master.is_none_or(|known| known < ballot) {
                    say(&format!("master {} {ballot}", ballot.node));
                    self.master = Some(ballot);
                }
            } else if led.is_some_and(|led| led.elapsed() > ELECTION_TIME_MAX) {
                say(&format!("the cluster is stopped: {}", watcher.reasons()));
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
        if !(has_others && matches!(process.take_failure(), Some((ErrorCode::NodeRemoved, _)))) {
            let log = process.log_end(LAST_WORDS);
            return Err(DevError::Cluster(format!("{exit} before the cluster was ready\n{log}")));
        }
        complain(&format!("node {} was removed from the cluster, and does not run", exit.node));
        self.children.retain(|child| child.node != exit.node);
        Ok(())
    }

    /// What people see when the cluster is ready: where everything is, and what to try.
    fn introduction(&self) -> String {
        let row = |[node, client, gateway, page, process]: [&str; 5]| {
            format!("  {node:<6}{client:<17}{gateway:<24}{page:<25}{process}\n")
        };
        let mut text = "\n".to_owned() + &row(["NODE", "CLIENTS", "GATEWAY", "STATUS PAGE", "PID"]);
        for child @ Child { node, ports, pid, .. } in &self.children {
            let (node, client) = (format!("n{node}"), loopback(ports.client).to_string());
            let page = format!("http://{}/", loopback(ports.http));
            text += &row([&node, &client, &child.url(GATEWAY), &page, &pid.to_string()]);
        }
        for Child { node, unix_socket, .. } in &self.children {
            text.extend(unix_socket.as_ref().map(|path| format!("  n{node:<5}{path}\n")));
        }
        let Some(first) = self.children.first() else { return text };
        let (port, last) = (first.ports.client, self.children.last().unwrap_or(first));
        let curl =
            first.address(GATEWAY).map(|it| format!("curl http://{it}/v1/keys/lock:demo\n    "));
        if let Some(console) = self.console() {
            let _ = writeln!(text, "\n  Open the console at {console}");
        }
        let etcd = self.children.iter().filter_map(|child| Some(child.address(ETCD)?.to_string()));
        if let endpoints @ [_, ..] = &Vec::from_iter(etcd)[..] {
            let _ = writeln!(text, "\n  The etcd API is at {}", endpoints.join(","));
        }
        if self.demo {
            text += DEMO;
        }
        let _ = write!(
            text,
            "\n  Data and logs are in {}{}.\n\n  Try in another terminal:\n    \
             redis-cli -p {port} SET lock:demo me NX PX 30000\n    \
             redis-cli -p {} GET lock:demo\n    \
             {}{} --addr 127.0.0.1:{port} status\n\n  Ctrl-C stops everything.\n",
            self.data.display(),
            if self.is_kept { "" } else { ", until Ctrl-C; --data-dir DIR keeps them" },
            last.ports.client,
            curl.unwrap_or_default(),
            admin()
        );
        text
    }

    /// The address of the console on the last node, which is the least likely first master.
    fn console(&self) -> Option<String> {
        let gateway = self.children.iter().rev().find_map(|child| child.address(GATEWAY))?;
        Some(format!("http://{gateway}/ui/"))
    }

    /// The same for programs: the `ready` line, and one each for the gateways, the console and
    /// etcd.
    fn ready_line(&self) -> String {
        let list = |item: fn(&Child) -> String| {
            self.children.iter().map(item).collect::<Vec<_>>().join(",")
        };
        format!(
            "ready nodes={} clients={} http={} pids={} data={}\ngateway {}\nconsole {}\netcd {}",
            self.children.len(),
            list(|child| loopback(child.ports.client).to_string()),
            list(|child| loopback(child.ports.http).to_string()),
            list(|child| child.pid.to_string()),
            self.data.display(),
            list(|child| child.url(GATEWAY)),
            self.console().as_deref().unwrap_or("off"),
            list(|child| child.url(ETCD))
        )
    }

    fn exited(&mut self, exit: Exit) -> Result<(), DevError> {
        say(&exit.to_string());
        if self.restart && exit.may_pass() {
            self.child(exit.node).start_later();
        } else if io::stdout().is_terminal() && self.children.iter().any(Child::runs) {
            let line = self.child(exit.node).command_line();
            say(&format!("  To restart it (--restart does that automatically):\n    {line}"));
        } else if self.children.iter().all(|child| !child.runs()) {
            return Err(DevError::Cluster("every node has exited".into()));
        }
        Ok(())
    }

    fn start_again(&mut self) -> Result<(), DevError> {
        for child in &mut self.children {
            if child.due.take_if(|due| *due <= Instant::now()).is_some() {
                child.start_again()?;
                say(&format!("node {} pid {} restarted", child.node, child.pid));
            }
        }
        Ok(())
    }

    /// Asks all children to stop, and kills those that take too long.
    async fn stop(&mut self) {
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
    let _ = writeln!(io::stderr(), "warlockd dev: {line}");
}

/// How to call `warlock-admin`: it lies beside this program, and may not be in the path.
fn admin() -> String {
    let beside = warlock_runtime::process::program::path().with_file_name(ADMIN);
    let directory = beside.parent().unwrap_or(Path::new(""));
    let path = env::var_os("PATH").unwrap_or_default();
    if !beside.exists() || env::split_paths(&path).any(|it| it == directory) {
        return ADMIN.to_owned();
    }
    let here = env::current_dir().unwrap_or_default();
    beside.strip_prefix(here).unwrap_or(&beside).display().to_string()
}

const DEMO: &str = "
  The demo is running. Its lock demo:report is stuck: free it in the console.
  To watch a failover, kill -9 the PID of the master. It is then restarted.
";

const ADMIN: &str = "warlock-admin";

#[cfg(test)]
mod tests;
