//! `warlockd` without a subcommand: runs a node, and executes itself again when the node asks to.

use std::ffi::OsStr;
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
use warlock_runtime::process::{heap, program, restarts};
use warlock_settings::files::MachineFiles;
use warlock_settings::{BackendKind, Layers, Settings};
use warlock_wal::AnchoredPath;

use super::stand_in::{self, Purpose};
use super::waiting::{self, Missing};
use super::{Cli, Failure, Flags, child, config, reload};
use crate::cluster::edits::Inbox;
use crate::daemon::{self, Launch, Restart, RunError};
use crate::unit::volume::VolumeNote;
use crate::unit::{Unit, sandbox};

/// How long an orderly stop may take after the parent process has ended.
const ORPHAN_TIME_MAX: Duration = Duration::from_secs(10);

const FORGET_FLAG: &str = "--forget-state=";

/// Tells the next process how many times in a row the node has restarted for its engine.
const ENGINE_RESTARTS: &str = "_WARLOCK_ENGINE_RESTARTS";

pub(super) fn run(cli: Cli, flags: Flags) -> Result<(), Failure> {
    let names_member = flags.iter().any(|(path, _)| path == "cluster.join");
    let mut layers = config::layers(cli.config.as_deref(), flags)?;
    let is_managed = Manager::is_present();
    let mut note = VolumeNote::of_this_process();
    if !is_managed && stand_in::may_have_unit(&layers) {
        let unit = stand_in::find_unit(&mut layers, Purpose::Run)?;
        note = note.or_else(|| VolumeNote::of(unit.as_ref()?));
        let data_dir = config::draft(&layers).map_err(|it| Failure::usage(&it))?.data_dir;
        stand_in::become_user(unit.as_ref(), &data_dir, Purpose::Run)?;
    }
    // First, because the settings are judged by what the data directory holds.
    if let Some(missing) = Missing::volume(&layers, note.as_ref()) {
        return start_later(missing, layers, note);
    }
    let settings = match config::of_node(&layers) {
        Ok(settings) => settings,
        // Systemd never repeats a start with invalid settings. Others do, or a person reads why.
        Err(failure) => match Missing::name(&layers, &failure.1).filter(|_| is_managed) {
            Some(missing) => return start_later(missing, layers, note),
            None => return Err(failure),
        },
    };
    let mut files = MachineFiles::read(&settings, cli.config.as_deref());
    files.join.take_if(|_| names_member);
    files.member_note = note.as_ref().and_then(VolumeNote::of_former_member);
    let settings = config::after_start(settings, &files)?;
    let log = Log::start(&settings.log, settings.node_id)?;
    heap::start_purging();
    warn_of_doubts(&settings, &layers)?;
    let edits = Inbox::new();
    reload::on_hangup(layers, edits.tx.clone())?;
    if cli.exit_with_stdin {
        stop_with_stdin()?;
    }
    let (forget, watcher) = (cli.forget_state.map(|it| Slot::new(it.get())), Watcher::default());
    let (backend, path) = (settings.backend.kind, settings.data_dir.clone());
    let on_open = |data_dir: &AnchoredPath| {
        // A node that is run by hand may have another directory than its unit.
        VolumeNote::of_this_process().into_iter().try_for_each(|note| note.keep(&path))?;
        watch_engine(backend, data_dir, watcher.clone())
    };
    let launch = Launch { settings_file: cli.config, forget, edits };
    let outcome = daemon::run(settings, launch, watcher.clone(), on_open);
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

/// Waits until nothing is missing, and then starts afresh, with the signal handlers of a new
/// process. The settings file is read at each look, so a correction ends the wait too.
fn start_later(missing: Missing, layers: Layers, note: Option<VolumeNote>) -> Result<(), Failure> {
    let draft = config::draft(&layers)?;
    let log = Log::start(&draft.log, draft.node_id)?;
    // The state of another directory must not be discarded.
    let may_forget = matches!(missing, Missing::Name(_));
    let look = move || {
        let mut current = layers.clone();
        if let Some((file, _)) = &layers.file {
            current.read_file(file).ok()?;
        }
        let name = || Missing::name(&current, &config::of_node(&current).err()?.1);
        Missing::volume(&current, note.as_ref()).or_else(name)
    };
    let is_over = waiting::wait(missing, look)?;
    drop(log);
    if !is_over {
        return Ok(());
    }
    let arguments = std::env::args_os().skip(1).filter(|it| may_forget || !is_forget_flag(it));
    Err(program::command().args(arguments).exec().into())
}

/// Logs what is probably not meant, in the settings and between them and the unit.
fn warn_of_doubts(settings: &Settings, layers: &Layers) -> io::Result<()> {
    let excess = config::memory_excess_here(layers);
    for doubt in settings.doubts().iter().chain(&excess) {
        tracing::warn!("{doubt}");
    }
    if VolumeNote::of_this_process().is_none() {
        return Ok(());
    }
    let (settings, layers) = (settings.clone(), layers.clone());
    // The start does not wait for systemd's answer.
    let ask = move || {
        let Some(unit) = layers.file.as_ref().and_then(|it| Unit::of_file(&it.0)) else { return };
        let excess = config::memory_excess(&layers, &unit).filter(|_| excess.is_none());
        for doubt in sandbox::data_loss(&unit, &settings).into_iter().chain(excess) {
            tracing::warn!("{doubt}");
        }
    };
    std::thread::Builder::new().name("unit".into()).spawn(ask).map(drop)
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
    command.args(std::env::args_os().skip(1).filter(|it| !is_forget_flag(it))).exec()
}

fn is_forget_flag(argument: &OsStr) -> bool {
    argument.as_bytes().starts_with(FORGET_FLAG.as_bytes())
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
