//! The cluster under chaos: real processes, each with a network, a disk and a clock of its own.
//!
//! | fault | made with |
//! |---|---|
//! | kill, pause, stop | SIGKILL, SIGSTOP and SIGCONT, SIGTERM |
//! | links | nftables in the network namespace of the receiver |
//! | disk stalls, is slow | `fsfreeze` for the whole time, or on and off |
//! | shortages | a file that takes all space of the node's own ext4; settings; `prlimit` |
//! | power cut | an image of the disk as the last sync left it; the page cache is thrown away |
//! | wall clock | `libfaketime` for that process; clocks that count from boot stay true |
//! | membership | `WARLOCK REMOVE`, `RESET` and `TRANSFER`; `--join` with an empty directory |
//! | clock since boot | a time namespace, entered when the process starts |
//! | accidents | `cp`, `rm` and other settings before a start |

use std::fs;
use std::mem;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use super::Options;
use super::endpoints::{Certificates, Endpoints};
use super::fault::{Fault, Kind, Target};
use super::links::Links;
use super::setup::Setup;
use super::shortage::Shortage;
use super::slow::Slowness;
use super::versions::Versions;
use crate::cluster::common_digest;
use crate::machine::run_ok;
use crate::node::Node;
use crate::wait::poll;
use crate::{Cluster, Disk, Finished, Process, WallClock};
use warlock_resp::Value;

/// Size of a node's disk: some snapshots and logs, and soon full.
const DISK_BYTES: u64 = 192 * 1024 * 1024;
/// The time namespace of whoever looks.
const TIME_NAMESPACE: &str = "/proc/self/ns/time";
/// Longest wait for a node in a rolling restart.
const ROLLING_PATIENCE: Duration = Duration::from_secs(3);
/// Longest wait for a cluster that has nothing to complain about any more.
pub(super) const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// A cluster and everything around it. All of it is gone when it is dropped.
#[derive(Debug)]
pub(super) struct Arena {
    // In this order: processes end before their disks go.
    cluster: Cluster,
    disks: Vec<Arc<Disk>>,
    clocks: Vec<WallClock>,
    /// Nodes that a fault has under its thumb.
    busy: Vec<u16>,
    /// Nodes that have enough of everything again, and may still end for want of it.
    lately_short: Vec<u16>,
    /// What the cluster calls the node at each place.
    names: Vec<u16>,
    outages: Outages,
    versions: Option<Versions>,
    pub(super) setup: Setup,
    /// The certificate of all nodes and its key, if they have one.
    certificate: NamedTempFile,
}

/// When no process ran at all, for after that the clock of the log may step.
#[derive(Debug)]
struct Outages {
    up: Vec<bool>,
    since: Option<Instant>,
    over: Vec<(Instant, Instant)>,
}

/// A fault in force, and what it takes to heal it.
#[derive(Debug)]
pub(super) struct InForce {
    /// What was drawn.
    pub(super) fault: Fault,
    /// The nodes that it hit.
    pub(super) nodes: Vec<u16>,
    slowness: Option<Slowness>,
    /// A process beside that of its node.
    another: Option<Process>,
}

