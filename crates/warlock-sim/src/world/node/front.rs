//! The I/O workers of a node without their sockets: bytes of clients in, replies out, in turns as
//! the daemon's worker takes them. `warlock-node` decides what a command means.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use warlock_node::Shared;
use warlock_node::api::worker::{Answer, ConnectionId, WorkerRequest};
use warlock_node::assembly::Embedder;
use warlock_node::client::limits::Limits;
use warlock_node::client::{
    Connection, Connections, Front as Sessions, Identity, ProcessFacts, Surroundings, Turn,
};
use warlock_paxos::{Instant, LogTime};
use warlock_resp::RequestSpans;

use super::super::World;
use super::super::profile::MICROSECOND;
use super::super::queue::{Event, NodeIndex};

/// The clock that sessions read anew at each read of local state.
#[derive(Clone, Debug, Default)]
struct Watch(Arc<AtomicU64>);

impl Surroundings for Watch {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.load(Ordering::Relaxed))
    }

    fn wall(&self) -> LogTime {
        LogTime::ZERO
    }

    fn process(&self) -> ProcessFacts {
        ProcessFacts::default()
    }
}

/// A connection of a client, as the client names it.
type Name = (usize, u32);

/// What has come from a client since the last turn.
enum Arrived {
    Bytes(Bytes),
    /// The client closed.
    End,
}

/// The workers. Connections are dealt to them by their names.
pub(in super::super) struct Front(Vec<Worker>);

struct Worker {
    watch: Watch,
    turn: Turn,
    spans: RequestSpans,
    connections: BTreeMap<ConnectionId, (Name, Connection)>,
    ids: BTreeMap<Name, ConnectionId>,
    arrived: Vec<(Name, Arrived)>,
    /// Connections that clients closed in this turn.
    ended: Vec<ConnectionId>,
    answers: Vec<Answer>,
    /// The id of its next connection. No other worker has the same remainder.
    next: u64,
    has_turn: bool,
    /// The next turn times out the commands that the log has not answered.
    is_sweep_due: bool,
    /// The retry of held requests for which a turn is planned.
    planned_retry: Option<Instant>,
}

/// What a turn led to.
#[derive(Default)]
struct Done {
    asks: Vec<WorkerRequest>,
    replies: Vec<(Name, Vec<u8>)>,
    /// Connections that the node closes.
    closed: Vec<Name>,
    compound_reads: u64,
}

impl Front {
    /// Workers without connections.
    pub(super) fn new(
        shared: &Arc<Shared>,
        node: u16,
        workers: usize,
        limits: Limits,
        now: Instant,
    ) -> Self {
        let watch = Watch::default();
        watch.0.store(now.nanos(), Ordering::Relaxed);
        let identity = Identity {
            cluster: String::from("sim"),
            node,
            version: String::from("sim"),
            data_dir: PathBuf::new(),
            settings_file: None,
            run_id: "0".repeat(40),
            started: now,
            pose: warlock_node::client::Pose::Own,
        };
        let surroundings = Box::new(watch.clone());
        let sessions = Arc::new(Sessions::new(limits, identity, 0, workers, surroundings));
        let worker = |index: usize| Worker {
            watch: watch.clone(),
            turn: Turn::new(index, Arc::clone(&sessions), Arc::clone(shared)),
            spans: RequestSpans::default(),
            connections: BTreeMap::new(),
            ids: BTreeMap::new(),
            arrived: Vec::new(),
            ended: Vec::new(),
            answers: Vec::new(),
            next: index as u64 + 1,
            has_turn: false,
            is_sweep_due: false,
            planned_retry: None,
        };
        Self((0..workers).map(worker).collect())
    }

    /// The open connections.
    pub(super) fn clients(&self) -> Vec<Name> {
        self.0.iter().flat_map(|worker| worker.ids.keys().copied()).collect()
    }
}

