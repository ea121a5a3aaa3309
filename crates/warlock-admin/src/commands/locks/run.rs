//! `lock`: runs a program only while a lock is held.

use std::process::{self, ExitCode};
use std::time::Duration;
use std::{env, io};

use rustix::process::Signal;
use serde_json::json;
use tokio::time::timeout;
use warlock_client::{Client, Error, Loss, Options};
use warlock_errors::ErrorCode;
use warlock_resp::text::escape;

use super::channel::{Report, now};
use super::hold::Hold;
use super::holder::{FAILOVER_MAX, Grant, Holder, Outcome, WARNING_PARTS};
use super::program::Program;
use super::watchdog::FORWARDED;
use crate::cli::LockRequest;
use crate::commands::signals::{Signals, ended_by};
use crate::output::Output;
use crate::output::failure::Failure;

/// The program is killed when one part in this many of the TTL is left: dying takes time too.
const KILL_PARTS: u32 = 20;
/// How long to ask why a lock was lost.
const EXPLANATION_MAX: Duration = Duration::from_millis(500);

/// How the program has ended.
enum Ending {
    Finished(ExitCode),
    /// The program of `--once-in` has exited with 0.
    Succeeded,
    /// The lock was lost, with a message that says why.
    Stopped(Loss, String),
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
    warn_if_nested(request, output);
    let mut signals = Signals::catch(&FORWARDED).map_err(|error| not_started(&error))?;
    let client = client.with_options(Options { name: Some(name()), ..client.options().clone() });
    let (client, began) = (client.with_discovery(true), now());
    let mut holder = tokio::select! {
        holder = Holder::open(request, &client) => holder?,
        signal = signals.next() => return Ok(ended_by(signal.as_raw()).into()),
    };
    // Opening the session took two connections and three writes. No later request needs more.
    let usual = now() - began;
    output.progress(&format!("waiting for the lock {}", request.name));
    let end = request.wait.map(|wait| began.saturating_add(wait));
    let waited = tokio::select! {
        waited = holder.acquire(request, end, output) => Ok(waited),
        signal = signals.next() => Err(signal),
    };
    output.progress_end();
    let (mut held, mut loss) = (None, None);
    let result = match waited {
        Ok(Ok(Outcome::Busy)) => Err(not_granted(request, &client, usual).await),
        Ok(Ok(Outcome::Done)) => {
            // Cron mails any output, so only --json reports a skip.
            if output.json {
                output.remark("", &json!({ "lock": request.name, "skipped": true }));
            }
            Ok(ExitCode::SUCCESS)
        }
        Ok(Ok(Outcome::Granted(grant))) => {
            let grant = held.insert(grant);
            if output.json {
                output.remark("", &json!({ "lock": request.name, "token": grant.token().0 }));
            }
            match supervise(request, grant, &mut signals, output).await {
                Ok(Ending::Finished(code)) => Ok(code),
                Ok(Ending::Succeeded) => record_success(held.take().expect("it is held")).await,
                Ok(Ending::Stopped(reason, why)) => {
                    Err(stopped(grant, *loss.insert(reason), &why, usual).await)
                }
                Err(failure) => Err(failure),
            }
        }
        Ok(Err(Error::Lost(reason))) => {
            Err(Failure::new(ErrorCode::LockLost, format!("the program was not started: {reason}")))
        }
        Ok(Err(error)) => Err(unavailable(error)),
        Err(signal) => Ok(ended_by(signal.as_raw()).into()),
    };
    // If the requests are lost, the session expires with its TTL.
    tokio::select! {
        _closed = timeout(FAILOVER_MAX + usual, holder.close(held, loss)) => {}
        _ = signals.next() => {}
    }
    result
}

/// The outer command may be of another cluster, or have ended, so this is no error.
fn warn_if_nested(request: &LockRequest, output: &Output) {
    let is_exclusive = !request.shared && request.permits.unwrap_or(1) == 1;
    let may_wait = request.wait != Some(Duration::ZERO);
    if is_exclusive && may_wait && env::var("WARLOCK_LOCK").is_ok_and(|it| it == request.name) {
        let text = "warning: this command runs under a lock of the same name, and would wait for \
                    itself: remove one of the two, or give it another name";
        output.remark(text, &json!({ "lock": request.name, "nested": true }));
    }
}

