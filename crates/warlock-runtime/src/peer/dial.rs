//! The outgoing connections to one peer: dials, writes the outbox, and dials again.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use warlock_node::{PeerFacts, Rejection};

use super::context::{Context, Link, PeerEvent, expect_acknowledgements, tune};
use super::handshake::{
    Accept, HandshakeError, Hello, Lane, Mismatch, Purpose, Reply, check_member,
};
use super::limits::{HANDSHAKE_TIME_MAX, RENEWAL_TIME_MAX, RETRY_MAX, SILENCE_MAX};
use super::outbox::Outbox;
use super::pump::pump;
use super::request::{self, Introduced};
use super::retry::{LogLimiter, backoff};
use super::secure::{Credentials, Outgoing, Terms, Watched};

/// The type of service "minimize delay" (RFC 1349), for which Linux has a separate queue.
const LOW_DELAY: u8 = 0x10;

/// The time within which this node sees all connections of a dying peer end.
const CLOSING_TIME: Duration = Duration::from_secs(1);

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
    /// When the last connection ended.
    ended: Option<Instant>,
}

impl Dialer {
    pub(super) const fn new(link: Arc<Link>, lane: Lane, context: Arc<Context>) -> Self {
        Self { link, lane, context, failures: 0, ended: None }
    }

