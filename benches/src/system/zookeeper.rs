//! Three servers of Debian's ZooKeeper with default settings.

use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use warlock_support::ports::free_address;
use warlock_support::process::OwnedProcess;
use warlock_support::wait::wait_for;

use super::{System, data_directory, utf8};
use crate::workload::{Load, Stop, Workload};
use crate::zookeeper_load::{Operation, ZooKeeperLoad};
use crate::{Error, Result};

/// From the package `libzookeeper-java`. Its manifest names its libraries.
const JAR: &str = "/usr/share/java/zookeeper.jar";

/// The times are those of Debian's sample file.
const SETTINGS: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\n\
                        admin.enableServer=false\n";

/// Java compiles the hot code during the first loads.
const WARM_UP: Duration = Duration::from_secs(10);

/// The servers and their data.
#[derive(Debug)]
pub struct ZooKeeper {
    servers: Vec<OwnedProcess>,
    /// The index of the leader, and where its clients connect.
    leader: (usize, SocketAddr),
    description: String,
    _directory: TempDir,
}

impl ZooKeeper {
    /// Starts the servers with their data below `root`, creates a node for each of `keys` keys, and
    /// warms the servers up.
    pub fn start(root: &Path, keys: u64) -> Result<Self> {
        if !Path::new(JAR).exists() {
            return Err(Error::new("there is no ZooKeeper: install libzookeeper-java"));
        }
        let directory = data_directory(root, "zookeeper")?;
        let clients = [free_address()?, free_address()?, free_address()?];
        let mut settings = SETTINGS.to_owned();
        for (id, client) in (1..).zip(clients) {
            let (host, peer, election) = (client.ip(), client.port() + 1, client.port() + 2);
            let _ = writeln!(settings, "server.{id}={host}:{peer}:{election};{client}");
        }
        let spawn = |id| spawn(&directory.path().join(format!("n{id}")), id, &settings);
        let servers = (1..=clients.len()).map(spawn).collect::<Result<_>>()?;
        let (leader, status) = wait_for("a leader of ZooKeeper", Duration::from_secs(60), || {
            let statuses: Option<Vec<_>> = clients.into_iter().map(status_of).collect();
            Ok(statuses.into_iter().flatten().enumerate().find(|it| it.1.contains("Mode: leader")))
        })?;
        let version = status.split([' ', '-']).nth(2).unwrap_or("unknown");
        let description = format!("ZooKeeper {version}, 3 nodes, fsync");
        let leader = (leader, clients[leader]);
        let cluster = Self { servers, leader, description, _directory: directory };
        let workload = Workload { keys, ..Workload::default() };
        cluster
            .load(&Workload::preload(keys, 0), Operation::Create)?
            .run(Stop::Operations(keys))?;
        cluster.load(&workload, Operation::Write)?.run(Stop::After(WARM_UP))?;
        cluster.load(&workload, Operation::Lock)?.run(Stop::After(WARM_UP))?;
        Ok(cluster)
    }

    /// Connects to the leader.
    pub fn load(&self, workload: &Workload, operation: Operation) -> Result<ZooKeeperLoad> {
        ZooKeeperLoad::to_zookeeper(self.leader.1, workload, operation)
    }
}

impl System for ZooKeeper {
    fn description(&self) -> &str {
        &self.description
    }

    fn pids(&self) -> Vec<u32> {
        self.servers.iter().map(OwnedProcess::pid).collect()
    }

    fn master_pids(&self) -> Result<Vec<u32>> {
        Ok(vec![self.servers[self.leader.0].pid()])
    }

    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        Ok(Box::new(self.load(workload, Operation::Write)?))
    }
}

fn spawn(data: &Path, id: usize, settings: &str) -> Result<OwnedProcess> {
    fs::create_dir(data)?;
    fs::write(data.join("myid"), id.to_string())?;
    let file = data.join("zoo.cfg");
    fs::write(&file, format!("{settings}dataDir={}\n", utf8(data)?))?;
    let mut command = Command::new("java");
    command.args(["-cp", JAR, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]).arg(file);
    OwnedProcess::spawn(&mut command, "ZooKeeper", &data.join("server.log"))
}

/// The reply to `srvr`, if that server is part of a quorum.
fn status_of(address: SocketAddr) -> Option<String> {
    let (mut stream, mut status) = (TcpStream::connect(address).ok()?, String::new());
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    stream.write_all(b"srvr").ok()?;
    stream.read_to_string(&mut status).ok()?;
    status.contains("Mode: ").then_some(status)
}
