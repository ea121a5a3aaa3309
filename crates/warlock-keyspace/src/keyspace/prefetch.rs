//! Prefetches the keys that a batch is about to look up.
//!
//! A lookup follows pointers that are rarely cached: shard, segment, hash table, item. The lookups
//! of different keys are independent. Taking each step for all keys before the next step for any
//! lets the processor wait for many cache misses at once. Only the hashes are kept.
//!
//! Prefetching continues into large values. It uses only the value's type and knows nothing of
//! commands, because a wrong guess costs only time. `scripts/bench --micro connection` measures the
//! effect.

pub mod hashed;

use parking_lot::RwLockReadGuard;
use smallvec::SmallVec;
use warlock_data::base::limits::{DATABASES, LOOKED_AHEAD};
use warlock_data::base::number::parse_double;
use warlock_data::base::placement::Hasher;
use warlock_data::base::prefetch::{BYTES_MAX, Ends, LINE, one};
use warlock_data::storage::Shard;
use warlock_data::storage::uses::Tag;
use warlock_data::value::item::Item;
use warlock_data::value::sorted::score_key;
use warlock_data::value::tree::Descent;
use warlock_data::value::{Kind, fields, packed};
use warlock_resp::Request;

use self::hashed::HashedKeys;
use crate::keyspace::shared::Shared;
use crate::keyspace::touched::Touched;

/// With fewer keys, prefetching costs more than it saves.
pub const KEYS_MIN: usize = 4;
/// More keys would evict the first ones from the cache.
const KEYS_MAX: usize = 1024;
/// The bits that make four letters lower case.
const LOWER_CASE: u32 = 0x2020_2020;
const EVAL: u32 = u32::from_le_bytes(*b"eval");
const LOCK: u32 = u32::from_le_bytes(*b"lock");
const SESSION: u32 = u32::from_le_bytes(*b"sess");
/// A value of fewer elements has few nodes, or is in the cache.
const ELEMENTS_MIN: u64 = 4096;

/// The first words of a command, by which its lookups are guessed.
pub trait Words<'c>: Copy {
    /// The word at `index`, or an empty one.
    fn word(self, index: usize) -> &'c [u8];
}

impl<'c> Words<'c> for Request<'c> {
    #[inline]
    fn word(self, index: usize) -> &'c [u8] {
        self.arg(index).unwrap_or_default()
    }
}

impl<'c, const N: usize> Words<'c> for [&'c [u8]; N] {
    fn word(self, index: usize) -> &'c [u8] {
        self.get(index).copied().unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    shard: usize,
    table: usize,
    hash: u64,
    ends: Ends,
}

/// Prefetches for the first [`LOOKED_AHEAD`] commands. Only the applier has `touched`. Their keys
/// replace those in `hashed`.
pub fn commands<'c>(
    shared: &Shared,
    touched: Option<&Touched>,
    commands: impl Iterator<Item = (u8, impl Words<'c>)>,
    mut hashed: Option<&mut HashedKeys>,
) {
    let (hasher, order) = (shared.hasher(), shared.order());
    hashed.iter_mut().for_each(|hashed| hashed.begin(hasher));
    let (mut places, mut count) = ([Place::default(); LOOKED_AHEAD], 0);
    // Each command, and which of the places has its key.
    let mut lookups = [None; LOOKED_AHEAD];
    for (lookup, (db, words)) in lookups.iter_mut().zip(commands) {
        let name = words.word(0);
        let key = match name.first_chunk().map(|start| u32::from_le_bytes(*start) | LOWER_CASE) {
            // Parts of long commands have no key in front.
            _ if usize::from(db) >= DATABASES => continue,
            // The first key of a script stands behind its name and a count.
            Some(EVAL) => hasher.key(words.word(3)),
            // The name of a lock and the number of a session are no keys.
            Some(LOCK | SESSION) => continue,
            _ => hasher.key(words.word(1)),
        };
        hashed.iter_mut().for_each(|hashed| hashed.push(key));
        if count == 0 || places[count - 1].hash != key.hash {
            let (shard, table) = (hasher.shard(key.hash), order.table(db.into()));
            shared.prefetch(shard);
            touched.inspect(|touched| touched.prefetch(table, key.hash));
            places[count] = Place { shard, table, hash: key.hash, ends: Ends::of(name) };
            count += 1;
        }
        *lookup = Some((count - 1, words));
    }
    if lookups.iter().flatten().nth(KEYS_MIN - 1).is_none() {
        return;
    }
    let mut shards = Default::default();
    let large = items(shared, hasher, &places[..count], &mut shards);
    if large.iter().any(Option::is_some) {
        let found = lookups
            .iter()
            .flatten()
            .filter_map(|(place, words)| Some((large[*place]?, [words.word(2), words.word(3)])));
        elements(found, hasher, touched.is_some());
    }
}

