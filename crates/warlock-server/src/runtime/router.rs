//! Carries out what roles and host return: hands messages and words to mailboxes and peers, records
//! to the log, notices to the host, answers to workers. It is the daemon's counterpart of
//! `warlock_paxos::Node`.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use warlock_node::apply::backlog::{takes_in, vote_delay};
use warlock_node::{Effect, Fatal, Host, JoinReply, JoinRequest, LogThrottle, Work, outdated};
use warlock_paxos::{
    Ballot, Batch, Change, ChangeRequest, Commander, Durable, Fault, FeatureVersion, Input,
    Instant, LogTime, Membership, Message, NodeId, Notice, Output, P1b, P2b, PValue, Record,
    Refusal, RoleName, Scout, Shortage, Slot, Tell, View, addressee, route_message,
};

use super::disk::{LogHandle, SnapshotHandle};
use super::mailbox::Mailbox;
use super::roles;
use crate::peer::{StartBook, Transport, Votes};
use crate::process::clock;
use crate::resp::AnswerQueue;

const RULES: FeatureVersion = FeatureVersion::new(warlock_store::FEATURE_VERSION);

/// To apply a batch of so many bytes takes longer than to begin a sync.
const YIELDING_BYTES: usize = 1024;

/// What the acceptor's task takes.
#[expect(clippy::large_enum_variant, reason = "nearly all are inputs; a box would cost each")]
pub(crate) enum AcceptorItem {
    /// From a role or a node.
    Input(Input),
    /// So many more records are durable.
    Synced(u64),
    /// What the host found to be wrong with this node.
    Fault(Option<(Fault, Instant)>),
}

/// What the leader's task takes.
#[expect(clippy::large_enum_variant, reason = "nearly all are inputs, and a box costs time")]
pub(crate) enum LeaderItem {
    /// From a role or a node.
    Input(Input),
    /// A connection closed.
    PeerDown(NodeId),
    /// The process has ended that led with this ballot.
    Died(Ballot),
    /// The node stops, or an operator wants another master.
    Leave(Option<NodeId>),
    /// An operator wants the newest feature version.
    FinishUpgrade,
    /// The earliest expiry changed.
    Deadline(Option<LogTime>),
    /// The nodes whose clients wait or listen changed.
    Listeners(Vec<NodeId>),
    /// A batch that takes long is being applied, or was.
    Applying(bool),
    /// Whether the disk has what the clocks show.
    ClocksNoted(bool),
    /// The digest of the state before a slot.
    Digest(Slot, u64),
    /// The disk is nearly full, or not any more.
    Shortage(Option<Shortage>),
    /// A wish for another membership; only to be judged if it is a dry run.
    Change { ticket: u64, request: ChangeRequest, dry_run: bool },
    /// The same for the wish that a node be reached elsewhere, where nobody has looked yet.
    Readdress { ticket: u64, request: ChangeRequest, dry_run: bool },
}

/// What the replica's task takes.
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all are inputs, and a box for each costs more"
)]
pub(crate) enum ReplicaItem {
    /// From a role or a node.
    Input(Input),
    /// Commands of clients.
    Submit { ticket: u64, commands: Bytes, deadline: Instant },
    /// A wish to read linearizably.
    Read { ticket: u64, deadline: Instant },
    /// A snapshot of a peer was installed.
    Installed { slot: Slot, log_time: LogTime },
    /// A snapshot of a peer could not be installed.
    Refused,
    /// A snapshot of this node was written.
    Snapshot(Slot),
    /// A snapshot of a peer is written up to a position.
    Written(Slot, u64),
    /// What the log on disk has for a peer.
    LogRead { to: NodeId, from: Slot, batches: Vec<Batch> },
    /// The log on disk begins here.
    LogStart(Slot),
    /// A connection closed.
    PeerDown(NodeId),
    /// The turn of whoever tells the service manager that this node applies what is decided.
    Turn,
}

