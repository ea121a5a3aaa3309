//! Tables in an [`Engine`], with what has changed since it was last written to in memory.
//!
//! A batch writes nothing to the engine: the log has it. From time to time all changes are *frozen*
//! between two batches, and written back in one write together with their slot,
//! while further ones gather. So the engine always holds the state of one slot, as a snapshot does.
//!
//! Each database has a *space* of keys in the engine, and gets a new one when it is emptied:
//!
//! ```text
//! key:   | space (62 bits) | kind (2) | number (64) |
//! items      by hash    the items with that hash; of a large value only the roots of its trees
//! nodes      by id      a node of such a tree
//! deadlines  by hash    when those items expire: the index of that is loaded at the start
//! stubs      by hash    a lone item without its long value: enough to overwrite it
//! ```
//!
//! An emptied database, like a restore that failed, leaves a range of keys that no state refers to.
//! A *sweep* deletes such ranges at the start, after each write-back, and when their last user is
//! gone.

mod cache;
mod gap;
mod node_cache;
mod record;
mod write_back;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use smallvec::SmallVec;

use self::cache::Recent;
pub use self::cache::Wanted;
use self::gap::Gap;
use self::node_cache::NodeCache;
pub use self::write_back::{Frozen, NodeWriter, Pressure, Written};
use self::write_back::{ROOT, Root};
use super::engine::{Change, Edition, Engine};
use super::{Holder, Page, Storage, Table, Test};
use crate::base::placement::{Hasher, Key};
use crate::value::item::{Item, Stub};
use crate::value::tree::{Part, Source};

/// Where a backend on disk keeps its data, and how much of it in memory.
#[derive(Clone, Debug)]
pub struct DiskOptions {
    /// What holds the data.
    pub engine: Arc<dyn Engine>,
    /// Bytes of changes at which they are to be written back. Half as much again may gather while
    /// that lasts: up to three times so many are in memory. Half as many hold the records that were
    /// last read, and another half what searches in trees have read.
    pub changed_bytes: u64,
}

impl DiskOptions {
    /// Whether the engine holds a state. If not, nothing in it is ever read.
    #[must_use]
    pub fn holds_state(&self) -> bool {
        self.engine.edition().get(ROOT).is_some()
    }
}

/// What all tables of one engine share.
#[derive(Debug)]
pub struct Disk {
    options: DiskOptions,
    /// Held while the engine is written to.
    writing: Mutex<()>,
    /// Those that a table may still use.
    spaces: Mutex<Vec<Weak<Space>>>,
    /// Something may have become unused since the last sweep began.
    is_sweep_due: Arc<AtomicBool>,
    next_space: AtomicU64,
    /// The upper half of the ids that the next writer of nodes gives.
    next_series: AtomicU64,
    /// Bytes that were read to be changed, since the last freezing.
    read_bytes: Arc<AtomicU64>,
    recent: Recent,
    node_cache: Arc<NodeCache>,
    gap: Gap,
    own: Weak<Self>,
}

/// The keys of the engine that belong to one database.
#[derive(Debug)]
pub struct Space {
    number: u64,
    /// If not, nobody has to ask the engine.
    is_written: AtomicBool,
    /// That of its [`Disk`].
    is_sweep_due: Arc<AtomicBool>,
    /// That of its [`Disk`].
    node_cache: Arc<NodeCache>,
}

impl Drop for Space {
    fn drop(&mut self) {
        self.is_sweep_due.store(true, Ordering::Release);
    }
}

/// What a key of the engine stands for.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Items,
    Nodes,
    Deadlines,
    Stubs,
}

impl Space {
    fn is_written(&self) -> bool {
        self.is_written.load(Ordering::Acquire)
    }

    const fn key(&self, kind: Kind, number: u64) -> u128 {
        first_key(self.number) | (kind as u128) << u64::BITS | number as u128
    }
}

