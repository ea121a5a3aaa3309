//! The node of a local app, as a child process that ends with its parent.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{ChildStdin, Command};
use tokio::time::timeout;
use warlock_errors::ErrorCode;

use super::machine::Machine;
use super::network::Place;
use crate::cli::dev::{LIFELINE_FLAG, OWN_SETTINGS};
use crate::cli::{Failure, Flags};
use crate::process::{program, systemd};
use crate::settings::redis::setting_of;
use crate::settings::{Layers, keys};

/// Settings that the node gets from its machine, besides those of a development cluster.
const FURTHER_OWN: [&str; 6] = [
    "cluster.token_file",
    "gateway.announce",
    "gateway.app",
    "gateway.port_of_app",
    "security.protected",
    "security.password",
];

/// A laptop need not reserve hundreds of megabytes for its log.
const DEFAULTS: [(&str, &str); 2] =
    [("wal.segment_bytes", "8mb"), ("wal.snapshot_after_bytes", "64mb")];

/// How long the node may take to stop before it is killed.
const STOP_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) struct Child {
    process: tokio::process::Child,
    /// Waiting for a process would close its standard input.
    _lifeline: Option<ChildStdin>,
    log: PathBuf,
}

pub(super) enum Exit {
    Orderly,
    Removed,
    NotAdmitted,
    Failed(String),
}

impl Child {
    /// Starts the node. With the peer address of a `member`, it joins. It also looks for other
    /// members at the addresses in `moved`.
    pub(super) fn start(
        machine: &Machine,
        place: &Place,
        member: Option<&str>,
        moved: &BTreeMap<u16, SocketAddr>,
        given: &Flags,
    ) -> Result<Self, Failure> {
        let mut settings = settings(machine, place, given);
        if let Some(member) = member {
            let token = machine.token_file()?.display().to_string();
            settings.extend([
                ("cluster.join".into(), member.into()),
                ("cluster.token_file".into(), token),
            ]);
        }
        if !moved.is_empty() {
            let pairs = Vec::from_iter(moved.iter().map(|(node, it)| format!("{node}={it}")));
            settings.push(("cluster.initial_members".into(), pairs.join(",")));
        }
        let path = machine.home().join("node.log");
        let log = File::options().create(true).append(true).open(&path)?;
        let mut command = program::command();
        command
            .arg(LIFELINE_FLAG)
            .args(settings.iter().map(|(path, value)| format!("--{path}={value}")));
        // Ctrl-C on the terminal is for the parent, which first leaves the cluster.
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let own = keys().iter().filter(|key| is_own(key.path)).map(|key| key.variable());
        for variable in own.chain(systemd::VARIABLES.map(String::from)) {
            command.env_remove(variable);
        }
        let mut process = Command::from(command).kill_on_drop(true).spawn()?;
        Ok(Self { _lifeline: process.stdin.take(), process, log: path })
    }

    /// Waits for the end of the node. To cancel it loses nothing.
    pub(super) async fn exit(&mut self) -> Exit {
        let status = self.process.wait().await;
        let ends_with = |code: ErrorCode| self.last_line().ends_with(&format!("[{code}]"));
        match status {
            Ok(status) if status.success() => Exit::Orderly,
            Ok(status) if status.code().is_some() && ends_with(ErrorCode::NodeRemoved) => {
                Exit::Removed
            }
            Ok(status) if status.code().is_some() && ends_with(ErrorCode::NotAdmitted) => {
                Exit::NotAdmitted
            }
            Ok(status) => Exit::Failed(status.to_string()),
            Err(error) => Exit::Failed(error.to_string()),
        }
    }

    pub(super) async fn stop(&mut self) {
        if let Some(pid) = self.process.id().and_then(|it| Pid::from_raw(it.try_into().ok()?)) {
            // Its pid is not reused until it is waited for. An error means that it has ended.
            _ = kill_process(pid, Signal::TERM);
        }
        if timeout(STOP_TIME_MAX, self.process.wait()).await.is_err() {
            _ = self.process.kill().await;
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.process.id().is_some()
    }

    /// What to tell the operator of an exit that nobody has asked for.
    pub(super) fn explain(&self, exit: &Exit) -> String {
        let (log, last) = (self.log.display(), self.last_line());
        match exit {
            Exit::Orderly | Exit::Removed => {
                "the node was stopped or removed: the same command starts it again".to_owned()
            }
            Exit::NotAdmitted => {
                let reason = last.trim_start_matches("warlockd: ").split(": run `").next();
                format!(
                    "this machine cannot join: {}\nUse the line that a running machine has \
                     printed, or make a token there with `warlock-admin token create`.",
                    reason.unwrap_or_default()
                )
            }
            Exit::Failed(status) => {
                format!("the node has ended ({status}), and {log} ends:\n{last}")
            }
        }
    }

    fn last_line(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&log).lines().next_back().unwrap_or_default().to_owned()
    }
}

/// Refuses what the node would refuse, and what is not the operator's to set.
pub(super) fn check_settings(
    machine: &Machine,
    place: &Place,
    given: &Flags,
) -> Result<(), Failure> {
    if let Some((flag, _)) = given.iter().find(|(flag, _)| is_own(setting_of(flag).unwrap_or(flag)))
    {
        return Err(Failure::usage(&format!("--{flag}: app sets that itself; see app --help")));
    }
    let layers = Layers { flags: settings(machine, place, given), ..Layers::default() };
    layers.settings().map(drop).map_err(|problems| Failure::usage(&problems))
}

fn is_own(path: &str) -> bool {
    OWN_SETTINGS.contains(&path) || FURTHER_OWN.contains(&path)
}

fn settings(machine: &Machine, place: &Place, given: &Flags) -> Flags {
    let (client, local) =
        (SocketAddr::new(place.ip, place.client_port), place.local(place.client_port));
    let own = [
        // The cluster gives a node that joins an id that was never used.
        ("node_id", "1".to_owned()),
        ("data_dir", machine.data_dir().display().to_string()),
        ("cluster.name", machine.name().to_owned()),
        ("cluster.start", if machine.is_founder() { "bootstrap" } else { "join" }.to_owned()),
        (
            "client.listen",
            if client == local { client.to_string() } else { format!("{client},{local}") },
        ),
        ("peer.listen", place.peer().to_string()),
        ("http.listen", place.http().to_string()),
        ("gateway.listen", place.gateway().to_string()),
        ("gateway.announce", place.is_on_network().to_string()),
        ("gateway.app", machine.name().to_owned()),
        ("gateway.port_of_app", place.port_by_address.unwrap_or(0).to_string()),
        ("security.protected", "on".to_owned()),
    ];
    let is_left = |(path, _): &(&str, &str)| given.iter().all(|(flag, _)| flag != path);
    let defaults =
        DEFAULTS.into_iter().filter(is_left).map(|(path, value)| (path, value.to_owned()));
    let all = own.into_iter().chain(defaults).map(|(path, value)| (path.to_owned(), value));
    all.chain(given.iter().cloned()).collect()
}
