//! The quotas of key prefixes, and the sums of their keys (T8).
//!
//! Every change of a key updates the sums. A command is judged by the sums from before its entry,
//! so that a transaction is stopped by its own writes only far beyond the limit.
//!
//! A quota that covers the prefix of an app also has the sums of its [other state](AppUsage) (T10).

use std::collections::BTreeSet;
use std::mem;

use warlock_data::base::limits::{
    APP_CACHE_SHARE, APP_RESERVE_SHARE, DATABASES, PARTS, QUOTA_EXCESS_BYTES_LEAST,
    QUOTA_EXCESS_SHARE,
};
use warlock_data::base::placement::{Hasher, Key};
use warlock_data::base::version::{Feature, Version};
use warlock_data::log::entry::User;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::app_usage::{AppUsage, Charge, Resource};
use super::pass_position::PassPosition;

/// All quotas of a cluster.
#[derive(Debug, Default)]
pub struct Quotas {
    /// In the order of their prefixes, of which none begins with another.
    all: Vec<Quota>,
    /// The places of those that the current entry has changed.
    unsettled: Vec<usize>,
    /// The places of those that differ from their records.
    unstored: BTreeSet<usize>,
    /// How many are full.
    full: usize,
    /// The lowest position up to which one is counted, unless all are counted.
    counting_at: Option<PassPosition>,
    /// The users of apps in ascending order, each with the index of its quota.
    app_users: Vec<(User, usize)>,
}

#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub struct Quota {
    pub(crate) prefix: Vec<u8>,
    pub(crate) max_bytes: u64,
    /// The sums have only the keys before this position.
    pub(crate) counted_to: PassPosition,
    /// By table, so that a database can be emptied or exchanged without a look at its keys.
    pub(crate) sums: [u64; DATABASES],
    /// The use before the current entry; 0 until all keys are counted.
    #[wincode(skip(default_val = 0))]
    settled_bytes: u64,
    /// The users of the apps whose prefixes the quota covers.
    #[wincode(skip)]
    pub(crate) app_users: Vec<User>,
    /// What those apps hold beside keys.
    #[wincode(skip)]
    pub(crate) app_usage: AppUsage,
}

/// A quota as of the last batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaUse {
    /// What the limited keys begin with.
    pub prefix: Vec<u8>,
    /// The limit.
    pub max_bytes: u64,
    /// The accounted size of the keys that are counted, and of all in `app_usage`.
    pub used_bytes: u64,
    /// What apps hold beside keys, if the quota covers any app.
    pub app_usage: Option<AppUsage>,
    /// All keys are counted, so the quota is enforced.
    pub is_counted: bool,
}

impl Quotas {
    pub(crate) fn new(all: Vec<Quota>) -> Self {
        let full = all.iter().filter(|quota| quota.is_full()).count();
        let mut app_users = Vec::new();
        for (index, quota) in all.iter().enumerate() {
            app_users.extend(quota.app_users.iter().map(|user| (*user, index)));
        }
        app_users.sort_unstable();
        let mut quotas = Self { all, full, app_users, ..Self::default() };
        quotas.note_counted(PassPosition::START, &[]);
        quotas
    }

    /// Records that the accounted size of a key has changed.
    #[inline(always)]
    pub(crate) fn note(
        &mut self,
        table: usize,
        key: Key<'_>,
        hasher: Hasher,
        sizes: impl FnOnce() -> [u64; 2],
    ) {
        if !self.all.is_empty() && table < DATABASES {
            let position = PassPosition { table, shard: hasher.shard(key.hash), hash: key.hash };
            self.change(position, key.bytes, sizes());
        } else if self.has_apps()
            && table == PARTS
            && let Some((resource, _, object)) = Resource::of_object_record(key.bytes)
        {
            self.change_object(resource, object, sizes());
        }
    }

    #[cold]
    fn change_object(&mut self, resource: Resource, key: &[u8], [before, after]: [u64; 2]) {
        if let Some(index) = self.place_of(key).filter(|index| self.all[*index].is_of_app()) {
            self.change_app_usage(index, resource, after.cast_signed() - before.cast_signed());
        }
    }

    /// Counts a charge if its user is that of an app with a quota.
    pub(crate) fn charge(&mut self, (user, resource, difference): Charge) {
        if let Some(index) = self.index_of_user(user) {
            self.change_app_usage(index, resource, difference);
        }
    }

    fn change_app_usage(&mut self, index: usize, resource: Resource, difference: i64) {
        let sum = &mut self.all[index].app_usage[resource];
        *sum = sum.checked_add_signed(difference).expect("T10: the record was counted");
        if difference != 0 && !self.unsettled.contains(&index) {
            self.unsettled.push(index);
        }
    }

