//! Connections with the other nodes.
//!
//! Each node dials every other one, on three *lanes*: one for what must not wait, one for content,
//! and one for parts of snapshots, which have a thread of their own. A connection carries messages
//! only from the dialler to the acceptor, so each direction of a pair has its own connections,
//! order is that of one lane, and two nodes that dial at the same time do not meet. The first two
//! lanes are there together or not at all.
//!
//! So no heartbeat waits in a queue of this node, or in a buffer of the system, behind content. But
//! a network has queues too, and a stream fills them until something is lost: at 10 Mbit/s half a
//! second of content is an ordinary queue. So the system gets no more content at a time than leaves
//! the round trips of heartbeats as they are (`SendWindow`).
//!
//! Messages may be lost,
//! because a queue is full or a connection breaks, and never repeated or mixed: what waits for a
//! broken connection is thrown away, and a new connection of a peer ends the delivery of its older
//! one before it is accepted. Consensus repeats what it needs.

mod accept;
mod callers;
mod dial;
mod frame;
mod handshake;
mod limits;
mod lives;
mod obituary;
mod outbox;
mod queue;
mod retry;
mod starts;
mod streams;
mod votes;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use warlock_node::{BootstrapReply, JoinReply, JoinRequest, PeerFacts, Statement};
use warlock_paxos::{
    Boot, Durable, InForce, Incarnation, MESSAGE_VERSION, Membership, MembershipRecord, Message,
    NodeId,
};
use warlock_store::Reader;
use warlock_wal::ClusterKey;

use crate::metrics::{Metrics, PeerMetrics};
use crate::process::watcher::Watcher;

pub(crate) use callers::{Callers, await_callers};
pub(crate) use dial::{ask_former, ask_member, ask_to_join, call, may_run, state};
pub(crate) use handshake::LocalIdentity;
pub(crate) use handshake::{Admission, GIVES_WAY, Kin, Original};
pub(crate) use limits::{FILES_MAX, SEEK_TIME, SEEK_TIME_MAX};
pub(crate) use starts::StartBook;
pub(crate) use streams::{ChunkSender, Streams};
pub(crate) use votes::Votes;

use accept::Acceptor;
use dial::Dialler;
use handshake::{Hello, Lane};
use outbox::Outbox;

/// What happens on connections, in order for each peer and direction.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// One read of a connection brought these messages.
    Messages {
        /// The sender.
        from: NodeId,
        /// Which start of its directory it is.
        start: Boot,
        /// At least one.
        messages: Vec<Message>,
    },
    /// Messages can be sent to the node.
    Up {
        /// The node.
        node: NodeId,
        /// What it says of itself.
        facts: PeerFacts,
    },
    /// A handshake told the membership in force.
    InForce {
        /// Who said so.
        from: NodeId,
        /// What it said.
        told: InForce,
    },
    /// Another start of a member is on record: all peers should be told.
    Met,
    /// A node founds a cluster, and has something to say about that.
    Found {
        /// What it says.
        statement: Statement,
        /// Takes the answer.
        reply: oneshot::Sender<BootstrapReply>,
    },
    /// A node wants to belong to the cluster. Whoever waits for the answer does not for long.
    Join {
        /// Who, and as what.
        wish: JoinRequest,
        /// Takes the answer.
        reply: oneshot::Sender<JoinReply>,
    },
    /// There is no connection with whoever is at the address of the node, or comes in its name.
    Refused {
        /// The node.
        node: NodeId,
        /// Why not.
        reason: String,
    },
    /// The process of a node has ended.
    Died {
        /// The node.
        node: NodeId,
        /// Which start of its directory it was.
        start: Boot,
    },
    /// Messages cannot be sent to the node for now; those that waited are lost.
    Down {
        /// The node.
        node: NodeId,
    },
}

