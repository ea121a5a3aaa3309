//! The steps in the life of a node, done as an operator does them.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::{fs, slice};

use warlock_store::conformance::Draw;
use warlock_tests::{Client, Cluster, Node, PATIENCE, eventually, operate, text, within};

use super::connection::{Connection, send, words_with};

/// The node of the blocked and subscribed clients. Some steps leave it running.
pub(super) const HOME: u16 = 1;
const MEMBERS: [u16; 3] = [1, 2, 3];
const NEWCOMER: u16 = 4;

const MIB: usize = 1024 * 1024;
/// The longest log that a node keeps without a snapshot or a write-back.
const LOG_MIB_MAX: usize = 4;

/// What a node logs when it has taken in the snapshot of a peer.
const INSTALLED: &str = "installed a snapshot of a peer";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    KillOne,
    KillAll,
    /// A node that was down replaces its own state with the snapshot of a peer.
    FallBehind,
    SnapshotAndRestart,
    Reset,
    Join,
    ChangeBackend,
    BackupAndRestore,
    Recover,
}

impl Step {
    pub(super) const ALL: [Self; 9] = [
        Self::KillOne,
        Self::KillAll,
        Self::FallBehind,
        Self::SnapshotAndRestart,
        Self::Reset,
        Self::Join,
        Self::ChangeBackend,
        Self::BackupAndRestore,
        Self::Recover,
    ];

    pub(super) const fn founds_cluster(self) -> bool {
        matches!(self, Self::BackupAndRestore | Self::Recover)
    }

    /// Whether [`HOME`] keeps its connections.
    pub(super) const fn keeps_clients(self) -> bool {
        matches!(self, Self::KillOne | Self::Reset | Self::Join | Self::ChangeBackend)
    }
}

/// A cluster, and the back end of each node.
pub(super) struct Deployment {
    pub(super) cluster: Cluster,
    backend: &'static str,
    /// A node that has another back end until the end of the next step.
    changed: Option<(u16, &'static str)>,
    draw: Draw,
}

impl Deployment {
    pub(super) fn start(backend: &'static str, seed: u64) -> Self {
        let cluster = Cluster::builder()
            .nodes(NEWCOMER)
            .founders(3)
            .with_gateway()
            .set("backend.memory_max", &(1024 * MIB).to_string())
            .set("client.request_timeout_ms", "10000")
            .set("client.polling_us", "0")
            .set("wal.segment_bytes", &MIB.to_string())
            .prepare();
        let mut deployment = Self { cluster, backend, changed: None, draw: Draw(seed) };
        // The second start edits a setting, which the state records.
        deployment.start_nodes(&MEMBERS, &["--cluster.eviction", "noeviction"]);
        deployment.restart(&MEMBERS, terminate);
        deployment
    }

    /// The client addresses of the nodes that run, with their ids.
    pub(super) fn running(&mut self) -> Vec<(u16, SocketAddr)> {
        let nodes = self.cluster.nodes.iter_mut();
        nodes.filter_map(|node| node.is_live().then_some((node.id, node.client))).collect()
    }

    /// Does a step, and waits until all nodes serve.
    pub(super) fn run(&mut self, step: Step) {
        let victim = self.draw.one(&MEMBERS[1..]);
        match step {
            Step::KillOne => self.restart(&[victim], Node::kill),
            Step::KillAll => self.restart(&MEMBERS, Node::kill),
            Step::SnapshotAndRestart => {
                self.save();
                self.restart(&MEMBERS, terminate);
            }
            Step::FallBehind => self.until_transferred(victim, |this| this.fall_behind(victim)),
            Step::Reset => self.until_transferred(victim, |this| {
                this.truncate_logs();
                this.admin(victim, &["reset"]);
            }),
            Step::Join => self.until_transferred(NEWCOMER, |this| {
                this.undo();
                this.truncate_logs();
                this.start_nodes(&[NEWCOMER], &["--cluster.join_as", "observer"]);
            }),
            Step::ChangeBackend => self.change_backend(victim),
            Step::BackupAndRestore => {
                let backup = self.backup();
                MEMBERS.iter().for_each(|id| terminate(self.cluster.node_mut(*id)));
                self.remove_data(HOME);
                self.found_cluster(&["restore", backup.to_str().expect("a path in UTF-8")]);
            }
            Step::Recover => {
                MEMBERS.iter().for_each(|id| self.cluster.node_mut(*id).kill());
                self.found_cluster(&["recover", "--yes"]);
            }
        }
    }

    /// Undoes what a step has changed of the cluster, so that any step can follow. Says whether
    /// there was anything to undo.
    pub(super) fn undo(&mut self) -> bool {
        if self.cluster.node_mut(NEWCOMER).is_live() {
            self.admin(NEWCOMER, &["leave", "--yes"]);
            self.cluster.node_mut(NEWCOMER).finish();
            self.remove_data(NEWCOMER);
        } else if let Some((id, _)) = self.changed.take() {
            self.restart(&[id], Node::kill);
            return true;
        }
        false
    }

    /// Writes a backup, and returns its path.
    pub(super) fn backup(&self) -> PathBuf {
        let path = self.cluster.directory().join("backup");
        self.admin(HOME, &["backup", path.to_str().expect("a path in UTF-8"), "--overwrite"]);
        path
    }

    /// Kills a node while it proposes a long command, so that some parts may stay in the state.
    pub(super) fn interrupt_long_command(&mut self) {
        let (home, victim) = (self.cluster.node(HOME), MEMBERS[2]);
        let mut client = Client::connect(self.cluster.node(victim).client).expect("the node runs");
        let decided = || home.metric("warlock_slots_decided_total");
        let before = eventually("the node has metrics", decided);
        let command = words_with("SET absent", &[&vec![b'x'; 12 * MIB], b"XX"]);
        send(&mut client, &[command]).expect("the node reads the command");
        eventually("parts are in the log", || {
            (decided()? > before).then_some(()).ok_or_else(|| "no slot is decided".to_owned())
        });
        self.restart(&[victim], Node::kill);
    }