impl Arena {
    /// Starts the cluster that `options` describe and waits until it serves.
    ///
    /// # Panics
    /// If this machine does not allow it, or lacks a program.
    pub(super) fn new(options: &Options) -> Self {
        let nodes = options.nodes;
        require_time_namespaces();
        let disks: Vec<Arc<Disk>> = (0..nodes).map(|_| Arc::new(Disk::new(DISK_BYTES))).collect();
        let mut builder = Cluster::builder()
            .nodes(nodes)
            .with_network()
            .set("client.request_timeout_ms", "1500")
            .set("wal.segment_bytes", "1048576")
            .set("wal.snapshot_after_bytes", "8388608");
        let setup = Setup::drawn(options);
        let certificate = NamedTempFile::new().expect("a file can be made");
        for (key, value) in &setup.settings {
            builder = builder.set(key, value);
        }
        if setup.has_tls {
            let path = format!("\"{}\"", certificate.path().display());
            builder = builder.set("tls.cert_file", &path).set("tls.key_file", &path);
        }
        if setup.has_etcd {
            builder = builder.with_etcd();
        }
        if let Some(old) = &options.old_programs {
            builder = builder.programs(old);
        }
        for (id, disk) in (1..).zip(&disks) {
            builder = builder.data(id, disk.path().join("data"));
        }
        let outages = Outages::new(nodes);
        let cluster = builder.prepare();
        certify(&cluster.nodes, certificate.path());
        let clocks = cluster.nodes.iter().map(WallClock::of).collect();
        let (busy, lately_short) = (Vec::new(), Vec::new());
        let names = (1..=nodes).collect();
        let versions = options.old_programs.clone().map(Versions::new);
        let mut arena = Self {
            cluster,
            disks,
            clocks,
            busy,
            lately_short,
            names,
            outages,
            versions,
            setup,
            certificate,
        };
        for id in 1..=nodes {
            arena.wrap(id, 0);
            arena.cluster.node_mut(id).start();
        }
        arena.cluster.await_ready();
        if arena.versions.is_some() {
            arena.cluster.await_company();
            arena.kill(Versions::ALWAYS_NEW);
            arena.start(Versions::ALWAYS_NEW);
            arena.cluster.await_ready();
        }
        if options.kinds.contains(&Kind::Short(Shortage::Memory)) {
            arena.take_ballast().expect("a cluster without faults takes a write");
        }
        if let Some(value) = arena.setup.clock_free_reads {
            let set = arena.operate(&["CONFIG", "SET", "clock-free-reads", value]);
            set.expect("a cluster without faults takes a setting");
        }
        if options.disks_ignore_syncs {
            arena.disks.iter().for_each(|disk| disk.ignore_syncs());
        }
        arena
    }

    /// The nodes, the one with number 1 first.
    pub(super) fn nodes(&self) -> &[Node] {
        &self.cluster.nodes
    }

    /// How clients reach one port of the nodes.
    pub(super) fn endpoints(&self, port: fn(&Node) -> SocketAddr) -> Endpoints {
        let ca = self.setup.has_tls.then(|| self.certificate.path().to_owned());
        let certificates = ca.map(|ca| Certificates { ca, ..Certificates::default() });
        Endpoints::new(self.nodes().iter().map(port).collect(), certificates)
    }

    /// The node at a place.
    pub(super) fn node(&self, place: u16) -> &Node {
        self.cluster.node(place)
    }

    /// Lets a fault happen.
    ///
    /// # Errors
    /// The cluster did what no fault excuses.
    pub(super) fn apply(&mut self, fault: Fault) -> Result<InForce, String> {
        let nodes = match fault.target() {
            Some(target) => vec![self.resolve(target)],
            None => (1..=self.count()).collect(),
        };
        let mut in_force = InForce { fault, nodes, slowness: None, another: None };
        self.strike(&mut in_force)?;
        Ok(in_force)
    }

