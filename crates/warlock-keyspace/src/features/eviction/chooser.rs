//! Chooses [victims] on the master, by what this replica knows of the use of keys.
//!
//! A cursor goes round all keys in the order of their hashes, which is a random order. Each round
//! looks at `maxmemory-samples` times as many bytes as it needs, and takes the coldest of them. It
//! changes nothing in the state.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};

use warlock_data::base::limits::{DATABASES, PASSED_PER_ROUND, VICTIMS_MAX};
use warlock_data::storage::Shard;
use warlock_data::storage::uses::Tag;
use warlock_data::value::item::Item;

use super::victims::{self, Marks, Place, may_take};
use super::{random_deadline, unpinned_volatile};
use crate::keyspace::Keyspace;

/// Where the search continues, and the victims that are on their way through the log.
#[derive(Debug, Default)]
pub struct Chooser {
    /// The next hash to look at.
    cursor: u64,
    /// Oldest first.
    rounds: VecDeque<Round>,
    /// The victims of all of these.
    named: BTreeSet<Place>,
    /// Nothing was found, so there is no search before this log time unless the memory is full.
    rests_until_us: u64,
}

#[derive(Debug)]
struct Round {
    slot: u64,
    log_time_us: u64,
    bytes: u64,
    places: Vec<Place>,
}

/// The coldest is the least. Of equally cold ones the largest is, so that fewer keys are lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Candidate {
    heat: u64,
    bytes: Reverse<u64>,
    place: Place,
}

/// The keys that a round has looked at.
#[derive(Debug)]
struct Search<'k> {
    keyspace: &'k Keyspace,
    named: &'k BTreeSet<Place>,
    candidates: Vec<Candidate>,
    /// Those of all candidates, and how many are enough.
    bytes: u64,
    bytes_wanted: u64,
    /// Keys and ranges of hashes that were looked at.
    passed: usize,
}

impl Chooser {
    /// The content of a directive, if the data needs more victims than have been named.
    /// `is_urgent` if the data is beyond its limit, and something can be evicted.
    pub fn choose(&mut self, keyspace: &Keyspace, is_urgent: bool) -> Option<Vec<u8>> {
        let state = &keyspace.state;
        let (marks, log_time_us) = (Marks::of(state)?, state.clock.log_time_us);
        self.end_rounds(|round| round.log_time_us.saturating_add(PATIENCE_US) <= log_time_us);
        let coming: u64 = self.rounds.iter().map(|round| round.bytes).sum();
        let staying = state.stats.used_bytes.saturating_sub(coming);
        if staying < marks.high || (log_time_us < self.rests_until_us && !is_urgent) {
            return None;
        }
        let chosen = self.coldest(keyspace, staying - marks.low + 1);
        if chosen.is_empty() {
            self.rests_until_us = log_time_us.saturating_add(REST_US);
            return None;
        }
        let bytes = chosen.iter().map(|it| it.bytes.0).sum();
        let places: Vec<Place> = chosen.iter().map(|it| it.place).collect();
        let digests = places.iter().filter_map(|it| Some((*it, digest_at(keyspace, *it)?)));
        let content = victims::encode(state.slot, digests);
        self.named.extend(&places);
        self.rounds.push_back(Round { slot: state.slot, log_time_us, bytes, places });
        Some(content)
    }

    /// Records that a directive with this content is applied. Earlier ones cannot follow it.
    pub fn note_applied(&mut self, content: &[u8]) {
        self.end_rounds(|round| Some(round.slot) <= victims::slot_of(content));
    }

    fn end_rounds(&mut self, is_over: impl Fn(&Round) -> bool) {
        while let Some(round) = self.rounds.pop_front_if(|round| is_over(round)) {
            round.places.iter().for_each(|place| _ = self.named.remove(place));
        }
    }

    /// Victims for `needed` bytes, or for fewer if that would take keys that are not cold.
    fn coldest(&mut self, keyspace: &Keyspace, needed: u64) -> Vec<Candidate> {
        let samples = samples(keyspace);
        let mut search = Search {
            keyspace,
            named: &self.named,
            candidates: Vec::new(),
            bytes: 0,
            bytes_wanted: needed.saturating_mul(samples),
            passed: 0,
        };
        let has_seen_all = search.walk(&mut self.cursor);
        if !has_seen_all && search.lacks_keys() {
            search.draw_volatile();
        }
        let mut candidates = search.candidates;
        candidates.sort_unstable();
        candidates.dedup();
        let seen: u64 = candidates.iter().map(|it| it.bytes.0).sum();
        let mut left = if has_seen_all { needed } else { needed.min(seen.div_ceil(samples)) };
        let is_needed = |it: &Candidate| {
            let is_needed = left > 0;
            left = left.saturating_sub(it.bytes.0);
            is_needed
        };
        candidates.into_iter().take(VICTIMS_MAX).take_while(is_needed).collect()
    }
}

