//! Three nodes with default settings, each behind a long link.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use warlock_support::http::{http_get, metric_sum};
use warlock_support::node::{Site, Start};
use warlock_support::ports::{Reserved, reserve_base_port};
use warlock_support::process::{OwnedProcess, send_signal};
use warlock_support::relay::Relay;
use warlock_support::wait::wait_for;

use super::ONE_WAY;
use crate::client::Client;
use crate::{Context as _, Error, Result};

pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// The cluster and its data.
#[derive(Debug)]
pub(super) struct Regions {
    nodes: Vec<OwnedProcess>,
    relays: Vec<Relay>,
    ports: Reserved,
    _directory: TempDir,
}

/// A node, by its id.
pub(super) type Region = u16;

const REGIONS: [Region; 3] = [1, 2, 3];

impl Regions {
    pub(super) fn start(warlockd: &Path, root: &Path, megabits: u64) -> Result<Self> {
        let (directory, ports) = (tempfile::tempdir_in(root)?, reserve_base_port()?);
        let port = ports.number;
        let relays = REGIONS.iter().map(|id| Relay::start(address(port + 100, *id), ONE_WAY));
        let relays = relays.collect::<Result<Vec<_>>>()?;
        relays.iter().for_each(|relay| relay.set_rate(megabits));
        let members = Vec::from_iter(relays.iter().map(|relay| relay.address));
        let mut nodes = Vec::new();
        for id in REGIONS {
            let addresses = [0, 100, 200].map(|lane| address(port + lane, id));
            let site = Site::new(id, addresses, &directory.path().join(format!("n{id}")))?;
            site.write_settings("regions", Start::Members(&members), "")?;
            nodes.push(site.spawn(&mut Command::new(warlockd), &[])?);
        }
        let regions = Self { nodes, relays, ports, _directory: directory };
        regions.await_writes()?;
        Ok(regions)
    }

    pub(super) fn set_rate(&self, megabits: u64) {
        self.relays.iter().for_each(|relay| relay.set_rate(megabits));
    }

    pub(super) fn address(&self, region: Region) -> SocketAddr {
        address(self.ports.number, region)
    }

    pub(super) fn connect(&self, region: Region) -> Result<Client> {
        Client::connect(self.address(region), PATIENCE)
    }

    pub(super) fn signal(&self, region: Region, signal: Signal) -> Result<()> {
        send_signal(self.nodes[usize::from(region - 1)].pid(), signal)
    }

    /// Waits until a write succeeds through this node.
    pub(super) fn await_write(&self, region: Region) -> Result<()> {
        let write = || self.connect(region)?.request(&[b"SET", b"probe", b"1"]);
        wait_for("a write", PATIENCE, || Ok(write().ok().map(drop)))
    }

    /// The same for every node.
    pub(super) fn await_writes(&self) -> Result<()> {
        REGIONS.iter().try_for_each(|region| self.await_write(*region))
    }

    /// The master and a follower.
    pub(super) fn roles(&self) -> Result<[Region; 2]> {
        let status = self.connect(1)?.request(&[b"WARLOCK", b"STATUS"])?.unwrap_or_default();
        let status: Value = serde_json::from_str(&status).context("WARLOCK STATUS")?;
        let master = REGIONS.into_iter().find(|id| status["master"] == *id);
        master.map(|id| [id, id % 3 + 1]).ok_or_else(|| Error::new("the cluster has no master"))
    }

    /// The elections that any node has started.
    pub(super) fn elections(&self) -> Result<f64> {
        let metrics =
            REGIONS.iter().map(|id| http_get(address(self.ports.number + 200, *id), "/metrics"));
        metrics.map(|text| metric_sum(&text?, "warlock_elections_total")).sum()
    }
}

fn address(first_port: u16, region: Region) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], first_port + region - 1))
}