    fn strike(&mut self, in_force: &mut InForce) -> Result<(), String> {
        let first = in_force.nodes[0];
        match &in_force.fault {
            Fault::Kill(_) => self.kill(first),
            Fault::KillAll => (1..=self.count()).for_each(|id| self.kill(id)),
            Fault::Pause(_) => self.cluster.node_mut(first).pause(),
            Fault::PauseMajority => {
                let master = self.resolve(Target::Master);
                in_force.nodes.rotate_left(usize::from(master) - 1);
                in_force.nodes.truncate(usize::from(self.count()) / 2 + 1);
                in_force.nodes.iter().for_each(|id| self.cluster.node_mut(*id).pause());
            }
            Fault::Stop(_) => self.stop(first)?,
            Fault::Rolling => self.roll()?,
            Fault::Links(shape) => {
                Links::shaped(self.count(), shape, first).apply(self.cluster.network());
            }
            Fault::DiskStall(_) => self.disk(first).freeze(),
            Fault::DiskSlow(_, most) => {
                in_force.slowness = Some(Slowness::start(Arc::clone(self.disk(first)), *most));
            }
            Fault::Short(shortage, _, count) => {
                in_force.nodes = self.company(first, *count);
                self.run_short(*shortage, &in_force.nodes);
            }
            Fault::PowerCut(_) => {
                self.kill(first);
                self.disk(first).lose_power();
            }
            Fault::PowerCutAll => {
                (1..=self.count()).for_each(|id| self.kill(id));
                self.disks.iter().for_each(|disk| disk.lose_power());
            }
            Fault::WallJump(_, seconds) => self.clock(first).set(*seconds),
            Fault::BootJump(_, seconds) => {
                self.kill(first);
                self.wrap(first, *seconds);
                self.start(first);
            }
            Fault::Replace(_) => {
                self.await_members()?;
                self.remove(first)?;
            }
            Fault::Shrink(_) => {
                self.await_members()?;
                // The target is the one that stays.
                in_force.nodes = (1..=self.count()).filter(|id| *id != first).collect();
                in_force.nodes.iter().try_for_each(|place| self.remove(*place))?;
            }
            Fault::Reset(_) => self.reset(first)?,
            Fault::Transfer => {
                self.await_members()?;
                self.operate(&["WARLOCK", "TRANSFER"])?;
            }
            Fault::Accident(accident, _) => in_force.another = self.suffer(*accident, first)?,
        }
        self.occupy(in_force);
        Ok(())
    }

    /// Ends a fault.
    ///
    /// # Errors
    /// The cluster did what no fault excuses.
    pub(super) fn heal(&mut self, mut in_force: InForce) -> Result<(), String> {
        let first = in_force.nodes[0];
        drop(in_force.slowness.take());
        drop(in_force.another.take());
        match &in_force.fault {
            Fault::Kill(_) | Fault::Stop(_) | Fault::PowerCut(_) => self.start(first),
            Fault::KillAll | Fault::PowerCutAll => {
                (1..=self.count()).for_each(|id| self.start(id));
            }
            Fault::Pause(_) | Fault::PauseMajority => {
                in_force.nodes.iter().for_each(|id| self.cluster.node_mut(*id).resume());
            }
            Fault::Links(_) => Links::whole(self.count()).apply(self.cluster.network()),
            Fault::DiskStall(_) => self.disk(first).thaw(),
            Fault::Short(shortage, ..) => {
                let mut places = in_force.nodes.iter();
                places.try_for_each(|place| self.have_enough(*shortage, *place))?;
            }
            Fault::WallJump(..) => self.clock(first).set(0),
            Fault::Replace(_) | Fault::Shrink(_) => {
                in_force.nodes.iter().try_for_each(|place| self.join(*place))?;
            }
            Fault::Accident(accident, _) => self.put_right(*accident, first)?,
            Fault::Rolling
            | Fault::DiskSlow(..)
            | Fault::BootJump(..)
            | Fault::Reset(_)
            | Fault::Transfer => {}
        }
        if in_force.hits_processes() {
            self.busy.retain(|id| !in_force.nodes.contains(id));
        }
        Ok(())
    }

    /// Looks for processes that ended though nothing made them, and starts those again that found
    /// out late that they had too little of something.
    ///
    /// # Errors
    /// There is one; the text says how its log ends.
    pub(super) fn look_for_deaths(&mut self, excused: &[u16]) -> Result<(), String> {
        for id in 1..=self.count() {
            let node = self.cluster.node_mut(id);
            if excused.contains(&id) || !node.process_has_ended() {
                continue;
            }
            if !self.lately_short.contains(&id) {
                return Err(format!("n{id} ended by itself:\n{}", node.log_tail()));
            }
            self.restart_short(id)?;
        }
        Ok(())
    }

