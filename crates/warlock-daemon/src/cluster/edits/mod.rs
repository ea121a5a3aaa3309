//! Has the cluster apply the edits of a node's settings (A17).
//!
//! Some settings [declare](declared) replicated state, which an operator can also change live. The
//! node keeps a [record] of the values that it last had, and proposes only what differs from them.
//! [`plan`] has the rules. The state machine applies each edit once, whichever nodes propose it.

mod declared;
mod plan;
mod record;

use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::mpsc::UnboundedSender;
use warlock_node::access::openness::Exposure;
use warlock_node::{Fatal, Shared};
use warlock_paxos::NodeId;
use warlock_settings::Settings;
use warlock_store::Feature;
use warlock_store::access::{Act, Change, Ports};
use warlock_wal::AnchoredPath;

pub(super) use self::declared::{Declared, presets, protection};
use self::plan::{Cluster, Plan};
pub(super) use self::record::Record;

/// The keys whose edits a reload applies.
pub(crate) const KEYS: [&str; 4] =
    ["security.protected", "security.password", "cluster.eviction", "cluster.keyspace_events"];

/// The time after which an act that has not taken effect is proposed again.
const REPETITION: Duration = Duration::from_millis(500);

/// Keeps the cluster in step with the settings of a running node.
pub(crate) struct EditKeeper {
    settings: Settings,
    directory: AnchoredPath,
    /// The values with which this node has founded the cluster.
    founded: Declared,
    /// The settings after each reload.
    reloads: Receiver<Settings>,
    fatal: UnboundedSender<Fatal>,
    task: Task,
    /// The users file when it was last read, and the version of the users that it was compared
    /// with.
    seen: Seen,
    proposed: Option<Instant>,
}

enum Task {
    /// Reads the settings. Unless the node `has_settled` before, a refusal stops it.
    Read { has_settled: bool },
    /// Applies what they declare.
    Apply { has_settled: bool, declared: Declared },
    /// Waits for a reload.
    Watch,
    /// The node stops.
    Refused,
}

#[derive(Default)]
struct Seen {
    stamp: Option<(SystemTime, u64)>,
    declared: Declared,
    version: Option<u64>,
}

impl EditKeeper {
    pub(crate) fn new(
        settings: &Settings,
        directory: &AnchoredPath,
        founded_with: &[Change],
        reloads: Receiver<Settings>,
        fatal: UnboundedSender<Fatal>,
    ) -> Self {
        let (settings, directory) = (settings.clone(), directory.clone());
        let (founded, task) =
            (Declared::of_founding(founded_with), Task::Read { has_settled: false });
        Self {
            settings,
            directory,
            founded,
            reloads,
            fatal,
            task,
            seen: Seen::default(),
            proposed: None,
        }
    }

    /// Closes the node if its cluster may lack what the settings declare.
    pub(crate) fn close(&self, exposure: &Exposure, shared: &Shared) {
        let (declared, record) =
            (Declared::read(&self.settings, None), Record::load(&self.directory));
        let is_total = declared.map_or(Some(true), |it| plan::closure(&it, &record, exposure));
        shared.opening.set_unsettled(is_total);
    }

    /// Does what is due. It may wait for the disk.
    pub(crate) fn step(&mut self, shared: &Shared) {
        if let Some(reloaded) = self.reloads.try_iter().last() {
            self.reload(reloaded);
        }
        if !shared.opening.can_settle(&shared.store) {
            return;
        }
        let outcome = match std::mem::replace(&mut self.task, Task::Watch) {
            Task::Read { has_settled } => Declared::read(&self.settings, Some(&shared.store))
                .and_then(|declared| self.apply(declared, has_settled, shared))
                .map_err(|why| (why, has_settled)),
            Task::Apply { has_settled, declared } => {
                self.apply(declared, has_settled, shared).map_err(|why| (why, has_settled))
            }
            Task::Watch => return self.watch(shared),
            Task::Refused => return self.task = Task::Refused,
        };
        match outcome {
            Ok(()) => {}
            Err((why, true)) => {
                tracing::error!(
                    "the settings were not applied, and the next start will fail: {why}"
                );
            }
            Err((why, false)) => {
                self.task = Task::Refused;
                let _stopping = self.fatal.send(Fatal::Settings(why));
            }
        }
    }

