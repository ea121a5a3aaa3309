//! A long link: a TCP relay that delays everything, and can limit the rate and record.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crate::Result;

/// The queue that one connection may build up. Beyond it the relay stops reading.
const QUEUE_MAX: Duration = Duration::from_millis(20);

/// Takes connections and passes them on. All of them share the rate on their way in.
#[derive(Debug)]
pub struct Relay {
    /// Where it takes connections.
    pub address: SocketAddr,
    link: Arc<Link>,
}

type Tape = Mutex<Vec<u8>>;

#[derive(Debug)]
struct Link {
    delay: Duration,
    /// Zero if there is no limit.
    bytes_per_second: AtomicU64,
    busy_until: Mutex<Instant>,
    is_closed: AtomicBool,
    /// The bytes of each direction of each connection, once somebody wants them.
    recording: OnceLock<Mutex<Vec<Arc<Tape>>>>,
}

impl Relay {
    /// Leads to `to` with this `delay` in each direction, until it is dropped.
    pub fn start(to: SocketAddr, delay: Duration) -> Result<Self> {
        let listener = TcpListener::bind((to.ip(), 0))?;
        let (bytes_per_second, is_closed, recording) = Default::default();
        let busy_until = Mutex::new(Instant::now());
        let link = Link { delay, bytes_per_second, busy_until, is_closed, recording };
        let relay = Self { address: listener.local_addr()?, link: Arc::new(link) };
        let link = Arc::clone(&relay.link);
        thread::spawn(move || {
            let is_open = |_: &TcpStream| !link.is_closed.load(Ordering::Relaxed);
            for near in listener.incoming().flatten().take_while(is_open) {
                // The caller sees a closed connection, and tries again.
                let _ = connect(near, to, &link);
            }
        });
        Ok(relay)
    }

    /// Limits the rate towards its target.
    pub fn set_rate(&self, megabits: u64) {
        self.link.bytes_per_second.store(megabits * 125_000, Ordering::Relaxed);
    }

    /// Records the connections that begin from now on.
    pub fn record(&self) {
        self.link.recording.get_or_init(Mutex::default);
    }

    /// Whether a recorded connection has carried these bytes.
    pub fn has_seen(&self, wanted: &[u8]) -> bool {
        let tapes = self.link.recording.get().map(|tapes| locked(tapes).clone());
        let mut copies = tapes.iter().flatten().map(|tape| locked(tape).clone());
        copies.any(|bytes| bytes.windows(wanted.len()).any(|it| it == wanted))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.link.is_closed.store(true, Ordering::Relaxed);
        // This wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

impl Link {
    /// Queues so many bytes, and tells when the last of them has left.
    fn carry(&self, bytes: usize) -> Instant {
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        let takes =
            Duration::from_nanos((bytes as u64 * 1_000_000_000).checked_div(rate).unwrap_or(0));
        let mut busy_until = locked(&self.busy_until);
        *busy_until = Instant::now().max(*busy_until) + takes;
        *busy_until
    }

    /// Where one direction of a new connection is recorded, if it is.
    fn tape(&self) -> Option<Arc<Tape>> {
        let tape = Arc::default();
        locked(self.recording.get()?).push(Arc::clone(&tape));
        Some(tape)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn connect(near: TcpStream, to: SocketAddr, link: &Arc<Link>) -> Result<()> {
    let far = TcpStream::connect(to)?;
    pass(near.try_clone()?, far.try_clone()?, link.delay, link.tape(), Some(Arc::clone(link)))?;
    pass(far, near, link.delay, link.tape(), None)
}

/// Copies one direction of a connection until it ends.
fn pass(
    mut source: TcpStream,
    mut sink: TcpStream,
    delay: Duration,
    tape: Option<Arc<Tape>>,
    link: Option<Arc<Link>>,
) -> Result<()> {
    sink.set_nodelay(true)?;
    let (way, arrivals) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 32 * 1024];
        while let Ok(count @ 1..) = source.read(&mut buffer) {
            if let Some(tape) = &tape {
                locked(tape).extend_from_slice(&buffer[..count]);
            }
            let left = link.as_ref().map_or_else(Instant::now, |link| link.carry(count));
            if way.send((left + delay, buffer[..count].to_vec())).is_err() {
                return;
            }
            thread::sleep(left.saturating_duration_since(Instant::now() + QUEUE_MAX));
        }
    });
    thread::spawn(move || {
        for (due, bytes) in arrivals {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if sink.write_all(&bytes).is_err() {
                break;
            }
        }
        // The other end may be gone already.
        let _ = sink.shutdown(Shutdown::Both);
    });
    Ok(())
}
