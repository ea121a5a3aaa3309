//! Reads the files of a machine into one value, for both programs. Nothing is locked or changed.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use warlock_client::text_file;
use warlock_paxos::NodeId;
use warlock_wal::{
    Disk as _, Identity, JOIN_FILE, MOVES_FILE, ReadOnlyDisk, precedes_identity, recorded_addresses,
};

use super::{FILE_LENGTH_MAX, Settings};

/// The file beside the settings in which `warlock-admin init` and `join` store the login of root.
pub const ROOT_CREDENTIALS_FILE: &str = "root.credentials";

/// What Redis loads from its directory when it starts.
const REDIS_DATA: [&str; 3] = ["dump.rdb", "appendonlydir", "appendonly.aof"];

/// The first bytes by which files of Redis are recognized under any name: those of an RDB file, or
/// of an AOF of commands.
const REDIS_HEADS: [&[u8]; 4] = [b"REDIS0", b"VALKEY0", b"*2\r\n$6\r\nSELECT\r\n", b"#TS:"];

/// What a machine has besides its settings.
#[derive(Clone, Debug, Default)]
pub struct MachineFiles {
    /// What the data directory holds.
    pub content: Content,
    /// The peer address of the member that has admitted this node, until the node has its seat.
    pub join: Option<String>,
    /// The new peer addresses from `readdress`, until the membership has that of this node.
    pub moves: BTreeMap<NodeId, String>,
    /// `warlock-admin init` or `join` has set the machine up.
    pub is_enrolled: bool,
    /// A file of Redis in the data directory.
    pub redis_data: Option<PathBuf>,
    /// The lines of `cluster.founders_file`. There are none if it has any other text, such as the
    /// answer of a node that knows a cluster.
    pub founders: Vec<Founder>,
    /// `cluster.token_file` exists.
    pub has_token: bool,
    /// The note of the node's unit, if that says that the node has been in a cluster.
    pub member_note: Option<PathBuf>,
}

/// The content of a data directory.
#[derive(Clone, Debug, Default)]
pub enum Content {
    /// It is empty, or does not exist.
    #[default]
    Nothing,
    /// A node has run in it, and no cluster has admitted that node.
    Unjoined {
        /// The id of the node.
        node: u16,
        /// The incarnation of the directory.
        directory: u128,
    },
    /// It belongs, or has belonged, to a cluster.
    Member(Member),
    /// Files that are not those of a node. This is the name of one.
    Other(String),
    /// Why its identity cannot be read.
    Unreadable(String),
}

/// The identity of a directory in a cluster.
#[derive(Clone, Debug)]
pub struct Member {
    /// The id of the node.
    pub node: u16,
    /// The id of the cluster.
    pub cluster_id: String,
    /// The peer addresses of the members, as far as the directory has recorded them.
    pub addresses: BTreeMap<u16, String>,
    /// The ids of the clusters from which this one was restored or recovered.
    pub former_ids: Vec<String>,
}

/// A line of `cluster.founders_file`: `NODE HOST:PORT INCARNATION`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founder {
    /// The id of the node.
    pub node: NodeId,
    /// Its peer address.
    pub address: String,
    /// The incarnation of the one data directory with which it may found the cluster.
    pub directory: u128,
}

impl MachineFiles {
    /// Reads the files that go with `settings`, which come from `settings_file`.
    #[must_use]
    pub fn read(settings: &Settings, settings_file: Option<&Path>) -> Self {
        let data_dir = &settings.data_dir;
        let has_root = |file: &Path| file.with_file_name(ROOT_CREDENTIALS_FILE).exists();
        let founders = settings.cluster.founders_file.as_deref();
        let founders = founders.map(|path| text_file::read_string(path, FILE_LENGTH_MAX));
        let founders = founders.and_then(Result::ok).unwrap_or_default();
        let founders = founders.lines().filter(|line| !line.trim().is_empty());
        let content = Content::of(data_dir);
        let usual = REDIS_DATA.iter().map(|name| data_dir.join(name)).find(|it| it.exists());
        // The files of a node's own backing Redis do not count.
        let is_new = matches!(content, Content::Nothing | Content::Other(_));
        Self {
            content,
            join: join_address(data_dir),
            moves: moves(data_dir),
            is_enrolled: settings.joins_on_request() && settings_file.is_some_and(has_root),
            redis_data: usual.or_else(|| is_new.then(|| renamed_redis_data(data_dir))?),
            founders: founders.map(Founder::parse).collect::<Option<_>>().unwrap_or_default(),
            has_token: settings.cluster.token_file.as_ref().is_some_and(|it| it.exists()),
            member_note: None,
        }
    }
}

