//! The part of the state that only the applier accesses.

use std::sync::Arc;

use warlock_data::access::{Access, Account, Denial};
use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::{CLIENTS, DATABASES, TRANSACTION_WORK_MAX};
use warlock_data::base::placement::{Key, Order};
use warlock_data::base::version::Version;
use warlock_data::log::entry::{Arrival, Caller, ConnectionId, User};
use warlock_data::storage::Holder;
use warlock_data::value::item::Item;
use warlock_resp::mutant;

use super::app_usage::{Charge, Resource};
use super::clients::topics::Topic;
use super::clients::{Client, Clients};
use super::counts::EtcdTally;
use super::events::live::{LiveChange, Subject};
use super::events::{Event, Events};
use super::feeds::{Feed, FeedIndex, Feeds};
use super::image::{Image, Past};
use super::locks::deadlines::{DeadlineChange, LockDeadlines};
use super::locks::holdings::{HoldingChange, LockHoldings};
use super::locks::tally::{LockTally, LockTallyMark};
use super::pass_position::PassPosition;
use super::quotas::Quotas;
use super::redis_size::RedisSize;
use super::refusals::Context;
use super::reserve::{Reserve, Scarcity, Shortage};
use super::settings::{Policy, Settings};
use super::stats::{DatabaseStats, KeyspaceStats};
use super::touched::Touched;
use crate::keyspace::notification::{Classes, Notification};
use crate::keyspace::visibility::Named;

/// Statistics, indexes, and the context of the current step.
#[derive(Debug, Default)]
pub struct State {
    pub stats: KeyspaceStats,
    pub order: Order,
    pub touched: Touched,
    /// The slot of the current batch.
    pub slot: u64,
    /// The time of the current batch.
    pub clock: Clock,
    /// Bytes that the data may take, if the log has said that.
    pub memory_max: Option<u64>,
    /// Nodes reject commands that need space. They cannot see those in scripts, so the state must.
    pub shortage: Option<Shortage>,
    pub reserve: Reserve,
    /// What the log has said of the size of a backing Redis.
    pub redis_size: Option<RedisSize>,
    pub quotas: Quotas,
    /// The limit of the master, which holds unless the settings have one.
    pub master_memory_max: Option<u64>,
    pub(crate) unpinning: Option<PassPosition>,
    pub settings: Settings,
    pub access: Arc<Access>,
    pub clients: Clients,
    /// The user of the current step.
    pub user: User,
    /// The client that sent the current entry, if the entry names it.
    pub caller: Option<Caller>,
    /// The connection of this node whose command is executed, if its entry names it.
    pub author: Option<ConnectionId>,
    pub locking: Locking,
    pub lock_tally: LockTally,
    pub lock_holdings: LockHoldings,
    pub(crate) lock_deadlines: LockDeadlines,
    pub etcd: EtcdTally,
    pub events: Events,
    pub feeds: Feeds,
    pub saving: Saving,
    /// Table and hash of the keys that this batch has added to a cache that waits for victims.
    pub(crate) newcomers: Vec<(usize, u64)>,
    /// How to take back what the running transaction has done.
    pub undo: Option<Undo>,
    /// An empty undo log, kept for its allocation.
    pub(crate) spare: Past,
}

/// What snapshots, write-backs and the thread that frees data need to know of changes.
#[derive(Debug, Default)]
pub struct Saving {
    /// The snapshot under way.
    pub image: Option<Arc<Image>>,
    /// The number of snapshots so far, including that one.
    pub(crate) images: u64,
    /// Bytes that values have grown or added since the last write-back.
    pub grown_bytes: u64,
    /// What `FLUSHALL` and `FLUSHDB` took out of the state.
    pub replaced: Option<Replaced>,
    /// The databases that they emptied, each with the number of keys that it had.
    pub emptied: Vec<(u8, u64)>,
}

