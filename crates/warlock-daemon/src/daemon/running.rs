//! Starts the threads and tasks of a recovered node, and stops them in order.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_local;
use warlock_node::api::worker::WorkerRequest;
use warlock_node::assembly::{Embedder, assemble};
use warlock_node::client::Identity;
use warlock_node::{Control, Fatal, Machine, Recovery, Shared, StartRegister, ToLeader, ToReplica};
use warlock_paxos::{BootReport, Membership, Slot, Span};
use warlock_runtime::gateway::GatewayServer;
use warlock_runtime::gateway::etcd::EtcdPort;
use warlock_runtime::gateway::port::ApiThread;
use warlock_runtime::http::{HttpServer, SecurityHints};
use warlock_runtime::metrics::{Metrics, SharedMetrics};
use warlock_runtime::peer::{BootBook, Credentials, PeerEvent, Streams, Transport};
use warlock_runtime::process::fatal_entry::EntryTracker;
use warlock_runtime::process::systemd::{Manager, Reporter, StartWatch, announce_readiness};
use warlock_runtime::process::{clock, files};
use warlock_runtime::resp::{self, FrontHandle};
use warlock_runtime::runtime::applying::ApplyThread;
use warlock_runtime::runtime::router::{Outlets, Router};
use warlock_runtime::runtime::tasks::Inboxes;
use warlock_runtime::runtime::{VERSION, disk, local_identity, roles, tasks, timing};
use warlock_runtime::tls::Certificates;
use warlock_settings::{Durability, Settings};
use warlock_wal::{AnchoredPath, FsDisk};

use super::history::HistoryThread;
use super::listeners::Listeners;
use super::options::{
    front_identity, front_limits, host_options, other_members, overview, reply_limits,
};
use super::{Launch, RunError};
use crate::cluster::address::AddressKeeper;
use crate::cluster::bootstrap::Bootstrapper;
use crate::cluster::bootstrap_policy::{PolicyKeeper, Protection};
use crate::cluster::edits::EditKeeper;
use crate::cluster::join::Joiner;
use crate::cluster::keys::KeyKeeper;
use crate::cluster::{directory, founders, rivals, start};
use crate::security;

/// How long a stopping node waits for each step of its leadership transfer, on a LAN.
const STOP_PATIENCE: Duration = Duration::from_millis(1000);

/// How long a stopping node lets replies go out.
const REPLY_PATIENCE: Span = Span::from_millis(100);

/// How long a stopping node lets the gateway's running requests go on.
const REQUEST_PATIENCE: Duration = Duration::from_secs(2);

/// How long closing the log may take. Without `durability.mode = fsync` it flushes a whole file
/// system, and a log that was not closed counts as lost after a reboot.
const CLOSE_PATIENCE: Duration = Duration::from_secs(8);

/// How long a master that is told to stop keeps serving while restarted voters are silent.
const SILENCE_PATIENCE: Duration = Duration::from_secs(6);

/// A node whose tasks and threads run.
pub(super) struct Running {
    pub(super) shared: Arc<Shared>,
    pub(super) router: Rc<Router>,
    front: FrontHandle,
    http: HttpServer,
    /// The gateway and the etcd API.
    apis: Vec<ApiThread>,
    history: HistoryThread,
    pub(super) fatals: UnboundedReceiver<Fatal>,
    hand_overs: UnboundedReceiver<()>,
    /// Set if the node was removed before it started: the message for the operator.
    pub(super) removed: Option<String>,
    _watch: StartWatch,
}

