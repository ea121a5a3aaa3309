//! `lock`: runs a program only while a lock is held.

use std::future::pending;
use std::io;
use std::process::{self, ExitCode};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use tokio::time::{sleep, timeout};
use warlock_client::{Client, Error, Guard, LockInfo, Loss, Options, Session};
use warlock_errors::ErrorCode;
use warlock_resp::text::escape;

use super::channel::Report;
use super::hold::Hold;
use super::program::Program;
use super::watchdog::FORWARDED;
use crate::cli::LockRequest;
use crate::commands::signals::{Signals, ended_by};
use crate::output::Output;
use crate::output::failure::Failure;

/// The program is killed when one part in this many of the TTL is left: dying takes time too.
const KILL_PARTS: u32 = 20;
/// It gets SIGTERM when one part in this many is left.
const WARNING_PARTS: u32 = 4;
/// Pause before a waiter that has lost its session opens another.
const REOPEN_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for the cluster before exiting, besides the time that it usually takes.
const FAILOVER_MAX: Duration = Duration::from_secs(2);
/// How long to ask why a lock was lost.
const EXPLANATION_MAX: Duration = Duration::from_millis(500);

/// How the wait for the lock has ended.
enum Waited {
    Granted(Guard),
    NotGranted,
    Interrupted(Signal),
}

/// Waits for the lock, runs the program, and releases the lock.
pub(super) async fn run(
    request: &LockRequest,
    client: &Client,
    output: &Output,
) -> Result<ExitCode, Failure> {
    if request.max_hold.is_some() && request.min_hold > request.max_hold {
        return Err(Failure::new(ErrorCode::InvalidUsage, "--min-hold is longer than --max-hold"));
    }
    let mut signals = Signals::catch(&FORWARDED).map_err(|error| not_started(&error))?;
    let client = client.with_options(Options { name: Some(name()), ..client.options().clone() });
    let began = Instant::now();
    let mut session = tokio::select! {
        session = client.session(request.ttl) => session?,
        signal = signals.next() => return Ok(ended_by(signal.as_raw()).into()),
    };
    // Opening the session took a connection and two writes. No later request needs more.
    let usual = began.elapsed();
    output.progress(&format!("waiting for the lock {}", request.name));
    let waited = tokio::select! {
        waited = acquire(request, &client, &mut session, output) => waited,
        () = wait_limit(request) => Ok(Waited::NotGranted),
        signal = signals.next() => Ok(Waited::Interrupted(signal)),
    };
    output.progress_end();
    let mut held = None;
    let result = match waited {
        Ok(Waited::NotGranted) => Err(not_granted(request, &client, usual).await),
        Ok(Waited::Granted(guard)) => {
            let guard = held.insert(guard);
            if output.json {
                output.remark("", &json!({ "lock": request.name, "token": guard.token().0 }));
            }
            supervise(request, guard, usual, &mut signals, output).await
        }
        Ok(Waited::Interrupted(signal)) => Ok(ended_by(signal.as_raw()).into()),
        Err(failure) => Err(failure),
    };
    let end = async {
        // The history would show a lock that ends with its session as lost.
        if let (Some(guard), Ok(_)) = (held, &result) {
            let _ends_with_session = guard.release().await;
        }
        session.close().await
    };
    // If the requests are lost, the session expires with its TTL.
    tokio::select! {
        _closed = timeout(FAILOVER_MAX + usual, end) => {}
        _ = signals.next() => {}
    }
    result
}

/// Waits for the lock. A session that holds nothing yet is replaced if it is lost.
async fn acquire(
    request: &LockRequest,
    client: &Client,
    session: &mut Session,
    output: &Output,
) -> Result<Waited, Failure> {
    let mut reported = None;
    loop {
        let lock = session.lock(&request.name).permits(request.permits.unwrap_or(1));
        let lock = if request.shared { lock.shared() } else { lock };
        if request.wait == Some(Duration::ZERO) {
            return Ok(lock.try_acquire().await?.map_or(Waited::NotGranted, Waited::Granted));
        }
        match lock.wait().await {
            Ok(guard) if guard.remaining() > request.ttl / WARNING_PARTS => {
                return Ok(Waited::Granted(guard));
            }
            Ok(_) | Err(Error::Lost(_)) => sleep(REOPEN_PAUSE).await,
            Err(error) => return Err(error.into()),
        }
        if reported.replace(session.id()) != Some(session.id()) {
            let text = "the session could not be renewed, and its queue position is lost: \
                        queueing again when the cluster responds";
            output.remark(text, &json!({ "lock": request.name, "place_lost": true }));
        }
        match client.session(request.ttl).await {
            Ok(another) => *session = another,
            Err(error) if error.is_denied() => return Err(error.into()),
            Err(_) => {}
        }
    }
}

/// Completes when `--wait` has passed.
async fn wait_limit(request: &LockRequest) {
    match request.wait.filter(|wait| !wait.is_zero()) {
        Some(wait) => sleep(wait).await,
        None => pending().await,
    }
}

