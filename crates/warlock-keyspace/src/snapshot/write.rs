//! Writes a snapshot of one slot while later slots are applied.
//!
//! The stream copies items in small steps, each under the read lock of one shard. The applier keeps
//! the old version of what it changes ahead of the stream (`keyspace/image.rs`). Items come in the
//! order of shard, database, hash and key, so all replicas write the same snapshot for a slot.
//!
//! A snapshot is a sequence of chunks. The first byte of a chunk is its kind:
//!
//! ```text
//! 'H' version (2 bytes) header      first; see `Header`
//! 'D' (kind (1) length (4) record (length))*      any number, in any order
//! 'R' offset (8) bytes              the RDB of a backing Redis; an empty part marks its end
//! 'E' number of items (8)           last
//!
//! kind of a record below 254: a small item of this database
//! 255: number of a large value (8), which of its trees and whether that is sorted (1), where in
//!      it (8), elements
//! 254: number of a large value (8), database (1), small item with the lengths of trees (8 each)
//! ```
//!
//! Integers are little-endian; items and elements are laid out as in memory. The digest in
//! the header proves on restore that all items came through. The stream itself counts and sums what
//! it gives, and ends without a last chunk if that is not the state that it was asked for.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use warlock_data::base::limits::{SNAPSHOT_CHUNK_LENGTH, SNAPSHOT_STEP_LENGTH, TABLES};
use warlock_data::storage::redis::Saving;
use warlock_data::storage::saved::{Header, SNAPSHOT_VERSION};
use warlock_data::storage::{Holder, Page};
use warlock_data::value::item::{Item, Large};
use warlock_data::value::packed;
use warlock_data::value::tree::Sequence;

use crate::keyspace::Keyspace;
use crate::keyspace::image::{Image, Part, Place};
use crate::keyspace::shared::Shared;

/// The result of one step of a [`SnapshotStream`].
#[derive(Debug, PartialEq, Eq)]
pub enum SnapshotStep {
    /// The next chunk: about [`SNAPSHOT_CHUNK_LENGTH`] bytes, or one longer item.
    Chunk(Vec<u8>),
    /// Something was done, but no chunk is full yet.
    More,
    /// All chunks were given.
    End,
    /// What was given is not the state that the snapshot says it is: it must not be kept.
    Inexact,
    /// The backing Redis has not given all its data, for this reason; another try may do.
    Failed(String),
}

/// The chunks of one snapshot, readable on any thread. Dropping it abandons the snapshot.
#[derive(Debug)]
pub struct SnapshotStream {
    shared: Arc<Shared>,
    image: Arc<Image>,
    header: Option<Header>,
    next_slot: u64,
    /// How many items the image has, and the sum of their digests.
    expected: (u64, u64),
    /// The same of the items given so far.
    given: (u64, u64),
    /// The shard to walk next.
    shard: usize,
    /// The large item that is being given.
    large: Option<Elements>,
    /// Items that the walk has taken and that wait behind a large one, with their databases.
    waiting: VecDeque<(usize, Item)>,
    /// How many large items there were.
    large_count: u64,
    chunks: Chunks,
    /// The data of the backing Redis, and how many bytes of it were given, until that is all.
    rdb: Option<(Saving, u64)>,
    is_finished: bool,
}

impl SnapshotStream {
    /// Starts a snapshot of the state that `header` describes.
    pub fn new(Keyspace { shared, state }: &mut Keyspace, header: Header) -> Self {
        let image = Arc::new(Image::new(shared.shards()));
        // An engine keeps old versions itself, so the applier need not copy them.
        for index in (0..shared.shards()).filter(|_| shared.backend.has_engine()) {
            for (db, table) in shared.read(index).tables.iter().enumerate() {
                let Holder::Disk(table) = table else { continue };
                drop(image.keep_table(index, db, Holder::Disk(Box::new(table.pinned()))));
            }
        }
        state.saving.image = Some(Arc::clone(&image));
        state.saving.images += 1;
        let sum = state.stats.digest();
        let bytes = state.stats.used_bytes + state.stats.staged_bytes();
        Self {
            rdb: shared.redis.as_ref().map(|redis| (redis.save(), 0)),
            shared: Arc::clone(shared),
            image,
            next_slot: header.next_slot,
            expected: (header.items, sum),
            given: (0, 0),
            chunks: Chunks::new(bytes.saturating_add(header.items * RECORD_HEADER as u64)),
            header: Some(header),
            shard: 0,
            large: None,
            waiting: VecDeque::new(),
            large_count: 0,
            is_finished: false,
        }
    }

    /// The first slot that the snapshot does not cover.
    #[must_use]
    pub fn next_slot(&self) -> u64 {
        self.next_slot
    }

