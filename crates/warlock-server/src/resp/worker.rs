//! The event loop of one I/O worker.
//!
//! A turn: answers of the core, new connections, ready sockets; then every connection with replies
//! gets one `write`; then, if there are commands for the log, those that come meanwhile; then the
//! chunk and the ticket of all of them leave. Messages, invalidations and the replies to parked
//! clients are written last, while the log is at work.

use std::io::{self, ErrorKind};
use std::mem;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

use mio::{Events, Interest, Poll, Token, Waker};
use tokio::sync::mpsc::UnboundedSender;
use warlock_node::api::worker::{Answer, ConnectionId, WorkerRequest};
use warlock_node::client::{Admission, Connection, Connections, Polling, Reads, Turn};
use warlock_paxos::{Instant, Span};
use warlock_resp::RequestSpans;

use super::Halt;
use super::accept::{Arrival, Inbox};
use super::answers::AnswerQueue;
use super::limits::{FETCHED_PER_TURN, GATHERINGS_MAX, READ_LENGTH};
use super::passer;
use super::socket::{Deferred, Served, Socket};
use crate::process::clock;

const WAKE: Token = Token(usize::MAX);

/// How often connections are looked at for being idle, stalled or without an answer, while any can
/// be.
const SWEEP: Span = Span::from_millis(500);

/// Bits of a [`ConnectionId`] that say where the connection is; the others count connections.
const PLACE_BITS: u32 = 24;

/// One I/O worker.
pub(super) struct Worker {
    poll: Poll,
    inbox: Arc<Inbox>,
    halt: Arc<Halt>,
    asks: UnboundedSender<WorkerRequest>,
    /// Where reads go that a side server answers, if there is one.
    passer: Option<Sender<Reads>>,
    sockets: Vec<Option<Box<Socket>>>,
    /// Free places in `sockets`.
    free: Vec<usize>,
    turn: Turn,
    /// Places of connections to serve in this turn or, at its end, in the next.
    ready: Vec<usize>,
    /// The list of connections that is being served; kept for its memory.
    serving: Vec<usize>,
    /// Places of connections whose keys have come from the disk, and that wait for room in the log.
    writers: Admission<usize>,
    /// The same for room in a turn.
    readers: Admission<usize>,
    /// The log had too much to do: connections may have stalled for that reason alone.
    was_flooded: bool,
    /// Places of connections to flush at the end of this turn.
    dirty: Vec<usize>,
    /// Places of connections that were told something unasked, to be flushed behind all others.
    told: Vec<usize>,
    answers: Vec<Answer>,
    scratch: Vec<u8>,
    spans: RequestSpans,
    /// What all connections hold, in bytes.
    memory: usize,
    /// When to look for stalled and idle connections, if there can be any.
    next_sweep: Option<Instant>,
    /// The core or the accepting thread woke the worker while it gathered.
    woken: bool,
    polling: Polling,
}

