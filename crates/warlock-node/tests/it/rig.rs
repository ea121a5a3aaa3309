//! A cluster of one node with one client, on one thread, with a clock of its own.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_node::api::worker::{Answer, ConnectionId};
use warlock_node::assembly::{self, Embedder};
use warlock_node::client::limits::Limits;
use warlock_node::client::{Connection, Front, Identity, ProcessFacts, Surroundings, Turn};
use warlock_node::{
    Control, Effect, Fatal, Host, HostOptions, LogUse, Machine, Overview, PeerFacts, Recovery,
    RecoveryOptions, Shared, SnapshotJob, SnapshotWorker, StartRegister, TICK, ToAcceptor,
    ToLeader, ToReplica, UndoLimits, Work,
};
use warlock_paxos::{
    Ballot, Fate, Fault, FeatureVersion, Incarnation, Instant, LogTime, Membership, Message, Node,
    NodeEffect, NodeId, Notice, Record, Slot, SnapshotChunk, Span, Timing, View,
};
use warlock_resp::RequestSpans;
use warlock_wal::{FaultyDisk, Replay, Secret, Wal, WalError};

/// Inputs after which a test gives up.
const STEPS_MAX: u32 = 100_000;

/// Times that the log may find no room.
const WAITS_MAX: u32 = 600;

const NODE: NodeId = NodeId::new(1);

const SEGMENT_BYTES: u64 = 1024 * 1024;

