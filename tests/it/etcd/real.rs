//! A real etcd of one member.

use std::env;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use warlock_tests::{Cluster, Process};

use super::client::Etcd;

pub(super) struct RealEtcd {
    pub(super) address: SocketAddr,
    pub(super) client: Etcd,
    _process: Process,
}

impl RealEtcd {
    pub(super) fn program() -> PathBuf {
        let installed = concat!(env!("CARGO_TARGET_TMPDIR"), "/../servers/etcd/bin/etcd");
        env::var_os("ETCD_SERVER").map_or_else(|| installed.into(), PathBuf::from)
    }

    /// Starts it on the ports that an eighth node of the cluster would have.
    pub(super) fn start(cluster: &Cluster) -> Self {
        let (node, directory) = (cluster.node(1), cluster.directory());
        let [address, peer] =
            [node.client, node.peer].map(|it| SocketAddr::new(it.ip(), it.port() + 7));
        let flags = format!(
            "--listen-client-urls=http://{address} --advertise-client-urls=http://{address} \
             --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} \
             --initial-cluster=default=http://{peer} --heartbeat-interval=20 \
             --election-timeout=100 --unsafe-no-fsync"
        );
        let mut command = Command::new(Self::program());
        command.env_clear().args(flags.split(' ')).arg("--data-dir").arg(directory.join("etcd"));
        let _process = Process::start(&mut command, &directory.join("etcd.log"));
        let client = Etcd::connect(address, None);
        client.get("any");
        Self { address, client, _process }
    }
}