/// What commands on locks know of the current entry and its batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Locking {
    pub arrival: Option<Arrival>,
    /// The work that the batch has done although a later one could have.
    pub work: u64,
}

/// What becomes of a transaction or script if one of its commands is refused for lack of space.
#[derive(Debug, PartialEq, Eq)]
pub enum OnOutOfMemory {
    /// The command alone is refused.
    RefuseCommand,
    /// The whole request is undone.
    RefuseRequest,
    /// A command was refused with this error, so the whole request has to be undone.
    Refused(String),
    /// The command runs, because a backing Redis cannot undo those before it.
    Finish,
}

/// The undo log of a transaction or script.
#[derive(Debug)]
pub struct Undo {
    pub order: Order,
    /// How many events there were.
    pub events: usize,
    /// How many changes of watched keys there were.
    pub(crate) watched_changes: usize,
    /// How many newcomers there were.
    pub(crate) newcomers: usize,
    /// How many databases had been emptied.
    pub emptied: usize,
    pub lock_tally: LockTallyMark,
    /// What takes back each change of the holdings.
    pub(crate) lock_holdings: Vec<HoldingChange>,
    /// The same for the deadlines of claims and sessions.
    pub(crate) lock_deadlines: Vec<DeadlineChange>,
    /// Keys that were changed, before their database was emptied if it was.
    pub keys: Past,
    /// Each database once. A snapshot gets them when the transaction has ended: until then all
    /// shards are locked.
    pub(crate) flushed: Vec<Flushed>,
    /// Subscriptions that were begun or ended, in that order.
    pub subscriptions: Vec<Subscription>,
    /// A script has added to a full quota, because it had begun to write.
    pub exceeds_quota: bool,
    /// The charges that undo each charge to the quota of an app.
    pub(crate) app_charges: Vec<Charge>,
    /// The error with which the quota of an app has refused a command. That refuses them all.
    pub app_refusal: Option<String>,
    /// What follows if a command is refused for lack of space.
    pub on_out_of_memory: OnOutOfMemory,
    /// Whether a single command was refused for lack of space.
    pub has_refused_command: bool,
    /// The feeds that there were.
    pub feeds: Option<Arc<FeedIndex>>,
}

/// An entry of the index of subscriptions, as it was before a change.
#[derive(Debug)]
pub struct Subscription {
    client: Client,
    topic: Topic,
    name: Vec<u8>,
    /// `None` if there was no such subscription.
    user: Option<User>,
}

impl Undo {
    fn has_flushed(&self, table: usize) -> bool {
        self.flushed.iter().any(|flushed| flushed.table == table)
    }
}

/// What a database held when it was emptied.
#[derive(Debug)]
pub(crate) struct Flushed {
    pub table: usize,
    /// One for each shard.
    pub parts: Vec<Holder>,
    pub db_stats: DatabaseStats,
    /// What it adds to each quota.
    pub quota_bytes: Vec<u64>,
}

/// Data that was removed as a whole. Drop it on a background thread: that frees every item.
#[derive(Debug, Default)]
pub struct Replaced {
    pub tables: Vec<Holder>,
    pub stats: Vec<DatabaseStats>,
}

impl State {
    /// The checkpoint of this state, if `next_slot` is the first slot that it lacks.
    pub fn checkpoint(&self, next_slot: u64) -> Checkpoint {
        let Self { stats, clock: Clock { log_time_us, date_ahead_us }, order, touched, .. } = self;
        let date = date_ahead_us.cast_unsigned();
        let parts = [next_slot, *log_time_us, date, order.0, touched.digest(), stats.digest()];
        let digest = xxhash_rust::xxh3::xxh3_64(parts.map(u64::to_le_bytes).as_flattened());
        Checkpoint { next_slot, log_time_us: *log_time_us, date_ahead_us: *date_ahead_us, digest }
    }

