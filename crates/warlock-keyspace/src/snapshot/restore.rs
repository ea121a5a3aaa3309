//! Reads a snapshot, and verifies all of it before any of it takes effect.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use warlock_data::access::ACCESS;
use warlock_data::base::limits::{DATABASES, PARTS, TABLES};
use warlock_data::base::placement::{Hasher, Order};
use warlock_data::log::FIRST_SLOT;
use warlock_data::storage::disk::{Disk, Frozen, NodeWriter, Space};
use warlock_data::storage::memory::Memory;
use warlock_data::storage::saved::RestoreError::{self, Malformed};
use warlock_data::storage::saved::{Header, SNAPSHOT_VERSION, Sum};
use warlock_data::storage::{Shard, Storage, StorageKind};
use warlock_data::value::item::{self, Item};
use warlock_data::value::tree::{Leaves, Sequence, Tree};
use warlock_data::value::{Value, packed};

use super::install::Restored;
use super::write::{DATA, ELEMENTS, END, HEADER, LARGE, RDB, RECORD_HEADER, SORTED};
use crate::keyspace::records::is_etcd;
use crate::keyspace::state::Checkpoint;

/// The key that `warlock-admin import` keeps until it has finished.
pub(crate) const IMPORT_MARKER: &[u8] = b"warlock-admin:import";

/// A snapshot being read into a second state. After the first chunk, several threads may add chunks
/// concurrently.
#[derive(Debug)]
pub struct Restore {
    /// Of the state that it is for; without a seed if that is empty.
    expected: Hasher,
    shards: Box<[Mutex<Shard>]>,
    progress: Mutex<Progress>,
    /// If not, it is only looked through.
    keeps_items: bool,
    /// Held while a chunk is taken in, if there is an engine.
    spill: Option<Mutex<Spill>>,
    /// That of the replica that it is for, if it is for any.
    backend: Option<StorageKind>,
}

/// Moves restored items out of memory, into unused spaces of an engine.
#[derive(Debug)]
struct Spill {
    disk: Arc<Disk>,
    /// Of the items that are in memory.
    bytes: u64,
    /// Leaves wait in a space of their own until it is known whose they are.
    leaves: (NodeWriter, Arc<Space>),
    /// A write has failed. Other threads go on with their chunks until they hear of it.
    failure: Option<std::io::ErrorKind>,
}

impl Spill {
    fn new(disk: Arc<Disk>) -> Self {
        Self { leaves: (NodeWriter::new(&disk), disk.new_space()), bytes: 0, failure: None, disk }
    }

    /// Moves leaves out of memory. They cannot be read until [`flush`](Self::flush) has returned.
    fn store(&mut self, leaves: &mut Leaves) -> std::io::Result<()> {
        let (writer, space) = &mut self.leaves;
        let source = writer.source(space);
        let stored = leaves.store(&mut |leaf| writer.put(space, leaf), &source);
        stored.inspect_err(|error| self.failure = Some(error.kind()))
    }

    /// Makes all stored leaves readable. Fails if an earlier write has lost some.
    fn flush(&mut self) -> std::io::Result<()> {
        self.failure.map_or(Ok(()), Err)?;
        self.leaves.0.flush()
    }

    fn write(&mut self, shards: &[Mutex<Shard>]) -> std::io::Result<()> {
        self.failure.map_or(Ok(()), Err)?;
        let mut frozen = Frozen::new(&self.disk);
        shards.iter().for_each(|shard| frozen.freeze(&mut shard.lock()));
        let written = frozen.write(None).inspect_err(|error| self.failure = Some(error.kind()))?;
        shards.iter().for_each(|shard| written.thaw(&mut shard.lock()));
        self.bytes = 0;
        Ok(())
    }
}

/// Verifies a snapshot as a restore does, without keeping its items.
#[derive(Debug)]
pub struct Audit(Restore);

/// The summary of a verified snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The state that it restores.
    pub checkpoint: Checkpoint,
    /// Keys in all databases; `None` if they are in the opaque data of a backing Redis.
    pub keys: Option<u64>,
    /// Users, the security policy or keys have been set.
    pub has_access: bool,
    /// An import had not finished. This is not detected in the data of a backing Redis.
    pub has_import_marker: bool,
    /// The keys of the etcd API, if that has been used.
    pub etcd_keys: Option<u64>,
}

#[derive(Debug, Default)]
struct Progress {
    header: Option<Header>,
    sums: [Sum; TABLES],
    /// The number of items that the last chunk announced.
    announced: Option<u64>,
    /// Elements of large values, by number of the value, tree, and place in it.
    elements: BTreeMap<(u64, u8, u64), Leaves>,
    /// Large items without their elements, with number and database.
    large: Vec<(u64, usize, Item)>,
    /// Parts of the data of a backing Redis by where they begin, each with its length.
    rdb: BTreeMap<u64, (u64, Vec<u8>)>,
    has_access: bool,
    has_import_marker: bool,
}

