//! Connects the role tasks with each other, the peers and the log, and does the I/O of the
//! [assembled node](warlock_node::assembly). For the roles it is the task-based counterpart of
//! `warlock_paxos::Node`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use warlock_node::api::worker::{Answer, WorkerRequest};
use warlock_node::apply::backlog::vote_delay;
use warlock_node::assembly::{self, Embedder, Screening};
use warlock_node::{
    Control, Effect, Fatal, Host, JoinReply, JoinRequest, LogThrottle, SnapshotJob, StartRegister,
    ToAcceptor, ToLeader, ToReplica, Work, outdated,
};
use warlock_paxos::{
    Ballot, Change, Durable, FeatureVersion, Input, Instant, Message, NodeId, Notice, Output, P1b,
    PValue, Record, RoleName, Slot, SnapshotChunk, Span, Tell, View, addressee, route_message,
};
use warlock_settings::Settings;
use warlock_wal::ClusterKey;

use super::applying::ApplyThread;
use super::disk::{LogHandle, SnapshotHandle};
use super::items::{AcceptorItem, CommanderItem, LeaderItem, ReplicaItem};
use super::log_writer::LogWriter;
use super::mailbox::{Mailbox, Mailboxes};
use super::members::{PendingJoins, Retirement};
use super::roles;
use crate::peer::{BootBook, Transport, Votes};
use crate::process::clock;
use crate::resp::{AnswerQueue, Waiters};

const SUPPORTED: FeatureVersion = FeatureVersion::new(warlock_store::FEATURE_VERSION);

/// A batch of this size takes longer to apply than a sync takes to start.
const YIELDING_BYTES: usize = 1024;

/// The channels to the workers, the snapshot threads and the node's lifecycle.
pub struct Outlets {
    /// One for each worker.
    pub queues: Vec<Arc<AnswerQueue>>,
    pub waiters: Arc<Waiters>,
    pub snapshots: SnapshotHandle,
    pub fatal: UnboundedSender<Fatal>,
    pub handed_over: UnboundedSender<()>,
    /// The address of a cluster that an operator wants this node to join, and whether as observer.
    pub joins: UnboundedSender<(String, bool)>,
}

/// The state that the tasks of the core thread share.
pub struct Router {
    pub transport: Transport,
    pub boots: Arc<BootBook>,
    pub(super) node: NodeId,
    pub(super) acceptor: Mailbox<AcceptorItem>,
    pub(super) leader: Mailbox<LeaderItem>,
    pub(super) replica: Mailbox<ReplicaItem>,
    /// The grants that are to be recorded in the identity file.
    pub(super) grants: Mailbox<Span>,
    scouts: Mailboxes<Ballot, (NodeId, P1b)>,
    pub(super) commanders: Mailbox<CommanderItem>,
    log: RefCell<LogWriter>,
    applying: RefCell<ApplyThread>,
    host: RefCell<Host>,
    /// Empty between calls of the host; kept to reuse its allocation.
    effects: RefCell<Vec<Effect>>,
    outlets: Outlets,
    joins: RefCell<PendingJoins>,
    retirement: RefCell<Option<Retirement>>,
    /// Limits the log lines about messages of a newer feature version.
    too_new: RefCell<LogThrottle>,
    /// Another cluster has the same state: nothing more may be decided while this node stops.
    is_contested: Cell<bool>,
    /// The peer addresses in the settings, and those to which members have moved.
    addresses: RefCell<BTreeMap<NodeId, String>>,
}

impl Router {
    /// A router for a node whose log holds promises up to `ballot`.
    pub fn new(
        settings: &Settings,
        host: Host,
        transport: Transport,
        boots: Arc<BootBook>,
        log: LogHandle,
        ballot: Ballot,
        applying: ApplyThread,
        outlets: Outlets,
    ) -> Self {
        Self {
            transport,
            boots,
            node: settings.node_id,
            acceptor: Mailbox::default(),
            leader: Mailbox::default(),
            replica: Mailbox::default(),
            grants: Mailbox::default(),
            scouts: Mailboxes::default(),
            commanders: Mailbox::default(),
            log: RefCell::new(LogWriter::new(log, ballot)),
            applying: RefCell::new(applying),
            host: RefCell::new(host),
            effects: RefCell::default(),
            outlets,
            joins: RefCell::default(),
            retirement: RefCell::default(),
            too_new: RefCell::default(),
            is_contested: Cell::new(false),
            addresses: RefCell::new(settings.cluster.initial_members.clone()),
        }
    }

