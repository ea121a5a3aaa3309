//! Incoming connections: who is let in, and what they say.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::net::sockopt;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use warlock_node::{
    BootstrapReply, JoinReply, JoinRequest, Rejection, StartRejection, WRONG_CLUSTER,
};
use warlock_paxos::{Boot, Incarnation, MembershipRecord, Message, NodeId};
use warlock_wal::ClusterKey;

use super::dial;
use super::frame::FrameBuffer;
use super::handshake::{
    self, Accept, Admission, GIVES_WAY, HandshakeError, Hello, Knock, Lane, LocalIdentity,
    Original, Purpose, Reply, Talk, Welcome,
};
use super::limits::{ACKNOWLEDGED_MIN, HANDSHAKE_TIME_MAX, STRANGERS_MAX};
use super::retry::LogGate;
use super::{Context, Link, PeerEvent, obituary, tune};

/// After a failed `accept`, usually for want of file descriptors, others get time to end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections and serves each in a task of its own.
pub(super) struct Acceptor {
    listener: TcpListener,
    door: Arc<Door>,
}

/// What the tasks of incoming connections share.
struct Door {
    context: Arc<Context>,
    /// Connections in the handshake, oldest first.
    strangers: Mutex<BTreeMap<u64, AbortHandle>>,
    gate: Mutex<LogGate>,
}

/// What a handshake led to.
enum Greeting {
    /// The peer has something to say.
    Stays(Guest),
    /// A node that belongs to no cluster asked something, and was answered.
    Answered(NodeId),
}

/// A peer after its handshake.
#[derive(Clone)]
struct Guest {
    node: NodeId,
    link: Arc<Link>,
    lane: Lane,
    /// Number of this connection among the peer's on this lane.
    number: u64,
    /// Which start of its directory it is.
    start: Boot,
}

/// Why a peer is not let in.
struct Refusal {
    reason: String,
    /// Its directory was set back, or runs twice.
    rejection: Option<Rejection>,
    /// The membership in force, if the peer is not part of it.
    record: Option<Box<MembershipRecord>>,
}

impl From<String> for Refusal {
    fn from(reason: String) -> Self {
        Self { reason, rejection: None, record: None }
    }
}

impl Acceptor {
    pub(super) fn new(listener: TcpListener, context: Arc<Context>) -> Self {
        let door = Door { context, strangers: Mutex::default(), gate: Mutex::new(LogGate::new()) };
        Self { listener, door: Arc::new(door) }
    }

    /// Never returns. Dropping the future ends all incoming connections.
    pub(super) async fn run(self) {
        let mut connections = JoinSet::new();
        let mut next = 0;
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, from)) => {
                        self.door.admit(&mut connections, next, stream, from);
                        next += 1;
                    }
                    Err(error) => {
                        self.door.log(&format!("cannot accept: {error}"), None);
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }
}

impl Door {
    /// Starts the handshake with a stranger; if there are too many, the oldest has to go.
    fn admit(
        self: &Arc<Self>,
        connections: &mut JoinSet<()>,
        id: u64,
        stream: TcpStream,
        from: SocketAddr,
    ) {
        // Locked over both, so that the task cannot leave the list before it is in.
        let mut strangers = self.strangers.lock();
        if strangers.len() >= STRANGERS_MAX
            && let Some((_, oldest)) = strangers.pop_first()
        {
            oldest.abort();
        }
        let task = connections.spawn(Arc::clone(self).serve(id, stream, from));
        strangers.insert(id, task);
    }