    /// Reports that the user of the step lacks a right, and returns the error reply.
    #[cold]
    pub fn deny(&mut self, denial: &Denial, context: Context) -> String {
        let name = self.access.users.acting(self.user).map_or("", Account::name);
        self.events.deny(name, denial, context);
        denial.reply(name)
    }

    /// Changes the bytes that `user` holds of a resource, if it is the user of an app with a quota.
    #[inline(always)]
    pub(crate) fn charge_app(&mut self, user: User, resource: Resource, by: impl FnOnce() -> i64) {
        if self.quotas.has_apps() && self.quotas.of_user(user).is_some() {
            let difference = by();
            self.quotas.charge((user, resource, difference));
            if let Some(undo) = &mut self.undo {
                undo.app_charges.push((user, resource, -difference));
            }
        }
    }

    /// Refuses such a user a lock, session, wait or subscription for which its quota has no free
    /// space.
    #[inline(always)]
    pub fn admit_app(&mut self, user: User, bytes: impl FnOnce() -> u64) -> Result<(), String> {
        if self.quotas.has_apps()
            && let Some(quota) = self.quotas.of_user(user)
            && !quota.admits_for_app(bytes())
        {
            let refusal = quota.refusal();
            if let Some(undo) = &mut self.undo {
                undo.app_refusal = Some(refusal.clone());
            }
            return Err(refusal);
        }
        Ok(())
    }

    /// The memory of the entries of `feed`, whose name has this hash.
    pub(crate) fn feed_bytes(&self, feed: &Feed, hash: u64) -> u64 {
        self.stats.databases[self.order.table(feed.db.into())].histories.bytes_of_feed(hash)
    }

    /// The same for each feed, in the order of their index.
    pub(crate) fn feed_sizes(&self) -> impl Iterator<Item = u64> {
        let feeds = self.feeds.index.iter().flat_map(|index| index.all());
        feeds.map(|(feed, hash)| self.feed_bytes(feed, hash))
    }

    /// The bytes that are compared with the memory limit. Beside a backing Redis, they lack the
    /// records of clients, which hold the writes that wait for its size.
    #[inline]
    pub const fn data_bytes(&self) -> u64 {
        match &self.redis_size {
            None => self.stats.used_bytes,
            Some(size) => self.stats.used_bytes - self.client_bytes() + size.measured.bytes,
        }
    }

    /// The bytes of the records of blocked, subscribed and postponed clients.
    pub(crate) const fn client_bytes(&self) -> u64 {
        self.stats.databases[CLIENTS].used_bytes
    }

