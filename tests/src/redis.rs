//! A real Redis, to move in from or to compare with.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use warlock_support::redis;

use crate::{Client, Cluster, Process};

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

    /// The same with the [server to compare with](redis::oracle).
    #[must_use]
    pub fn oracle(cluster: &Cluster, flags: &[&str]) -> Self {
        Self::launch(&redis::oracle(), cluster, 7650, cluster.directory().to_owned(), flags)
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
        let address = SocketAddr::new(cluster.node(1).client.ip(), port);
        let process = redis::start(program, address, &directory, flags);
        let process = process.unwrap_or_else(|error| panic!("{error}")).into();
        let client = Client::connect(address).expect("Redis listens");
        Self { _process: process, address, client, url: format!("redis://{address}"), directory }
    }

    /// Runs commands with semicolons between them.
    pub fn run(&mut self, script: &str) {
        for command in script.split(';') {
            self.client.ok(&command.split_whitespace().collect::<Vec<_>>());
        }
    }
}
