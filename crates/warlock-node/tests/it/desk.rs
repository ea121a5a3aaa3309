//! A worker with one connection and no socket. The unit tests of `client` include this file and
//! step the worker themselves. For the others, a core applies at once what it is asked to write.

use std::mem;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use warlock_paxos::{Instant, LogTime};
use warlock_resp::{ReplyWriter, RequestSpans};
use warlock_store::{Applier, entry};

// Whoever includes this file says what `warlock-node` is called there.
use super::node_crate::Shared;
use super::node_crate::api::worker::{Answer, Chunk, ConnectionId, Replies, WorkerRequest};
use super::node_crate::client::limits::Limits;
use super::node_crate::client::{
    Connection, Front, Identity, Pose, ProcessFacts, Surroundings, Turn,
};
use super::node_crate::status::{LeaseStatus, Status};

const NOW: Instant = Instant::from_nanos(1_000_000_000);
/// Log time of every batch, in microseconds since the Unix epoch.
const LOG_TIME_US: u64 = 1_700_000_000_000_000;

/// A clock, the nanoseconds that each reading adds (none, unless a test sets them), and the date.
#[derive(Clone, Debug)]
pub(crate) struct Clock(Arc<AtomicU64>, pub(crate) Arc<AtomicU64>, LogTime);

impl Clock {
    pub(crate) fn set(&self, nanos: u64) {
        self.0.store(nanos, Ordering::Relaxed);
    }
}

impl Surroundings for Clock {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.fetch_add(self.1.load(Ordering::Relaxed), Ordering::Relaxed))
    }

    fn wall(&self) -> LogTime {
        self.2
    }

    fn process(&self) -> ProcessFacts {
        ProcessFacts { id: 7, user_ticks: 250, ..ProcessFacts::default() }
    }
}

/// A worker with one connection.
pub(crate) struct Desk {
    pub(crate) clock: Clock,
    pub(crate) turn: Turn,
    pub(crate) connection: Connection,
    pub(crate) spans: RequestSpans,
    pub(crate) asks: Vec<WorkerRequest>,
    pub(crate) applier: Applier,
    sent: Vec<u8>,
}

impl Desk {
    /// On a node that has applied nothing yet.
    pub(crate) fn set_up(
        node: u16,
        pose: Pose,
        limits: Limits,
        shards: usize,
        date: LogTime,
    ) -> Self {
        let clock = Clock(Arc::default(), Arc::default(), date);
        let (applier, reader) = warlock_store::new(shards);
        let shared = Arc::new(Shared { can_clock_stop: false, ..Shared::new(reader, status()) });
        shared.recovered.store(true, Ordering::Relaxed);
        let started = Instant::from_nanos(0);
        let identity = Identity {
            cluster: "test".to_owned(),
            node,
            version: "0.0.1".to_owned(),
            data_dir: PathBuf::from("/var/lib/warlock"),
            settings_file: None,
            run_id: "0".repeat(40),
            started,
            pose,
        };
        let front = Arc::new(Front::new(limits, identity, 6379, 1, Box::new(clock.clone())));
        let mut turn = Turn::new(0, Arc::clone(&front), shared);
        turn.begin();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let client = front.enter(address, address, 3, started);
        let connection = Connection::new(ConnectionId(1), client, &turn);
        let (spans, asks, sent) = Default::default();
        Self { clock, turn, connection, spans, asks, applier, sent }
    }

    /// On a node that is master for ever, or sees one. Time stands still.
    pub(crate) fn serving(has_lease: bool) -> Self {
        let date = LogTime::from_micros(LOG_TIME_US);
        let desk = Self::set_up(1, Pose::Own, Limits::DEFAULT, 4, date);
        desk.clock.set(NOW.nanos());
        desk.turn.shared.log_clock.publish(date, NOW);
        desk.turn.shared.lease.publish(has_lease.then_some(Instant::from_nanos(u64::MAX)));
        desk
    }

    pub(crate) fn answer(&mut self, answer: Answer) {
        self.turn.take_answer(answer, &mut self.connection);
    }

    /// Ends the turn, and gives what it asked.
    pub(crate) fn finish(&mut self) -> &[WorkerRequest] {
        let connection = &mut self.connection;
        self.turn.finish(|_, ticket| connection.cover(ticket));
        self.asks = self.turn.take_asks().collect();
        &self.asks
    }

    /// One read of the socket brings `bytes`; returns when nothing is left to do.
    pub(crate) fn serve(&mut self, bytes: &[u8]) {
        self.turn.begin();
        self.turn.note_memory(self.connection.memory());
        if !self.connection.wants_input(&self.turn) {
            return;
        }
        self.connection.receive(bytes, &mut self.spans, &mut self.turn);
        loop {
            self.connection.flush(&mut self.sent, &mut self.turn).expect("a vector takes all");
            if self.connection.may_resume(&self.turn) {
                self.connection.resume(&mut self.spans, &mut self.turn);
            }
            if self.finish().is_empty() && self.connection.unsent() == 0 {
                return;
            }
            mem::take(&mut self.asks).into_iter().for_each(|ask| self.respond(ask));
        }
    }

    /// Everything that was sent to the client, and whether its connection is closed.
    pub(crate) fn end(self) -> (Vec<u8>, bool) {
        let is_done = self.connection.is_done(&self.turn);
        (self.sent, is_done)
    }

    fn respond(&mut self, ask: WorkerRequest) {
        let answer = match ask {
            WorkerRequest::Write(chunk) => self.apply_chunk(&chunk),
            WorkerRequest::Index { ticket, .. } => Answer::Indexed { ticket, allowed: true },
            WorkerRequest::Wait { connection, .. } => Answer::Held { connection, replicas: 0 },
            WorkerRequest::Operate { connection, operation, .. } => {
                Answer::Operated { connection, outcome: Ok(format!("{operation:?}").into()) }
            }
            WorkerRequest::Tell(bulletins) => Answer::Told(bulletins.into()),
            WorkerRequest::HungUp { .. }
            | WorkerRequest::Forget { .. }
            | WorkerRequest::Query { .. }
            | WorkerRequest::Served { .. }
            | WorkerRequest::Resume(_)
            | WorkerRequest::PermitUnused
            | WorkerRequest::Cancel(_) => return,
        };
        self.answer(answer);
        self.connection.advance(&mut self.turn);
    }

    fn apply_chunk(&mut self, chunk: &Chunk) -> Answer {
        let slot = self.turn.shared.store.next_slot();
        self.applier.begin_batch(slot, LOG_TIME_US, slot);
        let mut entries = entry::Entries::new(&chunk.entries);
        let mut spans = RequestSpans::default();
        let (mut bytes, mut ends) = (Vec::new(), Vec::new());
        for call in &chunk.calls {
            let (head, request) =
                entries.next(&mut spans).expect("a call has an entry").expect("a worker wrote it");
            self.applier.apply(head, &request, &mut ReplyWriter::new(&mut bytes, call.protocol));
            ends.push((call.connection, u32::try_from(bytes.len()).expect("few replies")));
        }
        assert!(entries.next(&mut spans).is_none(), "an entry without a call");
        self.applier.end_batch();
        Answer::Replies(Replies::new(bytes, ends))
    }
}

pub(crate) fn status() -> Status {
    Status {
        feature_version: 1,
        lease: LeaseStatus::default(),
        unready: None,
        cluster: "test".to_owned(),
        view: 1,
        master: None,
        nodes: Vec::new(),
        local: 1,
        ballot: String::new(),
        at: Instant::from_nanos(0),
    }
}
