//! The node's handle on its peer connections: follows the membership, and queues messages.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use warlock_paxos::{Batch, Durable, MESSAGE_VERSION, Membership, Message, NodeId};
use warlock_store::Reader;
use warlock_wal::ClusterKey;

use super::context::{Context, Link, PeerEvent};
use super::dial::{DialError, Dialer};
use super::handshake::{self, HandshakeError, Lane, LocalIdentity, Purpose};
use super::listener::Listener;
use super::{
    BootBook, ChunkSender, Credentials, Streams, Votes, death_notice, frame, limits, request,
};
use crate::keyring::Keys;
use crate::metrics::Metrics;
use crate::process::watcher::Watcher;

/// All connections of this node. Dropping it closes them.
pub struct Transport {
    /// A copy of the context's links, so that sending takes no lock.
    links: RefCell<BTreeMap<NodeId, Arc<Link>>>,
    chunks: ChunkSender,
    context: Arc<Context>,
    metrics: Arc<Metrics>,
    listener: AbortHandle,
    dialers: RefCell<BTreeMap<NodeId, [AbortHandle; 2]>>,
    /// Removed members, and when their connections end.
    leaving: RefCell<BTreeMap<NodeId, Instant>>,
    watcher: RefCell<Watcher>,
    /// The nodes that decided the last slot, if it was fast. Proposals to others may wait.
    quorum: RefCell<Vec<NodeId>>,
    /// The thread of the snapshot lanes ends with the transport.
    _streams: Streams,
}

impl Transport {
    /// Starts to accept connections on the current runtime. Dials only after [`Self::enter`].
    pub fn start(
        listener: TcpListener,
        local: LocalIdentity,
        (key, credentials): (Option<ClusterKey>, Credentials),
        inbox: mpsc::UnboundedSender<PeerEvent>,
        boots: Arc<BootBook>,
        metrics: &Arc<Metrics>,
        streams: Streams,
        store: Reader,
    ) -> Self {
        let context = Arc::new(Context {
            local,
            links: RwLock::default(),
            key: Mutex::new(key),
            credentials,
            membership: Mutex::new(Membership::unknown()),
            inbox,
            boots,
            sought_by: Mutex::default(),
            streams: streams.handle.clone(),
            store,
        });
        let listener = Listener::new(Arc::clone(&context)).run(listener);
        Self {
            links: RefCell::default(),
            chunks: ChunkSender::default(),
            context,
            metrics: Arc::clone(metrics),
            listener: tokio::spawn(listener).abort_handle(),
            dialers: RefCell::default(),
            leaving: RefCell::default(),
            watcher: RefCell::default(),
            quorum: RefCell::default(),
            _streams: streams,
        }
    }

    pub fn set_key(&self, key: ClusterKey) {
        *self.context.key.lock() = Some(key);
        self.brief_watcher();
    }

    pub fn credentials(&self) -> &Credentials {
        &self.context.credentials
    }

    /// Installs the watcher that sends the death notice when this process ends.
    pub fn set_watcher(&self, watcher: Watcher) {
        self.watcher.replace(watcher);
        self.brief_watcher();
    }

    pub(crate) fn keep_watcher(&self) {
        if self.watcher.borrow().renew() {
            self.brief_watcher();
        }
    }

    /// Gives the watcher a death notice under the secret in force.
    pub fn brief_watcher(&self) {
        let key = self.context.accepted_keys().into_iter().next();
        let start = self.context.boots.report().starts.newest();
        let (Some(key), Some(start)) = (key, start) else { return };
        let notice =
            handshake::envelope(&death_notice::write(&key, self.context.local.node, start));
        let links = self.links.borrow();
        self.watcher.borrow().entrust(&notice, links.values().flat_map(|link| &link.addresses));
    }

    /// A node that dialed this one as a member while this one belonged to no cluster.
    pub fn sought_by(&self) -> Option<String> {
        self.context.sought_by.lock().clone()
    }