    fn change_backend(&mut self, id: u16) {
        if self.backend == "redis" {
            // Its data is of no use to another back end, and must survive the attempt.
            self.save();
            let node = self.cluster.node_mut(id);
            terminate(node);
            let refused = node.run_another(&["--backend", self.draw.one(&["memory", "disk"])]);
            assert!(refused.log.contains("backend redis"), "{}", refused.log);
            return self.start_nodes(&[id], &[]);
        }
        let other =
            if self.backend == "disk" { self.draw.one(&["memory", "ordered"]) } else { "disk" };
        self.changed = Some((id, other));
        self.restart(&[id], terminate);
    }

    /// Makes [`HOME`] a new cluster with this subcommand, and has the others join it.
    fn found_cluster(&mut self, subcommand: &[&str]) {
        let flags = self.flags(HOME);
        let flags = flags.iter().map(String::as_str).chain(subcommand.iter().copied());
        let founded = self.cluster.node(HOME).run_another(&flags.collect::<Vec<_>>());
        assert_eq!(founded.code, Some(0), "{}", founded.log);
        self.start_nodes(&[HOME], &[]);
        let peer = self.cluster.node(HOME).peer.to_string();
        MEMBERS[1..].iter().for_each(|id| self.remove_data(*id));
        self.start_nodes(&MEMBERS[1..], &["--join", &peer]);
        eventually("all nodes vote", || {
            let membership = self.cluster.node(HOME).membership()?;
            let members = membership["members"].as_array().into_iter().flatten();
            let voters = members.filter(|member| member["seat"] == "voter").count();
            let is_complete = voters == MEMBERS.len() && membership["transitional"] == false;
            is_complete.then_some(()).ok_or_else(|| membership.to_string())
        });
    }

    fn restart(&mut self, ids: &[u16], stop: fn(&mut Node)) {
        ids.iter().for_each(|id| stop(self.cluster.node_mut(*id)));
        self.start_nodes(ids, &[]);
    }

    fn start_nodes(&mut self, ids: &[u16], more: &[&str]) {
        for &id in ids {
            let flags = self.flags(id);
            let flags = flags.iter().map(String::as_str).chain(more.iter().copied());
            self.cluster.node_mut(id).start_with(&flags.collect::<Vec<_>>());
        }
        for &id in ids {
            let backend = format!("warlock_backend:{}\r\n", self.backend_of(id));
            let node = self.cluster.node_mut(id);
            eventually("the node is ready", || {
                assert!(node.is_live(), "n{id} has ended");
                node.ask("READY")
            });
            assert!(text(&Connection::new(node.client).call("INFO")).contains(&backend));
        }
        self.cluster.await_company();
    }

    fn backend_of(&self, id: u16) -> &'static str {
        self.changed.filter(|(changed, _)| *changed == id).map_or(self.backend, |(_, other)| other)
    }

    /// Nodes differ in how often they write to their engines and take snapshots.
    fn flags(&self, id: u16) -> [String; 3] {
        let (cache, log) = [(512, LOG_MIB_MAX), (4, 1), (32, 3), (16, 2)][usize::from(id) - 1];
        [
            format!("--backend.kind={}", self.backend_of(id)),
            format!("--backend.cache_max={}", cache * MIB),
            format!("--wal.snapshot_after_bytes={}", log * MIB),
        ]
    }

    fn save(&mut self) {
        for (_, address) in self.running() {
            Connection::new(address).call("SAVE");
        }
    }

    /// A node keeps the log behind the older of two snapshots, or behind its last write-back.
    fn truncate_logs(&mut self) {
        let padding = words_with("SET absent", &[&vec![b'x'; LOG_MIB_MAX * MIB / 2], b"XX"]);
        for _ in 0..2 {
            Connection::new(self.cluster.node(HOME).client).pipeline(slice::from_ref(&padding));
            self.save();
        }
    }

    fn fall_behind(&mut self, id: u16) {
        self.cluster.node_mut(id).kill();
        self.truncate_logs();
        // Peers keep much more of the log in memory than on disk.
        let others: Vec<u16> = MEMBERS.into_iter().filter(|other| *other != id).collect();
        self.restart(&others, Node::kill);
        self.start_nodes(&[id], &[]);
    }

    /// Repeats `action` until the node has got its data from a snapshot and not from the log.
    fn until_transferred(&mut self, id: u16, action: impl Fn(&mut Self)) {
        let transfers = |this: &Self| this.cluster.node(id).log_text().matches(INSTALLED).count();
        let before = transfers(self);
        within(3 * PATIENCE, "the node installs the snapshot of a peer", || {
            action(self);
            self.cluster.await_ready();
            self.cluster.await_company();
            (transfers(self) > before).then_some(()).ok_or_else(|| format!("n{id} did not"))
        });
    }

    fn remove_data(&self, id: u16) {
        fs::remove_dir_all(&self.cluster.node(id).data).expect("the node had a data directory");
    }

    /// Runs `warlock-admin` until it succeeds: it refuses while a node seems to be down.
    #[track_caller]
    fn admin(&self, id: u16, arguments: &[&str]) {
        eventually("warlock-admin succeeds", || {
            let output = operate(self.cluster.node(id), arguments);
            let error = || format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
            output.status.success().then_some(()).ok_or_else(error)
        });
    }
}

fn terminate(node: &mut Node) {
    let finished = node.terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
}