/// Where the host's effects go that are for nobody on the core thread.
pub(crate) struct Outlets {
    /// By worker.
    pub(crate) queues: Vec<Arc<AnswerQueue>>,
    pub(crate) snapshots: SnapshotHandle,
    pub(crate) works: std::sync::mpsc::Sender<Box<Work>>,
    pub(crate) fatal: UnboundedSender<Fatal>,
    pub(crate) handed_over: UnboundedSender<()>,
    /// Takes what an operator wants this node to join, and whether without a vote.
    pub(crate) joins: UnboundedSender<(String, bool)>,
}

/// Everything that role tasks share; all on the core thread.
pub(crate) struct Router {
    node: NodeId,
    pub(crate) acceptor: Mailbox<AcceptorItem>,
    pub(crate) leader: Mailbox<LeaderItem>,
    pub(crate) replica: Mailbox<ReplicaItem>,
    scouts: RefCell<BTreeMap<Ballot, Answers<P1b>>>,
    commanders: RefCell<BTreeMap<(Ballot, Slot), Answers<P2b>>>,
    pub(crate) transport: Transport,
    pub(crate) starts: Arc<StartBook>,
    /// Why this node takes part in nothing, if it does not.
    misfit: RefCell<Option<String>>,
    log: LogHandle,
    /// Records on their way there; empty between calls.
    records: RefCell<Vec<Record>>,
    /// Votes that go with them.
    votes: RefCell<Votes>,
    /// The thread of the log was given records, and may not have run since.
    has_woken_log: Cell<bool>,
    /// That somebody sends what this program does not know.
    unknown: RefCell<LogThrottle>,
    /// What will be on disk when everything that was handed to the log is.
    written: Cell<Durable>,
    waiting: RefCell<VecDeque<Waiting>>,
    /// Bytes of content in the records that are not durable yet.
    unwritten: Cell<usize>,
    ballot: Cell<Ballot>,
    host: RefCell<Host>,
    /// What the host wants done; empty between calls, kept for its memory.
    effects: RefCell<Vec<Effect>>,
    outlets: Outlets,
    /// The membership that this node is no part of, and who is known to know that it is in force.
    farewell: RefCell<Option<(Membership, BTreeSet<NodeId>)>>,
    /// A batch is being applied beside the roles.
    is_applying: Cell<bool>,
    /// What the replica wants done behind that.
    behind: RefCell<VecDeque<Output>>,
    /// Bytes of the batches among it.
    unapplied: Cell<usize>,
    /// Another cluster has the same state: nothing more is decided while this node stops.
    is_contested: Cell<bool>,
    /// Nodes that want to join, by the number that the host knows them by.
    newcomers: RefCell<BTreeMap<u64, oneshot::Sender<JoinReply>>>,
    next_newcomer: Cell<u64>,
    /// Addresses that the settings name.
    addresses: BTreeMap<NodeId, String>,
}

/// Answers of acceptors on their way to one scout or commander.
type Answers<T> = Rc<Mailbox<(NodeId, T)>>;

/// Outputs that wait until what was written before them is durable (P1).
struct Waiting {
    is_record: bool,
    /// Bytes of content in the record.
    bytes: usize,
    /// What is durable then.
    memory: Durable,
    then: Vec<Output>,
}

impl Router {
    /// The router of `node`, whose disk holds promises up to `ballot`.
    pub(crate) fn new(
        node: NodeId,
        transport: Transport,
        starts: Arc<StartBook>,
        log: LogHandle,
        host: Host,
        outlets: Outlets,
        ballot: Ballot,
        addresses: BTreeMap<NodeId, String>,
    ) -> Self {
        Self {
            node,
            acceptor: Mailbox::default(),
            leader: Mailbox::default(),
            replica: Mailbox::default(),
            scouts: RefCell::default(),
            commanders: RefCell::default(),
            transport,
            starts,
            misfit: RefCell::default(),
            log,
            records: RefCell::default(),
            votes: RefCell::default(),
            has_woken_log: Cell::new(false),
            unknown: RefCell::default(),
            written: Cell::new(Durable::NONE),
            waiting: RefCell::default(),
            unwritten: Cell::new(0),
            ballot: Cell::new(ballot),
            host: RefCell::new(host),
            effects: RefCell::default(),
            outlets,
            farewell: RefCell::default(),
            is_applying: Cell::new(false),
            behind: RefCell::default(),
            unapplied: Cell::new(0),
            is_contested: Cell::new(false),
            newcomers: RefCell::default(),
            next_newcomer: Cell::new(1),
            addresses,
        }
    }