/// Prefetches the items at these places. Returns the large ones, which `shards` keeps locked.
#[inline(never)]
fn items<'s, 'g>(
    shared: &'s Shared,
    hasher: Hasher,
    places: &[Place],
    shards: &'g mut [Option<RwLockReadGuard<'s, Shard>>; LOOKED_AHEAD],
) -> [Option<&'g Item>; LOOKED_AHEAD] {
    // All locks first: to take one waits for every read of memory before it.
    for (shard, place) in shards.iter_mut().zip(places) {
        *shard = shared.try_read(place.shard).inspect(|shard| one(&shard.tables[place.table]));
    }
    let mut probes = [None; LOOKED_AHEAD];
    for ((probe, shard), place) in probes.iter_mut().zip(&*shards).zip(places) {
        let Some(shard) = shard else { continue };
        *probe = shard.tables[place.table].probe(hasher, place.hash);
        shard.uses.prefetch(Tag::of(place.table, place.hash));
    }
    probes.iter().flatten().for_each(|probe| probe.prefetch_tags());
    let mut items = probes.map(|probe| probe?.likely_item());
    let descend = |items: &mut [Option<&Item>], depth| {
        for (item, place) in items.iter_mut().zip(places) {
            *item = item.filter(|item| item.prefetch(depth, place.ends));
        }
    };
    descend(&mut items, 0);
    let (mut deeper, mut depth) = (items, 1);
    while deeper.iter().any(Option::is_some) {
        descend(&mut deeper, depth);
        depth += 1;
    }
    items
}

/// The same for the keys of one command in database `db`, as far as a cache holds them.
pub fn keys<'c>(shared: &Shared, db: usize, keys: impl Iterator<Item = &'c [u8]>) {
    let Ok(db) = u8::try_from(db) else { return };
    let mut lookups = keys.take(KEYS_MAX).map(|key| (db, [&[], key])).peekable();
    while lookups.peek().is_some() {
        commands(shared, None, lookups.by_ref(), None);
    }
}

/// Prefetches the named field or member of large values and, for a write, its score positions.
fn elements<'a>(
    found: impl Iterator<Item = (&'a Item, [&'a [u8]; 2])>,
    hasher: Hasher,
    applied: bool,
) {
    let mut by_name = SmallVec::<[Descent<'_>; LOOKED_AHEAD]>::new();
    let mut scored = SmallVec::<[_; LOOKED_AHEAD]>::new();
    for (item, [first, second]) in found {
        let Item::Large(large) = item else { continue };
        let (tree, name) = match (item.kind(), &*large.trees) {
            (Kind::Hash | Kind::Set, [fields, ..]) => (fields, first),
            (Kind::SortedSet, [_, members]) if second.is_empty() => (members, first),
            (Kind::SortedSet, [_, members]) => (members, second),
            _ => continue,
        };
        if tree.summary().count >= ELEMENTS_MIN && name.len() <= BYTES_MAX {
            let hash = fields::hash(name, hasher);
            if applied && item.kind() == Kind::SortedSet && first.len() <= LINE {
                scored.push((by_name.len(), hash, &large.trees[0], parse_double(first)));
            }
            by_name.push(Descent::new(tree, u64::from(hash) << u32::BITS | u64::from(u32::MAX)));
        }
    }
    Descent::complete(&mut by_name);
    let mut by_score = SmallVec::<[Descent<'_>; 2 * LOOKED_AHEAD]>::new();
    for (index, hash, tree, new) in scored {
        let mut members = packed::elements(by_name[index].leaf().unwrap_or_default());
        let member = members.find(|member| member.starts_with(&hash.to_be_bytes()));
        let (old, new) = (member.and_then(|it| it.last_chunk().copied()), new.map(score_key));
        for score in [old, new].into_iter().flatten().filter(|_| old != new) {
            by_score.push(Descent::new(tree, u64::from_be_bytes(score).saturating_add(1)));
        }
    }
    Descent::complete(&mut by_score);
}
