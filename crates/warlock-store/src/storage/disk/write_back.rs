//! Brings an engine from the state of one slot to that of a later one, and reads that at the start.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::{Bucket, Disk, DiskTable, Kind, Layer, Nodes, Space, first_key, number_of, record};
use crate::apply::applier::Applier;
use crate::base::limits::TABLES;
use crate::keyspace::shared::Shared;
use crate::snapshot::restore::{RestoreError, Restored, Sum};
use crate::snapshot::write::{Header, SNAPSHOT_VERSION};
use crate::storage::engine::{Change, Edition};
use crate::storage::{Holder, Shard};
use crate::value::item::Item;
use crate::value::tree::{Saved, Saving, Source};

/// How urgent it is to [write back](Applier::write_back).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Few changes are in memory, or the back end has no engine.
    Low,
    /// It is time.
    High,
    /// No batch is to be applied before the write-back under way is complete.
    Full,
}

/// The changes up to one slot on their way into the engine. Independent of the applier; may be
/// written on another thread.
#[derive(Clone, Debug)]
pub struct WriteBack(Arc<Job>);

#[derive(Debug)]
struct Job {
    shared: Arc<Shared>,
    disk: Arc<Disk>,
    /// Until they are written.
    changes: Mutex<Option<(Frozen, Vec<u8>)>>,
    is_written: AtomicBool,
}

/// What an engine says of the state that it holds.
#[derive(Debug, SchemaRead, SchemaWrite)]
pub(super) struct Root {
    header: Header,
    /// Of each table its space, and how many keys, long ones, digests and bytes it has in all.
    tables: Vec<(u64, [u64; 4])>,
    pub(super) next_series: u64,
    label: Vec<u8>,
}

const ROOT: u128 = 0;

impl Root {
    pub(super) fn read(edition: &dyn Edition) -> Option<Self> {
        Self::decode(&edition.get(ROOT)?).ok()
    }

    fn decode(bytes: &[u8]) -> Result<Self, RestoreError> {
        let malformed = RestoreError::Malformed("the root of the engine");
        match bytes.split_first_chunk().map(|(it, rest)| (u16::from_le_bytes(*it), rest)) {
            Some((SNAPSHOT_VERSION, rest)) => {
                wincode::deserialize_exact(rest).map_err(|_| malformed)
            }
            Some((version, _)) => Err(RestoreError::Version(version)),
            None => Err(malformed),
        }
    }

    pub(super) fn spaces(&self) -> impl Iterator<Item = u64> {
        self.tables.iter().map(|(space, _)| *space)
    }
}

impl Applier {
    /// How urgent it is to write back.
    #[must_use]
    pub fn pressure(&self) -> Pressure {
        let Some(disk) = self.shared.storage.disk() else { return Pressure::Low };
        let changed = self.state.grown_bytes + disk.read_bytes.load(Ordering::Relaxed);
        match 2 * changed / disk.changed_bytes().max(1) {
            0 | 1 => Pressure::Low,
            2 => Pressure::High,
            _ => Pressure::Full,
        }
    }

    /// The write-back that is not complete, if there is one.
    #[must_use]
    pub fn writing_back(&self) -> Option<&WriteBack> {
        self.state.write_back.as_ref().filter(|job| !job.0.is_written.load(Ordering::Acquire))
    }

    /// Freezes all changes, to be written to the engine with a `label` of the caller's. It waits
    /// for readers that hold locks.
    ///
    /// # Panics
    /// If the back end has no engine, inside a batch, or while another one is not complete.
    #[must_use]
    pub fn write_back(&mut self, label: Vec<u8>) -> WriteBack {
        assert!(self.writing_back().is_none(), "one write-back at a time");
        let disk = self.shared.storage.disk().expect("the back end has an engine");
        let (header, mut frozen) = (self.header(), Frozen::new(&disk));
        (0..self.shared.shards()).for_each(|shard| frozen.freeze(&mut self.shared.write(shard)));
        self.state.grown_bytes = 0;
        disk.read_bytes.store(0, Ordering::Relaxed);
        let spaces: Vec<u64> =
            disk_tables(&mut self.shared.write(0)).map(|it| it.space.number).collect();
        let totals = self.state.stats.databases.iter().map(|db_stats| db_stats.totals());
        let tables = spaces.iter().copied().zip(totals).collect();
        let root =
            wincode::serialize(&Root { header, tables, next_series: frozen.series + 1, label });
        let root = [&SNAPSHOT_VERSION.to_le_bytes()[..], &root.expect("it is small")].concat();
        let (shared, changes) = (Arc::clone(&self.shared), Mutex::new(Some((frozen, root))));
        let job = Job { shared, disk, changes, is_written: AtomicBool::new(false) };
        self.state.write_back.insert(WriteBack(Arc::new(job))).clone()
    }

