//! Writes frozen changes to an engine, and reads the stored state at the start.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::{Bucket, Disk, DiskTable, Kind, Layer, Nodes, Space, first_key, number_of, record};
use crate::base::limits::TABLES;
use crate::storage::engine::{Change, Edition};
use crate::storage::saved::{Header, RestoreError, SNAPSHOT_VERSION, Sum};
use crate::storage::{Holder, Shard};
use crate::value::item::Item;
use crate::value::tree::{Saved, Saving, Source};

/// How urgent it is to write back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Few changes are in memory, or the backend has no engine.
    Low,
    /// It is time.
    High,
    /// No batch is to be applied before the write-back under way is complete.
    Full,
}

/// The record that describes the state in an engine.
#[derive(Debug, SchemaRead, SchemaWrite)]
pub(super) struct Root {
    header: Header,
    /// Of each table its space, and how many keys, long ones, digests and bytes it has in all.
    tables: Vec<(u64, [u64; 4])>,
    pub(super) next_series: u64,
    label: Vec<u8>,
}

type Opened = (Header, Vec<Shard>, [Sum; TABLES]);

pub(super) const ROOT: u128 = 0;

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

impl Disk {
    /// How urgent a write-back is, given by how many bytes values have grown since the last one.
    pub fn pressure(&self, grown_bytes: u64) -> Pressure {
        let changed = grown_bytes + self.read_bytes.load(Ordering::Relaxed);
        match 2 * changed / self.changed_bytes().max(1) {
            0 | 1 if changed > 0 && self.options.engine.awaits_release() => Pressure::High,
            0 | 1 => Pressure::Low,
            2 => Pressure::High,
            _ => Pressure::Full,
        }
    }

    /// The label of the stored state, if there is one.
    pub fn label(&self) -> Result<Option<Vec<u8>>, RestoreError> {
        Ok(self.root()?.map(|root| root.label))
    }

    /// Opens the stored state. It reads no item.
    pub fn open(&self, shard_bits: u32) -> Result<Opened, RestoreError> {
        self.open_with(shard_bits, |space, sum, next_series| {
            load_deadlines(&*self.edition(), space, sum);
            // Nodes left by a write-back that never finished.
            let first = space.key(Kind::Nodes, next_series << u32::BITS);
            while self.remove(std::iter::once(first..space.key(Kind::Deadlines, 0)))? {}
            Ok(())
        })
    }

    /// The same without the index of deadlines, and without a write.
    pub fn open_for_reading(&self, shard_bits: u32) -> Result<Opened, RestoreError> {
        self.open_with(shard_bits, |_, _, _| Ok(()))
    }

    fn open_with(
        &self,
        shard_bits: u32,
        prepare: impl Fn(&Space, &mut Sum, u64) -> io::Result<()>,
    ) -> Result<Opened, RestoreError> {
        let root = self.root()?.ok_or(RestoreError::Incomplete)?;
        if root.header.shard_bits != shard_bits || root.tables.len() != TABLES {
            return Err(RestoreError::Foreign);
        }
        let (mut sums, mut databases): ([Sum; TABLES], _) = (Default::default(), Vec::new());
        for (sum, (number, totals)) in sums.iter_mut().zip(root.tables) {
            let space = self.register(&mut self.spaces.lock(), number, totals[0] > 0);
            [sum.keys, sum.long, sum.digest, sum.bytes] = totals;
            prepare(&space, sum, root.next_series)?;
            databases.push(self.tables(&space, 1 << shard_bits));
        }
        Ok((root.header, Shard::all_of(databases), sums))
    }

    /// Durably removes the root, so that the engine holds no state.
    pub fn forget(&self) -> io::Result<()> {
        self.write([(ROOT, None)].into_iter())
    }

    /// Whether something may have become unused since the last call.
    pub fn take_sweep_due(&self) -> bool {
        self.is_sweep_due.swap(false, Ordering::AcqRel)
    }

