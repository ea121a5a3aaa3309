//! The outgoing connection to one peer: dial, introduce, write, and again.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use rustix::net::sockopt;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use warlock_node::{
    BootstrapReply, JoinReply, JoinRequest, NO_CLUSTER, PeerFacts, Rejection, StartRejection,
    Statement,
};
use warlock_paxos::{BootReport, Incarnation};
use warlock_wal::{ClusterKey, Secret};

use super::handshake::{
    self, Accept, Admission, HandshakeError, Hello, Kin, Knock, LOST, Lane, LocalIdentity,
    Original, Purpose, Reply, Talk, Welcome,
};
use super::limits::{
    CALL_TIME_MAX, HANDSHAKE_TIME_MAX, JOIN_TIME_MAX, RETRY_MAX, WRITE_FRAMES_MAX, WRITE_STALL_MAX,
};
use super::outbox::Outbox;
use super::retry::{LogGate, Retry};
use super::{Context, Link, PeerEvent, tune};

/// "Minimise delay" as a type of service (RFC 1349), for which Linux has a queue of its own.
const LOW_DELAY: u8 = 0x10;

/// What is said of a node that may run all the same.
const SILENT: &str = "gave no answer";
const UNREACHABLE: &str = "cannot connect to";

/// What the system says of an address at which nobody listens.
const NOBODY_LISTENS: &str = "Connection refused";

const MALFORMED: &str = "malformed answer to the handshake";

/// Keeps a connection to one peer.
pub(super) struct Dialler {
    link: Arc<Link>,
    lane: Lane,
    context: Arc<Context>,
    /// Which address of the peer is dialled next.
    next: usize,
    retry: Retry,
    gate: LogGate,
}

impl Dialler {
    pub(super) fn new(link: Arc<Link>, lane: Lane, context: Arc<Context>) -> Self {
        Self { link, lane, context, next: 0, retry: Retry::new(), gate: LogGate::new() }
    }

    /// Never returns, unless nobody takes events any more.
    pub(super) async fn run(mut self) {
        loop {
            if self.lane != Lane::Main {
                self.wait_for_lane().await;
            }
            match self.connect().await {
                Ok((streams, accept)) => {
                    self.gate.reset();
                    let since = Instant::now();
                    if !self.serve(streams, accept).await {
                        return;
                    }
                    // A peer that lets in and throws out again and again is not dialled faster
                    // than one that refuses.
                    if since.elapsed() >= RETRY_MAX {
                        self.retry.reset();
                    }
                }
                Err(reason) => {
                    // The first time the peer may not know yet that both belong together.
                    if self.lane == Lane::Main
                        && self.next > 0
                        && let Some(times) = self.gate.lets_through(&reason)
                    {
                        let (peer, address) = (self.link.node, self.address());
                        tracing::warn!(%peer, %address, %reason, times, "no connection");
                    }
                    self.next += 1;
                }
            }
            let wait = self.retry.next_wait();
            tokio::select! {
                () = sleep(wait) => {}
                () = self.link.lane(self.lane).outbox.peer_seen() => {}
            }
        }
    }

    /// Where to look for the peer now.
    fn address(&self) -> &str {
        &self.link.addresses[self.next % self.link.addresses.len()]
    }

