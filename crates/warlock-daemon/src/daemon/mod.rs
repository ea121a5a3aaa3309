//! The lifecycle of a node: recover, start, run until a signal or a fatal error, stop.

mod data_dir;
mod error;
mod history;
mod listeners;
mod options;
mod running;

use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc::Receiver;
use warlock_node::{Fatal, RecoveryError};
use warlock_paxos::Slot;
use warlock_runtime::backend::{lsm, redis};
use warlock_runtime::keyring::Keyring;
use warlock_runtime::peer::{Chains, Credentials};
use warlock_runtime::process::shutdown::Shutdown;
use warlock_runtime::process::systemd::Manager;
use warlock_runtime::process::watcher::Watcher;
use warlock_runtime::tls::Certificates;
use warlock_runtime::tls::files::Files;
use warlock_runtime::{http, resp};
use warlock_settings::{BackendKind, Settings};
use warlock_store::RedisFault;
use warlock_wal::{AnchoredPath, Displaced, FsDisk, Identity, KEYRING_FILE};

use crate::cluster::bootstrap_policy::Protection;
use crate::cluster::edits::Inbox;
use crate::cluster::{directory, rivals, start};
pub(crate) use error::{Restart, RunError};
use listeners::{
    Listeners, listen, listen_for_clients, listen_for_etcd, listen_locally, start_gateway,
};
use running::Running;

/// What a process gives its node besides the settings.
pub(crate) struct Launch {
    pub(crate) settings_file: Option<PathBuf>,
    /// The node discards its state below this slot.
    pub(crate) forget: Option<Slot>,
    /// Gets the settings after each reload.
    pub(crate) edits: Inbox,
}

/// Runs a node until it is told to stop. `on_open` gets the data directory once it is locked,
/// before it is read.
pub(crate) fn run(
    settings: Settings,
    launch: Launch,
    watcher: Watcher,
    on_open: impl FnOnce(&AnchoredPath) -> io::Result<()>,
) -> Result<(), RunError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build_local(tokio::runtime::LocalOptions::default())?;
    let manager = Manager::of_this_process();
    let node = run_node(settings, launch, watcher, on_open, &manager);
    let outcome = runtime.block_on(node);
    match &outcome {
        Err(RunError::Restart(reason)) => manager.tell_restarting(reason),
        Err(error) => manager.tell_failure(error),
        Ok(()) => {}
    }
    outcome
}

async fn run_node(
    mut settings: Settings,
    launch: Launch,
    mut watcher: Watcher,
    on_open: impl FnOnce(&AnchoredPath) -> io::Result<()>,
    manager: &Manager,
) -> Result<(), RunError> {
    let seen = AnchoredPath::open(&settings.data_dir).ok();
    let tls = Certificates::start(&settings, Files::open(&settings.tls)?)?;
    // Liveness probes must get an answer however long the steps below take.
    let bind = async |address| TcpListener::bind(address);
    let http = listen("http.listen", settings.http.listen, bind).await?;
    let http = http::start(http, Arc::clone(&tls))?;
    let gateway = start_gateway(&settings, &tls, &http).await?;
    http.show_backend_wait(settings.backend.address.is_some());
    redis::await_server(&settings, seen.as_ref());
    http.show_backend_wait(false);
    let shutdown = Shutdown::install()?.without_terminal()?;
    let client = listen_for_clients(&settings.client).await?;
    let etcd = listen_for_etcd(&settings).await?;
    let bind = async |address| tokio::net::TcpListener::bind(address).await;
    let peer = listen("peer.listen", settings.peer.listen, bind).await?;
    let socket = listen_locally(&settings, false).await?;
    let path = settings.data_dir.clone();
    let unusable = |error| RunError::Directory(path.clone(), error);
    let disk = data_dir::open(&settings, seen)?;
    let client = resp::Listeners::new(client, socket.or(listen_locally(&settings, true).await?))?;
    let data_dir = disk.path().clone();
    on_open(&data_dir)?;
    let mut displaced = data_dir::watch(data_dir.clone())?;
    let mut recovery =
        directory::recover(&settings, disk, launch.forget, manager).map_err(unusable)?;
    let listeners = Listeners { client, peer, http, gateway, etcd, certificates: Arc::clone(&tls) };
    settings.backend.name = recovery.reader.backend_name();
    let (identity, membership) = (&mut recovery.identity, recovery.membership.as_ref());
    let access = read_security(&settings, identity, membership.is_some(), tls).map_err(unusable)?;
    let checks = async {
        start::refuse_own_cluster(&settings, &access.0, identity, membership).await?;
        rivals::check(&settings, &listeners.peer, &access.0, identity, membership).await
    };
    let mut requested = std::pin::pin!(shutdown.requested());
    tokio::select! {
        biased;
        Some(how) = displaced.recv() => {
            return unless_stopped(Err(data_dir::leave(&settings, how)), requested, manager).await;
        }
        checked = checks => checked.map_err(unusable)?,
    }
    // The cluster may have assigned another id than the settings asked for.
    settings.node_id = recovery.identity.node();
    warlock_runtime::process::log::name(settings.node_id);
    watcher.start(recovery.snapshots.disk().slow_to_close());
    let node = Running::start(&settings, launch, listeners, access, recovery, manager)?;
    node.router.transport.set_watcher(watcher);
    let outcome = serve(node, &settings, &data_dir, displaced, &mut requested, manager).await;
    unless_stopped(outcome, requested, manager).await
}

