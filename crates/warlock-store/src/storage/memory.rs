//! Tables in memory: segments of bounded size, in the order of their keys' hashes.
//!
//! The highest bits of a key's hash choose its shard, the next ones its segment in the table.

mod order;

use std::borrow::Cow;
use std::hint::black_box;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use smallvec::SmallVec;

use self::order::HashOrder;
use crate::base::limits::SEGMENT_KEYS;
use crate::base::placement::{Hasher, Key, spread};
use crate::base::prefetch;
use crate::storage::{Holder, Page, Storage, Table, Test};
use crate::value::item::Item;

/// Keeps everything in memory.
#[derive(Debug)]
pub(crate) struct Memory;

impl Storage for Memory {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn database(&self, _table: usize, shards: usize) -> Vec<Holder> {
        (0..shards).map(|_| Holder::Memory(Segments::default())).collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Segments {
    /// None while there is no key, else a power of two. Up to a million keys in all shards there is
    /// one, and that is here: one place less to wait for.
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
        } else if self.keys >= self.segments.len() * SEGMENT_KEYS {
            self.split(hasher);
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
        self.keys -= 1;
        if self.keys == 0 {
            self.segments = SmallVec::new();
        }
        Some(item)
    }

    fn page(&self, hasher: Hasher, shard: usize, from: u64) -> Page<'_> {
        match self.index(hasher, from) {
            Some(index) => Page {
                items: self.segments[index].sorted(hasher, from),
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
        let wanted = (self.keys + keys).div_ceil(SEGMENT_KEYS).next_power_of_two();
        if self.segments.is_empty() && keys > 0 {
            let share = keys / wanted + 1;
            self.segments = (0..wanted).map(|_| Segment::with_capacity(share)).collect();
        }
        while self.segments.len() < wanted {
            self.split(hasher);
        }
    }

    #[inline]
    fn prefetch(&self, hasher: Hasher, hash: u64, step: usize) -> Option<&Item> {
        let items = &self.segments[self.index(hasher, hash)?].items;
        match step {
            0 => prefetch::one(items),
            // It reads the tags of the first buckets, and nothing waits for what they are.
            1 => drop(black_box(items.iter_hash(spread(hash)))),
            _ => return items.iter_hash(spread(hash)).next().inspect(|item| prefetch::one(*item)),
        }
        None
    }
}

impl Segments {
    /// The place of the segment for keys of this hash, if there is any.
    fn index(&self, hasher: Hasher, hash: u64) -> Option<usize> {
        (!self.segments.is_empty()).then(|| segment_of(hasher, hash, self.segments.len()))
    }

    /// Doubles the number of segments.
    fn split(&mut self, hasher: Hasher) {
        let count = 2 * self.segments.len();
        let mut segments = SmallVec::<[Segment; 1]>::with_capacity(count);
        for mut segment in self.segments.drain(..) {
            segment.items.iter().for_each(Item::prefetch_key);
            let half = segment.items.len() / 2 + 1;
            let first = segments.len();
            for _ in 0..2 {
                segments.push(Segment::with_capacity(half));
            }
            for item in segment.items.drain() {
                let hash = hasher.hash(item.key());
                let index = segment_of(hasher, hash, count);
                debug_assert!(index - first < 2);
                segments[index].items.insert_unique(spread(hash), item, |present| {
                    spread(hasher.hash(present.key()))
                });
            }
        }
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
    fn sorted(&self, hasher: Hasher, from: u64) -> Vec<(u64, Cow<'_, Item>)> {
        self.items.iter().for_each(Item::prefetch_key);
        let hashed = self.items.iter().map(|item| (hasher.hash(item.key()), Cow::Borrowed(item)));
        let mut sorted: Vec<_> = hashed.filter(|(hash, _)| *hash >= from).collect();
        sorted.sort_unstable_by(|(a, one), (b, two)| (a, one.key()).cmp(&(b, two.key())));
        sorted
    }
}

fn segment_of(hasher: Hasher, hash: u64, segments: usize) -> usize {
    debug_assert!(segments.is_power_of_two());
    let within_shard = hash.checked_shl(hasher.shard_bits).unwrap_or(0);
    let shift = u64::BITS - segments.trailing_zeros();
    usize::try_from(within_shard.checked_shr(shift).unwrap_or(0))
        .expect("an index below the number of segments")
}

/// The lowest hash of a segment of a shard; none behind the last.
fn segment_start(hasher: Hasher, shard: usize, index: usize, segments: usize) -> Option<u64> {
    if index == segments {
        return None;
    }
    let shift = u64::BITS - hasher.shard_bits - segments.trailing_zeros();
    Some(hasher.hashes(shard).start() | (index as u64).checked_shl(shift).unwrap_or(0))
}

/// Hashes of a short page: a `SCAN` with the default `COUNT` needs eleven.
const SHORT_PAGE: usize = 12;

/// A segment whose table could hold this many times its keys is made smaller.
const SHRINK_FACTOR: usize = 8;
const SHRUNK_MIN: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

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