impl Worker {
    /// One turn: answers of the core first, then what clients sent, then what follows from both.
    fn turn(&mut self, now: Instant) -> Done {
        self.watch.0.store(now.nanos(), Ordering::Relaxed);
        self.has_turn = false;
        self.turn.begin();
        let mut touched = self.take_answers();
        if std::mem::take(&mut self.is_sweep_due) {
            for (id, (_, connection)) in &mut self.connections {
                touched.extend(connection.give_up(&mut self.turn).then_some(*id));
            }
        }
        for id in &touched {
            if let Some((_, connection)) = self.connections.get_mut(id) {
                connection.advance(&mut self.turn);
                connection.resume(&mut self.spans, &mut self.turn);
            }
        }
        for (name, arrived) in std::mem::take(&mut self.arrived) {
            let id = self.connection_of(name);
            touched.push(id);
            let (turn, spans) = (&mut self.turn, &mut self.spans);
            let Some((_, connection)) = self.connections.get_mut(&id) else { continue };
            match arrived {
                Arrived::Bytes(bytes) => {
                    connection.resume(spans, turn);
                    connection.receive(&bytes, spans, turn);
                }
                Arrived::End => {
                    connection.end(&mut self.turn);
                    self.ended.push(id);
                }
            }
        }
        let connections = &mut self.connections;
        self.turn.finish(|id, ticket| {
            connections.get_mut(&id).is_some_and(|(_, connection)| connection.cover(ticket))
        });
        self.finish(touched)
    }

    fn take_answers(&mut self) -> Vec<ConnectionId> {
        let mut open = Open { connections: &mut self.connections, touched: Vec::new() };
        for answer in std::mem::take(&mut self.answers) {
            self.turn.take_answer(answer, &mut open);
        }
        self.turn.retry_held(&mut open);
        open.touched
    }

    /// Gathers replies, and closes connections that are done.
    fn finish(&mut self, mut touched: Vec<ConnectionId>) -> Done {
        touched.sort_unstable();
        touched.dedup();
        let mut done = Done::default();
        for id in touched {
            let Some((name, connection)) = self.connections.get_mut(&id) else { continue };
            let name = *name;
            connection.assert_reason(&self.turn);
            let mut bytes = Vec::new();
            while connection.unsent() > 0 {
                let sent = connection.flush(&mut bytes, &mut self.turn);
                assert!(sent.is_ok(), "memory takes every byte");
            }
            if !bytes.is_empty() {
                done.replies.push((name, bytes));
            }
            let Some((_, connection)) = self.connections.get_mut(&id) else { continue };
            // A client that closed is not waited for: nobody would read the replies.
            let is_open = connection.wants_input(&self.turn) || !self.ended.contains(&id);
            if !is_open || connection.is_done(&self.turn) {
                connection.abandon(&mut self.turn);
                self.connections.remove(&id);
                self.ids.remove(&name);
                done.closed.push(name);
            }
        }
        self.ended.clear();
        done.asks = self.turn.take_asks().collect();
        done.compound_reads = self.turn.take_compound_reads();
        done
    }

    fn connection_of(&mut self, name: Name) -> ConnectionId {
        if let Some(id) = self.ids.get(&name) {
            return *id;
        }
        let id = ConnectionId(self.next);
        self.next += self.turn.front.workers as u64;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let client = self.turn.front.enter(address, address, 0, self.turn.now);
        self.connections.insert(id, (name, Connection::new(id, client, &self.turn)));
        self.ids.insert(name, id);
        id
    }
}

/// The connections of the worker while they get answers.
struct Open<'a> {
    connections: &'a mut BTreeMap<ConnectionId, (Name, Connection)>,
    touched: Vec<ConnectionId>,
}

impl Connections for Open<'_> {
    fn touch(&mut self, id: ConnectionId, _: bool) -> Option<&mut Connection> {
        self.touched.push(id);
        self.connections.get_mut(&id).map(|(_, connection)| connection)
    }
}

impl World {
    /// Bytes of a client reach its node.
    pub(in super::super) fn reach_node(&mut self, client: usize, connection: u32, bytes: Bytes) {
        self.arrive(client, connection, Arrived::Bytes(bytes));
    }