    /// Ends the node when a quorum of `membership`, which it is no part of, is in that view. Until
    /// then it may be the only one that knows of it, and its vote in the view before is missed.
    pub(crate) fn retire(&self, membership: Membership) {
        self.transport.enter(&membership, &self.addresses);
        *self.farewell.borrow_mut() = Some((membership, BTreeSet::new()));
    }

    /// Takes note that a node has said which view it is in.
    pub(crate) fn note_view(&self, node: NodeId, view: View) {
        let mut farewell = self.farewell.borrow_mut();
        let Some((membership, knowing)) = farewell.as_mut() else { return };
        let news = view >= membership.view() && knowing.insert(node);
        if news && membership.is_quorum(|node| knowing.contains(&node)) {
            tracing::warn!(
                %membership,
                "this node was removed from the cluster, and ends. To come back, start with an \
                 empty data directory and --join"
            );
            self.fail(Fatal::Retired);
        }
    }

    /// Lets the register of starts act. A node that has no part in anything answers its clients at
    /// once, with the reason.
    pub(crate) fn consider_starts(&self) {
        self.starts.note_work(self.host.borrow().working_date(clock::now()));
        let (tells, misfit) = self.starts.handle_tick();
        if tells {
            self.transport.tell_met();
        }
        if *self.misfit.borrow() == misfit {
            return;
        }
        match &misfit {
            Some(reason) => tracing::error!("{reason}"),
            None => tracing::info!("this node takes part again"),
        }
        self.with_host(|host, now, _| host.note_misfit(now, misfit.clone()));
        let (others, admitted) = (self.transport.peers(), misfit.is_none());
        self.replica.push(ReplicaItem::Input(Input::Tell(Tell::Members {
            others: others.into(),
            admitted,
        })));
        self.misfit.replace(misfit);
    }

    /// Looks for a node at its new address, and goes on with the change if it is there: a wrong
    /// address would cost the cluster a member.
    pub(crate) async fn look_for(self: Rc<Self>, ticket: u64, request: ChangeRequest, dry: bool) {
        let Change::Readdress { node, address } = request.change.clone() else { return };
        let found = match node == self.node {
            // Nobody could do it instead.
            true if self.transport.is_only_voter() => Ok(()),
            true => Err("the master cannot see itself as others do: transfer the mastership first"
                .to_owned()),
            false => self.transport.look_for(node, &address).await,
        };
        match found {
            Ok(()) => self.leader.push(LeaderItem::Change { ticket, request, dry_run: dry }),
            Err(found) => {
                let refusal = Refusal::NotThere { node, address, found };
                self.with_host(|host, now, out| {
                    host.handle_judged(now, ticket, Err(refusal), out);
                });
            }
        }
    }

    /// Has the host say whether a node may join.
    pub(crate) fn ask_to_join(&self, wish: JoinRequest, reply: oneshot::Sender<JoinReply>) {
        let question = self.next_newcomer.get();
        self.next_newcomer.set(question + 1);
        let mut newcomers = self.newcomers.borrow_mut();
        newcomers.retain(|_, waiting| !waiting.is_closed());
        newcomers.insert(question, reply);
        drop(newcomers);
        self.with_host(|host, now, out| host.handle_join(now, question, wish, out));
    }

    /// Delivers a message of `from` to the roles that it is for.
    pub(crate) fn receive(&self, from: NodeId, message: Message) {
        let waiting = self.unwritten.get() + self.unapplied.get();
        if self.is_contested.get() || (from != self.node && !takes_in(&message, waiting)) {
            return;
        }
        if message.feature_version() > RULES {
            // No master proposes what a member does not know: it lies, or this node is too old.
            if self.unknown.borrow_mut().lasts(clock::now()) {
                let reason = outdated(message.feature_version(), RULES);
                tracing::error!(%from, "nothing of it is taken: {reason}");
            }
            return;
        }
        route_message(from, message, |role, input| self.deliver(role, input));
    }