/// All connections of this node. Dropping it closes them.
pub(crate) struct Transport {
    /// The same as those of the context, without a lock.
    links: RefCell<BTreeMap<NodeId, Arc<Link>>>,
    chunks: ChunkSender,
    context: Arc<Context>,
    metrics: Arc<Metrics>,
    door: AbortHandle,
    diallers: RefCell<BTreeMap<NodeId, [AbortHandle; 2]>>,
    /// Nodes that are no members any more, and when their connections end.
    leaving: RefCell<BTreeMap<NodeId, Instant>>,
    watcher: RefCell<Watcher>,
    /// Who has decided the last slot, if that was quick: the others are in no hurry for the next.
    quorum: RefCell<Vec<NodeId>>,
    /// Ends with the transport.
    _streams: Streams,
}

/// What the tasks of all connections share.
struct Context {
    local: LocalIdentity,
    links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    /// What proves to members that this node is one.
    key: Mutex<Option<ClusterKey>>,
    /// The membership in force; of no view while the node belongs to no cluster.
    membership: Mutex<Membership>,
    inbox: mpsc::UnboundedSender<PeerEvent>,
    starts: Arc<StartBook>,
    /// Who called this node as a member of its cluster while it belonged to none.
    sought_by: Mutex<Option<String>>,
    /// Where connections for snapshots are served.
    streams: tokio::runtime::Handle,
    /// Knows the feature version in force.
    store: Reader,
}

impl Context {
    fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.read().get(&node).cloned()
    }

    /// The membership in force, if there is one.
    fn membership_record(&self) -> Option<MembershipRecord> {
        let membership = self.membership.lock();
        let record = membership.record();
        (!record.members.is_empty()).then(|| record.clone())
    }

    /// Takes what a peer said of the membership in force: that it knows the view is news to a node
    /// that is no part of it, too.
    fn learn(&self, from: NodeId, record: Option<MembershipRecord>) {
        let known = self.membership.lock().view();
        if let Some(record) = record.filter(|record| record.view >= known) {
            // Nobody takes events any more if the node is stopping.
            let _ = self.inbox.send(PeerEvent::InForce { from, told: InForce { record } });
        }
    }

    /// Whether the member has this data directory (P7), else why it is not the member.
    fn check(&self, node: NodeId, incarnation: Incarnation) -> Result<(), String> {
        let membership = self.membership.lock();
        if membership.admits(node, incarnation) {
            return Ok(());
        }
        Err(match membership.is_member(node) {
            true => format!(
                "{node} comes with another data directory than it joined with: a node that lost \
                 its data must be removed, and join as a new one"
            ),
            false => format!("{node} is no member: it was removed, or never was one"),
        })
    }

    /// Whether the program of a peer can follow the log, else why not.
    fn check_program(&self, hello: &Hello) -> Result<(), String> {
        let (supported, in_force) = (hello.feature_version, self.store.feature_version());
        if supported >= in_force {
            return Ok(());
        }
        Err(format!(
            "the cluster is at feature version {in_force}, and warlockd {} on {} supports only \
             {supported}: upgrade that node",
            hello.identity.version, hello.identity.node
        ))
    }

    /// Has operators told why this node does not let in a member that is there; repeats `reason`.
    fn refuse(&self, node: NodeId, reason: String) -> String {
        self.tell_refusal(node, &format!("it is not let in: {reason}"));
        reason
    }

    /// Has operators told why a member is not connected although somebody is at its address.
    fn tell_refusal(&self, node: NodeId, reason: &str) {
        // Some of it may be the words of a stranger, and terminals obey control characters.
        let told = reason.replace(char::is_control, " ");
        // Nobody takes events any more if the node is stopping.
        let _ = self.inbox.send(PeerEvent::Refused { node, reason: told });
    }

    /// Where this node is reached, as its cluster knows it.
    fn address(&self) -> String {
        let membership = self.membership.lock();
        let own = membership.members().iter().find(|it| it.node == self.local.node);
        own.map_or_else(String::new, |member| member.address.clone())
    }

    /// What proves to members that this node is one; `None` as long as it is none.
    fn key(&self) -> Option<ClusterKey> {
        self.key.lock().clone()
    }
}

/// One other member.
struct Link {
    node: NodeId,
    /// Where it may be: as the membership says, then as the settings do.
    addresses: Vec<String>,
    main: LaneLink,
    content: LaneLink,
    snapshots: LaneLink,
    metrics: PeerMetrics,
    /// How many lanes the peer accepts; zero while nobody knows.
    lanes: watch::Sender<u8>,
}

