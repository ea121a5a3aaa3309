//! The lock holder's handle to the program, which it runs through a [watchdog](super::watchdog).

use std::io::{self, IsTerminal};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, waitpid};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use tokio::time::{sleep, timeout};

use super::channel::{Channel, Order, Report, now};
use super::family::{adopt_orphans, descendants, group_of, kill_descendants, own_id};
use super::holder::Grant;
use super::watchdog::{DYING_MAX, KILL_PAUSE, NAME};
use crate::cli::LockRequest;
use crate::commands::signals::STOPPING;

/// A watchdog, and what runs below it.
pub(super) struct Program {
    watchdog: Child,
    channel: Channel,
    /// The descendants that this process had before, such as the `tee` of a shell's `>(tee log)`.
    bystanders: Vec<i32>,
    /// The watchdog has reported that no descendant is left, so none has to be looked for.
    is_over: bool,
}

impl Program {
    /// Starts the watchdog, and waits until it catches the signals that are meant for the program.
    pub(super) async fn prepare() -> io::Result<Self> {
        // If the watchdog is killed, its descendants pass to this process.
        adopt_orphans()?;
        let bystanders = descendants(own_id(), &[]).iter().map(|it| it.id).collect();
        let (mut channel, input) = Channel::open(io::stdin().as_fd())?;
        // This path works even if an upgrade has replaced or removed the file.
        let watchdog = Command::new("/proc/self/exe")
            .arg0(NAME.to_string_lossy().as_ref())
            .arg("lock-watch")
            .env_remove("WARLOCK_ADDR")
            .process_group(0)
            .stdin(input)
            .spawn()?;
        channel.receive::<Report>().await.ok_or(io::Error::other("its watchdog has ended"))?;
        // Only the group in the foreground can read the terminal. In a pipeline others may need it.
        if io::stdout().is_terminal()
            && group_of(own_id()).is_some_and(|own| tcgetpgrp(io::stdin()) == Ok(own))
        {
            let _without = tcsetpgrp(io::stdin(), Pid::from_child(&watchdog));
        }
        Ok(Self { watchdog, channel, bystanders, is_over: false })
    }

    /// Has the watchdog start the program, and kill it `margin` before the grant expires.
    pub(super) async fn start(&mut self, request: &LockRequest, grant: &Grant, margin: Duration) {
        let order = Order {
            command: request.command.clone(),
            lock: request.name.clone(),
            token: grant.token().0,
            address: std::env::var_os("WARLOCK_ADDR"),
            deadline: deadline(grant, margin),
        };
        self.channel.send(&order).await;
    }

    /// Renews the deadline until the watchdog reports something. `None` if it is gone. Safe to
    /// cancel.
    pub(super) async fn feed(&mut self, grant: &Grant, margin: Duration) -> Option<Report> {
        loop {
            let deadline = deadline(grant, margin);
            // A suspended watchdog reads nothing, and its socket fills up.
            let _full = timeout(margin, self.channel.send(&deadline)).await;
            if let Ok(report) = timeout(margin, self.channel.receive()).await {
                self.is_over |= matches!(report, Some(Report::Ended(_) | Report::Expired));
                return report;
            }
        }
    }

    /// Signals the process group. The watchdog relays the signal to the other descendants.
    pub(super) fn signal(&self, signal: Signal) {
        let group = Pid::from_child(&self.watchdog);
        let _gone = kill_process_group(group, signal);
        if STOPPING.contains(&signal) {
            let _gone = kill_process_group(group, Signal::CONT);
        }
    }

    /// Kills whatever still runs, without relying on the watchdog. Returns the processes that have
    /// not ended in time.
    pub(super) async fn finish(self) -> Vec<i32> {
        let Self { mut watchdog, channel, bystanders, is_over } = self;
        drop(channel);
        let began = Instant::now();
        loop {
            let left = match watchdog.try_wait() {
                Ok(Some(status)) if status.success() => return Vec::new(),
                Ok(None) => {
                    let root = watchdog.id().cast_signed();
                    let left = if is_over { Vec::new() } else { kill_descendants(root, &[]) };
                    let _gone = kill_process_group(Pid::from_child(&watchdog), Signal::CONT);
                    left
                }
                Ok(Some(_)) | Err(_) => {
                    let left = kill_descendants(own_id(), &bystanders);
                    if left.is_empty() {
                        return left;
                    }
                    for id in left.iter().filter_map(|id| Pid::from_raw(*id)) {
                        let _not_yet = waitpid(Some(id), WaitOptions::NOHANG);
                    }
                    left
                }
            };
            if began.elapsed() > DYING_MAX {
                return left;
            }
            sleep(KILL_PAUSE).await;
        }
    }
}

fn deadline(grant: &Grant, margin: Duration) -> Duration {
    now() + grant.remaining().saturating_sub(margin)
}
