//! The RESP front end: sockets of clients on one side, the seam to the core on the other.
//!
//! One thread accepts, and each I/O worker runs an event loop over its share of the connections.
//! [`warlock_node::client`] implements the protocol.
//!
//! The loops use `mio` instead of async tasks, because a turn of the loop is the batch: it costs
//! one chunk, one write per connection and one sleep. A task per connection would pay a wake, a
//! channel send and a proposal for each command.

mod accept;
mod answers;
mod gathering;
mod jobs;
mod limits;
mod listeners;
mod nap;
mod passer;
mod process;
mod refusals;
mod relay;
mod session;
mod socket;
mod sockets;
mod stream;
mod unix;
mod waiters;
mod wire;
mod worker;

#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use warlock_bridge::budget::ClientMemory;
use warlock_node::Shared;
use warlock_node::api::worker::WorkerRequest;
use warlock_node::client::limits::Limits;
use warlock_node::client::{Front, Identity, Turn};
use warlock_paxos::{Instant, Span};
use warlock_wal::AnchoredPath;

use crate::process::clock;
use crate::tls::Certificates;

pub use answers::AnswerQueue;
pub(crate) use limits::BACKLOG;
pub use listeners::Listeners;
pub(crate) use relay::Relay;
pub use unix::{SocketFile, SocketFileError};
pub use waiters::Waiters;

use accept::Acceptor;
use process::Process;
use refusals::Refusals;
use worker::Worker;

/// A running front end.
pub struct FrontHandle {
    /// The queue of answers to each worker, by worker index.
    pub queues: Vec<Arc<AnswerQueue>>,
    pub waiters: Arc<Waiters>,
    pub address: SocketAddr,
    /// What the clients hold of `client.memory_max`.
    pub(crate) memory: Arc<ClientMemory>,
    halt: Arc<Halt>,
    acceptor: Arc<mio::Waker>,
    threads: Vec<JoinHandle<()>>,
}

/// How the front end is told to stop.
#[derive(Debug, Default)]
struct Halt {
    /// Set once: no new connections, no new commands.
    stopping: AtomicBool,
    /// When connections are closed whether or not their replies have gone out.
    deadline: Mutex<Option<Instant>>,
}

impl Halt {
    /// How long replies may still go out; `None` while the front end is not stopping.
    fn deadline(&self) -> Option<Instant> {
        self.stopping.load(Ordering::Acquire).then(|| *self.deadline.lock()).flatten()
    }
}

/// Starts `workers` I/O workers, and the thread that accepts clients on `listeners`.
pub fn start(
    listeners: Listeners,
    workers: usize,
    limits: Limits,
    identity: Identity,
    data_dir: &AnchoredPath,
    shared: Arc<Shared>,
    certificates: Arc<Certificates>,
    asks: UnboundedSender<WorkerRequest>,
) -> io::Result<FrontHandle> {
    let address = listeners.address()?;
    let mut front = Front::new(limits, identity, address.port(), workers, Box::new(Process));
    front.unix_socket = listeners.unix_socket();
    let front = Arc::new(front);
    let (halt, mut prepared) = (Arc::new(Halt::default()), Vec::new());
    let (waiters, memory) = (Arc::new(Waiters::new()?), Arc::<ClientMemory>::default());
    for index in 0..front.workers {
        let turn = Turn::new(index, Arc::clone(&front), Arc::clone(&shared));
        prepared.push(Worker::new(
            turn,
            Arc::clone(&halt),
            Arc::clone(&certificates),
            data_dir.clone(),
            asks.clone(),
            Arc::clone(&waiters),
            Arc::clone(&memory),
        )?);
    }
    let queues: Vec<_> = prepared.iter().map(|worker| Arc::clone(&worker.queue)).collect();
    let refusals = Refusals::new(certificates);
    let acceptor =
        Acceptor::new(listeners, front, Arc::clone(&halt), shared, queues.clone(), refusals)?;
    let waker = Arc::clone(&acceptor.waker);
    let mut handle = FrontHandle {
        queues,
        waiters,
        address,
        memory,
        halt,
        acceptor: waker,
        threads: Vec::new(),
    };
    for (index, worker) in prepared.into_iter().enumerate() {
        let all = handle.queues.clone();
        handle.spawn(format!("client-io-{index}"), move || worker.run(&all))?;
    }
    handle.spawn("client-accept".to_owned(), move || acceptor.run())?;
    Ok(handle)
}

impl FrontHandle {
    /// What makes connections for the gateway at `local`.
    pub(crate) fn relay(&self, local: SocketAddr) -> Relay {
        Relay::new(self.queues.clone(), Arc::clone(&self.halt), local)
    }

    /// Stops accepting connections and commands, lets replies of commands that were taken go out
    /// for at most `patience`, then closes all connections and waits for the threads to end.
    pub fn stop(mut self, patience: Span) {
        self.signal(clock::now().after(patience));
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the front end panicked");
            }
        }
    }

    fn spawn(&mut self, name: String, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.threads.push(std::thread::Builder::new().name(name).spawn(body)?);
        Ok(())
    }

    fn signal(&self, deadline: Instant) {
        *self.halt.deadline.lock() = Some(deadline);
        self.halt.stopping.store(true, Ordering::Release);
        if let Err(error) = self.acceptor.wake() {
            tracing::error!(%error, "cannot wake the accepting thread");
        }
        self.queues.iter().for_each(|queue| queue.wake());
    }
}

impl Drop for FrontHandle {
    /// Threads that are not waited for still end.
    fn drop(&mut self) {
        if !self.threads.is_empty() {
            self.signal(clock::now());
        }
    }
}
