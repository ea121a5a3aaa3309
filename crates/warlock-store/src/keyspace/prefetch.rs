//! Prefetches the keys that a batch is about to look up.
//!
//! A lookup follows pointers that are rarely cached: shard, segment, hash table, item. The lookups
//! of different keys are independent. Taking each step for all keys before the next step for any
//! lets the processor wait for many cache misses at once. Only the hashes are kept.

pub(crate) mod hashed;

use parking_lot::RwLockReadGuard;
use smallvec::SmallVec;

use crate::base::limits::{DATABASES, LOOKED_AHEAD};
use crate::base::number::parse_double;
use crate::base::placement::{Hasher, Key};
use crate::base::prefetch::{BYTES_MAX, Ends, LINE, one};
use crate::keyspace::shared::Shared;
use crate::keyspace::touched::Touched;
use crate::storage::Shard;
use crate::storage::uses::Tag;
use crate::value::item::Item;
use crate::value::sorted::score_key;
use crate::value::tree::Descent;
use crate::value::{Kind, fields, packed};

/// With fewer keys, prefetching costs more than it saves.
const KEYS_MIN: usize = 4;
/// More keys would evict the first ones from the cache.
const KEYS_MAX: usize = 1024;
/// The bit that makes a letter lower case.
const LOWER_CASE: u8 = 0x20;
/// A value of fewer elements has few nodes, or is in the cache.
const ELEMENTS_MIN: u64 = 4096;

/// What a command will probably look up, judging by its arguments alone.
#[derive(Clone, Copy, Debug, Default)]
struct Lookup<'c> {
    /// Which of the places has its key.
    place: usize,
    /// The two words behind the key, or empty ones.
    words: [&'c [u8]; 2],
}

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    table: usize,
    hash: u64,
    ends: Ends,
}

/// Prefetches for the first [`LOOKED_AHEAD`] commands. Only the applier has `touched`. `keep` gets
/// each key with its hash.
pub(crate) fn commands<'c>(
    shared: &Shared,
    touched: Option<&Touched>,
    commands: impl Iterator<Item = (u8, [&'c [u8]; 4])>,
    mut keep: impl FnMut(Key<'c>),
) {
    let (hasher, order) = (shared.hasher(), shared.order());
    let mut places = SmallVec::<[Place; LOOKED_AHEAD]>::new();
    let mut lookups = SmallVec::<[Lookup<'_>; LOOKED_AHEAD]>::new();
    // Parts of long commands have no key in front.
    let commands = commands.take(LOOKED_AHEAD).filter(|(db, _)| usize::from(*db) < DATABASES);
    for (db, [name, key, words @ ..]) in commands {
        let start = name.first_chunk().map(|start| start.map(|letter| letter | LOWER_CASE));
        let (key, words) = match start.as_ref() {
            // The first key of a script stands behind its name and a count.
            Some(b"eval") => (words[1], Default::default()),
            // The name of a lock is no key.
            Some(b"lock") => continue,
            _ => (key, words),
        };
        let (table, ends) = (order.table(db.into()), Ends::of(name));
        let place = Place { table, hash: hasher.hash(key), ends };
        keep(Key { bytes: key, hash: place.hash });
        if places.last().is_none_or(|last| last.hash != place.hash) {
            shared.prefetch(hasher.shard(place.hash));
            touched.inspect(|touched| touched.prefetch(place.table, place.hash));
            places.push(place);
        }
        lookups.push(Lookup { place: places.len() - 1, words });
    }
    if lookups.len() < KEYS_MIN {
        return;
    }
    // All locks first: to take one waits for every read of memory before it.
    let mut shards: [Option<RwLockReadGuard<'_, Shard>>; LOOKED_AHEAD] = Default::default();
    for (shard, place) in shards.iter_mut().zip(&places) {
        *shard = shared.try_read(hasher.shard(place.hash));
        shard.iter().for_each(|shard| one(&shard.tables[place.table]));
    }
    let mut items: [Option<&Item>; LOOKED_AHEAD] = Default::default();
    let locked = || shards.iter().zip(&places).filter_map(|(it, at)| Some((it.as_deref()?, at)));
    for (shard, place) in locked() {
        shard.tables[place.table].prefetch(hasher, place.hash, 0);
        shard.uses.prefetch(Tag::of(place.table, place.hash));
    }
    for (shard, place) in locked() {
        shard.tables[place.table].prefetch(hasher, place.hash, 1);
    }
    for ((item, shard), place) in items.iter_mut().zip(&shards).zip(&places) {
        let Some(shard) = shard else { continue };
        *item = shard.tables[place.table].prefetch(hasher, place.hash, 2);
    }
    let (mut deeper, mut depth) = (items, 0);
    while deeper.iter().any(Option::is_some) {
        for (item, place) in deeper.iter_mut().zip(&places) {
            *item = item.filter(|item| item.prefetch(depth, place.ends));
        }
        depth += 1;
    }
    if depth > 1 {
        let found = lookups.iter().filter_map(|it| Some((items[it.place]?, it.words)));
        elements(found, hasher, touched.is_some());
    }
}

/// The same for the keys of one command in database `db`, as far as a cache holds them.
pub(crate) fn keys<'c>(shared: &Shared, db: usize, keys: impl Iterator<Item = &'c [u8]>) {
    let Ok(db) = u8::try_from(db) else { return };
    let mut lookups = keys.take(KEYS_MAX).map(|key| (db, [&[], key, &[], &[]])).peekable();
    while lookups.peek().is_some() {
        commands(shared, None, lookups.by_ref(), drop);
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