    /// Takes the key of the cluster that this node has entered.
    pub fn set_key(&self, key: ClusterKey) {
        self.host.borrow().note_cluster(key.id);
        self.transport.set_key(key);
    }

    /// Dials a member at its new address too. Without it there may be no majority to record that.
    pub(super) fn note_move(&self, node: NodeId, address: String) {
        self.addresses.borrow_mut().insert(node, address);
        self.transport.enter(&self.transport.membership(), &self.addresses.borrow());
    }

    /// Calls the host, and carries out its effects.
    pub fn with_host<T>(&self, act: impl FnOnce(&mut Host, Instant, &mut Vec<Effect>) -> T) -> T {
        let mut effects = self.effects.take();
        let outcome = act(&mut self.host.borrow_mut(), clock::now(), &mut effects);
        effects.drain(..).for_each(|effect| assembly::route_effect(&mut &*self, effect));
        self.effects.replace(effects);
        outcome
    }

    /// Passes the request of a worker to the host.
    pub(super) fn handle_ask(&self, request: WorkerRequest) {
        if let WorkerRequest::Cancel(connection) = &request {
            self.outlets.waiters.remove(*connection);
        } else if matches!(request, WorkerRequest::Write(_)) {
            self.cancel_departed();
        }
        self.with_host(|host, now, out| host.handle_ask(now, request, out));
    }

    /// Cancels the blocked clients that have hung up, ahead of all that this node proposes later.
    #[inline]
    fn cancel_departed(&self) {
        if self.outlets.waiters.is_empty() {
            return;
        }
        for request in self.outlets.waiters.take_departed().into_iter().map(WorkerRequest::Cancel) {
            self.with_host(|host, now, out| host.handle_ask(now, request, out));
        }
    }

    /// Delivers a message to the roles that it is for.
    pub fn receive(&self, from: NodeId, message: Message) {
        if self.is_contested.get() {
            return;
        }
        let backlog = match from == self.node {
            true => 0,
            false => self.log.borrow().unwritten_bytes() + self.unapplied_bytes(),
        };
        match assembly::screen_message(&message, SUPPORTED, backlog) {
            Screening::Deliver => {
                route_message(from, message, |role, input| self.deliver(role, input));
            }
            // No master proposes what a member does not support: it lies, or this node is too old.
            Screening::TooNew if self.too_new.borrow_mut().lasts(clock::now()) => {
                let reason = outdated(message.feature_version(), SUPPORTED);
                tracing::error!(%from, "dropping a message from a peer: {reason}");
            }
            Screening::TooNew | Screening::Overloaded => {}
        }
    }

    /// Stops the node.
    pub fn fail(&self, fatal: Fatal) {
        if matches!(fatal, Fatal::Contested(_)) {
            self.is_contested.set(true);
        }
        let _ = self.outlets.fatal.send(fatal);
    }

    pub fn close(&self) {
        self.acceptor.close();
        self.leader.close();
        self.replica.close();
        self.grants.close();
        self.scouts.close_all();
        self.commanders.close();
    }

    /// Closes the log. The node must promise nothing afterwards.
    pub async fn close_log(&self) {
        let thread = self.log.borrow().thread().clone();
        thread.close().await;
    }

    /// Records the view that a peer reports, which may allow a removed node to exit. `None` is
    /// some view that lacks this node.
    pub(super) fn note_view(&self, node: NodeId, view: Option<View>) {
        let mut retirement = self.retirement.borrow_mut();
        if let Some(membership) = retirement.as_mut().and_then(|it| it.note_view(node, view)) {
            tracing::warn!(
                %membership,
                "this node was removed from the cluster and is exiting. To rejoin, start it with \
                 an empty data directory and --join"
            );
            self.fail(Fatal::Retired);
        }
    }