    async fn serve(self: Arc<Self>, id: u64, mut stream: TcpStream, from: SocketAddr) {
        let greeting = timeout(HANDSHAKE_TIME_MAX, self.greet(&mut stream)).await;
        self.strangers.lock().remove(&id);
        let late = |_| Err(format!("no handshake within {HANDSHAKE_TIME_MAX:?}"));
        match greeting.unwrap_or_else(late) {
            Ok(Greeting::Answered(node)) => {
                tracing::debug!(%node, %from, "answered a node without a cluster");
            }
            Ok(Greeting::Stays(guest)) => {
                let (peer, lane) = (guest.node, guest.lane);
                tracing::info!(%peer, %from, ?lane, "the peer connected");
                let reason = match lane {
                    Lane::Main | Lane::Content => self.listen_to(guest, &mut stream).await,
                    Lane::Snapshots | Lane::Join | Lane::Found | Lane::Call => {
                        self.listen_elsewhere(guest, stream).await
                    }
                };
                tracing::info!(%peer, ?lane, %reason, "connection from the peer ended");
            }
            Err(reason) => self.log(&reason, Some(from)),
        }
    }

    /// The handshake; an error is the reason for the log.
    async fn greet(&self, stream: &mut TcpStream) -> Result<Greeting, String> {
        tune(stream).map_err(|error| error.to_string())?;
        let (mut talk, hello) = self.welcome(stream).await?;
        let node = hello.identity.node;
        let lane = match &hello.purpose {
            Purpose::Messages(lane) if talk.is_proven() => *lane,
            Purpose::Messages(_) => return Err(format!("{node} proves nothing")),
            Purpose::Call if talk.is_proven() => {
                let sent = talk.write(stream, self.acceptance().encode()).await;
                return sent.map_err(|error| error.to_string()).map(|()| Greeting::Answered(node));
            }
            Purpose::Join { .. } | Purpose::Found(_) | Purpose::Call => {
                let reply = self.answer(hello).await?;
                let sent = talk.write(stream, reply.encode()).await;
                return sent.map_err(|error| error.to_string()).map(|()| Greeting::Answered(node));
            }
        };
        let (link, start) = match self.judge(&hello) {
            Ok(judged) => judged,
            Err(Refusal { reason, rejection, record }) => {
                let record = record.map(|record| *record);
                let reply = Reply::Refuse { reason: reason.clone(), rejection, record };
                // The reason is what matters; whether it arrives is up to the peer.
                let _ = talk.write(stream, reply.encode()).await;
                return Err(format!("refused {node}: {reason}"));
            }
        };
        // From here on the peer's older connection delivers nothing: its bytes are never mixed
        // with those that follow the acceptance.
        let mut number = 0;
        link.lane(lane).newest.send_modify(|newest| {
            *newest += 1;
            number = *newest;
        });
        if lane == Lane::Main {
            // It opens the other one behind this: one that is there is of an earlier process.
            link.content.newest.send_modify(|newest| *newest += 1);
        }
        talk.write(stream, self.acceptance().encode()).await.map_err(|error| error.to_string())?;
        link.lane(lane).outbox.peer_was_seen();
        Ok(Greeting::Stays(Guest { node, link, lane, number, start }))
    }

    /// What this node says of itself to members.
    fn acceptance(&self) -> Reply {
        let local = &self.context.local;
        Reply::Accept(Accept {
            incarnation: local.incarnation,
            software: local.version.clone(),
            backend: self.context.local.backend.clone(),
            client_address: local.client_address.clone(),
            lanes: Lane::COUNT,
            life: self.context.starts.life(),
        })
    }