/// One of the connections with a member.
struct LaneLink {
    outbox: Arc<Outbox>,
    /// Number of the newest incoming connection; an older one delivers no more.
    newest: watch::Sender<u64>,
}

impl LaneLink {
    /// Whether the peer is connected to this node: an incoming connection watches for a newer one.
    fn is_heard(&self) -> bool {
        self.newest.receiver_count() > 0
    }
}

impl Link {
    fn new(node: NodeId, addresses: Vec<String>, metrics: &PeerMetrics) -> Self {
        let lane = |is_main| LaneLink {
            outbox: Arc::new(Outbox::new(metrics.clone(), is_main)),
            newest: watch::Sender::new(0),
        };
        Self {
            node,
            addresses,
            main: lane(true),
            content: lane(false),
            snapshots: lane(false),
            metrics: metrics.clone(),
            lanes: watch::Sender::new(0),
        }
    }

    const fn lane(&self, lane: Lane) -> &LaneLink {
        match lane {
            // A newcomer's question is answered before it could get here.
            Lane::Main | Lane::Join | Lane::Found | Lane::Call => &self.main,
            Lane::Content => &self.content,
            Lane::Snapshots => &self.snapshots,
        }
    }
}

/// Opens the port for peers.
///
/// # Errors
/// If the address is in use or not of this machine.
pub(crate) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(address).await
}

impl Transport {
    /// Accepts those that dial; dials nobody before [`enter`](Self::enter) names members.
    ///
    /// Must be called within the runtime of the core; every task lives there.
    pub(crate) fn start(
        listener: TcpListener,
        local: LocalIdentity,
        key: Option<ClusterKey>,
        inbox: mpsc::UnboundedSender<PeerEvent>,
        starts: Arc<StartBook>,
        metrics: &Arc<Metrics>,
        streams: Streams,
        store: Reader,
    ) -> Self {
        let context = Arc::new(Context {
            local,
            links: RwLock::default(),
            key: Mutex::new(key),
            membership: Mutex::new(Membership::unknown()),
            inbox,
            starts,
            sought_by: Mutex::default(),
            streams: streams.handle().clone(),
            store,
        });
        let door = Acceptor::new(listener, Arc::clone(&context));
        Self {
            links: RefCell::default(),
            chunks: ChunkSender::default(),
            context,
            metrics: Arc::clone(metrics),
            door: tokio::spawn(door.run()).abort_handle(),
            diallers: RefCell::default(),
            leaving: RefCell::default(),
            watcher: RefCell::default(),
            quorum: RefCell::default(),
            _streams: streams,
        }
    }

    /// From now on this node can prove that it belongs to a cluster.
    pub(crate) fn belong(&self, key: ClusterKey) {
        *self.context.key.lock() = Some(key);
        self.brief_watcher();
    }

    /// Has the peers told when this process has ended.
    pub(crate) fn be_watched(&self, watcher: Watcher) {
        self.watcher.replace(watcher);
        self.brief_watcher();
    }

    /// Sees to it that there still is a watcher.
    pub(crate) fn keep_watcher(&self) {
        if self.watcher.borrow().renew() {
            self.brief_watcher();
        }
    }

    fn brief_watcher(&self) {
        let (key, start) = (self.context.key(), self.context.starts.life().starts.newest());
        let (Some(key), Some(start)) = (key, start) else { return };
        let obituary = handshake::envelope(&obituary::write(&key, self.context.local.node, start));
        let links = self.links.borrow();
        self.watcher.borrow().entrust(&obituary, links.values().flat_map(|link| &link.addresses));
    }

    /// Who called this node as a member of its cluster while it belonged to none.
    pub(crate) fn sought_by(&self) -> Option<String> {
        self.context.sought_by.lock().clone()
    }

