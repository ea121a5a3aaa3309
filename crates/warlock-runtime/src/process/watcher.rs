//! The watcher: a small process that tells a node's peers when the node has died, so that they need
//! not wait for its lease to expire (`docs/internals/leases.md`, "Proven death").
//!
//! The node writes a line to the watcher's standard input whenever something changes: its death
//! notice in hexadecimal, and the addresses of its peers. The watcher knows no secret and no
//! protocol. It sends these bytes only when the kernel reports that the process is gone.

use std::io::{self, BufRead as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, getppid, pidfd_open};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::process::shutdown::Shutdown;

/// The flag that makes the program a watcher, before the id of the process.
pub const WATCH_FLAG: &str = "--watch=";

/// A process that has closed its files is gone a moment later.
const END_PATIENCE: Timespec = Timespec { tv_sec: 5, tv_nsec: 0 };

/// After so long the lease is over anyway.
const TELLING_PATIENCE: Duration = Duration::from_secs(2);

/// A node's handle on its watcher. The node also works without one.
#[derive(Clone, Debug, Default)]
pub struct Watcher {
    child: Arc<Mutex<Option<Child>>>,
    slow_to_close: Option<Arc<OwnedFd>>,
}

impl Watcher {
    /// Starts this program once more, with [`WATCH_FLAG`]. It keeps a file open that is
    /// `slow_to_close`: a process is not gone before it has closed all that only it has.
    pub fn start(&mut self, slow_to_close: Option<OwnedFd>) {
        self.slow_to_close = slow_to_close.map(Arc::new);
        *self.child.lock() = self.spawn().inspect_err(complain).ok();
    }

    /// Ends the watcher without a death notice, before this process executes itself again.
    pub fn dismiss(&self) {
        let _gone =
            self.child.lock().take().map(|mut child| child.kill().and_then(|()| child.wait()));
    }

    /// Restarts a watcher that was killed, and returns whether it did. One that exited by itself
    /// would do so again.
    pub(crate) fn renew(&self) -> bool {
        let mut child = self.child.lock();
        let Some(Ok(Some(status))) = child.as_mut().map(Child::try_wait) else { return false };
        let next = match status.code() {
            Some(_) => Err(io::Error::other(status.to_string())),
            None => self
                .spawn()
                .inspect(|_| tracing::warn!("the watcher was killed and has been restarted")),
        };
        *child = next.inspect_err(complain).ok();
        child.is_some()
    }

    /// Tells the watcher to send `notice` to these addresses when this process has ended.
    pub(crate) fn entrust<'a>(&self, notice: &[u8], addresses: impl Iterator<Item = &'a String>) {
        let mut line = hex::encode(notice);
        line.extend(addresses.map(|address| format!(" {address}")).chain(["\n".to_owned()]));
        if let Some(input) = self.child.lock().as_mut().and_then(|child| child.stdin.as_mut()) {
            let _told = input.write_all(line.as_bytes()).inspect_err(complain);
        }
    }

    fn spawn(&self) -> io::Result<Child> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("warlock-watcher").arg(format!("{WATCH_FLAG}{}", std::process::id()));
        // It never writes anything.
        let kept = self.slow_to_close.as_deref().map(OwnedFd::try_clone).transpose()?;
        command.stdout(kept.map_or_else(Stdio::null, Stdio::from));
        let child = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        rustix::io::ioctl_fionbio(child.stdin.as_ref().ok_or(io::ErrorKind::BrokenPipe)?, true)?;
        Ok(child)
    }
}

fn complain(error: &io::Error) {
    tracing::warn!(%error, "no watcher: if this process dies as master, clients wait for a lease");
}

/// Runs as the watcher of the parent process, which has this id.
pub fn watch(id: i32) -> io::Result<()> {
    let parent = Pid::from_raw(id).ok_or(io::ErrorKind::InvalidInput)?;
    let process = pidfd_open(parent, PidfdFlags::empty())?;
    if getppid() != Some(parent) {
        // The id may be that of another process by now.
        return Err(io::ErrorKind::NotFound.into());
    }
    rustix::thread::set_name(c"warlock-watcher")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // A service manager stops what is left of a service; this ends by itself.
        let _ignored = Shutdown::install().and_then(Shutdown::without_terminal)?;
        let line = io::stdin().lock().lines().last().transpose()?.unwrap_or_default();
        let mut end = [PollFd::new(&process, PollFlags::IN)];
        rustix::io::retry_on_intr(|| poll(&mut end, Some(&END_PATIENCE)))?;
        if end[0].revents().contains(PollFlags::IN) {
            tell(&line).await;
        }
        Ok(())
    })
}

async fn tell(line: &str) {
    let mut words = line.split(' ');
    let Some(Ok(notice)) = words.next().map(hex::decode) else { return };
    let mut tasks = JoinSet::new();
    for address in words.map(str::to_owned) {
        let notice = notice.clone();
        tasks.spawn(async move { TcpStream::connect(address).await?.write_all(&notice).await });
    }
    let _ = timeout(TELLING_PATIENCE, tasks.join_all()).await;
}