    /// Returns only when the node is stopping.
    pub(super) async fn run(mut self) {
        let (mut waits, mut limiter) = (backoff(), LogLimiter::new());
        loop {
            if self.lane != Lane::Main {
                // Waits until the peer accepts this lane. The link keeps the sender alive.
                let _ = self.link.lanes.subscribe().wait_for(|it| *it > self.lane as u8).await;
            }
            match self.connect(Purpose::Messages).await {
                Ok((streams, accept)) => {
                    limiter.reset();
                    let since = Instant::now();
                    if !self.serve(streams, accept).await {
                        return;
                    }
                    self.ended = Some(Instant::now());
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
        let (version, is_encrypted) = (&accept.software, is_encrypted(&streams));
        tracing::info!(%peer, %address, ?lane, %version, is_encrypted, "connected to the peer");
        for (outbox, it) in self.outboxes().zip(streams.1.iter().chain([&streams.0])) {
            outbox.open(&it.socket, it.version);
        }
        let is_main = lane == Lane::Main;
        let Accept { software: version, backend, client_address: client_addr, .. } = accept.clone();
        let lacks_certificate = accept.lacks_certificate;
        let facts = PeerFacts { backend, version, client_addr, is_encrypted, lacks_certificate };
        let wanted = !is_main || self.context.report(PeerEvent::Up { node: peer, facts });
        let reason = self.carry(streams, &accept).await;
        self.outboxes().for_each(Outbox::close);
        tracing::info!(%peer, ?lane, %reason, "connection to the peer ended");
        if !is_main {
            return wanted;
        }
        // The peer may come back as another version, with other lanes.
        link.lanes.send_replace(0);
        wanted && self.context.report(PeerEvent::Down { node: peer })
    }

    /// Writes to the connections and renews them, until one breaks. Returns the reason for the log.
    async fn carry(&self, (own, content): Streams, accept: &Accept) -> String {
        let mut terms = [own.terms, content.as_ref().unwrap_or(&own).terms];
        let own = watch::Sender::new(own.socket);
        let content = content.map(|it| watch::Sender::new(it.socket));
        let renew = async {
            loop {
                let streams = match self.renew(terms, accept).await {
                    Ok(streams) => streams,
                    Err(reason) => return reason.to_owned(),
                };
                let (peer, lane, is_encrypted) =
                    (self.link.node, self.lane, is_encrypted(&streams));
                tracing::info!(%peer, ?lane, is_encrypted, "renewed the connection to the peer");
                if lane == Lane::Main && is_encrypted {
                    self.context.report(PeerEvent::Encrypted { node: peer });
                }
                terms = [streams.0.terms, streams.1.as_ref().unwrap_or(&streams.0).terms];
                own.send_replace(streams.0.socket);
                if let Some((content, next)) = content.as_ref().zip(streams.1) {
                    content.send_replace(next.socket);
                }
            }
        };
        let pump_content = async {
            let Some(content) = &content else { return std::future::pending().await };
            pump(content.subscribe(), &self.link, Lane::Content).await
        };
        tokio::select! {
            // The pumps must take the first connections before those can be renewed.
            biased;
            reason = pump(own.subscribe(), &self.link, self.lane) => reason,
            reason = pump_content => reason,
            reason = renew => reason,
        }
    }

    /// Waits until connections with these `terms` are outlived, and opens new ones to the process
    /// that `accepted` them.
    async fn renew(&self, terms: [Terms; 2], accepted: &Accept) -> Result<Streams, &'static str> {
        let [own, content] = terms.map(|it| self.context.outlived(it, Credentials::dials_tls));
        tokio::select! {
            () = own => {}
            () = content => {}
        }
        let connect = async {
            loop {
                match self.connect(Purpose::Renewal).await {
                    Ok(connected) => return connected,
                    Err(reason) => tracing::debug!(peer = %self.link.node, %reason, "no renewal"),
                }
                sleep(RETRY_MAX).await;
            }
        };
        let connected = timeout(RENEWAL_TIME_MAX, connect).await;
        let (streams, accept) = connected.map_err(|_| "it could not be renewed")?;
        let is_same = accept.boots.starts.newest() == accepted.boots.starts.newest();
        is_same.then_some(streams).ok_or("the peer has started again")
    }

    pub(super) async fn connect(
        &self,
        purpose: fn(Lane) -> Purpose,
    ) -> Result<(Streams, Accept), DialError> {
        let connect = async {
            let (stream, accept) = self.open(self.lane, purpose).await?;
            let content = match self.lane {
                Lane::Main => Some(self.open(Lane::Content, purpose).await?.0),
                Lane::Content | Lane::Snapshots => None,
            };
            Ok(((stream, content), accept))
        };
        let connected = timeout(HANDSHAKE_TIME_MAX, connect).await;
        connected.unwrap_or(Err(DialError::Timeout(HANDSHAKE_TIME_MAX))).inspect_err(|error| {
            let is_unreachable = matches!(error, DialError::Connect(_) | DialError::Timeout(_));
            let may_be_dying = self.ended.is_some_and(|at| at.elapsed() < CLOSING_TIME);
            // The peer has a connection to this node, so it runs.
            if is_unreachable && !may_be_dying && self.link.main.newest.receiver_count() > 0 {
                let problem =
                    format!("it runs, but cannot be reached at {}: {error}", self.address());
                self.context.report_problem(self.link.node, &problem);
            }
            if matches!(error, DialError::Handshake(it) if it.is_secret_replaced()) {
                self.context.report(PeerEvent::SecretReplaced { node: self.link.node });
            }
        })
    }

    async fn open(
        &self,
        lane: Lane,
        purpose: fn(Lane) -> Purpose,
    ) -> Result<(Connection, Accept), DialError> {
        let (context, peer, address) = (&*self.context, self.link.node, self.address());
        let (key, boots) = (context.key().ok_or(Mismatch::NoCluster)?, &context.boots);
        let (before, began) = (boots.memory(peer), Instant::now());
        let hello = || Hello {
            purpose: purpose(lane),
            record: context.membership_record().filter(|_| !boots.is_barred()),
            worked_until: boots.worked_until(),
            ..Hello::new(&context.local, peer, lane, boots.report())
        };
        let is_renewal = matches!(purpose(lane), Purpose::Renewal(_));
        let watch = if is_renewal { Watched::patient } else { Watched::new };
        let connect = || async { socket(address, lane).await.map(watch) };
        let introduced = request::introduce_member(connect, &context.credentials, &key, hello);
        let introduced = match introduced.await {
            Err(HandshakeError::Connect(_, error)) => return Err(DialError::Connect(error)),
            Err(HandshakeError::Silence) => return Err(DialError::Timeout(SILENCE_MAX)),
            other => other,
        };
        let Introduced { stream, terms, reply, version } = introduced.inspect_err(|error| {
            // A peer that dies during the handshake has not refused anything.
            if !matches!(error, HandshakeError::Io(_)) {
                context.report_refusal(peer, error);
            }
        })?;
        match reply {
            Reply::Accept(accept) => {
                expect_acknowledgements(stream.socket(), began.elapsed())
                    .map_err(DialError::Connect)?;
                let record = async {
                    if version < warlock_paxos::MESSAGE_VERSION_MIN.into() {
                        let program = accept.software.clone();
                        return Err(Mismatch::Unsupported { node: peer, program }.into());
                    }
                    check_member(&context.membership.lock(), peer, accept.incarnation)?;
                    // A renewal is used only with the boot that the old connection has recorded.
                    // The identity file may wait for a disk that hangs.
                    if is_renewal {
                        boots.note_renewal(peer);
                        return Ok(boots.meet(peer, &accept.boots, address, &before)?);
                    }
                    boots.note_rejection(peer, None).await;
                    boots.meet(peer, &accept.boots, address, &before)?;
                    boots.write().await.map_err(DialError::Record)
                };
                record.await.inspect_err(|error| context.report_refusal(peer, error))?;
                if boots.is_barred() {
                    return Err(Mismatch::Barred(context.local.node).into());
                }
                let version = u8::try_from(version).expect("it is one that this node offered");
                Ok((Connection { socket: Arc::new(Outgoing::new(stream)), version, terms }, accept))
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
            Reply::Join(..) | Reply::Bootstrap(_) | Reply::Former(_) | Reply::Keys(_) => {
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
    socket: Arc<Outgoing>,
    /// The message version that was negotiated.
    version: u8,
    terms: Terms,
}

fn is_encrypted((own, content): &Streams) -> bool {
    content.iter().chain([own]).all(|it| it.terms.is_tls)
}

async fn socket(address: &str, lane: Lane) -> Result<TcpStream, HandshakeError> {
    let socket = request::connect_socket(address).await?;
    tune(&socket).map_err(|error| HandshakeError::Connect(address.to_owned(), error))?;
    if lane == Lane::Main {
        prioritize(&socket);
    }
    Ok(socket)
}

/// Asks the kernel and the network to prefer these packets. Nothing relies on it.
fn prioritize(stream: &TcpStream) {
    let _ = sockopt::set_ip_tos(stream, LOW_DELAY);
    let _ = sockopt::set_ipv6_tclass(stream, LOW_DELAY.into());
    let _ = sockopt::set_tcp_thin_linear_timeouts(stream, true);
}