    /// Removes some keys of spaces that are no longer used. Returns whether there were any.
    pub fn sweep(&self) -> io::Result<bool> {
        // In this order: who writes a later state holds its spaces until that is on record.
        let found: Vec<u64> = super::spaces_of(&*self.edition()).collect();
        let used: Vec<_> = self.spaces.lock().iter().filter_map(Weak::upgrade).collect();
        let root = Root::read(&*self.edition());
        let used = used.iter().map(|space| space.number).filter(|_| !mutant!(SpaceOfRestoreSwept));
        let kept: BTreeSet<u64> = root.iter().flat_map(Root::spaces).chain(used).collect();
        let dead = found.into_iter().filter(|space| !kept.contains(space));
        let has_removed = self.remove(dead.map(|space| first_key(space)..first_key(space + 1)))?;
        if let Some(Root { tables, .. }) = root.filter(|_| !has_removed) {
            let bytes = tables.iter().map(|(_, [.., bytes])| bytes).sum();
            self.options.engine.note_live_bytes(bytes);
        }
        Ok(has_removed)
    }

    fn root(&self) -> Result<Option<Root>, RestoreError> {
        self.edition().get(ROOT).map(|bytes| Root::decode(&bytes)).transpose()
    }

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

/// Changes that are being written back. Tables collect newer changes separately.
#[derive(Debug)]
pub struct Frozen {
    disk: Arc<Disk>,
    /// By the number of their space; those of one in the order of their hashes.
    layers: BTreeMap<u64, (Arc<Space>, Vec<Arc<Layer>>)>,
    /// A second try gives nodes the same ids, and so leaves nothing of the first.
    series: u64,
}

/// The nodes that were written, by space and hash of their items.
pub struct Written<'a> {
    frozen: &'a Frozen,
    saved: BTreeMap<(u64, u64), Saved>,
}

/// The value of a key, before it takes memory of its own.
enum Record<'a> {
    Encoded(Option<Vec<u8>>),
    Small(&'a [Item]),
}

impl Frozen {
    pub fn new(disk: &Arc<Disk>) -> Self {
        let series = disk.next_series.fetch_add(1, Ordering::Relaxed);
        Self { disk: Arc::clone(disk), layers: BTreeMap::new(), series }
    }

    /// Takes the changes of the next shard.
    pub fn freeze(&mut self, shard: &mut Shard) {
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

    /// Ends the freezing of a whole state, and encodes its root. Any `shard` tells the spaces.
    pub fn seal(
        &self,
        shard: &mut Shard,
        header: Header,
        totals: impl Iterator<Item = [u64; 4]>,
        label: Vec<u8>,
    ) -> Vec<u8> {
        self.disk.read_bytes.store(0, Ordering::Relaxed);
        let tables = disk_tables(shard).map(|table| table.space.number).zip(totals).collect();
        let root =
            wincode::serialize(&Root { header, tables, next_series: self.series + 1, label });
        [&SNAPSHOT_VERSION.to_le_bytes()[..], &root.expect("it is small")].concat()
    }

    /// Writes them, with a root if they complete a state.
    pub fn write(&self, root: Option<&[u8]>) -> io::Result<Written<'_>> {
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
        if root.is_some() {
            self.disk.is_sweep_due.store(true, Ordering::Release);
        }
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
    pub fn thaw(&self, shard: &mut Shard) {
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
pub struct NodeWriter {
    disk: Arc<Disk>,
    next_id: u64,
    pending: Vec<Change>,
    pending_bytes: u64,
}

impl NodeWriter {
    pub fn new(disk: &Arc<Disk>) -> Self {
        Self::in_series(disk, disk.next_series.fetch_add(1, Ordering::Relaxed))
    }

    fn in_series(disk: &Arc<Disk>, series: u64) -> Self {
        let next_id = series << u32::BITS;
        Self { disk: Arc::clone(disk), next_id, pending: Vec::new(), pending_bytes: 0 }
    }

    /// Gives a node an id, under which it will be in a space.
    pub fn put(&mut self, space: &Space, node: Vec<u8>) -> io::Result<u64> {
        if self.pending_bytes > self.disk.changed_bytes() / 2 {
            self.flush()?;
        }
        self.next_id += 1;
        self.pending_bytes += node.len() as u64;
        self.pending.push((space.key(Kind::Nodes, self.next_id), Some(node)));
        Ok(self.next_id)
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.pending_bytes = 0;
        self.disk.write(self.pending.drain(..))
    }

    /// Where the nodes of a space are that nothing ever removes, once they are flushed.
    pub fn source(&self, space: &Arc<Space>) -> Arc<dyn Source> {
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
