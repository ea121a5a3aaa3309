//! Clusters in which the real programs of the last release and the current ones work together. The
//! first test that runs builds the release from git.

mod admin;
mod clients;
mod contenders;
mod feature_version;
mod floor;
mod redis_cli;
mod security;
mod tls_and_leases;
mod upgrade;
mod workers;

use std::fs;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::Value as Json;
use warlock_tests::releases::state::Kinds;
use warlock_tests::releases::{MANUAL_UPGRADE, Release, data};
use warlock_tests::{Builder, Cluster, Node, Programs, eventually};

/// The feature version that the current programs support.
const NEWEST: u32 = warlock_store::FEATURE_VERSION;

/// The feature version of the last release.
const OLD: u32 = warlock_store::FEATURE_FLOOR;

/// The pause of a client between two requests, which leaves the processors to the nodes.
const PACE: Duration = Duration::from_millis(20);

/// What a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    /// The release that is upgraded.
    Old,
    /// The current programs.
    New,
    /// The current programs with `cluster.upgrade = "manual"`.
    Manual,
}

impl Version {
    fn programs(self) -> Programs {
        match self {
            Self::Old => Release::last().programs(),
            Self::New | Self::Manual => Programs::current(),
        }
    }

    fn install(self, node: &mut Node) {
        node.install(&self.programs(), if self == Self::Manual { MANUAL_UPGRADE } else { &[] });
    }

    /// Runs the `warlock-admin` of this version against `node`.
    fn admin(self, node: &Node, arguments: &[&str]) -> Output {
        let mut command = Command::new(self.programs().admin);
        command.args(["--addr", &node.client.to_string()]).args(arguments);
        command.output().expect("warlock-admin can be started")
    }

    /// What that program prints for a command that must succeed.
    #[track_caller]
    fn done(self, node: &Node, arguments: &[&str]) -> String {
        let output = self.admin(node, arguments);
        let [said, complaint] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        assert!(output.status.success(), "{self:?} {arguments:?}: {said}{complaint}");
        said.into_owned()
    }

    #[track_caller]
    fn json(self, node: &Node, arguments: &[&str]) -> Json {
        let said = self.done(node, &[&["--json"], arguments].concat());
        serde_json::from_str(&said).expect("warlock-admin prints JSON")
    }
}

/// Three nodes of the old release.
fn old_cluster(backend: &str) -> Builder {
    Cluster::builder()
        .programs(&Version::Old.programs())
        .set("backend.kind", &format!("\"{backend}\""))
        .set("client.request_timeout_ms", data::REQUEST_TIMEOUT_MS)
        .set("backend.cache_max", "4194304")
        .set("wal.segment_bytes", "1048576")
        .set("wal.snapshot_after_bytes", "2097152")
}

/// Starts three nodes of the old release, on `memory`, `disk` and `ordered`.
fn mixed_cluster() -> Cluster {
    let mut cluster = old_cluster("memory").prepare();
    for (node, backend) in cluster.nodes.iter_mut().zip(["memory", "disk", "ordered"]) {
        let settings = fs::read_to_string(&node.settings).expect("it was written");
        let settings = settings.replace("\"memory\"", &format!("\"{backend}\""));
        fs::write(&node.settings, settings).expect("it can be written");
        node.start();
    }
    cluster.await_ready();
    cluster.await_company();
    cluster
}

/// The kinds of state that a [`mixed_cluster`] can hold.
fn mixed_kinds() -> Kinds {
    Kinds::of(&Release::last(), "disk")
}

/// Stops a node and starts it with another version, as an operator does.
#[track_caller]
fn restart_as(cluster: &mut Cluster, id: u16, version: Version) {
    let finished = cluster.node_mut(id).terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    start_as(cluster, id, version);
}

#[track_caller]
fn start_as(cluster: &mut Cluster, id: u16, version: Version) {
    version.install(cluster.node_mut(id));
    cluster.node_mut(id).start();
    cluster.await_ready();
    cluster.await_company();
}

/// The feature version in force, as a node of the current version reports it.
#[track_caller]
fn feature_version(node: &Node) -> u32 {
    let status = Version::New.json(node, &["upgrade", "status"]);
    let version = status["feature_version"].as_u64().and_then(|it| it.try_into().ok());
    version.unwrap_or_else(|| panic!("no feature_version: {status}"))
}

#[track_caller]
fn await_feature_version(cluster: &Cluster, nodes: &[u16], version: u32) {
    for &id in nodes {
        eventually("the feature version is in force", || match feature_version(cluster.node(id)) {
            found if found == version => Ok(()),
            found => Err(format!("n{id} has {found}")),
        });
    }
}
