//! The processes of a development cluster.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitStatus;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{env, fmt, io};

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use rustix::process::Signal;
use tokio::time::Instant;
use warlock_errors::DaemonExit;
use warlock_runtime::process::program;
use warlock_settings::Password;
use warlock_settings::redis::setting_of;
use warlock_wal::AnchoredPath;

use super::apis::{APIS, Api};
use super::{DevError, DevOptions, OWN_SETTINGS, Ports, directory, loopback, test_mode};
use crate::cli::child::NodeProcess;

const UNIX_SOCKET: &str = "client.unix_socket";

/// The bytes of log between two snapshots that the nodes of a temporary cluster share.
const TEMPORARY_LOG_BYTES: u64 = 16 * 1024 * 1024;

/// The same for each node of `--test`.
const TEST_LOG_BYTES: u64 = 1024 * 1024;

/// The wait before a node is restarted doubles up to the maximum.
const RESTART_WAITS: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_delay(Duration::from_secs(10))
    .without_max_times();

/// A node that ran for so long did not fail at its start.
const STEADY: Duration = Duration::from_secs(30);

pub(super) struct Child {
    pub(super) node: u16,
    pub(super) ports: Ports,
    pub(super) unix_socket: Option<String>,
    /// Of the latest process.
    pub(super) pid: u32,
    /// When to start it again, if at all.
    pub(super) due: Option<Instant>,
    pub(super) process: NodeProcess,
    arguments: Vec<String>,
    pub(super) log: PathBuf,
    started: Instant,
    waits: ExponentialBackoff,
}

#[derive(Debug)]
pub(super) struct Exit {
    pub(super) node: u16,
    pub(super) pid: u32,
    pub(super) status: io::Result<ExitStatus>,
}

impl Exit {
    pub(super) fn was_killed(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.signal() == Some(Signal::KILL.as_raw()))
    }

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
        let ports = Ports::of(options.base_port, node);
        APIS.into_iter().for_each(|api| api.complain_without_room(options, node));
        let (mut arguments, log) =
            (arguments(options, node, data), data.join(format!("node-{node}.log")));
        let process = launch(node, &mut arguments, &log)?;
        Ok(Self {
            node,
            ports,
            unix_socket: unix_socket(options, node),
            pid: process.pid().unwrap_or_default(),
            due: None,
            process,
            arguments,
            log,
            started: Instant::now(),
            waits: RESTART_WAITS.build(),
        })
    }

    pub(super) fn start_again(&mut self) -> Result<(), DevError> {
        self.process = launch(self.node, &mut self.arguments, &self.log)?;
        self.pid = self.process.pid().unwrap_or_default();
        self.started = Instant::now();
        Ok(())
    }

    pub(super) fn runs(&self) -> bool {
        self.process.pid().is_some()
    }

    /// Plans the next start; a node that fails again and again waits longer and longer.
    pub(super) fn start_later(&mut self, is_intended: bool) {
        if is_intended || self.started.elapsed() >= STEADY {
            self.waits = RESTART_WAITS.build();
        }
        self.due = self.waits.next().map(|wait| Instant::now() + wait);
    }

    /// Ready when the process has ended, once for each process.
    pub(super) fn poll_exit(&mut self, context: &mut Context<'_>) -> Poll<Exit> {
        if !self.runs() {
            return Poll::Pending;
        }
        let status = ready!(pin!(self.process.wait()).poll(context));
        Poll::Ready(Exit { node: self.node, pid: self.pid, status })
    }

    /// Where it serves an API, if it does.
    pub(super) fn address(&self, api: Api) -> Option<SocketAddr> {
        api.find(&self.arguments).map(|(_, address)| address)
    }

    /// Whether it goes without an API because the port was taken.
    pub(super) fn lacks_api(&self, options: &DevOptions) -> bool {
        APIS.into_iter().any(|api| self.address(api) != api.address(options, self.node))
    }

    pub(super) fn url(&self, api: Api) -> String {
        self.address(api).map_or_else(|| "off".to_owned(), |address| format!("http://{address}"))
    }

    /// What starts the node by hand.
    pub(super) fn command_line(&self) -> String {
        let flags = self.arguments.iter();
        flags.fold(program::path().display().to_string(), |line, flag| line + " " + flag)
    }
}