    /// Connects to all members, trying `addresses` too. Removed members stay connected for a
    /// moment, so that they learn of their removal.
    pub fn enter(&self, membership: &Membership, addresses: &BTreeMap<NodeId, String>) {
        *self.context.membership.lock() = membership.clone();
        self.context.boots.enter(membership);
        for member in membership.members() {
            self.connect(member.node, &member.address, addresses.get(&member.node));
        }
        self.brief_watcher();
        let mut leaving = self.leaving.borrow_mut();
        leaving.retain(|node, _| !membership.is_member(*node));
        let gone = self.dialers.borrow();
        for node in gone.keys().filter(|node| !membership.is_member(**node)) {
            leaving.entry(*node).or_insert_with(|| Instant::now() + limits::REMOVAL_GRACE);
        }
    }

    /// Disconnects removed members whose grace period is over. Call it periodically.
    pub(crate) fn disconnect_removed(&self) {
        let now = Instant::now();
        let mut leaving = self.leaving.borrow_mut();
        for (node, _) in leaving.extract_if(.., |_, at| *at <= now) {
            self.disconnect(node);
        }
    }

    /// Starts to dial a node, unless it is already dialed at these addresses.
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
        let dialer = |lane| Dialer::new(Arc::clone(&link), lane, Arc::clone(&self.context));
        let main = tokio::spawn(dialer(Lane::Main).run()).abort_handle();
        let snapshots = dialer(Lane::Snapshots).run();
        let snapshots = self.context.streams.spawn(snapshots).abort_handle();
        self.dialers.borrow_mut().insert(node, [main, snapshots]);
    }

    fn disconnect(&self, node: NodeId) {
        let Some(link) = self.context.links.write().remove(&node) else { return };
        self.links.borrow_mut().remove(&node);
        self.chunks.remove(node);
        let dialers = self.dialers.borrow_mut().remove(&node);
        dialers.iter().flatten().for_each(AbortHandle::abort);
        for lane in [&link.main, &link.content, &link.snapshots] {
            lane.supersede();
            lane.outbox.close();
        }
        self.context.report(PeerEvent::Down { node });
    }

    /// Checks that the member answers at this address.
    pub(crate) fn look_for(
        &self,
        node: NodeId,
        address: &str,
    ) -> impl Future<Output = Result<(), DialError>> + use<> {
        let link = Link::new(node, vec![address.to_owned()], &self.metrics.peer(node));
        // Another connection of this lane delays a snapshot at most.
        let dialer = Dialer::new(Arc::new(link), Lane::Snapshots, Arc::clone(&self.context));
        async move { dialer.connect(Purpose::Messages).await.map(drop) }
    }

    /// Asks each peer for its keyring, at all of its addresses.
    pub fn ask_for_keys(&self) -> JoinSet<(NodeId, Result<Keys, HandshakeError>)> {
        let mut answers = JoinSet::new();
        let Some(key) = self.context.key() else { return answers };
        for link in self.links.borrow().values() {
            for address in link.addresses.clone() {
                let (context, key, node) = (Arc::clone(&self.context), key.clone(), link.node);
                answers.spawn(async move {
                    let Context { local, credentials, .. } = &*context;
                    (node, request::keys(&address, local, credentials, &key).await)
                });
            }
        }
        answers
    }

    /// A handle that sends snapshot chunks from any thread.
    pub fn chunks(&self) -> ChunkSender {
        self.chunks.clone()
    }

    /// Queues `message` for `to`; drops and counts it if that is not connected or its queue full.
    pub fn send(&self, to: NodeId, message: &Message) {
        self.send_to_many(&[to], message);
    }

    /// Adds `vote` to those that are sent once their record, and with it `memory`, is durable.
    pub(crate) fn prepare(&self, votes: &mut Votes, to: NodeId, vote: &Message, memory: Durable) {
        if let Some(link) = self.links.borrow().get(&to)
            && let Some(version) = link.main.outbox.version_or_count()
        {
            votes.add(&link.main.outbox, vote, version, memory);
        }
    }

    /// Sends every peer the boots of members that this node has recorded.
    pub(crate) fn tell_met(&self) {
        self.peers().into_iter().for_each(|peer| self.send(peer, &self.context.boots.met(peer)));
    }

    pub(crate) fn membership(&self) -> Membership {
        self.context.membership.lock().clone()
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        **self.context.membership.lock().voters() == [self.context.local.node]
    }

    /// The voters that are not connected, if the connected ones are not a quorum.
    pub fn missed_voters(&self) -> Vec<NodeId> {
        let (membership, links) = (self.context.membership.lock(), self.links.borrow());
        let is_open = |node| links.get(&node).is_some_and(|link| link.main.outbox.is_open());
        let reaches = |node| node == self.context.local.node || is_open(node);
        match membership.is_quorum(reaches) {
            true => Vec::new(),
            false => membership.voters().iter().copied().filter(|&node| !reaches(node)).collect(),
        }
    }

    /// All nodes that this node dials.
    pub fn peers(&self) -> Vec<NodeId> {
        self.links.borrow().keys().copied().collect()
    }

    /// Queues `message` for all of `to`, encoded once for each message version that they speak.
    pub(crate) fn send_to_many(&self, to: &[NodeId], message: &Message) {
        if self.context.boots.is_out() {
            return;
        }
        let (links, quorum) = (self.links.borrow(), self.quorum.borrow());
        let lane = if message.is_content() { Lane::Content } else { Lane::Main };
        let mut encoded = [const { None }; MESSAGE_VERSION as usize + 1];
        for link in to.iter().filter_map(|node| links.get(node)) {
            let outbox = &link.lane(lane).outbox;
            let Some(version) = outbox.version_or_count() else { continue };
            let frame = &mut encoded[usize::from(version)];
            let frame = frame.get_or_insert_with(|| frame::encode(message, version));
            let Some(frame) = frame.clone() else {
                tracing::error!(peer = %link.node, "dropping a message above the length limit");
                return;
            };
            if let Message::Heartbeat(heartbeat) = message {
                outbox.ask(heartbeat.round, frame);
            } else if let Message::P2a(p2a) = message
                && is_spare(link.node, &quorum, &p2a.batch)
            {
                outbox.hold(frame);
            } else if matches!(message, Message::Note(_)) {
                outbox.offer(frame);
            } else {
                outbox.push(frame);
            }
        }
    }

    /// Records that these nodes decided a slot quickly. The others get the next proposals a moment
    /// later, several for one wake-up and one sync.
    pub(crate) fn rely_on(&self, quorum: &[NodeId]) {
        quorum.clone_into(&mut self.quorum.borrow_mut());
    }

    /// Stops holding proposals back, because a slot has taken too long.
    pub(crate) fn hurry(&self) {
        self.quorum.take();
        self.links.borrow().values().for_each(|link| link.content.outbox.hurry());
    }

    /// Returns when everything queued is given to the operating system, or its connection is gone.
    pub async fn flush(&self) {
        let links: Vec<_> = self.links.borrow().values().map(Arc::clone).collect();
        for link in links {
            link.content.outbox.drained().await;
            link.main.outbox.drained().await;
        }
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.listener.abort();
        self.dialers.borrow().values().flatten().for_each(AbortHandle::abort);
    }
}

