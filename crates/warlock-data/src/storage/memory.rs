//! Tables in memory: segments of bounded size, in the order of their keys' hashes.
//!
//! The highest bits of a key's hash choose its shard, the next ones its segment in the table.
//! A large table grows by more segments of the same size, a quarter at a time, so it stays fuller
//! than one that doubles.

mod order;

use std::borrow::Cow;
use std::hint::black_box;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use smallvec::SmallVec;

use self::order::HashOrder;
use crate::base::limits::{SEGMENT_KEYS, SEGMENT_KEYS_FULL};
use crate::base::placement::{Hasher, Key, spread};
use crate::base::prefetch;
use crate::storage::{Holder, Page, Storage, Table, Test};
use crate::value::item::Item;

/// Keeps everything in memory.
#[derive(Debug)]
pub struct Memory;

impl Storage for Memory {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn database(&self, _table: usize, shards: usize) -> Vec<Holder> {
        (0..shards).map(|_| Holder::Memory(Segments::default())).collect()
    }
}

#[derive(Debug, Default)]
pub struct Segments {
    /// They cover equal ranges of hashes; without keys there is at most a small one. Up to 400,000
    /// keys in all shards there is one, and that is here: one place less to wait for.
    segments: SmallVec<[Segment; 1]>,
    keys: usize,
}

impl Table for Segments {
    fn is_empty(&self) -> bool {
        self.keys == 0
    }

    fn find(&self, hasher: Hasher, key: Key<'_>) -> Option<Cow<'_, Item>> {
        let index = self.index(hasher, key.hash)?;
        self.segments[index]
            .items
            .find(spread(key.hash), |item| item.key() == key.bytes)
            .map(Cow::Borrowed)
    }

    fn find_mut(&mut self, hasher: Hasher, key: Key<'_>) -> Option<&mut Item> {
        let index = self.index(hasher, key.hash)?;
        self.segments[index].items.find_mut(spread(key.hash), |item| item.key() == key.bytes)
    }

    fn find_hash(&self, hasher: Hasher, hash: u64, is_it: Test<'_>) -> Option<Cow<'_, Item>> {
        let items = &self.segments[self.index(hasher, hash)?].items;
        let mut found = items.iter_hash(spread(hash));
        found.find(|item| is_it(item) && hasher.hash(item.key()) == hash).map(Cow::Borrowed)
    }

    fn put(&mut self, hasher: Hasher, hash: u64, item: Item) -> Option<Item> {
        if self.segments.is_empty() {
            self.segments.push(Segment::with_capacity(0));
        } else if self.lacks_room(hasher, hash) {
            self.divide(hasher, self.segments.len() + self.segments.len().div_ceil(4));
        }
        let index = segment_of(hasher, hash, self.segments.len());
        let Segment { items, order } = &mut self.segments[index];
        let entry = items.entry(
            spread(hash),
            |present| present.key() == item.key(),
            |present| spread(hasher.hash(present.key())),
        );
        match entry {
            Entry::Occupied(mut occupied) => Some(std::mem::replace(occupied.get_mut(), item)),
            Entry::Vacant(vacant) => {
                vacant.insert(item);
                order.add(hash);
                self.keys += 1;
                None
            }
        }
    }

    fn remove(&mut self, hasher: Hasher, key: Key<'_>) -> Option<Item> {
        let index = self.index(hasher, key.hash)?;
        let Segment { items, order } = &mut self.segments[index];
        let entry = items.find_entry(spread(key.hash), |item| item.key() == key.bytes).ok()?;
        let (item, _) = entry.remove();
        order.remove(key.hash);
        if items.capacity() > SHRINK_FACTOR * items.len().max(SHRUNK_MIN) {
            items.iter().for_each(Item::prefetch_key);
            items.shrink_to(2 * items.len(), |item| spread(hasher.hash(item.key())));
        }
        // A few locks or jobs that come and go would otherwise allocate a table each time.
        let is_worth_keeping = items.allocation_size() <= KEPT_BYTES_MAX;
        self.keys -= 1;
        if self.keys == 0 && !(is_worth_keeping && self.segments.len() == 1) {
            self.segments = SmallVec::new();
        }
        Some(item)
    }

    fn page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        self.sifted_page(hasher, shard, from, &|_| true)
    }

    fn sifted_page(&self, hasher: Hasher, shard: usize, from: u64, wanted: Test<'_>) -> Page<'_> {
        match self.index(hasher, from) {
            Some(index) => Page {
                items: self.segments[index].sorted(hasher, from, wanted),
                next: segment_start(hasher, shard, index + 1, self.segments.len()),
            },
            None => Page { items: Vec::new(), next: None },
        }
    }

    fn short_page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        let is_large = |index: &usize| self.segments[*index].items.len() > 2 * SHORT_PAGE;
        let Some(index) = self.index(hasher, from).filter(is_large) else {
            return self.page(hasher, shard, from);
        };
        let Page { items, next } = self.segments[index].first(hasher, from);
        let behind = || segment_start(hasher, shard, index + 1, self.segments.len());
        Page { items, next: next.or_else(behind) }
    }

    fn reserve(&mut self, hasher: Hasher, keys: usize) {
        let wanted = (self.keys + keys).div_ceil(SEGMENT_KEYS);
        let count = self.segments.len();
        if count == 0 && keys > 0 {
            let share = keys / wanted + 1;
            self.segments = (0..wanted).map(|_| Segment::with_capacity(share)).collect();
        } else if count < wanted {
            self.divide(hasher, wanted.max(count + count / 4));
        }
    }
}

/// A lookup in steps, each of which prefetches what the next one reads.
#[derive(Clone, Copy, Debug)]
pub struct Probe<'t> {
    items: &'t HashTable<Item>,
    spread: u64,
}