    #[inline(never)]
    fn change(&mut self, position: PassPosition, key: &[u8], [before, after]: [u64; 2]) {
        if before != after
            && let Some(place) = self.place_of(key)
            && position < self.all[place].counted_to
            && (after > 0 || !mutant!(QuotaMissesDeletion))
        {
            let sum = &mut self.all[place].sums[position.table];
            *sum = (*sum + after).checked_sub(before).expect("T8: the key was counted");
            if !self.unsettled.contains(&place) {
                self.unsettled.push(place);
            }
        }
    }

    /// Gives a table other sums, or none, and returns those that it had.
    pub(crate) fn exchange(&mut self, table: usize, mut sums: Vec<u64>) -> Vec<u64> {
        sums.resize(self.all.len(), 0);
        for (quota, sum) in self.all.iter_mut().zip(&mut sums) {
            mem::swap(&mut quota.sums[table], sum);
        }
        self.unsettled = (0..self.all.len()).collect();
        sums
    }

    /// Records that the count has reached `next`, and the sums that it has found on its way.
    pub(crate) fn note_counted(&mut self, next: PassPosition, found: &[[u64; DATABASES]]) {
        for (quota, found) in self.all.iter_mut().zip(found) {
            quota.sums.iter_mut().zip(found).for_each(|(sum, more)| *sum += more);
            quota.counted_to = quota.counted_to.max(next);
        }
        let positions = self.all.iter().map(|quota| quota.counted_to);
        self.counting_at = positions.min().filter(|position| *position < PassPosition::END);
        self.unsettled = (0..self.all.len()).collect();
        self.settle();
    }

    /// Has the next entry judged by the present sums.
    #[inline]
    pub(crate) fn settle(&mut self) {
        if !self.unsettled.is_empty() {
            self.settle_changed();
        }
    }

    #[inline(never)]
    fn settle_changed(&mut self) {
        while let Some(place) = self.unsettled.pop() {
            let quota = &mut self.all[place];
            self.full -= usize::from(quota.is_full());
            quota.settled_bytes = if quota.is_counted() { quota.used_bytes() } else { 0 };
            self.full += usize::from(quota.is_full());
            self.unstored.insert(place);
        }
    }

    pub(crate) fn next_unstored(&mut self) -> Option<usize> {
        self.unstored.pop_first()
    }

    #[inline]
    pub(crate) fn all(&self) -> &[Quota] {
        &self.all
    }

    #[inline]
    pub const fn is_any_full(&self) -> bool {
        self.full > 0
    }

    /// Whether later batches have keys to count.
    pub const fn is_counting(&self) -> bool {
        self.counting_at.is_some()
    }

    pub(crate) const fn counting_at(&self) -> Option<PassPosition> {
        self.counting_at
    }

    /// The quota of `key`, if it has one that is full.
    pub fn full_at(&self, key: &[u8]) -> Option<&Quota> {
        self.place_of(key).map(|place| &self.all[place]).filter(|quota| quota.is_full())
    }

    /// The quota of `key`, if it has one that is enforced.
    pub fn of(&self, key: &[u8]) -> Option<&Quota> {
        self.place_of(key).map(|place| &self.all[place]).filter(|quota| quota.is_counted())
    }

    /// The quota of the app whose user this is, if it has one.
    #[inline]
    pub(crate) fn of_user(&self, user: User) -> Option<&Quota> {
        self.index_of_user(user).map(|index| &self.all[index])
    }

    #[inline]
    pub(crate) fn index_of_user(&self, user: User) -> Option<usize> {
        let found = self.app_users.binary_search_by_key(&user, |(user, _)| *user);
        found.ok().map(|at| self.app_users[at].1)
    }

    /// Whether any quota covers an app.
    #[inline]
    pub const fn has_apps(&self) -> bool {
        !self.app_users.is_empty()
    }

    /// Whether there is none.
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether the current entry has changed one.
    #[inline]
    pub const fn is_any_changed(&self) -> bool {
        !self.unsettled.is_empty()
    }

    /// A quota that the current entry has grown, and that is far beyond its limit. One that was
    /// full counts only if the entry `has_forced` a write that a full quota refuses, so that
    /// consumers go on.
    pub fn overrun(&self, has_forced: bool, version: Version) -> Option<&Quota> {
        let is_overrun = |quota: &Quota| {
            let (before, now) = (quota.settled_bytes, quota.used_bytes());
            let end = excess_end(quota.max_bytes);
            let is_far = match version.has(Feature::ExactLimits) {
                true => now >= end && (has_forced || !quota.is_full()) && quota.is_counted(),
                false => before >= end && has_forced,
            };
            is_far && now > before
        };
        let places = self.unsettled.iter().filter(|place| is_overrun(&self.all[**place]));
        places.min().map(|place| &self.all[*place])
    }