const fn first_key(space: u64) -> u128 {
    (space as u128) << SPACE_SHIFT
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half is meant")]
const fn number_of(key: u128) -> u64 {
    key as u64
}

impl Disk {
    pub fn new(options: DiskOptions) -> Arc<Self> {
        let edition = options.engine.edition();
        // Space 0 has the root. Others may be left of a restore that never ended.
        let next_space = spaces_of(&*edition).last().map_or(1, |last| last + 1);
        let root = Root::read(&*edition);
        let next_space =
            root.iter().flat_map(|it| it.spaces()).fold(next_space, |a, b| a.max(b + 1));
        Arc::new_cyclic(|own| Self {
            recent: Recent::new(options.changed_bytes / 2),
            node_cache: Arc::new(NodeCache::new(options.changed_bytes / 2)),
            gap: Gap::default(),
            options,
            writing: Mutex::new(()),
            spaces: Mutex::default(),
            // The last process may have ended in the middle of a sweep or a restore.
            is_sweep_due: Arc::new(AtomicBool::new(true)),
            next_space: AtomicU64::new(next_space),
            next_series: AtomicU64::new(root.map_or(1, |root| root.next_series)),
            read_bytes: Arc::default(),
            own: own.clone(),
        })
    }

    /// A view of what the engine holds now, without a cache.
    pub fn read_only(&self) -> Arc<Self> {
        Self::new(DiskOptions { engine: Arc::new(ReadOnly(self.edition())), changed_bytes: 0 })
    }

    pub const fn changed_bytes(&self) -> u64 {
        self.options.changed_bytes
    }

    pub fn new_space(&self) -> Arc<Space> {
        let mut spaces = self.spaces.lock();
        let number = self.next_space.fetch_add(1, Ordering::Relaxed);
        self.register(&mut spaces, number, false)
    }

    fn register(&self, spaces: &mut Vec<Weak<Space>>, number: u64, is_written: bool) -> Arc<Space> {
        let space = Arc::new(Space {
            number,
            is_written: AtomicBool::new(is_written),
            is_sweep_due: Arc::clone(&self.is_sweep_due),
            node_cache: Arc::clone(&self.node_cache),
        });
        if spaces.len().is_power_of_two() {
            spaces.retain(|space| space.strong_count() > 0);
        }
        spaces.push(Arc::downgrade(&space));
        space
    }

    fn tables(&self, space: &Arc<Space>, shards: usize) -> Vec<Holder> {
        let disk = self.own.upgrade().expect("it is in use");
        let empty = DiskTable {
            disk,
            space: Arc::clone(space),
            changed: Layer::new(),
            frozen: None,
            pinned: None,
        };
        (0..shards).map(|_| Holder::Disk(Box::new(empty.clone()))).collect()
    }

    pub fn edition(&self) -> Arc<dyn Edition> {
        self.options.engine.edition()
    }

    fn write(&self, mut changes: impl Iterator<Item = Change>) -> std::io::Result<()> {
        let _alone = self.writing.lock();
        self.options.engine.write(&mut changes)
    }
}

/// An engine that consists of one edition.
#[derive(Debug)]
struct ReadOnly(Arc<dyn Edition>);

impl Engine for ReadOnly {
    fn edition(&self) -> Arc<dyn Edition> {
        Arc::clone(&self.0)
    }

    fn write(&self, _: &mut dyn Iterator<Item = Change>) -> std::io::Result<()> {
        Err(std::io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

/// The spaces in which an engine has anything, ascending.
fn spaces_of(edition: &dyn Edition) -> impl Iterator<Item = u64> {
    let behind = |space: u64| {
        let key = edition.keys(first_key(space + 1)..u128::MAX, 1).pop()?;
        Some(number_of(key >> SPACE_SHIFT))
    };
    std::iter::successors(behind(0), move |space| behind(*space))
}

impl Storage for Disk {
    fn name(&self) -> &'static str {
        "disk"
    }

    fn database(&self, _table: usize, shards: usize) -> Vec<Holder> {
        self.tables(&self.new_space(), shards)
    }

    fn disk(&self) -> Option<Arc<Self>> {
        self.own.upgrade()
    }
}

/// The keys of one database in one shard.
#[derive(Clone, Debug)]
pub struct DiskTable {
    disk: Arc<Disk>,
    space: Arc<Space>,
    changed: Layer,
    /// Older changes, which are being written back.
    frozen: Option<Arc<Layer>>,
    /// What a copy reads, however long it lasts.
    pinned: Option<Arc<dyn Edition>>,
}

/// Buckets by their hash. They hide those of the engine, also if they are empty.
type Layer = BTreeMap<u64, Bucket>;

/// The items that have one hash, in the order of their keys: as a rule one.
#[derive(Clone, Debug, Default)]
struct Bucket {
    items: SmallVec<[Item; 1]>,
    /// What the engine has beside the items that these replace.
    had_nodes: bool,
    had_deadlines: bool,
    had_stub: bool,
}

impl Bucket {
    /// One that is about to be changed.
    fn replacing(items: SmallVec<[Item; 1]>) -> Self {
        let had_nodes = items.iter().any(|item| matches!(item, Item::Large(_)));
        let had_deadlines = items.iter().any(record::expires);
        Self { had_nodes, had_deadlines, had_stub: record::has_stub(&items), items }
    }
}

impl DiskTable {
    /// A copy that stays as it is.
    pub fn pinned(&self) -> Self {
        Self { pinned: Some(self.edition()), ..self.clone() }
    }

    fn edition(&self) -> Arc<dyn Edition> {
        self.pinned.clone().unwrap_or_else(|| self.disk.edition())
    }

    fn in_memory(&self, hash: u64) -> Option<&Bucket> {
        self.changed.get(&hash).or_else(|| self.frozen.as_ref()?.get(&hash))
    }

    /// The items of a hash that the engine has. If they `stay` in memory, so does what is read of
    /// their trees.
    fn load(&self, hash: u64, stay: bool) -> SmallVec<[Item; 1]> {
        if !self.space.is_written() {
            return SmallVec::new();
        }
        let edition = self.edition();
        let bytes = self.disk.recent.read(&edition, self.space.key(Kind::Items, hash));
        let meter = stay.then(|| Arc::clone(&self.disk.read_bytes));
        record::decode(&bytes, || Nodes::source(&self.space, Arc::clone(&edition), meter.clone()))
    }

    fn items(&self, hash: u64) -> impl Iterator<Item = Cow<'_, Item>> {
        let held = self.in_memory(hash).map(|bucket| &bucket.items[..]);
        let loaded = held.is_none().then(|| self.load(hash, false));
        held.into_iter()
            .flatten()
            .map(Cow::Borrowed)
            .chain(loaded.into_iter().flatten().map(Cow::Owned))
    }

    /// The items of a hash, to be changed; nothing if there are none, unless some `will_be`.
    fn items_mut(&mut self, hash: u64, will_be: bool) -> Option<&mut SmallVec<[Item; 1]>> {
        if !self.changed.contains_key(&hash) {
            let frozen = self.in_memory(hash).map(|bucket| bucket.items.clone());
            let items = frozen.unwrap_or_else(|| self.load(hash, true));
            if items.is_empty() && !will_be {
                return None;
            }
            let bytes: u64 = items.iter().map(|item| item.head().len() as u64).sum();
            self.disk.read_bytes.fetch_add(bytes + BUCKET_BYTES, Ordering::Relaxed);
            self.changed.insert(hash, Bucket::replacing(items));
        }
        self.changed.get_mut(&hash).map(|bucket| &mut bucket.items)
    }
}

impl Table for DiskTable {
    fn is_empty(&self) -> bool {
        !self.space.is_written() && self.changed.is_empty() && self.frozen.is_none()
    }

    fn find(&self, _: Hasher, key: Key<'_>) -> Option<Cow<'_, Item>> {
        self.items(key.hash).find(|item| item.key() == key.bytes)
    }

    fn find_mut(&mut self, _: Hasher, key: Key<'_>) -> Option<&mut Item> {
        // As a rule it is put next if it is not there, and need not be looked for again.
        self.items_mut(key.hash, true)?.iter_mut().find(|item| item.key() == key.bytes)
    }

    fn stub(&mut self, key: Key<'_>) -> Option<Stub> {
        if !self.space.is_written() || self.in_memory(key.hash).is_some() {
            return None;
        }
        let (edition, recent) = (self.edition(), &self.disk.recent);
        if recent.has(&edition, self.space.key(Kind::Items, key.hash)) {
            return None;
        }
        let record = recent.read(&edition, self.space.key(Kind::Stubs, key.hash));
        let stub = record::decode_stub(&record).filter(|stub| stub.item.key() == key.bytes)?;
        self.disk.read_bytes.fetch_add(BUCKET_BYTES, Ordering::Relaxed);
        let bucket = Bucket::replacing([stub.item.clone()].into());
        self.changed.insert(key.hash, Bucket { had_stub: true, ..bucket });
        Some(stub)
    }

    fn find_hash(&self, _: Hasher, hash: u64, is_it: Test<'_>) -> Option<Cow<'_, Item>> {
        self.items(hash).find(|item| is_it(item))
    }

    fn put(&mut self, _: Hasher, hash: u64, item: Item) -> Option<Item> {
        let items = self.items_mut(hash, true)?;
        match items.binary_search_by(|other| other.key().cmp(item.key())) {
            Ok(place) => return Some(std::mem::replace(&mut items[place], item)),
            Err(place) => items.insert(place, item),
        }
        None
    }

    fn remove(&mut self, _: Hasher, key: Key<'_>) -> Option<Item> {
        let items = self.items_mut(key.hash, false)?;
        let place = items.iter().position(|item| item.key() == key.bytes)?;
        Some(items.remove(place))
    }

    fn page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        let from = from.max(*hasher.hashes(shard).start());
        let layers = [&self.changed].into_iter().chain(self.frozen.as_deref());
        let held = layers.flat_map(|layer| layer.range(from..).take(PAGE + 1));
        let mut hashes: Vec<u64> = held.map(|(hash, _)| *hash).collect();
        if self.space.is_written() {
            let edition = self.edition();
            hashes.extend(self.disk.gap.hashes(&edition, &self.space, hasher, from, PAGE + 1));
        }
        hashes.sort_unstable();
        hashes.dedup();
        let with_hash = |&hash: &u64| self.items(hash).map(move |item| (hash, item));
        let items = hashes.iter().take(PAGE).flat_map(with_hash).collect();
        Page { items, next: hashes.get(PAGE).copied() }
    }
}

/// The nodes of the trees in a space.
#[derive(Debug)]
struct Nodes {
    space: Arc<Space>,
    edition: Arc<dyn Edition>,
    /// Counts what is read.
    meter: Option<Arc<AtomicU64>>,
}

impl Nodes {
    fn source(
        space: &Arc<Space>,
        edition: Arc<dyn Edition>,
        meter: Option<Arc<AtomicU64>>,
    ) -> Arc<dyn Source> {
        Arc::new(Self { space: Arc::clone(space), edition, meter })
    }
}

impl Source for Nodes {
    fn read(&self, id: u64) -> Vec<u8> {
        self.edition.get(self.space.key(Kind::Nodes, id)).expect(record::KEPT)
    }

    fn cached(&self, id: u64, part: Part) -> Option<Arc<[u8]>> {
        self.space.node_cache.of(part).get(&self.space.key(Kind::Nodes, id))
    }

    fn cache(&self, id: u64, part: Part, bytes: &[u8]) {
        self.space.node_cache.of(part).insert(self.space.key(Kind::Nodes, id), bytes.into());
    }

    fn note_held(&self, bytes: usize) {
        self.meter.iter().for_each(|meter| _ = meter.fetch_add(bytes as u64, Ordering::Relaxed));
    }
}

/// Bits of a key below its space.
const SPACE_SHIFT: u32 = u64::BITS + 2;

/// Hashes of one page: each may cost a read of the disk.
const PAGE: usize = 16;

/// What a bucket takes in memory beside its items.
const BUCKET_BYTES: u64 = 96;