    /// The part of the handshake in which the dialler learns nothing, and only proves that it
    /// belongs to this cluster, or says that it belongs to none.
    async fn welcome(&self, stream: &mut TcpStream) -> Result<(Talk, Hello), String> {
        let text = |error: HandshakeError| error.to_string();
        let body = handshake::read_body(stream).await.map_err(text)?;
        let key = self.context.key();
        if let Some((node, start)) = key.as_ref().and_then(|key| obituary::read(key, &body)) {
            // Nobody takes events any more if the node is stopping.
            let _ = self.context.inbox.send(PeerEvent::Died { node, start });
            return Err(format!("a watcher says that start {} of {node} has ended", start.count));
        }
        let knock = Knock::decode(&body).ok_or("malformed handshake")?;
        let version = match knock.judge(key.as_ref().map(|key| key.id)) {
            Ok(version) => version,
            Err(reason) => {
                if let Some(cluster) = knock.cluster.filter(|_| key.is_none()) {
                    let from = stream.peer_addr().map_err(|error| error.to_string())?.ip();
                    let caller = format!("a member of the cluster {cluster} at {from}");
                    *self.context.sought_by.lock() = Some(caller);
                }
                if let Some(former) = self.context.starts.former(knock.cluster) {
                    return Err(self.tell_end(stream, &former, (&knock, &body), reason).await);
                }
                let refusal =
                    Reply::Refuse { reason: reason.clone(), rejection: None, record: None };
                let _ = handshake::write(stream, &refusal.encode()).await;
                return Err(format!("refused a stranger: {reason}"));
            }
        };
        let key = key.as_ref().filter(|_| knock.cluster.is_some());
        let mut talk = Talk::new(key, &body);
        let mut after_end = Talk::new(key.map(ClusterKey::ended).as_ref(), &body);
        let welcome = talk.sealed(Welcome { version, nonce: handshake::nonce()? }.encode());
        handshake::write(stream, &welcome).await.map_err(text)?;
        after_end.pass(&welcome);
        let body = handshake::read_body(stream).await.map_err(text)?;
        let hello = match talk.open(&body) {
            Err(error) => match after_end.open(&body) {
                Ok(hello) if key.is_some() => {
                    return Err(self.tell_successor(stream, after_end, &hello).await);
                }
                _ => return Err(text(error)),
            },
            Ok(hello) => hello,
        };
        Ok((talk, Hello::decode(&hello).ok_or("malformed handshake")?))
    }

    /// Answers a node of a cluster that began with the state of this one, and asks whether this one
    /// goes on. Says what came of it.
    async fn tell_successor(&self, stream: &mut TcpStream, mut talk: Talk, hello: &[u8]) -> String {
        let Some(hello) = Hello::decode(hello) else { return "malformed handshake".to_owned() };
        let reason =
            format!("{} has what this cluster had, and begins another", hello.identity.node);
        let starts = &self.context.starts;
        let reply = match self.context.membership_record().filter(|_| !starts.is_barred()) {
            Some(record) => Reply::GoesOn(Original { worked_until: starts.worked_until(), record }),
            None => Reply::Refuse { reason: reason.clone(), rejection: None, record: None },
        };
        if let Err(error) = talk.write(stream, reply.encode()).await {
            return error.to_string();
        }
        // It may have the last word, as members look for it where it is no more. But whoever has a
        // backup could say that, so it ends no cluster that works.
        let word = talk.read(stream).await.ok().and_then(|body| Reply::decode(&body));
        let word = word.filter(|_| !starts.works());
        if let Some(Reply::Refuse { rejection: Some(rejection), .. }) = word {
            starts.note_rejection(hello.identity.node, Some(rejection)).await;
        }
        reason
    }

    /// Tells a member of the cluster that ended when this one began with its state. Together such
    /// members would go on, and both clusters would grant each lock; if they never stopped, it is
    /// this one that has to end (`StartBook::ends`). Says what came of it.
    async fn tell_end(
        &self,
        stream: &mut TcpStream,
        former: &ClusterKey,
        (knock, body): (&Knock, &[u8]),
        reason: String,
    ) -> String {
        let told = async {
            let mut talk = Talk::new(Some(former), body);
            let welcome = Welcome { version: knock.negotiate()?, nonce: handshake::nonce()? };
            let text = |error: HandshakeError| error.to_string();
            talk.write(stream, welcome.encode()).await.map_err(text)?;
            let hello = Hello::decode(&talk.read(stream).await.map_err(text)?);
            let hello = hello.ok_or("malformed handshake")?;
            if self.context.starts.is_sibling(&hello) {
                return Ok(format!("{} is or was of this cluster", hello.identity.node));
            }
            let alone = self.context.membership.lock().has_only_had(self.context.local.node);
            let ends = self.context.starts.ends(&hello, alone);
            let misfit = StartRejection::Ended(self.context.address());
            let rejection = Some(Rejection { misfit, is_final: true }).filter(|_| ends);
            let reason = if ends { reason } else { GIVES_WAY.to_owned() };
            let refusal = Reply::Refuse { reason, rejection, record: None };
            talk.write(stream, refusal.encode()).await.map_err(text)?;
            let node = hello.identity.node;
            Ok(match ends {
                true => format!("{node} is of the cluster that ended, and was told so"),
                false => format!("{node} has a better claim to what this cluster began with"),
            })
        };
        told.await.unwrap_or_else(|error: String| error)
    }