impl Worker {
    pub(super) fn new(
        turn: Turn,
        halt: Arc<Halt>,
        asks: UnboundedSender<WorkerRequest>,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKE)?;
        let (queue, shared) = (Arc::new(AnswerQueue::new(waker)), Arc::clone(&turn.shared));
        let has_side = shared.store.has_redis();
        let passer = has_side.then(|| passer::start(shared, Arc::clone(&queue), asks.clone()));
        Ok(Self {
            poll,
            polling: Polling::new(turn.front.limits.polling),
            passer: passer.transpose()?,
            inbox: Arc::new(Inbox::new(queue)),
            halt,
            asks,
            sockets: Vec::new(),
            free: Vec::new(),
            turn,
            ready: Vec::new(),
            serving: Vec::new(),
            writers: Admission::default(),
            readers: Admission::default(),
            was_flooded: false,
            dirty: Vec::new(),
            told: Vec::new(),
            answers: Vec::new(),
            scratch: vec![0; READ_LENGTH],
            spans: RequestSpans::default(),
            memory: 0,
            next_sweep: None,
            woken: false,
        })
    }

    /// Where new connections and answers for this worker go.
    pub(super) fn inbox(&self) -> Arc<Inbox> {
        Arc::clone(&self.inbox)
    }

    /// Serves connections until the front end stops. `all` are the queues of all workers.
    ///
    /// # Panics
    /// If the event queue fails: nobody would be served any more, and saying nothing is worse.
    pub(super) fn run(mut self, all: &[Arc<AnswerQueue>]) {
        let mut events = Events::with_capacity(1024);
        loop {
            self.await_events(&mut events);
            self.note_events(&events);
            // Whatever it was woken for is looked at now.
            self.woken = false;
            self.turn.begin();
            self.take_answers();
            let has_ordered = self.turn.has_new_orders();
            self.follow_orders();
            self.drain_flood();
            self.adopt();
            self.take_fetched();
            self.serve_ready();
            self.flush_dirty();
            self.gather(&mut events);
            self.send();
            self.flush_told();
            if has_ordered || self.turn.has_new_orders() {
                all.iter().for_each(|queue| queue.wake());
            }
            self.sweep();
            if self.is_stopped() {
                return;
            }
        }
    }

    /// Returns when something has happened, or is due.
    fn await_events(&mut self, events: &mut Events) {
        let patience = self.patience();
        let awaited = self.turn.awaited().filter(|_| patience != Some(Duration::ZERO));
        let until = awaited.and_then(|awaited| self.polling.until(clock::now(), awaited));
        let Some(((awaited, _), until)) = awaited.zip(until) else {
            return self.poll(events, patience);
        };
        loop {
            thread::yield_now();
            self.poll(events, Some(Duration::ZERO));
            let now = clock::now();
            if !events.is_empty() || now >= until {
                return self.polling.note_end(now, awaited, until);
            }
        }
    }

    fn poll(&mut self, events: &mut Events, patience: Option<Duration>) {
        match self.poll.poll(events, patience) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => events.clear(),
            Err(error) => panic!("cannot wait for clients: {error}"),
        }
    }

    /// Takes in what other clients send while this turn's commands for the log would leave: the
    /// slot that they go into costs the same for one command as for a hundred.
    ///
    /// Clients that wait for each other's slots answer in bursts, so that the rest of a burst is
    /// a moment behind its beginning. Nothing is waited for: the thread lets others run that want
    /// to, and looks again only as long as it finds more such commands.
    fn gather(&mut self, events: &mut Events) {
        let mut gathered = 0;
        for _ in 0..GATHERINGS_MAX {
            let leaving = self.turn.leaving();
            if leaving <= mem::replace(&mut gathered, leaving) {
                return;
            }
            thread::yield_now();
            self.poll(events, Some(Duration::ZERO));
            self.note_events(events);
            if self.ready.is_empty() {
                return;
            }
            self.serve_ready();
            self.flush_dirty();
        }
    }

    /// How long the thread may sleep; `None` until something happens.
    fn patience(&self) -> Option<Duration> {
        if self.woken || !self.ready.is_empty() || self.readers.deadline().is_some() {
            return Some(Duration::ZERO);
        }
        let deadline = self.halt.deadline();
        let held = self.turn.held_until();
        let paused = self.turn.paused_until();
        let wakes = [deadline, self.next_sweep, held, paused, self.writers.deadline()];
        let wake = wakes.into_iter().flatten().min()?;
        // Rounded up: waking a moment before the deadline would only mean to sleep again.
        Some(Duration::from_nanos(wake.since(clock::now()).nanos()) + Duration::from_millis(1))
    }

    fn note_events(&mut self, events: &Events) {
        for event in events {
            if event.token() == WAKE {
                self.woken = true;
            } else {
                self.note_event(event);
            }
        }
    }

    fn note_event(&mut self, event: &mio::event::Event) {
        let place = event.token().0;
        let Some(socket) = self.sockets.get_mut(place).and_then(Option::as_mut) else { return };
        socket.note_event(event.is_readable(), event.is_read_closed() || event.is_error());
        if event.is_writable() && socket.connection.unsent() > 0 {
            mark(&mut socket.dirty, &mut self.dirty, place);
        }
        mark(&mut socket.queued, &mut self.ready, place);
    }

    /// Takes over connections that were accepted for this worker.
    fn adopt(&mut self) {
        for arrival in self.inbox.take() {
            let peer = arrival.peer;
            if let Err(error) = self.open(arrival) {
                tracing::warn!(%error, %peer, "cannot serve a client");
                self.turn.shared.connections.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }

    fn open(&mut self, arrival: Arrival) -> io::Result<()> {
        let Arrival { mut stream, peer, is_spare } = arrival;
        let place = self.free.pop().unwrap_or(self.sockets.len());
        assert!(place < 1 << PLACE_BITS, "the limit of connections is far below");
        // Both for good: readiness is told on change only, so the second costs nothing.
        let interests = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) = self.poll.registry().register(&mut stream, Token(place), interests) {
            if place < self.sockets.len() {
                self.free.push(place);
            }
            return Err(error);
        }
        let front = &self.turn.front;
        // A client that is already gone has no local address; the first read will tell.
        let local = stream.local_addr().unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into());
        let client = front.enter(peer, local, stream.as_raw_fd(), self.turn.now);
        let id = ConnectionId(client.id() << PLACE_BITS | place as u64);
        let mut connection = Connection::new(id, client, &self.turn);
        if is_spare {
            connection.restrict();
        }
        let mut socket = Box::new(Socket::new(stream, connection));
        mark(&mut socket.queued, &mut self.ready, place);
        if place == self.sockets.len() {
            self.sockets.push(None);
        }
        self.sockets[place] = Some(socket);
        if front.limits.idle.is_some() || is_spare {
            self.plan_sweep();
        }
        Ok(())
    }

    /// Hands the answers of the core to their connections.
    fn take_answers(&mut self) {
        let mut answers = mem::take(&mut self.answers);
        self.inbox.queue().drain_into(&mut answers);
        let mut open =
            Open { sockets: &mut self.sockets, dirty: &mut self.dirty, told: &mut self.told };
        for answer in answers.drain(..) {
            self.turn.take_answer(answer, &mut open);
        }
        self.answers = answers;
        // Only now, with all replies in: a held read may need the last of them.
        let (dirty, told) = (mem::take(&mut self.dirty), mem::take(&mut self.told));
        for &place in dirty.iter().chain(&told) {
            if let Some(socket) = self.sockets[place].as_mut() {
                socket.connection.advance(&mut self.turn);
                if socket.connection.may_resume(&self.turn) {
                    mark(&mut socket.queued, &mut self.ready, place);
                }
                self.count(place);
            }
        }
        (self.dirty, self.told) = (dirty, told);
    }

    /// Goes on with the connections that have waited for the disk. One that has taken the place of
    /// another may go on too early, and reads by itself then.
    fn take_fetched(&mut self) {
        let (now, mut singles) = (self.turn.now, Vec::new());
        for place in self.inbox.queue().take_fetched() {
            match self.sockets[place].as_ref().and_then(|socket| socket.fetching) {
                Some(Deferred::Single) => singles.push(place),
                Some(Deferred::Reads(keys)) => self.readers.push(now, place, keys),
                Some(Deferred::Writes(bytes)) => self.writers.push(now, place, bytes),
                None => {}
            }
        }
        let writers = self.writers.admit(now, self.turn.room_for_pipelines());
        let readers = self.readers.admit(now, FETCHED_PER_TURN);
        for place in singles.into_iter().chain(writers).chain(readers) {
            if let Some(socket) = &mut self.sockets[place] {
                socket.fetching = None;
                mark(&mut socket.queued, &mut self.ready, place);
            }
        }
    }

    /// Reads and parses for every connection that has something to read.
    fn serve_ready(&mut self) {
        let mut serving = mem::replace(&mut self.ready, mem::take(&mut self.serving));
        for place in serving.drain(..) {
            let Some(socket) = self.sockets[place].as_mut() else { continue };
            socket.queued = false;
            match socket.serve(&mut self.scratch, &mut self.spans, &mut self.turn) {
                Served::Idle => {}
                Served::More => mark(&mut socket.queued, &mut self.ready, place),
                Served::Waits(fetch) => {
                    let queue = Arc::clone(self.inbox.queue());
                    crate::backend::fetchers::submit(&fetch, move || queue.push_fetched(place));
                }
                Served::Broken => {
                    self.close(place, None);
                    continue;
                }
            }
            mark(&mut socket.dirty, &mut self.dirty, place);
            self.count(place);
            // A full chunk need not wait for the other connections.
            self.send_asks();
        }
        self.serving = serving;
        self.was_flooded |= self.turn.flooded();
    }

    /// Does to all connections what a client ordered, or lets them go on after a pause.
    fn follow_orders(&mut self) {
        if !self.turn.follow_orders() {
            return;
        }
        for place in 0..self.sockets.len() {
            let Some(socket) = self.sockets[place].as_mut() else { continue };
            if socket.connection.client().is_killed() {
                self.close(place, Some("another client wants it closed (CLIENT KILL)"));
                continue;
            }
            socket.connection.advance(&mut self.turn);
            mark(&mut socket.dirty, &mut self.dirty, place);
            self.count(place);
        }
    }

    /// Goes on with the connections that stalled because the log had too much to do.
    fn drain_flood(&mut self) {
        if !self.was_flooded || self.turn.flooded() {
            return;
        }
        self.was_flooded = false;
        for (place, socket) in self.sockets.iter_mut().enumerate() {
            if let Some(socket) = socket
                && socket.connection.may_resume(&self.turn)
            {
                mark(&mut socket.queued, &mut self.ready, place);
            }
        }
    }

    /// Sends what this turn has gathered to the core.
    fn send(&mut self) {
        if self.turn.leaving() > 0 {
            self.plan_sweep();
        }
        self.send_reads();
        let sockets = &mut self.sockets;
        self.turn.finish(|id, ticket| {
            let socket = sockets.get_mut(place(id)).and_then(Option::as_mut);
            socket.is_some_and(|it| it.connection.id() == id && it.connection.cover(ticket))
        });
        self.send_asks();
    }

    fn send_reads(&mut self) {
        if let Some(passer) = &self.passer
            && let Some(reads) = self.turn.take_reads()
        {
            passer.send(reads).expect("the thread lasts as long as this worker");
            self.plan_sweep();
        }
    }

    fn send_asks(&mut self) {
        for ask in self.turn.take_asks() {
            if self.asks.send(ask).is_err() {
                // Only when the process is ending. Clients see their connection close without a
                // reply, which is what "unknown" looks like to them.
                tracing::debug!("the core has stopped: a command gets no reply");
            }
        }
    }

    fn flush_told(&mut self) {
        if self.told.is_empty() {
            return;
        }
        for place in self.told.drain(..) {
            if let Some(socket) = &mut self.sockets[place] {
                socket.told = false;
                mark(&mut socket.dirty, &mut self.dirty, place);
            }
        }
        self.flush_dirty();
    }

    /// Sends replies, one call per connection, and closes connections that are done.
    fn flush_dirty(&mut self) {
        let mut dirty = mem::take(&mut self.dirty);
        for place in dirty.drain(..) {
            let Some(socket) = self.sockets[place].as_mut() else { continue };
            socket.dirty = false;
            if socket.flush(&mut self.turn).is_err() || socket.is_deserted() {
                self.close(place, None);
                continue;
            }
            if socket.connection.is_done(&self.turn) {
                let is_new = !socket.is_leaving();
                if !socket.lingers(self.turn.now) {
                    self.close(place, None);
                    continue;
                }
                // Bytes that came before are not told of again.
                if is_new {
                    mark(&mut socket.queued, &mut self.ready, place);
                }
                self.next_sweep.get_or_insert(self.turn.now.after(SWEEP));
            }
            socket.connection.publish();
            if socket.connection.may_resume(&self.turn) {
                mark(&mut socket.queued, &mut self.ready, place);
            }
            if socket.connection.unsent() > 0 {
                let excess = socket.connection.excess(&self.turn);
                self.plan_sweep();
                if excess.is_some() {
                    self.close(place, excess);
                }
            }
            self.count(place);
        }
        self.dirty = dirty;
    }

    /// Counts what a connection holds, and closes whoever holds most as long as all together hold
    /// too much.
    fn count(&mut self, place: usize) {
        if let Some(socket) = &mut self.sockets[place] {
            let memory = socket.memory();
            self.memory = self.memory - socket.counted_memory + memory;
            socket.counted_memory = memory;
        }
        while self.turn.note_memory(self.memory) {
            // Who has stopped in the middle of a request goes before who is at work.
            let held = |socket: &Option<Box<Socket>>| {
                let is_stuck = |it: &Socket| it.connection.is_stuck(&self.turn);
                socket.as_ref().map(|it| (is_stuck(it), it.counted_memory))
            };
            let most = self.sockets.iter().enumerate().max_by_key(|(_, socket)| held(socket));
            let Some((place, _)) = most else { return };
            self.close(place, Some("client.memory_max is used up, and it has most of it"));
        }
    }

    fn plan_sweep(&mut self) {
        self.next_sweep.get_or_insert(self.turn.now.after(SWEEP));
    }

    /// Closes connections that were idle or stalled for too long, and all of them at the end.
    fn sweep(&mut self) {
        if self.halt.deadline().is_some() {
            return self.wind_up();
        }
        if self.next_sweep.is_none_or(|at| at > self.turn.now) {
            return;
        }
        self.next_sweep = None;
        let mut watch = self.turn.front.limits.idle.is_some();
        for place in 0..self.sockets.len() {
            let Some(socket) = &mut self.sockets[place] else { continue };
            socket.connection.check_progress(&self.turn);
            if socket.connection.give_up(&mut self.turn) {
                mark(&mut socket.dirty, &mut self.dirty, place);
            }
            if socket.connection.may_resume(&self.turn) {
                mark(&mut socket.queued, &mut self.ready, place);
            }
            let excess = socket.connection.excess(&self.turn);
            watch |= socket.connection.unsent() > 0 || socket.is_leaving();
            watch |= socket.connection.is_spare() || socket.connection.awaits_log();
            if excess.is_some() || socket.has_left(self.turn.now) {
                self.close(place, excess);
            }
        }
        if watch {
            self.plan_sweep();
        }
        self.flush_dirty();
        self.send_reads();
        self.send_asks();
    }

    /// The front end stops: closes what is quiet, and everything once the deadline has passed.
    fn wind_up(&mut self) {
        self.turn.stopping = true;
        let late = self.halt.deadline().is_some_and(|deadline| self.turn.now >= deadline);
        for place in 0..self.sockets.len() {
            let Some(socket) = &mut self.sockets[place] else { continue };
            socket.connection.stop(&mut self.turn);
            if late || socket.connection.is_done(&self.turn) {
                self.close(place, None);
            }
        }
        self.send_asks();
    }

    fn is_stopped(&self) -> bool {
        self.turn.stopping && self.sockets.iter().all(Option::is_none)
    }

    /// Closes a connection; `excess` says why, if it is not the client's own wish.
    fn close(&mut self, place: usize, excess: Option<&'static str>) {
        let Some(mut socket) = self.sockets[place].take() else { return };
        if let Some(reason) = excess {
            let client = socket.connection.client().id();
            tracing::warn!(client, reason, "closing a client connection");
        }
        socket.connection.abandon(&mut self.turn);
        self.send_asks();
        if let Err(error) = self.poll.registry().deregister(&mut socket.stream) {
            tracing::debug!(%error, "cannot deregister a socket that is being closed");
        }
        self.memory -= socket.counted_memory;
        self.turn.shared.connections.fetch_sub(1, Ordering::Relaxed);
        self.free.push(place);
    }
}

/// The connections of a worker while they get answers.
struct Open<'a> {
    sockets: &'a mut [Option<Box<Socket>>],
    dirty: &'a mut Vec<usize>,
    told: &'a mut Vec<usize>,
}

impl Connections for Open<'_> {
    fn touch(&mut self, id: ConnectionId, is_asked: bool) -> Option<&mut Connection> {
        let place = place(id);
        let socket = self.sockets.get_mut(place)?.as_mut().filter(|it| it.connection.id() == id)?;
        match is_asked {
            true => mark(&mut socket.dirty, self.dirty, place),
            false => mark(&mut socket.told, self.told, place),
        }
        Some(&mut socket.connection)
    }
}

/// Puts `place` into `list`, unless `flag` says that it is there.
fn mark(flag: &mut bool, list: &mut Vec<usize>, place: usize) {
    if !mem::replace(flag, true) {
        list.push(place);
    }
}

/// Where the connection with `id` is, or was.
fn place(id: ConnectionId) -> usize {
    usize::try_from(id.0 & ((1 << PLACE_BITS) - 1)).expect("a place fits a usize")
}
