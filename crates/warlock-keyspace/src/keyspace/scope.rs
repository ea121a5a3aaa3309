//! The keys that one command accesses, at one point in time.
//!
//! A shard is locked when it is first touched and stays locked until the command ends, which makes
//! the command atomic.
//!
//! A scope reads and changes keys. Its other jobs belong to parts, which it lends to a command:
//!
//! - [`editor`] changes an item, and keeps statistics, snapshots and the undo log in step.
//! - [`observers`] tells watches, blocked clients, trackers and subscribers of a change.
//! - [`feeding`] appends changes to feeds.
//! - [`uses`] records the use of a key, for eviction.
//! - [`compound`] keeps several reads atomic.

mod changes;
pub mod compound;
pub mod editor;
mod expiry;
pub mod feeding;
pub mod observers;
pub mod shard_locks;
mod staging;
pub mod statistics;
pub mod uses;

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_data::base::deadline::{Clock, Deadline, Moment, Presence};
use warlock_data::base::error::{CommandError, FEED_DENIED, Outcome, TOO_MUCH};
use warlock_data::base::limits::{DATABASES, ELEMENT_BYTES, SHORT_READ};
use warlock_data::base::placement::{Hasher, Key, ODD, Order};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::value::item::Item;
use warlock_data::value::string::Text;
use warlock_data::value::tree::Tree;
use warlock_data::value::{Kind, View};
use warlock_resp::mutant;

use self::compound::CompoundRead;
use self::shard_locks::{LockedItems, Locker, ShardLocks};
use self::uses::{UseCounting, UseRecord};
use crate::keyspace::counts::LookupCounter;
use crate::keyspace::feeds::FeedIndex;
use crate::keyspace::notification::Notification;
use crate::keyspace::pending::{Name, Outlook};
use crate::keyspace::shared::Shared;
use crate::keyspace::state::State;
use crate::keyspace::visibility::{Asker, KeyVisibility};

/// A limit on work, in units of one element visited.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    spent: u64,
    most: u64,
}

impl Budget {
    pub const fn of(most: u64) -> Self {
        Self { spent: 0, most }
    }

    pub const fn spent(self) -> u64 {
        self.spent
    }

    pub const fn left(self) -> u64 {
        self.most.saturating_sub(self.spent)
    }

    /// Charges for work that has its own limit. Only later work is refused.
    pub const fn charge(&mut self, amount: u64) {
        self.spent = self.spent.saturating_add(amount);
    }

    pub const fn is_exhausted(self) -> bool {
        self.spent > self.most
    }
}

#[derive(Debug)]
pub struct Scope<'a> {
    pub shared: &'a Shared,
    pub hasher: Hasher,
    order: Order,
    /// The database that the command works in.
    pub db: usize,
    /// The place of its table.
    table: usize,
    /// A bit for each database that the command worked in.
    touched: u32,
    pub moment: Moment,
    /// Where random choices come from.
    pub seed: u64,
    /// When the first of the keys is due that were seen to be there.
    first_due_us: Cell<u64>,
    /// What the step has cost so far, by [`work`](Self::work), and what it may cost.
    pub budget: Budget,
    /// This reader has announced that it may hold locks for long.
    pub may_take_long: bool,
    /// What subscribers are told of the changes that it makes.
    pub notification: Notification,
    /// A script gives the commands.
    pub is_scripted: bool,
    /// A command looks up the keys that it names, for a user who may lack the right to a feed.
    pub judges_feeds: bool,
    /// The reply becomes part of the state.
    pub is_kept: bool,
    /// Bytes that the scripts of this step have left in memory; `u64::MAX` if one ran out of it.
    pub script_bytes: u64,
    /// Hits and misses, for the statistics of this node.
    pub lookups: LookupCounter,
    /// The step has changed something, or is about to.
    has_changed: bool,
    /// The item that was last asked for, if it was read from an engine.
    loaded: Option<Item>,
    pub uses: UseCounting,
    pub compound: CompoundRead<'a>,
    /// Present if a reader holds a read lease, and batches are pending.
    pub outlook: Option<&'a Outlook<'a>>,
    role: Role<'a>,
    pub locks: ShardLocks<'a>,
}

