//! The processes of a development cluster.

use std::fs::OpenOptions;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, io, iter};

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child as Process, ChildStdin, Command};
use tokio::time::Instant;
use warlock_errors::DaemonExit;

use super::{DevError, DevOptions, GATEWAY, OWN_SETTINGS, Ports, complain, directory, loopback};
use crate::process::{program, systemd};
use crate::settings::redis::setting_of;
use crate::settings::{Password, keys};

pub(in crate::cli) const LIFELINE_FLAG: &str = "--exit-with-stdin";

const UNIX_SOCKET: &str = "client.unix_socket";

/// The wait before a node is restarted doubles up to the maximum.
const RESTART_WAITS: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_delay(Duration::from_secs(10))
    .without_max_times();

/// A node that ran for so long did not fail at its start.
const STEADY: Duration = Duration::from_secs(30);

/// Lines of a log that are shown when a node fails at its start.
const LAST_WORDS: usize = 5;

pub(super) struct Child {
    pub(super) node: u16,
    pub(super) ports: Ports,
    pub(super) unix_socket: Option<String>,
    /// Where it serves the HTTP API, if it does.
    pub(super) gateway: Option<SocketAddr>,
    /// Of the latest process.
    pub(super) pid: u32,
    /// When to start it again, if at all.
    pub(super) due: Option<Instant>,
    process: Option<Process>,
    /// Held open as long as the child shall run; waiting for a process closes its own end.
    lifeline: Option<ChildStdin>,
    arguments: Vec<String>,
    log: PathBuf,
    started: Instant,
    waits: ExponentialBackoff,
}

#[derive(Debug)]
pub(super) struct Exit {
    pub(super) node: u16,
    pub(super) pid: u32,
    status: io::Result<ExitStatus>,
}

impl Exit {
    /// Whether the node may run if it is started again.
    pub(super) fn may_pass(&self) -> bool {
        let permanent = Some(DaemonExit::Permanent.code().into());
        !self.status.as_ref().is_ok_and(|status| status.code() == permanent)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} pid {} exited: ", self.node, self.pid)?;
        match self.status.as_ref().map(|status| (status.signal(), status.code(), status)) {
            Ok((Some(signal), ..)) => write!(f, "signal {signal}"),
            Ok((None, Some(code), _)) => write!(f, "code {code}"),
            Ok((None, None, status)) => write!(f, "{status}"),
            Err(error) => write!(f, "{error}"),
        }
    }
}

impl Child {
    pub(super) fn start(options: &DevOptions, node: u16, data: &Path) -> Result<Self, DevError> {
        let (ports, is_wanted) = (Ports::of(options.base_port, node), wants_gateway(options));
        if is_wanted && ports.gateway.is_none() {
            complain(&format!("node {node} has no gateway: choose a lower --base-port for one"));
        }
        let mut child = Self {
            node,
            ports,
            gateway: ports.gateway.filter(|_| is_wanted).map(loopback),
            unix_socket: unix_socket(options, node),
            pid: 0,
            due: None,
            process: None,
            lifeline: None,
            arguments: arguments(options, node, data),
            log: data.join(format!("node-{node}.log")),
            started: Instant::now(),
            waits: RESTART_WAITS.build(),
        };
        child.launch()?;
        Ok(child)
    }

    pub(super) const fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Plans the next start; a node that fails again and again waits longer and longer.
    pub(super) fn start_later(&mut self) {
        if self.started.elapsed() >= STEADY {
            self.waits = RESTART_WAITS.build();
        }
        self.due = self.waits.next().map(|wait| Instant::now() + wait);
    }

    /// Ready when the process has ended, once for each process.
    pub(super) fn poll_exit(&mut self, context: &mut Context<'_>) -> Poll<Exit> {
        let Some(process) = &mut self.process else { return Poll::Pending };
        let status = ready!(pin!(process.wait()).poll(context));
        self.process = None;
        Poll::Ready(Exit { node: self.node, pid: self.pid, status })
    }

    pub(super) fn terminate(&self) {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        if let (Some(pid), true) = (pid, self.runs()) {
            // Its pid is not reused until it is waited for. An error means that it has ended.
            let _ = kill_process(pid, Signal::TERM);
        }
    }

    pub(super) async fn gone(&mut self) {
        if let Some(process) = &mut self.process {
            // Only a process that is not ours to wait for gives an error.
            let _ = process.wait().await;
            self.process = None;
        }
    }