pub(crate) const UNDO: UndoLimits =
    UndoLimits { time: Span::from_millis(600_000), bytes_max: SEGMENT_BYTES };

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
    /// How long a batch takes that is applied beside the roles, in whole ticks.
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
        let Recovery { wal, snapshots, applier, reader, roles, replay, log_time, .. } = recovery;
        let (applied, ballot) = (roles.leader.applied, roles.leader.ballot);
        let shared = Arc::new(Shared::new(reader, overview().status(now, applied)));
        let support = warlock_paxos::Support { newest: options.feature_version, is_manual: false };
        let (host, roles) = assembly::assemble(
            HostOptions {
                node: NODE,
                support,
                request_timeout: Span::from_millis(10_000),
                long_command: 300,
                long_batch: usize::MAX,
                memory_max: u64::MAX,
                machine_memory: None,
                snapshot_after_bytes,
                undo: UNDO,
                log_reserve_bytes: 2 * SEGMENT_BYTES,
                log_start,
                fallback,
                kept,
                follows_reset: false,
                incarnation,
                overview: overview(),
            },
            Arc::clone(&shared),
            Machine::new(applier, log_time, 1),
            roles,
            timing,
            now,
        );
        let node = replayed(Node::new(NODE, roles, now), replay, now);
        let front = front(clock.clone());
        let mut turn = Turn::new(0, Arc::clone(&front), shared);
        turn.begin();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let client = front.enter(address, address, 3, now);
        let connection = Connection::new(ConnectionId(1), client, &turn);
        let mut rig = Self {
            disk,
            incarnation,
            snapshots: 0,
            snapshots_begun: 0,
            work_takes: Span::default(),
            fatal: None,
            clock,
            wal,
            desk: SnapshotWorker::new(snapshots),
            node,
            host,
            ballot,
            turn,
            connection,
            spans: RequestSpans::default(),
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

    /// Sends commands, and lets no time pass.
    pub(crate) fn send(&mut self, bytes: &str) {
        self.turn.begin();
        self.connection.receive(bytes.as_bytes(), &mut self.spans, &mut self.turn);
        self.ask();
    }

    fn replies_of(&mut self, bytes: &str, length: usize) -> String {
        self.send(bytes);
        let mut replies = Vec::new();
        for step in 0..STEPS_MAX {
            self.retry_held();
            self.settle();
            self.connection.flush(&mut replies, &mut self.turn).expect("a vector takes all");
            if replies.len() >= length {
                break;
            }
            self.sleep();
            // Only ticks refuse what waits for a master, and time without them counts as a pause.
            if step >= STEPS_MAX / 2 {
                self.tick();
            }
        }
        String::from_utf8(replies).expect("replies are text")
    }

    /// Sends a command whose submission ends with this `fate` before the replica has seen it.
    pub(crate) fn fail(&mut self, bytes: &str, fate: Fate) {
        self.turn.begin();
        self.connection.receive(bytes.as_bytes(), &mut self.spans, &mut self.turn);
        self.turn.finish(|_, _| false);
        let mut effects = Vec::new();
        for ask in self.turn.take_asks() {
            self.host.handle_ask(self.clock.now(), ask, &mut effects);
        }
        let [Effect::Replica(ToReplica::Submit { ticket, .. })] = effects[..] else {
            panic!("not one submission: {effects:?}")
        };
        assembly::handle_notice(self, Notice::Failed { ticket, fate });
    }

    /// Whether the scheduler counts any work for the client.
    pub(crate) fn has_costly_work(&self) -> bool {
        !self.turn.shared.scheduler.is_settled(self.clock.now())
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

    /// Puts the membership on the disk, as the founding of a cluster does.
    pub(crate) fn record_membership(&mut self) {
        self.persist(Some(Record::InForce(alone(self.incarnation).record().clone())));
    }

    /// The log finds no room on the disk.
    pub(crate) fn log_waits(&mut self) {
        self.with_host(|host, now, out| host.handle_full(now, out));
    }

    /// What the host does from time to time.
    pub(crate) fn tick(&mut self) {
        self.keep_house();
        self.settle();
    }

    fn keep_house(&mut self) {
        let log = LogUse { written: self.wal.stats().bytes_written, held: self.wal.bytes() };
        let ballot = self.ballot;
        self.with_host(|host, now, out| host.handle_tick(now, log, ballot, out));
    }

    /// Gives a request that waits for the node another turn.
    fn retry_held(&mut self) {
        if self.turn.retry_at().is_some() {
            self.turn.begin();
            self.turn.retry_held(&mut self.connection);
            self.connection.advance(&mut self.turn);
            self.ask();
        }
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
                    NodeEffect::Notify(notice) => assembly::handle_notice(self, notice),
                }
            }
        }
    }

    fn persist(&mut self, record: Option<Record>) {
        if let Some(record) = record {
            self.ballot = assembly::highest_ballot(self.ballot, &record);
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

    /// Ends the turn of the worker.
    fn ask(&mut self) {
        let connection = &mut self.connection;
        self.turn.finish(|_, ticket| connection.cover(ticket));
        let asks: Vec<_> = self.turn.take_asks().collect();
        for ask in asks {
            self.with_host(|host, now, out| host.handle_ask(now, ask, out));
        }
    }
}

/// All I/O is done at once. The node has no peers.
impl Embedder for Rig {
    fn with_host(&mut self, act: impl FnOnce(&mut Host, Instant, &mut Vec<Effect>)) {
        let mut effects = Vec::new();
        act(&mut self.host, self.clock.now(), &mut effects);
        effects.into_iter().for_each(|effect| assembly::route_effect(self, effect));
    }

    fn with_starts<T>(&mut self, _act: impl FnOnce(&mut StartRegister) -> T) -> Option<T> {
        None
    }

    fn tell_acceptor(&mut self, request: ToAcceptor) {
        request.deliver(&mut self.node.acceptor);
    }

    fn tell_leader(&mut self, request: ToLeader) {
        let (now, mut dry_run) = (self.clock.now(), None);
        self.node.with_leader(now, |leader, out| dry_run = request.deliver(leader, now, out));
        if let Some(dry_run) = dry_run {
            assembly::handle_dry_run(self, dry_run);
        }
    }

    fn tell_replica(&mut self, request: ToReplica) {
        self.snapshots += u64::from(matches!(request, ToReplica::SnapshotStored(_)));
        let now = self.clock.now();
        self.node.with_replica(|replica, out| request.deliver(replica, now, out));
    }

    fn answer(&mut self, _worker: usize, answer: Answer) {
        let Self { connection, turn, .. } = self;
        turn.take_answer(answer, connection);
        connection.advance(turn);
        self.ask();
    }

    fn apply(&mut self, mut work: Box<Work>) {
        work.run();
        // The ticks go on meanwhile. Time without them would count as a pause.
        for _ in 0..self.work_takes.nanos() / TICK.nanos() {
            self.keep_house();
            self.clock.0.fetch_add(TICK.nanos(), Ordering::Relaxed);
        }
        self.keep_house();
        assembly::handle_applied(self, *work);
    }

    fn run_snapshot_job(&mut self, job: SnapshotJob) {
        self.snapshots_begun += u64::from(matches!(job, SnapshotJob::Take { .. }));
        self.desk.give(job);
        while !self.desk.is_idle() {
            let Some(event) = self.desk.step() else { continue };
            self.with_host(|host, now, out| host.handle_snapshot_event(now, event, out));
        }
    }

    fn truncate_log(&mut self, below: Slot) {
        self.wal.truncate_below(below).expect("the disk works");
    }

    fn send_chunk(&mut self, to: NodeId, _chunk: SnapshotChunk) {
        panic!("there is no {to}");
    }

    fn send_note(&mut self, to: NodeId, _note: &Message) {
        panic!("there is no {to}");
    }

    fn control(&mut self, control: Control) {
        assert!(matches!(control, Control::Members(_)), "no test asks for {control:?}");
    }

    fn stop(&mut self, fatal: Fatal) {
        self.fatal = Some(fatal);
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
        feature_version: FeatureVersion::new(warlock_store::FEATURE_VERSION),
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

/// Has `node` apply the log on its disk.
fn replayed(mut node: Node, replay: Replay<FaultyDisk>, now: Instant) -> Node {
    for part in replay {
        let part = part.expect("the disk can be read");
        node.with_replica(|replica, out| replica.start(now, part, out));
    }
    node
}