    pub(crate) fn place_of(&self, key: &[u8]) -> Option<usize> {
        let behind = self.all.partition_point(|quota| quota.prefix[..] <= *key);
        behind.checked_sub(1).filter(|place| self.all[*place].covers(key))
    }
}

impl Quota {
    pub(crate) fn new(prefix: Vec<u8>, max_bytes: u64) -> Self {
        let (counted_to, sums) = (PassPosition::START, [0; DATABASES]);
        let (app_users, app_usage) = Default::default();
        Self { prefix, max_bytes, counted_to, sums, settled_bytes: 0, app_users, app_usage }
    }

    /// Whether the quota covers the prefix of an app.
    pub const fn is_of_app(&self) -> bool {
        !self.app_users.is_empty()
    }

    /// Whether the quota's apps may add this many bytes of locks, sessions, waits or subscriptions.
    /// These have a reserve, so that a page can still connect and delete when keys have filled the
    /// quota.
    pub(crate) fn admits_for_app(&self, bytes: u64) -> bool {
        !self.is_counted()
            || self.used_bytes() + bytes <= self.max_bytes
            || self.app_usage.reserved() + bytes <= self.max_bytes / APP_RESERVE_SHARE
    }

    /// The bytes that the quota's apps may have of each resource that can be dropped at any time.
    pub(crate) const fn cache_bytes_max(&self) -> u64 {
        self.max_bytes / APP_CACHE_SHARE
    }

    /// The bytes by which a resource would exceed `cache_bytes_max` with `added` more.
    pub(crate) fn cache_excess(&self, resource: Resource, added: u64) -> u64 {
        (self.app_usage[resource] + added).saturating_sub(self.cache_bytes_max())
    }

    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    /// The error reply to a command that it refuses.
    pub fn refusal(&self) -> String {
        refusal(&self.prefix, self.max_bytes, self.is_full())
    }

    /// Whether it is far beyond its limit once `added` bytes have replaced `removed` ones.
    pub fn is_overrun_by(&self, added: u64, removed: u64) -> bool {
        added > removed && self.used_bytes() + (added - removed) >= excess_end(self.max_bytes)
    }

    pub(crate) fn usage(&self) -> QuotaUse {
        QuotaUse {
            prefix: self.prefix.clone(),
            max_bytes: self.max_bytes,
            used_bytes: self.used_bytes(),
            app_usage: self.is_of_app().then_some(self.app_usage),
            is_counted: self.is_counted(),
        }
    }

    fn used_bytes(&self) -> u64 {
        self.sums.iter().sum::<u64>() + self.app_usage.total()
    }

    fn is_counted(&self) -> bool {
        self.counted_to == PassPosition::END
    }

    const fn is_full(&self) -> bool {
        self.settled_bytes >= self.max_bytes
    }
}

/// The use that no request may cause, under a quota of `max_bytes`.
fn excess_end(max_bytes: u64) -> u64 {
    max_bytes.saturating_add((max_bytes / QUOTA_EXCESS_SHARE).max(QUOTA_EXCESS_BYTES_LEAST))
}

fn refusal(prefix: &[u8], max_bytes: u64, is_full: bool) -> String {
    let state = if is_full { "is full" } else { "has no room for so much" };
    format!(
        "OOM the quota of {max_bytes} bytes for the prefix '{}' {state}: the command was not \
         executed. Delete keys, or raise it with `warlock-admin quota set`",
        shown_prefix(prefix)
    )
}

impl QuotaUse {
    /// Whether a request with so many bytes for it could not run even if it were empty.
    #[must_use]
    pub fn is_too_small_for(&self, bytes: u64) -> bool {
        self.is_counted && bytes >= excess_end(self.max_bytes)
    }

    /// The error reply to such a request.
    #[must_use]
    pub fn refusal(&self) -> String {
        refusal(&self.prefix, self.max_bytes, self.used_bytes >= self.max_bytes)
    }
}

/// Shows a prefix unchanged if it is printable UTF-8, and otherwise with escapes. This is for
/// replies, which must never change.
pub(crate) fn shown_prefix(prefix: &[u8]) -> String {
    match str::from_utf8(prefix) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => prefix.escape_ascii().to_string(),
    }
}