/// Runs the program. When this returns, all of its descendants have ended, or the result names
/// those that have not.
async fn supervise(
    request: &LockRequest,
    grant: &Grant,
    signals: &mut Signals,
    output: &Output,
) -> Result<Ending, Failure> {
    let (warning, margin) = (request.ttl / WARNING_PARTS, request.ttl / KILL_PARTS);
    let mut program = Program::prepare().await.map_err(|error| not_started(&error))?;
    let mut hold = Hold::begin(request);
    let (mut loss, mut is_started) = (None, false);
    let outcome = async {
        if grant.remaining() <= warning {
            loss = Some(grant.ending(warning).await);
            return Ok(None);
        }
        program.start(request, grant, margin).await;
        loop {
            tokio::select! {
                report = program.feed(grant, margin) => match report {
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
                reason = grant.ending(warning), if is_started && loss.is_none() => {
                    loss = Some(reason);
                    program.signal(Signal::TERM);
                }
                reason = grant.ending(margin) => {
                    loss = Some(reason);
                    return Ok(None);
                }
            }
        }
    }
    .await;
    // After a pause of this process, the watchdog may have seen the deadline first.
    if grant.remaining() <= margin {
        loss = Some(grant.ending(margin).await);
    }
    let survivors = program.finish().await;
    let is_lost = loss.is_some();
    let (reason, why) = loss.unwrap_or_else(|| (Loss::Unconfirmed, Loss::Unconfirmed.to_string()));
    let message = match outcome.map_err(|error| not_started(&error))? {
        _ if !survivors.is_empty() => format!("the lock has ended, but {}", surviving(&survivors)),
        Some(0) if !is_lost && request.once_in.is_some() => return Ok(Ending::Succeeded),
        Some(status) if !is_lost => {
            if let Some(why) = hold.linger(grant, signals).await {
                let text = format!("the program has ended, but --min-hold was cut short: {why}");
                output.remark(&text, &json!({ "lock": request.name, "min_hold_lost": true }));
            }
            return Ok(Ending::Finished(status.into()));
        }
        _ => format!("the program was stopped: {why}"),
    };
    Ok(Ending::Stopped(reason, message))
}

async fn record_success(grant: Grant) -> Result<ExitCode, Failure> {
    grant.succeed().await.map(|()| ExitCode::SUCCESS).map_err(|error| {
        let message = format!("the program has succeeded, but that may not be recorded: {error}");
        Failure::new(Failure::from(error).code, message).advise(
            "Another caller may run it again. `warlock-admin locks` shows whether it is done.",
        )
    })
}

/// The failure after a loss. It also says if the user has lost the right to the lock.
async fn stopped(grant: &Grant, reason: Loss, message: &str, usual: Duration) -> Failure {
    if reason == Loss::HeldTooLong {
        return Failure::new(ErrorCode::LockLost, message)
            .advise("Check what the program left unfinished. It may need a longer --max-hold.");
    }
    if let Grant::Current(guard) = grant
        && let Ok(Err(error)) = timeout(EXPLANATION_MAX + usual, guard.check()).await
        && error.is_denied()
    {
        return Failure::new(
            ErrorCode::LockLost,
            format!("{message}; the user is denied: {error}"),
        )
        .advise(
            "Check what the program left unfinished, and the user with `ACL GETUSER`. The \
                 lock may stay taken until its TTL has passed.",
        );
    }
    Failure::new(ErrorCode::LockLost, message)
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

/// The failure of a wait. Without an answer, its status is that of a cluster that is out of reach.
fn unavailable(error: Error) -> Failure {
    let Error::Refused(reason) = error else { return error.into() };
    let has_node = ErrorCode::of_reply(&reason) == Some(ErrorCode::ClusterDown);
    let code = if has_node { ErrorCode::NoMajority } else { ErrorCode::CannotConnect };
    Failure::new(code, format!("the cluster has not answered in time: {reason}"))
}

/// The failure for a lock that the cluster has reported as busy, with its holder if possible.
async fn not_granted(request: &LockRequest, client: &Client, usual: Duration) -> Failure {
    let info = timeout(FAILOVER_MAX + usual, client.lock_info(&request.name));
    let holder = info.await.ok().and_then(|info| info.ok()?.obstacle());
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
