//! The index of feeds: which ones a change of a key goes to, and which keys are feeds.
//!
//! It is derived from the hidden record of [`features::feeds`](crate::features::feeds).

use std::sync::Arc;

use warlock_data::base::limits::{FEED_BYTES_MAX, FEEDS_SHARE};
use warlock_data::log::entry::User;
use warlock_data::value::stream::feed::Bounds;
use wincode::{SchemaRead, SchemaWrite};

use super::by_user::ByUser;

/// What `FEED.CREATE` has said.
#[derive(Clone, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Feed {
    pub db: u8,
    pub name: Vec<u8>,
    pub prefix: Vec<u8>,
    pub has_values: bool,
    pub entries_max: u64,
    pub age_ms_max: Option<u64>,
    /// User 0 before feature version 4. The creators are stored behind the record of all feeds.
    #[wincode(skip(default_val = User::ANONYMOUS))]
    pub creator: User,
}

impl Feed {
    /// The date at which an entry of the date `ms` is too old.
    pub fn due_ms(&self, ms: u64) -> u64 {
        self.age_ms_max.map_or(u64::MAX, |age| ms.saturating_add(age))
    }

    /// The date of the oldest entry that is not too old at the date `now_ms`.
    pub(crate) fn kept_ms(&self, now_ms: u64) -> u64 {
        self.age_ms_max.map_or(0, |age| (now_ms + 1).saturating_sub(age))
    }
}

/// The feeds of a replica.
#[derive(Debug, Default)]
pub struct Feeds {
    /// `None` while there is no feed.
    pub index: Option<Arc<FeedIndex>>,
    /// No feed needs trimming before this date. It may be too early, and is no part of the state.
    pub due_ms: u64,
    /// While keys are evicted, no feed grows beyond so many bytes: more keys would go for it.
    pub(crate) growth_bytes_max: Option<u64>,
    /// Room to put an entry together.
    pub entry: Vec<u8>,
}

impl Feeds {
    /// Has the next batch look at every feed, because the bounds may be lower than they were.
    pub(crate) const fn recheck(&mut self) {
        self.due_ms = 0;
    }

    /// The feed with this name.
    pub fn named(&self, db: usize, name: &[u8]) -> Option<&Feed> {
        self.index.as_ref()?.named(db, name)
    }
}

/// At least one feed.
#[derive(Debug)]
pub struct FeedIndex {
    /// In the order of database and prefix.
    feeds: Vec<Feed>,
    /// For each feed, the nearest one before it that covers all its keys.
    wider: Vec<Option<usize>>,
    /// The hash of each name.
    hashes: Vec<u64>,
    /// The places of the feeds in the order of their names.
    by_name: Vec<usize>,
    /// A [bit](length_bit) for the length of each name.
    lengths: u64,
}

impl FeedIndex {
    /// `None` without any feed.
    pub fn new(mut feeds: Vec<Feed>, hash: impl Fn(&[u8]) -> u64) -> Option<Self> {
        feeds.sort_by(|a, b| (a.db, &a.prefix, &a.name).cmp(&(b.db, &b.prefix, &b.name)));
        let wider = feeds.iter().enumerate().map(|(place, feed)| {
            feeds[..place].iter().rposition(|it| covers(it, feed.db.into(), &feed.prefix))
        });
        let mut by_name: Vec<usize> = (0..feeds.len()).collect();
        by_name.sort_by_key(|place| (&feeds[*place].name, feeds[*place].db));
        let index = Self {
            wider: wider.collect(),
            hashes: feeds.iter().map(|feed| hash(&feed.name)).collect(),
            by_name,
            lengths: feeds.iter().fold(0, |bits, feed| bits | length_bit(&feed.name)),
            feeds,
        };
        (!index.feeds.is_empty()).then_some(index)
    }

    /// All feeds, each with the hash of its name.
    pub fn all(&self) -> impl Iterator<Item = (&Feed, u64)> {
        self.feeds.iter().zip(self.hashes.iter().copied())
    }

    /// The feeds whose prefix `key` has, each with the hash of its name.
    #[inline]
    pub fn covering(&self, db: usize, key: &[u8]) -> impl Iterator<Item = (&Feed, u64)> {
        // Whatever stands between a prefix and a key that has it, has it too.
        let behind = self.feeds.partition_point(|it| (it.db.into(), &it.prefix[..]) <= (db, key));
        let places = std::iter::successors(behind.checked_sub(1), |place| self.wider[*place]);
        let feeds = places.map(|place| (&self.feeds[place], self.hashes[place]));
        feeds.filter(move |(feed, _)| covers(feed, db, key))
    }

    /// How many feeds each user has created.
    pub(crate) fn creators(&self) -> ByUser {
        let mut creators = ByUser::default();
        self.feeds.iter().for_each(|feed| creators.change(feed.creator, 1));
        creators
    }

    /// The most feeds that one key is under.
    pub(crate) fn overlap(&self) -> usize {
        let count = |feed: &Feed| self.covering(feed.db.into(), &feed.prefix).count();
        self.feeds.iter().map(count).max().unwrap_or(0)
    }

    /// The feed with this name.
    #[inline]
    pub fn named(&self, db: usize, name: &[u8]) -> Option<&Feed> {
        self.namesakes(name).find(|feed| usize::from(feed.db) == db)
    }

    /// The feeds with this name, in any database.
    #[inline]
    pub fn namesakes(&self, name: &[u8]) -> impl Iterator<Item = &Feed> {
        let places = if self.lengths & length_bit(name) == 0 { &[] } else { &self.by_name[..] };
        let first = places.partition_point(|place| self.feeds[*place].name[..] < *name);
        let feeds = places[first..].iter().map(|place| &self.feeds[*place]);
        feeds.take_while(move |feed| feed.name == name)
    }

    /// What `feed` may keep if the data may take `memory_max`. Feeds are never evicted, and each
    /// eviction adds to them, so together they get only a share of the memory.
    pub fn bounds(&self, feed: &Feed, memory_max: Option<u64>) -> Bounds {
        let share = memory_max.unwrap_or(u64::MAX) / (FEEDS_SHARE * self.feeds.len() as u64);
        Bounds { entries: feed.entries_max, bytes: share.min(FEED_BYTES_MAX) }
    }
}

#[inline]
fn covers(feed: &Feed, db: usize, key: &[u8]) -> bool {
    usize::from(feed.db) == db && key.starts_with(&feed.prefix)
}

const fn length_bit(name: &[u8]) -> u64 {
    1 << (name.len() % u64::BITS as usize)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn word() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0..3_u8, 0..4)
    }

    proptest! {
        #[test]
        fn it_finds_what_a_look_at_every_feed_finds(
            all in prop::collection::btree_map((0..2_u8, word()), word(), 1..20),
            db in 0..3_usize,
            key in word(),
        ) {
            let feeds = all.into_iter().map(|((db, name), prefix)| {
                let (has_values, creator) = (false, User::ANONYMOUS);
                Feed { db, name, prefix, has_values, entries_max: 1, age_ms_max: None, creator }
            });
            let index = FeedIndex::new(feeds.collect(), |_| 0).unwrap();
            let mut found: Vec<_> = index.covering(db, &key).map(|(feed, _)| feed).collect();
            found.reverse();
            let covering: Vec<_> = index.feeds.iter().filter(|it| covers(it, db, &key)).collect();
            assert_eq!(found, covering);
            let named = index.feeds.iter().find(|it| (it.db.into(), &it.name) == (db, &key));
            assert_eq!(index.named(db, &key), named);
        }
    }
}
