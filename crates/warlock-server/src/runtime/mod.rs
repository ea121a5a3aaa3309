//! The core of a node: role tasks on one thread, and what they need around them.
//!
//! ```text
//!  I/O workers --asks--> gateway --> replica --> leader --> commander --P2a--> peers
//!       ^                               |  ^                    |
//!       +--answers-- host <--apply------+  +---- acceptor <-----+
//!                                                   | persist
//!                                               WAL thread
//! ```

mod applying;
mod disk;
mod mailbox;
mod roles;
pub(crate) mod router;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use warlock_node::api::limits::{LONG_BATCH, LONG_COMMAND};
use warlock_node::api::worker::WorkerRequest;
use warlock_node::client::Identity;
use warlock_node::client::limits::Limits;
use warlock_node::{
    Effect, Fatal, Host, HostOptions, LogUse, Machine, Overview, PeerFacts, Recovery, ReplyLimits,
    RoleStates, Shared, StartRegister, TICK,
};
use warlock_paxos::{
    Acceptor, BootReport, FeatureVersion, Incarnation, Instant, Leader, Membership, Message,
    NodeId, Replica, Slot, Span, Support, Timing,
};
use warlock_store::RedisFault;
use warlock_wal::FsDisk;

use self::applying::Ways;
use crate::backend::redis;
use crate::cluster::bootstrap::{Founder, Said};
use crate::cluster::join::{self, Found, Newcomer};
use crate::cluster::{recovery, rescue};
use crate::http::{self, HttpServer, Phase};
use crate::metrics::{Metrics, SharedMetrics};
use crate::peer::{self, LocalIdentity, PeerEvent, StartBook, Streams, Transport};
use crate::process::clock;
use crate::process::shutdown::Shutdown;
use crate::process::systemd::{Manager, Reporter, StartWatch, announce_readiness};
use crate::process::watcher::Watcher;
use crate::resp::{self, FrontHandle, FrontOptions};
use crate::settings::Settings;

use disk::DiskEvent;
use router::{LeaderItem, Outlets, ReplicaItem, Router};

/// Version of `warlockd`.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How long a stopping node waits for its hand-over.
const STOP_PATIENCE: Duration = Duration::from_millis(1000);

/// For how long a port may be taken by the process that had it before.
const PORT_PATIENCE: Span = Span::from_millis(1000);

/// How long a stopping node lets replies go out.
const REPLY_PATIENCE: Span = Span::from_millis(100);

/// For how long a log may be closed; without `durability.mode = fsync` that writes the caches of a
/// whole file system. A log that was not closed counts as lost when the machine was started anew.
const CLOSE_PATIENCE: Duration = Duration::from_secs(8);

/// Why a node cannot run, or had to end.
#[derive(Debug)]
pub(crate) enum RunError {
    /// A port cannot be opened.
    Listen {
        /// Which setting names it.
        setting: &'static str,
        /// The address.
        address: String,
        /// What the system said.
        error: io::Error,
    },
    /// The data directory cannot be used, or its content contradicts the settings.
    Data {
        /// The directory.
        path: PathBuf,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// The system refuses threads or other means.
    System(io::Error),
    /// Writing or syncing the log failed (P8).
    Disk(String),
    /// The program is too old for what its cluster does.
    Outdated(String),
    /// The node was removed from its cluster.
    Removed(String),
    /// No cluster takes the node.
    Join(String),
    /// Not a failure: the node is to be started again without its state below this slot.
    Reset(Slot),
    /// Not a failure: the node is to be started again, and computes its state anew.
    Recompute,
    /// Not a failure: the node is to be started again, under the name that its cluster gave it.
    Renamed,
}

/// What the system says to who may open no more files.
const FILES_USED_UP: &str = "Too many open files";

impl std::fmt::Display for RunError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Listen { setting, address, error } => write!(
                f,
                "cannot listen on {setting} = {address}: {error}; {}",
                match error.kind() == io::ErrorKind::AddrInUse {
                    true => "does this node run already? Stop what uses it, or choose another",
                    false => "choose an address of this host",
                }
            ),
            Self::Data { path, reason } => {
                write!(f, "cannot use data_dir = {}: {reason}{}", path.display(), remedy(reason))
            }
            Self::System(error) => write!(f, "the system refused what the node needs: {error}"),
            Self::Disk(error) => write!(
                f,
                "the log cannot be written: {error}; the node stops so that it confirms nothing \
                 that is not durable. {} and start it again",
                match error.contains(FILES_USED_UP) {
                    true => "Let it open more files (ulimit -n, LimitNOFILE)",
                    false => "Make the disk work",
                }
            ),
            Self::Removed(reason) | Self::Outdated(reason) => f.write_str(reason),
            Self::Reset(_) => f.write_str("the node starts again without its state"),
            Self::Recompute => f.write_str("the node starts again and computes its state anew"),
            Self::Renamed => f.write_str("the node starts again under another name"),
            Self::Join(reason) => write!(f, "cannot join the cluster: {reason}"),
        }
    }
}