/// Whether nobody waits until `node` has `batch`. A node that has clients in it needs it anyway, so
/// it had better be a part of the `quorum` than make one more sync.
fn is_spare(node: NodeId, quorum: &[NodeId], batch: &Batch) -> bool {
    !quorum.is_empty()
        && !quorum.contains(&node)
        && batch.entries().all(|(origin, _)| origin.node != node)
}

#[cfg(test)]
impl Transport {
    pub(super) fn boots(&self) -> &BootBook {
        &self.context.boots
    }

    pub(super) fn link(&self, node: NodeId) -> Arc<Link> {
        Arc::clone(&self.links.borrow()[&node])
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{FeatureVersion, Incarnation, LogTime, Origin, Proposal, Stamp};

    use super::*;

    #[test]
    fn a_proposal_waits_only_for_a_node_without_a_part_in_it() {
        let nodes = [1, 2, 3, 4].map(NodeId::new);
        let origin = Origin { node: nodes[2], incarnation: Incarnation::new(1), sequence: 1 };
        let stamp =
            Stamp { log_time: LogTime::ZERO, seed: 1, feature_version: FeatureVersion::FIRST };
        let batch = Batch::new(stamp, &[Proposal { origin, commands: vec![0].into() }]);
        assert_eq!(nodes.map(|it| is_spare(it, &nodes[..2], &batch)), [false, false, false, true]);
        assert_eq!(nodes.map(|it| is_spare(it, &[], &batch)), [false; 4]);
    }
}
