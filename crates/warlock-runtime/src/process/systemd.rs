//! Reports readiness, status and watchdog pings to a service manager such as systemd.
//!
//! The protocol is that of `sd_notify(3)`: lines in datagrams to the socket that `NOTIFY_SOCKET`
//! names. Nothing here blocks, because the core must not depend on the manager: a message that does
//! not fit is sent again later.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{env, io};

use warlock_node::Shared;
use warlock_node::status::{Role, Status};
use warlock_paxos::{Instant, Span};

use super::readiness::unready;

/// Names the socket of the manager: a path, or an abstract name after `@`.
const SOCKET: &str = "NOTIFY_SOCKET";
/// The manager ends a service that is silent for so many microseconds.
const WATCHDOG_USEC: &str = "WATCHDOG_USEC";
/// The process that the watchdog is about.
const WATCHDOG_PID: &str = "WATCHDOG_PID";

/// The manager's variables, which child processes must not inherit.
pub const VARIABLES: [&str; 3] = [SOCKET, WATCHDOG_USEC, WATCHDOG_PID];

/// Lets the start take 30 more seconds from now on.
const EXTEND: &str = "EXTEND_TIMEOUT_USEC=30000000\n";
/// Time between two extensions, which leaves room for some that get lost.
const EXTENSION_PAUSE: Span = Span::from_millis(5000);
/// Time between two states that differ in the applied slot only.
const APPLIED_PAUSE: Span = Span::from_millis(1000);
/// Time between two looks at the progress of a start.
pub const LOOK_PAUSE: Duration = Duration::from_millis(1000);
/// The log says once in so many looks how far a start has come.
const LOOKS_PER_LINE: u32 = 5;

/// The connection to the service manager. Without `NOTIFY_SOCKET` it does nothing.
#[derive(Clone, Debug, Default)]
pub struct Manager {
    line: Option<Arc<Line>>,
    /// Longest silence, if there is a watchdog.
    silence_max: Option<Span>,
}

/// A socket of this process, and where the manager is.
#[derive(Debug)]
struct Line {
    socket: UnixDatagram,
    manager: SocketAddr,
}

impl Manager {
    pub fn of_this_process() -> Self {
        let Some(name) = env::var_os(SOCKET) else { return Self::default() };
        let said = Line::to(&name).and_then(|line| line.say("STATUS=starting\n").map(|()| line));
        match said {
            Ok(line) => {
                let text = |variable| env::var(variable).ok();
                let silence_max = silence_max(text(WATCHDOG_USEC), text(WATCHDOG_PID));
                Self { line: Some(Arc::new(line)), silence_max }
            }
            Err(error) => {
                let name = name.display();
                tracing::warn!(%error, "{SOCKET} = {name}: cannot notify the service manager");
                Self::default()
            }
        }
    }

    /// Whether a manager has started this process, and expects to hear from it.
    pub fn is_present() -> bool {
        env::var_os(SOCKET).is_some()
    }

    pub const fn listens(&self) -> bool {
        self.line.is_some()
    }

    /// Sends lines of `sd_notify(3)`; false if they did not arrive.
    pub(crate) fn tell(&self, lines: &str) -> bool {
        self.line.as_ref().is_some_and(|line| line.say(lines).is_ok())
    }

    /// Sets the line that `systemctl status` shows.
    pub fn tell_status(&self, line: &str) {
        self.tell(&format!("STATUS={line}\n"));
    }

    /// Reports that the process will exit. After this systemd ignores `READY=1`, and kills a
    /// process that is still there when `TimeoutStopSec` has passed.
    pub fn tell_stopping(&self) {
        self.tell("STOPPING=1\nSTATUS=stopping: clients get their replies, another node leads\n");
    }

    /// The same for a node that has just learned of its removal. `warlock-admin join` reads it.
    pub fn tell_removed(&self) {
        self.tell(
            "STOPPING=1\nSTATUS=stopping: this node was removed from the cluster [node-removed]\n",
        );
    }

    /// Reports that the process will execute itself again. For the manager the service stays
    /// active, so the watchdog is given time until the new program feeds it.
    pub fn tell_restarting(&self, reason: &dyn std::fmt::Display) {
        self.tell(&format!("STATUS=restarting: {reason}\n{EXTEND}"));
    }

    /// Reports what the start waits for. The watchdog runs if the node has restarted itself.
    pub fn tell_waiting(&self, reason: &dyn std::fmt::Display) {
        self.tell(&format!("STATUS=waiting to start: {reason}\nWATCHDOG=1\n{EXTEND}"));
    }

    pub fn tell_failure(&self, error: &dyn std::fmt::Display) {
        // A message is lines, so a text in it is one.
        self.tell(&format!("STATUS=failed: {}\n", error.to_string().replace('\n', " ")));
    }
}

impl Line {
    fn to(name: &OsStr) -> io::Result<Self> {
        let manager = match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            _ => return Err(io::Error::other("neither a path nor an abstract name")),
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, manager })
    }

    /// Addresses each datagram, because the manager may recreate its socket.
    fn say(&self, lines: &str) -> io::Result<()> {
        self.socket.send_to_addr(lines.as_bytes(), &self.manager).map(drop)
    }
}

