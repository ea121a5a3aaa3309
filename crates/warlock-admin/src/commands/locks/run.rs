//! `lock`: runs a program only while a lock is held.

use std::future::{pending, poll_fn};
use std::os::unix::process::ExitStatusExt;
use std::process::{self, ExitCode, ExitStatus};
use std::task::Poll;
use std::time::Duration;
use std::{fs, io};

use rustix::process::Signal;
use serde_json::json;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{sleep, timeout};
use warlock_client::{Client, Error, Guard, Loss, Options, Session};
use warlock_errors::ErrorCode;

use super::watchdog::Watchdog;
use crate::cli::LockRequest;
use crate::output::Output;
use crate::output::failure::Failure;

/// The program is killed when one part in this many of the TTL is left: dying takes time too.
const KILL_PARTS: u32 = 20;
/// It gets SIGTERM when one part in this many is left.
const WARNING_PARTS: u32 = 4;
/// Pause before a waiter that has lost its session opens another.
const REOPEN_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for the cluster before exiting.
const FAILOVER_MAX: Duration = Duration::from_secs(2);

/// The signals that are forwarded to the program.
pub(super) const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// Signals that are caught.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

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
    let mut signals = Signals::catch(&FORWARDED).map_err(|error| not_started(&error))?;
    let client = Client::new(Options { name: Some(name()), ..client.options().clone() });
    let mut session = tokio::select! {
        session = client.session(request.ttl) => session?,
        signal = signals.next() => return Ok(ended_by(signal.as_raw())),
    };
    output.progress(&format!("waiting for the lock {}", request.name));
    let waited = tokio::select! {
        waited = acquire(request, &client, &mut session, output) => waited,
        () = wait_limit(request) => Ok(Waited::NotGranted),
        signal = signals.next() => Ok(Waited::Interrupted(signal)),
    };
    output.progress_end();
    let result = match waited {
        Ok(Waited::NotGranted) => Err(not_granted(request, &client).await),
        Ok(Waited::Granted(ref guard)) => {
            if output.json {
                output.remark("", &json!({ "lock": request.name, "token": guard.token().0 }));
            }
            supervise(request, guard, &mut signals).await
        }
        Ok(Waited::Interrupted(signal)) => Ok(ended_by(signal.as_raw())),
        Err(failure) => Err(failure),
    };
    // If the request is lost, the session expires with its TTL.
    tokio::select! {
        _closed = timeout(FAILOVER_MAX, session.close()) => {}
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
        if let Ok(another) = client.session(request.ttl).await {
            *session = another;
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

/// Runs the program. When this returns, all of its process group has been killed.
async fn supervise(
    request: &LockRequest,
    guard: &Guard,
    signals: &mut Signals,
) -> Result<ExitCode, Failure> {
    let (warning, margin) = (request.ttl / WARNING_PARTS, request.ttl / KILL_PARTS);
    let mut watchdog = Watchdog::start().await.map_err(|error| not_started(&error))?;
    let group = watchdog.group();
    let mut loss = None;
    let outcome = async {
        watchdog.allow(guard, margin).await?;
        if guard.remaining() <= warning {
            loss = Some(guard.ending(warning).await);
            return Ok(None);
        }
        let mut program = start(request, guard, group.id())?;
        loop {
            tokio::select! {
                status = program.wait() => return status.map(Some),
                signal = signals.next() => group.signal(signal),
                reason = guard.ending(warning), if loss.is_none() => {
                    loss = Some(reason);
                    group.signal(Signal::TERM);
                }
                reason = guard.ending(margin) => {
                    loss = Some(reason);
                    return Ok(None);
                }
                // Without its watchdog the program could outlive this process.
                () = watchdog.feed(guard, margin) => {
                    group.signal(Signal::KILL);
                    return program.wait().await.map(Some);
                }
            }
        }
    }
    .await;
    // After a pause of this process, the watchdog may have seen the deadline first.
    if guard.remaining() <= margin {
        loss = Some(guard.ending(margin).await);
    }
    watchdog.finish().await;
    match (outcome.map_err(|error| not_started(&error))?, loss) {
        (Some(status), None) => Ok(exit_code(status)),
        (_, loss) => {
            let message = format!("the program was stopped: {}", loss.unwrap_or(Loss::Unconfirmed));
            Err(Failure::new(ErrorCode::LockLost, message))
        }
    }
}

fn start(request: &LockRequest, guard: &Guard, group: i32) -> io::Result<Child> {
    let (program, arguments) = request.command.split_first().expect("clap requires a command");
    Command::new(program)
        .args(arguments)
        .env("WARLOCK_LOCK", &request.name)
        .env("WARLOCK_TOKEN", guard.token().to_string())
        .process_group(group)
        // Also a program that has left the group, as `timeout` does.
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| io::Error::other(format!("{}: {error}", program.display())))
}

impl Signals {
    /// Leaves ignored signals alone, as under `nohup`, so that the program inherits that.
    pub(super) fn catch(signals: &[Signal]) -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
        let heeded = signals.iter().filter(|signal| ignored & (1 << (signal.as_raw() - 1)) == 0);
        let caught = heeded.map(|it| Ok((*it, unix::signal(SignalKind::from_raw(it.as_raw()))?)));
        caught.collect::<io::Result<_>>().map(Self)
    }

    /// The next signal. Safe to cancel.
    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let come = streams.find_map(|it| it.1.poll_recv(context).is_ready().then_some(it.0));
            come.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// The client name, from which an operator can find the process and its machine.
fn name() -> String {
    let system = rustix::system::uname();
    let mut host = system.nodename().to_string_lossy().into_owned();
    host.retain(|character| character.is_ascii_graphic());
    format!("warlock-admin:{}@{host}", process::id())
}

fn exit_code(status: ExitStatus) -> ExitCode {
    match status.signal() {
        Some(signal) => ended_by(signal),
        None => ExitCode::from(status.code().and_then(|it| it.try_into().ok()).unwrap_or(u8::MAX)),
    }
}

/// The exit status that a shell reports for a signal.
fn ended_by(signal: i32) -> ExitCode {
    ExitCode::from(u8::try_from(128 + signal).unwrap_or(u8::MAX))
}

/// A wait outlasts an outage, so its end does not tell whether others had the lock.
async fn not_granted(request: &LockRequest, client: &Client) -> Failure {
    let question = warlock_client::Command::new("LOCK.INFO").arg(&request.name);
    if let Err(error) = client.call_within(&question, FAILOVER_MAX).await {
        return error.into();
    }
    let how = if request.wait == Some(Duration::ZERO) {
        "is not free"
    } else {
        "was not granted in time"
    };
    Failure::new(ErrorCode::LockBusy, format!("the lock {} {how}", request.name))
}

pub(super) fn not_started(error: &io::Error) -> Failure {
    Failure::new(ErrorCode::ProgramNotStarted, format!("the program cannot be started: {error}"))
}