    pub(super) async fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill().await;
        }
    }

    pub(super) fn gateway_url(&self) -> String {
        self.gateway.map_or_else(|| "off".to_owned(), |address| format!("http://{address}"))
    }

    /// Goes without the gateway from now on if its port is taken. The node is of use without it.
    fn check_gateway(&mut self) {
        let Some(address) = self.gateway else { return };
        let Err(error) = TcpListener::bind(address) else { return };
        let (node, port, flag) = (self.node, address.port(), format!("--{GATEWAY}"));
        complain(&format!(
            "node {node} has no gateway, because port {port} cannot be used: {error}; stop what \
             uses it or choose another --base-port"
        ));
        if let Some(at) = self.arguments.iter().position(|it| *it == flag) {
            self.arguments.drain(at..at + 2);
        }
        self.gateway = None;
    }

    /// What starts the node by hand.
    pub(super) fn command_line(&self) -> String {
        let flags = self.arguments.iter().skip(1);
        flags.fold(program::path().display().to_string(), |line, flag| line + " " + flag)
    }

    /// The end of the log, indented.
    pub(super) fn last_words(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(LAST_WORDS)..].iter();
        last.fold(format!("its log {} ends:", self.log.display()), |text, line| {
            text + "\n  " + line
        })
    }

    pub(super) fn launch(&mut self) -> Result<(), DevError> {
        self.check_gateway();
        let failed = |error| DevError::System(format!("cannot start node {}", self.node), error);
        let log = OpenOptions::new().create(true).append(true).open(&self.log).map_err(failed)?;
        let mut command = program::command();
        command
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().map_err(failed)?)
            .stderr(log)
            // Ctrl-C on the terminal is for the parent, which then stops its children.
            .process_group(0);
        let own = keys().iter().filter(|key| OWN_SETTINGS.contains(&key.path));
        for variable in own.map(|key| key.variable()).chain(systemd::VARIABLES.map(String::from)) {
            command.env_remove(variable);
        }
        let mut process = Command::from(command).kill_on_drop(true).spawn().map_err(failed)?;
        self.lifeline = process.stdin.take();
        self.pid = process.id().unwrap_or_default();
        self.process = Some(process);
        self.started = Instant::now();
        Ok(())
    }
}

/// The command line of one node.
fn arguments(options: &DevOptions, node: u16, data: &Path) -> Vec<String> {
    let settings = settings(options, node, data).into_iter();
    let flags = settings.flat_map(|(path, value)| [format!("--{path}"), value]);
    iter::once(LIFELINE_FLAG.to_owned()).chain(flags).collect()
}

/// The settings of one node, by key path.
pub(super) fn settings(options: &DevOptions, node: u16, data: &Path) -> Vec<(String, String)> {
    let ports = Ports::of(options.base_port, node);
    let members: Vec<String> = (1..=options.nodes)
        .map(|member| format!("{member}={}", loopback(Ports::of(options.base_port, member).peer)))
        .collect();
    let own = [
        ("node_id", node.to_string()),
        ("data_dir", data.join(directory(node)).display().to_string()),
        ("cluster.name", "dev".to_owned()),
        ("cluster.initial_members", members.join(",")),
        ("client.listen", loopback(ports.client).to_string()),
        ("peer.listen", loopback(ports.peer).to_string()),
        ("http.listen", loopback(ports.http).to_string()),
    ];
    let gateway = ports.gateway.filter(|_| wants_gateway(options));
    let gateway = gateway.map(|port| (GATEWAY, loopback(port).to_string()));
    let own = own.into_iter().chain(gateway).map(|(path, value)| (path.to_owned(), value));
    let is_shared = |flag: &str| !gives(flag, UNIX_SOCKET) && flag != GATEWAY;
    let shared = options.settings.iter().filter(|(flag, _)| is_shared(flag));
    // The command lines of the nodes are printed.
    let shared = shared.cloned().map(|(flag, value)| match gives(&flag, "security.password") {
        true => (flag, Password::parse(value.as_bytes()).map(Password::hashed).unwrap_or_default()),
        false => (flag, value),
    });
    let socket = unix_socket(options, node).map(|path| (UNIX_SOCKET.to_owned(), path));
    own.chain(shared).chain(socket).collect()
}

fn wants_gateway(options: &DevOptions) -> bool {
    options.settings.iter().all(|(flag, _)| flag != GATEWAY)
}

/// Whether a flag gives the setting with this path.
fn gives(flag: &str, path: &str) -> bool {
    setting_of(flag).unwrap_or(flag) == path
}

/// The Unix socket of one node: the given path for node 1, and `NAME-2.sock` and so on beside it.
fn unix_socket(options: &DevOptions, node: u16) -> Option<String> {
    let flag = options.settings.iter().rfind(|(flag, _)| gives(flag, UNIX_SOCKET));
    let variable = || std::env::var("WARLOCK_CLIENT_UNIX_SOCKET").ok();
    let mut path = flag.map(|it| it.1.clone()).or_else(variable).filter(|it| !it.is_empty())?;
    if node > 1 {
        let extension = Path::new(&path).extension().map_or(0, |it| it.len() + 1);
        let at = path.len().saturating_sub(extension);
        path.insert_str(path.floor_char_boundary(at), &format!("-{node}"));
    }
    Some(path)
}
