//! Records the three data directories of a cluster that was killed under load, and unpacks them.
//!
//! A membership names addresses, so each node has a network of its own with a fixed address.

use std::fs;
use std::net::SocketAddr;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::Duration;

use warlock_resp::Value;
use warlock_support::node::Start;

use super::log_end::LogEnd;
use super::state::LONG_MS;
use super::{Release, add_fixed_addresses, data, fixed_address};
use crate::wait::poll;
use crate::{Client, Cluster, Node, PATIENCE, text};

/// The master. It dies last, and its log ends with slots that no other node has.
pub const LONGEST: u16 = 1;
/// The follower whose log ends with acknowledged writes that it does not know to be decided.
pub const MIDDLE: u16 = 2;
/// The follower that dies first.
pub const SHORTEST: u16 = 3;

/// Stands for the reply to a write that was not acknowledged.
const UNKNOWN: &str = "?";
/// The node of each writer.
const WRITERS: [u16; 6] = [LONGEST, LONGEST, LONGEST, LONGEST, MIDDLE, SHORTEST];
/// The number of replies between two steps of the recording.
const PHASE: usize = 80;
/// The writers run ahead of the recorder by at most so many replies, which bounds the archive.
const AHEAD_MAX: usize = 40;
/// How the logs end depends on the moment of the crash, so a recording may need several attempts.
const ATTEMPTS_MAX: usize = 20;
/// How long an attempt waits for the master to write a slot that no follower has.
const LAST_SLOT_WAIT: Duration = Duration::from_secs(1);

/// The back ends of a recorded cluster. `redis` cannot be mixed with the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backends {
    /// One node each has `memory`, `ordered` and `disk`.
    Mixed,
    /// All nodes have `redis`.
    Redis,
}

impl Backends {
    const fn archive(self) -> &'static str {
        match self {
            Self::Mixed => "crash-mixed",
            Self::Redis => "crash-redis",
        }
    }

    /// The order differs between releases, so that each back end has each length of log.
    fn of_node(self, release: &Release, id: u16) -> &'static str {
        let turn = release.feature_version().unwrap_or(0) + u32::from(id);
        match (self, turn % 3) {
            (Self::Redis, _) => "redis",
            (Self::Mixed, 0) => "memory",
            (Self::Mixed, 1) => "ordered",
            (Self::Mixed, _) => "disk",
        }
    }
}

/// A command that a client has sent before the crash.
#[derive(Clone, Debug)]
pub struct Write {
    /// `SET`, `INCR`, `RPUSH` or `LOCK.ACQUIRE`, then a name that only one client uses, and then
    /// the other arguments.
    pub words: Vec<String>,
    /// `None` if it was not acknowledged. The client has then sent nothing more.
    pub reply: Option<String>,
}

/// Three nodes with the recorded directories and the current programs, of which none is started,
/// and the writes of each client in their order.
///
/// # Panics
/// Without root, or if the release has no such record.
#[must_use]
pub fn unpack(release: &Release, backends: Backends) -> (Cluster, Vec<Write>) {
    let cluster = prepare(release, backends, "");
    data::unpack(release, backends.archive(), cluster.directory());
    let parse = |line: &String| {
        let (command, reply) = line.split_once('\t').expect("a command and a reply");
        let words = command.split(' ').map(str::to_owned).collect();
        Write { words, reply: (reply != UNKNOWN).then(|| reply.to_owned()) }
    };
    let lines = release.lines(&format!("data/{}.list", backends.archive()));
    (cluster, lines.iter().map(parse).collect())
}

/// Writes the archives and the lists of writes with the programs of the release.
///
/// # Panics
/// Without root, if the programs fail, or if no attempt leaves the logs as they must be.
pub fn record(release: &Release) {
    for backends in [Backends::Mixed, Backends::Redis] {
        let mut failures = Vec::new();
        while let Err(failure) = attempt(release, backends) {
            failures.push(failure);
            assert!(failures.len() < ATTEMPTS_MAX, "{backends:?}: {failures:#?}");
        }
    }
}

fn prepare(release: &Release, backends: Backends, more: &str) -> Cluster {
    let mut cluster = Cluster::builder().with_network().prepare();
    add_fixed_addresses(&cluster);
    let peers = [1, 2, 3].map(|id| SocketAddr::from((fixed_address(id), 7379)));
    for (node, peer) in cluster.nodes.iter_mut().zip(peers) {
        node.peer = peer;
        node.client = SocketAddr::new(peer.ip(), 6379);
        node.http = SocketAddr::new(peer.ip(), 9379);
        // The recorded cluster is open, and other machines reach it.
        let settings = format!(
            "backend.kind = \"{}\"\nbackend.memory_max = 268435456\n\
             wal.segment_bytes = 1048576\nwal.snapshot_after_bytes = 8388608\n\
             security.protected = \"off\"\n{more}",
            backends.of_node(release, node.id)
        );
        node.write_settings("released", Start::Members(&peers), &settings)
            .expect("settings can be written");
    }
    cluster
}