impl Restore {
    pub fn new(expected: Hasher, storage: &dyn Storage, backend: Option<StorageKind>) -> Self {
        let shards = Shard::all(storage, 1 << expected.shard_bits).into_iter().map(Mutex::new);
        let (shards, progress) = (shards.collect(), Mutex::default());
        let spill = storage.disk().map(Spill::new).map(Mutex::new);
        Self { expected, shards, progress, keeps_items: true, spill, backend }
    }

    /// Takes in a chunk. The first comes first; of the others, the order does not matter.
    ///
    /// # Errors
    /// The chunk does not belong to a snapshot, or not here. The restore is to be given up then.
    pub fn chunk(&self, chunk: &[u8]) -> Result<(), RestoreError> {
        let (&kind, body) = chunk.split_first().ok_or(Malformed("empty chunk"))?;
        let hasher = self.progress.lock().header.as_ref().map(Header::hasher);
        match (kind, hasher) {
            (HEADER, None) => self.header(body),
            (HEADER, Some(_)) => Err(Malformed("two headers")),
            (_, None) => Err(Malformed("it does not start with a header")),
            (DATA, Some(hasher)) => self.items(hasher, body),
            (RDB, Some(_)) => self.rdb(body),
            (END, Some(_)) => self.end(body),
            _ => Err(Malformed("a chunk of unknown kind")),
        }
    }

    /// The state, if it came through whole.
    ///
    /// # Errors
    /// The snapshot is not complete or not what its header says.
    pub fn finish(self) -> Result<Restored, RestoreError> {
        let mut progress = self.progress.into_inner();
        let (Some(header), Some(announced)) = (progress.header.take(), progress.announced) else {
            return Err(RestoreError::Incomplete);
        };
        let rdb = progress.take_rdb()?;
        if self.backend.map(StorageKind::is_remote) == Some(rdb.is_none())
            && header.next_slot > FIRST_SLOT
        {
            return Err(RestoreError::OtherKind);
        }
        // Leaves become a value only below, so nothing can read one before this flush.
        let mut spill = self.spill.map(Mutex::into_inner);
        spill.as_mut().map_or(Ok(()), Spill::flush)?;
        let hasher = header.hasher();
        for (number, db, head) in std::mem::take(&mut progress.large) {
            let item = progress.assemble(number, &head)?;
            let hash = hasher.hash(item.key());
            progress.sums[db].add(hash, &item, db);
            let table = &mut self.shards[hasher.shard(hash)].lock().tables[db];
            if self.keeps_items && table.put(hasher, hash, item).is_some() {
                return Err(Malformed("a key twice"));
            }
        }
        if !progress.elements.is_empty() {
            return Err(Malformed("elements of no value"));
        }
        if announced != header.items {
            return Err(RestoreError::Digest);
        }
        if let Some(mut spill) = spill {
            spill.write(&self.shards)?;
        }
        let mut shards: Vec<Shard> = self.shards.into_iter().map(Mutex::into_inner).collect();
        (0..DATABASES).for_each(|db| build_index(&mut shards, hasher, db));
        Ok(Restored { rdb, ..Restored::of(&header, shards, progress.sums)? })
    }

    fn header(&self, body: &[u8]) -> Result<(), RestoreError> {
        let (version, body) = body.split_first_chunk().ok_or(Malformed("cut header"))?;
        let version = u16::from_le_bytes(*version);
        if version != SNAPSHOT_VERSION {
            return Err(RestoreError::Version(version));
        }
        let header: Header =
            wincode::deserialize_exact(body).map_err(|_| Malformed("cut header"))?;
        let (hasher, expected) = (header.hasher(), self.expected);
        if hasher.shard_bits != expected.shard_bits
            || (hasher != expected && expected.is_seeded() && hasher.is_seeded())
        {
            return Err(RestoreError::Foreign);
        }
        let is_empty = header.next_slot == FIRST_SLOT && header.items == 0;
        let is_whole = Order(header.order).is_whole();
        if header.next_slot == 0 || is_empty == hasher.is_seeded() || !is_whole {
            return Err(Malformed("a header that no replica writes"));
        }
        self.progress.lock().header = Some(header);
        Ok(())
    }