    /// Uses connections until one breaks. Says whether the node still wants events.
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
        let wanted = !is_main || self.context.inbox.send(up).is_ok();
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
        // The next version may not know what this one did.
        link.lanes.send_replace(0);
        wanted && self.context.inbox.send(PeerEvent::Down { node: peer }).is_ok()
    }

    /// Returns when the peer is connected and has said that it accepts this lane.
    async fn wait_for_lane(&self) {
        let mut lanes = self.link.lanes.subscribe();
        if lanes.wait_for(|lanes| *lanes > self.lane as u8).await.is_err() {
            // The sender lives as long as the context, which this task holds.
            std::future::pending::<()>().await;
        }
    }

    /// Opens the connections of this lane, or says why there are none.
    pub(super) async fn connect(&self) -> Result<(Streams, Accept), String> {
        let connect = async {
            let (stream, accept) = self.introduce(self.lane).await?;
            let content = match self.lane {
                Lane::Main => Some(self.introduce(Lane::Content).await?.0),
                Lane::Content | Lane::Snapshots | Lane::Join | Lane::Found | Lane::Call => None,
            };
            Ok(((stream, content), accept))
        };
        timeout(HANDSHAKE_TIME_MAX, connect)
            .await
            .unwrap_or_else(|_| Err(self.miss(format!("no answer within {HANDSHAKE_TIME_MAX:?}"))))
    }

    /// Has operators told if a peer that comes here by itself cannot be reached for this `reason`.
    fn miss(&self, reason: String) -> String {
        if self.link.main.is_heard() {
            let address = self.address();
            let told = format!("it runs, but cannot be reached at {address}: {reason}");
            self.context.tell_refusal(self.link.node, &told);
        }
        reason
    }

    async fn introduce(&self, lane: Lane) -> Result<(Connection, Accept), String> {
        let key = self.context.key().ok_or("this node belongs to no cluster yet")?;
        let address = self.address();
        let unreachable = |error: io::Error| self.miss(format!("cannot connect: {error}"));
        let mut stream = TcpStream::connect(address).await.map_err(unreachable)?;
        tune(&stream).map_err(unreachable)?;
        if lane == Lane::Main {
            hasten(&stream);
        }
        let (peer, starts) = (self.link.node, &self.context.starts);
        let before = starts.memory(peer);
        let hello = || Hello {
            record: self.context.membership_record().filter(|_| !starts.is_barred()),
            worked_until: starts.worked_until(),
            ..Hello::new(&self.context.local, peer, lane, starts.life())
        };
        let refuse = |reason| self.context.refuse(peer, reason);
        // Who dies in the middle of it refuses nothing.
        let fail = |reason: String| if reason.starts_with(LOST) { reason } else { refuse(reason) };
        let (reply, version) = converse(&mut stream, Some(&key), hello).await.map_err(fail)?;
        match reply {
            Reply::Accept(accept) => {
                self.context.check(peer, accept.incarnation).map_err(refuse)?;
                starts.note_rejection(peer, None).await;
                starts.meet(peer, &accept.life, address, &before).await.map_err(refuse)?;
                if starts.is_barred() {
                    return Err("this node takes part in nothing any more".to_owned());
                }
                let version = u8::try_from(version).expect("it is one that this node offered");
                Ok((Connection { socket: Arc::new(stream), version }, accept))
            }
            Reply::Refuse { reason, rejection, record } => {
                let own = self.context.local.node;
                let told = match &rejection {
                    Some(Rejection { misfit, .. }) => {
                        format!("it refuses {own}: {}", misfit.told_by_others())
                    }
                    None => format!("at {address} is who refuses: {reason}"),
                };
                starts.note_rejection(peer, rejection).await;
                // Whoever is not part of it must know.
                self.context.learn(self.link.node, record);
                self.context.tell_refusal(peer, &told);
                Err(format!("the peer refuses: {reason}"))
            }
            Reply::Join(..) | Reply::Found(_) | Reply::GoesOn(_) => Err(MALFORMED.to_owned()),
        }
    }

    fn outboxes(&self) -> impl Iterator<Item = &Outbox> {
        // The lane for content first: who sees the other one open may use both.
        let content = (self.lane == Lane::Main).then_some(Lane::Content);
        content.into_iter().chain([self.lane]).map(|lane| &*self.link.lane(lane).outbox)
    }
}

/// The connection of the dialler's lane; with the main lane also that for content.
pub(super) type Streams = (Connection, Option<Connection>);

/// A connection after its handshake.
pub(super) struct Connection {
    socket: Arc<TcpStream>,
    /// The message version that was negotiated.
    version: u8,
}