    /// Whether to hurry. An engine's snapshot is taken only on request, and a backing Redis keeps a
    /// second process while it is read.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        self.shared.backend.has_engine() || self.rdb.is_some()
    }

    /// How many items were given so far, and how many there are.
    #[must_use]
    pub fn progress(&self) -> (u64, u64) {
        (self.given.0, self.expected.0)
    }

    /// Does a little: holds no lock for longer than it takes to copy a few hundred items.
    pub fn step(&mut self) -> SnapshotStep {
        if let Some(header) = self.header.take() {
            let header = wincode::serialize(&header).expect("every header has an encoding");
            let version = SNAPSHOT_VERSION.to_le_bytes();
            return SnapshotStep::Chunk([&[HEADER][..], &version, &header].concat());
        }
        if let Some((saving, given)) = &mut self.rdb {
            let mut chunk = [&[RDB][..], &given.to_le_bytes()].concat();
            match saving.read(SNAPSHOT_CHUNK_LENGTH, &mut chunk) {
                Ok(0) => self.rdb = None,
                Ok(length) => *given += length as u64,
                Err(error) => {
                    let reason = format!("the backing Redis cannot save its data: {error}");
                    return SnapshotStep::Failed(reason);
                }
            }
            return SnapshotStep::Chunk(chunk);
        }
        if let Some(chunk) = self.chunks.full.pop_front() {
            return SnapshotStep::Chunk(chunk);
        }
        if self.large.is_some() || !self.waiting.is_empty() {
            self.give_some();
            return SnapshotStep::More;
        }
        if self.shard < self.shared.shards() {
            self.walk_some();
            return SnapshotStep::More;
        }
        if let Some(chunk) = self.chunks.take_open() {
            return SnapshotStep::Chunk(chunk);
        }
        self.image.close();
        if self.given != self.expected {
            return SnapshotStep::Inexact;
        }
        if std::mem::replace(&mut self.is_finished, true) {
            return SnapshotStep::End;
        }
        SnapshotStep::Chunk([&[END][..], &self.given.0.to_le_bytes()].concat())
    }

    /// Writes one step's worth of waiting items. The caller pauses after each step.
    fn give_some(&mut self) {
        let mut bytes = 0;
        while bytes < SNAPSHOT_STEP_LENGTH / 4 {
            if let Some(large) = &mut self.large {
                match large.pour(&mut self.chunks) {
                    Some(length) => bytes += length,
                    None => self.large = None,
                }
                continue;
            }
            match self.waiting.pop_front() {
                Some((db, Item::Small(item))) => self.chunks.push(to_byte(db), &[&item]),
                Some((db, Item::Large(large))) => {
                    self.large_count += 1;
                    self.large =
                        Some(Elements { number: self.large_count, db, item: *large, next: (0, 0) });
                }
                None => return,
            }
        }
    }

    /// Goes on through the shards until enough is copied for one step.
    fn walk_some(&mut self) {
        let until = self.shared.shards().min(self.shard + SHARDS_PER_STEP);
        let mut bytes = 0;
        while self.shard < until && bytes < SNAPSHOT_STEP_LENGTH / 2 && self.waiting.is_empty() {
            bytes += self.walk();
        }
    }

    /// Copies some items of the current shard, or goes on to the next one; returns how many bytes.
    fn walk(&mut self) -> usize {
        let shard = self.shared.read(self.shard);
        let mut part = self.image.part(self.shard);
        let Some(place) = part.next_filled(&shard) else {
            part.next = (TABLES, 0);
            let _emptied = part.pass_taken();
            self.shard += 1;
            return 0;
        };
        let (db, _) = place;
        let table = part.taken(db).unwrap_or(&*shard.tables[db]);
        let Page { items, next } = table.page(self.shared.hasher(), self.shard, place.1);
        let next = next.map_or((db + 1, 0), |hash| (db, hash));
        let items = as_they_were(items, &part, place..next);
        let (mut bytes, mut last) = (0, place);
        let mut reached = next;
        for (hash, item) in items {
            // Items of one hash go together, because the place is a hash.
            if bytes >= SNAPSHOT_STEP_LENGTH && (db, hash) != last {
                reached = (db, hash);
                break;
            }
            last = (db, hash);
            bytes += item.head().len();
            self.given.0 += 1;
            self.given.1 = self.given.1.wrapping_add(item.digest(db));
            match &*item {
                Item::Small(bytes) if self.waiting.is_empty() => {
                    self.chunks.push(to_byte(db), &[bytes]);
                }
                // The copy of a large one shares its elements.
                Item::Small(_) | Item::Large(_) => self.waiting.push_back((db, item.into_owned())),
            }
        }
        part.next = reached;
        let passed = part.before.take_before(reached);
        let emptied = part.pass_taken();
        drop(part);
        drop(shard);
        // Freed outside the locks.
        drop((passed, emptied));
        bytes
    }
}

/// Shards that one step goes through at most, if they hold little.
const SHARDS_PER_STEP: usize = 64;