    /// The label of the state that the engine holds, if it holds one.
    ///
    /// # Errors
    /// This program cannot read that state.
    pub fn engine_label(&self) -> Result<Option<Vec<u8>>, RestoreError> {
        Ok(self.root()?.map(|(_, root)| root.label))
    }

    /// That state, to be [installed](Self::install) before anything is applied. It reads no item.
    ///
    /// # Errors
    /// There is none, it contradicts itself, or the engine cannot be written.
    pub fn engine_state(&self) -> Result<Restored, RestoreError> {
        let (disk, root) = self.root()?.ok_or(RestoreError::Incomplete)?;
        if root.header.shard_bits != self.shared.hasher().shard_bits || root.tables.len() != TABLES
        {
            return Err(RestoreError::Foreign);
        }
        let (mut sums, mut databases): ([Sum; TABLES], _) = (Default::default(), Vec::new());
        for (sum, (number, totals)) in sums.iter_mut().zip(root.tables) {
            let space = Disk::register(&mut disk.spaces.lock(), number, totals[0] > 0);
            [sum.keys, sum.long, sum.digest, sum.bytes] = totals;
            load_deadlines(&*disk.edition(), &space, sum);
            // Of a write-back that never ended.
            let first = space.key(Kind::Nodes, root.next_series << u32::BITS);
            while disk.remove(std::iter::once(first..space.key(Kind::Deadlines, 0)))? {}
            databases.push(disk.tables(&space, self.shared.shards()));
        }
        Restored::of(&root.header, Shard::all_of(databases), sums)
    }

    /// Has the engine hold no state any more, durably. To be called before anything is applied.
    ///
    /// # Errors
    /// What the engine reports.
    pub fn forget_engine_state(&self) -> io::Result<()> {
        self.shared.storage.disk().map_or(Ok(()), |disk| disk.write([(ROOT, None)].into_iter()))
    }

    fn root(&self) -> Result<Option<(Arc<Disk>, Root)>, RestoreError> {
        let Some(disk) = self.shared.storage.disk() else { return Ok(None) };
        let root = disk.edition().get(ROOT).map(|bytes| Root::decode(&bytes)).transpose()?;
        Ok(root.map(|root| (disk, root)))
    }
}

fn load_deadlines(edition: &dyn Edition, space: &Space, sum: &mut Sum) {
    let (mut from, end) = (space.key(Kind::Deadlines, 0), space.key(Kind::Stubs, 0));
    while let keys @ [.., last] = &edition.keys(from..end, SWEPT)[..] {
        for key in keys {
            let record = edition.get(*key).expect(record::KEPT);
            for (deadline, is_field, is_pinned) in record::decode_deadlines(&record) {
                let index = if is_field { &mut sum.fields } else { &mut sum.deadlines };
                index.push((deadline, number_of(*key), is_pinned));
            }
        }
        from = last + 1;
    }
}

impl WriteBack {
    /// Has the engine hold the state, unless it does; waits if another thread is at that.
    ///
    /// # Errors
    /// What the engine reports. Nothing is lost, and it may be tried again.
    pub fn write(&self) -> io::Result<()> {
        let Job { shared, changes, is_written, .. } = &*self.0;
        let mut changes = changes.lock();
        let Some((frozen, root)) = &*changes else { return Ok(()) };
        let written = frozen.write(Some(root))?;
        (0..shared.shards()).for_each(|shard| written.thaw(&mut shared.write(shard)));
        is_written.store(true, Ordering::Release);
        *changes = None;
        Ok(())
    }

    /// Removes some of what belongs to no state any more, once this one is written:
    /// databases that were emptied or replaced. Says whether there was any.
    ///
    /// # Errors
    /// What the engine reports.
    pub fn sweep(&self) -> io::Result<bool> {
        let Job { disk, is_written, .. } = &*self.0;
        assert!(is_written.load(Ordering::Acquire), "the state before may need what goes");
        // In this order: who writes a later state holds its spaces until that is on record.
        let found: Vec<u64> = super::spaces_of(&*disk.edition()).collect();
        let used: Vec<_> = disk.spaces.lock().iter().filter_map(Weak::upgrade).collect();
        let root = Root::read(&*disk.edition());
        let used = used.iter().map(|space| space.number).filter(|_| !mutant!(SpaceOfRestoreSwept));
        let kept: BTreeSet<u64> = root.iter().flat_map(Root::spaces).chain(used).collect();
        let dead = found.into_iter().filter(|space| !kept.contains(space));
        disk.remove(dead.map(|space| first_key(space)..first_key(space + 1)))
    }
}

