//! The state that all connection tasks share, and the events that they report.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::sync::{Mutex as Turn, mpsc, oneshot, watch};
use warlock_node::{BootstrapReply, JoinReply, JoinRequest, PeerFacts, Statement};
use warlock_paxos::{Boot, InForce, Membership, MembershipRecord, Message, NodeId};
use warlock_resp::text::escape;
use warlock_store::Reader;
use warlock_wal::ClusterKey;

use super::BootBook;
use super::handshake::{Lane, LocalIdentity};
use super::limits::{KEEPALIVE, RETRANSMISSION_TIME_MAX, UNACKNOWLEDGED_MAX};
use super::outbox::Outbox;
use super::secure::{Credentials, Terms};
use crate::metrics::PeerMetrics;

/// An event on a connection. Events are in order for each peer and direction.
#[derive(Debug)]
pub enum PeerEvent {
    /// One read brought at least one message from this boot of a peer.
    Messages { from: NodeId, start: Boot, messages: Vec<Message> },
    /// Messages can be sent to the node.
    Up { node: NodeId, facts: PeerFacts },
    /// The connections to the node were renewed, and are encrypted now.
    Encrypted { node: NodeId },
    /// Messages cannot be sent to the node, and those that were queued are lost.
    Down { node: NodeId },
    /// A handshake reported the membership in force.
    InForce { from: NodeId, told: InForce },
    /// A new boot of a member was recorded, and all peers should be told.
    Met,
    /// Another initial member reports its progress in the bootstrap.
    Bootstrap { statement: Statement, reply: oneshot::Sender<BootstrapReply> },
    /// A node asks to join, and is not called back unless it may.
    Vet { request: JoinRequest, reply: oneshot::Sender<Result<(), JoinReply>> },
    /// A node asks to join. It waits only briefly for the reply.
    Join { request: JoinRequest, reply: oneshot::Sender<JoinReply> },
    /// A node answers at the member's address or dials in its name, but no connection results.
    Refused { node: NodeId, reason: String },
    /// The member refuses this node's secret, because it has been replaced.
    SecretReplaced { node: NodeId },
    /// The member has a peer address that the membership may not have yet.
    Moved { node: NodeId, address: String },
    /// The process of this boot of a node has ended.
    Died { node: NodeId, start: Boot },
}

pub(super) struct Context {
    pub(super) local: LocalIdentity,
    pub(super) links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    /// The key in the identity file; `None` until this node is a member.
    pub(super) key: Mutex<Option<ClusterKey>>,
    /// Has the secrets that replace that of `key`.
    pub(super) credentials: Credentials,
    /// The membership in force; empty while the node belongs to no cluster.
    pub(super) membership: Mutex<Membership>,
    pub(super) inbox: mpsc::UnboundedSender<PeerEvent>,
    pub(super) boots: Arc<BootBook>,
    /// A node that dialed this one as a member while this one belonged to no cluster.
    pub(super) sought_by: Mutex<Option<String>>,
    /// The runtime of the snapshot lanes.
    pub(super) streams: tokio::runtime::Handle,
    /// The source of the feature version in force.
    pub(super) store: Reader,
}

impl Context {
    /// Reports an event. Returns false if the node is stopping and takes no more.
    pub(super) fn report(&self, event: PeerEvent) -> bool {
        self.inbox.send(event).is_ok()
    }

    /// Reports a peer's membership unless it is older. An equal view is reported too: a removed
    /// node waits to hear that the members know it.
    pub(super) fn report_membership(&self, from: NodeId, record: Option<MembershipRecord>) {
        let known = self.membership.lock().view();
        if let Some(record) = record.filter(|record| record.view >= known) {
            self.report(PeerEvent::InForce { from, told: InForce { record } });
        }
    }

    /// Reports, for `status`, why a running member is not connected. The text before the first
    /// `": "` is a label of `warlock_member_trouble_seconds`, so it must not change.
    pub(super) fn report_problem(&self, node: NodeId, reason: &str) {
        // The text may come from an unauthenticated node, and terminals obey control characters.
        self.report(PeerEvent::Refused { node, reason: escape(reason) });
    }

    pub(super) fn report_refusal(&self, node: NodeId, reason: &dyn std::fmt::Display) {
        self.report_problem(node, &format!("it is not let in: {reason}"));
    }

    pub(super) fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.read().get(&node).cloned()
    }

    pub(super) fn key(&self) -> Option<ClusterKey> {
        self.key.lock().clone()
    }

    /// The keys that prove a member now, with the one in force first.
    pub(super) fn accepted_keys(&self) -> Vec<ClusterKey> {
        self.key().map_or_else(Vec::new, |key| self.credentials.keyring().keys().accepted(&key))
    }

    /// Returns when a connection between members is [outlived](Credentials::outlived).
    pub(super) async fn outlived(&self, terms: Terms, needs_tls: fn(&Credentials) -> bool) {
        let key = self.key().expect("only a member has connections with members");
        self.credentials.outlived(terms, &key, needs_tls).await;
    }

    pub(super) fn membership_record(&self) -> Option<MembershipRecord> {
        Some(self.membership.lock().record().clone()).filter(|it| !it.members.is_empty())
    }
}

/// The connections with one other member.
pub(super) struct Link {
    pub(super) node: NodeId,
    /// The address from the membership, then that from the settings if it differs.
    pub(super) addresses: Vec<String>,
    pub(super) main: LaneLink,
    pub(super) content: LaneLink,
    pub(super) snapshots: LaneLink,
    pub(super) metrics: PeerMetrics,
    /// How many lanes the peer accepts; zero while that is unknown.
    pub(super) lanes: watch::Sender<u8>,
}

/// Both directions of one lane.
pub(super) struct LaneLink {
    pub(super) outbox: Arc<Outbox>,
    /// The number of the newest incoming connection. Each one subscribes, and ends when it changes.
    /// A renewal has the number of the connection that it follows.
    pub(super) newest: watch::Sender<u64>,
    /// Held by the incoming connection that delivers messages.
    pub(super) turn: Turn<()>,
}

impl LaneLink {
    /// Ends delivery from all incoming connections, and returns the number for the next one.
    pub(super) fn supersede(&self) -> u64 {
        let mut number = 0;
        self.newest.send_modify(|newest| {
            *newest += 1;
            number = *newest;
        });
        number
    }
}

impl Link {
    pub(super) fn new(node: NodeId, addresses: Vec<String>, metrics: &PeerMetrics) -> Self {
        let lane = |is_main| LaneLink {
            outbox: Arc::new(Outbox::new(metrics.clone(), is_main)),
            newest: watch::Sender::new(0),
            turn: Turn::default(),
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

    pub(super) const fn lane(&self, lane: Lane) -> &LaneLink {
        match lane {
            Lane::Main => &self.main,
            Lane::Content => &self.content,
            Lane::Snapshots => &self.snapshots,
        }
    }
}

/// Sets the socket options of a connection between members.
pub(super) fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE / 5)?;
    sockopt::set_tcp_keepcnt(stream, 5)?;
    expect_acknowledgements(stream, Duration::ZERO)
}

/// Has the system end a connection whose bytes are not acknowledged. Its `handshake` took so long.
pub(super) fn expect_acknowledgements(stream: &TcpStream, handshake: Duration) -> io::Result<()> {
    let patience = UNACKNOWLEDGED_MAX + handshake.min(RETRANSMISSION_TIME_MAX);
    let patience = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(stream, patience)?)
}
