//! A cluster of one node with one client, on one thread, with a clock of its own.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_node::api::worker::{Answer, ConnectionId};
use warlock_node::client::limits::Limits;
use warlock_node::client::{Connection, Front, Identity, ProcessFacts, Surroundings, Turn};
use warlock_node::{
    Effect, Fatal, Host, HostOptions, LogUse, Machine, Overview, PeerFacts, Recovery,
    RecoveryOptions, Shared, SnapshotJob, SnapshotWorker, TICK, Work,
};
use warlock_paxos::{
    Acceptor, Ballot, ChangeRequest, Fault, FeatureVersion, Incarnation, Instant, Leader, LogTime,
    Membership, Node, NodeEffect, NodeId, NodeState, Notice, Record, Replica, Span, Timing, View,
};
use warlock_resp::RequestSpans;
use warlock_wal::{FaultyDisk, Secret, Wal, WalError};

/// Inputs after which a test gives up.
const STEPS_MAX: u32 = 100_000;

/// Times that the log may find no room.
const WAITS_MAX: u32 = 600;

const NODE: NodeId = NodeId::new(1);

const SEGMENT_BYTES: u64 = 1024 * 1024;

#[derive(Clone, Debug)]
struct Clock(Arc<AtomicU64>);

impl Surroundings for Clock {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.load(Ordering::Relaxed))
    }

    fn wall(&self) -> LogTime {
        LogTime::from_micros(self.now().nanos() / 1000)
    }

    fn process(&self) -> ProcessFacts {
        ProcessFacts::default()
    }
}

/// A running node and its client.
pub(crate) struct Rig {
    pub(crate) disk: FaultyDisk,
    pub(crate) incarnation: Incarnation,
    pub(crate) snapshots: u64,
    /// Snapshots that were begun.
    pub(crate) snapshots_begun: u64,
    /// How long a batch takes that is applied beside the roles.
    pub(crate) work_takes: Span,
    /// Why the node has to end.
    pub(crate) fatal: Option<Fatal>,
    clock: Clock,
    wal: Wal<FaultyDisk>,
    desk: SnapshotWorker<FaultyDisk>,
    node: Node,
    host: Host,
    ballot: Ballot,
    turn: Turn,
    connection: Connection,
    spans: RequestSpans,
}

impl Rig {
    /// Starts a node on `disk`; a new directory is made of this seed.
    pub(crate) fn start(disk: FaultyDisk, number: u8, snapshot_after_bytes: u64) -> Self {
        Self::start_with(disk, &options(number), snapshot_after_bytes)
    }

    /// Starts a node with these options.
    pub(crate) fn start_with(
        disk: FaultyDisk,
        options: &RecoveryOptions<'_>,
        snapshot_after_bytes: u64,
    ) -> Self {
        let recovery = Recovery::run(disk.clone(), options).expect("the disk can be read");
        let clock = Clock(Arc::new(AtomicU64::new(1_000_000_000)));
        let now = clock.now();
        let timing =
            Timing::new(Span::from_millis(500), Span::from_millis(100), 50).expect("they fit");
        let Recovery { incarnation, log_start, fallback, kept, .. } = recovery;
        let membership = alone(incarnation);
        let overview = || overview(timing, &membership);
        let Recovery { wal, snapshots, applier, reader, roles, log_time, .. } = recovery;
        let (applied, ballot) = (roles.leader.applied, roles.leader.ballot);
        let shared = Arc::new(Shared::new(reader, overview().status(now, applied)));
        let host = Host::new(
            HostOptions {
                node: NODE,
                support: warlock_paxos::Support {
                    newest: options.feature_version,
                    is_manual: false,
                },
                request_timeout: Span::from_millis(10_000),
                long_command: 300,
                long_batch: usize::MAX,
                memory_max: u64::MAX,
                snapshot_after_bytes,
                log_reserve_bytes: 2 * SEGMENT_BYTES,
                log_start,
                fallback,
                kept,
                incarnation,
                overview: overview(),
            },
            Arc::clone(&shared),
            Machine::new(applier, log_time, 1),
            applied,
            roles.log_bytes(),
        );
        let acceptor = Acceptor::new(NODE, membership.clone(), timing, roles.acceptor, now);
        let leader = Leader::new(NODE, membership.clone(), timing, roles.leader, now);
        let mut replica = Replica::new(NODE, timing, roles.replica);
        replica.note_log_start(log_start);
        let node = Node::new(NODE, NodeState { acceptor, leader, replica }, now);
        let front = front(clock.clone());
        let mut turn = Turn::new(0, Arc::clone(&front), shared);
        turn.begin();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let client = front.enter(address, address, 3, now);
        let connection = Connection::new(ConnectionId(1), client, &turn);
        let (desk, spans) = (SnapshotWorker::new(snapshots), RequestSpans::default());
        let mut rig = Self {
            disk,
            incarnation,
            snapshots: 0,
            snapshots_begun: 0,
            work_takes: Span::default(),
            fatal: None,
            clock,
            wal,
            desk,
            node,
            host,
            ballot,
            turn,
            connection,
            spans,
        };
        rig.settle();
        rig.host.handle_recovered(now);
        rig
    }

