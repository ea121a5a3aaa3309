//! Clusters of real processes on this machine.

use std::fmt::Write as _;
use std::mem;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread;

use tempfile::TempDir;
use warlock_support::client::Client;
use warlock_support::node::{Site, Start};
use warlock_support::relay::Relay;

use crate::machine::Machine;
use crate::machine::network::Network;
use crate::node::Node;
use crate::programs::Programs;
use crate::wait::{PATIENCE, eventually};

/// First client port of the first cluster of a process.
const CLIENT_PORT: u16 = 7000;
/// First port for peers.
const PEER_PORT: u16 = 8000;
/// First port for HTTP.
const HTTP_PORT: u16 = 9000;

/// The lease of a [steady](Builder::steady) cluster, in milliseconds.
const STEADY_LEASE_MS: &str = "8000";

/// What a cluster is to be.
#[derive(Debug)]
pub struct Builder {
    nodes: u16,
    founders: Option<u16>,
    settings: String,
    namespaces: bool,
    has_gateway: bool,
    has_etcd: bool,
    delay: Option<std::time::Duration>,
    data: Vec<(u16, PathBuf)>,
    name: Option<String>,
    programs: Option<Programs>,
}

impl Builder {
    /// Makes the cluster of `count` nodes, 3 to 7.
    #[must_use]
    pub const fn nodes(mut self, count: u16) -> Self {
        self.nodes = count;
        self
    }

    /// Makes the first `count` nodes the initial members; the others are made and not started, and
    /// join by way of node 1 when they are. With none, node 1 starts a cluster of its own.
    #[must_use]
    pub const fn founders(mut self, count: u16) -> Self {
        self.founders = Some(count);
        self
    }

    /// Adds the setting `key = value`, with the value in TOML, to every node.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        writeln!(self.settings, "{key} = {value}").expect("writing to a string does not fail");
        self
    }

    /// Makes requests wait for a master or a lagging node as long as a test waits for anything. A
    /// busy machine then delays a reply, and does not turn it into `-CLUSTERDOWN` or `-UNKNOWN`.
    #[must_use]
    pub fn patient(self) -> Self {
        self.set("client.request_timeout_ms", &PATIENCE.as_millis().to_string())
    }

    /// Makes the cluster [patient](Self::patient), with a lease that no stall of a busy machine
    /// outlasts, so that the master stays. A node that restarts does not vote for that long.
    #[must_use]
    pub fn steady(self) -> Self {
        self.patient().set("consensus.lease_ms", STEADY_LEASE_MS)
    }

    /// Gives every node a network of its own, so that cables can be cut.
    #[must_use]
    pub fn with_network(mut self) -> Self {
        self.namespaces = true;
        self
    }

    /// Has every node serve the HTTP API at its [`Node::gateway_address`].
    #[must_use]
    pub const fn with_gateway(mut self) -> Self {
        self.has_gateway = true;
        self
    }

    /// Has every node serve the etcd API at its [`Node::etcd_address`].
    #[must_use]
    pub const fn with_etcd(mut self) -> Self {
        self.has_etcd = true;
        self
    }

    /// Has the initial members reach each other with this `delay` in each direction.
    #[must_use]
    pub const fn with_delay(mut self, delay: std::time::Duration) -> Self {
        self.delay = Some(delay);
        self
    }

    /// Puts the data directory of a node elsewhere.
    #[must_use]
    pub fn data(mut self, node: u16, directory: PathBuf) -> Self {
        self.data.push((node, directory));
        self
    }

    /// Gives the cluster this name instead of one that no other test has.
    #[must_use]
    pub fn name(mut self, name: &str) -> Self {
        self.name = Some(name.to_owned());
        self
    }

    /// Has every node run these programs instead of those under test.
    #[must_use]
    pub fn programs(mut self, programs: &Programs) -> Self {
        self.programs = Some(programs.clone());
        self
    }

    /// Starts the cluster and waits until it serves and its nodes have all met. A majority serves
    /// before that, and what a node then says of the others depends on who was heard first.
    ///
    /// # Panics
    /// If it does not.
    #[must_use]
    #[track_caller]
    pub fn start(self) -> Cluster {
        let founders = self.founders.unwrap_or(self.nodes).max(1);
        let mut cluster = self.prepare();
        for node in cluster.nodes.iter_mut().filter(|node| node.id <= founders) {
            node.start();
        }
        cluster.await_ready();
        cluster.await_company();
        cluster
    }

    /// Makes everything and starts no node.
    #[must_use]
    pub fn prepare(self) -> Cluster {
        let machine = Machine::reserve();
        let directory = TempDir::with_prefix("warlock-").expect("a directory can be made");
        let network = self.namespaces.then(|| Arc::new(Network::new(self.nodes)));
        let base = next_base();
        let address = |id: u16, port: u16| {
            let ip = network.as_ref().map_or_else(loopback, |network| network.address(id));
            SocketAddr::new(ip, port + base + id)
        };
        let nodes: Vec<Node> = (1..=self.nodes)
            .map(|id| {
                let addresses = [CLIENT_PORT, PEER_PORT, HTTP_PORT].map(|port| address(id, port));
                let own = directory.path().join(format!("n{id}"));
                let mut site = Site::new(id, addresses, &own).expect("a directory can be made");
                if let Some((_, elsewhere)) = self.data.iter().find(|(node, _)| *node == id) {
                    site.data.clone_from(elsewhere);
                }
                let mut node = Node::new(site, network.clone());
                if let Some(programs) = &self.programs {
                    node.install(programs, &[]);
                }
                node
            })
            .collect();
        let founders = self.founders.unwrap_or(self.nodes);
        let (mut members, mut relays) = (Vec::new(), Vec::new());
        for node in nodes.iter().filter(|node| node.id <= founders) {
            let relay =
                self.delay.map(|delay| Relay::start(node.peer, delay).expect("a port is free"));
            members.push(relay.as_ref().map_or(node.peer, |relay| relay.address));
            relays.extend(relay);
        }
        let name = self.name.unwrap_or_else(|| format!("test-{}-{base}", process::id()));
        for node in &nodes {
            let mut more = self.settings.clone();
            // The test is on another machine than the nodes.
            if self.namespaces && !more.contains("security.protected") {
                more += "security.protected = \"off\"\n";
            }
            if self.has_gateway {
                more += &format!("gateway.listen = \"{}\"\n", node.gateway_address());
            }
            if self.has_etcd {
                more += &format!("etcd.listen = \"{}\"\n", node.etcd_address());
            }
            let start = match node.id {
                id if id <= founders => Start::Members(&members),
                1 => Start::Bootstrap,
                _ => Start::Join(nodes[0].peer),
            };
            node.write_settings(&name, start, &more).expect("settings can be written");
        }
        Cluster { nodes, network, directory: Some(directory), relays, _machine: machine }
    }
}