#[derive(Debug)]
enum Role<'a> {
    /// A reader outside the log, for this user.
    Reader(User),
    /// The applier, for a command that changes nothing.
    LogReader(&'a State),
    Writer(&'a mut State),
}

impl<'a> Scope<'a> {
    /// For a reader. `now_us` is the log time of a batch made now. Locks the shard `first` at once.
    #[inline(always)]
    pub fn of_reader(shared: &'a Shared, db: usize, now_us: u64, first: Option<usize>) -> Self {
        let log = shared.clock();
        let now = Clock { log_time_us: now_us.max(log.log_time_us), ..log };
        let role = Role::Reader(User::ANONYMOUS);
        let mut scope = Self::new(shared, db, Moment { log, now }, now_us, role);
        scope.lock_first(first);
        scope
    }

    /// Has a reader without locks take this one. A scope that does so in its place is not copied.
    #[inline(always)]
    pub fn lock_first(&mut self, shard: Option<usize>) {
        if let Some(shard) = shard {
            self.lock(shard).expect("a reader waits for its first lock");
        }
    }

    /// Has a reader list the names that `user` may read.
    pub fn read_as(&mut self, user: User) {
        debug_assert!(self.is_outside_log(), "the user of a step is that of its entry");
        self.role = Role::Reader(user);
    }

    /// For the applier, and a command that only reads.
    #[inline(always)]
    pub fn of_log(shared: &'a Shared, db: usize, state: &'a State, seed: u64) -> Self {
        let moment = Moment { log: state.clock, now: state.clock };
        Self::new(shared, db, moment, seed, Role::LogReader(state))
    }

    /// For the applier, and a command that may change keys.
    #[inline(always)]
    pub fn of_writer(shared: &'a Shared, db: usize, state: &'a mut State, seed: u64) -> Self {
        let moment = Moment { log: state.clock, now: state.clock };
        Self::new(shared, db, moment, seed, Role::Writer(state))
    }

    #[inline(always)]
    fn new(shared: &'a Shared, db: usize, moment: Moment, seed: u64, role: Role<'a>) -> Self {
        let (hasher, order) = (shared.hasher(), shared.order());
        let table = order.table(db);
        Self {
            shared,
            hasher,
            order,
            db,
            table,
            touched: 1 << table,
            moment,
            seed,
            first_due_us: Cell::new(u64::MAX),
            budget: Budget::of(shared.work_max()),
            may_take_long: false,
            notification: Notification::NONE,
            is_scripted: false,
            judges_feeds: false,
            is_kept: false,
            script_bytes: 0,
            lookups: LookupCounter::default(),
            has_changed: false,
            loaded: None,
            uses: UseCounting::default(),
            compound: CompoundRead::default(),
            outlook: None,
            role,
            locks: ShardLocks::default(),
        }
    }

    #[inline]
    pub fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.hasher.key(bytes)
    }

    /// The clock of the log, if this command is in the log.
    pub const fn decided_clock(&self) -> Option<Clock> {
        if self.is_outside_log() { None } else { Some(self.moment.log) }
    }

    /// Whether the data takes far more memory than it may.
    #[inline]
    pub fn is_overfull(&self) -> bool {
        matches!(&self.role, Role::Writer(state) if state.is_overfull())
    }

    /// The number of keys that have not expired.
    pub fn keys(&self) -> Outcome<u64> {
        if self.is_outside_log() {
            let keys = self.shared.keys(self.table);
            let is_due = self.moment.now.log_time_us >= self.shared.first_due_us(self.table);
            // No lock ties the counter to what other commands of a compound read see.
            let is_open = is_due || self.compound.is_on();
            return if is_open { Err(CommandError::Undecided) } else { Ok(keys) };
        }
        let db_stats = &self.state().stats.databases[self.table];
        Ok(db_stats.keys - db_stats.deadlines.due(self.moment.log) as u64)
    }

    /// The applier's own part of the state, for a command in the log.
    #[inline]
    pub fn state(&self) -> &State {
        match &self.role {
            Role::LogReader(state) => state,
            Role::Writer(state) => state,
            Role::Reader(_) => unreachable!("only commands in the log see what readers cannot"),
        }
    }

    /// The users, and the one for whom the command is executed.
    pub fn asker(&self) -> Asker {
        match self.role {
            Role::Reader(user) => (self.shared.security.access(), user),
            Role::LogReader(_) | Role::Writer(_) => {
                (Arc::clone(&self.state().access), self.state().user)
            }
        }
    }

    /// The user of a step in the log, if the feature version shares limits between users.
    #[inline]
    pub fn tenant(&self) -> Option<User> {
        self.shared.has(Feature::Tenants).then(|| self.state().user)
    }

    /// The keys of its database that this user may read.
    pub fn visibility(&self) -> KeyVisibility {
        KeyVisibility::of_keys(self.asker(), self.db)
    }

    /// Whether this user may read every key of its database that has `prefix`.
    pub fn may_read_prefix(&self, prefix: &[u8]) -> bool {
        let ((access, user), db) = (self.asker(), u8::try_from(self.db).unwrap_or(u8::MAX));
        access.users.acting(user).is_ok_and(|account| account.may_read_prefix(db, prefix))
    }

    /// The feeds, if there are any and this scope may change keys.
    #[inline]
    pub fn feed_index(&self) -> Option<&FeedIndex> {
        if let Role::Writer(state) = &self.role { state.feeds.index.as_deref() } else { None }
    }

    /// The item of `key`, if it is there.
    #[inline]
    pub fn get(&mut self, key: Key<'_>) -> Outcome<Option<&Item>> {
        // Whoever reads a hidden database says what that depends on.
        let outlook = self.outlook.filter(|_| self.table < DATABASES);
        if let Some(outlook) = outlook {
            outlook.depend_on(Name::Key(key.hash));
            outlook.check()?;
        }
        let shard = self.lock(self.hasher.shard(key.hash))?;
        let table = &self.locks[shard].tables[self.table];
        self.compound.note_if_cold(table, key)?;
        let item = match table.find(self.hasher, key) {
            Some(Cow::Borrowed(item)) => item,
            Some(Cow::Owned(item)) => {
                self.loaded = Some(item);
                self.loaded.as_ref().expect("it was just put there")
            }
            None => {
                self.lookups.note(false);
                return Ok(None);
            }
        };
        if let Some(outlook) = outlook {
            outlook.depend_on_item(item);
        }
        self.compound.note_item(item, self.shared.backend.has_engine())?;
        let is_there = self.sees(item.deadline())?;
        let has_due_field = || {
            item.first_field_deadlines().into_iter().flatten().any(|deadline| {
                self.note_due(self.moment.log.due_us(deadline));
                self.moment.now.is_due(deadline)
            })
        };
        if self.is_outside_log() && has_due_field() {
            return Err(CommandError::Undecided);
        }
        // A feed tells of every key under its prefix (C4).
        let is_denied = || item.feed_prefix().is_some_and(|it| !self.may_read_prefix(it));
        if item.is_feed() && self.judges_feeds && is_denied() {
            return Err(FEED_DENIED.into());
        }
        let item = (is_there && !item.is_over(self.moment.log)).then_some(item);
        self.lookups.note(item.is_some());
        Ok(item.inspect(|_| UseRecord::at(self, shard, key).note_read()))
    }

    /// Whether a pending batch may change what this reader has looked at.
    #[inline]
    pub fn is_overtaken(&self) -> bool {
        self.outlook.is_some_and(|outlook| outlook.awaited().is_some())
    }

    /// What `key` holds, if it is there; an error if that is of another type.
    #[inline(always)]
    pub fn view<'s, V: View<'s>>(&'s mut self, key: Key<'_>) -> Outcome<Option<V>> {
        let (hasher, log) = (self.hasher, self.moment.log);
        let item = self.of_kind(key, V::NEW.kind())?;
        Ok(item.map(|item| V::of(item.encoding(), item.value(), hasher).at(log)))
    }

    /// Like [`view`](Self::view), for use after the lock is released. Large values are shared.
    pub fn copy<V: View<'static>>(&mut self, key: Key<'_>) -> Outcome<Option<V>> {
        let (hasher, log) = (self.hasher, self.moment.log);
        let item = self.of_kind(key, V::NEW.kind())?;
        Ok(item.map(|item| V::of(item.encoding(), item.value().into_owned(), hasher).at(log)))
    }

    #[inline(always)]
    pub fn string(&mut self, key: Key<'_>) -> Outcome<Option<Text<'_>>> {
        self.view(key)
    }

    /// The item of `key`, if it is there; an error if it is of another type.
    #[inline]
    pub fn of_kind(&mut self, key: Key<'_>, kind: Kind) -> Outcome<Option<&Item>> {
        match self.get(key)? {
            Some(item) if item.kind() != kind => Err(CommandError::WrongType),
            item => Ok(item),
        }
    }

    /// Releases the locks of a command that has copied all it needs, unless it has changed keys.
    pub fn release(&mut self) -> Outcome {
        if !self.is_consistent() {
            return Err(CommandError::Contended(self.locks.first()));
        }
        if !self.has_changed && self.compound.prepare_release(&self.locks, self.shared) {
            self.locks.clear();
        }
        Ok(())
    }

    /// Charges for visiting `amount` elements. The charge depends only on the state and the
    /// command, so all replicas refuse the same commands.
    pub fn work(&mut self, amount: u64) -> Outcome {
        self.budget.charge(amount);
        if self.budget.is_exhausted() && !mutant!(AnyAmountOfWork) {
            return Err(TOO_MUCH);
        }
        let is_long = self.budget.spent > SHORT_READ && !self.locks.is_empty();
        if is_long { self.take_long() } else { Ok(()) }
    }

    /// Charges `each` for every element, or more for a long one. Stops when the budget is used up.
    pub fn work_on<'e>(
        &mut self,
        mut elements: impl Iterator<Item = &'e [u8]>,
        each: u64,
    ) -> Outcome {
        elements.try_for_each(|element| self.work(each.max(element.len() as u64 / ELEMENT_BYTES)))
    }

    /// A reader is about to hold up the applier.
    fn take_long(&self) -> Outcome {
        let is_announced = self.may_take_long || !self.is_outside_log();
        if is_announced { Ok(()) } else { Err(CommandError::Long) }
    }

    /// Whether a script or a compound read will be stopped once `amount` is charged, so that its
    /// command may as well stop now.
    pub const fn stops_script(&self, amount: u64) -> bool {
        (self.is_scripted || self.compound.is_on())
            && self.budget.spent.saturating_add(amount) > self.budget.most
    }

    /// Where the next random choice comes from.
    pub fn chance(&mut self) -> u64 {
        if self.is_outside_log() {
            // Many commands come at one time.
            let draw = self.shared.draws.fetch_add(1, Ordering::Relaxed);
            self.seed ^= draw.wrapping_mul(ODD).rotate_left(u64::BITS / 2);
        }
        self.seed
    }

    /// A random number below `end`, which is not 0.
    pub fn draw(&mut self, end: u64) -> u64 {
        self.seed = self.chance().wrapping_add(ODD);
        let drawn = self.hasher.hash(&self.seed.to_le_bytes());
        let product = u128::from(drawn) * u128::from(end);
        u64::try_from(product >> u64::BITS).expect("the upper half")
    }

    pub fn select(&mut self, db: usize) {
        (self.db, self.table) = (db, self.order.table(db));
        self.touched |= 1 << self.table;
    }

    /// Does something in another database, and comes back.
    pub fn within<T>(&mut self, db: usize, act: impl FnOnce(&mut Self) -> T) -> T {
        let own = self.db;
        self.select(db);
        let result = act(self);
        self.select(own);
        result
    }

    /// Goes on in the database that has this table.
    pub(crate) fn select_table(&mut self, table: usize) {
        self.select(self.order.database(table));
    }

    /// Whether a key with this deadline is there.
    #[inline]
    pub fn sees(&self, deadline: Option<Deadline>) -> Outcome<bool> {
        match self.moment.presence(deadline) {
            Presence::Absent => Ok(false),
            Presence::Undecided => Err(CommandError::Undecided),
            Presence::Present => {
                self.note_due(deadline.map_or(u64::MAX, |it| self.moment.log.due_us(it)));
                Ok(true)
            }
        }
    }

    /// Records that something that was seen is gone at this log time.
    #[inline]
    fn note_due(&self, due_us: u64) {
        self.first_due_us.set(self.first_due_us.get().min(due_us));
    }

    pub fn deadline(&mut self, key: Key<'_>) -> Outcome<Option<Deadline>> {
        Ok(self.get(key)?.and_then(Item::deadline))
    }

    /// Locks every shard, which takes a while also if there is nothing in them.
    pub fn lock_all(&mut self) -> Outcome {
        self.take_long()?;
        self.budget.charge(self.shared.shards() as u64);
        (0..self.shared.shards()).try_for_each(|shard| self.lock(shard).map(|_| ()))
    }

    /// The ordered index of all keys, due ones included, if the backend has one. It stays locked.
    pub fn index(&mut self) -> Outcome<Option<Tree>> {
        if !self.shared.has_index {
            return Ok(None);
        }
        let lock = self.lock(0)?;
        Ok(self.locks[lock].tables[self.table].index().cloned())
    }

    /// Whether a key may have expired and not be removed yet.
    pub fn is_any_due(&self) -> bool {
        let now_us = self.moment.now.log_time_us.max(self.shared.clock().log_time_us);
        let first_due_us = self.shared.first_due_us(self.table);
        if now_us < first_due_us {
            // The caller will not look at the deadlines of its keys.
            self.note_due(first_due_us);
        }
        self.has_changed || now_us >= first_due_us
    }

    /// Whether the reply may get into the state, so that all replicas must give the same.
    pub const fn is_reply_shared(&self) -> bool {
        self.is_scripted || self.is_kept
    }

    /// Whether replicas may answer this command differently: no other one executes it.
    pub const fn is_outside_log(&self) -> bool {
        matches!(self.role, Role::Reader(_))
    }

    /// Whether all that was seen was there at one moment. Log time does not wait for readers: a
    /// key may have expired before another one, that was locked later, became what was seen.
    #[inline]
    pub fn is_consistent(&self) -> bool {
        if !self.is_outside_log() {
            return true;
        }
        let first = self.first_due_us.get();
        let clock = self.shared.clock();
        let had_one_moment = first == u64::MAX
            || (self.locks.len() < 2 && !self.compound.is_on())
            || (clock.log_time_us < first && clock.date_ahead_us == self.moment.log.date_ahead_us);
        // The database is still the one that was meant.
        had_one_moment && self.shared.order() == self.order
    }

    /// Locks a shard, unless it is locked. Returns the place of its lock.
    #[inline]
    pub fn lock(&mut self, shard: usize) -> Outcome<usize> {
        let locker = match self.role {
            Role::Writer(_) => Locker::Writer,
            Role::LogReader(_) => Locker::LogReader,
            Role::Reader(_) => Locker::Reader,
        };
        self.locks.lock(self.shared, shard, locker)
    }

    /// Locks a shard, and returns whether it may have keys of this database.
    pub fn lock_for_walk(&mut self, shard: usize) -> Outcome<bool> {
        self.lock(shard).map(|place| !self.locks.lacks_keys(place, self.table))
    }

    pub const fn locked(&self) -> LockedItems<'_, 'a> {
        LockedItems { locks: &self.locks, table: self.table, hasher: self.hasher }
    }
}

impl Drop for Scope<'_> {
    /// Publishes the counters; the locks are released after this, as fields are.
    fn drop(&mut self) {
        if let Role::Writer(state) = &self.role {
            let mut touched = self.touched;
            while touched != 0 {
                self.shared.publish_stats(touched.trailing_zeros() as usize, state);
                touched &= touched - 1;
            }
        }
    }
}

const WRITER: &str = "only the applier changes keys, in commands that may";

const SEEN: &str = "the command saw the key";
