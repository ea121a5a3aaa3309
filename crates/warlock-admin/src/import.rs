//! Fills a cluster from an RDB file, or from a Redis that runs.
//!
//! A copy is read (`rdb`), made into commands (`load`), and written exactly once (`writer`). Of a
//! server, it comes as to a replica (`source`, `spool`), and so do the writes behind it (`follow`,
//! `holding`). All of that is one thread that blocks; the runtime only shows how far it is, and
//! listens for signals.

mod cluster;
mod follow;
mod holding;
mod job;
mod limits;
mod load;
mod progress;
mod report;
mod rewrite;
mod source;
mod spool;
mod verify;
mod wire;
mod writer;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{io, thread};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::interval;

use self::progress::{Phase, Progress};
use self::report::Report;
use crate::arguments::{Arguments, Import};
use crate::failure::{Failure, Kind};
use crate::output::Output;

/// Time between two looks at how far it is.
const TICK: Duration = Duration::from_millis(200);

/// Imports as `wish` says, and gives the exit status.
pub(crate) async fn import(
    arguments: &Arguments,
    wish: &Import,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let listen = |kind| signal(kind).expect("the system lets a process listen for signals");
    let (mut interrupt, mut terminate) =
        (listen(SignalKind::interrupt()), listen(SignalKind::terminate()));
    let progress = Arc::new(Progress::new(*output));
    let (done_tx, mut done_rx) = oneshot::channel();
    let (addresses, patience) = (arguments.addr.clone(), arguments.timeout());
    let (wish, shared) = (wish.clone(), Arc::clone(&progress));
    thread::spawn(move || {
        let mut report = Report::default();
        let result = job::run(&wish, &addresses, patience, &shared, &mut report);
        let _abandoned = done_tx.send((result, report));
    });
    let mut ticks = interval(TICK);
    let (result, report) = loop {
        tokio::select! {
            done = &mut done_rx => break done.expect("an import ends with a result"),
            _ = ticks.tick() => {
                progress.show();
                continue;
            }
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        if !progress.ask_to_stop() {
            output.progress_end();
            return Err(interrupted(progress.phase()));
        }
    };
    output.progress_end();
    // What was skipped before a failure is worth knowing too, but a program gets one or the other.
    if result.is_ok() || (report.method.is_some() && !output.json) {
        report.print(output);
    }
    result.map(|()| report.exit_code())
}

fn interrupted(phase: Phase) -> Failure {
    let (kind, message, next) = match phase {
        Phase::Preparing => (Kind::Refused, "interrupted; nothing was changed", "begin again"),
        Phase::Verifying => {
            (Kind::TimedOut, "interrupted while comparing", "compare again with --verify-only")
        }
        Phase::Copying | Phase::CatchingUp | Phase::Level | Phase::Draining | Phase::Finishing => (
            Kind::Unknown,
            "interrupted; the cluster holds a part of the data",
            "empty it with `exec FLUSHALL` and the same --addr, and import again",
        ),
    };
    Failure { kind, message: message.to_owned(), next }
}

/// A side does not do what an import needs.
fn refusal(what: &str, text: &str) -> Failure {
    Failure {
        kind: Kind::Refused,
        message: format!("{what} failed: {text}"),
        next: "wait until both sides serve, and name a user of the source who may read everything",
    }
}

/// What was being read does not go on.
fn broken_off(error: &io::Error) -> Failure {
    Failure {
        kind: Kind::Refused,
        message: format!("cannot read on: {error}"),
        next: "import again, into an empty cluster; the log of a server may say what happened",
    }
}

/// The date of this machine, in milliseconds since 1970.
fn now_ms() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