/// Runs the program. When this returns, all of its descendants have ended, or the failure names
/// those that have not.
async fn supervise(
    request: &LockRequest,
    guard: &Guard,
    usual: Duration,
    signals: &mut Signals,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let (warning, margin) = (request.ttl / WARNING_PARTS, request.ttl / KILL_PARTS);
    let mut program = Program::prepare().await.map_err(|error| not_started(&error))?;
    let mut hold = Hold::begin(request, guard, warning - margin);
    let (mut loss, mut is_started) = (None, false);
    let outcome = async {
        if guard.remaining() <= warning {
            loss = Some(guard.ending(warning).await);
            return Ok(None);
        }
        program.start(request, guard, margin).await;
        loop {
            tokio::select! {
                report = program.feed(&hold, margin) => match report {
                    Some(Report::Ready | Report::Started) => is_started = true,
                    Some(Report::NotStarted(message)) => return Err(io::Error::other(message)),
                    Some(Report::Outlasting(all)) => {
                        let object = json!({ "lock": request.name, "waiting_for": all });
                        output.remark(&waiting_for(&all), &object);
                    }
                    Some(Report::Survivors(ids)) => {
                        let text = format!("holding the lock while {}", surviving(&ids));
                        output.remark(&text, &json!({ "lock": request.name, "survivors": ids }));
                    }
                    Some(Report::Ended(status)) => return Ok(Some(status)),
                    Some(Report::Expired) => return Ok(None),
                    // Without its watchdog the program could outlive this process.
                    None => return Ok(Some(ended_by(Signal::KILL.as_raw()))),
                },
                signal = signals.next(), if is_started => {
                    hold.note(signal);
                    program.signal(signal);
                }
                reason = hold.ending(warning), if is_started && loss.is_none() => {
                    loss = Some(reason);
                    program.signal(Signal::TERM);
                }
                reason = guard.ending(margin) => {
                    loss = Some(reason);
                    return Ok(None);
                }
            }
        }
    }
    .await;
    // After a pause of this process, the watchdog may have seen the deadline first.
    if guard.remaining() <= margin {
        loss = Some(guard.ending(margin).await);
    }
    let survivors = program.finish().await;
    let reason = loss.unwrap_or(Loss::Unconfirmed);
    let message = match (outcome.map_err(|error| not_started(&error))?, loss) {
        _ if !survivors.is_empty() => format!("the lock has ended, but {}", surviving(&survivors)),
        (Some(status), None) => {
            if let Some(loss) = hold.linger(signals).await {
                let text = format!("the program has ended, but --min-hold was cut short: {loss}");
                output.remark(&text, &json!({ "lock": request.name, "min_hold_lost": true }));
            }
            return Ok(status.into());
        }
        _ => return Err(stopped(guard, reason, usual).await),
    };
    Err(Failure::new(ErrorCode::LockLost, message))
}

/// To its holder, a lock that it has lost the right to looks like one that has ended.
async fn stopped(guard: &Guard, reason: Loss, usual: Duration) -> Failure {
    let message = format!("the program was stopped: {reason}");
    match timeout(EXPLANATION_MAX + usual, guard.check()).await {
        Ok(Err(error)) if error.is_denied() => {
            Failure::new(ErrorCode::LockLost, format!("{message}; the user is denied: {error}"))
                .advise(
                    "Check what the program left unfinished, and the user with `ACL GETUSER`. The \
                     lock may stay taken until its TTL has passed.",
                )
        }
        _ if reason == Loss::HeldTooLong => Failure::new(ErrorCode::LockLost, message)
            .advise("Check what the program left unfinished. It may need a longer --max-hold."),
        _ => Failure::new(ErrorCode::LockLost, message),
    }
}

fn waiting_for(processes: &[(i32, String)]) -> String {
    let all = processes.iter().map(|(id, name)| format!("{} ({id})", escape(name)));
    let all = Vec::from_iter(all).join(", ");
    format!("the program has ended; holding the lock until its descendants have ended: {all}")
}

fn surviving(ids: &[i32]) -> String {
    format!("the processes {ids:?} still run after SIGKILL: they belong to another user, or hang")
}

/// The client name, from which an operator can find the process and its machine.
fn name() -> String {
    let system = rustix::system::uname();
    let mut host = system.nodename().to_string_lossy().into_owned();
    host.retain(|character| character.is_ascii_graphic());
    format!("warlock-admin:{}@{host}", process::id())
}

/// A wait outlasts an outage, so its end does not tell whether others had the lock.
async fn not_granted(request: &LockRequest, client: &Client, usual: Duration) -> Failure {
    let question = warlock_client::Command::new("LOCK.INFO").arg(&request.name);
    let holder = match client.call_within(&question, FAILOVER_MAX + usual).await {
        Ok(reply) => {
            LockInfo::read(request.name.as_bytes(), reply).ok().and_then(|it| it.obstacle())
        }
        Err(error) if error.is_denied() => None,
        Err(error) => return error.into(),
    };
    let holder = holder.map_or_else(String::new, |it| format!(": {it}"));
    let how = if request.wait == Some(Duration::ZERO) {
        "is not free"
    } else {
        "was not granted in time"
    };
    Failure::new(ErrorCode::LockBusy, format!("the lock {} {how}{holder}", escape(&request.name)))
}

pub(super) fn not_started(error: &io::Error) -> Failure {
    Failure::new(ErrorCode::ProgramNotStarted, format!("the program cannot be started: {error}"))
}
