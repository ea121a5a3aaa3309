//! `warlock-admin lock`: a program that runs only while a lock is held.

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

use super::Wish;
use super::watch::Watch;
use crate::output::Output;
use crate::output::failure::{Failure, Kind};

/// The program is killed when one part in this many of the TTL is left: dying takes time too.
const KILL_PARTS: u32 = 20;
/// It is asked to end when one part in this many is left.
const WARNING_PARTS: u32 = 4;
/// Pause before a waiter that has lost its session opens another.
const REOPEN_PAUSE: Duration = Duration::from_millis(200);
/// So long the exit waits for an answer of the cluster.
const FAILOVER_MAX: Duration = Duration::from_secs(2);

/// What the program gets in the place of this process.
pub(super) const PASSED_ON: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// Signals that are caught.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

/// How the wait for the lock has ended.
enum Waited {
    Granted(Guard),
    NotGranted,
    Interrupted(Signal),
}

/// Waits for the lock, runs the program, and gives the lock back.
pub(super) async fn run(
    wish: &Wish,
    client: &Client,
    output: &Output,
) -> Result<ExitCode, Failure> {
    let mut signals = Signals::catch(&PASSED_ON).map_err(|error| not_started(&error))?;
    let client = Client::new(Options { name: Some(name()), ..client.options().clone() });
    let mut session = tokio::select! {
        session = client.session(wish.ttl) => session?,
        signal = signals.next() => return Ok(ended_by(signal.as_raw())),
    };
    output.progress(&format!("waiting for the lock {}", wish.name));
    let waited = tokio::select! {
        waited = acquire(wish, &client, &mut session, output) => waited,
        () = patience(wish) => Ok(Waited::NotGranted),
        signal = signals.next() => Ok(Waited::Interrupted(signal)),
    };
    output.progress_end();
    let result = match waited {
        Ok(Waited::NotGranted) => Err(not_granted(wish, &client).await),
        Ok(Waited::Granted(ref guard)) => {
            if output.json {
                output.remark("", &json!({ "lock": wish.name, "token": guard.token().0 }));
            }
            supervise(wish, guard, &mut signals).await
        }
        Ok(Waited::Interrupted(signal)) => Ok(ended_by(signal.as_raw())),
        Err(failure) => Err(failure),
    };
    // If the cluster does not hear of it, the session ends with its TTL.
    tokio::select! {
        _closed = timeout(FAILOVER_MAX, session.close()) => {}
        _ = signals.next() => {}
    }
    result
}

/// Nothing depends on a session that only waits, so another takes the place of one that is lost.
async fn acquire(
    wish: &Wish,
    client: &Client,
    session: &mut Session,
    output: &Output,
) -> Result<Waited, Failure> {
    let mut reported = None;
    loop {
        let lock = session.lock(&wish.name).permits(wish.permits.unwrap_or(1));
        let lock = if wish.shared { lock.shared() } else { lock };
        if wish.wait == Some(Duration::ZERO) {
            return Ok(lock.try_acquire().await?.map_or(Waited::NotGranted, Waited::Granted));
        }
        match lock.wait().await {
            Ok(guard) if guard.remaining() > wish.ttl / WARNING_PARTS => {
                return Ok(Waited::Granted(guard));
            }
            Ok(_) | Err(Error::Lost(_)) => sleep(REOPEN_PAUSE).await,
            Err(error) => return Err(error.into()),
        }
        if reported.replace(session.id()) != Some(session.id()) {
            let text = "the session could not be renewed, and its place in line is lost: waiting \
                        anew as soon as the cluster answers";
            output.remark(text, &json!({ "lock": wish.name, "place_lost": true }));
        }
        if let Ok(another) = client.session(wish.ttl).await {
            *session = another;
        }
    }
}

/// Completes when the wait in line has been long enough.
async fn patience(wish: &Wish) {
    match wish.wait.filter(|wait| !wait.is_zero()) {
        Some(wait) => sleep(wait).await,
        None => pending().await,
    }
}

/// Runs the program. When this returns, all of its process group has been killed.
async fn supervise(wish: &Wish, guard: &Guard, signals: &mut Signals) -> Result<ExitCode, Failure> {
    let (warning, margin) = (wish.ttl / WARNING_PARTS, wish.ttl / KILL_PARTS);
    let mut watch = Watch::start().await.map_err(|error| not_started(&error))?;
    let group = watch.group();
    let mut loss = None;
    let outcome = async {
        watch.allow(guard, margin).await?;
        if guard.remaining() <= warning {
            loss = Some(guard.ending(warning).await);
            return Ok(None);
        }
        let mut program = start(wish, guard, group.id())?;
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
                // Without its watch the program could outlive this process.
                () = watch.feed(guard, margin) => {
                    group.signal(Signal::KILL);
                    return program.wait().await.map(Some);
                }
            }
        }
    }
    .await;
    // After a pause of this process, the watch has been first to see that the time is up.
    if guard.remaining() <= margin {
        loss = Some(guard.ending(margin).await);
    }
    watch.finish().await;
    match (outcome.map_err(|error| not_started(&error))?, loss) {
        (Some(status), None) => Ok(exit_code(status)),
        (_, loss) => Err(Failure {
            kind: Kind::Lost,
            message: format!("the program was stopped: {}", loss.unwrap_or(Loss::Unconfirmed)),
            next: "see what it has left undone, and who holds the lock with `warlock-admin locks`",
        }),
    }
}

fn start(wish: &Wish, guard: &Guard, group: i32) -> io::Result<Child> {
    let (program, arguments) = wish.command.split_first().expect("clap requires a command");
    Command::new(program)
        .args(arguments)
        .env("WARLOCK_LOCK", &wish.name)
        .env("WARLOCK_TOKEN", guard.token().to_string())
        .process_group(group)
        // Also a program that has left the group, as `timeout` does.
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| io::Error::other(format!("{}: {error}", program.display())))
}

impl Signals {
    /// What is ignored, as under `nohup`, stays so: the program is to inherit that.
    pub(super) fn catch(signals: &[Signal]) -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
        let heeded = signals.iter().filter(|signal| ignored & (1 << (signal.as_raw() - 1)) == 0);
        let caught = heeded.map(|it| Ok((*it, unix::signal(SignalKind::from_raw(it.as_raw()))?)));
        caught.collect::<io::Result<_>>().map(Self)
    }

    /// The next one that comes. Safe to cancel.
    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let come = streams.find_map(|it| it.1.poll_recv(context).is_ready().then_some(it.0));
            come.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Where an operator finds the holder: process and machine.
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

/// As a shell tells it.
fn ended_by(signal: i32) -> ExitCode {
    ExitCode::from(u8::try_from(128 + signal).unwrap_or(u8::MAX))
}

/// A wait outlasts an outage, so its end does not tell whether others had the lock.
async fn not_granted(wish: &Wish, client: &Client) -> Failure {
    let question = warlock_client::Command::new("LOCK.INFO").arg(&wish.name);
    if let Err(error) = client.call_within(&question, FAILOVER_MAX).await {
        return error.into();
    }
    let how =
        if wish.wait == Some(Duration::ZERO) { "is not free" } else { "was not granted in time" };
    Failure {
        kind: Kind::Busy,
        message: format!("the lock {} {how}", wish.name),
        next: "see who holds it with `warlock-admin locks`, or give it more time with --wait",
    }
}

pub(super) fn not_started(error: &io::Error) -> Failure {
    Failure {
        kind: Kind::NotStarted,
        message: format!("the program cannot be started: {error}"),
        next: "check path and permissions of the program behind --; shell syntax needs sh -c",
    }
}
