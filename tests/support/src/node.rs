//! How tests and benchmarks start one `warlockd`: from a settings file in a directory of its own.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::process::OwnedProcess;

/// The addresses and files of one node.
#[derive(Debug)]
pub struct Site {
    /// Its number, from 1.
    pub id: u16,
    /// Where clients connect.
    pub client: SocketAddr,
    /// Where other nodes connect.
    pub peer: SocketAddr,
    /// Where metrics are.
    pub http: SocketAddr,
    /// Its data directory.
    pub data: PathBuf,
    /// Its settings file.
    pub settings: PathBuf,
    /// What all its processes wrote.
    pub log: PathBuf,
}

/// How a node comes to its cluster.
#[derive(Clone, Copy, Debug)]
pub enum Start<'a> {
    /// It is one of the initial members, which have these peer addresses, node 1 first.
    Members(&'a [SocketAddr]),
    /// It founds one alone.
    Bootstrap,
    /// It joins by way of the member with this peer address.
    Join(SocketAddr),
}

impl Site {
    /// A node with everything in `directory`, and with addresses for clients, peers and metrics.
    pub fn new(id: u16, [client, peer, http]: [SocketAddr; 3], directory: &Path) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let [data, settings, log] = ["data", "warlock.toml", "log"].map(|it| directory.join(it));
        Ok(Self { id, client, peer, http, data, settings, log })
    }

    /// Writes the settings file. `more` has further `key = value` lines.
    pub fn write_settings(&self, cluster: &str, start: Start<'_>, more: &str) -> Result<()> {
        let Self { id, client, peer, http, .. } = self;
        let start = match start {
            Start::Members(peers) => {
                let lines = (1..).zip(peers).map(|(id, peer)| format!("{id} = \"{peer}\"\n"));
                format!("[cluster.initial_members]\n{}", String::from_iter(lines))
            }
            Start::Bootstrap => "start = \"bootstrap\"\n".to_owned(),
            Start::Join(member) => format!("start = \"join\"\njoin = \"{member}\"\n"),
        };
        let text = format!(
            "node_id = {id}\ndata_dir = \"{}\"\nclient.listen = \"{client}\"\n\
             peer.listen = \"{peer}\"\nhttp.listen = \"{http}\"\n{more}\n\
             [cluster]\nname = \"{cluster}\"\n{start}",
            self.data.display()
        );
        Ok(fs::write(&self.settings, text)?)
    }

    /// Starts `warlockd` with the settings, and with `flags` that beat them. Does not wait.
    pub fn spawn(&self, warlockd: &mut Command, flags: &[&str]) -> Result<OwnedProcess> {
        warlockd.arg("--config").arg(&self.settings).args(flags);
        OwnedProcess::spawn_with_output(warlockd, &format!("n{}", self.id), &self.log, &self.log)
    }
}
