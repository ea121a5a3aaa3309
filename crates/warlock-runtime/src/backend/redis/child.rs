//! A backing Redis that runs as a child process of the node, and never outlives it.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::{WaitOptions, wait};

use super::error::LinkError;
use super::link::Target;

/// Becomes the server, and leaves a shell that ends their process group when standard input does:
/// also if the node is killed.
const LIFELINE: &str = "exec 3<&0; (read -r _ <&3; kill -9 0) & exec \"$@\" 3<&-";

const SOCKET: &str = "socket";
const LOG: &str = "log";
/// The log of the previous server, which may show why it exited.
const OLD_LOG: &str = "log.old";
/// What it leaves of a snapshot that a module could not take from a socket.
const RDB: &str = "dump.rdb";

/// Interval and number of the attempts to reach a starting server.
const RETRY: Duration = Duration::from_millis(5);
const RETRIES: u32 = 3_000;
/// Number of the checks for an exiting server.
const ENDING_RETRIES: u32 = 200;

/// A running server.
#[derive(Debug)]
pub(super) struct ChildServer {
    child: Child,
    /// The way to the socket: its path may be longer than the address of one can be.
    _directory: File,
}

impl ChildServer {
    /// Starts `program`, a command and its arguments, in `directory`; returns when it answers.
    pub(super) fn start(program: &str, directory: &Path) -> Result<(Self, Target), LinkError> {
        // Reap the server of an earlier start of this process.
        while matches!(wait(WaitOptions::NOHANG), Ok(Some(_))) {}
        let _ = fs::rename(directory.join(LOG), directory.join(OLD_LOG));
        for name in [SOCKET, RDB] {
            let _ = fs::remove_file(directory.join(name));
        }
        let log = File::create(directory.join(LOG))?;
        let mut command = Command::new("sh");
        command.args(["-c", LIFELINE, "warlockd"]).args(program.split_whitespace());
        command.args(["--port", "0", "--unixsocket", SOCKET, "--unixsocketperm", "600"]);
        command.args(["--databases", "17", "--daemonize", "no", "--save", ""]);
        command.args(["--appendonly", "no", "--dir", ".", "--dbfilename", RDB, "--logfile", ""]);
        command.current_dir(directory).process_group(0).env_remove("NOTIFY_SOCKET");
        let child = command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let opened = File::open(directory)?;
        let target = Target::of(&format!("/proc/self/fd/{}/{SOCKET}", opened.as_raw_fd()));
        let mut server = Self { child, _directory: opened };
        for _ in 0..RETRIES {
            if target.probe().is_ok() {
                return Ok((server, target));
            }
            if server.child.try_wait()?.is_some() {
                break;
            }
            thread::sleep(RETRY);
        }
        let log = fs::read_to_string(directory.join(LOG)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
        Err(LinkError::NotStarted { log: lines[lines.len().saturating_sub(2)..].join(" ") })
    }

    /// Whether a server that has closed its connections exited with an error, rather than being
    /// killed.
    pub(super) fn has_failed(&mut self) -> bool {
        // With its standard input still open, so that nothing else ends it.
        let status = (0..ENDING_RETRIES).find_map(|_| {
            thread::sleep(RETRY);
            self.child.try_wait().ok()?
        });
        status.is_some_and(|status| status.code() == Some(1))
    }
}

impl Drop for ChildServer {
    fn drop(&mut self) {
        // This closes its standard input first.
        let _ = self.child.wait();
    }
}