    /// Lets the host act, and carries out what it returned.
    pub(crate) fn with_host<T>(
        &self,
        act: impl FnOnce(&mut Host, Instant, &mut Vec<Effect>) -> T,
    ) -> T {
        let mut effects = self.effects.take();
        let outcome = act(&mut self.host.borrow_mut(), clock::now(), &mut effects);
        effects.drain(..).for_each(|effect| self.carry_out_effect(effect));
        self.effects.replace(effects);
        outcome
    }

    /// Stops the node.
    pub(crate) fn fail(&self, fatal: Fatal) {
        if matches!(fatal, Fatal::Contested(_)) {
            self.is_contested.set(true);
        }
        let _ = self.outlets.fatal.send(fatal);
    }

    /// Carries out what a role returned, in order.
    pub(crate) fn carry_out(self: &Rc<Self>, outputs: &mut Vec<Output>) {
        for output in outputs.drain(..) {
            self.carry_out_one(output);
        }
        if !self.records.borrow().is_empty() {
            self.log.append(self.records.take(), self.votes.take());
            self.has_woken_log.set(true);
        }
    }

    /// Carries out what the replica returned. Behind a batch that is still being applied it waits:
    /// all that the replica says rests on what is applied.
    pub(crate) fn carry_out_in_turn(self: &Rc<Self>, outputs: &mut Vec<Output>) {
        for output in outputs.drain(..) {
            if self.is_applying.get() {
                self.unapplied.update(|bytes| bytes + output.unapplied_bytes());
                self.behind.borrow_mut().push_back(output);
            } else {
                self.carry_out_one(output);
            }
        }
    }

    /// Goes on behind a batch that was applied beside the roles.
    pub(crate) fn applied(self: &Rc<Self>, work: Work) {
        self.with_host(|host, now, out| host.handle_applied(now, work, out));
        self.is_applying.set(false);
        self.leader.push(LeaderItem::Applying(false));
        let next = || self.behind.borrow_mut().pop_front();
        while !self.is_applying.get()
            && let Some(output) = next()
        {
            self.unapplied.update(|bytes| bytes - output.unapplied_bytes());
            self.carry_out_one(output);
        }
    }

    /// Carries out what waited for the next `records` records, which are durable now.
    pub(crate) fn synced(self: &Rc<Self>, records: u64) {
        let mut released = Vec::new();
        let (mut entries, mut memory) = (0, Durable::NONE);
        let mut left = records;
        {
            let mut waiting = self.waiting.borrow_mut();
            while let Some(front) = waiting.front() {
                if front.is_record && left == 0 {
                    break;
                }
                left -= u64::from(front.is_record);
                self.unwritten.set(self.unwritten.get() - front.bytes);
                entries += 1;
                memory = front.memory;
                released.extend(waiting.pop_front().into_iter().flat_map(|front| front.then));
            }
        }
        self.has_woken_log.set(false);
        assert!(left == 0, "P1: more records were synced than written");
        self.starts.note_durable(&memory);
        self.acceptor.push(AcceptorItem::Synced(entries));
        self.carry_out(&mut released);
    }

    /// The highest ballot that this node's acceptor ever wrote down.
    pub(crate) const fn ballot(&self) -> Ballot {
        self.ballot.get()
    }

    /// Closes the log: nothing that this node says after this is true.
    pub(crate) async fn close_log(&self) {
        self.log.close().await;
    }

    /// Lets all role tasks end.
    pub(crate) fn close(&self) {
        self.acceptor.close();
        self.leader.close();
        self.replica.close();
        self.scouts.borrow().values().for_each(|mailbox| mailbox.close());
        self.commanders.borrow().values().for_each(|mailbox| mailbox.close());
    }

