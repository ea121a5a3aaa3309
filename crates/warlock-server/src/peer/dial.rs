//! The outgoing connections to one peer: dials, writes the outbox, and dials again.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use rustix::net::sockopt;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use warlock_node::{PeerFacts, Rejection};

use super::context::{Context, Link, PeerEvent, tune};
use super::handshake::{Accept, HandshakeError, Hello, Lane, Mismatch, Reply, check_member};
use super::limits::{HANDSHAKE_TIME_MAX, RETRY_MAX, WRITE_FRAMES_MAX, WRITE_STALL_MAX};
use super::outbox::Outbox;
use super::request;
use super::retry::{LogLimiter, backoff};

/// The type of service "minimize delay" (RFC 1349), for which Linux has a separate queue.
const LOW_DELAY: u8 = 0x10;

/// Why there is no connection to a member.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// The peer's boot could not be written to the identity file.
    #[error(transparent)]
    Record(io::Error),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
}

/// Keeps one lane to a peer connected. The dialer of the main lane also opens the content lane.
pub(super) struct Dialer {
    link: Arc<Link>,
    lane: Lane,
    context: Arc<Context>,
    /// Failed attempts so far. Selects the address to dial.
    failures: usize,
}

impl Dialer {
    pub(super) const fn new(link: Arc<Link>, lane: Lane, context: Arc<Context>) -> Self {
        Self { link, lane, context, failures: 0 }
    }

    /// Returns only when the node is stopping.
    pub(super) async fn run(mut self) {
        let (mut waits, mut limiter) = (backoff(), LogLimiter::new());
        loop {
            if self.lane != Lane::Main {
                // Waits until the peer accepts this lane. The link keeps the sender alive.
                let _ = self.link.lanes.subscribe().wait_for(|it| *it > self.lane as u8).await;
            }
            match self.connect().await {
                Ok((streams, accept)) => {
                    limiter.reset();
                    let since = Instant::now();
                    if !self.serve(streams, accept).await {
                        return;
                    }
                    // A peer that accepts and closes at once is dialed no faster than one that
                    // refuses.
                    if since.elapsed() >= RETRY_MAX {
                        waits = backoff();
                    }
                }
                Err(reason) => {
                    // At the first attempt, the peer may not know the membership yet.
                    if self.lane == Lane::Main
                        && self.failures > 0
                        && let Some(times) = limiter.admit(&reason.to_string())
                    {
                        let (peer, address) = (self.link.node, self.address());
                        tracing::warn!(%peer, %address, %reason, times, "no connection");
                    }
                    self.failures += 1;
                }
            }
            tokio::select! {
                () = sleep(waits.next().unwrap_or(RETRY_MAX)) => {}
                () = self.link.lane(self.lane).outbox.peer_seen.notified() => {}
            }
        }
    }

    fn address(&self) -> &str {
        &self.link.addresses[self.failures % self.link.addresses.len()]
    }

    /// Writes to the connections until one breaks. Returns false if the node is stopping.
    async fn serve(&self, streams: Streams, accept: Accept) -> bool {
        let (peer, link) = (self.link.node, &*self.link);
        let (address, lane) = (self.address(), self.lane);
        link.lanes.send_replace(accept.lanes);
        let version = &accept.software;
        tracing::info!(%peer, %address, ?lane, %version, "connected to the peer");
        let (stream, content) = streams;
        for (outbox, it) in self.outboxes().zip(content.iter().chain([&stream])) {
            outbox.open(&it.socket, it.version);
        }
        let is_main = lane == Lane::Main;
        let Accept { software: version, backend, client_address: client_addr, .. } = accept;
        let up = PeerEvent::Up { node: peer, facts: PeerFacts { backend, version, client_addr } };
        let wanted = !is_main || self.context.report(up);
        let pumped = pump(&stream.socket, link, &link.lane(lane).outbox, !is_main);
        let reason = match content {
            None => pumped.await,
            Some(content) => tokio::select! {
                reason = pumped => reason,
                reason = pump(&content.socket, link, &link.content.outbox, true) => reason,
            },
        };
        self.outboxes().for_each(Outbox::close);
        tracing::info!(%peer, ?lane, %reason, "connection to the peer ended");
        if !is_main {
            return wanted;
        }
        // The peer may come back as another version, with other lanes.
        link.lanes.send_replace(0);
        wanted && self.context.report(PeerEvent::Down { node: peer })
    }

    pub(super) async fn connect(&self) -> Result<(Streams, Accept), DialError> {
        let connect = async {
            let (stream, accept) = self.open(self.lane).await?;
            let content = match self.lane {
                Lane::Main => Some(self.open(Lane::Content).await?.0),
                Lane::Content | Lane::Snapshots => None,
            };
            Ok(((stream, content), accept))
        };
        let connected = timeout(HANDSHAKE_TIME_MAX, connect).await;
        connected.unwrap_or(Err(DialError::Timeout(HANDSHAKE_TIME_MAX))).inspect_err(|error| {
            let is_unreachable = matches!(error, DialError::Connect(_) | DialError::Timeout(_));
            // The peer has a connection to this node, so it runs.
            if is_unreachable && self.link.main.newest.receiver_count() > 0 {
                let problem =
                    format!("it runs, but cannot be reached at {}: {error}", self.address());
                self.context.report_problem(self.link.node, &problem);
            }
        })
    }