    fn reload(&mut self, reloaded: Settings) {
        let users_file = self.settings.security.users_file.take();
        (self.settings.security, self.settings.cluster.presets) =
            (reloaded.security, reloaded.cluster.presets);
        self.settings.security.users_file = users_file;
        self.task = match self.task {
            Task::Read { has_settled } | Task::Apply { has_settled, .. } => {
                Task::Read { has_settled }
            }
            Task::Watch => Task::Read { has_settled: true },
            Task::Refused => Task::Refused,
        };
    }

    /// Proposes the edits that the cluster lacks, or records that it has them all.
    fn apply(
        &mut self,
        declared: Declared,
        has_settled: bool,
        shared: &Shared,
    ) -> Result<(), String> {
        let record = Record::load(&self.directory);
        let plan = plan::plan(&declared, &record, &self.founded, &Cluster::of(shared));
        let store = |new: Record| {
            if let Err(error) = (new != record).then(|| new.store(&self.directory)).transpose() {
                tracing::warn!(%error, "cannot record which settings the cluster has applied");
            }
        };
        match plan {
            Plan::Propose(names, changes) => {
                let text = format!("{} has edited {}", self.settings.node_id, names.join(", "));
                self.propose(Act::of_node(text, changes), shared);
                self.task = Task::Apply { has_settled, declared };
            }
            Plan::Settled(new, notes) => {
                store(new);
                notes.iter().for_each(|note| tracing::warn!("{note}"));
                shared.opening.set_unsettled(None);
                self.proposed = None;
            }
            Plan::Refuse(new, why) => {
                new.into_iter().for_each(store);
                return Err(why);
            }
        }
        Ok(())
    }

    fn propose(&mut self, act: Act, shared: &Shared) {
        if self.proposed.is_none_or(|it| it.elapsed() > REPETITION) {
            shared.propose(act);
            self.proposed = Some(Instant::now());
        }
    }

    /// Declares the ports, and takes note of the lines of the users file that `ACL LOAD` or `ACL
    /// SAVE` has put into force, so that the next start does not apply them again.
    fn watch(&mut self, shared: &Shared) {
        let changes = self.port_changes(shared);
        if !changes.is_empty() {
            self.propose(Act::of_node("", changes), shared);
        }
        let Some(path) = &self.settings.security.users_file else { return };
        if let stamp = stamp(path)
            && stamp != self.seen.stamp
        {
            let declared = Declared::read(&self.settings, Some(&shared.store));
            let Ok(declared) = declared else {
                return self.seen = Seen { stamp, ..Seen::default() };
            };
            self.seen = Seen { stamp, declared, version: None };
        }
        let version = Some(shared.store.security().version());
        if std::mem::replace(&mut self.seen.version, version) != version {
            let record = Record::load(&self.directory);
            if let Some(declared) = plan::loaded(&self.seen.declared, &record, &Cluster::of(shared))
            {
                self.task = Task::Apply { has_settled: true, declared };
            }
        }
    }

    /// What `init --restore` needs in order to serve what this node serves.
    fn port_changes(&self, shared: &Shared) -> Vec<Change> {
        let Settings { node_id, client, peer, http, gateway, etcd, .. } = &self.settings;
        if !peer.is_enrolled || !shared.store.has(Feature::Declarations) {
            return Vec::new();
        }
        let own = Ports {
            client: client.listen.port(),
            peer: peer.listen.port(),
            http: http.listen.port(),
            has_gateway: gateway.listen.is_some(),
            has_etcd: etcd.listen.is_some(),
        };
        let (known, members) =
            (shared.store.security().declarations(), shared.membership.lock().clone());
        let former = known.ports.keys().filter(|it| !members.is_member(NodeId::new(**it)));
        let is_new =
            members.is_member(*node_id) && known.ports.get(&node_id.number()) != Some(&own);
        let own = is_new.then_some(Change::Ports(node_id.number(), Some(own)));
        former.map(|node| Change::Ports(*node, None)).chain(own).collect()
    }
}

fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let facts = path.metadata().ok()?;
    Some((facts.modified().ok()?, facts.len()))
}

#[cfg(test)]
mod tests;
