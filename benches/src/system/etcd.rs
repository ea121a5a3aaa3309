//! A cluster of three members of etcd 3.5 with default settings.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;
use warlock_support::ports::free_address;
use warlock_support::process::{OwnedProcess, send_signal};
use warlock_support::wait::wait_for;

use super::{System, data_directory, utf8};
use crate::etcd_load::{EtcdLoad, MemberStatus, member_status};
use crate::workload::{Load, Workload};
use crate::{Error, Result};

/// The members and their data.
#[derive(Debug)]
pub struct Etcd {
    members: Vec<OwnedProcess>,
    clients: Vec<SocketAddr>,
    description: String,
    _directory: TempDir,
}

impl Etcd {
    /// Starts three members with their data below `root` and waits for a leader.
    pub fn start(root: &Path) -> Result<Self> {
        let program = std::env::var_os("ETCD_SERVER").unwrap_or_else(|| "etcd".into());
        let directory = data_directory(root, "etcd")?;
        let clients = [free_address()?, free_address()?, free_address()?];
        let peers = [free_address()?, free_address()?, free_address()?];
        let cluster: Vec<String> =
            (1..).zip(peers).map(|(id, peer)| format!("n{id}=http://{peer}")).collect();
        let cluster = cluster.join(",");
        let mut members = Vec::new();
        for ((id, client), peer) in (1..).zip(clients).zip(peers) {
            let name = format!("n{id}");
            let (client, peer) = (format!("http://{client}"), format!("http://{peer}"));
            let data = directory.path().join(&name);
            let mut command = Command::new(&program);
            command
                .args(["--name", &name, "--data-dir", utf8(&data)?])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &cluster, "--initial-cluster-state", "new"])
                .args(["--log-level", "error"]);
            let log = directory.path().join(format!("{name}.log"));
            members.push(OwnedProcess::spawn(&mut command, "etcd", &log)?);
        }
        let (_, status) =
            wait_for("a leader of etcd", Duration::from_secs(60), || Ok(find_leader(&clients)))?;
        if !status.version.starts_with("3.5.") {
            let advice = "run scripts/setup --servers, or set ETCD_SERVER to etcd 3.5";
            return Err(Error::new(format!("etcd has the version {}: {advice}", status.version)));
        }
        let description = format!("etcd {}, 3 nodes, fsync", status.version);
        Ok(Self { members, clients: clients.to_vec(), description, _directory: directory })
    }

    /// Where the clients of each member connect, with the leader first.
    pub fn endpoints(&self) -> Result<Vec<SocketAddr>> {
        let (leader, mut endpoints) = (self.leader()?, self.clients.clone());
        endpoints.sort_by_key(|it| *it != leader);
        Ok(endpoints)
    }

    /// Signals the member with this endpoint, and does not wait.
    pub fn signal(&self, endpoint: SocketAddr, signal: Signal) -> Result<()> {
        send_signal(self.pid_at(endpoint)?, signal)
    }

    fn pid_at(&self, endpoint: SocketAddr) -> Result<u32> {
        let index = self.clients.iter().position(|it| *it == endpoint);
        index.map(|it| self.members[it].pid()).ok_or_else(|| Error::new("no such member of etcd"))
    }

    /// Where the clients of the leader connect.
    pub fn leader(&self) -> Result<SocketAddr> {
        find_leader(&self.clients)
            .map(|(leader, _)| leader)
            .ok_or_else(|| Error::new("etcd has no leader"))
    }
}

impl System for Etcd {
    fn description(&self) -> &str {
        &self.description
    }

    fn pids(&self) -> Vec<u32> {
        self.members.iter().map(OwnedProcess::pid).collect()
    }

    fn master_pids(&self) -> Result<Vec<u32>> {
        Ok(vec![self.pid_at(self.leader()?)?])
    }

    /// All connections go to the leader, as they do with Warlock: followers forward.
    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        Ok(Box::new(EtcdLoad::connect(self.leader()?, workload)?))
    }
}

fn find_leader(clients: &[SocketAddr]) -> Option<(SocketAddr, MemberStatus)> {
    clients.iter().find_map(|&client| {
        let status = member_status(client).ok()?;
        status.is_leader.then_some((client, status))
    })
}