impl std::error::Error for RunError {}

impl RunError {
    /// Whether the process executes itself again instead of exiting.
    const fn is_restart(&self) -> bool {
        matches!(self, Self::Reset(_) | Self::Recompute | Self::Renamed)
    }
}

/// How a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// With what its data directory holds.
    Kept,
    /// Without its state below this slot, which its peers tell it; what it promised stays.
    Forgotten(Slot),
}

/// Runs a node until it is told to stop.
///
/// # Errors
/// [`RunError`] says why the node could not start, or had to end.
pub(crate) fn run(
    settings: Settings,
    settings_file: Option<PathBuf>,
    start: Start,
    watcher: Watcher,
) -> Result<(), RunError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build_local(tokio::runtime::LocalOptions::default())
        .map_err(RunError::System)?;
    let manager = Manager::of_this_process();
    let node = run_node(settings, settings_file, start, watcher, &manager);
    let outcome = runtime.block_on(node);
    match &outcome {
        Err(error) if error.is_restart() => manager.tell_restarting(error),
        Err(error) => manager.tell_failure(error),
        Ok(()) => {}
    }
    outcome
}

async fn run_node(
    mut settings: Settings,
    settings_file: Option<PathBuf>,
    start: Start,
    mut watcher: Watcher,
    manager: &Manager,
) -> Result<(), RunError> {
    // Liveness probes must get an answer however long the steps below take.
    let http =
        listen("http.listen", settings.http.listen, async |it| TcpListener::bind(it)).await?;
    let http = http::start(http).map_err(RunError::System)?;
    if settings.backend.address.is_some() {
        http.show_phase(Phase::AwaitingBackend);
    }
    redis::await_server(&settings);
    http.show_phase(Phase::Recovering);
    let shutdown = Shutdown::install().and_then(Shutdown::without_terminal);
    let shutdown = shutdown.map_err(RunError::System)?;
    let listeners = Listeners::bind(&settings, http).await?;
    let mut recovery = recovery::run(&settings, start, manager)?;
    settings.backend.name = recovery.reader.backend();
    let contested = |reason| RunError::Data { path: settings.data_dir.clone(), reason };
    let (identity, membership) = (&mut recovery.identity, recovery.membership.as_ref());
    join::refuse_own_cluster(&settings, identity, membership).await.map_err(contested)?;
    rescue::refuse_contest(&settings, &listeners.peer, identity, membership)
        .await
        .map_err(contested)?;
    // The directory knows it better: the settings say what the node wished for.
    settings.node_id = recovery.identity.node();
    crate::process::log::name(settings.node_id);
    watcher.start(recovery.snapshots.disk().slow_to_close());
    let mut node = Running::start(&settings, settings_file, listeners, recovery, manager)?;
    node.router.transport.be_watched(watcher);
    let (node_removed, began) = (node.removed.take(), tokio::time::Instant::now());
    let mut requested = std::pin::pin!(shutdown.requested());
    let (orderly, outcome) = tokio::select! {
        () = &mut requested => (true, Ok(())),
        Some(fatal) = node.fatals.recv() => {
            let orderly = matches!(fatal, Fatal::Reset(_) | Fatal::Recompute);
            (orderly, outcome_of(fatal, &settings, node_removed))
        }
        fault = redis::fault() => {
            redis::pace(&settings, began.elapsed());
            node.shared.recovered.store(false, Ordering::Release);
            (true, Err(error_of(fault, &settings)))
        }
    };
    match &outcome {
        Err(error) if error.is_restart() => manager.tell_restarting(error),
        Ok(()) | Err(_) => manager.tell_stopping(),
    }
    node.stop(orderly).await;
    // A signal that arrived meanwhile would be lost when the process executes itself.
    if outcome.as_ref().is_err_and(RunError::is_restart)
        && tokio::time::timeout(Duration::ZERO, requested).await.is_ok()
    {
        manager.tell_stopping();
        return Ok(());
    }
    outcome
}

