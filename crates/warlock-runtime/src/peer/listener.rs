//! Accepts connections from other nodes, and delivers their messages.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use warlock_paxos::Message;

use super::admit::{Closed, Inbound, admit};
use super::context::{Context, PeerEvent};
use super::frame::FrameBuffer;
use super::handshake::{HandshakeError, Lane, Mismatch};
use super::limits::{ACKNOWLEDGED_MIN, HANDSHAKE_TIME_MAX, RENEWAL_TIME_MAX};
use super::retry::LogLimiter;
use super::secure::{Credentials, Incoming};
use crate::process::files::HANDSHAKES_MAX;

/// The pause after a failed `accept`, which usually means that file descriptors ran out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves each incoming connection in its own task.
pub(super) struct Listener {
    context: Arc<Context>,
    /// The connections that are in their handshake, oldest first.
    handshakes: Mutex<BTreeMap<u64, AbortHandle>>,
    limiter: Mutex<LogLimiter>,
}

impl Listener {
    pub(super) fn new(context: Arc<Context>) -> Arc<Self> {
        Arc::new(Self { context, handshakes: Mutex::default(), limiter: LogLimiter::new().into() })
    }

    /// Never returns. Dropping the future ends all incoming connections.
    pub(super) async fn run(self: Arc<Self>, socket: TcpListener) {
        let (mut tasks, mut next) = (JoinSet::new(), 0);
        loop {
            tokio::select! {
                accepted = socket.accept() => match accepted {
                    Ok((stream, from)) => {
                        // Held until the task is in the map, so that it cannot remove itself first.
                        let mut handshakes = self.handshakes.lock();
                        if handshakes.len() >= HANDSHAKES_MAX
                            && let Some((_, oldest)) = handshakes.pop_first()
                        {
                            oldest.abort();
                        }
                        let task = Arc::clone(&self).serve(next, stream, from);
                        handshakes.insert(next, tasks.spawn(task));
                        next += 1;
                    }
                    Err(error) => {
                        self.warn(&format!("cannot accept: {error}"));
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = tasks.join_next() => {}
            }
        }
    }

    async fn serve(self: Arc<Self>, id: u64, socket: TcpStream, from: SocketAddr) {
        let admitted = timeout(HANDSHAKE_TIME_MAX, admit(&self.context, socket)).await;
        self.handshakes.lock().remove(&id);
        match admitted.unwrap_or(Err(Closed::Timeout)) {
            Ok((inbound, stream)) => {
                let stream = Incoming::new(stream);
                let (peer, lane) = (inbound.link.node, inbound.lane);
                tracing::info!(%peer, %from, ?lane, "the peer connected");
                let reason = self.receive(inbound, stream).await;
                let reason = reason.unwrap_or_else(|error| error.to_string());
                tracing::info!(%peer, ?lane, %reason, "connection from the peer ended");
            }
            Err(Closed::Answered(node)) => tracing::debug!(%node, %from, "answered a request"),
            // Both are usual while keys are replaced. If they last, the dialer logs them.
            Err(
                reason @ (Closed::Member(_, Mismatch::RetiredSecret)
                | Closed::Failed(HandshakeError::Io(_))),
            ) => tracing::debug!(%from, %reason, "peer connection closed"),
            Err(reason) => match (self.limiter.lock().admit(&reason.to_string()), &reason) {
                (None, _) => {}
                // Another cluster may have had a member at this address. That member may be this
                // node, if it bootstrapped a cluster while its volume was not mounted.
                (Some(times), Closed::Outsider(Mismatch::OtherCluster(_))) => {
                    tracing::warn!(%from, %reason, times, "another cluster looks for a node here");
                }
                (Some(times), Closed::Unwarranted(_)) => {
                    tracing::warn!(%from, %reason, times, "a second cluster has this one's state");
                }
                // Otherwise the problem is the dialer's, which was told.
                (Some(times), _) => tracing::info!(%from, %reason, times, "peer connection closed"),
            },
        }
    }

    /// Delivers messages in its turn, and not for long after the connection should have been
    /// renewed. Returns the reason of its end, for the log.
    async fn receive(self: &Arc<Self>, inbound: Inbound, stream: Incoming) -> io::Result<String> {
        let Inbound { lane, number, terms, .. } = inbound;
        let link = Arc::clone(&inbound.link);
        let Ok(_turn) = timeout(RENEWAL_TIME_MAX, link.lane(lane).turn.lock()).await else {
            return Ok("the connection that it renews has not ended".to_owned());
        };
        let (stream, runtime) = match lane {
            Lane::Main | Lane::Content => (stream, Handle::current()),
            Lane::Snapshots => {
                (stream.move_to(&self.context.streams)?, self.context.streams.clone())
            }
        };
        // In a task of its own, a message polls only its socket. Dropping the set ends the task.
        let (listener, mut task) = (Arc::clone(self), JoinSet::new());
        task.spawn_on(async move { listener.deliver(inbound, stream).await }, &runtime);
        let mut newest = link.lane(lane).newest.subscribe();
        // The link keeps the sender alive, so this cannot fail.
        let replaced = async { _ = newest.wait_for(|newest| *newest != number).await };
        let overdue = async {
            self.context.outlived(terms, Credentials::requires_tls).await;
            sleep(RENEWAL_TIME_MAX).await;
        };
        let reason = tokio::select! {
            Some(ended) = task.join_next() => return ended?,
            () = replaced => "replaced by a newer connection",
            () = overdue => "its secret is retired, or TLS is required",
        };
        // The turn must last until nothing more is delivered.
        task.shutdown().await;
        Ok(reason.to_owned())
    }

    async fn deliver(&self, inbound: Inbound, mut stream: Incoming) -> io::Result<String> {
        let Inbound { link, lane, number, boot, .. } = inbound;
        let newest = &link.lane(lane).newest;
        let (mut buffer, mut unacknowledged) = (FrameBuffer::new(), 0);
        loop {
            let count = stream.read(buffer.space()).await?;
            if count == 0 {
                let within = if buffer.is_empty() { "" } else { " within a frame" };
                return Ok(format!("closed by the peer{within}"));
            }
            link.metrics.received_bytes.inc_by(count as u64);
            unacknowledged += count;
            if lane != Lane::Main && unacknowledged >= ACKNOWLEDGED_MIN {
                // The sender's buffer is small, and a delayed ACK would stall it for 40 ms.
                let _ = sockopt::set_tcp_quickack(stream.socket(), true);
                unacknowledged = 0;
            }
            let messages = buffer.decode().map_err(|error| {
                self.warn(&format!("{} sends invalid data: {error}", link.node));
                io::Error::other(error)
            })?;
            if messages.is_empty() || *newest.borrow() != number {
                continue;
            }
            for message in &messages {
                if let Message::Ack(ack) = message
                    && let Some(took) = link.main.outbox.answered(ack.round)
                {
                    link.content.outbox.note_round_trip(took);
                    link.snapshots.outbox.note_round_trip(took);
                }
            }
            link.metrics.received_messages.inc_by(messages.len() as u64);
            if !self.context.report(PeerEvent::Messages { from: link.node, start: boot, messages })
            {
                return Ok(Closed::Stopping.to_string());
            }
        }
    }

    fn warn(&self, reason: &str) {
        if let Some(times) = self.limiter.lock().admit(reason) {
            tracing::warn!(%reason, times, "error on the peer port");
        }
    }
}