impl Running {
    pub(super) fn start(
        settings: &Settings,
        Launch { settings_file, forget, edits }: Launch,
        listeners: Listeners,
        (credentials, protection): (Credentials, Protection),
        recovery: Recovery<FsDisk>,
        manager: &Manager,
    ) -> Result<Self, RunError> {
        let recorded = recovery.membership.as_ref();
        let bootstrap = start::bootstrap(settings, recorded, &recovery.identity)
            .map_err(|error| RunError::Directory(settings.data_dir.clone(), error))?;
        let removed = start::removal(recorded, &recovery.identity);
        let membership = recorded.cloned().unwrap_or_else(Membership::unknown);
        let shared = Arc::new(shared(&recovery, settings, &membership));
        let data_dir = &recovery.identity.disk().path().clone();
        let ((fatal, fatals), (stated, statements)) = (unbounded_channel(), unbounded_channel());
        let edits =
            EditKeeper::new(settings, data_dir, protection.founded_with(), edits, fatal.clone());
        let hints =
            secure(settings, data_dir, &shared, &listeners, (&credentials, &protection), edits)?;
        let address = AddressKeeper::new(settings, &recovery, &shared);
        let metrics: SharedMetrics = Arc::new(Metrics::new(other_members(settings)));
        let ((asks, requests), (joins, join_queue)) = (unbounded_channel(), unbounded_channel());
        let (peer_inbox, peer_events) = unbounded_channel();
        let (disk_inbox, disk_events) = unbounded_channel();
        let (handed_over, hand_overs) = unbounded_channel();
        let options = host_options(settings, &membership, &recovery, forget.is_some());
        let Recovery { wal, snapshots, applier, roles, identity, life, incarnation, .. } = recovery;
        let replay = (recovery.replay, roles.acceptor.decided);
        let (key, until) = (identity.key().cloned(), recovery.last_time.date_micros());
        let (identity, boots) = boot_book(settings, life, identity, until, peer_inbox.clone());
        let transport = Transport::start(
            listeners.peer,
            local_identity(settings, incarnation),
            (key, credentials),
            peer_inbox,
            Arc::clone(&boots),
            &metrics,
            Streams::start()?,
            shared.store.clone(),
        );
        let log = disk::start_log(wal, &boots, disk_inbox.clone(), &metrics, &shared)?;
        let snapshots = disk::start_snapshots(snapshots, disk_inbox, transport.chunks())?;
        let own = (front_identity(settings, settings_file, incarnation), data_dir);
        let Listeners { client, gateway, etcd, http, certificates: tls, .. } = listeners;
        let etcd = etcd.map(|listener| (listener, hints.clone()));
        let (front, apis) = serve(settings, client, (gateway, etcd), own, &shared, tls, asks)?;
        let machine = Machine::new(applier, roles.leader.log_time, front.queues.len());
        let machine = equipped(machine, settings, data_dir, recovery.recorded);
        let (ballot, timing, now) = (roles.leader.ballot, timing(settings), clock::now());
        let (applying, applied) = ApplyThread::start(shared.store.clone())?;
        let (host, roles) = assemble(options, Arc::clone(&shared), machine, roles, timing, now);
        let (queues, waiters) = (front.queues.clone(), Arc::clone(&front.waiters));
        let outlets = Outlets { queues, waiters, snapshots, fatal, handed_over, joins };
        let router = Router::new(settings, host, transport, boots, log, ballot, applying, outlets);
        let router = Rc::new(router);
        enter(&router, &shared, &membership, removed.as_deref());
        let _watch = directory::watch_applying(manager, &shared)?;
        let keeper = PolicyKeeper::start(protection, &shared, &router);
        let joiner = Joiner::new(settings, Arc::clone(&identity), &membership);
        spawn_watchers(settings, &identity, address, &shared, &router);
        founders::watch(settings, &identity, http.founder(), &router);
        http.show_node(Arc::clone(&shared), Arc::clone(&metrics), hints);
        roles::spawn(&router, roles, replay, Reporter::new(manager.clone(), Arc::clone(&shared)));
        spawn_local(joiner.run(Rc::clone(&keeper), join_queue));
        spawn_local(Bootstrapper::new(settings, bootstrap, identity, keeper).run(statements));
        let inboxes = Inboxes { applied, requests, peer_events, disk_events };
        tasks::spawn(&router, inboxes, stated, metrics, manager.listens());
        announce(settings, &shared, front.address);
        let history = HistoryThread::start(settings, data_dir, Arc::clone(&shared))?;
        Ok(Self { shared, router, front, http, apis, history, fatals, hand_overs, removed, _watch })
    }

