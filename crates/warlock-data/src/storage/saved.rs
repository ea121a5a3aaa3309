//! Describes a saved state. Snapshots and engines share these types.

use wincode::{SchemaRead, SchemaWrite};

use crate::base::deadline::Volatile;
use crate::base::placement::Hasher;
use crate::value::item::Item;

/// The facts about a saved state other than its items.
#[derive(Clone, Debug, PartialEq, Eq, SchemaRead, SchemaWrite)]
pub struct Header {
    pub next_slot: u64,
    pub log_time_us: u64,
    pub date_ahead_us: i64,
    pub digest: u64,
    pub items: u64,
    /// Seed and shards of the hash order. Replicas must agree on them: `SCAN` cursors and the
    /// order of expiry depend on both.
    pub hash_seed: u64,
    pub shard_bits: u32,
    /// Which table each database has, 4 bits for each.
    pub order: u64,
    /// When keys were touched last.
    pub touched: Vec<u64>,
}

impl Header {
    pub const fn hasher(&self) -> Hasher {
        Hasher { seed: self.hash_seed, shard_bits: self.shard_bits }
    }
}

/// The totals and deadlines of one database, collected while it is loaded.
#[derive(Debug, Default)]
pub struct Sum {
    pub keys: u64,
    pub digest: u64,
    pub bytes: u64,
    pub long: u64,
    /// Deadline and hash of each volatile key.
    pub deadlines: Vec<Volatile>,
    /// The same of the first volatile field of each hash, by each clock.
    pub fields: Vec<Volatile>,
}

impl Sum {
    pub fn add(&mut self, hash: u64, item: &Item, db: usize) {
        self.keys += 1;
        self.long += u64::from(item.is_long());
        self.digest = self.digest.wrapping_add(item.digest(db));
        self.bytes += item.footprint();
        self.deadlines.extend(item.deadline().map(|deadline| (deadline, hash, item.is_pinned())));
        let fields = item.first_field_deadlines().into_iter().flatten();
        self.fields.extend(fields.map(|deadline| (deadline, hash, false)));
    }

    pub fn merge(&mut self, other: Self) {
        self.keys += other.keys;
        self.long += other.long;
        self.digest = self.digest.wrapping_add(other.digest);
        self.bytes += other.bytes;
        self.deadlines.extend(other.deadlines);
        self.fields.extend(other.fields);
    }
}

/// Why a snapshot was rejected. The state is as it was before the restore began.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot has another format version.
    #[error("snapshot version {0}, this node reads {SNAPSHOT_VERSION}: upgrade the older")]
    Version(u16),
    /// The bytes are inconsistent, for this reason.
    #[error("malformed snapshot: {0}")]
    Malformed(&'static str),
    /// It comes from a replica with another hash seed or another number of shards.
    #[error("snapshot of a cluster with another hash seed")]
    Foreign,
    /// Only one of its source and this replica has a backing Redis.
    #[error(
        "the data is from another backend: set backend.kind to redis if it was written with redis, \
         and to memory, ordered or disk if it was not"
    )]
    OtherKind,
    /// It ends before its last chunk.
    #[error("snapshot ends before its last chunk")]
    Incomplete,
    /// The items are not those that were saved.
    #[error("snapshot does not have the digest that it claims")]
    Digest,
    /// The engine could not store the items, for this reason.
    #[error("the engine cannot take the snapshot: {0}. Make room, and start again")]
    Engine(String),
}

impl From<std::io::Error> for RestoreError {
    fn from(error: std::io::Error) -> Self {
        Self::Engine(error.to_string())
    }
}

/// Version of the snapshot encoding, the layout of items included.
pub const SNAPSHOT_VERSION: u16 = 1;