impl Disk {
    /// Removes some keys of ascending ranges; says whether there were any.
    fn remove(&self, ranges: impl Iterator<Item = Range<u128>>) -> io::Result<bool> {
        let edition = self.edition();
        let keys: Vec<_> =
            ranges.flat_map(|range| edition.keys(range, SWEPT)).take(SWEPT).collect();
        if keys.is_empty() {
            return Ok(false);
        }
        self.write(keys.into_iter().map(|key| (key, None))).map(|()| true)
    }
}

/// Changes that no table adds to any more.
#[derive(Debug)]
pub(crate) struct Frozen {
    disk: Arc<Disk>,
    /// By the number of their space; those of one in the order of their hashes.
    layers: BTreeMap<u64, (Arc<Space>, Vec<Arc<Layer>>)>,
    /// A second try gives nodes the same ids, and so leaves nothing of the first.
    series: u64,
}

/// The nodes that were written, by space and hash of their items.
pub(crate) struct Written<'a> {
    frozen: &'a Frozen,
    saved: BTreeMap<(u64, u64), Saved>,
}

/// The value of a key, before it takes memory of its own.
enum Record<'a> {
    Encoded(Option<Vec<u8>>),
    Small(&'a [Item]),
}

impl Frozen {
    pub(crate) fn new(disk: &Arc<Disk>) -> Self {
        let series = disk.next_series.fetch_add(1, Ordering::Relaxed);
        Self { disk: Arc::clone(disk), layers: BTreeMap::new(), series }
    }

    /// Takes the changes of the next shard.
    pub(crate) fn freeze(&mut self, shard: &mut Shard) {
        for table in disk_tables(shard) {
            assert!(table.frozen.is_none(), "the last changes are written");
            let space = self.layers.entry(table.space.number);
            let (_, layers) = space.or_insert_with(|| (Arc::clone(&table.space), Vec::new()));
            if !table.changed.is_empty() {
                let layer = Arc::new(std::mem::take(&mut table.changed));
                layers.push(Arc::clone(table.frozen.insert(layer)));
            }
        }
    }

    /// Writes them, with a root if they complete a state.
    pub(crate) fn write(&self, root: Option<&[u8]>) -> io::Result<Written<'_>> {
        let mut nodes = NodeWriter::in_series(&self.disk, self.series);
        let (mut records, mut saved) = (Vec::new(), BTreeMap::new());
        records.extend(root.map(|root| (ROOT, Record::Encoded(Some(root.to_vec())))));
        for (space, layers) in self.layers.values() {
            for (&hash, bucket) in layers.iter().flat_map(|layer| layer.iter()) {
                let Bucket { items, had_nodes, had_deadlines, had_stub } = bucket;
                let key = space.key(Kind::Items, hash);
                if *had_nodes || items.iter().any(|item| matches!(item, Item::Large(_))) {
                    let trees = nodes.save(space, (key, items), &mut records)?;
                    saved.insert((space.number, hash), trees);
                } else {
                    records.push((key, Record::Small(items)));
                }
                let deadlines = record::encode_deadlines(items);
                if (*had_deadlines && !mutant!(OldDeadlineStays)) || deadlines.is_some() {
                    records.push((space.key(Kind::Deadlines, hash), Record::Encoded(deadlines)));
                }
                let stub = record::encode_stub(items);
                if (*had_stub && !mutant!(OldStubStays)) || stub.is_some() {
                    records.push((space.key(Kind::Stubs, hash), Record::Encoded(stub)));
                }
                space.is_written.store(true, Ordering::Release);
            }
        }
        records.extend(nodes.pending.drain(..).map(|(key, node)| (key, Record::Encoded(node))));
        records.sort_unstable_by_key(|(key, _)| *key);
        self.disk.write(records.into_iter().map(|(key, record)| (key, record.encode())))?;
        Ok(Written { frozen: self, saved })
    }
}

impl Record<'_> {
    fn encode(self) -> Option<Vec<u8>> {
        match self {
            Self::Encoded(bytes) => bytes,
            Self::Small(items) => {
                let mut bytes = Vec::new();
                items.iter().for_each(|item| record::append(item.head(), false, &mut bytes));
                Some(bytes).filter(|bytes| !bytes.is_empty())
            }
        }
    }
}

