//! The event loop of one I/O worker.
//!
//! A turn takes the host's answers, new connections and ready sockets, and then sends the replies
//! with one `write` per connection. If it has commands for the log or reads to confirm, it gathers
//! those that arrive meanwhile, and sends one chunk and one read index request for all. Pushes and
//! the replies to blocked clients are written last, while the log is at work. TLS handshakes get a
//! short slice of time after that.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::time::Duration;
use std::{mem, thread};

use mio::{Events, Interest, Poll, Token, Waker};
use tokio::sync::mpsc::UnboundedSender;
use warlock_bridge::budget::ClientMemory;
use warlock_node::api::worker::{Answer, WorkerRequest};
use warlock_node::client::{Awaited, Connection, Polling, Reads, Turn};
use warlock_paxos::{Instant, Span};
use warlock_resp::RequestSpans;
use warlock_wal::AnchoredPath;

use super::answers::{AnswerQueue, Arrival};
use super::gathering::Gathering;
use super::limits::{
    CLOSES_PER_TURN, GATHERINGS_MAX, HANDSHAKES_PER_TURN, MEMORY_STEP, READ_LENGTH,
};
use super::socket::{Served, Socket};
use super::sockets::{Sockets, Work};
use super::stream::Stream;
use super::waiters::Waiters;
use super::{Halt, nap, passer};
use crate::process::clock;
use crate::tls::Certificates;

const WAKE: Token = Token(usize::MAX);

/// The initial room for the events of one poll.
const EVENTS_MIN: usize = 1024;

/// How often connections are checked for being idle, stalled or without an answer.
const SWEEP: Span = Span::from_millis(500);

pub(super) struct Worker {
    poll: Poll,
    pub(super) queue: Arc<AnswerQueue>,
    halt: Arc<Halt>,
    certificates: Arc<Certificates>,
    data_dir: AnchoredPath,
    asks: UnboundedSender<WorkerRequest>,
    waiters: Arc<Waiters>,
    memory: Arc<ClientMemory>,
    /// The bytes that `memory` has for this worker.
    published_memory: usize,
    /// The thread that runs reads on the backing Redis, if there is one.
    passer: Option<Sender<Reads>>,
    sockets: Sockets,
    turn: Turn,
    /// An empty list of places, kept for its memory.
    spare_list: Vec<usize>,
    /// The log was flooded, so connections may have stalled for that reason alone.
    was_flooded: bool,
    answers: Vec<Answer>,
    scratch: Vec<u8>,
    spans: RequestSpans,
    /// When to look for stalled and idle connections, if there can be any.
    next_sweep: Option<Instant>,
    /// The host or the accepting thread woke the worker while it gathered.
    woken: bool,
    /// Finished connections that this turn may still close.
    closes_left: usize,
    polling: Polling,
    gathering: Gathering,
}

