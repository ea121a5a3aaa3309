//! The patterns that clients subscribe to, indexed by their literal prefix (T7).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;
use warlock_data::base::pattern::Pattern;
use warlock_data::log::entry::User;

use crate::keyspace::by_user::ByUser;

#[derive(Debug, Default)]
pub(crate) struct Patterns {
    by_prefix: BTreeMap<Vec<u8>, Group>,
    /// Of all different patterns.
    bytes: u64,
    /// Of the different patterns of each user.
    pub(crate) bytes_by_user: ByUser,
    /// The sum over all groups.
    tries: u64,
}

/// The patterns with one literal prefix.
#[derive(Debug, Default)]
struct Group {
    /// Each with its subscriptions.
    by_name: BTreeMap<Arc<[u8]>, Box<(Pattern, ByUser)>>,
    /// How often they may look at a byte of a channel.
    tries: u64,
}

impl Patterns {
    /// Counts a subscription of `user`.
    pub(super) fn insert(&mut self, name: &Arc<[u8]>, user: User) {
        let Some(pattern) = Pattern::parse(name) else { return };
        let (group, bytes) =
            (self.by_prefix.entry(pattern.prefix()).or_default(), name.len() as u64);
        let (_, users) = &mut **group.by_name.entry(Arc::clone(name)).or_insert_with(|| {
            self.bytes += bytes;
            self.tries += pattern.tries();
            group.tries += pattern.tries();
            Box::new((pattern, ByUser::default()))
        });
        if users.of(user) == 0 {
            self.bytes_by_user.change(user, bytes.cast_signed());
        }
        users.change(user, 1);
    }

    /// Takes back an [`insert`](Self::insert).
    pub(super) fn remove(&mut self, name: &[u8], user: User) {
        const INSERTED: &str = "T7: each subscribed pattern is indexed";
        let Some(prefix) = Pattern::parse(name).map(|pattern| pattern.prefix()) else { return };
        let (group, bytes) = (self.by_prefix.get_mut(&prefix).expect(INSERTED), name.len() as u64);
        let (pattern, users) = &mut **group.by_name.get_mut(name).expect(INSERTED);
        users.change(user, -1);
        if users.of(user) == 0 {
            self.bytes_by_user.change(user, -bytes.cast_signed());
        }
        if users.total() == 0 {
            self.bytes -= bytes;
            self.tries -= pattern.tries();
            group.tries -= pattern.tries();
            group.by_name.remove(name);
        }
        if group.by_name.is_empty() {
            self.by_prefix.remove(&prefix);
        }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How often all patterns together may look at a byte of a channel.
    pub(crate) const fn tries(&self) -> u64 {
        self.tries
    }

    /// The same for those that are tried on `channel`.
    pub(super) fn tries_on(&self, channel: &[u8]) -> u64 {
        self.groups(channel).map(|group| group.tries).sum()
    }

    /// The patterns that match `channel`, in ascending order.
    pub(super) fn matching(&self, channel: &[u8]) -> SmallVec<[&[u8]; 4]> {
        let tried = self.groups(channel).flat_map(|group| &group.by_name);
        let matching = tried.filter(|(_, entry)| entry.0.matches(channel));
        let mut names: SmallVec<[&[u8]; 4]> = matching.map(|(name, _)| &**name).collect();
        names.sort_unstable();
        names
    }

    /// The groups whose prefix `channel` has, the longest first.
    fn groups<'p>(&'p self, channel: &[u8]) -> impl Iterator<Item = &'p Group> {
        let mut end = Bound::Included(channel);
        std::iter::from_fn(move || {
            loop {
                let mut before = self.by_prefix.range::<[u8], _>((Bound::Unbounded, end));
                let (prefix, group) = before.next_back()?;
                let common = prefix.iter().zip(channel).take_while(|(a, b)| a == b).count();
                if common == prefix.len() {
                    end = Bound::Excluded(&channel[..common]);
                    return Some(group);
                }
                // A longer prefix of the channel would have come after this one.
                end = Bound::Included(&channel[..common]);
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_finds_what_a_try_of_every_pattern_finds(
            names in prop::collection::btree_set(r"(a|b|\*|\?|\\a|\[ab\]){0,4}", 0..60),
            channel in "[ab]{0,5}",
        ) {
            let (mut patterns, channel) = (Patterns::default(), channel.as_bytes());
            let names = Vec::from_iter(names.iter().map(String::as_bytes));
            names.iter().for_each(|name| patterns.insert(&Arc::from(*name), User::DEFAULT));
            let parsed = || names.iter().map(|name| (*name, Pattern::parse(name).unwrap()));
            let matching = parsed().filter(|(_, it)| it.matches(channel)).map(|(name, _)| name);
            assert_eq!(patterns.matching(channel).to_vec(), Vec::from_iter(matching));
            let tried = parsed().filter(|(_, it)| channel.starts_with(&it.prefix()));
            assert_eq!(patterns.tries_on(channel), tried.map(|(_, it)| it.tries()).sum::<u64>());
            names.iter().for_each(|name| patterns.remove(name, User::DEFAULT));
            assert!(patterns.by_prefix.is_empty());
            assert_eq!([patterns.bytes, patterns.tries, patterns.bytes_by_user.total()], [0; 3]);
        }
    }
}