fn attempt(release: &Release, backends: Backends) -> Result<(), String> {
    let more = format!("backend.program = {}\n", data::SIDE_SERVER);
    let (mut cluster, programs) = (prepare(release, backends, &more), release.programs());
    for node in &mut cluster.nodes {
        node.install(&programs, &[]);
        data::set_clock(node, data::CLOCK_AHEAD_S);
        node.start();
    }
    cluster.await_ready();
    cluster.await_company();
    cluster.make_master(LONGEST);
    cluster.await_ready();

    let writes = crash(&mut cluster);
    check(&cluster, &writes)?;
    let name = backends.archive();
    data::pack(release, name, cluster.directory(), &["n1/data", "n2/data", "n3/data"]);
    let line = |write: &Write| {
        format!("{}\t{}", write.words.join(" "), write.reply.as_deref().unwrap_or(UNKNOWN))
    };
    release.write_list(&format!("data/{name}.list"), writes.iter().map(line));
    Ok(())
}

/// Has the followers take a snapshot, and kills one node after the other while clients write.
fn crash(cluster: &mut Cluster) -> Vec<Write> {
    let (sender, receiver) = mpsc::sync_channel(AHEAD_MAX);
    for (writer, id) in WRITERS.into_iter().enumerate() {
        let (client, sender) = (cluster.node(id).connect(), sender.clone());
        thread::spawn(move || write_on(client, writer, &sender));
    }
    drop(sender);
    let mut writes = Vec::new();
    for id in [SHORTEST, MIDDLE] {
        writes.extend(phase(&receiver));
        cluster.node(id).connect().ok(&["SAVE"]);
    }
    for id in [SHORTEST, MIDDLE] {
        writes.extend(phase(&receiver));
        cluster.node_mut(id).kill();
    }
    // `check` reports it if this does not happen.
    let _seen = poll(LAST_SLOT_WAIT, || {
        let [middle, longest] = [MIDDLE, LONGEST].map(|id| LogEnd::of(&cluster.node(id).data));
        if longest.highest > middle.highest { Ok(()) } else { Err(String::new()) }
    });
    cluster.node_mut(LONGEST).kill();
    writes.extend(receiver);
    writes
}

fn phase(receiver: &Receiver<Write>) -> impl Iterator<Item = Write> {
    (0..PHASE).map(|_| receiver.recv_timeout(PATIENCE).expect("the clients go on writing"))
}

/// Sends one write after the other, until one is not acknowledged.
fn write_on(mut client: Client, writer: usize, sender: &SyncSender<Write>) {
    client.set_timeout(PATIENCE);
    for step in 0_usize.. {
        let command = match (writer + step) % 4 {
            0 => format!("SET w{writer}:key:{step:04} value-{step}"),
            1 => format!("INCR w{writer}:counter"),
            2 => format!("RPUSH w{writer}:list element-{step}"),
            _ => format!("LOCK.ACQUIRE w{writer}:lock:{step:04} holder PX {LONG_MS}"),
        };
        let reply = client.call(&Vec::from_iter(command.split(' '))).ok();
        let reply = reply.filter(|it| !matches!(it, Value::Error(_))).map(|it| text(&it));
        let is_last = reply.is_none();
        let words = command.split(' ').map(str::to_owned).collect();
        if sender.send(Write { words, reply }).is_err() || is_last {
            return;
        }
    }
}

/// Says in which way the directories are not as [`LONGEST`], [`MIDDLE`] and [`SHORTEST`] describe.
fn check(cluster: &Cluster, writes: &[Write]) -> Result<(), String> {
    let nodes = [SHORTEST, MIDDLE, LONGEST].map(|id| cluster.node(id));
    let [shortest, middle, longest] = nodes.map(|node| LogEnd::of(&node.data));
    if shortest.highest >= middle.highest || middle.highest >= longest.highest {
        return Err(format!(
            "the logs end at {:?}",
            [shortest, middle, longest].map(|it| it.highest)
        ));
    }
    if longest.undecided.is_empty() {
        return Err("the master has no undecided slot".to_owned());
    }
    // Only the names of `SET` and `LOCK.ACQUIRE` occur in a single write.
    let is_unique = |write: &&Write| matches!(write.words[0].as_str(), "SET" | "LOCK.ACQUIRE");
    let mut acknowledged = writes.iter().filter(is_unique).filter(|write| write.reply.is_some());
    if !acknowledged.any(|write| middle.has_undecided(&write.words[1])) {
        return Err("no acknowledged write is in an undecided slot of the follower".to_owned());
    }
    match nodes.map(has_snapshot) {
        [true, true, false] => Ok(()),
        found => Err(format!("which nodes have a snapshot: {found:?}")),
    }
}

fn has_snapshot(node: &Node) -> bool {
    let mut entries = fs::read_dir(&node.data).expect("a directory can be read").flatten();
    entries.any(|entry| entry.path().extension().is_some_and(|extension| extension == "snap"))
}