    /// Adds the items of a chunk, one table at a time: a stream writes them in that order.
    fn items(&self, hasher: Hasher, body: &[u8]) -> Result<(), RestoreError> {
        let mut spill = self.spill.as_ref().map(Mutex::lock);
        let records = self.small_items(hasher, body, spill.as_deref_mut())?;
        let mut sums: [Sum; TABLES] = Default::default();
        let table = |record: &Record<'_>| (hasher.shard(record.hash), record.db);
        for run in records.chunk_by(|one, two| table(one) == table(two)) {
            let (shard, db) = table(&run[0]);
            let mut shard = self.shards[shard].lock();
            let (table, sum) = (&mut shard.tables[db], &mut sums[db]);
            if self.keeps_items {
                table.reserve(hasher, run.len());
            }
            for record in run {
                let item = Item::from_bytes(record.bytes).ok_or(MALFORMED_ITEM)?;
                sum.add(record.hash, &item, db);
                if self.keeps_items && table.put(hasher, record.hash, item).is_some() {
                    return Err(Malformed("a key twice"));
                }
            }
            if !self.keeps_items {
                sum.deadlines.clear();
            }
        }
        if let Some(spill) = &mut spill {
            spill.bytes += sums.iter().map(|sum| sum.bytes).sum::<u64>();
            if spill.bytes > spill.disk.changed_bytes() {
                spill.write(&self.shards)?;
            }
        }
        let is_marker = |it: &Record<'_>| item::key_of(it.bytes) == Some(IMPORT_MARKER);
        let has_import_marker = !self.keeps_items && records.iter().any(is_marker);
        let mut progress = self.progress.lock();
        progress.has_import_marker |= has_import_marker;
        let is_access = |it: &Record<'_>| it.db == PARTS && item::key_of(it.bytes) == Some(ACCESS);
        progress.has_access |= sums[PARTS].bytes > 0 && records.iter().any(is_access);
        for (total, sum) in progress.sums.iter_mut().zip(sums) {
            total.merge(sum);
        }
        Ok(())
    }

    /// The small items of a chunk; keeps what belongs to large ones.
    fn small_items<'b>(
        &self,
        hasher: Hasher,
        mut body: &'b [u8],
        mut spill: Option<&mut Spill>,
    ) -> Result<Vec<Record<'b>>, RestoreError> {
        let mut records = Vec::new();
        while !body.is_empty() {
            let (head, rest) =
                body.split_first_chunk::<RECORD_HEADER>().ok_or(Malformed("cut record"))?;
            let [kind, length @ ..] = *head;
            let length = u32::from_le_bytes(length) as usize;
            let (bytes, rest) = rest.split_at_checked(length).ok_or(Malformed("cut record"))?;
            body = rest;
            match kind {
                ELEMENTS => self.elements(bytes, spill.as_deref_mut())?,
                LARGE => self.large(bytes)?,
                db => {
                    let db = database(db)?;
                    let key = item::key_of(bytes).ok_or(MALFORMED_ITEM)?;
                    records.push(Record { db, hash: hasher.hash(key), bytes });
                }
            }
        }
        Ok(records)
    }

    fn elements(&self, record: &[u8], spill: Option<&mut Spill>) -> Result<(), RestoreError> {
        let cut = Malformed("cut elements");
        let (number, rest) = record.split_first_chunk().ok_or(cut.clone())?;
        let (&[tree], rest) = rest.split_first_chunk().ok_or(cut.clone())?;
        let (first, packed) = rest.split_first_chunk().ok_or(cut.clone())?;
        let sequence = if tree & SORTED == 0 { Sequence::Given } else { Sequence::Sorted };
        let place = (u64::from_le_bytes(*number), tree & !SORTED, u64::from_le_bytes(*first));
        let mut leaves = Leaves::new(sequence);
        let mut length = 0;
        for element in packed::elements(packed) {
            leaves.push(element);
            length += packed::length(element);
        }
        if length != packed.len() {
            return Err(cut);
        }
        spill.map_or(Ok(()), |spill| spill.store(&mut leaves))?;
        let leaves = if self.keeps_items { leaves } else { leaves.hollowed() };
        once(self.progress.lock().elements.insert(place, leaves), "elements twice")
    }

    /// Takes in a large item, whose elements may come before or after it.
    fn large(&self, record: &[u8]) -> Result<(), RestoreError> {
        let (number, rest) = record.split_first_chunk().ok_or(MALFORMED_ITEM)?;
        let (&db, item) = rest.split_first().ok_or(MALFORMED_ITEM)?;
        let head = Item::from_bytes(item).ok_or(MALFORMED_ITEM)?;
        let large = (u64::from_le_bytes(*number), database(db)?, head);
        self.progress.lock().large.push(large);
        Ok(())
    }

    fn rdb(&self, body: &[u8]) -> Result<(), RestoreError> {
        let (start, part) = body.split_first_chunk().ok_or(Malformed("cut part of an RDB"))?;
        let part = (part.len() as u64, if self.keeps_items { part.to_vec() } else { Vec::new() });
        let start = u64::from_le_bytes(*start);
        once(self.progress.lock().rdb.insert(start, part), "a part of an RDB twice")
    }

    fn end(&self, body: &[u8]) -> Result<(), RestoreError> {
        let count = body.try_into().map_err(|_| Malformed("a last chunk of another length"))?;
        once(self.progress.lock().announced.replace(u64::from_le_bytes(count)), "two last chunks")
    }
}