    /// Waits until every node can serve linearizable requests.
    ///
    /// # Errors
    /// One does not.
    pub(super) fn await_ready(&mut self) -> Result<(), String> {
        for index in 0..self.cluster.nodes.len() {
            let ready = self.while_catching_up(|| self.cluster.nodes[index].ask("READY").map(drop));
            self.look_for_deaths(&[])?;
            ready.map_err(|seen| {
                format!("not ready {RECOVERY_MAX:?} after the last fault was healed: {seen}")
            })?;
        }
        Ok(())
    }

    /// Polls for [`RECOVERY_MAX`], and again as long as the last node has come closer to the first.
    /// A new node applies the whole log, which takes as long as the machine needs.
    fn while_catching_up(&self, check: impl Fn() -> Result<(), String>) -> Result<(), String> {
        let lag = || {
            let slots = self.cluster.nodes.iter().map(|node| node.metric("warlock_applied_slot"));
            // A node that has just started does not answer yet.
            let slots: Vec<f64> = slots.map(|slot| slot.unwrap_or(0.0)).collect();
            let first = slots.iter().copied().fold(0.0, f64::max);
            slots.iter().map(|slot| first - slot).fold(0.0, f64::max)
        };
        loop {
            let (before, outcome) = (lag(), poll(RECOVERY_MAX, &check));
            if outcome.is_ok() || lag() >= before {
                return outcome;
            }
        }
    }

    /// Waits until all nodes hold the same data; nobody may write meanwhile.
    ///
    /// # Errors
    /// They do not; the text says what each has.
    pub(super) fn await_agreement(&mut self) -> Result<(i64, String), String> {
        let agreement = poll(RECOVERY_MAX, || common_digest(self.nodes()));
        self.look_for_deaths(&[])?;
        agreement.map_err(|seen| format!("the nodes do not come to hold the same data: {seen}"))
    }

    /// Copies what the nodes wrote, data directories and all, to `folder`.
    ///
    /// # Panics
    /// If there is no room for it.
    pub(super) fn copy_to(&self, folder: &Path) {
        for (id, disk) in (1..).zip(&self.disks) {
            disk.thaw();
            let own = folder.join(format!("n{id}"));
            fs::create_dir_all(&own).expect("a directory can be made");
            let data = self.cluster.node(id).data.clone();
            let settings = self.cluster.node(id).settings.clone();
            let log = settings.with_file_name("log");
            for source in [data, settings, log] {
                run_ok("cp", &["--archive".as_ref(), source.as_os_str(), own.as_os_str()]);
            }
        }
    }

    /// Kills whoever still runs.
    pub(super) fn end(&mut self) {
        self.disks.iter().for_each(|disk| disk.thaw());
        self.cluster.nodes.iter_mut().filter(|node| node.is_started()).for_each(Node::kill);
    }

    /// A node for this target that no other fault has.
    fn resolve(&self, target: Target) -> u16 {
        let wanted = match target {
            Target::Node(id) => id,
            Target::Master => self.master().unwrap_or(1),
            Target::Holder(id) => self.holder(id).unwrap_or(id),
        };
        let free = |id: &u16| !self.busy.contains(id);
        let after = (1..=self.count()).filter(|id| *id > wanted);
        [wanted].into_iter().chain(after).chain(1..wanted).find(free).unwrap_or(wanted)
    }

    /// The master, as the first free node that knows one says.
    fn master(&self) -> Option<u16> {
        self.place_of(self.free_nodes().find_map(|node| node.known_master().ok())?)
    }

