//! The watchdog: a second process that runs the program, and kills it when `warlock-admin lock`
//! cannot.
//!
//! It leads the program's process group, and adopts the program's orphans, so it finds every
//! descendant and knows when the last one has ended. It kills them all when its channel closes
//! because the holder has died, or a deadline passes because the holder is suspended.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Signal, WaitOptions, getpid, getppid, kill_process_group, wait};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use tokio::signal::unix::{self, SignalKind};
use tokio::task::yield_now;
use tokio::time::sleep;

use super::channel::{Channel, Order, Report, now};
use super::family::{Process, adopt_orphans, descendants, group_of, kill_descendants, own_id};
use super::start::start;
use crate::commands::signals::{STOPPING, Signals, ended_by, is_ignored};

/// Differs from the holder's name, so that `killall` and `pkill` miss the watchdog.
pub(super) const NAME: &CStr = c"program-watch";

/// The signals that are forwarded to the program.
pub(super) const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// Timers stand still while the machine is suspended, so the clock is read this often.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long descendants may outlast a program that was asked to stop.
const GRACE_AFTER_SIGNAL: Duration = Duration::from_secs(10);
/// How long they outlast one that has ended by itself before they are named, and how many are.
const QUIET_WAIT: Duration = Duration::from_secs(1);
const NAMED_MAX: usize = 10;
/// How long killed processes may take to end before they are reported.
pub(super) const DYING_MAX: Duration = Duration::from_secs(2);
/// Pause before descendants are killed again.
pub(super) const KILL_PAUSE: Duration = Duration::from_millis(5);

/// The program and its descendants.
struct Job {
    program: i32,
    /// The program's exit status, once it has ended.
    status: Option<u8>,
    /// When the last signal to stop came, and the processes that got it and do not ignore it.
    asked: Option<(Instant, Vec<i32>)>,
}

/// Runs the watchdog process. It succeeds only if no descendant is left.
pub(super) async fn serve() -> io::Result<ExitCode> {
    rustix::thread::set_name(NAME)?;
    adopt_orphans()?;
    let holder = getppid().and_then(|parent| group_of(parent.as_raw_nonzero().get()));
    let mut signals =
        Signals::catch(&[&FORWARDED[..], &[Signal::TSTP, Signal::TTIN, Signal::TTOU]].concat())?;
    let mut exits = unix::signal(SignalKind::child())?;
    let (mut channel, input) = Channel::inherit()?;
    channel.send(&Report::Ready).await;
    let report = match channel.receive::<Order>().await.filter(|it| now() < it.deadline) {
        None => Report::Expired,
        Some(order) => match start(&order, input).await {
            Err(error) => Report::NotStarted(error.to_string()),
            Ok(program) => {
                let mut job = Job { program, status: None, asked: None };
                channel.send(&Report::Started).await;
                let status =
                    job.watch(order.deadline, &mut channel, &mut signals, &mut exits).await;
                job.kill(&mut channel).await;
                status.map_or(Report::Expired, Report::Ended)
            }
        },
    };
    // Only the foreground may pass the terminal on.
    if let Some(holder) = holder
        && let Ok(terminal) = File::open("/dev/tty")
        && tcgetpgrp(&terminal) == Ok(getpid())
    {
        let _gone = tcsetpgrp(&terminal, holder);
    }
    channel.send(&report).await;
    Ok(ExitCode::SUCCESS)
}