impl<'t> Probe<'t> {
    /// Reads the tags of the first buckets. Nothing waits for what they are.
    #[inline(always)]
    pub fn prefetch_tags(self) {
        let _ = black_box(self.items.iter_hash(self.spread));
    }

    #[inline(always)]
    pub fn likely_item(self) -> Option<&'t Item> {
        self.items.iter_hash(self.spread).next().inspect(|item| prefetch::one(*item))
    }
}

impl Segments {
    #[inline(always)]
    pub fn probe(&self, hasher: Hasher, hash: u64) -> Option<Probe<'_>> {
        let items = &self.segments[self.index(hasher, hash)?].items;
        prefetch::one(items);
        Some(Probe { items, spread: spread(hash) })
    }

    /// The place of the segment for keys of this hash, if there is any.
    #[inline]
    fn index(&self, hasher: Hasher, hash: u64) -> Option<usize> {
        match self.segments.len() {
            0 => None,
            1 => Some(0),
            count => Some(segment_of(hasher, hash, count)),
        }
    }

    /// Whether the segments are full on average, and the one for this hash would have to double.
    fn lacks_room(&self, hasher: Hasher, hash: u64) -> bool {
        let count = self.segments.len();
        self.keys >= count * SEGMENT_KEYS
            && self.segments[segment_of(hasher, hash, count)].items.len() >= SEGMENT_KEYS_FULL
    }

    /// Distributes the keys over `count` segments. Each reuses the memory of the earlier ones.
    fn divide(&mut self, hasher: Hasher, count: usize) {
        let share = self.keys / count + 1;
        let mut segments = SmallVec::<[Segment; 1]>::with_capacity(count);
        for mut segment in self.segments.drain(..) {
            segment.items.iter().for_each(Item::prefetch_key);
            for item in segment.items.drain() {
                let hash = hasher.hash(item.key());
                let index = segment_of(hasher, hash, count);
                if index >= segments.len() {
                    segments.resize_with(index + 1, || Segment::with_capacity(share));
                }
                segments[index].items.insert_unique(spread(hash), item, |present| {
                    spread(hasher.hash(present.key()))
                });
            }
        }
        segments.resize_with(count, || Segment::with_capacity(share));
        self.segments = segments;
    }
}

/// A part of a table that is small enough to be copied or sorted at once.
#[derive(Debug)]
struct Segment {
    items: HashTable<Item>,
    order: HashOrder,
}

impl Segment {
    fn with_capacity(keys: usize) -> Self {
        Self { items: HashTable::with_capacity(keys), order: HashOrder::default() }
    }

    /// The first few items whose hash is at least `from`, in ascending order of hash, then key.
    fn first(&self, hasher: Hasher, from: u64) -> Page<'_> {
        let mut hashes = self.order.starting_at(from, || {
            self.items.iter().for_each(Item::prefetch_key);
            self.items.iter().map(|item| hasher.hash(item.key())).collect()
        });
        let mut items = Vec::with_capacity(SHORT_PAGE);
        for hash in hashes.by_ref().take(SHORT_PAGE) {
            let near = self.items.iter_hash(spread(hash));
            let found = near.filter(|item| hasher.hash(item.key()) == hash);
            items.extend(found.map(|item| (hash, Cow::Borrowed(item))));
        }
        items.sort_unstable_by(|(a, one), (b, two)| (a, one.key()).cmp(&(b, two.key())));
        Page { items, next: hashes.next() }
    }

    /// The items whose hash is at least `from`, in ascending order of hash, then key.
    fn sorted(&self, hasher: Hasher, from: u64, wanted: Test<'_>) -> Vec<(u64, Cow<'_, Item>)> {
        self.items.iter().for_each(Item::prefetch_key);
        let items = self.items.iter().filter(|item| wanted(item));
        let hashed = items.map(|item| (hasher.hash(item.key()), Cow::Borrowed(item)));
        let mut sorted: Vec<_> = hashed.filter(|(hash, _)| *hash >= from).collect();
        sorted
            .sort_unstable_by(|(a, one), (b, two)| a.cmp(b).then_with(|| one.key().cmp(two.key())));
        sorted
    }
}