    fn carry_out_one(self: &Rc<Self>, output: Output) {
        if output.unapplied_bytes() >= YIELDING_BYTES && self.has_woken_log.take() {
            // The thread of the log may have been woken for this very processor. Once it has asked
            // the disk, the batch is applied while it waits.
            std::thread::yield_now();
        }
        match output {
            Output::Send { to, message } if to == self.node => self.receive(to, message),
            Output::Send { to, message } => self.send(to, message),
            Output::Broadcast { to, message } => self.broadcast(&to, message),
            Output::Persist { record, then } => self.persist(record, then),
            Output::Tell(tell) => self.deliver(addressee(&tell), Input::Tell(tell)),
            Output::SpawnScout(scout) => self.spawn_scout(scout),
            Output::SpawnCommander(commander) => self.spawn_commander(commander),
            Output::RetireScout(ballot) => {
                let mailbox = self.scouts.borrow_mut().remove(&ballot);
                mailbox.inspect(|mailbox| mailbox.close());
            }
            Output::RetireCommander(ballot, slot) => {
                let mailbox = self.commanders.borrow_mut().remove(&(ballot, slot));
                mailbox.inspect(|mailbox| mailbox.close());
            }
            Output::Notify(notice) => {
                if let Notice::Clocks { log, wall_micros, .. } = notice {
                    let are_noted = self.starts.note_clocks(log, wall_micros);
                    self.leader.push(LeaderItem::ClocksNoted(are_noted));
                }
                let began = matches!(notice, Notice::Apply { .. }).then(clock::now);
                self.with_host(|host, now, out| host.handle_notice(now, notice, out));
                if let Some(began) = began {
                    let now = clock::now();
                    self.host.borrow_mut().note_pace(now, now.since(began));
                }
            }
        }
    }

    pub(crate) fn carry_out_effect(&self, effect: Effect) {
        match effect {
            Effect::Answer { worker, answer } => self.outlets.queues[worker].push(answer),
            Effect::Submit { ticket, commands, deadline } => {
                self.replica.push(ReplicaItem::Submit { ticket, commands, deadline });
            }
            Effect::Read { ticket, deadline } => {
                self.replica.push(ReplicaItem::Read { ticket, deadline });
            }
            Effect::Apply(work) => {
                self.is_applying.set(true);
                self.leader.push(LeaderItem::Applying(true));
                if self.outlets.works.send(work).is_err() {
                    tracing::error!("the applying thread is gone");
                }
            }
            Effect::Expiry(deadline) => self.leader.push(LeaderItem::Deadline(deadline)),
            Effect::Listeners(nodes) => self.leader.push(LeaderItem::Listeners(nodes)),
            Effect::Fault(fault) => self.acceptor.push(AcceptorItem::Fault(fault)),
            Effect::Digest(slot, digest) => self.leader.push(LeaderItem::Digest(slot, digest)),
            Effect::Shortage(shortage) => self.leader.push(LeaderItem::Shortage(shortage)),
            Effect::Snapshot(job) => {
                if !self.outlets.snapshots.order(job) {
                    tracing::error!("the snapshot thread is gone");
                }
            }
            Effect::Stored(slot) => self.replica.push(ReplicaItem::Snapshot(slot)),
            Effect::Truncate(slot) => {
                self.log.truncate(slot);
                self.replica.push(ReplicaItem::LogStart(slot));
            }
            Effect::Written(slot, end) => self.replica.push(ReplicaItem::Written(slot, end)),
            Effect::LogRead { to, from, batches } => {
                self.replica.push(ReplicaItem::LogRead { to, from, batches });
            }
            Effect::Installed { slot, log_time } => {
                self.starts.note_snapshot(slot);
                self.replica.push(ReplicaItem::Installed { slot, log_time });
            }
            Effect::Refused => self.replica.push(ReplicaItem::Refused),
            Effect::SendChunk { to, chunk } => self.transport.chunks().send(to, chunk),
            Effect::Change { ticket, request, dry_run } => {
                let is_move = matches!(request.change, Change::Readdress { .. });
                self.leader.push(match is_move {
                    true => LeaderItem::Readdress { ticket, request, dry_run },
                    false => LeaderItem::Change { ticket, request, dry_run },
                });
            }
            Effect::FinishUpgrade => self.leader.push(LeaderItem::FinishUpgrade),
            Effect::Transfer(to) => self.leader.push(LeaderItem::Leave(to)),
            Effect::Join { address, observer } => {
                let _ = self.outlets.joins.send((address, observer));
            }
            Effect::Joined(question, reply) => {
                if let Some(waiting) = self.newcomers.borrow_mut().remove(&question) {
                    // Who does not wait any more asks again.
                    let _ = waiting.send(reply);
                }
            }
            Effect::Reset(below) => self.fail(Fatal::Reset(below)),
            Effect::Recompute => self.fail(Fatal::Recompute),
            Effect::Members(membership) => self.transport.enter(&membership, &self.addresses),
            Effect::Retired(membership) => self.retire(membership),
            Effect::Fatal(fatal) => self.fail(fatal),
            Effect::HandedOver => {
                let _ = self.outlets.handed_over.send(());
            }
        }
    }