/// The dialler's part of a handshake: says `hello` once the other side has proven that it knows the
/// key, if there is one, or the end of it. Gives the reply, and the version that was negotiated.
async fn converse(
    stream: &mut TcpStream,
    key: Option<&ClusterKey>,
    hello: impl FnOnce() -> Hello,
) -> Result<(Reply, u16), String> {
    let text = |error: HandshakeError| error.to_string();
    let knock = Knock::new(key.map(|key| key.id), handshake::nonce()?).encode();
    handshake::write(stream, &knock).await.map_err(text)?;
    let mut talk = Talk::new(key, &knock);
    let body = handshake::read_body(stream).await.map_err(text)?;
    let mut ended = Talk::new(key.map(ClusterKey::ended).as_ref(), &knock);
    let (welcome, is_end) = match (talk.open(&body), ended.open(&body)) {
        (Err(_), Ok(welcome)) => (welcome, true),
        (welcome, _) => (welcome.map_err(text)?, false),
    };
    let Welcome { version, .. } = Welcome::decode(&welcome)?;
    let talk = if is_end { &mut ended } else { &mut talk };
    talk.write(stream, hello().encode()).await.map_err(text)?;
    let reply = Reply::decode(&talk.read(stream).await.map_err(text)?);
    let reply = reply.ok_or(MALFORMED)?;
    if !is_end {
        return Ok((reply, version));
    }
    // Who knows the end of the cluster may say that, and nothing else.
    let Reply::Refuse { reason, rejection, .. } = reply else { return Err(MALFORMED.to_owned()) };
    let rejection = rejection.filter(|it| matches!(it.misfit, StartRejection::Ended(_)));
    Ok((Reply::Refuse { reason, rejection, record: None }, version))
}

/// Asks the node that listens for peers at `address`; without a `key` there is no proof.
async fn ask(
    address: &str,
    local: &LocalIdentity,
    key: Option<&ClusterKey>,
    purpose: Purpose,
    patience: Duration,
) -> Result<Reply, String> {
    let ask = async {
        let unreachable = |error: io::Error| format!("{UNREACHABLE} {address}: {error}");
        let mut stream = TcpStream::connect(address).await.map_err(unreachable)?;
        Ok(converse(&mut stream, key, || Hello::ask(local, purpose)).await?.0)
    };
    timeout(patience, ask)
        .await
        .unwrap_or_else(|_| Err(format!("{address} {SILENT} within {patience:?}")))
}

/// Whether a node that did not answer for this reason may run all the same, and go on with others:
/// it hangs, is cut off from here, or says something that nobody understands.
pub(crate) fn may_run(why: &str) -> bool {
    !why.contains(NOBODY_LISTENS) && !why.contains(NO_CLUSTER)
}

/// Asks who listens at `address`.
///
/// # Errors
/// Why there was no answer.
pub(crate) async fn call(address: &str, local: &LocalIdentity) -> Result<BootstrapReply, String> {
    found(ask(address, local, None, Purpose::Call, CALL_TIME_MAX).await?)
}

/// A member that answers.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its data directory.
    pub(crate) incarnation: Incarnation,
    pub(crate) life: BootReport,
}

/// Asks the member at `address` what it is, for a node that belongs to its cluster and does not
/// run: nothing is taken for a start of that.
///
/// # Errors
/// Why there was no answer.
pub(crate) async fn ask_member(
    address: &str,
    local: &LocalIdentity,
    key: &ClusterKey,
) -> Result<Member, String> {
    match ask(address, local, Some(key), Purpose::Call, CALL_TIME_MAX).await? {
        Reply::Accept(Accept { incarnation, life, .. }) => Ok(Member { incarnation, life }),
        Reply::Refuse { reason, .. } => Err(reason),
        Reply::Join(..) | Reply::Found(_) | Reply::GoesOn(_) => Err(MALFORMED.to_owned()),
    }
}

/// Asks the node at `address` whether it goes on with the cluster that has this
/// [end](ClusterKey::ended), and which membership is in force there. It proves what it is under the
/// key, which is not known here, and once more when it answers who knows the end. If that cluster
/// `ends` by what it says, it is told so.
///
/// # Errors
/// Why there was no such answer. A successor of that cluster says that it is another one.
pub(crate) async fn ask_former(
    address: &str,
    local: &LocalIdentity,
    end: &ClusterKey,
    since_micros: u64,
    ends: impl Fn(&Original) -> Option<Rejection>,
) -> Result<Kin, String> {
    let text = |error: HandshakeError| error.to_string();
    let ask = async {
        let unreachable = |error: io::Error| format!("{UNREACHABLE} {address}: {error}");
        let mut stream = TcpStream::connect(address).await.map_err(unreachable)?;
        let knock = Knock::new(Some(end.id), handshake::nonce()?).encode();
        handshake::write(&mut stream, &knock).await.map_err(text)?;
        let body = handshake::read_body(&mut stream).await.map_err(text)?;
        Welcome::decode(&body)?;
        let mut talk = Talk::new(Some(end), &knock);
        if talk.open(&body).is_err() {
            talk = Talk::new(Some(end), &knock);
            talk.pass(&body);
        }
        let hello = Hello { worked_until: since_micros, ..Hello::ask(local, Purpose::Call) };
        talk.write(&mut stream, hello.encode()).await.map_err(text)?;
        match Reply::decode(&talk.read(&mut stream).await.map_err(text)?) {
            Some(Reply::GoesOn(original)) => {
                let Some(rejection) = ends(&original) else { return Ok(Kin::Original(original)) };
                let reason = "another cluster has begun with what this one had".to_owned();
                let word = Reply::Refuse { reason, rejection: Some(rejection), record: None };
                talk.write(&mut stream, word.encode()).await.map_err(text)?;
                Err("it was told that its cluster has ended".to_owned())
            }
            Some(Reply::Refuse { reason, rejection: Some(_), .. }) => Ok(Kin::Heir(reason)),
            Some(Reply::Refuse { reason, .. }) => Err(reason),
            _ => Err(MALFORMED.to_owned()),
        }
    };
    timeout(CALL_TIME_MAX, ask)
        .await
        .unwrap_or_else(|_| Err(format!("{address} {SILENT} within {CALL_TIME_MAX:?}")))
}