/// Nodes that belong together. Everything of them is gone when it is dropped; after a failed test,
/// the ends of their logs are printed.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, the one with number 1 first.
    pub nodes: Vec<Node>,
    network: Option<Arc<Network>>,
    directory: Option<TempDir>,
    relays: Vec<Relay>,
    _machine: Machine,
}

impl Cluster {
    /// Describes a cluster of three nodes.
    #[must_use]
    pub const fn builder() -> Builder {
        Builder {
            nodes: 3,
            founders: None,
            settings: String::new(),
            namespaces: false,
            has_gateway: false,
            has_etcd: false,
            delay: None,
            data: Vec::new(),
            name: None,
            programs: None,
        }
    }

    /// Starts three nodes and waits until they serve.
    ///
    /// # Panics
    /// If they do not.
    #[must_use]
    #[track_caller]
    pub fn start() -> Self {
        Self::builder().start()
    }

    /// Starts three [patient](Builder::patient) nodes and waits until they serve.
    ///
    /// # Panics
    /// If they do not.
    #[must_use]
    #[track_caller]
    pub fn patient() -> Self {
        Self::builder().patient().start()
    }

    /// Starts three [steady](Builder::steady) nodes and waits until they serve.
    ///
    /// # Panics
    /// If they do not.
    #[must_use]
    #[track_caller]
    pub fn steady() -> Self {
        Self::builder().steady().start()
    }

    /// The node with this number.
    #[must_use]
    pub fn node(&self, id: u16) -> &Node {
        &self.nodes[usize::from(id) - 1]
    }

    /// The node with this number.
    #[must_use]
    pub fn node_mut(&mut self, id: u16) -> &mut Node {
        &mut self.nodes[usize::from(id) - 1]
    }

    /// The numbers of all nodes but this one.
    #[must_use]
    pub fn others(&self, id: u16) -> Vec<u16> {
        self.nodes.iter().map(|node| node.id).filter(|other| *other != id).collect()
    }

