//! Clients that wait, listen and cache: the actors of `warlock-sim`, with threads and sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use warlock_checkers::actors::{Actor, Journal, Pace, Phase, Role, Step, Tally};
use warlock_checkers::check::{TtlBound, Violation, judge_journal};

use crate::wait::{PATIENCE, poll};

/// The patience is longer than what a node gives itself.
const PACE: Pace =
    Pace { think_ns: 20_000_000, stay_ns: 5_000_000_000, patience_ns: 6_000_000_000 };

/// So many of a thousand elements go to the quiet queue.
const QUIET_PER_MILLE: u64 = 2;

/// How long a node may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Longest time between two looks at whether the run is over.
const LOOK: Duration = Duration::from_millis(100);

/// By how many parts of a million log time may be faster than true time: all nodes have the same
/// true clock, which is read in whole microseconds, and the shortest wait is one of 20 ms.
pub(crate) const RATE_ERROR_PPM: u64 = 100;

/// Producers, consumers, subscribers and caches at work. They stop when this is dropped.
#[derive(Debug)]
pub struct Audience {
    stage: Arc<Stage>,
    threads: Vec<JoinHandle<()>>,
}

/// What all actors share.
#[derive(Debug)]
struct Stage {
    nodes: Vec<SocketAddr>,
    began: Instant,
    journal: Mutex<Journal>,
    is_over: AtomicBool,
}

impl Audience {
    /// Sets them to work on these nodes, which count from 1. Times are those since `began`.
    /// Nodes that have side servers get no script that they would have to take back.
    /// `slowness` multiplies the pauses of all but the actor that closes.
    #[must_use]
    pub fn start(
        nodes: &[SocketAddr],
        have_sides: bool,
        seed: u64,
        slowness: u64,
        phase: Phase,
        began: Instant,
    ) -> Self {
        let (journal, is_over) = (Mutex::default(), AtomicBool::new(false));
        let stage = Arc::new(Stage { nodes: nodes.to_vec(), began, journal, is_over });
        stage.journal().phase = phase;
        stage.journal().hides_places = true;
        stage.journal().lacks_undo = have_sides;
        let roles = [
            Role::of_queues(QUIET_PER_MILLE),
            Role::of_messages(),
            Role::of_locks(),
            vec![Role::Closer],
        ];
        let threads = roles.concat().into_iter().enumerate().map(|(number, role)| {
            let stage = Arc::clone(&stage);
            let think_ns = PACE.think_ns * if role == Role::Closer { 1 } else { slowness };
            let pace = Pace { think_ns, ..PACE };
            thread::spawn(move || stage.play(Actor::new(number, role, pace, seed), number))
        });
        Self { threads: threads.collect(), stage }
    }

    /// How often things have happened so far.
    #[must_use]
    pub fn tally(&self) -> Tally {
        self.stage.journal().tally()
    }

    /// The master has just been killed: nothing that is pushed from now on goes to its clients.
    pub fn note_master_dead(&self, node: u16) {
        self.stage.journal().note_master_dead(node, self.stage.now_ns());
    }

    /// The cluster has been healthy for so long: nothing goes to clients that had gone before.
    pub(crate) fn note_healthy_for(&self, span: Duration) {
        let (mut journal, now_ns) = (self.stage.journal(), self.stage.now_ns());
        let span_ns = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        journal.note_settled(now_ns.saturating_sub(span_ns), now_ns);
    }

    /// Has all who wait served and the queues emptied, in a healthy cluster, and judges everything.
    /// `outages_ns` are the times in which no node ran.
    ///
    /// # Errors
    /// What does not hold.
    pub fn close(&self, outages_ns: Vec<(u64, u64)>) -> Result<Tally, Violation> {
        self.stage.journal().phase = Phase::Closing;
        // What is not done in time is for the checkers to name.
        let _ = poll(PATIENCE, || {
            self.stage.journal().is_complete().then_some(()).ok_or_else(String::new)
        });
        let journal = self.stage.journal();
        judge_journal(&journal, &TtlBound { rate_error_ppm: RATE_ERROR_PPM, outages_ns })?;
        Ok(journal.tally())
    }

    /// All that they did and heard, for a person.
    pub(crate) fn story(&self) -> String {
        self.stage.journal().to_string()
    }
}

impl Drop for Audience {
    fn drop(&mut self) {
        self.stage.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // One that panicked has poisoned the journal or left a deed open, and that was told.
            let _ = thread.join();
        }
    }
}

impl Stage {
    /// Carries the bytes of an actor, which begins with the node behind the one at `position`.
    fn play(&self, mut actor: Actor, mut position: usize) {
        let (mut stream, mut step) = (None::<TcpStream>, Step::Rest);
        while !self.is_over.load(Ordering::Relaxed) {
            step = match (step, &mut stream) {
                (Step::Connect, _) => {
                    position = (position + 1) % self.nodes.len();
                    let node = u16::try_from(position + 1).expect("at most 7 nodes");
                    stream = connect(self.nodes[position]);
                    let connected = |_| actor.connected(node, self.now_ns(), &self.journal());
                    stream.as_ref().map_or(Step::Rest, connected)
                }
                (Step::Send(bytes), Some(stream)) => match stream.write_all(&bytes) {
                    Ok(()) => Step::Rest,
                    Err(_) => self.lose(&mut actor),
                },
                (Step::HangUp, _) => {
                    stream = None;
                    Step::Rest
                }
                (Step::Rest | Step::Send(_), stream) => self.rest(&mut actor, stream.as_mut()),
            };
        }
    }

    /// Waits for bytes until the actor is due.
    fn rest(&self, actor: &mut Actor, stream: Option<&mut TcpStream>) -> Step {
        let span = Duration::from_nanos(actor.due_ns().saturating_sub(self.now_ns())).min(LOOK);
        match stream {
            _ if span.is_zero() => {}
            None => thread::park_timeout(span),
            Some(stream) => {
                let mut bytes = [0; 16 * 1024];
                let read =
                    stream.set_read_timeout(Some(span)).and_then(|()| stream.read(&mut bytes));
                match read.map_err(|error| error.kind()) {
                    Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                    Ok(0) | Err(_) => return self.lose(actor),
                    Ok(count) => {
                        let mut journal = self.journal();
                        return actor.receive(&bytes[..count], self.now_ns(), &mut journal);
                    }
                }
            }
        }
        // The clock is read under the lock: deeds are in the order of their times.
        let mut journal = self.journal();
        actor.step(self.now_ns(), &mut journal)
    }

    fn lose(&self, actor: &mut Actor) -> Step {
        let mut journal = self.journal();
        actor.closed(self.now_ns(), &mut journal);
        Step::HangUp
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().expect("no actor panics")
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).expect("a run is shorter than centuries")
    }
}

fn connect(address: SocketAddr) -> Option<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).ok()?;
    stream.set_nodelay(true).ok().map(|()| stream)
}