/// An RDB file, an AOF or the directory of one in `data_dir`, whatever Redis was told to call it.
fn renamed_redis_data(data_dir: &Path) -> Option<PathBuf> {
    let entries = |it: &Path| fs::read_dir(it).into_iter().flatten().flatten().map(|it| it.path());
    let ends_in = |path: &Path, ending: &str| path.extension().is_some_and(|it| it == ending);
    let is_of_redis = |path: &PathBuf| match path.is_file() {
        true => ends_in(path, "rdb") || ends_in(path, "aof") || has_redis_head(path),
        false => entries(path).any(|it| ends_in(&it, "aof")),
    };
    entries(data_dir).filter(is_of_redis).min()
}

/// Whether a file begins like an RDB file or an AOF.
#[must_use]
pub fn has_redis_head(path: &Path) -> bool {
    let mut head = Vec::new();
    let read = fs::File::open(path).and_then(|it| it.take(32).read_to_end(&mut head));
    read.is_ok() && REDIS_HEADS.iter().any(|it| head.starts_with(it))
}

/// The address to join that is recorded in `data_dir`.
#[must_use]
pub fn join_address(data_dir: &Path) -> Option<String> {
    Some(fs::read_to_string(data_dir.join(JOIN_FILE)).ok()?.trim().to_owned())
}

/// The lines of `NODE ADDRESS` that `readdress` has left in `data_dir`.
#[must_use]
pub fn moves(data_dir: &Path) -> BTreeMap<NodeId, String> {
    let parse = |line: &str| {
        let (number, address) = line.split_once(' ')?;
        Some((NodeId::new(number.parse().ok()?), address.to_owned()))
    };
    let text = fs::read_to_string(data_dir.join(MOVES_FILE)).unwrap_or_default();
    text.lines().filter_map(parse).collect()
}

impl Content {
    /// Looks at the directory at `path`.
    #[must_use]
    pub fn of(path: &Path) -> Self {
        let disk = ReadOnlyDisk(path.to_owned());
        let mut names = match disk.list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Self::Nothing,
            Err(error) => return Self::Unreadable(error.to_string()),
            Ok(names) => names.into_iter(),
        };
        let identity = match Identity::read(disk) {
            Err(error) => return Self::Unreadable(error.to_string()),
            Ok(None) => {
                return names.find(|it| !precedes_identity(it)).map_or(Self::Nothing, Self::Other);
            }
            Ok(Some(identity)) => identity,
        };
        let node = identity.node().number();
        let Some(cluster_id) = identity.key().map(|key| key.id.to_string()) else {
            return Self::Unjoined { node, directory: identity.incarnation().bits() };
        };
        let former_ids = identity.lineage().ends().iter().map(|it| it.id.to_string()).collect();
        let addresses = recorded_addresses(path).into_iter().map(|(id, it)| (id.number(), it));
        Self::Member(Member { node, cluster_id, addresses: addresses.collect(), former_ids })
    }

    /// The identity, if the directory has a cluster.
    #[must_use]
    pub fn member(self) -> Option<Member> {
        if let Self::Member(member) = self { Some(member) } else { None }
    }
}

impl Member {
    /// The peer addresses of the other members.
    #[must_use]
    pub fn others(&self) -> Vec<String> {
        let others = self.addresses.iter().filter(|(node, _)| **node != self.node);
        others.map(|(_, address)| address.clone()).collect()
    }

    /// Whether its cluster is the one with this id, or has taken over its state and users.
    #[must_use]
    pub fn continues(&self, cluster_id: &str) -> bool {
        self.cluster_id == cluster_id || self.former_ids.iter().any(|it| it == cluster_id)
    }
}

impl Founder {
    fn parse(line: &str) -> Option<Self> {
        let [node, address, directory] = Vec::from_iter(line.split_whitespace())[..] else {
            return None;
        };
        let (node, address) = (NodeId::new(node.parse().ok()?), address.to_owned());
        Some(Self { node, address, directory: u128::from_str_radix(directory, 16).ok()? })
    }
}

impl fmt::Display for Founder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {:032x}", self.node.number(), self.address, self.directory)
    }
}