impl Search<'_> {
    /// Looks at the keys of all databases from `cursor` on. Returns whether it has seen them all.
    fn walk(&mut self, cursor: &mut u64) -> bool {
        let Keyspace { shared, state } = self.keyspace;
        let (hasher, stats) = (shared.hasher(), &state.stats.databases[..DATABASES]);
        let keys: u64 = stats.iter().map(|db_stats| db_stats.keys).sum();
        let takes_any = state.settings.eviction.takes_any_key();
        if keys == 0 || (!takes_any && unpinned_volatile(state) < keys.div_ceil(RARE_SHARE)) {
            return false;
        }
        let width = (u64::MAX / keys).saturating_mul(KEYS_PER_RANGE);
        // How many hashes have not been looked at, beside the one at the cursor.
        let mut unseen = u64::MAX;
        while !self.is_over() {
            let (first, shard) = (*cursor, hasher.shard(*cursor));
            let last = first.saturating_add(width.min(unseen)).min(*hasher.hashes(shard).end());
            let guard = shared.read(shard);
            for table in (0..DATABASES).filter(|table| stats[*table].keys > 0) {
                let items = guard.tables[table].walk_some(hasher, shard, first);
                for (hash, item) in items.take_while(|(hash, _)| *hash <= last) {
                    self.consider(&guard, (table, hash), &item);
                }
            }
            self.passed += 1;
            *cursor = last.wrapping_add(1);
            let Some(rest) = (unseen - (last - first)).checked_sub(1) else { return true };
            unseen = rest;
        }
        false
    }

    /// Looks at some runs of the index of deadlines, which has no pinned keys to look past.
    fn draw_volatile(&mut self) {
        let Keyspace { shared, state } = self.keyspace;
        let (hasher, mut scope) = (shared.hasher(), self.keyspace.view(0));
        scope.seed = state.slot;
        for _ in 0..RUNS.min(unpinned_volatile(state)) {
            let Some((table, first)) = random_deadline(&mut scope) else { return };
            let sets = state.stats.databases[table].deadlines.unpinned();
            let set = &sets[usize::from(first.0.is_date())];
            for (_, hash) in set.range(first..).chain(set.range(..first)).take(RUN_LENGTH) {
                let guard = shared.read(hasher.shard(*hash));
                if let Some(item) = guard.tables[table].find_hash(hasher, *hash, &|_| true) {
                    self.consider(&guard, (table, *hash), &item);
                }
            }
        }
    }

    fn consider(&mut self, shard: &Shard, place @ (table, hash): Place, item: &Item) {
        let Keyspace { shared, state } = self.keyspace;
        self.passed += 1;
        if may_take(state.settings.eviction, item) && !self.named.contains(&place) {
            let meter = shared.usage.meter(state.clock.log_time_us);
            // A key without a record was the coldest of its bucket, or has not been used for long.
            let heat = shard.uses.of(Tag::of(table, hash), meter).map_or(0, |it| it.heat(meter));
            let bytes = item.footprint();
            self.candidates.push(Candidate { heat, bytes: Reverse(bytes), place });
            self.bytes += bytes;
        }
    }

    fn is_over(&self) -> bool {
        self.passed >= PASSED_PER_ROUND || (!self.lacks_keys() && self.bytes >= self.bytes_wanted)
    }

    /// Whether there are too few candidates to tell cold keys from hot ones.
    fn lacks_keys(&self) -> bool {
        (self.candidates.len() as u64) < samples(self.keyspace) * CANDIDATES_PER_SAMPLE
    }
}

fn samples(keyspace: &Keyspace) -> u64 {
    u64::from(keyspace.state.settings.tuning.samples).min(SAMPLES_MAX)
}

fn digest_at(Keyspace { shared, state }: &Keyspace, (table, hash): Place) -> Option<u64> {
    let (hasher, policy) = (shared.hasher(), state.settings.eviction);
    let guard = shared.read(hasher.shard(hash));
    let item = guard.tables[table].find_hash(hasher, hash, &|item| may_take(policy, item))?;
    Some(item.digest(table))
}

/// A directive that has not been applied after so long is taken for lost.
const PATIENCE_US: u64 = 1_000_000;
const REST_US: u64 = 100_000;

/// With a higher `maxmemory-samples` a round would find too few victims to keep up.
const SAMPLES_MAX: u64 = 64;

/// A round has at least so many candidates for each of `maxmemory-samples`.
const CANDIDATES_PER_SAMPLE: u64 = 16;

/// About so many keys are in one range of hashes.
const KEYS_PER_RANGE: u64 = 32;

/// If fewer than one key in so many has a deadline, they are found by their index.
const RARE_SHARE: u64 = 16;
const RUNS: u64 = 32;
const RUN_LENGTH: usize = 16;