/// Starts a node. It goes without an API from now on if its port is taken.
fn launch(node: u16, arguments: &mut Vec<String>, log: &Path) -> Result<NodeProcess, DevError> {
    APIS.into_iter().for_each(|api| api.drop_if_taken(node, arguments));
    NodeProcess::start(arguments, &AnchoredPath::plain(log), |path| OWN_SETTINGS.contains(&path))
        .map_err(|error| DevError::System(format!("cannot start node {node}"), error))
}

/// The command line of one node.
fn arguments(options: &DevOptions, node: u16, data: &Path) -> Vec<String> {
    let settings = settings(options, node, data).into_iter();
    settings.flat_map(|(path, value)| [format!("--{path}"), value]).collect()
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
    let apis = APIS
        .into_iter()
        .filter_map(|api| Some((api.setting, api.address(options, node)?.to_string())));
    let for_tests = test_mode::SETTINGS
        .into_iter()
        .filter(|(path, _)| options.test && !is_given(options, path))
        .map(|(path, value)| (path, value.to_owned()));
    let own = own.into_iter().chain(apis).chain(small_log(options)).chain(for_tests);
    let own = own.map(|(path, value)| (path.to_owned(), value));
    let is_shared = |flag: &str| !gives(flag, UNIX_SOCKET) && !Api::is_set_by(flag);
    let shared = options.settings.iter().filter(|(flag, _)| is_shared(flag));
    // The command lines of the nodes are printed.
    let shared = shared.cloned().map(|(flag, value)| match gives(&flag, "security.password") {
        true => (flag, Password::parse(value.as_bytes()).map(Password::hashed).unwrap_or_default()),
        false => (flag, value),
    });
    let socket = unix_socket(options, node).map(|path| (UNIX_SOCKET.to_owned(), path));
    own.chain(shared).chain(socket).collect()
}

/// The settings that keep a temporary cluster under 100 MB. A node takes the space of five log
/// files at its start, and keeps the log of its last two snapshots.
fn small_log(options: &DevOptions) -> Vec<(&'static str, String)> {
    let after =
        if options.test { TEST_LOG_BYTES } else { TEMPORARY_LOG_BYTES / u64::from(options.nodes) };
    let is_small = options.test || options.data_dir.is_none();
    let settings =
        [("wal.segment_bytes", "1mb".to_owned()), ("wal.snapshot_after_bytes", after.to_string())];
    // The second must be at least the first, so it is lowered only together with it.
    let is_left = |(path, _): &(&str, String)| is_small && !is_given(options, path);
    settings.into_iter().take_while(is_left).collect()
}

/// Whether a flag or a variable gives the setting with this path.
fn is_given(options: &DevOptions, path: &str) -> bool {
    let variable = format!("WARLOCK_{}", path.to_uppercase().replace('.', "_"));
    options.settings.iter().any(|(flag, _)| gives(flag, path))
        || env::vars_os().any(|it| it.0.to_string_lossy().replace(['-', '.'], "_") == variable)
}

/// Whether a flag gives the setting with this path.
fn gives(flag: &str, path: &str) -> bool {
    setting_of(flag).unwrap_or(flag) == path
}

/// The Unix socket of one node: the given path for node 1, and `NAME-2.sock` and so on beside it.
fn unix_socket(options: &DevOptions, node: u16) -> Option<String> {
    let flag = options.settings.iter().rfind(|(flag, _)| gives(flag, UNIX_SOCKET));
    let variable = || env::var("WARLOCK_CLIENT_UNIX_SOCKET").ok();
    let mut path = flag.map(|it| it.1.clone()).or_else(variable).filter(|it| !it.is_empty())?;
    if node > 1 {
        let extension = Path::new(&path).extension().map_or(0, |it| it.len() + 1);
        let at = path.len().saturating_sub(extension);
        path.insert_str(path.floor_char_boundary(at), &format!("-{node}"));
    }
    Some(path)
}