/// Asks a member whether this node, whose directory has this `seed`, may belong to its cluster.
/// Once it does the answer has the key.
///
/// # Errors
/// Why there was no answer.
pub(crate) async fn ask_to_join(
    address: &str,
    local: &LocalIdentity,
    wish: &JoinRequest,
    seed: &Secret,
) -> Result<(JoinReply, Option<Admission>), String> {
    let JoinRequest { address: own, observer, .. } = wish.clone();
    let purpose = Purpose::Join { address: own, observer, seed: seed.clone() };
    match ask(address, local, None, purpose, JOIN_TIME_MAX).await? {
        Reply::Join(reply, key) => Ok((reply, key)),
        Reply::Refuse { reason, .. } => Ok((JoinReply::Refused(reason), None)),
        Reply::Accept(_) | Reply::Found(_) | Reply::GoesOn(_) => Err(MALFORMED.to_owned()),
    }
}

/// Says to another founder what this one has to say.
///
/// # Errors
/// Why there was no answer.
pub(crate) async fn state(
    address: &str,
    local: &LocalIdentity,
    statement: Statement,
) -> Result<BootstrapReply, String> {
    found(ask(address, local, None, Purpose::Found(statement), JOIN_TIME_MAX).await?)
}

fn found(reply: Reply) -> Result<BootstrapReply, String> {
    match reply {
        Reply::Found(answer) => Ok(answer),
        Reply::Refuse { reason, .. } => Err(reason),
        Reply::Accept(_) | Reply::Join(..) | Reply::GoesOn(_) => Err(MALFORMED.to_owned()),
    }
}

/// Asks the system and the network to let these packets pass others. Most do; nothing relies on it.
fn hasten(stream: &TcpStream) {
    let _ = sockopt::set_ip_tos(stream, LOW_DELAY);
    let _ = sockopt::set_ipv6_tclass(stream, LOW_DELAY.into());
    let _ = sockopt::set_tcp_thin_linear_timeouts(stream, true);
}

/// Writes what is queued, each time all of it, until the connection breaks; says why it did. Of
/// `content` the system gets no more than leaves room for heartbeats.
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
                reason = silence(stream) => return reason,
            }
        }
        let (count, bytes) = (frames.len(), frames.iter().map(Bytes::len).sum::<usize>());
        if let Err(error) = write_all(stream, &mut frames, outbox).await {
            return error.to_string();
        }
        link.metrics.sent_messages.inc_by(count.try_into().unwrap_or(u64::MAX));
        link.metrics.sent_bytes.inc_by(bytes.try_into().unwrap_or(u64::MAX));
    }
}

/// Ends when the peer closes; after the handshake it has nothing to say on this connection.
async fn silence(stream: &TcpStream) -> String {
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
        let mut filled = 0;
        for (slice, frame) in slices.iter_mut().zip(frames.iter()) {
            *slice = IoSlice::new(frame);
            filled += 1;
        }
        let write =
            stream.async_io(Interest::WRITABLE, || stream.try_write_vectored(&slices[..filled]));
        let stalled = || io::Error::new(io::ErrorKind::TimedOut, "the peer takes no bytes");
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
