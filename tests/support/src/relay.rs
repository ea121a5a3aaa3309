//! A long link: a TCP relay that delays everything and can limit the rate.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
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

#[derive(Debug)]
struct Link {
    delay: Duration,
    /// Zero if there is no limit.
    bytes_per_second: AtomicU64,
    busy_until: Mutex<Instant>,
    is_closed: AtomicBool,
}

impl Relay {
    /// Leads to `to` with this `delay` in each direction, until it is dropped.
    pub fn start(to: SocketAddr, delay: Duration) -> Result<Self> {
        let listener = TcpListener::bind((to.ip(), 0))?;
        let (bytes_per_second, is_closed) = Default::default();
        let link =
            Link { delay, bytes_per_second, busy_until: Mutex::new(Instant::now()), is_closed };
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
        let mut busy_until = self.busy_until.lock().unwrap_or_else(PoisonError::into_inner);
        *busy_until = Instant::now().max(*busy_until) + takes;
        *busy_until
    }
}

fn connect(near: TcpStream, to: SocketAddr, link: &Arc<Link>) -> Result<()> {
    let far = TcpStream::connect(to)?;
    pass(near.try_clone()?, far.try_clone()?, link.delay, Some(Arc::clone(link)))?;
    pass(far, near, link.delay, None)
}

/// Copies one direction of a connection until it ends.
fn pass(
    mut source: TcpStream,
    mut sink: TcpStream,
    delay: Duration,
    link: Option<Arc<Link>>,
) -> Result<()> {
    sink.set_nodelay(true)?;
    let (way, arrivals) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 32 * 1024];
        while let Ok(count @ 1..) = source.read(&mut buffer) {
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