/// What to do if the system refuses access to the data directory for this `reason`.
fn remedy(reason: &str) -> &'static str {
    let is = |error: Errno| reason.ends_with(&io::Error::from(error).to_string());
    match () {
        () if is(Errno::ACCESS) => {
            ". It and all files in it must belong to the node's user: chown -R warlock DIR"
        }
        () if is(Errno::ROFS) => {
            ". Mount it read-write; under systemd, also add it to ReadWritePaths= of the unit"
        }
        () => "",
    }
}

/// The result of a run that `fatal` ends. `removed` is set if the node was removed before it
/// started.
fn outcome_of(fatal: Fatal, settings: &Settings, removed: Option<String>) -> Result<(), RunError> {
    let data = |reason| RunError::Data { path: settings.data_dir.clone(), reason };
    Err(match fatal {
        Fatal::Retired => return removed.map_or(Ok(()), |why| Err(RunError::Removed(why))),
        Fatal::Reset(below) => RunError::Reset(below),
        Fatal::Renamed => RunError::Renamed,
        Fatal::Recompute => RunError::Recompute,
        Fatal::Outdated(reason) => RunError::Outdated(reason),
        Fatal::Disk(error) => RunError::Disk(error),
        Fatal::NotAdmitted(reason) => RunError::Join(reason),
        Fatal::Engine(error) => {
            data(format!("its engine cannot be written: {error}. Put that right, and start again"))
        }
        Fatal::Contested(reason) => data(reason),
    })
}

/// The result of a run whose backing Redis has failed.
fn error_of(fault: RedisFault, settings: &Settings) -> RunError {
    match fault {
        RedisFault::Lost(reason) => {
            tracing::error!(%reason, "the side server has failed: restarting to refill it");
            RunError::Recompute
        }
        RedisFault::Unfit(reason) => RunError::Data {
            path: settings.data_dir.clone(),
            reason: format!(
                "{}: {reason}. Give it the version and the modules that it had, or that its \
                 peers have; or remove this node, and have it join with an empty directory",
                redis::called(settings)
            ),
        },
    }
}

/// A node whose tasks and threads run.
struct Running {
    shared: Arc<Shared>,
    router: Rc<Router>,
    front: FrontHandle,
    http: HttpServer,
    fatals: UnboundedReceiver<Fatal>,
    hand_overs: UnboundedReceiver<()>,
    /// Why the node takes part in nothing, if it was removed before it started.
    removed: Option<String>,
    _watch: StartWatch,
}

