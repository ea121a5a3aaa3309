//! Connections that the gateway makes on behalf of its HTTP clients (G1).

use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use warlock_node::client::{Endpoint, Origin};

use super::Halt;
use super::answers::{AnswerQueue, Arrival};
use super::wire::{Relayed, Wire};

/// Hands socket pairs to the I/O workers. The gateway limits their number, and they never take the
/// place of a client under `client.connections_max`.
pub(crate) struct Relay {
    queues: Vec<Arc<AnswerQueue>>,
    halt: Arc<Halt>,
    /// The address of the gateway.
    local: SocketAddr,
    next: AtomicUsize,
}

impl Relay {
    pub(super) const fn new(
        queues: Vec<Arc<AnswerQueue>>,
        halt: Arc<Halt>,
        local: SocketAddr,
    ) -> Self {
        Self { queues, halt, local, next: AtomicUsize::new(0) }
    }

    /// A connection that is judged like a TCP connection from `peer` with this `origin`.
    pub(crate) fn connect(&self, peer: SocketAddr, origin: Origin) -> io::Result<UnixStream> {
        if self.halt.stopping.load(Ordering::Acquire) {
            return Err(io::Error::other("the node is stopping"));
        }
        let (near, far) = UnixStream::pair()?;
        far.set_nonblocking(true)?;
        let peer = Endpoint::Tcp(peer);
        let origin = Origin { is_gateway: true, ..origin };
        let relayed = Box::new(Relayed { origin, local: self.local });
        let wire = Wire::Relayed(mio::net::UnixStream::from_std(far), relayed);
        let worker = self.next.fetch_add(1, Ordering::Relaxed) % self.queues.len();
        self.queues[worker].push_arrival(Arrival { wire, peer, is_spare: false });
        Ok(near)
    }
}