/// The watchdog's patience with this process.
fn silence_max(usec: Option<String>, process: Option<String>) -> Option<Span> {
    if process.is_some_and(|process| process != std::process::id().to_string()) {
        return None;
    }
    let usec: u64 = usec?.parse().ok()?;
    (usec > 0).then(|| Span::from_nanos(usec.saturating_mul(1000)))
}

/// Reports the node's state periodically.
///
/// The task that applies the log calls it, after the work in its queue. So the watchdog also
/// catches a node that still serves metrics but applies nothing.
pub struct Reporter {
    manager: Manager,
    shared: Arc<Shared>,
    ready: bool,
    fed: Option<Instant>,
    extended: Option<Instant>,
    /// Standing, applied slot, and when they were told.
    told: Option<(String, u64, Instant)>,
}

impl Reporter {
    pub fn new(manager: Manager, shared: Arc<Shared>) -> Self {
        Self { manager, shared, ready: false, fed: None, extended: None, told: None }
    }

    pub(crate) fn turn(&mut self, now: Instant) {
        let mut lines = String::new();
        let feeds = self.manager.silence_max.is_some_and(|silence| {
            self.fed.is_none_or(|fed| now.since(fed).nanos() >= silence.nanos() / 2)
        });
        if feeds {
            lines.push_str("WATCHDOG=1\n");
        }
        let becomes_ready = !self.ready && unready(&self.shared, now).is_none();
        if becomes_ready {
            lines.push_str("READY=1\n");
        }
        // The node is well and waits for others: starting it again would not bring them.
        let waits = !self.ready && !becomes_ready;
        let extends = waits && self.extended.is_none_or(|at| now.since(at) >= EXTENSION_PAUSE);
        if extends {
            lines.push_str(EXTEND);
        }
        let status = Arc::clone(&self.shared.status.lock());
        let (standing, applied) = (standing(&status, &self.shared), own_applied(&status));
        let news = self.told.as_ref().is_none_or(|(known, slot, at)| {
            *known != standing || (*slot != applied && now.since(*at) >= APPLIED_PAUSE)
        });
        if news {
            lines.push_str(&format!("STATUS={standing}, applied s{applied}\n"));
        }
        if lines.is_empty() || !self.manager.tell(&lines) {
            return;
        }
        self.ready |= becomes_ready;
        self.fed = if feeds { Some(now) } else { self.fed };
        self.extended = if extends { Some(now) } else { self.extended };
        if news {
            self.told = Some((standing, applied, now));
        }
    }
}

/// Logs when the node first serves, with the phrase that scripts for Redis wait for.
pub async fn announce_readiness(shared: Arc<Shared>, clients: std::net::SocketAddr) {
    let mut looks = tokio::time::interval(Duration::from_millis(100));
    while unready(&shared, super::clock::now()).is_some() {
        looks.tick().await;
    }
    tracing::info!(%clients, "Ready to accept connections");
}

/// What the node is among the others.
fn standing(status: &Status, shared: &Shared) -> String {
    let local = status.local;
    if shared.stopping.load(Ordering::Acquire) {
        return format!("n{local} stops");
    }
    let role = status.nodes.iter().find(|node| node.id == local).map(|node| node.role);
    match (status.master, role) {
        (None, _) => {
            format!("n{local} waits: {}", status.unready.as_deref().unwrap_or("no master"))
        }
        (Some(master), _) if master == local => format!("n{local} is the master"),
        (Some(master), Some(Role::Observer)) => format!("n{local} observes the master n{master}"),
        (Some(master), _) => format!("n{local} follows the master n{master}"),
    }
}

fn own_applied(status: &Status) -> u64 {
    status.nodes.iter().find(|node| node.id == status.local).map_or(0, |node| node.applied)
}

/// How far a start has come.
#[derive(Clone, Debug)]
pub struct Progress {
    /// Grows while the start makes progress.
    pub count: u64,
    /// The same for people.
    pub text: String,
}

/// Extends the manager's start timeout while recovery makes progress, and logs the progress. Ends
/// when dropped.
pub struct StartWatch {
    thread: Option<JoinHandle<()>>,
    ended: Arc<AtomicBool>,
}

impl StartWatch {
    /// Calls `look` after each `pause`, until it returns `None`.
    pub fn start(
        manager: &Manager,
        pause: Duration,
        look: impl Fn() -> Option<Progress> + Send + 'static,
    ) -> io::Result<Self> {
        let ended = Arc::new(AtomicBool::new(false));
        let (manager, end) = (manager.clone(), Arc::clone(&ended));
        let thread = thread::Builder::new().name("start-watch".to_owned()).spawn(move || {
            let (mut last, mut looks) = (None, 0);
            while !end.load(Ordering::Acquire)
                && let Some(Progress { count, text }) = look()
            {
                if looks > 0 && looks % LOOKS_PER_LINE == 0 {
                    tracing::info!("{text}");
                }
                looks += 1;
                // Without progress, the manager's timeout applies.
                if last.replace(count) != Some(count) {
                    manager.tell(&format!("{EXTEND}STATUS={text}\n"));
                }
                thread::park_timeout(pause);
            }
        })?;
        Ok(Self { thread: Some(thread), ended })
    }
}

impl Drop for StartWatch {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            if thread.join().is_err() {
                tracing::error!("the thread that watches the start panicked");
            }
        }
    }
}

#[cfg(test)]
mod tests;
