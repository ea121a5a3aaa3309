//! Imports the files of a Redis, or a running Redis into a cluster. `etcd` imports a running etcd,
//! `backup` converts a backup, and `undo` copies old keys back.
//!
//! `job` runs the steps. `warlock-rdb` decodes the copy, `load` and `rewrite` turn it into
//! commands, and `writer` executes them exactly once. A running Redis sends its copy and later
//! writes as it would to a replica (`source`, `spool`, `follow`, `deadlines`); an append-only file
//! holds the same two (`files`). All this runs on one blocking thread; the async runtime only shows
//! the progress and handles signals.

mod calls;
mod cluster;
pub(crate) mod connection;
mod deadlines;
pub(crate) mod endpoint;
mod etcd;
pub(crate) mod files;
pub(crate) mod flushes;
mod follow;
mod job;
mod leftovers;
pub(crate) mod libraries;
mod limits;
mod load;
mod marker;
mod preflight;
mod progress;
mod report;
mod rewrite;
pub(crate) mod source;
mod spool;
pub(crate) mod undo;
pub(crate) mod unfinished;
mod verify;
mod writer;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{io, thread};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::interval;
use warlock_client::internal::Login;
use warlock_errors::ErrorCode;

use self::progress::{Phase, Progress};
use self::report::Report;
use crate::cli::{Arguments, Import};
use crate::output::Output;
use crate::output::failure::Failure;

/// Time between two updates of the progress.
const TICK: Duration = Duration::from_millis(200);

/// Runs an import, and returns the exit status.
pub(crate) async fn import(
    arguments: &Arguments,
    login: Login,
    options: &Import,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let (addresses, timeout) = (arguments.addr.clone(), arguments.timeout());
    let options = options.clone();
    if etcd::is_source(&options.source) {
        let job = move |it: &Progress| etcd::run(&options, (&addresses, login), timeout, it);
        let result = supervise(output, |_| true, job).await;
        return Ok(result.map_err(|_| etcd::unfinished("interrupted twice"))??.print(output));
    }
    let has_port_of_etcd = options.source.ends_with(":2379");
    let job = move |progress: &Progress| {
        let mut report = Report::default();
        (job::run(&options, (&addresses, login), timeout, progress, &mut report), report)
    };
    // A failure may start the last phase just before the signal for the cut-over arrives.
    let can_stop = |phase| matches!(phase, Phase::CatchingUp | Phase::Level | Phase::Finishing);
    let (result, report) = supervise(output, can_stop, job).await.map_err(interrupted)?;
    // The report is useful after a failure too, but JSON output is a single object.
    if result.is_ok() || (report.method.is_some() && !output.json) {
        report.print(output, result.is_ok());
    }
    match result {
        Err(failure) if has_port_of_etcd && report.method.is_none() => {
            Err(failure.advise("If the source is an etcd, write it as etcd://HOST:PORT."))
        }
        result => result.map(|()| report.exit_code()),
    }
}

/// Runs a job on a thread, and shows its progress. The first signal asks it to stop, in a phase in
/// which it `can_stop`. Any other abandons it, and returns its phase.
async fn supervise<T: Send + 'static>(
    output: &Output,
    can_stop: fn(Phase) -> bool,
    job: impl FnOnce(&Progress) -> T + Send + 'static,
) -> Result<T, Phase> {
    let listen = |kind| signal(kind).expect("the system lets a process listen for signals");
    let (mut interrupt, mut terminate) =
        (listen(SignalKind::interrupt()), listen(SignalKind::terminate()));
    let progress = Arc::new(Progress::new(*output));
    let (done_tx, mut done_rx) = oneshot::channel();
    let shared = Arc::clone(&progress);
    thread::spawn(move || {
        let _abandoned = done_tx.send(job(&shared));
    });
    let mut ticks = interval(TICK);
    let result = loop {
        tokio::select! {
            done = &mut done_rx => break Ok(done.expect("an import ends with a result")),
            _ = ticks.tick() => {
                progress.show();
                continue;
            }
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        if !(can_stop(progress.phase()) && progress.ask_to_stop()) {
            break Err(progress.phase());
        }
    };
    output.progress_end();
    result
}

fn interrupted(phase: Phase) -> Failure {
    let (code, message, next) = match phase {
        Phase::Preparing => {
            (ErrorCode::ImportFailed, "interrupted; nothing was changed", "Begin again.")
        }
        Phase::Verifying => (
            ErrorCode::TimedOut,
            "interrupted while comparing",
            "Compare again with --verify-only.",
        ),
        Phase::Copying
        | Phase::Replaying
        | Phase::CatchingUp
        | Phase::Level
        | Phase::Draining
        | Phase::Finishing => (
            ErrorCode::Unknown,
            "interrupted; the cluster holds a part of the data",
            "Import again with --replace, or after `exec FLUSHALL`, which deletes all its keys.",
        ),
    };
    Failure { code, message: message.to_owned(), next }
}

/// The source cannot be imported as it is.
const fn unfit(message: String, next: &'static str) -> Failure {
    Failure { code: ErrorCode::ImportFailed, message, next }
}

/// The source or the cluster rejected a command that the import needs.
fn refusal(what: &str, text: &str) -> Failure {
    Failure {
        code: ErrorCode::ImportFailed,
        message: format!("{what} failed: {text}"),
        next: "Check that source and cluster are up, and that the source's user may read all keys.",
    }
}

/// Reading the file or the replication stream failed.
fn read_failed(error: &io::Error) -> Failure {
    Failure {
        code: ErrorCode::ImportFailed,
        message: format!("cannot read the source: {error}"),
        next: "Import again; the log of the source may show the cause.",
    }
}

/// The wall-clock time of this machine, in milliseconds since 1970.
fn now_ms() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
