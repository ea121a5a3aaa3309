//! Threads that wait for the disk of an engine, so that I/O workers and the applier need not.
//!
//! They start when they are first needed: a node without an engine has none.

use std::collections::BTreeMap;
use std::sync::{Arc, Once, mpsc};
use std::thread;

use parking_lot::{Condvar, Mutex};
use warlock_paxos::{Instant, Span};
use warlock_store::Fetch;

/// Reads that are under way at once. A disk answers many nearly as fast as one.
const THREADS: usize = 16;

/// Keys of a client that a thread takes at a time: other clients keep the other threads busy.
const PART: usize = 16;

/// For each of its keys a fetch lets later ones go first for so long: who asks for one key does not
/// wait for all the pipelines of others, and those do not starve.
const PATIENCE_NANOS_PER_KEY: u64 = 4_000_000;

static QUEUE: Mutex<Queue> = Mutex::new(Queue { parts: BTreeMap::new(), arrivals: 0 });
static FILLED: Condvar = Condvar::new();
static STARTED: Once = Once::new();

struct Queue {
    /// By when they are due, then by their arrival.
    parts: BTreeMap<(Instant, u64), (Fetch, Arc<Ending>)>,
    arrivals: u64,
}

/// Says that the last part of a fetch is over, whatever has become of it.
struct Ending(Box<dyn Fn() + Send + Sync>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0();
    }
}

/// Has `fetch` run, and calls `then` on any thread.
pub(crate) fn submit(fetch: &Fetch, then: impl Fn() + Send + Sync + 'static) {
    enqueue(fetch, PART, Ending(Box::new(then)));
}

/// Returns when `fetch` has run, on as many threads as are worth a wake.
pub(crate) fn run(fetch: &Fetch) {
    if fetch.count() > 1 {
        let (done, wait) = mpsc::channel();
        let part = fetch.count().div_ceil(THREADS).max(PART / 2);
        enqueue(fetch, part, Ending(Box::new(move || _ = done.send(()))));
        let _ = wait.recv();
    }
}

fn enqueue(fetch: &Fetch, part: usize, ending: Ending) {
    STARTED.call_once(|| {
        for _ in 0..THREADS {
            let started = thread::Builder::new().name("fetcher".to_owned()).spawn(serve);
            started.unwrap_or_else(|error| {
                crate::process::log::fatal(&format!("cannot start a thread: {error}"))
            });
        }
    });
    let patience = Span::from_nanos(PATIENCE_NANOS_PER_KEY * fetch.count() as u64);
    let (due, ending) = (crate::process::clock::now().after(patience), Arc::new(ending));
    for part in fetch.parts(part) {
        let Queue { parts, arrivals } = &mut *QUEUE.lock();
        *arrivals += 1;
        parts.insert((due, *arrivals), (part, Arc::clone(&ending)));
        FILLED.notify_one();
    }
}

fn serve() {
    crate::process::priority::lower();
    loop {
        let mut queue = QUEUE.lock();
        FILLED.wait_while(&mut queue, |queue| queue.parts.is_empty());
        let job = queue.parts.pop_first();
        drop(queue);
        job.iter().for_each(|(_, (part, _))| part.run());
    }
}
