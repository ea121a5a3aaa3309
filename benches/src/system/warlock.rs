//! A Warlock cluster, started by `warlockd dev`.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde::Deserialize;
use tempfile::TempDir;
use warlock_support::dev::{Dev, Ready};
use warlock_support::http::{http_get, metric_sum};
use warlock_support::node::{Site, Start};
use warlock_support::ports::{Reserved, is_listening, reserve_base_port};
use warlock_support::process::{OwnedProcess, ProcessIdentity, send_signal, version_line};
use warlock_support::wait::wait_for;

use super::{System, data_directory, utf8};
use crate::client::Client;
use crate::etcd_load::EtcdLoad;
use crate::link::Access;
use crate::resp::RespLoad;
use crate::workload::{Load, Workload};
use crate::{Context as _, Error, Result};

/// How to start a cluster.
#[derive(Clone, Debug)]
pub struct WarlockOptions {
    /// The `warlockd` to run.
    pub program: PathBuf,
    /// How many nodes it has at first.
    pub nodes: usize,
    /// Command in front of it, such as a memory checker; empty for none.
    pub wrapper: Vec<String>,
    /// Settings by environment variable, on top of the defaults.
    pub environment: Vec<(String, String)>,
    /// How long it may take to become ready.
    pub patience: Duration,
}

impl WarlockOptions {
    /// The cluster as users get it.
    pub fn new(program: PathBuf) -> Self {
        Self {
            program,
            nodes: NODES,
            wrapper: Vec::new(),
            environment: Vec::new(),
            patience: Duration::from_secs(30),
        }
    }

    /// Version and commit of the program, and its cargo profile if its directory names one.
    fn build(&self) -> Result<String> {
        let line = version_line(&self.program, "--version")?;
        let version = line.trim_start_matches("warlockd ");
        let directory = self.program.parent().unwrap_or(&self.program);
        let profile = ["dist", "release"].into_iter().find(|name| directory.ends_with(name));
        Ok(profile.map_or_else(|| version.to_owned(), |name| format!("{version}, {name} build")))
    }
}

/// The cluster and its data.
#[derive(Debug)]
pub struct Warlock {
    supervisor: OwnedProcess,
    nodes: Vec<Node>,
    description: String,
    access: Access,
    /// The index of the node that takes the load instead of the master.
    follower: Option<usize>,
    uses_etcd_api: bool,
    directory: TempDir,
    /// Those of the initial members, and of each node that has joined.
    ports: Vec<Reserved>,
}

/// One node of the cluster.
#[derive(Debug)]
pub struct Node {
    /// Where clients connect.
    pub client: SocketAddr,
    http: SocketAddr,
    process: ProcessIdentity,
    launch: Launch,
    restarted: Option<OwnedProcess>,
}

impl Node {
    /// Process id.
    pub fn pid(&self) -> u32 {
        self.process.pid
    }

    /// Where `warlockd dev` has put its gateway.
    pub fn gateway(&self) -> SocketAddr {
        SocketAddr::new(self.client.ip(), self.client.port() + 300)
    }

    /// Where `warlockd dev` has put its etcd API.
    fn etcd(&self) -> SocketAddr {
        SocketAddr::new(self.client.ip(), self.client.port() + 400)
    }

    /// Whether its process runs.
    pub fn is_running(&mut self) -> Result<bool> {
        // A restarted node is a child of this process and stays a zombie until it is reaped.
        if let Some(restarted) = &mut self.restarted
            && restarted.status()?.is_some()
        {
            return Ok(false);
        }
        Ok(self.process.is_running())
    }

    /// The value of one of the node's metrics, summed over its labels.
    pub fn metric(&self, name: &str) -> Result<f64> {
        metric_sum(&http_get(self.http, "/metrics")?, name)
    }

    /// How often the node has synced its write-ahead log.
    pub fn syncs(&self) -> Result<f64> {
        self.metric("warlock_wal_syncs_total")
    }
}