    fn send(self: &Rc<Self>, to: NodeId, message: Message) {
        let Some(delay) = vote_delay(&message, self.unapplied.get()) else {
            return self.transport.send(to, &message);
        };
        let router = Rc::clone(self);
        tokio::task::spawn_local(async move {
            tokio::time::sleep(Duration::from_nanos(delay.nanos())).await;
            router.transport.send(to, &message);
        });
    }

    fn broadcast(self: &Rc<Self>, to: &[NodeId], message: Message) {
        self.transport.send_to_many(to, &message);
        if to.contains(&self.node) {
            self.receive(self.node, message);
        }
    }

    fn persist(self: &Rc<Self>, record: Option<Record>, mut then: Vec<Output>) {
        let is_record = record.is_some();
        let bytes = record.as_ref().map_or(0, Record::content_bytes);
        if let Some(record) = record {
            if let Record::Promise { ballot } | Record::Accept(PValue { ballot, .. }) = &record {
                self.ballot.set(self.ballot.get().max(*ballot));
            }
            let mut memory = self.written.get();
            memory.note(&record);
            self.written.set(memory);
            self.records.borrow_mut().push(record);
            then.retain(|output| !self.leaves_with_record(output, memory));
        } else if self.waiting.borrow().is_empty() {
            self.acceptor.push(AcceptorItem::Synced(1));
            then.into_iter().for_each(|output| self.carry_out_one(output));
            return;
        }
        let memory = self.written.get();
        self.unwritten.set(self.unwritten.get() + bytes);
        self.waiting.borrow_mut().push_back(Waiting { is_record, bytes, memory, then });
    }

    /// Has the thread of the log send `output`, if that is a vote which a peer waits for.
    fn leaves_with_record(&self, output: &Output, memory: Durable) -> bool {
        let Output::Send { to, message: vote @ Message::P2b(_) } = output else { return false };
        let is_urgent = *to != self.node && vote_delay(vote, self.unapplied.get()).is_none();
        if is_urgent {
            self.transport.prepare(&mut self.votes.borrow_mut(), *to, vote, memory);
        }
        is_urgent
    }

    fn deliver(&self, role: RoleName, input: Input) {
        match role {
            RoleName::Acceptor => self.acceptor.push(AcceptorItem::Input(input)),
            RoleName::Leader => self.leader.push(LeaderItem::Input(input)),
            RoleName::Replica => self.replica.push(ReplicaItem::Input(input)),
            RoleName::Scout(ballot) => {
                if let (Some(mailbox), Input::Peer { from, message: Message::P1b(p1b) }) =
                    (self.scouts.borrow().get(&ballot), input)
                {
                    mailbox.push((from, p1b));
                }
            }
            RoleName::Commander(ballot, slot) => {
                let commanders = self.commanders.borrow();
                match (commanders.get(&(ballot, slot)), input) {
                    (Some(mailbox), Input::Peer { from, message: Message::P2b(p2b) }) => {
                        mailbox.push((from, p2b));
                    }
                    (_, input) => self.leader.push(LeaderItem::Input(input)),
                }
            }
        }
    }

    fn spawn_scout(self: &Rc<Self>, scout: Scout) {
        let mailbox = Rc::new(Mailbox::default());
        self.scouts.borrow_mut().insert(scout.ballot(), Rc::clone(&mailbox));
        tokio::task::spawn_local(roles::run_scout(scout, mailbox, Rc::clone(self)));
    }

    fn spawn_commander(self: &Rc<Self>, commander: Commander) {
        let mailbox = Rc::new(Mailbox::default());
        let name = (commander.ballot(), commander.slot());
        self.commanders.borrow_mut().insert(name, Rc::clone(&mailbox));
        tokio::task::spawn_local(roles::run_commander(commander, mailbox, Rc::clone(self)));
    }
}