    /// Sends `bytes` and lets time pass until as many bytes of replies are there as `expected` has.
    pub(crate) fn expect(&mut self, bytes: &str, expected: &str) {
        assert_eq!(self.replies_of(bytes, expected.len()), expected, "after {bytes:?}");
    }

    /// Sends a command, and lets time pass until there is a reply.
    pub(crate) fn replies(&mut self, bytes: &str) -> String {
        self.replies_of(bytes, 1)
    }

    fn replies_of(&mut self, bytes: &str, length: usize) -> String {
        self.turn.begin();
        self.connection.receive(bytes.as_bytes(), &mut self.spans, &mut self.turn);
        self.ask();
        let mut replies = Vec::new();
        for step in 0..STEPS_MAX {
            self.settle();
            self.connection.flush(&mut replies, &mut self.turn).expect("a vector takes all");
            if replies.len() >= length {
                break;
            }
            self.sleep();
            // What waits for a master is refused from time to time.
            if step == STEPS_MAX / 2 {
                self.tick();
            }
        }
        String::from_utf8(replies).expect("replies are text")
    }

    /// The leader says what is wrong with this node.
    pub(crate) fn find_fault(&mut self, fault: Option<Fault>) {
        let now = self.clock.now();
        let fault = fault.map(|fault| (fault, now));
        self.host.handle_notice(now, Notice::Fault { node: NODE, fault }, &mut Vec::new());
    }

    /// What the host does from time to time, a second later.
    pub(crate) fn tick_later(&mut self) {
        self.clock.0.fetch_add(1_000_000_000, Ordering::Relaxed);
        self.tick();
    }

    /// A batch that was applied among the roles has taken so long.
    pub(crate) fn note_pace(&mut self, took: Span) {
        self.host.note_pace(self.clock.now(), took);
    }

    /// The log finds no room on the disk.
    pub(crate) fn log_waits(&mut self) {
        let mut out = Vec::new();
        self.host.handle_full(self.clock.now(), &mut out);
        self.carry_out(out);
    }

    /// What the host does from time to time.
    pub(crate) fn tick(&mut self) {
        self.keep_house();
        self.settle();
    }

    fn keep_house(&mut self) {
        let log = LogUse { written: self.wal.stats().bytes_written, held: self.wal.bytes() };
        let mut out = Vec::new();
        self.host.handle_tick(self.clock.now(), log, self.ballot, &mut out);
        self.carry_out(out);
    }

    /// Lets time pass until a role wants to act.
    fn sleep(&mut self) {
        let at = self.node.next_timeout().expect("a leader always has a timer");
        self.clock.0.fetch_max(at.nanos(), Ordering::Relaxed);
        self.node.handle_timeout(self.clock.now(), self.clock.wall());
    }

    /// Does everything that needs no time to pass.
    fn settle(&mut self) {
        loop {
            let now = self.clock.now();
            let effects = self.node.take_effects();
            if effects.is_empty() && !self.node.deliver(now, 0) {
                return;
            }
            for effect in effects {
                match effect {
                    NodeEffect::Send { to, .. } => panic!("there is no {to}"),
                    NodeEffect::Persist { record, then } => {
                        self.persist(record);
                        self.node.persisted(now, then);
                    }
                    NodeEffect::Notify(notice) => {
                        let mut out = Vec::new();
                        self.host.handle_notice(now, notice, &mut out);
                        self.carry_out(out);
                    }
                }
            }
        }
    }

    fn persist(&mut self, record: Option<Record>) {
        if let Some(record) = record {
            if let Record::Promise { ballot } = record {
                self.ballot = self.ballot.max(ballot);
            }
            self.wal.append(&record);
            let mut waits = 0..WAITS_MAX;
            while let Err(error) = self.wal.sync() {
                assert!(matches!(error, WalError::Full(_)), "{error}");
                assert!(waits.next().is_some(), "the log waits for good: {error}");
                self.log_waits();
                self.clock.0.fetch_add(TICK.nanos(), Ordering::Relaxed);
                self.keep_house();
            }
        }
    }

