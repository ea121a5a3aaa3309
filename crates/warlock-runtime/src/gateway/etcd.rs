//! Runs `warlock-etcd` on threads of its own, and tells it what the node knows of its cluster.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use axum::http::{HeaderMap, Response};
use warlock_bridge::budget::{Budget, ClientMemory};
use warlock_bridge::limits::LINKS_MAX;
use warlock_bridge::places::Places;
use warlock_etcd::limits::CONNECTIONS_MAX;
use warlock_etcd::{Cluster, Facts, Options, Threads};
use warlock_etcd_messages::{Member, ResponseHeader};
use warlock_gateway::{Node, Peer};
use warlock_node::Shared;
use warlock_node::client::{Origin, may_be_paced};
use warlock_node::status::{Role, State};
use warlock_settings::{EtcdSettings, Settings};

use super::port::{ApiThread, adopt, connect, user_of};
use super::tables::EtcdTables;
use super::{Share, host_of};
use crate::http::{EtcdMetrics, SecurityHints};
use crate::process::readiness::unready;
use crate::process::{clock, files};
use crate::resp::{FrontHandle, Relay};
use crate::tls::{Certificates, PortTls};

/// The files of the runtime of each further thread.
const FILES_PER_THREAD: usize = 4;

/// The port of the etcd API, before it is served.
pub struct EtcdPort {
    listener: TcpListener,
    hints: SecurityHints,
    share: Share,
    files_of_threads: usize,
}

/// The node as the etcd API sees it.
struct Host {
    node: u16,
    shared: Arc<Shared>,
    relay: Relay,
    memory: Arc<ClientMemory>,
    metrics: EtcdMetrics,
    settings: EtcdSettings,
    /// The log has said that `tls.etcd_ca_user` cannot log in.
    lacks_mapped_user: AtomicBool,
}

impl EtcdPort {
    /// It takes its part of the `room` for open files.
    pub fn new(
        listener: TcpListener,
        hints: SecurityHints,
        settings: &Settings,
        room: usize,
    ) -> Self {
        let full = Share { connections: CONNECTIONS_MAX, links: LINKS_MAX };
        let files_of_threads = FILES_PER_THREAD * (settings.etcd.threads - 1);
        let wanted = full.files() + files_of_threads;
        let files = files::of_gateway(room, settings.client.connections_max, wanted);
        let share = full.within(files.saturating_sub(files_of_threads));
        Self { listener, hints, share, files_of_threads }
    }

    /// The most files that it opens.
    pub const fn files(&self) -> usize {
        self.share.files() + self.files_of_threads
    }

    pub fn serve(
        self,
        settings: &Settings,
        shared: Arc<Shared>,
        front: &FrontHandle,
        certificates: Arc<Certificates>,
    ) -> io::Result<ApiThread> {
        let (address, Share { connections, links }) = (self.listener.local_addr()?, self.share);
        let advertised =
            shared.counters.activity.etcd.address.get_or_init(|| advertised(settings, address));
        tracing::info!(%address, advertised, connections, "the etcd API listens");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = adopt(self.listener, &runtime)?;
        let (node, relay) = (settings.node_id.number(), front.relay(address));
        let metrics = EtcdMetrics::new(Arc::clone(&shared), self.hints);
        _ = shared.counters.activity.etcd.request_bytes_max.set(settings.etcd.request_max);
        let host = Arc::new(Host {
            node,
            shared,
            relay,
            memory: Arc::clone(&front.memory),
            metrics,
            settings: settings.etcd.clone(),
            lacks_mapped_user: false.into(),
        });
        let tls = Arc::new(PortTls(certificates, |current| &current.for_etcd));
        let threads = Threads::start(settings.etcd.threads)?;
        let options = Options { connections, links, memory: settings.client.memory_max, threads };
        ApiThread::start("etcd", runtime, |stages| {
            warlock_etcd::serve(listener, host, tls, options, stages)
        })
    }
}

/// A port on all interfaces is at the host that clients or peers are told.
fn advertised(settings: &Settings, listen: SocketAddr) -> String {
    let host = host_of(&settings.client.advertise, &settings.peer.advertise);
    let derived =
        host.filter(|_| listen.ip().is_unspecified()).map(|it| format!("{it}:{}", listen.port()));
    settings.etcd.advertise.clone().or(derived).unwrap_or_else(|| listen.to_string())
}

