//! Has the cluster apply the edits of a node's settings (A17).
//!
//! Some settings [declare](declared) replicated state, which an operator can also change live. The
//! node keeps a [record] of the values that it last had, and proposes only what differs from them.
//! [`plan`] has the rules. The state machine applies each edit once, whichever nodes propose it.

mod declared;
mod plan;
mod proposal;
mod record;

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use tokio::sync::mpsc::UnboundedSender;
use warlock_node::access::openness::Exposure;
use warlock_node::{Fatal, Shared};
use warlock_paxos::NodeId;
use warlock_settings::Settings;
use warlock_store::access::{Act, Change, Declarations, Edit, Ports};
use warlock_wal::AnchoredPath;

pub(super) use self::declared::{Declared, presets, protection};
use self::plan::{Cluster, Plan};
use self::proposal::{Basis, Proposal};
pub(super) use self::record::Record;

/// The keys whose edits a reload applies.
pub(crate) const KEYS: [&str; 4] =
    ["security.protected", "security.password", "cluster.eviction", "cluster.keyspace_events"];

/// The time after which an act that has not taken effect is proposed again.
const REPETITION: Duration = Duration::from_millis(500);

/// The time between two steps while the keeper waits for the log.
const SHORT_PAUSE: Duration = Duration::from_millis(10);

/// How long the keeper waits for the act of an `ACL LOAD`.
const LOAD_PATIENCE: Duration = Duration::from_secs(30);

/// What other threads tell the keeper.
pub(crate) enum News {
    /// The settings after a reload.
    Reloaded(Box<Settings>),
    /// The users of the file, which `ACL LOAD` proposes or, with the flag, `ACL SAVE` has written.
    Users(Declared, bool),
}

/// The queue of a keeper.
pub(crate) struct Inbox {
    pub(crate) tx: Sender<News>,
    rx: Receiver<News>,
}

impl Inbox {
    pub(crate) fn new() -> Self {
        let (tx, rx) = channel();
        Self { tx, rx }
    }
}

/// Tells the keeper of `ACL LOAD` and `ACL SAVE`, from any thread.
#[derive(Debug)]
pub(crate) struct UsersFile {
    directory: AnchoredPath,
    keeper: Sender<News>,
}

impl UsersFile {
    /// Returns the edits among the `users` that the cluster lacks.
    pub(crate) fn note(&self, users: &Change, known: &Declarations, is_saved: bool) -> Vec<Edit> {
        let (users, record) = (Declared::of_users(users), Record::load(&self.directory));
        let edits = plan::edited_users(&users, &record, known).into_iter().map(|it| it.1);
        let edits = edits.filter(|it| !known.has(*it)).collect();
        let _stopping = self.keeper.send(News::Users(users, is_saved));
        edits
    }
}

/// Keeps the cluster in step with the settings of a running node.
pub(crate) struct EditKeeper {
    settings: Settings,
    directory: AnchoredPath,
    /// The values with which this node has founded the cluster.
    founded: Declared,
    inbox: Inbox,
    fatal: UnboundedSender<Fatal>,
    task: Task,
    /// Until then a refusal stops the node.
    has_settled: bool,
    /// When this node has last proposed a change of the ports.
    proposed: Option<Instant>,
}

enum Task {
    /// Reads the settings.
    Read,
    /// Waits for the administrative change that applies what the settings declare.
    Apply(Declared, Box<Proposal>),
    /// Records the users of an `ACL LOAD` that began at this time, once it is applied. The number
    /// counts the edits that this node has seen.
    Adopt(Declared, Instant, Option<u64>),
    /// Follows the edits of other nodes, of which it has seen so many.
    Watch(Option<u64>),
    /// The node stops.
    Refused,
}

impl EditKeeper {
    pub(crate) fn new(
        settings: &Settings,
        directory: &AnchoredPath,
        founded_with: &[Change],
        inbox: Inbox,
        fatal: UnboundedSender<Fatal>,
    ) -> Self {
        let (settings, directory) = (settings.clone(), directory.clone());
        let (founded, task) = (Declared::of_founding(founded_with), Task::Read);
        Self {
            settings,
            directory,
            founded,
            inbox,
            fatal,
            task,
            has_settled: false,
            proposed: None,
        }
    }

    pub(crate) fn users_file(&self) -> UsersFile {
        UsersFile { directory: self.directory.clone(), keeper: self.inbox.tx.clone() }
    }

    /// Closes the node if its cluster may lack what the settings declare.
    pub(crate) fn close(&self, exposure: &Exposure, shared: &Shared) {
        let (declared, record) =
            (Declared::read(&self.settings, None), Record::load(&self.directory));
        let is_total = declared.map_or(Some(true), |it| plan::closure(&it, &record, exposure));
        shared.opening.set_unsettled(is_total);
    }

