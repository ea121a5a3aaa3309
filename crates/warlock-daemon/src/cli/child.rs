//! A node as a child process that ends with its parent, for `dev` and `app`.
//!
//! The standard input of the child is a socket, its *lifeline*. The child stops when that closes,
//! however the parent ends. A child that fails sends the reason through it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use warlock_errors::ErrorCode;
use warlock_runtime::process::{program, systemd};
use warlock_settings::keys;
use warlock_wal::AnchoredPath;

use crate::daemon::RunError;

pub(super) const LIFELINE_FLAG: &str = "--exit-with-stdin";

/// How long a child may take to stop before it is killed.
pub(super) const STOP_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) struct NodeProcess {
    process: Child,
    lifeline: UnixStream,
    log: AnchoredPath,
}

impl NodeProcess {
    /// Starts a node that appends to `log`. Its environment cannot give it a setting that `is_own`.
    pub(super) fn start(
        flags: &[String],
        log: &AnchoredPath,
        is_own: fn(&str) -> bool,
    ) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        let (lifeline, input) = UnixStream::pair()?;
        lifeline.set_nonblocking(true)?;
        let mut command = program::command();
        command.arg(LIFELINE_FLAG).args(flags);
        command.stdin(OwnedFd::from(input)).stdout(file.try_clone()?).stderr(file);
        // Ctrl-C on the terminal is for the parent, which then stops its children.
        command.process_group(0);
        let own = keys().iter().filter(|key| is_own(key.path)).map(|key| key.variable());
        for variable in own.chain(systemd::VARIABLES.map(String::from)) {
            command.env_remove(variable);
        }
        let process = Command::from(command).kill_on_drop(true).spawn()?;
        Ok(Self { process, lifeline, log: log.clone() })
    }

    /// `None` once its exit has been seen.
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.id()
    }

    /// Waits for the end of the process. To cancel it loses nothing.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.process.wait().await
    }

    /// The code and the message with which the process has failed, if it has told them.
    pub(super) fn take_failure(&mut self) -> Option<(ErrorCode, String)> {
        let mut bytes = Vec::new();
        // A process that the node has started may still hold the socket.
        _ = self.lifeline.read_to_end(&mut bytes);
        let (code, message) = str::from_utf8(&bytes).ok()?.split_once(' ')?;
        Some((ErrorCode::parse(code)?, message.to_owned()))
    }

    pub(super) fn terminate(&self) {
        if let Some(pid) = self.pid().and_then(|it| Pid::from_raw(it.try_into().ok()?)) {
            // Its pid is not reused until it is waited for. An error means that it has ended.
            _ = kill_process(pid, Signal::TERM);
            // A stopped process handles no signal.
            _ = kill_process(pid, Signal::CONT);
        }
    }

    pub(super) async fn kill(&mut self) {
        _ = self.process.kill().await;
    }

    /// The last `lines` of its log, indented, after a line that names the file.
    pub(super) fn log_end(&self, lines: usize) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let last = log.lines().skip(log.lines().count().saturating_sub(lines));
        last.fold(format!("its log {} ends:", self.log.display()), |text, line| {
            text + "\n  " + line
        })
    }
}

/// Creates the directory for the data and logs of children, and checks that it can be written.
/// Returns its absolute path.
pub(super) fn open_data_directory(path: &Path, mode: u32) -> io::Result<PathBuf> {
    if path.exists() && !path.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?;
    path.canonicalize()
}

/// Tells the parent why this process fails. That has no effect unless standard input is a socket.
pub(super) fn report_failure(error: &RunError) {
    let text = format!("{} {error}", error.code());
    _ = rustix::net::send(io::stdin(), text.as_bytes(), rustix::net::SendFlags::NOSIGNAL);
}