impl Job {
    /// Returns the program's status when no descendant is left or their grace is over. Returns
    /// `None` when the holder is gone or its last deadline has passed.
    async fn watch(
        &mut self,
        mut deadline: Duration,
        channel: &mut Channel,
        signals: &mut Signals,
        exits: &mut unix::Signal,
    ) -> Option<u8> {
        let (mut grace_end, mut report_time) = (Duration::MAX, None);
        loop {
            let left = deadline.min(grace_end).saturating_sub(now());
            tokio::select! {
                biased;
                renewed = channel.receive() => deadline = renewed?,
                () = sleep(left.min(LOOK_EVERY)), if !left.is_zero() => {}
                // Renewals that have queued up count, but no stream of signals delays the end.
                () = yield_now(), if left.is_zero() => {
                    return self.status.filter(|_| grace_end < deadline);
                }
                signal = signals.next(), if !left.is_zero() => {
                    self.relay(signal);
                    // The signal cuts short the work that the program has left behind.
                    let is_first_stop = STOPPING.contains(&signal) && grace_end == Duration::MAX;
                    if self.status == Some(0) && is_first_stop {
                        self.status = Some(ended_by(signal.as_raw()));
                    }
                }
                _ = exits.recv(), if !left.is_zero() => {
                    if !self.reap() {
                        return self.status;
                    }
                }
            }
            if self.status.is_none() || grace_end < Duration::MAX {
                continue;
            }
            if self.asked.is_some() {
                self.dismiss();
                grace_end = now() + GRACE_AFTER_SIGNAL;
            } else if *report_time.get_or_insert_with(|| now() + QUIET_WAIT) <= now() {
                report_time = Some(Duration::MAX);
                let named = descendants(own_id(), &[]).into_iter().take(NAMED_MAX);
                channel
                    .send(&Report::Outlasting(named.map(|it| (it.id, it.name())).collect()))
                    .await;
            }
        }
    }

    /// Passes a signal that the group has received on to the descendants that have left it. Those
    /// that have detached into a session of their own get only SIGTERM.
    fn relay(&mut self, signal: Signal) {
        if signal == Signal::TSTP {
            // No shell can resume this group: after Ctrl-Z it would keep lock and terminal.
            let _gone = kill_process_group(getpid(), Signal::CONT);
        }
        if !FORWARDED.contains(&signal) {
            return;
        }
        let sessions = [Process::read(own_id()).map(|it| it.session), Some(self.program)];
        let mut meant = descendants(own_id(), &[]);
        meant.retain(|it| signal == Signal::TERM || sessions.contains(&Some(it.session)));
        meant.iter().filter(|it| it.group != own_id()).for_each(|it| it.signal(signal));
        if STOPPING.contains(&signal) {
            // A suspended process acts on a signal only when it runs again.
            meant.iter().for_each(|it| it.signal(Signal::CONT));
            let ids = meant.iter().map(|it| it.id);
            let heeding = ids.filter(|id| !is_ignored(&id.to_string(), signal));
            self.asked = Some((Instant::now(), heeding.collect()));
        }
    }

    /// Asks what the program has left behind to stop. Processes that were just asked are cleaning
    /// up, and a second signal would interrupt them.
    fn dismiss(&self) {
        let recent = self.asked.as_ref().filter(|(at, _)| at.elapsed() < GRACE_AFTER_SIGNAL);
        for process in descendants(own_id(), recent.map_or(&[], |(_, ids)| ids)) {
            process.signal(Signal::TERM);
            process.signal(Signal::CONT);
        }
    }

    /// Kills the descendants until none is left, however long that takes.
    async fn kill(&mut self, channel: &mut Channel) {
        let (began, mut is_reported) = (Instant::now(), false);
        while self.reap() {
            let left = kill_descendants(own_id(), &[]);
            if !is_reported && began.elapsed() > DYING_MAX {
                channel.send(&Report::Survivors(left)).await;
                is_reported = true;
            }
            sleep(if is_reported { LOOK_EVERY } else { KILL_PAUSE }).await;
        }
    }

    /// Collects the children that have ended, and returns whether any descendant is left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((id, status))) if id.as_raw_nonzero().get() == self.program => {
                    let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    let signal = status.terminating_signal().map(ended_by);
                    self.status = self.status.or(code).or(signal);
                }
                Ok(Some(_)) => {}
                Err(Errno::CHILD) => return false,
                Ok(None) | Err(_) => return true,
            }
        }
    }
}