impl warlock_etcd::Host for Host {
    fn show(&self, tables: Vec<Arc<Places>>) {
        self.shared.counters.activity.users.show(Box::new(EtcdTables(tables)));
    }

    fn share_memory(&self, budget: &Arc<Budget>) {
        self.memory.add(budget);
    }
}

impl Node for Host {
    fn connect(&self, peer: &Peer) -> io::Result<UnixStream> {
        connect(&self.relay, peer)
    }

    fn connect_shared(&self, first: &Peer) -> io::Result<UnixStream> {
        self.relay.connect(
            first.address,
            Origin { is_local: first.is_local, is_tls: first.is_tls, ..Origin::SHARED },
        )
    }

    fn user_of(&self, peer: &Peer) -> String {
        let user = user_of(&self.shared, peer);
        if let Some(mapped) = peer.certificate.as_ref().and_then(|it| it.mapped_user.as_ref()) {
            let is_missing = *mapped != user;
            if !self.lacks_mapped_user.swap(is_missing, Ordering::Relaxed) && is_missing {
                tracing::warn!(
                    user = mapped,
                    "a certificate of tls.etcd_ca_file has not logged in: create the user of \
                     tls.etcd_ca_user, or turn it on"
                );
            }
        }
        user
    }

    fn may_pace(&self, user: &str, commands: &[u8]) -> bool {
        may_be_paced(user, commands, &self.shared)
    }

    fn is_behind(&self) -> bool {
        self.shared.stalls.is_behind(clock::now())
    }
}

impl Cluster for Host {
    fn header(&self, revision: i64) -> ResponseHeader {
        // Clients in Java take the id for a signed number.
        let id = self.shared.cluster.get().and_then(|id| u64::try_from(id.bits() >> 65).ok());
        let raft_term = self.shared.counters.activity.etcd.term.load(Ordering::Relaxed);
        ResponseHeader {
            cluster_id: id.unwrap_or(0),
            member_id: self.node.into(),
            revision,
            raft_term,
        }
    }

    fn master(&self) -> Option<u64> {
        self.shared.status.lock().master.map(u64::from)
    }

    fn facts(&self) -> Facts {
        let (store, status) = (&self.shared.store, self.shared.status.lock().clone());
        let counts = store.statistics().etcd;
        Facts {
            applied: store.next_slot() - 1,
            bytes: counts.keys_bytes + counts.history_bytes,
            is_learner: status.voters().all(|it| it.id != self.node),
            is_ready: unready(&self.shared, clock::now()).is_none() && !counts.is_importing,
            is_full: self.shared.lacks_room.load(Ordering::Relaxed),
        }
    }

    fn members(&self) -> (Vec<Member>, bool) {
        let (mut addresses, confirmed) = self.shared.etcd_addresses(clock::now());
        let status = self.shared.status.lock().clone();
        let mut peers =
            status.nodes.iter().filter(|it| it.id != self.node && it.state != State::Down);
        let is_complete = peers.all(|it| confirmed.contains(&it.id));
        let members = status.nodes.iter().map(|node| Member {
            id: node.id.into(),
            name: format!("n{}", node.id),
            peer_urls: vec![node.peer.clone()],
            client_urls: Vec::from_iter(addresses.remove(&node.id)),
            is_learner: node.role == Role::Observer,
        });
        (members.collect(), is_complete)
    }

    fn version(&self) -> &str {
        &self.settings.version
    }

    fn request_bytes_max(&self) -> usize {
        self.settings.request_max
    }

    fn metrics(&self, visitor: &Peer, headers: &HeaderMap) -> Response<String> {
        self.metrics.page(visitor, headers)
    }

    fn sample_peers(&self) {
        self.metrics.sample_peers();
    }

    fn hash(&self, revision: Option<i64>) -> Result<(u32, [i64; 2]), String> {
        self.shared.store.etcd().hash(revision)
    }

    fn has_users(&self) -> bool {
        self.shared.store.access().has_users()
    }

    fn watches(&self) -> &AtomicU64 {
        &self.shared.counters.activity.etcd.watches
    }
}
