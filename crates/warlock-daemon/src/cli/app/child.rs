//! The node of a local app, as a child process that ends with its parent.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tokio::time::timeout;
use warlock_errors::ErrorCode;
use warlock_settings::Layers;
use warlock_settings::redis::setting_of;

use super::machine::Machine;
use super::network::Place;
use crate::cli::child::{NodeProcess, STOP_TIME_MAX};
use crate::cli::dev::OWN_SETTINGS;
use crate::cli::{Failure, Flags};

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

pub(super) struct Child(NodeProcess);

pub(super) enum Exit {
    Orderly,
    Removed,
    /// With the reason.
    NotAdmitted(String),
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
        let flags =
            Vec::from_iter(settings.iter().map(|(path, value)| format!("--{path}={value}")));
        Ok(Self(NodeProcess::start(&flags, &machine.home().join("node.log"), is_own)?))
    }

    /// Waits for the end of the node. To cancel it loses nothing.
    pub(super) async fn exit(&mut self) -> Exit {
        match (self.0.wait().await, self.0.take_failure()) {
            (Ok(status), _) if status.success() => Exit::Orderly,
            (_, Some((ErrorCode::NodeRemoved, _))) => Exit::Removed,
            (_, Some((ErrorCode::NotAdmitted, reason))) => Exit::NotAdmitted(reason),
            (Ok(status), _) => Exit::Failed(status.to_string()),
            (Err(error), _) => Exit::Failed(error.to_string()),
        }
    }

    pub(super) async fn stop(&mut self) {
        self.0.terminate();
        if timeout(STOP_TIME_MAX, self.0.wait()).await.is_err() {
            self.0.kill().await;
        }
    }

    pub(super) fn runs(&self) -> bool {
        self.0.pid().is_some()
    }

    /// What to tell the operator of an exit that nobody has asked for.
    pub(super) fn explain(&self, exit: &Exit) -> String {
        match exit {
            Exit::Orderly | Exit::Removed => {
                "the node was stopped or removed: the same command starts it again".to_owned()
            }
            Exit::NotAdmitted(reason) => format!(
                "{reason}\nThis machine cannot join. Use the line that a running machine has \
                 printed, or make a token there with `warlock-admin token create`."
            ),
            Exit::Failed(status) => {
                format!("the node has ended ({status}), and {}", self.0.log_end(1))
            }
        }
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