    async fn open(&self, lane: Lane) -> Result<(Connection, Accept), DialError> {
        let (context, peer, address) = (&*self.context, self.link.node, self.address());
        let (key, boots) = (context.key().ok_or(Mismatch::NoCluster)?, &context.boots);
        let mut stream = TcpStream::connect(address).await.map_err(DialError::Connect)?;
        tune(&stream).map_err(DialError::Connect)?;
        if lane == Lane::Main {
            prioritize(&stream);
        }
        let before = boots.memory(peer);
        let hello = || Hello {
            record: context.membership_record().filter(|_| !boots.is_barred()),
            worked_until: boots.worked_until(),
            ..Hello::new(&context.local, peer, lane, boots.report())
        };
        let introduced = request::introduce(&mut stream, Some(&key), hello).await;
        let (reply, version) = introduced.inspect_err(|error| {
            // A peer that dies during the handshake has not refused anything.
            if !matches!(error, HandshakeError::Io(_)) {
                context.report_refusal(peer, error);
            }
        })?;
        match reply {
            Reply::Accept(accept) => {
                let record = async {
                    check_member(&context.membership.lock(), peer, accept.incarnation)?;
                    boots.note_rejection(peer, None).await;
                    boots.meet(peer, &accept.boots, address, &before)?;
                    boots.write().await.map_err(DialError::Record)
                };
                record.await.inspect_err(|error| context.report_refusal(peer, error))?;
                if boots.is_barred() {
                    return Err(Mismatch::Barred(context.local.node).into());
                }
                let version = u8::try_from(version).expect("it is one that this node offered");
                Ok((Connection { socket: Arc::new(stream), version }, accept))
            }
            Reply::Refuse { reason, rejection, record } => {
                let problem = match &rejection {
                    Some(Rejection { misfit, .. }) => {
                        format!("it refuses {}: {}", context.local.node, misfit.told_by_others())
                    }
                    None => format!("the node at {address} refuses: {reason}"),
                };
                boots.note_rejection(peer, rejection).await;
                // This is how a node learns that it was removed.
                context.report_membership(peer, record);
                context.report_problem(peer, &problem);
                Err(HandshakeError::Refused(reason).into())
            }
            Reply::Join(..) | Reply::Bootstrap(_) | Reply::Former(_) => {
                Err(HandshakeError::Malformed.into())
            }
        }
    }

    fn outboxes(&self) -> impl Iterator<Item = &Outbox> {
        // The content lane comes first, so that both are usable once the main lane is open.
        let content = (self.lane == Lane::Main).then_some(Lane::Content);
        content.into_iter().chain([self.lane]).map(|lane| &*self.link.lane(lane).outbox)
    }
}

/// The connection of the dialer's lane; with the main lane also that for content.
pub(super) type Streams = (Connection, Option<Connection>);

/// A connection after its handshake.
pub(super) struct Connection {
    socket: Arc<TcpStream>,
    /// The message version that was negotiated.
    version: u8,
}

/// Asks the kernel and the network to prefer these packets. Nothing relies on it.
fn prioritize(stream: &TcpStream) {
    let _ = sockopt::set_ip_tos(stream, LOW_DELAY);
    let _ = sockopt::set_ipv6_tclass(stream, LOW_DELAY.into());
    let _ = sockopt::set_tcp_thin_linear_timeouts(stream, true);
}

/// Writes the outbox until the connection breaks, and returns the reason for the log. For
/// `content`, the socket buffer follows the send window.
async fn pump(stream: &TcpStream, link: &Link, outbox: &Outbox, content: bool) -> String {
    let mut buffer = 0;
    let mut frames = VecDeque::new();
    loop {
        let length = outbox.take(&mut frames);
        if content && length != buffer {
            buffer = length;
            if let Err(error) = sockopt::set_socket_send_buffer_size(stream, buffer) {
                return error.to_string();
            }
        }
        if frames.is_empty() {
            tokio::select! {
                () = outbox.filled() => continue,
                reason = closed(stream) => return reason,
            }
        }
        let (count, bytes) = (frames.len(), frames.iter().map(Bytes::len).sum::<usize>());
        if let Err(error) = write_all(stream, &mut frames, outbox).await {
            return error.to_string();
        }
        link.metrics.sent_messages.inc_by(count as u64);
        link.metrics.sent_bytes.inc_by(bytes as u64);
    }
}

/// Returns when the peer closes the connection. It sends nothing after the handshake.
async fn closed(stream: &TcpStream) -> String {
    match stream.async_io(Interest::READABLE, || stream.try_read(&mut [0])).await {
        Ok(0) => "closed by the peer".to_owned(),
        Ok(_) => "the peer wrote on a connection that it only reads".to_owned(),
        Err(error) => error.to_string(),
    }
}

/// Writes all frames with as few system calls as the socket allows.
async fn write_all(
    stream: &TcpStream,
    frames: &mut VecDeque<Bytes>,
    outbox: &Outbox,
) -> io::Result<()> {
    while !frames.is_empty() {
        let mut slices = [IoSlice::new(&[]); WRITE_FRAMES_MAX];
        let filled = frames.len().min(WRITE_FRAMES_MAX);
        slices.iter_mut().zip(&*frames).for_each(|(slice, frame)| *slice = IoSlice::new(frame));
        let write =
            stream.async_io(Interest::WRITABLE, || stream.try_write_vectored(&slices[..filled]));
        let stalled = || io::Error::new(io::ErrorKind::TimedOut, "the peer stopped reading");
        let mut written = timeout(WRITE_STALL_MAX, write).await.map_err(|_| stalled())??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        while let Some(first) = frames.front_mut() {
            if written < first.len() {
                first.advance(written);
                break;
            }
            written -= first.len();
            frames.pop_front();
        }
        if !frames.is_empty() {
            outbox.note_full();
        }
    }
    Ok(())
}