impl Written<'_> {
    /// Has the tables of a shard forget what the engine has now. A large value that has changed
    /// again keeps only the nodes that have.
    pub(crate) fn thaw(&self, shard: &mut Shard) {
        let Frozen { disk, layers, .. } = self.frozen;
        for table in disk_tables(shard).filter(|table| layers.contains_key(&table.space.number)) {
            if table.frozen.take().is_none() {
                continue;
            }
            for (hash, bucket) in &mut table.changed {
                let Some(saved) = self.saved.get(&(table.space.number, *hash)) else { continue };
                let meter = Some(Arc::clone(&disk.read_bytes));
                let source = Nodes::source(&table.space, disk.edition(), meter);
                for item in &mut bucket.items {
                    let Item::Large(large) = item else { continue };
                    large.trees.iter_mut().for_each(|tree| tree.forget(saved, &source));
                }
            }
        }
    }
}

/// Brings nodes of trees into the engine. Nothing refers to them yet, so they need not wait for the
/// rest of a write, and a value need not fit into memory.
#[derive(Debug)]
pub(crate) struct NodeWriter {
    disk: Arc<Disk>,
    next_id: u64,
    pending: Vec<Change>,
    pending_bytes: u64,
}

impl NodeWriter {
    pub(crate) fn new(disk: &Arc<Disk>) -> Self {
        Self::in_series(disk, disk.next_series.fetch_add(1, Ordering::Relaxed))
    }

    fn in_series(disk: &Arc<Disk>, series: u64) -> Self {
        let next_id = series << u32::BITS;
        Self { disk: Arc::clone(disk), next_id, pending: Vec::new(), pending_bytes: 0 }
    }

    /// Gives a node an id, under which it will be in a space.
    pub(crate) fn put(&mut self, space: &Space, node: Vec<u8>) -> io::Result<u64> {
        if self.pending_bytes > self.disk.changed_bytes() / 2 {
            self.flush()?;
        }
        self.next_id += 1;
        self.pending_bytes += node.len() as u64;
        self.pending.push((space.key(Kind::Nodes, self.next_id), Some(node)));
        Ok(self.next_id)
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.pending_bytes = 0;
        self.disk.write(self.pending.drain(..))
    }

    /// Where the nodes of a space are that nothing ever removes, once they are flushed.
    pub(crate) fn source(&self, space: &Arc<Space>) -> Arc<dyn Source> {
        Nodes::source(space, Arc::new(Newest(Arc::clone(&self.disk))), None)
    }

    /// Adds the record of a bucket with large values, or that had some, and takes the nodes away
    /// that only the old ones had.
    fn save(
        &mut self,
        space: &Arc<Space>,
        (key, items): (u128, &[Item]),
        records: &mut Vec<(u128, Record<'_>)>,
    ) -> io::Result<Saved> {
        let edition = self.disk.edition();
        let source = || Nodes::source(space, Arc::clone(&edition), None);
        let old = record::decode(&edition.get(key).unwrap_or_default(), source);
        let mut saving =
            Saving::new(old.iter().flat_map(Item::trees), items.iter().flat_map(Item::trees));
        let gone = saving.gone().iter().map(|id| space.key(Kind::Nodes, *id));
        records.extend(gone.map(|key| (key, Record::Encoded(None))));
        let mut bytes = Vec::new();
        for item in items {
            let Item::Large(large) = item else {
                record::append(item.head(), false, &mut bytes);
                continue;
            };
            let mut roots = Vec::new();
            for tree in &large.trees {
                saving.save(tree, &mut roots, &mut |node| self.put(space, node))?;
            }
            record::append(&large.with_value(&roots), true, &mut bytes);
        }
        records.push((key, Record::Encoded(Some(bytes).filter(|bytes| !bytes.is_empty()))));
        Ok(saving.finish())
    }
}

/// Whatever the engine holds when it is asked.
#[derive(Debug)]
struct Newest(Arc<Disk>);

impl Edition for Newest {
    fn get(&self, key: u128) -> Option<Vec<u8>> {
        self.0.edition().get(key)
    }

    fn keys(&self, range: Range<u128>, most: usize) -> Vec<u128> {
        self.0.edition().keys(range, most)
    }
}

fn disk_tables(shard: &mut Shard) -> impl Iterator<Item = &mut DiskTable> {
    shard.tables.iter_mut().filter_map(|table| match table {
        Holder::Disk(table) => Some(&mut **table),
        Holder::Memory(_) | Holder::Other(_) => None,
    })
}

/// Keys that are listed, or removed, at a time.
const SWEPT: usize = 128 * 1024;