    /// Where everything of the cluster is that does not lie on disks of its own.
    ///
    /// # Panics
    /// Never: only dropping the cluster takes the directory away.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.as_ref().expect("a cluster has a directory").path()
    }

    /// Where clients of all nodes connect.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.client).collect()
    }

    /// The cables between the nodes.
    ///
    /// # Panics
    /// If the cluster was made without.
    #[must_use]
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("the cluster was made with a network")
    }

    /// What lies before each initial member of a cluster [with a delay](Builder::with_delay).
    #[must_use]
    pub fn relays(&self) -> &[Relay] {
        &self.relays
    }

    /// Waits until every live node can serve linearizable requests.
    ///
    /// # Panics
    /// If that does not happen.
    #[track_caller]
    pub fn await_ready(&mut self) {
        for node in self.nodes.iter_mut().filter_map(live) {
            eventually("the node is ready", || match node.process_has_ended() {
                true => panic!("n{} ended:\n{}", node.id, node.log_tail()),
                false => node.ask("READY").map(drop),
            });
        }
    }

    /// The master, when it and every other live node agree on it.
    ///
    /// # Panics
    /// If they do not in time.
    #[track_caller]
    pub fn master(&mut self) -> u16 {
        eventually("all nodes know one master", || {
            let live: Vec<&Node> =
                self.nodes.iter_mut().filter_map(live).map(|node| &*node).collect();
            let known: Result<Vec<u16>, String> =
                live.iter().map(|node| node.known_master()).collect();
            let known = known?;
            match known.first() {
                Some(first)
                    if known.iter().all(|master| master == first)
                        && live.iter().any(|node| node.id == *first) =>
                {
                    Ok(*first)
                }
                _ => Err(format!("{known:?}")),
            }
        })
    }

    /// Transfers leadership to a node, unless it has it.
    ///
    /// # Panics
    /// If it does not become the master.
    #[track_caller]
    pub fn make_master(&mut self, id: u16) {
        eventually("the node is the master", || match self.master() {
            master if master == id => Ok(()),
            master => {
                let transfer = ["WARLOCK", "TRANSFER", &id.to_string()];
                Err(format!("{:?}", self.node(master).connect().call(&transfer)))
            }
        });
    }

    /// A live node that is not the master.
    ///
    /// # Panics
    /// If there is no master.
    #[track_caller]
    pub fn follower(&mut self) -> u16 {
        let master = self.master();
        let mut live = self.nodes.iter_mut().filter_map(live);
        live.find(|node| node.id != master).expect("a quorum has a follower").id
    }

    /// Waits until all live nodes hold the same data.
    ///
    /// # Panics
    /// If that does not happen.
    #[track_caller]
    pub fn await_agreement(&mut self) {
        eventually("all nodes hold the same data", || {
            common_digest(self.nodes.iter_mut().filter_map(live).map(|node| &*node))
        });
    }

    /// Waits until every live node sees all the others: the word of a start counts only once other
    /// voters have met it, or did not say so in time.
    pub fn await_company(&mut self) {
        let live: Vec<&Node> = self.nodes.iter_mut().filter_map(live).map(|node| &*node).collect();
        for node in &live {
            eventually("the node sees the others", || node.sees(live.len()));
        }
    }

    /// A connection to every live node, each with its number.
    ///
    /// # Panics
    /// If one of them does not accept it.
    #[track_caller]
    pub fn clients(&mut self) -> Vec<(u16, Client)> {
        self.nodes.iter_mut().filter_map(live).map(|node| (node.id, node.connect())).collect()
    }

    fn report(&self) {
        let mut report = String::new();
        for node in &self.nodes {
            let _ = write!(report, "\n--- n{} at {}\n{}\n", node.id, node.client, node.log_tail());
        }
        eprintln!("{report}");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Processes end before their network and their directories go.
        if thread::panicking() {
            self.report();
            let directory = self.directory.take().map(TempDir::keep);
            eprintln!("everything of this cluster is kept in {directory:?}");
        }
        drop(mem::take(&mut self.nodes));
    }
}

/// The applied slot and the digest on which these nodes agree.
pub(crate) fn common_digest<'a>(
    nodes: impl IntoIterator<Item = &'a Node>,
) -> Result<(i64, String), String> {
    let mut digests = nodes.into_iter().map(Node::digest).collect::<Result<Vec<_>, _>>()?;
    let is_same = digests.windows(2).all(|pair| pair[0] == pair[1]);
    if is_same { Ok(digests.pop().unwrap_or_default()) } else { Err(format!("{digests:?}")) }
}

fn live(node: &mut Node) -> Option<&mut Node> {
    node.is_live().then_some(node)
}

/// An address of this process alone: the whole of 127/8 is this machine, and nobody else's ports
/// are there.
fn loopback() -> IpAddr {
    let [_, high, middle, low] = process::id().to_be_bytes();
    Ipv4Addr::new(127, 128 | high, middle, low).into()
}

/// Distance of the next cluster's ports, so that connections of the last one are not in the way.
fn next_base() -> u16 {
    static BASE: AtomicU16 = AtomicU16::new(0);
    BASE.fetch_add(10, Ordering::Relaxed)
}