impl Warlock {
    /// Starts the nodes with their data below `root` and waits for the ready line.
    pub fn start(root: &Path, options: &WarlockOptions) -> Result<Self> {
        let directory = data_directory(root, "warlock")?;
        let mut words: Vec<OsString> = options.wrapper.iter().map(OsString::from).collect();
        words.push(options.program.clone().into());
        let mut command = Command::new(words.remove(0));
        command.args(words).envs(options.environment.iter().map(|(name, value)| (name, value)));
        let data = directory.path().join("data");
        let arguments = ["--nodes", &options.nodes.to_string(), "--data-dir", utf8(&data)?];
        let Dev { process: supervisor, ready, ports, .. } =
            Dev::start(&mut command, &arguments, directory.path(), options.patience)?;
        let nodes = nodes_of(ready)?;
        let description = format!("Warlock {}, {} nodes, fsync", options.build()?, nodes.len());
        let access = Access::default();
        let ports = vec![ports];
        let cluster = Self {
            supervisor,
            nodes,
            description,
            access,
            follower: None,
            uses_etcd_api: false,
            directory,
            ports,
        };
        cluster.wait_healthy(options.patience)?;
        Ok(cluster)
    }

    /// Has all further load connect in this way. `name` says in the description what is new.
    pub fn use_access(&mut self, access: Access, name: &str) {
        self.access = access;
        self.description = format!("{}, {name}", self.description);
    }

    /// Has all further load go to a follower; gives its index.
    pub fn use_follower(&mut self) -> Result<usize> {
        let index = (self.master()? + 1) % self.nodes.len();
        Ok(*self.follower.insert(index))
    }

    /// Has all further load use gRPC.
    pub const fn use_etcd_api(&mut self) {
        self.uses_etcd_api = true;
    }

    /// The etcd API of each node, with that of the master first.
    pub fn etcd_endpoints(&mut self) -> Result<Vec<SocketAddr>> {
        let mut endpoints = Vec::from_iter(self.nodes.iter().map(Node::etcd));
        endpoints.swap(0, self.master()?);
        Ok(endpoints)
    }

    /// How load connects.
    pub const fn access(&self) -> &Access {
        &self.access
    }

    /// Where the cluster keeps its data and logs.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// All nodes, by node id.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Index in [`Warlock::nodes`] of the master that a living node names.
    pub fn master(&mut self) -> Result<usize> {
        let count = self.nodes.len();
        for node in &mut self.nodes {
            if !node.is_running()? {
                continue;
            }
            let Ok(status) = ClusterStatus::ask(node.client) else {
                continue;
            };
            let Some(master) = status.master else {
                continue;
            };
            let index = usize::from(master).wrapping_sub(1);
            if index < count {
                return Ok(index);
            }
            return Err(Error::new(format!("n{master} is master but not one of {count} nodes")));
        }
        Err(Error::new("no node knows a master"))
    }

    /// The master that the first node to answer names. Any node may be down.
    pub(super) fn named_master(&self) -> Result<&Node> {
        let statuses = self.nodes.iter().filter_map(|node| ClusterStatus::ask(node.client).ok());
        let master = statuses.filter_map(|status| status.master).next();
        let master = master.ok_or_else(|| Error::new("the cluster has no master"))?;
        let node = self.nodes.get(usize::from(master).wrapping_sub(1));
        node.ok_or_else(|| Error::new(format!("no node n{master}")))
    }