    /// Asks the host whether a node may join.
    pub(super) fn handle_join(&self, request: JoinRequest, reply: oneshot::Sender<JoinReply>) {
        let ticket = self.joins.borrow_mut().insert(reply);
        self.with_host(|host, now, out| host.handle_join(now, ticket, request, out));
    }

    /// Continues after the applying thread has finished a batch.
    pub(super) fn handle_applied(self: &Rc<Self>, work: Work) {
        assembly::handle_applied(&mut &**self, work);
        self.applying.borrow_mut().finish();
        let release = || self.applying.borrow_mut().release();
        while let Some(output) = release() {
            self.carry_out_one(output);
        }
    }

    /// Carries out what waited for the records that have become durable, if any have. Returns how
    /// many `Persist` outputs that completes, which the acceptor must be told.
    pub(super) fn release_synced(self: &Rc<Self>) -> Option<u64> {
        let mut released = self.log.borrow_mut().take_synced()?;
        self.boots.note_durable(&released.durable);
        self.carry_out(&mut released.outputs);
        Some(released.entries)
    }

    /// Carries out the outputs of a role other than the replica, in order.
    pub(super) fn carry_out(self: &Rc<Self>, outputs: &mut Vec<Output>) {
        outputs.drain(..).for_each(|output| self.carry_out_one(output));
    }

    /// Starts one sync for all records that the acceptor has made since the last call.
    pub(super) fn flush_log(&self) {
        self.log.borrow_mut().flush();
    }

    /// Carries out the outputs of the replica, which wait while a batch is being applied.
    pub(super) fn carry_out_in_turn(self: &Rc<Self>, outputs: &mut Vec<Output>) {
        for output in outputs.drain(..) {
            if self.applying.borrow().holds_back(&output) {
                self.applying.borrow_mut().hold(output);
            } else {
                self.carry_out_one(output);
            }
        }
    }

    /// The highest ballot that this node's acceptor has given to the log.
    pub(super) fn ballot(&self) -> Ballot {
        self.log.borrow().ballot()
    }

    pub(super) fn unapplied_bytes(&self) -> usize {
        self.applying.borrow().unapplied_bytes()
    }

    fn carry_out_one(self: &Rc<Self>, output: Output) {
        if output.unapplied_bytes() >= YIELDING_BYTES {
            // The batch is then applied while the log thread waits for the disk.
            self.log.borrow_mut().yield_to_thread();
        }
        match output {
            Output::Send { to, message } if to == self.node => self.receive(to, message),
            Output::Send { to, message } => self.send(to, message),
            Output::Broadcast { to, message } => {
                self.transport.send_to_many(&to, &message);
                if to.contains(&self.node) {
                    self.receive(self.node, message);
                }
            }
            Output::Persist { record, then } => self.persist(record, then),
            // A master's replica needs these only with the slot's outcome, or the next heartbeat.
            Output::Tell(
                tell @ (Tell::Accepted(PValue { ballot, .. }) | Tell::Watermark { ballot, .. }),
            ) if ballot.node == self.node => {
                self.replica.push_quietly(ReplicaItem::Input(Input::Tell(tell)));
            }
            Output::Tell(tell) => self.deliver(addressee(&tell), Input::Tell(tell)),
            Output::SpawnScout(scout) => {
                let mailbox = self.scouts.open(scout.ballot());
                spawn_local(roles::run_scout(scout, mailbox, Rc::clone(self)));
            }
            Output::SpawnCommander(it) => self.commanders.push(CommanderItem::Start(it)),
            Output::RetireScout(ballot) => self.scouts.close(&ballot),
            Output::RetireCommander(ballot, slot) => {
                self.commanders.push_quietly(CommanderItem::Retire(ballot, slot));
            }
            Output::Notify(notice) => {
                let began = matches!(notice, Notice::Apply { .. }).then(clock::now);
                if began.is_some() {
                    // The batch may offer an element to a client of this node.
                    self.cancel_departed();
                }
                assembly::handle_notice(&mut &**self, notice);
                if let Some(began) = began {
                    let now = clock::now();
                    self.host.borrow_mut().note_pace(now, now.since(began));
                }
            }
        }
    }

