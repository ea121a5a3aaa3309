//! A real Redis, to move in from or to compare with.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use crate::{Client, Cluster, Process, eventually, run_ok};

/// A Redis on the address of a cluster, which no other test has.
#[derive(Debug)]
pub struct Redis {
    _process: Process,
    /// Where it listens.
    pub address: SocketAddr,
    /// A connection to it.
    pub client: Client,
    /// Its address as clients write it.
    pub url: String,
    /// Where it saves.
    pub directory: PathBuf,
}

impl Redis {
    /// Starts one with these further flags, and waits until it listens.
    #[must_use]
    pub fn start(cluster: &Cluster, flags: &[&str]) -> Self {
        // If it is missing, this says how to install it.
        run_ok("redis-server", &["--version"]);
        let address = SocketAddr::new(cluster.node(1).client.ip(), 7650);
        let directory = cluster.directory().to_owned();
        let mut command = Command::new("redis-server");
        command.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
        command.args(["--save", "", "--protected-mode", "no", "--enable-debug-command", "yes"]);
        command.args(["--repl-diskless-sync-delay", "0", "--dir"]).arg(&directory).args(flags);
        let process = Process::start(&mut command, &directory.join("redis.log"));
        let connect = || Client::connect(address).map_err(|error| error.to_string());
        let client = eventually("Redis listens", connect);
        Self { _process: process, address, client, url: format!("redis://{address}"), directory }
    }

    /// Runs commands with semicolons between them.
    pub fn run(&mut self, script: &str) {
        for command in script.split(';') {
            self.client.ok(&command.split_whitespace().collect::<Vec<_>>());
        }
    }
}