    /// Waits for news, for the `period` at most. Shorter if the node is closed or has proposed.
    pub(crate) fn pause(&mut self, period: Duration, is_closed: bool) {
        let is_waiting = is_closed || matches!(self.task, Task::Apply(..) | Task::Adopt(..));
        match self.inbox.rx.recv_timeout(if is_waiting { SHORT_PAUSE } else { period }) {
            _ if matches!(self.task, Task::Refused) => {}
            Ok(News::Reloaded(new)) => {
                let users_file = self.settings.security.users_file.take();
                (self.settings.security, self.settings.cluster.presets) =
                    (new.security, new.cluster.presets);
                (self.settings.security.users_file, self.task) = (users_file, Task::Read);
            }
            Ok(News::Users(users, true)) => {
                _ = self.adopt(&users, &Declarations::default(), |_| true);
            }
            Ok(News::Users(users, false)) if self.has_settled => {
                self.task = Task::Adopt(users, Instant::now(), None);
            }
            Ok(News::Users(..)) | Err(_) => {}
        }
    }

    /// Does what is due. It may wait for the disk.
    pub(crate) fn step(&mut self, shared: &Shared) {
        if !shared.opening.can_settle(&shared.store) {
            return;
        }
        let known = shared.store.security().declarations();
        let next = match std::mem::replace(&mut self.task, Task::Refused) {
            Task::Read => Declared::read(&self.settings, Some(&shared.store))
                .and_then(|declared| self.apply(declared, None, shared)),
            Task::Apply(declared, mut proposal) => match proposal.has_news(&shared.store) {
                true => self.apply(declared, Some(*proposal), shared),
                false => Ok(Task::Apply(declared, proposal)),
            },
            Task::Adopt(users, began, seen) => {
                let is_over =
                    seen != Some(known.count) && self.adopt(&users, &known, |it| known.has(it));
                Ok(match is_over || began.elapsed() > LOAD_PATIENCE {
                    true => Task::Watch(None),
                    false => Task::Adopt(users, began, Some(known.count)),
                })
            }
            Task::Watch(seen) => {
                self.watch(Some(known.count).filter(|it| seen != Some(*it)), shared);
                Ok(Task::Watch(Some(known.count)))
            }
            Task::Refused => Ok(Task::Refused),
        };
        match next {
            Ok(task) => self.task = task,
            Err(why) if self.has_settled => {
                tracing::error!(
                    "the settings were not applied, and the next start will fail: {why}"
                );
                self.task = Task::Watch(None);
            }
            Err(why) => _ = self.fatal.send(Fatal::Settings(why)),
        }
    }

    /// Proposes the edits that the cluster lacks, or records that it has them all.
    fn apply(
        &mut self,
        declared: Declared,
        earlier: Option<Proposal>,
        shared: &Shared,
    ) -> Result<Task, String> {
        let (record, basis) = (Record::load(&self.directory), Basis::of(&shared.store));
        match plan::plan(&declared, &record, &self.founded, &Cluster::of(shared)) {
            Plan::Propose(names, changes) => {
                let names = names.join(", ");
                let text = format!("{} has edited {names}", self.settings.node_id);
                match Proposal::pursue(earlier, (Act::of_node(text, changes), basis), shared) {
                    Ok(proposal) => Ok(Task::Apply(declared, Box::new(proposal))),
                    Err(why) => Err(format!(
                        "the cluster has refused the edit of {names}, so correct or undo it: {why}"
                    )),
                }
            }
            Plan::Settled(new, kept) => {
                self.store(&new, &record);
                for name in kept {
                    tracing::warn!("the cluster keeps its {name}, which differs from the settings");
                }
                shared.opening.set_unsettled(None);
                (self.has_settled, self.proposed) = (true, None);
                Ok(Task::Watch(None))
            }
            Plan::Refuse(new, why) => {
                new.iter().for_each(|new| self.store(new, &record));
                Err(why)
            }
        }
    }

    /// Records the edited lines of the users file that are applied. Returns whether all are.
    fn adopt(
        &self,
        users: &Declared,
        known: &Declarations,
        is_applied: impl Fn(Edit) -> bool,
    ) -> bool {
        let record = Record::load(&self.directory);
        let (mut new, edited) = (record.clone(), plan::edited_users(users, &record, known));
        let applied = Vec::from_iter(edited.iter().filter(|it| is_applied(it.1)));
        applied.iter().for_each(|(name, edit)| new.set(name, edit.value));
        self.store(&new, &record);
        applied.len() == edited.len()
    }

    /// Declares the ports, and records the number of a `newest` edit.
    fn watch(&mut self, newest: Option<u64>, shared: &Shared) {
        if let Some(newest) = newest
            && let record = Record::load(&self.directory)
            && let Record::Known(digests, _) = &record
        {
            self.store(&Record::Known(digests.clone(), newest), &record);
        }
        let changes = self.port_changes(shared);
        if !changes.is_empty() {
            self.propose(Act::of_node("", changes), shared);
        }
    }

    fn store(&self, new: &Record, old: &Record) {
        if let Err(error) = (new != old).then(|| new.store(&self.directory)).transpose() {
            tracing::warn!(%error, "cannot record which settings the cluster has applied");
        }
    }

    fn propose(&mut self, act: Act, shared: &Shared) {
        if self.proposed.is_none_or(|it| it.elapsed() > REPETITION) {
            shared.propose(act);
            self.proposed = Some(Instant::now());
        }
    }

    /// What `init --restore` needs in order to serve what this node serves.
    fn port_changes(&self, shared: &Shared) -> Vec<Change> {
        let Settings { node_id, client, peer, http, gateway, etcd, .. } = &self.settings;
        if !peer.is_enrolled {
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

#[cfg(test)]
mod tests;