    /// Whether the data takes as much memory as it may.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.memory_max.is_some_and(|most| self.data_bytes() >= most)
    }

    /// The next size above `bytes` from which more commands are refused.
    pub(crate) fn next_threshold(&self, bytes: u64) -> Option<u64> {
        let most = self.memory_max?;
        [most, Self::overfull_bytes(most)].into_iter().find(|threshold| bytes < *threshold)
    }

    /// The bytes by which the data may grow until more commands are refused.
    pub fn bytes_to_threshold(&self) -> Option<u64> {
        self.next_threshold(self.data_bytes()).map(|threshold| threshold - self.data_bytes())
    }

    /// Whether writes to a backing Redis have to wait until its size is measured again.
    #[inline]
    pub fn awaits_redis_size(&self) -> bool {
        let is_uncertain =
            |size: RedisSize| self.bytes_to_threshold().is_some_and(|free| size.is_uncertain(free));
        self.redis_size.is_some_and(is_uncertain)
    }

    /// Whether the log has recorded a shortage, and the size of the data does not disprove it.
    #[inline]
    pub fn has_shortage(&self) -> bool {
        self.shortage.is_some_and(|it| it.scarcity != Scarcity::MemoryLimit || self.is_full())
    }

    /// Whether any command may be refused for lack of memory or disk space.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.has_shortage() || self.is_full()
    }

    /// Whether disks are full, or the data takes as much as it may and nothing is evicted.
    pub fn lacks_room(&self) -> bool {
        self.has_shortage()
            || self.is_overfull()
            || (self.is_full() && self.settings.eviction == Policy::None)
    }

    /// Whether the data is halfway to being [overfull](Self::is_overfull), and cannot wait for the
    /// master's victims any longer.
    pub(crate) fn is_out_of_patience(&self) -> bool {
        self.memory_max.is_some_and(|most| self.stats.used_bytes >= Self::patience_bytes(most))
    }

    /// The size from which that is so, if the data may take `most` bytes.
    pub fn patience_bytes(most: u64) -> u64 {
        most.saturating_add(EXCESS_BYTES.max(most / EXCESS_SHARE) / 2)
    }

    /// Records that a key with this hash was made.
    #[inline]
    pub(crate) fn note_newcomer(&mut self, table: usize, hash: u64) {
        if self.settings.eviction.is_by_use() && table < DATABASES && self.is_full() {
            self.newcomers.push((table, hash));
        }
    }

    /// Whether the data is far beyond its limit, which commands in flight can cause.
    #[inline]
    pub fn is_overfull(&self) -> bool {
        self.memory_max.is_some_and(|most| self.data_bytes() >= Self::overfull_bytes(most))
    }

    /// The size from which that is so, if the data may take `most` bytes.
    #[inline]
    pub fn overfull_bytes(most: u64) -> u64 {
        most.saturating_add(EXCESS_BYTES.max(most / EXCESS_SHARE))
    }

    /// Keeps what changes from here on, so that it can be undone.
    pub fn begin_changes(&mut self) {
        self.undo = Some(Undo {
            order: self.order,
            events: self.events.len(),
            watched_changes: self.clients.watches.changes(),
            newcomers: self.newcomers.len(),
            emptied: self.saving.emptied.len(),
            lock_tally: self.lock_tally.mark(),
            lock_holdings: Vec::new(),
            lock_deadlines: Vec::new(),
            keys: std::mem::take(&mut self.spare),
            flushed: Vec::new(),
            subscriptions: Vec::new(),
            exceeds_quota: false,
            app_charges: Vec::new(),
            app_refusal: None,
            on_out_of_memory: OnOutOfMemory::RefuseCommand,
            has_refused_command: false,
            feeds: self.feeds.index.clone(),
        });
    }

    /// Makes the changes since [`begin_changes`](Self::begin_changes) final.
    pub fn end_changes(&mut self) {
        let undo = self.undo.take().expect("changes have begun");
        undo.flushed.into_iter().for_each(|flushed| self.keep_flushed(flushed));
        self.spare = undo.keys.emptied();
    }

    /// Whether a snapshot or a transaction needs the old versions of keys.
    pub const fn keeps(&self) -> bool {
        self.saving.image.is_some() || self.undo.is_some()
    }

    /// Saves an item that is about to change, for undo and snapshots. `shard` is write-locked.
    #[inline]
    pub fn keep(&mut self, shard: usize, db: usize, key: Key<'_>, item: Option<&Item>) {
        match &mut self.undo {
            Some(undo) if undo.has_flushed(db) => return,
            Some(undo) => undo.keys.keep_first(db, key, item),
            None => {}
        }
        let Some(image) = &self.saving.image else { return };
        if image.is_closed() {
            self.saving.image = None;
        } else if !item.is_some_and(|item| item.is_kept_for(self.saving.images)) {
            image.keep(shard, db, key, item);
        }
    }

    /// Saves a subscription that is about to change, for undo. Its record is saved as an item.
    pub(crate) fn keep_subscription(&mut self, client: Client, topic: Topic, name: &[u8]) {
        if let Some(undo) = &mut self.undo {
            let user = self.clients.topics.user(client, topic, name);
            undo.subscriptions.push(Subscription { client, topic, name: name.to_vec(), user });
        }
    }

    /// Puts these saved subscriptions back into the index.
    pub(crate) fn restore_subscriptions(&mut self, saved: Vec<Subscription>) {
        for Subscription { client, topic, name, user } in saved.into_iter().rev() {
            let (is_own, topics) = (self.clients.is_own(client), &mut self.clients.topics);
            match user {
                Some(user) => topics.insert((client, user), topic, &name, is_own),
                None => topics.remove(client, topic, &name, is_own),
            };
        }
    }

    /// Saves a whole database, as `keep` an item. The caller has locked all shards for writing.
    pub(crate) fn keep_flushed(&mut self, flushed: Flushed) {
        if let Some(undo) = &mut self.undo {
            if !undo.has_flushed(flushed.table) && !mutant!(FlushStays) {
                undo.flushed.push(flushed);
            }
            return;
        }
        let replaced = self.saving.replaced.get_or_insert_default();
        replaced.stats.push(flushed.db_stats);
        for (shard, part) in flushed.parts.into_iter().enumerate() {
            replaced.tables.extend(match &self.saving.image {
                Some(image) => image.keep_table(shard, flushed.table, part),
                None => Some(part),
            });
        }
    }
}