    /// Judges who has proven that it belongs to the cluster.
    fn judge(&self, hello: &Hello) -> Result<(Arc<Link>, Boot), Refusal> {
        let local = &self.context.local;
        hello.judge(local)?;
        let node = hello.identity.node;
        self.context.learn(node, hello.record.clone());
        let Some(link) = self.context.link(node) else {
            return Err(Refusal {
                reason: format!("unknown member: {node} is not a peer of {}", local.node),
                rejection: None,
                record: self
                    .context
                    .membership_record()
                    .filter(|_| node != local.node)
                    .map(Box::new),
            });
        };
        let refuse = |reason| self.context.refuse(node, reason);
        self.context.check(node, hello.identity.incarnation).map_err(refuse)?;
        self.context.check_program(hello).map_err(refuse)?;
        let starts = &self.context.starts;
        if starts.is_barred() {
            return Err(format!("{} takes part in nothing any more", local.node).into());
        }
        starts.judge(node, &hello.life).map_err(|rejection| {
            refuse(rejection.misfit.told_by_others());
            let reason = rejection.misfit.to_string();
            Refusal { reason, rejection: Some(rejection), record: None }
        })?;
        let start = hello.life.starts.newest().ok_or("a node that was never started".to_owned())?;
        Ok((link, start))
    }

    /// Has the core answer a node that belongs to no cluster.
    async fn answer(&self, hello: Hello) -> Result<Reply, String> {
        if let Err(reason) = hello.judge(&self.context.local) {
            return Ok(Reply::Refuse { reason, rejection: None, record: None });
        }
        if let (Purpose::Join { .. }, Err(reason)) =
            (&hello.purpose, self.context.check_program(&hello))
        {
            return Ok(Reply::Join(JoinReply::Refused(reason), None));
        }
        let LocalIdentity { node, incarnation, .. } = hello.identity;
        let stopping = "the node is stopping";
        match hello.purpose {
            Purpose::Join { address, observer, .. } => {
                if let Err(reason) = self.call_back(&address, incarnation).await {
                    return Ok(Reply::Join(JoinReply::Later(reason, None), None));
                }
                let node = Some(node).filter(|node| node.number() > 0);
                let wish = JoinRequest { node, incarnation, address, observer };
                let (reply, answer) = oneshot::channel();
                let asked = self.context.inbox.send(PeerEvent::Join { wish, reply });
                asked.map_err(|_| stopping)?;
                let reply = answer.await.map_err(|_| stopping)?;
                let lineage = self.context.starts.lineage();
                Ok(Reply::Join(reply, self.context.key().map(|key| Admission { key, lineage })))
            }
            Purpose::Found(statement) => {
                let (reply, answer) = oneshot::channel();
                let asked = self.context.inbox.send(PeerEvent::Found { statement, reply });
                asked.map_err(|_| stopping)?;
                Ok(Reply::Found(answer.await.map_err(|_| stopping)?))
            }
            Purpose::Call => Ok(Reply::Found(match self.context.key() {
                Some(_) => BootstrapReply::Taken,
                None => BootstrapReply::Heard(self.context.local.incarnation),
            })),
            Purpose::Messages(_) => Err("a stranger has no messages".to_owned()),
        }
    }