    /// Connects with the nodes of a membership and, a little later, with no others: who is no
    /// member any more has to be told so. `addresses` are those at which they may be as well.
    pub(crate) fn enter(&self, membership: &Membership, addresses: &BTreeMap<NodeId, String>) {
        *self.context.membership.lock() = membership.clone();
        self.context.starts.enter(membership);
        for member in membership.members() {
            self.connect(member.node, &member.address, addresses.get(&member.node));
        }
        self.brief_watcher();
        let mut leaving = self.leaving.borrow_mut();
        leaving.retain(|node, _| !membership.is_member(*node));
        let gone = self.diallers.borrow();
        let gone = gone.keys().filter(|node| !membership.is_member(**node));
        gone.for_each(|node| {
            leaving.entry(*node).or_insert_with(|| Instant::now() + limits::FAREWELL);
        });
    }

    /// Ends the connections with nodes that were told that they are no members any more. To be
    /// called from time to time.
    pub(crate) fn part(&self) {
        let now = Instant::now();
        let mut leaving = self.leaving.borrow_mut();
        let due: Vec<NodeId> =
            leaving.iter().filter(|(_, at)| **at <= now).map(|(node, _)| *node).collect();
        for node in due {
            leaving.remove(&node);
            self.disconnect(node);
        }
    }

    /// Dials a node, unless it is dialled there already.
    fn connect(&self, node: NodeId, address: &str, another: Option<&String>) {
        if node == self.context.local.node {
            return;
        }
        let mut addresses = vec![address.to_owned()];
        addresses.extend(another.filter(|another| *another != address).cloned());
        let known = self.context.link(node);
        if known.is_some_and(|link| link.addresses == addresses) {
            return;
        }
        self.disconnect(node);
        let link = Arc::new(Link::new(node, addresses, &self.metrics.peer(node)));
        self.links.borrow_mut().insert(node, Arc::clone(&link));
        self.chunks.add(&link);
        self.context.links.write().insert(node, Arc::clone(&link));
        let dialler = |lane| Dialler::new(Arc::clone(&link), lane, Arc::clone(&self.context));
        let main = tokio::spawn(dialler(Lane::Main).run()).abort_handle();
        let snapshots = dialler(Lane::Snapshots).run();
        let snapshots = self.context.streams.spawn(snapshots).abort_handle();
        self.diallers.borrow_mut().insert(node, [main, snapshots]);
    }

    /// Ends all connections with a node.
    fn disconnect(&self, node: NodeId) {
        let Some(link) = self.context.links.write().remove(&node) else { return };
        self.links.borrow_mut().remove(&node);
        self.chunks.remove(node);
        let diallers = self.diallers.borrow_mut().remove(&node);
        diallers.iter().flatten().for_each(AbortHandle::abort);
        for lane in [&link.main, &link.content, &link.snapshots] {
            // No incoming connection has this number: all of them are replaced.
            lane.newest.send_modify(|newest| *newest += 1);
            lane.outbox.close();
        }
        // Nobody takes events any more if the node is stopping.
        let _ = self.context.inbox.send(PeerEvent::Down { node });
    }

    /// Whether the member answers at this address, else what was found there.
    pub(crate) fn look_for(
        &self,
        node: NodeId,
        address: &str,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let link = Link::new(node, vec![address.to_owned()], &self.metrics.peer(node));
        // Another connection of this lane delays a snapshot at most.
        let dialler = Dialler::new(Arc::new(link), Lane::Snapshots, Arc::clone(&self.context));
        async move {
            // Whoever asked waits no longer than a handshake may take, and is to learn the reason.
            let found = timeout(limits::CALL_TIME_MAX, dialler.connect()).await;
            found
                .unwrap_or_else(|_| Err(format!("no answer within {:?}", limits::CALL_TIME_MAX)))
                .map(drop)
        }
    }

    /// Where parts of snapshots are sent from, on any thread.
    pub(crate) fn chunks(&self) -> ChunkSender {
        self.chunks.clone()
    }

    /// Queues `message` for `to`; drops and counts it if that is not connected or its queue full.
    pub(crate) fn send(&self, to: NodeId, message: &Message) {
        self.send_to_many(&[to], message);
    }