/// The data may be beyond the limit by one part in so many, or by so many bytes if that is more.
const EXCESS_SHARE: u64 = 8;
const EXCESS_BYTES: u64 = 64 * 1024 * 1024;

/// Identifies the state of a replica after a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Checkpoint {
    /// The first slot that is not applied.
    pub next_slot: u64,
    /// Log time of the last applied batch, in microseconds since the Unix epoch; 0 before it.
    pub log_time_us: u64,
    /// By how many microseconds the date of that batch was ahead of its log time.
    pub date_ahead_us: i64,
    /// Equal on two replicas with the same `next_slot` if and only if their states are equal, but
    /// for a chance of 2^-64.
    pub digest: u64,
}

impl Checkpoint {
    pub const fn clock(self) -> Clock {
        Clock { log_time_us: self.log_time_us, date_ahead_us: self.date_ahead_us }
    }
}

impl State {
    /// Describes a change to the watchers. The caller has checked that there are any.
    #[cold]
    pub(crate) fn tell_watchers(&mut self, subject: Subject, name: &[u8], event: &'static str) {
        let (slot, bytes) = (self.slot, size_of::<LiveChange>() + name.len());
        let change = || LiveChange { slot, subject, name: name.to_vec(), event };
        self.events.offer(bytes, || Event::Live(Box::new(change())));
    }
}

impl State {
    /// Publishes a keyspace notification to the subscribers of this process, if it is wanted.
    pub fn notify(&mut self, db: usize, key: &[u8], notification: Notification) {
        let notified = self.settings.notified;
        if !notified.has(notification.class) || !self.clients.topics.has_own() {
            return;
        }
        let name = notification.name.as_bytes();
        let named = Named::Key(u8::try_from(db).expect("there are few databases"), key);
        let ways =
            [(Classes::KEYSPACE, "space", key, name), (Classes::KEYEVENT, "event", name, key)];
        for (_, way, about, message) in ways.into_iter().filter(|(it, ..)| notified.has(*it)) {
            let channel = [format!("__key{way}@{db}__:").as_bytes(), about].concat();
            self.announce(named, &channel, message);
        }
    }

    /// Publishes a change of a key or lock to the subscribers of this process who may read it. This
    /// never fails the step.
    pub(crate) fn announce(&mut self, named: Named<'_>, channel: &[u8], message: &[u8]) {
        let topics = &self.clients.topics;
        let tries = topics.cost(channel, Version::NEWEST) <= TRANSACTION_WORK_MAX;
        let about = (self.access.version > 0).then_some((named, &*self.access));
        topics.publish(Topic::Channel, tries, [channel, message], about, &mut self.events);
        if !tries {
            self.events.push(Event::PatternsUntried);
        }
    }
}