impl Worker {
    pub(super) fn new(
        turn: Turn,
        halt: Arc<Halt>,
        certificates: Arc<Certificates>,
        data_dir: AnchoredPath,
        asks: UnboundedSender<WorkerRequest>,
        waiters: Arc<Waiters>,
        memory: Arc<ClientMemory>,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKE)?;
        let (queue, shared) = (Arc::new(AnswerQueue::new(waker)), Arc::clone(&turn.shared));
        let is_remote = shared.store.backend().is_remote();
        let passer = is_remote.then(|| passer::start(shared, Arc::clone(&queue), asks.clone()));
        Ok(Self {
            poll,
            polling: Polling::new(turn.front.limits.polling),
            gathering: Gathering::default(),
            passer: passer.transpose()?,
            queue,
            halt,
            certificates,
            data_dir,
            asks,
            waiters,
            memory,
            published_memory: 0,
            sockets: Sockets::default(),
            turn,
            spare_list: Vec::new(),
            was_flooded: false,
            answers: Vec::new(),
            scratch: vec![0; READ_LENGTH],
            spans: RequestSpans::default(),
            next_sweep: None,
            woken: false,
            closes_left: 0,
        })
    }

    /// Serves connections until the front end stops. `all` are the queues of all workers.
    pub(super) fn run(mut self, all: &[Arc<AnswerQueue>]) {
        let mut events = Events::with_capacity(EVENTS_MIN);
        loop {
            // A turn must see every ready socket, or a request could wait for any number of turns.
            let sources = self.sockets.places().len() + 1;
            if events.capacity() < sources {
                events = Events::with_capacity(sources.next_power_of_two());
            }
            self.await_events(&mut events);
            self.turn.begin();
            self.turn.note_memory_of_apis(self.memory.of_apis());
            self.note_events(&events);
            // Whatever it was woken for is looked at now.
            self.woken = false;
            self.resume_closing();
            self.take_answers();
            let has_ordered = self.turn.has_new_orders();
            self.follow_orders();
            self.drain_flood();
            self.adopt();
            self.take_fetched();
            self.serve_ready();
            self.work_off(Work::Flush, Self::flush);
            self.gather(&mut events);
            self.send();
            self.flush_pushes();
            if has_ordered || self.turn.has_new_orders() {
                all.iter().for_each(|queue| queue.wake());
            }
            self.shake_hands();
            self.sweep();
            self.publish_memory();
            if self.turn.stopping && self.sockets.is_empty() {
                return;
            }
        }
    }

    /// Returns when something has happened, or is due.
    fn await_events(&mut self, events: &mut Events) {
        let patience = self.patience();
        let awaited = self.turn.awaited().filter(|_| patience != Some(Duration::ZERO));
        let until = awaited.and_then(|awaited| self.polling.until(clock::now(), awaited));
        match awaited.zip(until) {
            Some((awaited, until)) if !self.turn.front.has_poller.swap(true, Ordering::Relaxed) => {
                self.spin(events, awaited, until);
                self.turn.front.has_poller.store(false, Ordering::Relaxed);
            }
            Some(_) | None => self.poll(events, patience),
        }
    }

    /// Looks for events again and again, at most `until` then.
    fn spin(&mut self, events: &mut Events, awaited: (Awaited, Instant), until: Instant) {
        let nap = self.polling.nap(clock::now(), awaited);
        let mut was_woken = nap.is_some_and(|span| nap::take(&self.poll, span));
        loop {
            let was_asleep = mem::take(&mut was_woken);
            if !was_asleep {
                thread::yield_now();
            }
            self.poll(events, Some(Duration::ZERO));
            let now = clock::now();
            if let (Awaited::Answer, since) = awaited
                && events.iter().any(|event| event.token() == WAKE)
            {
                self.polling.note_answer(now.since(since), was_asleep);
            }
            if !events.is_empty() || now >= until {
                return self.polling.note_end(now, awaited.0, until);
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

    /// Collects more commands before this turn's chunk and read index request leave: each costs the
    /// same for one command as for a hundred, and clients that share them send in bursts. The
    /// worker never sleeps here: it yields, and polls again only while it finds more.
    fn gather(&mut self, events: &mut Events) {
        let mut gathered = 0;
        for _ in 0..GATHERINGS_MAX {
            let leaving = self.turn.leaving() + self.turn.leaving_readers();
            if leaving <= mem::replace(&mut gathered, leaving)
                || !self.gathering.is_worth(leaving)
                || self.turn.is_slow()
            {
                return;
            }
            thread::yield_now();
            self.poll(events, Some(Duration::ZERO));
            self.note_events(events);
            if self.sockets.listed(Work::Serve).is_empty() {
                return;
            }
            self.serve_ready();
            self.work_off(Work::Flush, Self::flush);
        }
    }

    /// How long the thread may sleep; `None` until something happens.
    fn patience(&self) -> Option<Duration> {
        let is_listed = |work| !self.sockets.listed(work).is_empty();
        let has_work = [Work::Serve, Work::Handshake, Work::Close].into_iter().any(is_listed);
        if self.woken || has_work {
            return Some(Duration::ZERO);
        }
        let deadline = self.halt.deadline();
        let held = self.turn.held_until();
        let paused = self.turn.paused_until();
        let retry = self.turn.retry_at();
        let wake = Instant::earliest([deadline, self.next_sweep, held, paused, retry])?;
        // Rounded up: waking a moment before the deadline would only mean to sleep again.
        Some(Duration::from_nanos(wake.since(clock::now()).nanos()) + Duration::from_millis(1))
    }

    fn note_events(&mut self, events: &Events) {
        for event in events {
            if event.token() == WAKE {
                self.woken = true;
                continue;
            }
            let place = event.token().0;
            let Some(socket) = self.sockets.get(place) else { continue };
            let hung_up = event.is_read_closed() || event.is_error();
            socket.note_event(event.is_readable(), hung_up, &mut self.turn);
            if event.is_writable() && socket.connection.unsent() > 0 {
                self.sockets.list(Work::Flush, place);
            }
            self.sockets.list(Work::Serve, place);
        }
    }

    fn adopt(&mut self) {
        for arrival in self.queue.take_arrivals() {
            let (peer, is_counted) = (arrival.peer, arrival.wire.is_counted());
            if let Err(error) = self.open(arrival) {
                tracing::warn!(%error, %peer, "cannot serve a client");
                self.turn.shared.connections.fetch_sub(is_counted.into(), Ordering::Relaxed);
            }
        }
    }

    fn open(&mut self, arrival: Arrival) -> io::Result<()> {
        let Arrival { mut wire, peer, is_spare } = arrival;
        let (place, id_of) = self.sockets.vacancy();
        // Events are edge-triggered, so a permanent interest in writing costs nothing.
        let interests = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut wire, Token(place), interests)?;
        let front = &self.turn.front;
        let client = front.enter(peer, wire.local(peer), wire.as_fd().as_raw_fd(), self.turn.now);
        let mut connection = Connection::new(id_of(client.id()), client, &self.turn);
        if is_spare {
            connection.restrict();
        }
        // A client that stays silent has the limits of a plain one.
        let stream = Stream::new(wire, peer);
        connection.set_origin(stream.plain_origin(), &self.turn);
        let awaits_login = connection.awaits_login();
        self.sockets.insert(Socket::new(stream, connection));
        self.sockets.list(Work::Serve, place);
        if front.tuning.idle_max().is_some() || is_spare || awaits_login {
            self.plan_sweep();
        }
        Ok(())
    }

    fn take_answers(&mut self) {
        self.queue.drain_into(&mut self.answers);
        let mut answers = mem::take(&mut self.answers);
        for answer in answers.drain(..) {
            self.turn.take_answer(answer, &mut self.sockets);
            if self.turn.must_count_memory() {
                self.sockets.count_touched();
                self.free_memory();
            }
        }
        self.answers = answers;
        self.turn.retry_held(&mut self.sockets);
        // Only now, because a deferred read may need the last of the replies.
        for work in [Work::Flush, Work::Push] {
            for index in 0..self.sockets.listed(work).len() {
                let place = self.sockets.listed(work)[index];
                let Some(socket) = self.sockets.get(place) else { continue };
                socket.connection.advance(&mut self.turn);
                self.sockets.resume(place, &self.turn);
                self.count(place);
            }
        }
    }

    /// Continues with the connections that have waited for the disk. One that has taken over the
    /// place of another may continue too early, and then reads from the disk by itself.
    fn take_fetched(&mut self) {
        for place in self.queue.take_fetched() {
            let Some(socket) = self.sockets.get(place) else { continue };
            socket.is_fetching = false;
            self.sockets.list(Work::Serve, place);
        }
    }

    /// Calls `run` for each place that is listed for `work`. It may list places again.
    fn work_off(&mut self, work: Work, run: impl Fn(&mut Self, usize)) {
        if self.sockets.listed(work).is_empty() {
            return;
        }
        let mut places = mem::take(&mut self.spare_list);
        self.sockets.swap_list(work, &mut places);
        places.drain(..).for_each(|place| run(self, place));
        self.spare_list = places;
    }

    fn serve_ready(&mut self) {
        self.work_off(Work::Serve, Self::serve);
        self.was_flooded |= self.turn.flooded();
    }

    fn serve(&mut self, place: usize) {
        let Some(socket) = self.sockets.start(Work::Serve, place) else { return };
        match socket.serve(&mut self.scratch, &mut self.spans, &mut self.turn) {
            Served::Idle => {}
            Served::More => self.sockets.list(Work::Serve, place),
            Served::Waits(fetch) => {
                let queue = Arc::clone(&self.queue);
                crate::backend::fetchers::submit(&fetch, move || queue.push_fetched(place));
            }
            Served::Unopened if socket.stream.is_shaking() => {
                return self.sockets.list(Work::Handshake, place);
            }
            Served::Unopened => {
                if self.greet(place) {
                    self.serve(place);
                }
                return;
            }
            Served::Broken => return self.close(place, None),
        }
        self.sockets.list(Work::Flush, place);
        self.count(place);
        // A full chunk need not wait for the other connections.
        self.send_asks();
    }

    /// Takes the next step towards an open stream, and returns whether that was the last.
    fn greet(&mut self, place: usize) -> bool {
        let Some(socket) = self.sockets.get(place) else { return false };
        let was_shaking = socket.stream.is_shaking();
        match socket.stream.open(&self.certificates, self.turn.now) {
            Ok(Some(origin)) => {
                if origin.is_tls {
                    socket.connection.set_origin(origin, &self.turn);
                }
                return true;
            }
            Ok(None) if socket.stream.is_shaking() && !was_shaking => {
                self.sockets.list(Work::Handshake, place);
                self.plan_sweep();
            }
            Ok(None) => self.count(place),
            Err(_) => self.close(place, None),
        }
        false
    }

    /// Goes on with handshakes, oldest first, until their share of the turn is used up.
    fn shake_hands(&mut self) {
        if self.sockets.listed(Work::Handshake).is_empty() {
            return;
        }
        let (first, began) = (self.sockets.listed(Work::Handshake)[0], clock::now());
        self.work_off(Work::Handshake, |worker, place| {
            worker.sockets.start(Work::Handshake, place);
            if place != first && clock::now().since(began) > HANDSHAKES_PER_TURN {
                worker.sockets.list(Work::Handshake, place);
            } else if worker.greet(place) {
                worker.sockets.list(Work::Serve, place);
            }
        });
    }

    /// Flushes the next of the finished connections again, which closes them. Thousands that end
    /// together then delay no renewal.
    fn resume_closing(&mut self) {
        self.closes_left = CLOSES_PER_TURN;
        self.work_off(Work::Close, |worker, place| {
            worker.sockets.start(Work::Close, place);
            let has_room = worker.sockets.listed(Work::Flush).len() < CLOSES_PER_TURN;
            worker.sockets.list(if has_room { Work::Flush } else { Work::Close }, place);
        });
    }

    /// Closes killed connections, and lets the others continue after a pause.
    fn follow_orders(&mut self) {
        if !self.turn.follow_orders() {
            return;
        }
        // The order may be a new limit for idle connections.
        self.plan_sweep();
        for place in self.sockets.places() {
            let Some(socket) = self.sockets.get(place) else { continue };
            if socket.connection.client().is_killed() {
                self.close(place, Some("another client wants it closed (CLIENT KILL)"));
                continue;
            }
            socket.connection.advance(&mut self.turn);
            self.sockets.list(Work::Flush, place);
            self.count(place);
        }
    }

    /// Continues with the connections that stalled because the log was flooded.
    fn drain_flood(&mut self) {
        if self.was_flooded && !self.turn.flooded() {
            self.was_flooded = false;
            self.sockets.places().for_each(|place| self.sockets.resume(place, &self.turn));
        }
    }

    /// Sends what this turn has gathered to the host.
    fn send(&mut self) {
        if self.turn.is_slow() {
            self.turn.note_held_renewals(self.sockets.places().filter_map(|place| {
                let socket = self.sockets.get(place)?;
                socket.holds_renewal(&mut self.spans).then(|| socket.connection.id())
            }));
        }
        if self.turn.leaving() > 0 || self.turn.held_until().is_some() {
            self.plan_sweep();
        }
        self.send_reads();
        self.turn.finish(|id, ticket| self.sockets.find(id).is_some_and(|it| it.cover(ticket)));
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
                tracing::debug!("the host has stopped: a command gets no reply");
            }
        }
    }

    fn flush_pushes(&mut self) {
        if self.sockets.listed(Work::Push).is_empty() {
            return;
        }
        self.work_off(Work::Push, |worker, place| {
            worker.sockets.start(Work::Push, place);
            worker.sockets.list(Work::Flush, place);
        });
        self.work_off(Work::Flush, Self::flush);
    }

    /// Sends the replies of a connection in one call, and closes it if it is done.
    fn flush(&mut self, place: usize) {
        let Some(socket) = self.sockets.start(Work::Flush, place) else { return };
        // A client that has its reply must no longer be listed as blocked.
        socket.connection.publish_unblocked();
        socket.publish_wait(&self.waiters);
        let sent = socket.connection.flush(&mut socket.stream, &mut self.turn);
        if sent.is_err() || socket.is_deserted() {
            return self.close(place, None);
        }
        let (is_done, was_leaving) = (socket.connection.is_done(&self.turn), socket.is_leaving());
        if is_done && !socket.lingers(self.turn.now) {
            let Some(left) = self.closes_left.checked_sub(1) else {
                return self.sockets.list(Work::Close, place);
            };
            self.closes_left = left;
            return self.close(place, None);
        }
        if let Some(job) = socket.connection.take_job() {
            let line = (socket.connection.id(), &self.queue);
            socket.leash.take(job, line, &self.turn, &self.data_dir);
        }
        socket.connection.publish();
        let has_unsent = socket.connection.unsent() > 0;
        let must_retry = socket.connection.awaits_login() || socket.connection.awaits_room();
        let excess = has_unsent.then(|| socket.connection.excess(&self.turn)).flatten();
        // No further event announces the bytes that arrived before it began to linger.
        // Nor does any announce room that a write has left.
        if (is_done && !was_leaving) || (has_unsent && socket.stream.has_yielded()) {
            self.sockets.list(Work::Serve, place);
        }
        self.sockets.resume(place, &self.turn);
        if is_done || has_unsent || must_retry {
            self.plan_sweep();
        }
        if excess.is_some() {
            self.close(place, excess);
        }
        self.count(place);
    }

    /// Counts the memory of a connection, and closes connections while all hold too much.
    fn count(&mut self, place: usize) {
        self.sockets.count(place);
        self.free_memory();
    }

    fn free_memory(&mut self) {
        while let Some(place) = self.sockets.victim(&mut self.turn) {
            self.close(place, Some("client.memory_max is used up, and it has most of it"));
        }
    }

    /// Tells the gateway and the etcd API what the Redis clients of this worker hold.
    fn publish_memory(&mut self) {
        let held = self.sockets.memory_of_clients() / MEMORY_STEP * MEMORY_STEP;
        if held != self.published_memory {
            self.memory.note_worker(mem::replace(&mut self.published_memory, held), held);
        }
    }

    /// Makes the gateway and the etcd API close stalled connections while they hold much memory.
    fn reclaim_from_apis(&self) {
        while self.memory.of_apis() > self.turn.front.limits.memory / 4 && self.memory.reclaim() {}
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
        let (mut watch, mut is_starved) = (self.turn.front.tuning.idle_max().is_some(), false);
        for place in self.sockets.places() {
            let Some(socket) = self.sockets.get(place) else { continue };
            socket.connection.check_progress(&self.turn);
            if socket.connection.give_up(&mut self.turn) {
                self.sockets.list(Work::Flush, place);
            }
            self.sockets.resume(place, &self.turn);
            let Some(socket) = self.sockets.get(place) else { continue };
            let excess = socket.connection.excess(&self.turn);
            watch |= socket.connection.unsent() > 0 || socket.is_leaving();
            watch |= socket.connection.is_spare() || socket.connection.awaits_log();
            watch |= socket.connection.awaits_login() || socket.stream.is_shaking();
            is_starved |= socket.connection.awaits_room();
            if excess.is_some() || socket.has_left(self.turn.now) {
                self.close(place, excess);
            } else if socket.stream.is_overdue(self.turn.now) {
                self.sockets.list(Work::Handshake, place);
            }
        }
        // A client may have stopped reading replies that were spared.
        self.free_memory();
        if is_starved {
            self.reclaim_from_apis();
        }
        if watch || is_starved {
            self.plan_sweep();
        }
        self.work_off(Work::Flush, Self::flush);
        self.send_reads();
        self.send_asks();
    }

    /// The front end stops: closes what is quiet, and everything once the deadline has passed.
    fn wind_up(&mut self) {
        self.turn.stopping = true;
        let late = self.halt.deadline().is_some_and(|deadline| self.turn.now >= deadline);
        for place in self.sockets.places() {
            let Some(socket) = self.sockets.get(place) else { continue };
            socket.connection.stop(&mut self.turn);
            if late || socket.connection.is_done(&self.turn) {
                self.close(place, None);
            }
        }
        self.send_asks();
    }

    /// Closes a connection; `excess` says why, if it is not the client's own wish.
    fn close(&mut self, place: usize, excess: Option<&'static str>) {
        let Some(mut socket) = self.sockets.remove(place) else { return };
        if let Some(reason) = excess {
            let client = socket.connection.client().id();
            tracing::warn!(client, reason, "closing a client connection");
        }
        socket.publish_closing(&self.waiters);
        socket.connection.say_farewell(&mut socket.stream);
        socket.connection.abandon(&mut self.turn);
        self.send_asks();
        socket.stream.conclude();
        if let Err(error) = self.poll.registry().deregister(&mut socket.stream.wire) {
            tracing::debug!(%error, "cannot deregister a socket that is being closed");
        }
        let is_counted = socket.stream.wire.is_counted();
        self.turn.shared.connections.fetch_sub(is_counted.into(), Ordering::Relaxed);
    }
}