    /// Stops the node. If `orderly`, it first transfers leadership and sends pending replies.
    pub(super) async fn stop(self, orderly: bool) {
        let Self { shared, router, front, http, apis, history, mut hand_overs, .. } = self;
        if orderly {
            let _ = tokio::time::timeout(SILENCE_PATIENCE, end_of_silence(&router)).await;
        }
        // Answers to earlier transfers say nothing about the one that follows.
        while hand_overs.try_recv().is_ok() {}
        shared.stopping.store(true, Ordering::Release);
        apis.iter().for_each(ApiThread::stop);
        if orderly {
            let round_trip = shared.status.lock().voters_round_trip();
            let distance = Duration::from_nanos(Span::ZERO.with_round_trips(3, round_trip).nanos());
            // First, because no request can finish while there is no master.
            finish(&apis, REQUEST_PATIENCE + distance).await;
            tracing::info!("stopping: transferring leadership");
            (&*router).tell_replica(ToReplica::Stopping);
            (&*router).tell_leader(ToLeader::Transfer(None));
            let _ = tokio::time::timeout(STOP_PATIENCE + distance, hand_overs.recv()).await;
            let _ = tokio::time::timeout(STOP_PATIENCE, router.transport.flush()).await;
            let _ = tokio::time::timeout(STOP_PATIENCE + distance, succession(&router)).await;
        }
        shared.lease.publish(None);
        // Role tasks still run meanwhile, so that commands already taken get their replies.
        let stopped = tokio::task::spawn_blocking(move || front.stop(REPLY_PATIENCE)).await;
        if let Err(error) = stopped {
            tracing::error!(%error, "the front end did not stop");
        }
        // The front end has just answered those that waited.
        finish(&apis, Duration::from_nanos(REPLY_PATIENCE.nanos())).await;
        drop(apis);
        if orderly {
            // The last commands, such as a reset, may have left entries for the audit trail.
            tokio::task::yield_now().await;
            let _ = tokio::time::timeout(STOP_PATIENCE, router.transport.flush()).await;
        }
        router.close();
        if orderly {
            let _ = tokio::time::timeout(CLOSE_PATIENCE, router.boots.conclude()).await;
            let _ = tokio::time::timeout(CLOSE_PATIENCE, router.close_log()).await;
            history.stop().await;
        }
        drop(http);
        tracing::info!("stopped");
    }
}

/// Starts the front end, with the files that the gateway leaves, and connects the gateway to it.
fn serve(
    settings: &Settings,
    port: resp::Listeners,
    (gateway, etcd): (Option<GatewayServer>, Option<(std::net::TcpListener, SecurityHints)>),
    (shown, data_dir): (Identity, &AnchoredPath),
    shared: &Arc<Shared>,
    tls: Arc<Certificates>,
    asks: UnboundedSender<WorkerRequest>,
) -> std::io::Result<(FrontHandle, Vec<ApiThread>)> {
    let room = files::of_clients(shared.store.backend().has_engine())?;
    let room = room.saturating_sub(gateway.as_ref().map_or(0, GatewayServer::files));
    let room = room - files::of_workers(room, settings.client.workers);
    let etcd = etcd.map(|(listener, hints)| EtcdPort::new(listener, hints, settings, room));
    let room = room.saturating_sub(etcd.as_ref().map_or(0, EtcdPort::files));
    let (workers, limits) = (settings.client.workers, front_limits(settings, room));
    let front = resp::start(
        port,
        workers,
        limits,
        shown,
        data_dir,
        Arc::clone(shared),
        Arc::clone(&tls),
        asks,
    )?;
    let gateway = gateway.map(|it| it.open(Arc::clone(shared), &front));
    let etcd = etcd.map(|it| it.serve(settings, Arc::clone(shared), &front, tls)).transpose()?;
    Ok((front, gateway.into_iter().chain(etcd).collect()))
}

/// Logs that the node has started and, later, that it is ready.
fn announce(settings: &Settings, shared: &Arc<Shared>, clients: std::net::SocketAddr) {
    let (data, backend) = (settings.data_dir.display(), settings.backend.name);
    tracing::info!(version = VERSION, %clients, %data, backend, "started");
    spawn_local(announce_readiness(Arc::clone(shared), clients));
}