/// Waits until a stop is `requested` or the node cannot continue, and stops it.
async fn serve(
    mut node: Running,
    settings: &Settings,
    data_dir: &AnchoredPath,
    mut displaced: Receiver<Displaced>,
    requested: impl Future<Output = ()>,
    manager: &Manager,
) -> Result<(), RunError> {
    let (node_removed, began) = (node.removed.take(), tokio::time::Instant::now());
    let (orderly, outcome) = tokio::select! {
        () = requested => (true, Ok(())),
        Some(how) = displaced.recv() => (false, Err(data_dir::leave(settings, how))),
        Some(fatal) = node.fatals.recv() => {
            let orderly = matches!(
                fatal,
                Fatal::Reset(_) | Fatal::Recompute | Fatal::Moved | Fatal::Settings(_)
            );
            (orderly, outcome_of(fatal, settings, data_dir, node_removed))
        }
        fault = redis::fault() => {
            redis::pace(data_dir, began.elapsed());
            node.shared.recovered.store(false, Ordering::Release);
            (true, Err(error_of(fault, settings)))
        }
    };
    match &outcome {
        Err(RunError::Restart(reason)) => manager.tell_restarting(reason),
        Ok(()) if !orderly => manager.tell_removed(),
        Ok(()) | Err(_) => manager.tell_stopping(),
    }
    node.stop(orderly).await;
    if matches!(outcome, Err(RunError::Restart(Restart::Reset(_)))) {
        // The state of another directory must not be discarded.
        data_dir.check().map_err(|how| data_dir::leave(settings, how))?;
    }
    outcome
}

/// Cancels a restart if a signal has arrived, which would be lost when the process executes itself.
async fn unless_stopped(
    outcome: Result<(), RunError>,
    requested: impl Future<Output = ()>,
    manager: &Manager,
) -> Result<(), RunError> {
    if matches!(outcome, Err(RunError::Restart(_)))
        && tokio::time::timeout(Duration::ZERO, requested).await.is_ok()
    {
        manager.tell_stopping();
        return Ok(());
    }
    outcome
}

/// What the node shows to its peers, and what keeps it closed.
fn read_security(
    settings: &Settings,
    identity: &Identity<FsDisk>,
    is_member: bool,
    certificates: Arc<Certificates>,
) -> Result<(Credentials, Protection), directory::DirectoryError> {
    let keyring = Keyring::open(identity.disk().path(), identity.key().map(|key| key.id))?;
    let credentials = Credentials::new(keyring, move || Chains::of(&certificates.current()));
    let protection = Protection::read(settings, identity, is_member)?;
    Ok((credentials.with_founders_token(protection.token.clone()), protection))
}

/// The result of a run that `fatal` ends. `removed` is set if the node was removed before it
/// started.
fn outcome_of(
    fatal: Fatal,
    settings: &Settings,
    data_dir: &AnchoredPath,
    removed: Option<String>,
) -> Result<(), RunError> {
    let path = settings.data_dir.clone();
    Err(match fatal {
        Fatal::Retired => {
            forget_keys(data_dir);
            return removed.map_or(Ok(()), |why| Err(RunError::Removed(why)));
        }
        Fatal::Settings(reason) => RunError::Settings(reason),
        Fatal::Listed => Restart::Listed.into(),
        Fatal::Reset(below) => Restart::Reset(below).into(),
        Fatal::Renamed => Restart::Renamed.into(),
        Fatal::Moved => Restart::Moved.into(),
        Fatal::Recompute => {
            // A file that was replaced by another has a right checksum in each of its parts.
            if settings.backend.kind == BackendKind::Disk {
                let _ = lsm::damage::suspect(data_dir);
            }
            Restart::Recompute.into()
        }
        Fatal::Outdated(reason) => RunError::Outdated(reason),
        Fatal::Disk(error) => RunError::Log(error),
        Fatal::Replay(error) => RunError::Directory(path, RecoveryError::from(error).into()),
        Fatal::NotAdmitted(reason) => RunError::NotAdmitted(reason),
        Fatal::Engine(error) => RunError::Engine(path, error),
        Fatal::Contested(reason) => RunError::Contested(path, reason),
    })
}

/// Deletes the keyring of a removed node, with which its machine could issue certificates.
fn forget_keys(data_dir: &AnchoredPath) {
    let removed = fs::remove_file(data_dir.join(KEYRING_FILE));
    match removed.and_then(|()| File::open(data_dir)?.sync_all()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::error!(%error, "cannot delete the file {KEYRING_FILE} in data_dir: do so");
        }
        Ok(()) | Err(_) => {}
    }
}

/// The result of a run whose backing Redis has failed.
fn error_of(fault: RedisFault, settings: &Settings) -> RunError {
    match fault {
        RedisFault::Lost(reason) => {
            tracing::error!(%reason, "the backing Redis has failed: restarting to refill it");
            Restart::Recompute.into()
        }
        RedisFault::Unfit(reason) => RunError::Redis { server: redis::called(settings), reason },
    }
}