    fn send(self: &Rc<Self>, to: NodeId, message: Message) {
        let Some(delay) = vote_delay(&message, self.unapplied_bytes()) else {
            return self.transport.send(to, &message);
        };
        let router = Rc::clone(self);
        spawn_local(async move {
            tokio::time::sleep(Duration::from_nanos(delay.nanos())).await;
            router.transport.send(to, &message);
        });
    }

    fn persist(self: &Rc<Self>, record: Option<Record>, then: Vec<Output>) {
        let ready = self
            .log
            .borrow_mut()
            .persist(record, then, |output, votes, durable| self.take_vote(output, votes, durable));
        if let Some(outputs) = ready {
            self.acceptor.push(AcceptorItem::Synced(1));
            outputs.into_iter().for_each(|output| self.carry_out_one(output));
        }
    }

    /// Leaves `output` to the log thread if it is a vote that a peer waits for.
    fn take_vote(&self, output: &Output, votes: &mut Votes, durable: Durable) -> bool {
        let Output::Send { to, message: vote @ Message::P2b(_) } = output else { return false };
        let is_urgent = *to != self.node && vote_delay(vote, self.unapplied_bytes()).is_none();
        if is_urgent {
            self.transport.prepare(votes, *to, vote, durable);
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
                    (self.scouts.find(&ballot), input)
                {
                    mailbox.push((from, *p1b));
                }
            }
            RoleName::Commander(..) => {
                if let Input::Peer { from, message: Message::P2b(p2b) } = input {
                    self.commanders.push(CommanderItem::Vote(from, p2b));
                }
            }
        }
    }
}

impl Embedder for &Router {
    fn with_host(&mut self, act: impl FnOnce(&mut Host, Instant, &mut Vec<Effect>)) {
        Router::with_host(self, act);
    }

    fn with_starts<T>(&mut self, act: impl FnOnce(&mut StartRegister) -> T) -> Option<T> {
        Some(self.boots.with_register(act))
    }

    fn tell_acceptor(&mut self, request: ToAcceptor) {
        self.acceptor.push(AcceptorItem::Request(request));
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "only one request needs I/O first")]
    fn tell_leader(&mut self, request: ToLeader) {
        match request {
            ToLeader::Change { ticket, request, dry_run }
                if matches!(request.change, Change::Readdress { .. }) =>
            {
                self.leader.push(LeaderItem::Readdress { ticket, request, dry_run });
            }
            request => self.leader.push(LeaderItem::Request(request)),
        }
    }

    fn tell_replica(&mut self, request: ToReplica) {
        self.replica.push(ReplicaItem::Request(request));
    }

    fn answer(&mut self, worker: usize, answer: Answer) {
        self.outlets.queues[worker].push(answer);
    }

    fn apply(&mut self, work: Box<Work>) {
        self.applying.borrow_mut().begin(work);
    }

    fn run_snapshot_job(&mut self, job: SnapshotJob) {
        self.outlets.snapshots.run(job);
    }

    fn truncate_log(&mut self, below: Slot) {
        self.log.borrow().thread().truncate(below);
    }

    fn send_chunk(&mut self, to: NodeId, chunk: SnapshotChunk) {
        self.transport.chunks().send(to, chunk);
    }

    fn send_note(&mut self, to: NodeId, note: &Message) {
        self.transport.send(to, note);
    }

    fn control(&mut self, control: Control) {
        match control {
            Control::Members(membership) => {
                self.transport.enter(&membership, &self.addresses.borrow());
            }
            Control::Retired(membership) => {
                self.transport.enter(&membership, &self.addresses.borrow());
                self.retirement.replace(Some(Retirement::new(membership)));
            }
            Control::Join { address, observer } => _ = self.outlets.joins.send((address, observer)),
            Control::Joined(ticket, reply) => self.joins.borrow_mut().answer(ticket, reply),
            Control::RecordGrant(grant) => self.grants.push(grant),
            Control::HandedOver => _ = self.outlets.handed_over.send(()),
        }
    }

    fn stop(&mut self, fatal: Fatal) {
        self.fail(fatal);
    }
}