impl Running {
    fn start(
        settings: &Settings,
        settings_file: Option<PathBuf>,
        listeners: Listeners,
        recovery: Recovery<FsDisk>,
        manager: &Manager,
    ) -> Result<Self, RunError> {
        let (found, backend) = (found(&recovery), settings.backend.name);
        let (membership, founding) = join::beginning(settings, &found, &recovery.identity)?;
        let removed = join::removal(settings, &found, &membership);
        let shared = Arc::new(shared(&recovery, settings, &membership));
        let metrics: SharedMetrics = Arc::new(Metrics::new(other_members(settings)));
        let ((asks, ask_queue), (joins, join_queue)) = (unbounded_channel(), unbounded_channel());
        let (peer_inbox, peer_events) = unbounded_channel();
        let (disk_inbox, disk_events) = unbounded_channel();
        let ((fatal, fatals), (founders, said)) = (unbounded_channel(), unbounded_channel());
        let (handed_over, hand_overs) = unbounded_channel();
        let options = host_options(settings, &membership, &recovery);
        let (incarnation, log_start) = (recovery.incarnation, options.log_start);
        let Recovery { wal, snapshots, applier, roles, identity, life, .. } = recovery;
        let (key, until) = (identity.key().cloned(), recovery.last_time.date_micros());
        let (identity, starts) = start_book(settings, life, identity, until, peer_inbox.clone());
        let transport = Transport::start(
            listeners.peer,
            local_identity(settings, incarnation),
            key,
            peer_inbox,
            Arc::clone(&starts),
            &metrics,
            Streams::start().map_err(RunError::System)?,
            shared.store.clone(),
        );
        let log = disk::start_log(wal, &starts, disk_inbox.clone(), Arc::clone(&metrics))
            .map_err(RunError::System)?;
        let snapshots = disk::start_snapshots(snapshots, disk_inbox, transport.chunks())
            .map_err(RunError::System)?;
        let front =
            start_front(settings, settings_file, listeners.client, &shared, incarnation, asks)?;
        let http = listeners.http;
        http.show_node(Arc::clone(&shared), Arc::clone(&metrics));
        let mut machine = Machine::new(applier, roles.leader.log_time, front.queues.len());
        machine.limit_replies(reply_limits(settings));
        let (applied, ballot) = (roles.leader.applied, roles.leader.ballot);
        let host = Host::new(options, Arc::clone(&shared), machine, applied, roles.log_bytes());
        let Ways { works, applied } = applying::start(&shared.store).map_err(RunError::System)?;
        let queues = front.queues.clone();
        let outlets = Outlets { queues, snapshots, works, fatal, handed_over, joins };
        let (node, addresses) = (settings.node_id, settings.cluster.initial_members.clone());
        let router = Router::new(node, transport, starts, log, host, outlets, ballot, addresses);
        let router = Rc::new(router);
        enter(&router, &shared, &membership, removed.as_deref());
        let _watch = recovery::watch_applying(manager, &shared).map_err(RunError::System)?;
        let reporter = Reporter::new(manager.clone(), Arc::clone(&shared));
        let newcomer = Newcomer::new(settings, Arc::clone(&identity), &membership);
        let local = local_identity(settings, incarnation);
        rescue::watch_former(settings, &identity, &router.starts, &shared, &router);
        let founder = Founder::new(founding, local, identity, Rc::clone(&router));
        spawn_roles(&router, settings, membership, roles, log_start, reporter);
        tokio::task::spawn_local(newcomer.run(Rc::clone(&router), join_queue));
        tokio::task::spawn_local(applying::run(Rc::clone(&router), applied));
        tokio::task::spawn_local(run_gateway(Rc::clone(&router), ask_queue));
        tokio::task::spawn_local(founder.run(said));
        tokio::task::spawn_local(run_peers(Rc::clone(&router), peer_events, founders));
        tokio::task::spawn_local(run_disk(Rc::clone(&router), disk_events));
        tokio::task::spawn_local(run_ticks(Rc::clone(&router), metrics, manager.listens()));
        let (clients, data) = (front.local_addr(), settings.data_dir.display());
        tracing::info!(version = VERSION, %clients, %data, backend, "started");
        tokio::task::spawn_local(announce_readiness(Arc::clone(&shared), clients));
        Ok(Self { shared, router, front, http, fatals, hand_overs, removed, _watch })
    }

    /// Ends the node; if `orderly`, its mastership is handed over and replies go out first.
    async fn stop(self, orderly: bool) {
        let Self { shared, router, front, http, mut hand_overs, .. } = self;
        // Answers to earlier transfers say nothing about the one that follows.
        while hand_overs.try_recv().is_ok() {}
        shared.stopping.store(true, Ordering::Release);
        if orderly {
            tracing::info!("stopping: handing over");
            router.leader.push(LeaderItem::Leave(None));
            let _ = tokio::time::timeout(STOP_PATIENCE, hand_overs.recv()).await;
            let _ = tokio::time::timeout(STOP_PATIENCE, router.transport.flush()).await;
            let _ = tokio::time::timeout(STOP_PATIENCE, succession(&router)).await;
            let _ = tokio::time::timeout(STOP_PATIENCE, drain(&router, &shared)).await;
        }
        shared.lease.publish(None);
        // Role tasks still run meanwhile, so that commands already taken get their replies.
        let stopped = tokio::task::spawn_blocking(move || front.stop(REPLY_PATIENCE)).await;
        if let Err(error) = stopped {
            tracing::error!(%error, "the front end did not stop");
        }
        router.close();
        if orderly {
            let _ = tokio::time::timeout(CLOSE_PATIENCE, router.starts.conclude()).await;
            let _ = tokio::time::timeout(CLOSE_PATIENCE, router.close_log()).await;
        }
        drop(http);
        tracing::info!("stopped");
    }
}