/// Returns when a stopping gateway has answered its requests, or after `patience`.
async fn finish(apis: &[ApiThread], patience: Duration) {
    let began = tokio::time::Instant::now();
    while apis.iter().any(ApiThread::is_running) && began.elapsed() < patience {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Closes the node if it must be, and gives it its certificates and secrets, before it has clients.
fn secure(
    settings: &Settings,
    data_dir: &AnchoredPath,
    shared: &Arc<Shared>,
    listeners: &Listeners,
    (credentials, protection): (&Credentials, &Protection),
    edits: EditKeeper,
) -> std::io::Result<SecurityHints> {
    shared.opening.set(protection.closure);
    let keyring = Arc::clone(credentials.keyring());
    listeners
        .certificates
        .follow(Arc::clone(shared), data_dir, move |it| keyring.authority_key(it));
    security::start(
        settings,
        data_dir,
        shared,
        Arc::clone(credentials.keyring()),
        &listeners.certificates,
        edits,
    )?;
    let has_token = settings.cluster.token_file.is_some();
    Ok(SecurityHints { has_token, keyring: Arc::clone(credentials.keyring()) })
}

/// Looks for rival clusters, and keeps the keyring and the address in step with the cluster.
fn spawn_watchers(
    settings: &Settings,
    identity: &Arc<Mutex<warlock_wal::Identity<FsDisk>>>,
    address: AddressKeeper,
    shared: &Arc<Shared>,
    router: &Rc<Router>,
) {
    if settings.peer.is_enrolled {
        spawn_local(address.run(Rc::clone(router)));
    }
    let (copy, file) = (settings.clone(), Arc::clone(identity));
    spawn_local(rivals::watch(copy, file, Arc::clone(shared), Rc::clone(router)));
    spawn_local(KeyKeeper::new(settings.node_id, Arc::clone(shared), Rc::clone(router)).run());
}

/// Returns when a successor could be elected. In a quick rolling restart all other voters may still
/// be silent (L2), and the cluster would have no master for the rest of a lease.
async fn end_of_silence(router: &Router) {
    while router.with_host(|host, now, _| host.awaits_silence(now)) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Returns when another node leads. Until then this node's vote may be needed: of three nodes the
/// third may just have been started, and be silent (L2).
async fn succession(router: &Router) {
    while !router.with_host(|host, _, _| host.is_succeeded()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Connects to the members. A `removed` node does so only until they know of its removal.
fn enter(mut router: &Router, shared: &Shared, membership: &Membership, removed: Option<&str>) {
    if let Some(why) = removed {
        tracing::warn!("{why}");
        shared.stopping.store(true, Ordering::Release);
        router.control(Control::Retired(membership.clone()));
    } else if !membership.members().is_empty() {
        router.control(Control::Members(membership.clone()));
    }
}

/// The identity file of the data directory, and the register of starts that is kept in it.
fn boot_book(
    settings: &Settings,
    life: BootReport,
    identity: warlock_wal::Identity<FsDisk>,
    worked_until_micros: u64,
    inbox: UnboundedSender<PeerEvent>,
) -> (Arc<Mutex<warlock_wal::Identity<FsDisk>>>, Arc<BootBook>) {
    let (patience, now) = (timing(settings).patience(), clock::now());
    let register = StartRegister::new(settings.node_id, life, identity.notes(), patience, now);
    let identity = Arc::new(Mutex::new(identity));
    let syncs = settings.durability == Durability::Fsync;
    let boots = BootBook::new(register, Arc::clone(&identity), inbox).syncing(syncs);
    boots.note_work(Some(worked_until_micros));
    (identity, Arc::new(boots))
}

fn shared(recovery: &Recovery<FsDisk>, settings: &Settings, membership: &Membership) -> Shared {
    let status = overview(settings, membership).status(clock::now(), recovery.roles.leader.applied);
    // A transaction's replies are built before a worker can check its memory budget.
    let client = &settings.client;
    recovery.reader.limit_replies(client.output_bytes_max.min(client.memory_max));
    let cluster = recovery.identity.key().map(|key| key.id.into()).unwrap_or_default();
    let shared = Shared::new(recovery.reader.clone(), status);
    shared.counters.activity.etcd.note_ballot(recovery.roles.leader.ballot);
    Shared { cluster, logins: recovery.logins(), can_clock_stop: clock::can_stop(), ..shared }
}

/// Gives the state machine what is local to this node, whose log has the slots below `recorded`.
fn equipped(
    mut machine: Machine,
    settings: &Settings,
    data_dir: &AnchoredPath,
    recorded: Slot,
) -> Machine {
    machine.track_by(EntryTracker::of_node(data_dir, recorded));
    machine.limit_replies(reply_limits(settings));
    machine.time_by(clock::now);
    machine
}
