//! The watchdog: a second process that kills the program when `warlock-admin lock` cannot.
//!
//! It leads the program's process group and starts before the program, so the program is always
//! watched and the group id is never reused. It reads deadlines from a pipe. When the pipe closes
//! because the writer has died, or a deadline passes because the writer is suspended, it kills the
//! group, including itself.

use std::env;
use std::ffi::CStr;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, getpgid, getpgrp, getpid, getppid, kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use rustix::time::{ClockId, clock_gettime};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};
use warlock_client::Guard;

use super::run::{FORWARDED, Signals};

/// Differs from the parent's name, so that `killall` and `pkill` miss the watchdog.
const NAME: &CStr = c"program-watch";

/// Timers stand still while the machine is suspended, so the clock is read this often.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long the watchdog may take to return the terminal.
const FINISH_MAX: Duration = Duration::from_millis(500);

/// The clock that lock guards use.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The lock holder's handle to the watchdog.
pub(super) struct Watchdog {
    process: Child,
    group: Group,
    /// Whether the group was given the terminal.
    has_terminal: bool,
}

/// The process group of the watchdog and the program.
#[derive(Clone, Copy)]
pub(super) struct Group(Pid);

impl Watchdog {
    /// Starts it, and waits until it catches the signals that are meant for the program.
    pub(super) async fn start() -> io::Result<Self> {
        let mut command = Command::new(own_program()?);
        command
            .arg0(NAME.to_string_lossy().as_ref())
            .arg("lock-watch")
            .env_remove("WARLOCK_ADDR")
            .process_group(0);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let id = process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let group = Group(id.expect("a process that was not awaited has an id"));
        process.stdout.take().expect("its output is a pipe").read_u8().await?;
        // Only the group in the foreground can read the terminal. In a pipeline others may need it.
        let has_terminal = io::stdout().is_terminal()
            && tcgetpgrp(io::stdin()) == Ok(getpgrp())
            && tcsetpgrp(io::stdin(), group.0).is_ok();
        Ok(Self { process, group, has_terminal })
    }

    /// Sets the deadline to `margin` before the guard's current expiry.
    pub(super) async fn allow(&mut self, guard: &Guard, margin: Duration) -> io::Result<()> {
        let deadline = now() + guard.remaining().saturating_sub(margin);
        let pipe = self.process.stdin.as_mut().expect("its input is a pipe");
        pipe.write_all(format!("{}\n", deadline.as_millis()).as_bytes()).await
    }

    /// Renews the deadline until the watchdog exits. Safe to cancel: a pipe takes a short line
    /// whole or not at all.
    pub(super) async fn feed(&mut self, guard: &Guard, margin: Duration) {
        while self.allow(guard, margin).await.is_ok() {
            sleep(margin).await;
        }
    }

    /// Kills the group.
    pub(super) async fn finish(mut self) {
        if self.has_terminal {
            // Only the foreground may pass the terminal on, so the watchdog does so as it exits.
            drop(self.process.stdin.take());
            let given_back = async {
                while tcgetpgrp(io::stdin()) == Ok(self.group.0) {
                    sleep(Duration::from_millis(1)).await;
                }
            };
            let _either = timeout(FINISH_MAX, given_back).await;
        }
        self.group.signal(Signal::KILL);
        let _killed = self.process.wait().await;
    }

    pub(super) const fn group(&self) -> Group {
        self.group
    }
}

impl Group {
    pub(super) fn signal(self, signal: Signal) {
        let _gone = kill_process_group(self.0, signal);
    }

    pub(super) const fn id(self) -> i32 {
        self.0.as_raw_nonzero().get()
    }
}

/// Runs the watchdog process. Returns only if it cannot start.
pub(super) async fn serve() -> io::Result<ExitCode> {
    #[cfg(target_os = "linux")]
    rustix::thread::set_name(NAME)?;
    let group = Group(getpid());
    let holder = getpgid(getppid())?;
    let mut signals =
        Signals::catch(&[&FORWARDED[..], &[Signal::TSTP, Signal::TTIN, Signal::TTOU]].concat())?;
    let pipe = Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let mut lines = BufReader::new(pipe).lines();
    io::stdout().write_all(b"\n")?;
    let mut deadline = Duration::MAX;
    loop {
        tokio::select! {
            biased;
            line = lines.next_line() => match line.ok().flatten().and_then(|it| it.parse().ok()) {
                Some(deadline_ms) => deadline = Duration::from_millis(deadline_ms),
                None => break,
            },
            () = sleep(deadline.saturating_sub(now()).min(LOOK_EVERY)) => if now() >= deadline {
                break;
            },
            // No shell can resume this group: after Ctrl-Z it would keep lock and terminal.
            signal = signals.next() => if signal == Signal::TSTP {
                group.signal(Signal::CONT);
            },
        }
    }
    if let Ok(terminal) = File::open("/dev/tty")
        && tcgetpgrp(&terminal) == Ok(group.0)
    {
        let _gone = tcsetpgrp(&terminal, holder);
    }
    group.signal(Signal::KILL);
    Ok(ExitCode::FAILURE)
}

/// The program of this process, even if an upgrade has replaced or removed its file.
fn own_program() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { env::current_exe() }
}

fn now() -> Duration {
    Duration::try_from(clock_gettime(CLOCK)).expect("the time since boot is not negative")
}