    /// Waits until a master is known and every node answers and has caught up.
    pub fn wait_healthy(&self, patience: Duration) -> Result<()> {
        wait_for("a healthy cluster", patience, || {
            for node in &self.nodes {
                let Ok(status) = ClusterStatus::ask(node.client) else {
                    return Ok(None);
                };
                if !status.is_healthy(self.nodes.len().min(NODES)) {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
    }

    /// Some once the process of node `index` has ended.
    pub fn has_ended(&mut self, index: usize) -> Result<Option<()>> {
        Ok((!self.nodes[index].is_running()?).then_some(()))
    }

    /// Signals the process of node `index` and does not wait.
    pub fn signal(&self, index: usize, signal: Signal) -> Result<()> {
        send_signal(self.nodes[index].pid(), signal)
    }

    /// Starts node `index` again exactly as it was started before, and waits until it is well.
    pub fn restart(&mut self, index: usize, patience: Duration) -> Result<()> {
        wait_for("a node to end", patience, || self.has_ended(index))?;
        self.start_again(index)?;
        self.wait_healthy(patience)
    }

    /// Starts one more node, with the next number, and waits until it votes; gives its index.
    pub fn join_one(&mut self) -> Result<usize> {
        let index = self.begin_join()?;
        let votes = self.votes(index);
        wait_for("a newcomer to vote", Duration::from_secs(60), || Ok(votes().then_some(index)))
    }

    /// Starts one more node, with the next number, that joins; gives its index.
    pub fn begin_join(&mut self) -> Result<usize> {
        let id = self.nodes.len() + 1;
        let master = self.master()?;
        let member = ClusterStatus::ask(self.nodes[master].client)?;
        let peer = member.nodes.iter().find(|node| node.id == master + 1);
        let peer = &peer.ok_or_else(|| Error::new("the master is no member"))?.peer;
        let ports = reserve_base_port()?;
        let addresses = [0, 100, 200].map(|lane| ([127, 0, 0, 1], ports.number + lane).into());
        self.ports.push(ports);
        let directory = self.directory.path().join(format!("joined-{id}"));
        let site = Site::new(id.try_into().context("a node id")?, addresses, &directory)?;
        site.write_settings(&member.cluster, Start::Join(peer.parse().context(peer)?), "")?;
        let mut launch = Launch { arguments: Vec::new(), ..self.nodes[0].launch.clone() };
        let started = site.spawn(&mut launch.command(), &[])?;
        launch.arguments = vec!["--config".into(), site.settings.into()];
        let (client, http, process) = (site.client, site.http, ProcessIdentity::of(started.pid())?);
        self.nodes.push(Node { client, http, process, launch, restarted: Some(started) });
        Ok(id - 1)
    }

    /// Tells whether node `index` votes in a membership that is stable.
    pub fn votes(&self, index: usize) -> impl Fn() -> bool + Sync + use<> {
        let client = self.nodes[index].client;
        let seat = format!("\"id\":{},\"seat\":\"voter\"", index + 1);
        move || {
            let ask = |mut node: Client| node.request(&[b"WARLOCK", b"MEMBERSHIP"]);
            let reply = Client::connect(client, Duration::from_secs(5)).and_then(ask);
            let reply = reply.ok().flatten().unwrap_or_default();
            reply.contains(&seat) && reply.contains("\"transitional\":false")
        }
    }

    /// Tells whether node `index` answers and has applied nearly all that the master has.
    pub fn level(&self, index: usize) -> impl Fn() -> bool + Sync + use<> {
        let client = self.nodes[index].client;
        move || ClusterStatus::ask(client).is_ok_and(|status| status.is_healthy(NODES))
    }

    /// Starts node `index`, which has ended, exactly as it was started before.
    pub fn start_again(&mut self, index: usize) -> Result<()> {
        let log = self.directory.path().join(format!("restarted-{}.log", index + 1));
        let address = self.nodes[index].client;
        // A process with much memory is a zombie some time before its last thread lets go.
        let is_free = || Ok((!is_listening(address)?).then_some(()));
        wait_for("a port to be free", Duration::from_secs(10), is_free)?;
        let node = &mut self.nodes[index];
        let restarted = OwnedProcess::spawn(&mut node.launch.command(), "warlockd", &log)?;
        node.process = ProcessIdentity::of(restarted.pid())?;
        node.restarted = Some(restarted);
        Ok(())
    }

    /// Ends all nodes in order and waits for them.
    pub fn stop(&mut self, patience: Duration) -> Result<()> {
        self.supervisor.stop(Signal::TERM, patience)?;
        for node in &mut self.nodes {
            if let Some(restarted) = &mut node.restarted {
                restarted.stop(Signal::TERM, patience)?;
            }
            wait_for("a node to end", patience, || Ok((!node.is_running()?).then_some(())))?;
        }
        Ok(())
    }
}

impl Drop for Warlock {
    fn drop(&mut self) {
        if self.stop(Duration::from_secs(10)).is_ok() {
            return;
        }
        for node in &mut self.nodes {
            if node.process.is_running() {
                // It is gone if it cannot be signalled.
                let _ = send_signal(node.pid(), Signal::KILL);
            }
        }
    }
}

impl System for Warlock {
    fn description(&self) -> &str {
        &self.description
    }

    /// Side servers come behind the nodes.
    fn pids(&self) -> Vec<u32> {
        let read = |path: String| fs::read_to_string(path).unwrap_or_default();
        let nodes = self.nodes.iter().map(Node::pid);
        let children = nodes.clone().map(|pid| read(format!("/proc/{pid}/task/{pid}/children")));
        let children = children.collect::<Vec<_>>().join(" ");
        let children = children.split_whitespace().filter_map(|pid| pid.parse().ok());
        let is_side = |pid: &u32| read(format!("/proc/{pid}/comm")).ends_with("-server\n");
        nodes.chain(children.filter(is_side)).collect()
    }

    fn master_pids(&self) -> Result<Vec<u32>> {
        Ok(vec![self.named_master()?.pid()])
    }

    /// All connections go to the master, unless [`Warlock::use_follower`] has chosen another node.
    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        let node = match self.follower {
            Some(index) => &self.nodes[index],
            None => self.named_master()?,
        };
        if self.uses_etcd_api {
            return Ok(Box::new(EtcdLoad::connect(node.etcd(), workload)?));
        }
        Ok(Box::new(RespLoad::connect_with(node.client, workload, &self.access)?))
    }
}

/// How a node was started, so that it can be started again in the same way.
#[derive(Clone, Debug)]
struct Launch {
    program: PathBuf,
    arguments: Vec<OsString>,
    directory: PathBuf,
    environment: Vec<(OsString, OsString)>,
}

impl Launch {
    fn of(pid: u32) -> Result<Self> {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let words = |file: &str| -> Result<Vec<OsString>> {
            let bytes = fs::read(process.join(file)).context(format_args!("process {pid}"))?;
            let words = bytes.split(|&byte| byte == 0).filter(|word| !word.is_empty());
            Ok(words.map(|word| OsString::from_vec(word.to_vec())).collect())
        };
        let environment = words("environ")?.into_iter().filter_map(|word| {
            let bytes = word.into_vec();
            let at = bytes.iter().position(|&byte| byte == b'=')?;
            let name = OsString::from_vec(bytes[..at].to_vec());
            Some((name, OsString::from_vec(bytes[at + 1..].to_vec())))
        });
        Ok(Self {
            program: fs::read_link(process.join("exe"))?,
            // A restarted node belongs to this process, which has no pipe to its standard input.
            arguments: words("cmdline")?
                .split_off(1)
                .into_iter()
                .filter(|argument| argument != "--exit-with-stdin")
                .collect(),
            directory: fs::read_link(process.join("cwd"))?,
            environment: environment.collect(),
        })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(&self.arguments)
            .current_dir(&self.directory)
            .env_clear()
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
    }
}

/// The part of `WARLOCK STATUS` that measurements need.
#[derive(Debug, Deserialize)]
struct ClusterStatus {
    #[serde(default)]
    cluster: String,
    master: Option<u16>,
    nodes: Vec<NodeStatus>,
}

#[derive(Debug, Deserialize)]
struct NodeStatus {
    id: usize,
    #[serde(default)]
    peer: String,
    state: String,
    lag: u64,
}

impl ClusterStatus {
    fn ask(address: SocketAddr) -> Result<Self> {
        let reply = Client::connect(address, Duration::from_secs(5))?
            .request(&[b"WARLOCK", b"STATUS"])?
            .ok_or_else(|| Error::new("no status"))?;
        serde_json::from_str(&reply).context("WARLOCK STATUS")
    }

    fn is_healthy(&self, least: usize) -> bool {
        let well = |node: &NodeStatus| node.state == "up" && node.lag <= LAG_MAX;
        self.master.is_some() && self.nodes.len() >= least && self.nodes.iter().all(well)
    }
}

fn nodes_of(Ready { clients, http, pids, .. }: Ready) -> Result<Vec<Node>> {
    let node = |((client, http), pid)| {
        let (process, launch) = (ProcessIdentity::of(pid)?, Launch::of(pid)?);
        Ok(Node { client, http, process, launch, restarted: None })
    };
    clients.into_iter().zip(http).zip(pids).map(node).collect()
}

const NODES: usize = 3;

/// Slots that a healthy node may be behind: what is in flight while the status is taken.
const LAG_MAX: u64 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_healthy_with_a_master_and_every_node_caught_up() {
        let status = |master: &str, state: &str, lag: u64| -> ClusterStatus {
            let node = format!(r#"{{"id":1,"state":"{state}","lag":{lag},"role":"x"}}"#);
            let text = format!(r#"{{"master":{master},"nodes":[{node},{node},{node}]}}"#);
            serde_json::from_str(&text).unwrap()
        };
        assert!(status("2", "up", LAG_MAX).is_healthy(NODES));
        assert!(!status("null", "up", 0).is_healthy(NODES));
        assert!(!status("2", "recovering", 0).is_healthy(NODES));
        assert!(!status("2", "up", LAG_MAX + 1).is_healthy(NODES));
    }

    #[test]
    fn a_launch_repeats_the_command_line_of_a_process() {
        let launch = Launch::of(std::process::id()).unwrap();
        let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
        assert_eq!(launch.arguments, arguments);
        assert_eq!(launch.directory, std::env::current_dir().unwrap());
    }
}