/// Returns when another node leads. Until then this node's vote may be needed: of three nodes the
/// third may just have been started, and be silent (L2).
async fn succession(router: &Router) {
    while !router.with_host(|host, _, _| host.is_succeeded()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns when the clients have gone to other nodes that do so when they are asked.
async fn drain(router: &Router, shared: &Shared) {
    router.with_host(|host, _, out| host.drain(out));
    while shared.notified.load(Ordering::Relaxed) > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Ports are opened before anything else, so that a wrong address changes nothing on disk.
struct Listeners {
    client: TcpListener,
    peer: tokio::net::TcpListener,
    http: HttpServer,
}

impl Listeners {
    async fn bind(settings: &Settings, http: HttpServer) -> Result<Self, RunError> {
        let bind = async |address| TcpListener::bind(address);
        let client = listen("client.listen", settings.client.listen, bind).await?;
        let peer = listen("peer.listen", settings.peer.listen, peer::listen).await?;
        Ok(Self { client, peer, http })
    }
}

/// Opens the port of a setting. Retries briefly: a process that was just killed may still hold it.
async fn listen<T>(
    setting: &'static str,
    address: SocketAddr,
    bind: impl AsyncFn(SocketAddr) -> io::Result<T>,
) -> Result<T, RunError> {
    let began = clock::now();
    loop {
        match bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && clock::now().since(began) < PORT_PATIENCE => {}
            Err(error) => {
                return Err(RunError::Listen { setting, address: address.to_string(), error });
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn found(recovery: &Recovery<FsDisk>) -> Found {
    Found { membership: recovery.membership.clone(), incarnation: recovery.incarnation }
}

/// Connects with the members, or, as a node that was `removed`, only until they know that it is.
fn enter(router: &Router, shared: &Shared, membership: &Membership, removed: Option<&str>) {
    if let Some(why) = removed {
        tracing::warn!("{why}");
        shared.stopping.store(true, Ordering::Release);
        router.retire(membership.clone());
    } else if !membership.members().is_empty() {
        router.carry_out_effect(Effect::Members(membership.clone()));
    }
}

/// The identity of this node's directory, and what it knows of the starts of all.
fn start_book(
    settings: &Settings,
    life: BootReport,
    identity: warlock_wal::Identity<FsDisk>,
    worked_until_micros: u64,
    inbox: UnboundedSender<PeerEvent>,
) -> (Arc<Mutex<warlock_wal::Identity<FsDisk>>>, Arc<StartBook>) {
    let (patience, now) = (timing(settings).patience(), clock::now());
    let register = StartRegister::new(settings.node_id, life, identity.notes(), patience, now);
    let identity = Arc::new(Mutex::new(identity));
    let own = timing(settings).grant();
    let earlier_end = now.after(identity.lock().longest_grant()).after(own);
    let starts = StartBook::new(register, Arc::clone(&identity), inbox).granting(own, earlier_end);
    starts.note_work(Some(worked_until_micros));
    (identity, Arc::new(starts))
}

fn shared(recovery: &Recovery<FsDisk>, settings: &Settings, membership: &Membership) -> Shared {
    let status = overview(settings, membership).status(clock::now(), recovery.roles.leader.applied);
    // Those of a transaction are made before anybody could ask whether there is room for them.
    let client = &settings.client;
    recovery.reader.limit_replies(client.output_bytes_max.min(client.memory_max));
    Shared::new(recovery.reader.clone(), status)
}

fn host_options(
    settings: &Settings,
    membership: &Membership,
    recovery: &Recovery<FsDisk>,
) -> HostOptions {
    HostOptions {
        node: settings.node_id,
        support: Support {
            newest: FeatureVersion::new(warlock_store::FEATURE_VERSION),
            is_manual: settings.cluster.is_upgrade_manual,
        },
        request_timeout: span(settings.client.request_timeout),
        long_command: LONG_COMMAND,
        long_batch: LONG_BATCH,
        snapshot_after_bytes: recovery::snapshot_after_bytes(settings),
        memory_max: settings.backend.memory_max,
        log_reserve_bytes: 2 * recovery::segment_bytes(settings, recovery.snapshots.disk()),
        log_start: recovery.log_start,
        fallback: recovery.fallback,
        kept: recovery.kept,
        incarnation: recovery.incarnation,
        overview: overview(settings, membership),
    }
}

const fn reply_limits(settings: &Settings) -> ReplyLimits {
    ReplyLimits { undelivered_bytes: settings.client.memory_max, ..ReplyLimits::DEFAULT }
}

pub(crate) fn timing(settings: &Settings) -> Timing {
    let consensus = settings.consensus;
    Timing::new(consensus.lease, consensus.heartbeat, consensus.clock_error_per_mille)
        .expect("settings were checked for the same relations")
}

fn overview(settings: &Settings, membership: &Membership) -> Overview {
    let own = PeerFacts {
        backend: settings.backend.name.to_owned(),
        version: VERSION.to_owned(),
        client_addr: settings.client.advertise.clone(),
    };
    Overview::new(
        settings.node_id,
        settings.cluster.name.clone(),
        membership,
        settings.cluster.initial_members.clone(),
        own,
        timing(settings).patience(),
    )
}

fn other_members(settings: &Settings) -> impl Iterator<Item = NodeId> {
    let members = settings.cluster.initial_members.keys().copied();
    members.filter(|node| *node != settings.node_id)
}

pub(crate) fn local_identity(settings: &Settings, incarnation: Incarnation) -> LocalIdentity {
    LocalIdentity {
        cluster: settings.cluster.name.clone(),
        node: settings.node_id,
        incarnation,
        lease: settings.consensus.lease,
        clock_error_per_mille: settings.consensus.clock_error_per_mille,
        version: VERSION.to_owned(),
        client_address: settings.client.advertise.clone(),
        backend: settings.backend.name.to_owned(),
    }
}

fn start_front(
    settings: &Settings,
    settings_file: Option<PathBuf>,
    listener: TcpListener,
    shared: &Arc<Shared>,
    incarnation: Incarnation,
    asks: UnboundedSender<WorkerRequest>,
) -> Result<FrontHandle, RunError> {
    let shown = front_identity(settings, settings_file, incarnation);
    let options = front_options(settings, listener, shown);
    resp::start(options, Arc::clone(shared), asks).map_err(RunError::System)
}

fn front_identity(
    settings: &Settings,
    settings_file: Option<PathBuf>,
    incarnation: Incarnation,
) -> Identity {
    let started = clock::now();
    Identity {
        cluster: settings.cluster.name.clone(),
        node: settings.node_id.number(),
        version: VERSION.to_owned(),
        data_dir: settings.data_dir.clone(),
        settings_file,
        run_id: format!("{incarnation}{:08x}", started.nanos() & 0xffff_ffff),
        started,
        pose: settings.client.pose,
    }
}

fn front_options(settings: &Settings, listener: TcpListener, identity: Identity) -> FrontOptions {
    let (workers, limits) = (settings.client.workers, front_limits(settings));
    FrontOptions { listeners: vec![listener], workers, limits, identity }
}

fn span(duration: Duration) -> Span {
    Span::from_nanos(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
}

fn front_limits(settings: &Settings) -> Limits {
    let client = &settings.client;
    let mut limits = Limits::DEFAULT;
    limits.connections = client.connections_max;
    limits.pipeline_depth = client.pipeline_max;
    limits.answer = span(client.request_timeout);
    limits.idle = client.idle_timeout.map(span);
    limits.polling = span(client.polling);
    limits.data = settings.backend.memory_max;
    limits.staleness = settings.consensus.lease;
    limits.memory = client.memory_max;
    limits.output_hard = client.output_bytes_max;
    limits.output_soft = limits.output_soft.min(client.output_bytes_max);
    limits.request.request_length = client.request_bytes_max;
    limits.request.argument_length = client.request_bytes_max;
    limits
}

fn spawn_roles(
    router: &Rc<Router>,
    settings: &Settings,
    membership: Membership,
    states: RoleStates,
    log_start: Slot,
    reporter: Reporter,
) {
    let (node, timing) = (settings.node_id, timing(settings));
    let now: Instant = clock::now();
    let acceptor = Acceptor::new(node, membership.clone(), timing, states.acceptor, now);
    let mut leader = Leader::new(node, membership, timing, states.leader, now);
    if settings.cluster.is_upgrade_manual {
        leader.upgrade_manually();
    }
    let mut replica = Replica::new(node, timing, states.replica);
    replica.note_log_start(log_start);
    tokio::task::spawn_local(roles::run_replica(replica, Rc::clone(router), reporter));
    tokio::task::spawn_local(roles::run_acceptor(acceptor, Rc::clone(router)));
    tokio::task::spawn_local(roles::run_leader(leader, Rc::clone(router)));
}

/// Takes what workers ask.
async fn run_gateway(router: Rc<Router>, mut asks: UnboundedReceiver<WorkerRequest>) {
    while let Some(ask) = asks.recv().await {
        router.with_host(|host, now, out| host.handle_ask(now, ask, out));
    }
}

/// Takes what happens on the connections with other nodes.
async fn run_peers(
    router: Rc<Router>,
    mut events: UnboundedReceiver<PeerEvent>,
    founders: UnboundedSender<Said>,
) {
    while let Some(event) = events.recv().await {
        match event {
            PeerEvent::Messages { from, start, mut messages } => {
                if let Some(met) = router.starts.admit(from, start, &mut messages) {
                    router.starts.handle_met(from, start, &met);
                    write_starts(&router);
                }
                for message in messages {
                    if let Message::Heartbeat(heartbeat) = &message {
                        router.note_view(from, heartbeat.view);
                        router.with_host(|host, now, _| host.note_heartbeat(now, from, heartbeat));
                    }
                    if let Message::Remind(_) = &message {
                        router.with_host(|host, now, _| host.note_state_lost(now, from));
                    }
                    if let Message::Ack(ack) = &message {
                        router.with_host(|host, _, _| host.note_ack(from, ack));
                    }
                    if let Message::InForce(told) = &message {
                        router.note_view(from, told.record.view);
                    }
                    router.receive(from, message);
                }
            }
            PeerEvent::InForce { from, told } => {
                router.note_view(from, told.record.view);
                router.receive(from, Message::InForce(told));
            }
            PeerEvent::Met => router.transport.tell_met(),
            PeerEvent::Join { wish, reply } => router.ask_to_join(wish, reply),
            PeerEvent::Found { statement, reply } => {
                // Without an answer it is said again.
                let _ = founders.send((statement, reply));
            }
            PeerEvent::Up { node, facts } => {
                router.transport.send(node, &router.starts.met(node));
                // What was asked before this went nowhere, and need not be waited for.
                router.replica.push(ReplicaItem::PeerDown(node));
                router.with_host(|host, now, _| host.note_peer(now, node, facts));
            }
            PeerEvent::Refused { node, reason } => {
                router.with_host(|host, now, _| host.note_refusal(now, node, reason));
            }
            PeerEvent::Died { node, start } => {
                if let Some(ballot) = router.starts.handle_death(node, start) {
                    tracing::info!(%node, "the process of the master has ended: so has its lease");
                    router.leader.push(LeaderItem::Died(ballot));
                }
            }
            PeerEvent::Down { node } => {
                router.starts.handle_down(node);
                router.with_host(|host, now, out| host.handle_peer_down(now, node, out));
                router.leader.push(LeaderItem::PeerDown(node));
                router.replica.push(ReplicaItem::PeerDown(node));
            }
        }
    }
}

/// Has it written down whom this node met, beside everything else.
fn write_starts(router: &Rc<Router>) {
    let starts = Arc::clone(&router.starts);
    tokio::task::spawn_local(async move {
        if let Err(error) = starts.write().await {
            tracing::error!(%error, "cannot write down whom this node has met");
        }
    });
}

/// Takes what the disk threads have done.
async fn run_disk(router: Rc<Router>, mut events: UnboundedReceiver<DiskEvent>) {
    while let Some(event) = events.recv().await {
        match event {
            DiskEvent::Synced(records) => router.synced(records),
            DiskEvent::Full => {
                router.with_host(|host, now, out| host.handle_full(now, out));
            }
            DiskEvent::Failed(error) => {
                tracing::error!(%error, "the log cannot be written: this node stops");
                router.fail(Fatal::Disk(error));
            }
            DiskEvent::Snapshot(event) => {
                router.with_host(|host, now, out| host.handle_snapshot_event(now, event, out));
            }
            DiskEvent::Sent(to, chunk) => {
                router.with_host(|host, _, _| host.note_sent(to, &chunk));
            }
        }
    }
}

/// Lets the host do what is due from time to time, and then the reporter if anybody listens.
async fn run_ticks(router: Rc<Router>, metrics: SharedMetrics, reports: bool) {
    let mut interval = tokio::time::interval(Duration::from_nanos(TICK.nanos()));
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let held = u64::try_from(metrics.wal_bytes.get()).unwrap_or(0);
        let (log, ballot) =
            (LogUse { written: metrics.wal_written_bytes.get(), held }, router.ballot());
        router.with_host(|host, now, out| host.handle_tick(now, log, ballot, out));
        router.transport.part();
        router.transport.keep_watcher();
        router.consider_starts();
        if router.starts.wants_write() {
            write_starts(&router);
        }
        if reports {
            router.replica.push(ReplicaItem::Turn);
        }
    }
}