    fn change(&mut self, ticket: u64, request: &ChangeRequest, dry_run: bool) {
        let now = self.clock.now();
        let mut judged = None;
        self.node.with_leader(now, |leader, out| match dry_run {
            true => judged = Some(leader.judge(now, request)),
            false => leader.handle_change(now, ticket, request, out),
        });
        if let Some(judged) = judged {
            let mut out = Vec::new();
            self.host.handle_judged(now, ticket, judged, &mut out);
            self.carry_out(out);
        }
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        let now = self.clock.now();
        for effect in effects {
            match effect {
                Effect::Answer { answer, .. } => self.answer(answer),
                Effect::Submit { ticket, commands, deadline } => {
                    self.node.with_replica(|replica, out| {
                        replica.handle_submit(now, ticket, commands, deadline, out);
                    });
                }
                Effect::Read { ticket, deadline } => {
                    self.node.with_replica(|replica, out| {
                        replica.handle_read(now, ticket, deadline, out);
                    });
                }
                Effect::Apply(mut work) => {
                    work.run();
                    self.finish(*work);
                }
                Effect::Expiry(at) => {
                    self.node.with_leader(now, |leader, _| leader.note_deadline(at));
                }
                Effect::Listeners(nodes) => self.node.leader.note_listeners(nodes),
                Effect::Fault(fault) => self.node.acceptor.note_fault(fault),
                Effect::Digest(slot, digest) => {
                    self.node.with_leader(now, |leader, _| leader.note_digest(slot, digest));
                }
                Effect::Shortage(shortage) => {
                    self.node.with_leader(now, |leader, _| leader.note_shortage(shortage));
                }
                Effect::Snapshot(job) => {
                    self.snapshots_begun += u64::from(matches!(job, SnapshotJob::Take { .. }));
                    self.desk.give(job);
                    while !self.desk.is_idle() {
                        let Some(event) = self.desk.step() else { continue };
                        let mut out = Vec::new();
                        self.host.handle_snapshot_event(now, event, &mut out);
                        self.carry_out(out);
                    }
                }
                Effect::Stored(slot) => {
                    self.snapshots += 1;
                    self.node.with_replica(|replica, _| replica.note_snapshot(slot));
                }
                Effect::Truncate(slot) => {
                    self.wal.truncate_below(slot).expect("the disk works");
                    self.node.with_replica(|replica, _| replica.note_log_start(slot));
                }
                Effect::Installed { .. }
                | Effect::Refused
                | Effect::Written(..)
                | Effect::LogRead { .. }
                | Effect::SendChunk { .. } => panic!("there is no other node: {effect:?}"),
                Effect::Change { ticket, request, dry_run } => {
                    self.change(ticket, &request, dry_run);
                }
                Effect::Members(_) => {}
                Effect::Fatal(fatal) => self.fatal = Some(fatal),
                Effect::Transfer(_)
                | Effect::FinishUpgrade
                | Effect::Join { .. }
                | Effect::Reset(_)
                | Effect::Recompute
                | Effect::Joined(..)
                | Effect::Retired(_)
                | Effect::HandedOver => panic!("nobody asked for {effect:?}"),
            }
        }
    }

    /// A long batch is applied.
    fn finish(&mut self, work: Work) {
        self.clock.0.fetch_add(self.work_takes.nanos(), Ordering::Relaxed);
        self.keep_house();
        let mut out = Vec::new();
        self.host.handle_applied(self.clock.now(), work, &mut out);
        self.carry_out(out);
    }

    fn answer(&mut self, answer: Answer) {
        let Self { connection, turn, .. } = self;
        turn.take_answer(answer, connection);
        connection.advance(turn);
        self.ask();
    }

    /// Ends the turn of the worker.
    fn ask(&mut self) {
        let connection = &mut self.connection;
        self.turn.finish(|_, ticket| connection.cover(ticket));
        let asks: Vec<_> = self.turn.take_asks().collect();
        for ask in asks {
            let mut out = Vec::new();
            self.host.handle_ask(self.clock.now(), ask, &mut out);
            self.carry_out(out);
        }
    }
}

/// What a new directory is made of.
pub(crate) fn seed(number: u8) -> Secret {
    Secret::new([number; Secret::LENGTH])
}

/// How the node recovers; a new directory is made of this seed.
pub(crate) fn options(number: u8) -> RecoveryOptions<'static> {
    RecoveryOptions {
        cluster: "test",
        node: NODE,
        segment_bytes: SEGMENT_BYTES,
        shards: 16,
        backend: warlock_store::Backend::Memory,
        former: None,
        seed: seed(number),
        entropy: 1,
        grant: Timing::DEFAULT.grant(),
        feature_version: FeatureVersion::new(2),
        boot: 0,
        syncs: true,
        crew: |work| work(),
    }
}

fn alone(incarnation: Incarnation) -> Membership {
    let founder = (NODE, "n1:7379".to_owned(), incarnation);
    Membership::founded(View::new(1), [founder]).expect("one voter")
}

fn overview(timing: Timing, membership: &Membership) -> Overview {
    let own = PeerFacts::default();
    let members = BTreeMap::from([(NODE, "n1:7379".to_owned())]);
    Overview::new(NODE, "test".to_owned(), membership, members, own, timing.patience())
}

fn front(clock: Clock) -> Arc<Front> {
    let identity = Identity {
        cluster: "test".to_owned(),
        node: NODE.number(),
        version: "0.0.1".to_owned(),
        data_dir: PathBuf::from("/var/lib/warlock"),
        settings_file: None,
        run_id: "0".repeat(40),
        started: clock.now(),
        pose: warlock_node::client::Pose::Own,
    };
    Arc::new(Front::new(Limits::DEFAULT, identity, 6379, 1, Box::new(clock)))
}
