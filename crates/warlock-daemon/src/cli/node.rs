//! `warlockd` without a subcommand: runs a node, and executes itself again when the node asks to.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};
use warlock_errors::DaemonExit;
use warlock_paxos::Slot;
use warlock_runtime::backend::lsm::{self, damage};
use warlock_runtime::process::log::Log;
use warlock_runtime::process::systemd::Manager;
use warlock_runtime::process::watcher::Watcher;
use warlock_runtime::process::{program, restarts};
use warlock_settings::BackendKind;
use warlock_wal::AnchoredPath;

use super::{Cli, Failure, Flags, child, config};
use crate::cluster::join_file::follow_join_file;
use crate::daemon::{self, Restart, RunError};

/// How long an orderly stop may take after the parent process has ended.
const ORPHAN_TIME_MAX: Duration = Duration::from_secs(10);

const FORGET_FLAG: &str = "--forget-state=";

/// Tells the next process how many times in a row the node has restarted for its engine.
const ENGINE_RESTARTS: &str = "_WARLOCK_ENGINE_RESTARTS";

pub(super) fn run(cli: Cli, flags: Flags) -> Result<(), Failure> {
    let names_member = flags.iter().any(|(path, _)| path == "cluster.join");
    let mut settings = config::read(cli.config.as_deref(), flags)?;
    if !names_member {
        follow_join_file(&mut settings);
    }
    let log = Log::start(&settings.log, settings.node_id)?;
    for doubt in config::doubts(&settings) {
        tracing::warn!("{doubt}");
    }
    if cli.exit_with_stdin {
        stop_with_stdin()?;
    }
    let (forget, watcher) = (cli.forget_state.map(|it| Slot::new(it.get())), Watcher::default());
    let backend = settings.backend.kind;
    let on_open = |data_dir: &AnchoredPath| watch_engine(backend, data_dir, watcher.clone());
    let outcome = daemon::run(settings, cli.config, forget, watcher.clone(), on_open);
    drop(log);
    match outcome {
        Ok(()) => Ok(()),
        Err(RunError::Restart(reason)) => {
            watcher.dismiss();
            Err(execute_again(reason).into())
        }
        Err(error) => {
            if cli.exit_with_stdin {
                child::report_failure(&error);
            }
            Err(Failure(error.exit(), format!("{error} [{}]", error.code())))
        }
    }
}

/// Has the node execute itself again when its engine fails, if it has one.
fn watch_engine(backend: BackendKind, data_dir: &AnchoredPath, watcher: Watcher) -> io::Result<()> {
    if backend != BackendKind::Disk && !lsm::path(data_dir).exists() {
        return Ok(());
    }
    let restarts = std::env::var(ENGINE_RESTARTS).ok().and_then(|it| it.parse().ok());
    damage::watch(data_dir.clone(), restarts.unwrap_or(0), move |restarts| {
        let reason = Restart::Engine(restarts);
        Manager::of_this_process().tell_restarting(&reason);
        watcher.dismiss();
        execute_again(reason)
    })
}

/// Replaces this process with the same program and arguments. No state survives that, and the
/// service manager sees no exit. Returns only on failure.
fn execute_again(reason: Restart) -> io::Error {
    let mut command = program::command();
    restarts::pass_on(&mut command);
    if let Restart::Reset(below) = reason {
        command.arg(format!("{FORGET_FLAG}{}", below.position()));
    }
    if let Restart::Engine(restarts) = reason {
        command.env(ENGINE_RESTARTS, restarts.to_string());
    }
    let is_kept = |argument: &OsString| !argument.as_bytes().starts_with(FORGET_FLAG.as_bytes());
    command.args(std::env::args_os().skip(1).filter(is_kept)).exec()
}

/// Stops the node in order when standard input ends, and at once if that takes too long.
fn stop_with_stdin() -> io::Result<()> {
    let watch = || {
        let mut stdin = io::stdin().lock();
        while !matches!(stdin.read(&mut [0; 64]), Ok(0) | Err(_)) {}
        tracing::warn!("the process that started this node is gone");
        if let Err(error) = kill_process(getpid(), Signal::TERM) {
            tracing::error!(%error, "cannot send SIGTERM to this process");
        }
        std::thread::sleep(ORPHAN_TIME_MAX);
        std::process::exit(DaemonExit::Failed.code().into());
    };
    std::thread::Builder::new().name("lifeline".into()).spawn(watch)?;
    Ok(())
}