    /// Adds `vote` to those that leave when a record is durable, and with it `memory`.
    pub(crate) fn prepare(&self, votes: &mut Votes, to: NodeId, vote: &Message, memory: Durable) {
        if let Some(link) = self.links.borrow().get(&to)
            && let Some(version) = link.main.outbox.version_or_count()
            && let Some(frame) = frame::encode(vote, version)
        {
            votes.add(&link.main.outbox, &frame, memory);
        }
    }

    /// Tells all peers whom this node has met.
    pub(crate) fn tell_met(&self) {
        self.peers().into_iter().for_each(|peer| self.send(peer, &self.context.starts.met(peer)));
    }

    /// Whether nobody else has a vote.
    pub(crate) fn is_only_voter(&self) -> bool {
        **self.context.membership.lock().voters() == [self.context.local.node]
    }

    /// Voters that this node has no connection with, if the others are no quorum without them.
    pub(crate) fn missed_voters(&self) -> Vec<NodeId> {
        let (membership, links) = (self.context.membership.lock(), self.links.borrow());
        let is_open = |node| links.get(&node).is_some_and(|link| link.main.outbox.is_open());
        let reaches = |node| node == self.context.local.node || is_open(node);
        match membership.is_quorum(reaches) {
            true => Vec::new(),
            false => membership.voters().iter().copied().filter(|&node| !reaches(node)).collect(),
        }
    }

    /// All others that this node connects with.
    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.links.borrow().keys().copied().collect()
    }

    /// Queues `message` for all of `to`, encoded once for each message version that they speak.
    pub(crate) fn send_to_many(&self, to: &[NodeId], message: &Message) {
        if self.context.starts.is_out() {
            return;
        }
        let (links, quorum) = (self.links.borrow(), self.quorum.borrow());
        let lane = if message.is_content() { Lane::Content } else { Lane::Main };
        let is_spare = |node| !quorum.is_empty() && !quorum.contains(&node);
        let mut encoded = [const { None }; MESSAGE_VERSION as usize + 1];
        for link in to.iter().filter_map(|node| links.get(node)) {
            let outbox = &link.lane(lane).outbox;
            let Some(version) = outbox.version_or_count() else { continue };
            let frame = &mut encoded[usize::from(version)];
            let frame = frame.get_or_insert_with(|| frame::encode(message, version));
            let Some(frame) = frame.clone() else {
                tracing::error!(peer = %link.node, "message above the length limit is not sent");
                return;
            };
            if let Message::Heartbeat(heartbeat) = message {
                outbox.ask(heartbeat.round, frame);
            } else if matches!(message, Message::P2a(_)) && is_spare(link.node) {
                outbox.hold(frame);
            } else {
                outbox.push(frame);
            }
        }
    }

    /// Takes note that these nodes have decided a slot in good time. All others get the next
    /// proposals a moment later, several for one wake and one sync.
    pub(crate) fn rely_on(&self, quorum: Vec<NodeId>) {
        self.quorum.replace(quorum);
    }

    /// Sends all proposals that are held, and the next ones at once: a slot takes too long.
    pub(crate) fn hurry(&self) {
        self.quorum.take();
        self.links.borrow().values().for_each(|link| link.content.outbox.hurry());
    }

    /// Returns when everything queued is given to the operating system, or its connection is gone.
    pub(crate) async fn flush(&self) {
        let links: Vec<_> = self.links.borrow().values().map(Arc::clone).collect();
        for link in links {
            link.content.outbox.drained().await;
            link.main.outbox.drained().await;
        }
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.door.abort();
        self.diallers.borrow().values().flatten().for_each(AbortHandle::abort);
    }
}

/// Sets what every connection between nodes needs.
fn tune(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;

    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, limits::KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(stream, limits::KEEPALIVE / 5)?;
    sockopt::set_tcp_keepcnt(stream, 5)?;
    let patience = u32::try_from(limits::UNACKNOWLEDGED_MAX.as_millis()).unwrap_or(u32::MAX);
    sockopt::set_tcp_user_timeout(stream, patience)?;
    Ok(())
}

#[cfg(test)]
mod tests;