    /// A node notices that a client closed its connection.
    pub(in super::super) fn node_closed(&mut self, client: usize, connection: u32) {
        self.arrive(client, connection, Arrived::End);
    }

    fn arrive(&mut self, client: usize, connection: u32, arrived: Arrived) {
        let Some(index) = self.connected_node(client, connection) else { return };
        let Some(process) = &mut self.nodes[index].process else { return };
        let worker = (client + connection as usize) % self.profile.workers;
        process.front.0[worker].arrived.push(((client, connection), arrived));
        self.turn_soon(index, worker);
    }

    /// The core answers a worker.
    pub(super) fn answer(&mut self, index: NodeIndex, worker: usize, answer: Answer) {
        let Some(process) = &mut self.nodes[index].process else { return };
        self.counters.paced += u64::from(matches!(answer, Answer::Permitted(..)));
        process.front.0[worker].answers.push(answer);
        self.turn_soon(index, worker);
    }

    /// Has the workers of a node look for commands that are overdue.
    pub(super) fn sweep(&mut self, index: NodeIndex) {
        for worker in 0..self.profile.workers {
            let Some(process) = &mut self.nodes[index].process else { return };
            let Worker { connections, is_sweep_due, turn, .. } = &mut process.front.0[worker];
            *is_sweep_due = connections.values().any(|(_, connection)| connection.awaits_log());
            // A clock that has changed its pace may have brought the planned retry too early.
            if *is_sweep_due || turn.retry_at().is_some() {
                self.turn_soon(index, worker);
            }
        }
    }

    fn turn_soon(&mut self, index: NodeIndex, worker: usize) {
        let span =
            self.random.between(1, 20) * MICROSECOND + self.random.below(self.profile.step + 1);
        let Some(process) = &mut self.nodes[index].process else { return };
        if !process.front.0[worker].has_turn {
            process.front.0[worker].has_turn = true;
            self.turn_at(index, worker, self.time + span);
        }
    }

    /// Plans a turn, beside those that are planned.
    fn turn_at(&mut self, index: NodeIndex, worker: usize, at: u64) {
        let start = self.nodes[index].start;
        self.queue.push(at.max(self.time), Event::Turn { node: index, worker, start });
    }

    /// A worker of a node takes its turn.
    pub(in super::super) fn turn(&mut self, index: NodeIndex, worker: usize) {
        self.observe_turn(index);
        let now = self.now(index).boot;
        let Some(process) = &mut self.nodes[index].process else { return };
        let Done { asks, replies, closed, compound_reads } = process.front.0[worker].turn(now);
        let counted = &process.shared.counters;
        self.counters.local_reads += counted.reads_leased.swap(0, Ordering::Relaxed);
        self.counters.local_waits += counted.reads_waited.swap(0, Ordering::Relaxed);
        self.counters.compound_reads += compound_reads;
        let Worker { turn, planned_retry, .. } = &mut process.front.0[worker];
        let retry = turn.retry_at().filter(|at| planned_retry.replace(*at) != Some(*at));
        for until in [turn.held_until(), retry].into_iter().flatten() {
            self.turn_at(index, worker, self.nodes[index].clock.when(until));
        }
        for ((client, connection), bytes) in replies {
            self.counters.quota_refusals += u64::from(bytes.starts_with(b"-OOM the quota"));
            self.send_to_client(client, connection, &bytes);
        }
        for (client, connection) in closed {
            let at = match self.actor_of(client) {
                Some(_) => self.close_line(connection),
                None => self.time + 300 * MICROSECOND,
            };
            self.queue.push(at, Event::ClientClosed { client, connection });
        }
        for ask in asks {
            let is_long = matches!(&ask, WorkerRequest::Write(chunk) if chunk.has_parts);
            self.counters.long_commands += u64::from(is_long);
            if self.nodes[index].process.is_none() {
                return;
            }
            self.embedded(index).with_host(|host, now, out| host.handle_ask(now, ask, out));
        }
        self.settle(index);
    }
}