impl Audit {
    /// For a snapshot of any cluster whose replicas have so many shards: a power of two.
    #[must_use]
    pub fn new(shards: usize) -> Self {
        let any = Hasher { seed: 0, shard_bits: shards.trailing_zeros() };
        Self(Restore { keeps_items: false, ..Restore::new(any, &Memory, None) })
    }

    /// Takes the next chunk, as [`Restore::chunk`] does.
    ///
    /// # Errors
    /// The chunk does not belong to a snapshot, or not here.
    pub fn chunk(&self, chunk: &[u8]) -> Result<(), RestoreError> {
        self.0.chunk(chunk)
    }

    /// What was in it, if it came through whole.
    ///
    /// # Errors
    /// The snapshot is not complete or not what its header says.
    pub fn finish(self) -> Result<Contents, RestoreError> {
        let progress = self.0.progress.lock();
        let is_access = |(_, db, head): &(u64, usize, Item)| *db == PARTS && head.key() == ACCESS;
        let has_access = progress.has_access || progress.large.iter().any(is_access);
        let etcd = progress.large.iter().find(|(_, db, head)| is_etcd(*db, head));
        // The head of a large value begins with the length of its first tree.
        let etcd_keys =
            etcd.and_then(|(.., it)| it.head().first_chunk().copied().map(u64::from_le_bytes));
        let has_import_marker = progress.has_import_marker;
        drop(progress);
        let Restored { stats, checkpoint, rdb, .. } = self.0.finish()?;
        let keys = stats.databases[..DATABASES].iter().map(|db_stats| db_stats.keys).sum();
        let keys = rdb.is_none().then_some(keys);
        Ok(Contents { checkpoint, keys, has_access, has_import_marker, etcd_keys })
    }
}

/// Gives a database the index of its keys, if the backend has a place for one.
fn build_index(shards: &mut [Shard], hasher: Hasher, db: usize) {
    if shards[0].tables[db].index().is_none() {
        return;
    }
    let walks = (0..).zip(&*shards).map(|(number, shard)| shard.tables[db].walk(hasher, number, 0));
    let items: Vec<_> = walks.flatten().map(|(_, item)| item).collect();
    let sorted = Tree::sorted(items.iter().map(|item| item.key()).collect());
    drop(items);
    if let Some(index) = shards[0].tables[db].index_mut() {
        *index = sorted;
    }
}

#[derive(Debug)]
struct Record<'a> {
    db: usize,
    hash: u64,
    bytes: &'a [u8],
}

/// Fails if something has replaced an `earlier` one of its kind.
fn once<T>(earlier: Option<T>, fault: &'static str) -> Result<(), RestoreError> {
    earlier.map_or(Ok(()), |_| Err(Malformed(fault)))
}

fn database(number: u8) -> Result<usize, RestoreError> {
    let db = usize::from(number);
    if db < TABLES { Ok(db) } else { Err(Malformed("an unknown database")) }
}

impl Progress {
    /// The parts of the data of a backing Redis in their order, if there are any.
    fn take_rdb(&mut self) -> Result<Option<Vec<Vec<u8>>>, RestoreError> {
        let Some((total, (last, _))) = self.rdb.pop_last() else { return Ok(None) };
        let follow =
            |end, (start, (length, _)): (&u64, &(u64, _))| (*start == end).then(|| end + length);
        if last > 0 || self.rdb.iter().try_fold(0, follow) != Some(total) {
            return Err(Malformed("a part of an RDB is missing"));
        }
        Ok(Some(std::mem::take(&mut self.rdb).into_values().map(|(_, part)| part).collect()))
    }

    /// Puts a large item together from its elements. `head` has the lengths of its trees as value.
    fn assemble(&mut self, number: u64, head: &Item) -> Result<Item, RestoreError> {
        let mut trees = Vec::new();
        let Value::Packed(lengths) = head.value() else { return Err(MALFORMED_ITEM) };
        for (tree, length) in (0..=u8::MAX).zip(lengths.chunks(size_of::<u64>())) {
            let length = u64::from_le_bytes(length.try_into().map_err(|_| MALFORMED_ITEM)?);
            let sequence = head.kind().sequence(tree.into());
            let mut all = Leaves::new(sequence);
            let mut count = 0;
            while count < length {
                let next = self.elements.remove(&(number, tree, count));
                let next = next.ok_or(Malformed("missing elements"))?;
                if next.summary().sequence() != sequence {
                    return Err(MALFORMED_ITEM);
                }
                count += next.summary().count;
                all.append(next);
            }
            trees.push(all.into_tree());
        }
        Ok(head.with_trees(trees))
    }
}

const MALFORMED_ITEM: RestoreError = Malformed("malformed item");