    /// Makes sure that a node which asks to join is where it says. Otherwise an old question said
    /// again, or a wrong setting, would make a member that nobody ever hears.
    async fn call_back(&self, address: &str, incarnation: Incarnation) -> Result<(), String> {
        let is_member = self.context.membership.lock().node_of(incarnation).is_some();
        if is_member || self.context.key().is_none() {
            return Ok(());
        }
        let why = match dial::call(address, &self.context.local).await {
            Ok(BootstrapReply::Heard(heard)) if heard == incarnation => return Ok(()),
            Ok(_) => "another node listens there".to_owned(),
            Err(reason) => reason,
        };
        Err(format!(
            "{} cannot reach this node at {address}, which peer.advertise or peer.listen names: \
             {why}",
            self.context.local.node
        ))
    }

    /// The same on the thread for snapshots.
    async fn listen_elsewhere(self: &Arc<Self>, guest: Guest, stream: TcpStream) -> String {
        let stream = match stream.into_std() {
            Ok(stream) => stream,
            Err(error) => return error.to_string(),
        };
        let door = Arc::clone(self);
        // Ends its task when it is dropped.
        let mut tasks = JoinSet::new();
        let listen = async move {
            match TcpStream::from_std(stream) {
                Ok(mut stream) => door.listen_to(guest, &mut stream).await,
                Err(error) => error.to_string(),
            }
        };
        tasks.spawn_on(listen, &self.context.streams);
        match tasks.join_next().await {
            Some(Ok(reason)) => reason,
            _ => "the node is stopping".to_owned(),
        }
    }

    /// Delivers what the guest says until the connection ends; says why it did.
    async fn listen_to(&self, guest: Guest, stream: &mut TcpStream) -> String {
        let Guest { node, link, lane, number, start } = guest;
        let mut newest = link.lane(lane).newest.subscribe();
        let mut buffer = FrameBuffer::new();
        let mut unacknowledged = 0;
        loop {
            let read = tokio::select! {
                read = stream.read_buf(buffer.space()) => read,
                () = replaced(&mut newest, number) => {
                    return "replaced by a newer connection".to_owned();
                }
            };
            match read {
                Ok(0) if buffer.is_empty() => return "closed by the peer".to_owned(),
                Ok(0) => return "closed by the peer within a frame".to_owned(),
                Ok(count) => {
                    link.metrics.received_bytes.inc_by(count.try_into().unwrap_or(u64::MAX));
                    unacknowledged += count;
                }
                Err(error) => return error.to_string(),
            }
            if lane != Lane::Main && unacknowledged >= ACKNOWLEDGED_MIN {
                // The sender's system holds little and may wait for this, which it would get 40 ms
                // later. Without it there is only that delay.
                let _ = sockopt::set_tcp_quickack(&*stream, true);
                unacknowledged = 0;
            }
            let messages = match buffer.decode() {
                Ok(messages) => messages,
                Err(error) => {
                    self.log(&format!("{node} sends what cannot be read: {error}"), None);
                    return error.to_string();
                }
            };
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
            let count = messages.len().try_into().unwrap_or(u64::MAX);
            link.metrics.received_messages.inc_by(count);
            let event = PeerEvent::Messages { from: node, start, messages };
            if self.context.inbox.send(event).is_err() {
                return "the node is stopping".to_owned();
            }
        }
    }

    fn log(&self, reason: &str, from: Option<SocketAddr>) {
        if let Some(times) = self.gate.lock().lets_through(reason) {
            match from {
                // Some other cluster may look for the node whose address this was: also if that is
                // this one, whose volume was not mounted when it founded a cluster.
                Some(from) if reason.contains(WRONG_CLUSTER) => {
                    tracing::warn!(%from, %reason, times, "another cluster looks for a node here");
                }
                // Else who called has a reason to worry, and is told.
                Some(from) => tracing::info!(%from, %reason, times, "peer connection closed"),
                None => tracing::warn!(%reason, times, "peer port"),
            }
        }
    }
}

/// Ends when the peer has a newer connection than `number`.
async fn replaced(newest: &mut watch::Receiver<u64>, number: u64) {
    if newest.wait_for(|newest| *newest != number).await.is_err() {
        // The sender lives as long as the context, which this task holds.
        std::future::pending::<()>().await;
    }
}
