//! The watch: a second process that kills the program when `warlock-admin lock` cannot.
//!
//! It is the leader of the program's process group and is there before the program, so the program
//! is never unwatched, and the number of the group is never another's. It reads deadlines from a
//! pipe. When that ends, as it does with its writer, or the last deadline passes, as it does while
//! the writer is stopped, it kills the group and so itself.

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

use super::run::{PASSED_ON, Signals};

/// Not that of its parent: `killall` and `pkill` are to leave it alone.
const NAME: &CStr = c"program-watch";

/// Timers stand still while the machine is suspended, so the clock is looked at this often.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// So long the watch may take to give the terminal back.
const FINISH_MAX: Duration = Duration::from_millis(500);

/// The clock that guards go by.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The watch, as the process sees it that holds the lock.
pub(super) struct Watch {
    process: Child,
    group: Group,
    /// Whether the group was given the terminal.
    has_terminal: bool,
}

/// The process group of watch and program.
#[derive(Clone, Copy)]
pub(super) struct Group(Pid);

impl Watch {
    /// Starts it, and waits until signals for the program do it no harm.
    pub(super) async fn start() -> io::Result<Self> {
        let mut command = Command::new(own_program()?);
        command
            .arg0(NAME.to_string_lossy().as_ref())
            .arg("lock-watch")
            .env_remove("WARLOCK_ADDR")
            .process_group(0);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let id = process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let group = Group(id.expect("a process that nobody waited for has an id"));
        process.stdout.take().expect("its output is a pipe").read_u8().await?;
        // Only the group in the foreground can read the terminal. In a pipeline others may need it.
        let has_terminal = io::stdout().is_terminal()
            && tcgetpgrp(io::stdin()) == Ok(getpgrp())
            && tcsetpgrp(io::stdin(), group.0).is_ok();
        Ok(Self { process, group, has_terminal })
    }

    /// Lets the group live until no more than `margin` is left of what the guard has now.
    pub(super) async fn allow(&mut self, guard: &Guard, margin: Duration) -> io::Result<()> {
        let deadline = now() + guard.remaining().saturating_sub(margin);
        let pipe = self.process.stdin.as_mut().expect("its input is a pipe");
        pipe.write_all(format!("{}\n", deadline.as_millis()).as_bytes()).await
    }

    /// Does so again and again, until the watch is gone. Safe to cancel: a pipe takes a short line
    /// whole or not at all.
    pub(super) async fn feed(&mut self, guard: &Guard, margin: Duration) {
        while self.allow(guard, margin).await.is_ok() {
            sleep(margin).await;
        }
    }

    /// Kills the group.
    pub(super) async fn finish(mut self) {
        if self.has_terminal {
            // Only the foreground may pass the terminal on, so the watch does as it ends.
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

/// The life of the watch. It returns only if it cannot begin.
pub(super) async fn serve() -> io::Result<ExitCode> {
    #[cfg(target_os = "linux")]
    rustix::thread::set_name(NAME)?;
    let group = Group(getpid());
    let holder = getpgid(getppid())?;
    let mut signals =
        Signals::catch(&[&PASSED_ON[..], &[Signal::TSTP, Signal::TTIN, Signal::TTOU]].concat())?;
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
            // No shell knows of this group: after Ctrl-Z it would keep lock and terminal for ever.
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