/// The items of a range as the snapshot must see them, ordered by hash and key.
fn as_they_were<'a>(
    mut items: Vec<(u64, Cow<'a, Item>)>,
    part: &'a Part,
    range: Range<Place>,
) -> Vec<(u64, Cow<'a, Item>)> {
    let (db, _) = range.start;
    let mut changed = part.before.within(range).peekable();
    if changed.peek().is_none() {
        return items;
    }
    items.retain(|(hash, item)| !part.before.has((db, *hash), item.key()));
    items
        .extend(changed.filter_map(|before| Some((before.place.1, Cow::Borrowed(before.item()?)))));
    items.sort_unstable_by(|(a, one), (b, two)| (a, one.key()).cmp(&(b, two.key())));
    items
}

impl Iterator for SnapshotStream {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            match self.step() {
                SnapshotStep::Chunk(chunk) => return Some(chunk),
                SnapshotStep::More => {}
                SnapshotStep::End | SnapshotStep::Inexact | SnapshotStep::Failed(_) => return None,
            }
        }
    }
}

impl Drop for SnapshotStream {
    fn drop(&mut self) {
        self.image.close();
    }
}

/// A large item on its way out, as it was when the walk came to it. No lock is held for it.
#[derive(Debug)]
struct Elements {
    number: u64,
    db: usize,
    item: Large,
    /// The next element: of which tree, and where in it.
    next: (usize, u64),
}

impl Elements {
    /// Adds some elements to the chunks and says how many bytes, or at the end the item itself.
    fn pour(&mut self, chunks: &mut Chunks) -> Option<usize> {
        let number = self.number.to_le_bytes();
        let (tree, first) = self.next;
        let Some(elements) = self.item.trees.get(tree) else {
            let lengths = self.item.trees.iter().flat_map(|it| it.summary().count.to_le_bytes());
            let item = self.item.with_value(&lengths.collect::<Vec<_>>());
            chunks.push(LARGE, &[&number, &[to_byte(self.db)], &item]);
            return None;
        };
        let (mut packed, mut count) = (Vec::new(), 0);
        elements.visit(first, |element| {
            if count > 0 && packed.len() + element.len() > SNAPSHOT_STEP_LENGTH / 2 {
                return ControlFlow::Break(());
            }
            packed::append(element, &mut packed);
            count += 1;
            ControlFlow::Continue(())
        });
        let is_end = first + count == elements.summary().count;
        self.next = if is_end { (tree + 1, 0) } else { (tree, first + count) };
        if count > 0 {
            let is_sorted = elements.summary().sequence() == Sequence::Sorted;
            let tree = to_byte(tree) | if is_sorted { SORTED } else { 0 };
            chunks.push(ELEMENTS, &[&number, &[tree], &first.to_le_bytes(), &packed]);
        }
        Some(packed.len())
    }
}

/// Databases and the trees of a value are few.
fn to_byte(number: usize) -> u8 {
    u8::try_from(number).expect("a small number")
}

/// Collects items into chunks of bounded length.
#[derive(Debug)]
struct Chunks {
    full: VecDeque<Vec<u8>>,
    open: Vec<u8>,
    /// What to reserve for a chunk.
    capacity: usize,
}

impl Chunks {
    /// For items of so many bytes in all.
    fn new(bytes: u64) -> Self {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).saturating_add(1);
        let capacity = bytes.min(SNAPSHOT_CHUNK_LENGTH);
        Self { full: VecDeque::new(), open: Vec::new(), capacity }
    }

    fn push(&mut self, kind: u8, parts: &[&[u8]]) {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        if !self.open.is_empty() && self.open.len() + RECORD_HEADER + length > SNAPSHOT_CHUNK_LENGTH
        {
            self.full.push_back(std::mem::take(&mut self.open));
        }
        if self.open.is_empty() {
            self.open.reserve(self.capacity);
            self.open.push(DATA);
        }
        self.open.push(kind);
        let length = u32::try_from(length).expect("limits keep records below 4 GiB");
        self.open.extend_from_slice(&length.to_le_bytes());
        parts.iter().for_each(|part| self.open.extend_from_slice(part));
    }

    fn take_open(&mut self) -> Option<Vec<u8>> {
        (!self.open.is_empty()).then(|| std::mem::take(&mut self.open))
    }
}

pub const HEADER: u8 = b'H';
pub(crate) const DATA: u8 = b'D';
pub(crate) const RDB: u8 = b'R';
pub const END: u8 = b'E';
/// Kinds of records that are not the number of a database.
pub(crate) const ELEMENTS: u8 = 255;
pub(crate) const LARGE: u8 = 254;
/// Set in the number of a tree whose elements are in the order of their bytes.
pub(crate) const SORTED: u8 = 0x80;
/// Kind and length before a record.
pub(crate) const RECORD_HEADER: usize = 5;