    /// The nodes that no fault has.
    pub(super) fn free_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes().iter().filter(|node| !self.busy.contains(&node.id))
    }

    /// The place of the node that the cluster calls `name`.
    pub(super) fn place_of(&self, name: u16) -> Option<u16> {
        (1..).zip(&self.names).find(|(_, known)| **known == name).map(|(place, _)| place)
    }

    /// Waits until exactly the nodes that have a place vote.
    pub(super) fn await_members(&self) -> Result<(), String> {
        let mut wanted: Vec<u64> = self.names.iter().map(|name| u64::from(*name)).collect();
        wanted.sort_unstable();
        let settled = self.while_catching_up(|| {
            for node in self.nodes() {
                let membership = node.membership()?;
                let members = membership["members"].as_array().ok_or("no members")?;
                let voters = members.iter().filter(|member| member["seat"] == "voter");
                let voters: Vec<u64> = voters.filter_map(|member| member["id"].as_u64()).collect();
                if voters != wanted || membership["transitional"] != false {
                    return Err(membership.to_string());
                }
            }
            Ok(())
        });
        settled.map_err(|seen| format!("the membership does not become {wanted:?}: {seen}"))
    }

    /// Asks one node after the other until the master does as it is told.
    pub(super) fn operate(&self, words: &[&str]) -> Result<(), String> {
        let done = poll(RECOVERY_MAX, || {
            let mut seen = String::new();
            for node in self.nodes() {
                let Ok(mut client) = node.try_connect() else { continue };
                match client.call(words) {
                    Ok(Value::Error(text)) => seen = text,
                    Ok(_) => return Ok(()),
                    Err(lost) => seen = lost.to_string(),
                }
            }
            // Whoever asked before may have been obeyed and not been told.
            if seen.contains("is no member") { Ok(()) } else { Err(seen) }
        });
        done.map_err(|seen| format!("{:.60} is not done: {seen}", words.join(" ")))
    }

    /// Has a node forget its state: the process becomes another one.
    fn reset(&self, place: u16) -> Result<(), String> {
        self.await_members()?;
        let node = self.cluster.node(place);
        let done = poll(RECOVERY_MAX, || node.ask("RESET").map(drop));
        done.map_err(|seen| format!("n{place} is not reset: {seen}"))
    }

    /// Removes a node, which ends by itself.
    fn remove(&mut self, place: u16) -> Result<(), String> {
        self.dismiss(place)?;
        self.outages.goes_down(place);
        let finished = self.cluster.node_mut(place).finish();
        match finished.code {
            Some(0) => Ok(()),
            code => {
                let log = self.cluster.node(place).log_tail();
                Err(format!("n{place} ended with {code:?} when it was removed:\n{log}"))
            }
        }
    }

    /// Has the others go on without a node.
    pub(super) fn dismiss(&self, place: u16) -> Result<(), String> {
        let name = self.names[usize::from(place) - 1].to_string();
        self.operate(&["WARLOCK", "REMOVE", &name])
    }

    /// Puts another node at the place of one that was removed, and waits until it is a member: the
    /// next one has a higher number.
    pub(super) fn join(&mut self, place: u16) -> Result<(), String> {
        let name = self.names.iter().max().expect("a cluster has nodes") + 1;
        self.names[usize::from(place) - 1] = name;
        let by = self.nodes().iter().find(|node| node.is_started()).ok_or("no node runs")?;
        let (by, address) = (by.id, by.peer.to_string());
        self.cluster.node(place).become_newcomer(name, &address);
        self.start(place);
        let joined = poll(RECOVERY_MAX, || {
            let membership = self.cluster.node(by).membership()?;
            let members = membership["members"].as_array().ok_or("no members")?;
            match members.iter().any(|member| member["id"] == name) {
                true => Ok(()),
                false => Err(membership.to_string()),
            }
        });
        joined.map_err(|seen| format!("node {name} does not become a member: {seen}"))
    }

    fn occupy(&mut self, in_force: &InForce) {
        if in_force.hits_processes() {
            self.busy.extend(&in_force.nodes);
        }
    }

    /// Times in which no process ran, since this was asked last.
    pub(super) fn take_outages(&mut self) -> Vec<(Instant, Instant)> {
        mem::take(&mut self.outages.over)
    }

    pub(super) fn kill(&mut self, id: u16) {
        self.outages.goes_down(id);
        self.cluster.node_mut(id).kill();
    }

    pub(super) fn start(&mut self, id: u16) {
        self.start_with(id, &[]);
    }

    /// Starts a node whose settings say that it founds a cluster with the nodes of this list.
    pub(super) fn start_as_founder(&mut self, id: u16, list: &str) {
        let flags = ["--cluster.start", "members", "--cluster.join", ""];
        self.start_with(id, &[&flags[..], &["--cluster.initial_members", list]].concat());
    }

    /// Starts a node with `flags` that beat its settings.
    pub(super) fn start_with(&mut self, id: u16, flags: &[&str]) {
        let node = self.cluster.node_mut(id);
        if let Some(versions) = &mut self.versions {
            versions.choose(node);
        }
        node.start_with(flags);
        self.outages.comes_up(id);
    }

    /// How a list of founders names a node.
    pub(super) fn listed(&self, id: u16) -> String {
        format!("{}={}", self.names[usize::from(id) - 1], self.cluster.node(id).peer)
    }

    /// Waits until a process ends that cannot work.
    pub(super) fn finish(&mut self, id: u16) -> Finished {
        self.outages.goes_down(id);
        self.cluster.node_mut(id).finish()
    }

    /// Runs `act` while a process stands still.
    pub(super) fn while_paused(&mut self, id: u16, act: impl FnOnce(&Node)) {
        self.cluster.node_mut(id).pause();
        act(self.cluster.node(id));
        self.cluster.node_mut(id).resume();
    }

    /// Ends a process as an operator does.
    fn stop(&mut self, id: u16) -> Result<(), String> {
        self.outages.goes_down(id);
        let finished = self.cluster.node_mut(id).terminate();
        match finished.code {
            Some(0) => Ok(()),
            code => {
                let log = self.cluster.node(id).log_tail();
                Err(format!("n{id} ended with {code:?} when asked to stop:\n{log}"))
            }
        }
    }

    /// Restarts all nodes one after the other, each when the last one is back, or when whoever
    /// does it loses patience because links are broken too.
    fn roll(&mut self) -> Result<(), String> {
        for id in 1..=self.count() {
            self.stop(id)?;
            self.start(id);
            let _ = poll(ROLLING_PATIENCE, || self.cluster.node(id).ask("READY").map(drop));
        }
        Ok(())
    }

    /// A node may end at any time from now on.
    pub(super) fn may_end(&mut self, id: u16) {
        self.outages.goes_down(id);
    }

    pub(super) fn has_ended(&mut self, id: u16) -> bool {
        self.cluster.node_mut(id).process_has_ended()
    }

    /// A node has enough again: starts it if it ended for want of something.
    pub(super) fn had_too_little(&mut self, id: u16) -> Result<(), String> {
        if self.has_ended(id) {
            return self.restart_short(id);
        }
        self.outages.comes_up(id);
        self.lately_short.push(id);
        Ok(())
    }

    /// Starts a node again that ended for want of something.
    fn restart_short(&mut self, id: u16) -> Result<(), String> {
        self.lately_short.retain(|other| *other != id);
        self.outages.goes_down(id);
        let finished = self.cluster.node_mut(id).finish();
        let last = finished.log.lines().last().unwrap_or_default();
        let mut reasons = [Shortage::Disk, Shortage::Files].into_iter();
        let is_reason = |it: Shortage| it.last_words().is_some_and(|words| last.contains(words));
        if finished.code != Some(1) || !reasons.any(is_reason) {
            let (code, log) = (finished.code, self.cluster.node(id).log_tail());
            return Err(format!("n{id} ended with {code:?}, not for want of anything:\n{log}"));
        }
        self.start(id);
        Ok(())
    }

    pub(super) fn disk(&self, id: u16) -> &Arc<Disk> {
        &self.disks[usize::from(id) - 1]
    }

    fn count(&self) -> u16 {
        u16::try_from(self.cluster.nodes.len()).expect("at most 7 nodes")
    }

    pub(super) fn clock(&self, id: u16) -> &WallClock {
        &self.clocks[usize::from(id) - 1]
    }

    /// This node and those that follow it, so many in all.
    fn company(&self, first: u16, count: u16) -> Vec<u16> {
        let others = (first + 1..=self.count()).chain(1..first);
        [first].into_iter().chain(others).take(usize::from(count)).collect()
    }

    /// Starts a node from now on so that it dies with this program, sees its own wall clock, and
    /// has a clock since boot that is so many seconds ahead.
    fn wrap(&mut self, id: u16, boot_seconds: u64) {
        let mut words = vec!["setpriv".to_owned(), "--pdeathsig=KILL".to_owned()];
        if boot_seconds > 0 {
            let offset = boot_seconds.to_string();
            words.extend(["unshare", "--time", "--boottime", &offset].map(str::to_owned));
        }
        words.extend(self.clock(id).environment());
        self.cluster.node_mut(id).wrap(words);
    }
}

