//! A real Redis, to move in from or to compare with.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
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
        Self::launch("redis-server".as_ref(), cluster, 7650, cluster.directory().to_owned(), flags)
    }

    /// Starts one of several, with a port and a directory of its own. It may be a Sentinel.
    ///
    /// # Panics
    /// If the directory cannot be made.
    #[must_use]
    pub fn numbered(cluster: &Cluster, number: u16, flags: &[&str]) -> Self {
        Self::of_program("redis-server".as_ref(), cluster, number, flags)
    }

    /// The same with another Redis, or with Valkey.
    ///
    /// # Panics
    /// If the directory cannot be made.
    #[must_use]
    pub fn of_program(program: &Path, cluster: &Cluster, number: u16, flags: &[&str]) -> Self {
        let directory = cluster.directory().join(format!("redis-{number}"));
        fs::create_dir(&directory).expect("the directory of a Redis is made");
        Self::launch(program, cluster, 7650 + number, directory, flags)
    }

    fn launch(
        program: &Path,
        cluster: &Cluster,
        port: u16,
        directory: PathBuf,
        flags: &[&str],
    ) -> Self {
        // If it is missing, this says how to install it.
        run_ok("redis-server", &["--version"]);
        let address = SocketAddr::new(cluster.node(1).client.ip(), port);
        // A Sentinel needs a file to keep its state in.
        let settings = directory.join("redis.conf");
        fs::write(&settings, "").expect("the settings of a Redis are written");
        let mut command = Command::new(program);
        command.arg(settings);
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