fn segment_of(hasher: Hasher, hash: u64, segments: usize) -> usize {
    let within_shard = hash.checked_shl(hasher.shard_bits).unwrap_or(0);
    usize::try_from((u128::from(within_shard) * segments as u128) >> u64::BITS)
        .expect("an index below the number of segments")
}

/// The lowest hash of a segment of a shard; none behind the last.
fn segment_start(hasher: Hasher, shard: usize, index: usize, segments: usize) -> Option<u64> {
    if index == segments {
        return None;
    }
    let within_shard =
        ((index as u128) << (u64::BITS - hasher.shard_bits)).div_ceil(segments as u128);
    Some(hasher.hashes(shard).start() | u64::try_from(within_shard).expect("a part of the shard"))
}

/// Hashes of a short page: a `SCAN` with the default `COUNT` needs eleven.
const SHORT_PAGE: usize = 12;

/// A segment whose table could hold this many times its keys is made smaller.
const SHRINK_FACTOR: usize = 8;
const SHRUNK_MIN: usize = 8;

/// A table without keys may keep so much, which is room for seven.
const KEPT_BYTES_MAX: usize = 160;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_starts_at_its_lowest_hash_whatever_their_number() {
        for (shard_bits, shard) in [(0, 0), (1, 1), (10, 0), (10, 1023)] {
            let hasher = Hasher { seed: 7, shard_bits };
            for count in 1..60 {
                assert_eq!(segment_of(hasher, *hasher.hashes(shard).end(), count), count - 1);
                for index in 1..count {
                    let start = segment_start(hasher, shard, index, count).unwrap();
                    assert_eq!(hasher.shard(start), shard);
                    assert_eq!(segment_of(hasher, start, count), index);
                    assert_eq!(segment_of(hasher, start - 1, count), index - 1);
                }
            }
        }
    }

    #[test]
    fn a_large_table_stays_dense_and_keeps_its_keys() {
        let (hasher, mut table) = (Hasher { seed: 7, shard_bits: 0 }, Segments::default());
        for name in (0..30_000_u32).map(u32::to_le_bytes) {
            table.put(hasher, hasher.hash(&name), Item::named(&name));
            let room: usize = table.segments.iter().map(|it| it.items.capacity()).sum();
            assert!(table.keys < 4000 || 3 * table.keys >= 2 * room, "{} in {room}", table.keys);
        }
        let has = |name: [u8; 4]| table.find(hasher, hasher.key(&name)).is_some();
        assert!((0..30_000_u32).map(u32::to_le_bytes).all(has));
    }

    #[test]
    fn a_table_without_keys_keeps_only_a_small_allocation() {
        let (hasher, mut table) = (Hasher { seed: 7, shard_bits: 0 }, Segments::default());
        for count in [2, 40, 30_000_u32] {
            let names = || (0..count).map(u32::to_le_bytes);
            names().for_each(|it| _ = table.put(hasher, hasher.hash(&it), Item::named(&it)));
            assert!(names().all(|it| table.remove(hasher, hasher.key(&it)).is_some()));
            assert!(table.is_empty() && table.page(hasher, 0, 0).items.is_empty());
            assert_eq!(table.segments.len(), usize::from(count == 2), "after {count} keys");
        }
    }

    #[test]
    fn short_pages_are_short_and_have_every_key_while_keys_come_and_go() {
        let hasher = Hasher { seed: 7, shard_bits: 1 };
        let names = (0..8000_u32).map(u32::to_le_bytes);
        let names: Vec<_> = names.filter(|name| hasher.shard(hasher.hash(name)) == 0).collect();
        let mut table = Segments::default();
        for some in names.chunks(100) {
            for name in some {
                table.put(hasher, hasher.hash(name), Item::named(name));
            }
            assert!(table.remove(hasher, hasher.key(&some[0])).is_some());
            let (mut hashes, mut from) = (Vec::new(), Some(0));
            while let Some(Page { items, next }) = from.map(|it| table.short_page(hasher, 0, it)) {
                assert!(items.len() <= 2 * SHORT_PAGE, "{} items", items.len());
                hashes.extend(items.iter().map(|(hash, _)| *hash));
                from = next;
            }
            assert_eq!(hashes.len(), table.keys);
            assert!(hashes.is_sorted_by(|one, next| one < next));
        }
        assert!(table.segments.len() > 1);
    }
}