impl Outages {
    fn new(nodes: u16) -> Self {
        Self { up: vec![true; usize::from(nodes)], since: None, over: Vec::new() }
    }

    fn goes_down(&mut self, id: u16) {
        let now = Instant::now();
        self.up[usize::from(id) - 1] = false;
        if !self.up.contains(&true) {
            self.since.get_or_insert(now);
        }
    }

    fn comes_up(&mut self, id: u16) {
        self.up[usize::from(id) - 1] = true;
        self.over.extend(self.since.take().map(|since| (since, Instant::now())));
    }
}

impl InForce {
    /// Whether the processes or disks of its nodes cannot take another fault.
    pub(super) const fn hits_processes(&self) -> bool {
        match self.fault {
            Fault::Links(_) | Fault::WallJump(..) | Fault::Transfer => false,
            Fault::Kill(_)
            | Fault::KillAll
            | Fault::Pause(_)
            | Fault::PauseMajority
            | Fault::Stop(_)
            | Fault::Rolling
            | Fault::DiskStall(_)
            | Fault::DiskSlow(..)
            | Fault::Short(..)
            | Fault::PowerCut(_)
            | Fault::PowerCutAll
            | Fault::Replace(_)
            | Fault::Shrink(_)
            | Fault::Reset(_)
            | Fault::BootJump(..)
            | Fault::Accident(..) => true,
        }
    }

