//! The lifecycle of a node: recover, start, run until a signal or a fatal error, stop.

mod listeners;
mod options;
mod running;

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use warlock_node::Fatal;
use warlock_store::RedisFault;

use crate::backend::redis;
use crate::cluster::{join, recovery, rescue};
use crate::http::{self, Phase};
use crate::process::shutdown::Shutdown;
use crate::process::systemd::Manager;
use crate::process::watcher::Watcher;
use crate::runtime::{RunError, Start};
use crate::settings::Settings;
use listeners::{Listeners, listen};
use running::Running;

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
    // The cluster may have assigned another id than the settings asked for.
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