    /// Nodes that may end by themselves while it is in force.
    pub(super) fn excuses(&self) -> &[u16] {
        let may_end =
            |kind| matches!(kind, Kind::Short(shortage) if shortage.last_words().is_some());
        if may_end(self.fault.kind()) { &self.nodes } else { &[] }
    }
}

/// Writes one certificate for all `nodes`, and its key.
fn certify(nodes: &[Node], path: &Path) {
    let names = Vec::from_iter(nodes.iter().map(|node| node.client.ip().to_string()));
    let made = rcgen::generate_simple_self_signed(names).expect("they are addresses");
    fs::write(path, made.cert.pem() + &made.signing_key.serialize_pem()).expect("it is a file");
}

/// Stops unless a program can be shown another time since boot without a process of its own.
fn require_time_namespaces() {
    let own = fs::read_link(TIME_NAMESPACE).expect("the kernel has time namespaces");
    let other = run_ok("unshare", &["--time", "--boottime", "1", "readlink", TIME_NAMESPACE]);
    assert_ne!(Path::new(other.trim()), own, "the kernel enters a time namespace only on fork");
}

#[cfg(test)]
mod tests {
    use super::Outages;

    #[test]
    fn an_outage_lasts_from_the_end_of_the_last_process_to_the_start_of_the_first() {
        let mut outages = Outages::new(3);
        outages.goes_down(1);
        outages.goes_down(3);
        outages.comes_up(1);
        outages.goes_down(2);
        assert!(outages.over.is_empty() && outages.since.is_none(), "n1 runs");
        outages.goes_down(1);
        assert!(outages.since.is_some());
        outages.comes_up(2);
        outages.comes_up(3);
        assert_eq!(outages.over.len(), 1);
        assert!(outages.over[0].0 <= outages.over[0].1);
    }
}
