//! What a command works with: the keys that it touches, at one moment.
//!
//! A shard is locked when it is first touched, and stays so to the end. So whatever a command looks
//! at or changes is one step for everybody else.
//!
//! *Order of locks.* There is one writer, which takes them in any order. A reader never waits while
//! it holds one: it gives all of them back and starts again, and after a few tries the log
//! executes the command. So nobody waits in a circle.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering;

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use smallvec::SmallVec;
use warlock_resp::mutant;

use crate::accounts::{DatabaseAccount, Share};
use crate::commands::{CommandError, TOO_MUCH};
use crate::core::{Core, Flushed, Undo};
use crate::deadline::{Clock, Deadline, MICROSECONDS, Moment, Presence};
use crate::image::Past;
use crate::item::Item;
use crate::limits::{ELEMENT_BYTES, FIELDS_EXPIRED, MOVED_BYTES, SHORT_READ};
use crate::placement::{Hasher, Key, ODD, Order};
use crate::shared::Shared;
use crate::storage::{Shard, Table};
use crate::value::hash::Hash;
use crate::value::string::{Text, value_of};
use crate::value::{Encoding, Kind, Value, View};

/// Work, counted in elements that could be looked at instead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    spent: u64,
    most: u64,
}

impl Budget {
    pub(crate) const fn of(most: u64) -> Self {
        Self { spent: 0, most }
    }
}

/// The database of a command, for as long as it runs.
#[derive(Debug)]
pub(crate) struct Scope<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) hasher: Hasher,
    order: Order,
    /// The database that the command works in.
    pub(crate) db: usize,
    /// The place of its table.
    table: usize,
    /// A bit for each database that the command worked in.
    touched: u32,
    pub(crate) moment: Moment,
    /// Where random choices come from.
    pub(crate) seed: u64,
    /// When the first of the keys is due that were seen to be there.
    first_due_us: Cell<u64>,
    /// What the step has cost so far, by [`work`](Self::work), and what it may cost.
    pub(crate) budget: Budget,
    /// A reader that holds locks may go on for long: whoever must not wait knows of it.
    pub(crate) may_take_long: bool,
    /// The step has changed something, or is about to.
    has_changed: bool,
    role: Role<'a>,
    locks: Locks<'a>,
}

/// Who executes the command.
#[derive(Debug)]
enum Role<'a> {
    /// Somebody beside the applier.
    Reader,
    /// The applier, for a command that changes nothing.
    Looker(&'a Core),
    Writer(&'a mut Core),
}

impl<'a> Scope<'a> {
    /// For a reader. `now_us` is what log time would be if a batch were made now.
    /// The shard `first` is locked at once.
    pub(crate) fn of_reader(
        shared: &'a Shared,
        db: usize,
        now_us: u64,
        first: Option<usize>,
    ) -> Self {
        let log = shared.clock();
        let now = Clock { log_time_us: now_us.max(log.log_time_us), ..log };
        let mut scope = Self::new(shared, db, Moment { log, now }, now_us, Role::Reader);
        if let Some(shard) = first {
            scope.locks.push((shard, Guard::Read(shared.read(shard))));
        }
        scope
    }

    /// For the applier, and a command that only reads.
    pub(crate) fn of_log(shared: &'a Shared, db: usize, core: &'a Core, seed: u64) -> Self {
        let moment = Moment { log: core.clock, now: core.clock };
        Self::new(shared, db, moment, seed, Role::Looker(core))
    }

    /// For the applier, and a command that may change keys.
    pub(crate) fn of_writer(shared: &'a Shared, db: usize, core: &'a mut Core, seed: u64) -> Self {
        let moment = Moment { log: core.clock, now: core.clock };
        Self::new(shared, db, moment, seed, Role::Writer(core))
    }

    #[inline]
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
            has_changed: false,
            role,
            locks: Locks::default(),
        }
    }

    pub(crate) fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.hasher.key(bytes)
    }

    /// The clock of the log, if this command is in the log.
    pub(crate) const fn decided_clock(&self) -> Option<Clock> {
        match self.role {
            Role::Reader => None,
            Role::Looker(_) | Role::Writer(_) => Some(self.moment.log),
        }
    }

    /// Log time in milliseconds, rounded up: what a relative time to live starts from, so that
    /// no key expires early.
    pub(crate) const fn now_ms(&self) -> u64 {
        self.moment.log.log_time_us.div_ceil(MICROSECONDS)
    }

    /// Whether the data takes far more memory than it may.
    pub(crate) fn is_overfull(&self) -> bool {
        matches!(&self.role, Role::Writer(core) if core.is_overfull())
    }

    /// How many keys are there.
    pub(crate) fn keys(&self) -> Result<u64, CommandError> {
        let core: &Core = match &self.role {
            Role::Looker(core) => core,
            Role::Writer(core) => core,
            Role::Reader => {
                let keys = self.shared.keys(self.table);
                let is_due = self.moment.now.log_time_us >= self.shared.first_due_us(self.table);
                return if is_due { Err(CommandError::Undecided) } else { Ok(keys) };
            }
        };
        let account = &core.accounts.databases[self.table];
        Ok(account.keys - account.deadlines.due(self.moment.log) as u64)
    }

    /// The item of `key`, if it is there.
    #[inline]
    pub(crate) fn get(&mut self, key: Key<'_>) -> Result<Option<&Item>, CommandError> {
        let shard = self.lock(self.hasher.shard(key.hash))?;
        let found = self.locks[shard].1.tables[self.table].find(self.hasher, key);
        let Some(item) = found else { return Ok(None) };
        let is_there = self.sees(item.deadline())?;
        let expires_first = |deadline| self.moment.now.is_due(deadline);
        if matches!(self.role, Role::Reader)
            && item.first_field_deadline().is_some_and(expires_first)
        {
            return Err(CommandError::Undecided);
        }
        Ok(Some(item).filter(|_| is_there && !item.is_over(self.moment.log)))
    }

    /// What `key` holds, if it is there; an error if that is of another type.
    #[inline]
    pub(crate) fn view<'s, V: View<'s>>(
        &'s mut self,
        key: Key<'_>,
    ) -> Result<Option<V>, CommandError> {
        let (hasher, log) = (self.hasher, self.moment.log);
        let item = self.of_kind(key, V::NEW.kind())?;
        Ok(item.map(|item| V::of(item.encoding(), item.value(), hasher).at(log)))
    }

    /// The same for who needs it for longer than it is locked. What is large costs no more.
    pub(crate) fn copy<V: View<'static>>(
        &mut self,
        key: Key<'_>,
    ) -> Result<Option<V>, CommandError> {
        let (hasher, log) = (self.hasher, self.moment.log);
        let item = self.of_kind(key, V::NEW.kind())?;
        Ok(item.map(|item| V::of(item.encoding(), item.value().into_owned(), hasher).at(log)))
    }

    /// The string that `key` holds, if it is there.
    #[inline]
    pub(crate) fn string(&mut self, key: Key<'_>) -> Result<Option<Text<'_>>, CommandError> {
        self.view(key)
    }

    /// The item of `key`, if it is there; an error if it is of another type.
    #[inline]
    pub(crate) fn of_kind(
        &mut self,
        key: Key<'_>,
        kind: Kind,
    ) -> Result<Option<&Item>, CommandError> {
        match self.get(key)? {
            Some(item) if item.kind() != kind => Err(CommandError::WrongType),
            item => Ok(item),
        }
    }

    /// Has a command hold up nobody any more, once it has copies of all that it needs. Nobody but
    /// the applier changes anything meanwhile.
    pub(crate) fn release(&mut self) -> Result<(), CommandError> {
        if !self.is_consistent() {
            return Err(CommandError::Contended(self.first_lock()));
        }
        if !self.has_changed {
            self.locks.clear();
        }
        Ok(())
    }

    /// Takes into account that the command is about to look at so many elements, or does what costs
    /// as much. That depends on the state and the words only, so all replicas refuse the same.
    pub(crate) fn work(&mut self, amount: u64) -> Result<(), CommandError> {
        self.note_work(amount);
        if self.is_exhausted() && !mutant!(AnyAmountOfWork) {
            return Err(TOO_MUCH);
        }
        let is_long = self.budget.spent > SHORT_READ && !self.locks.is_empty();
        if is_long { self.take_long() } else { Ok(()) }
    }

    /// The same for elements that are about to be copied, of which `each` costs so much unless it
    /// is long. It goes through no more of them than the step may work on.
    pub(crate) fn work_on<'e>(
        &mut self,
        mut elements: impl Iterator<Item = &'e [u8]>,
        each: u64,
    ) -> Result<(), CommandError> {
        elements.try_for_each(|element| self.work(each.max(element.len() as u64 / ELEMENT_BYTES)))
    }

    /// A reader is about to hold up the applier.
    fn take_long(&self) -> Result<(), CommandError> {
        let is_announced = self.may_take_long || !matches!(self.role, Role::Reader);
        if is_announced { Ok(()) } else { Err(CommandError::Long) }
    }

    /// The same for what has a limit of its own: only those behind it are refused.
    pub(crate) const fn note_work(&mut self, amount: u64) {
        self.budget.spent = self.budget.spent.saturating_add(amount);
    }

    pub(crate) const fn is_exhausted(&self) -> bool {
        self.budget.spent > self.budget.most
    }

    /// Where the next random choice comes from.
    pub(crate) fn chance(&mut self) -> u64 {
        if matches!(self.role, Role::Reader) {
            // Many commands come at one time.
            let draw = self.shared.draws.fetch_add(1, Ordering::Relaxed);
            self.seed ^= draw.wrapping_mul(ODD).rotate_left(u64::BITS / 2);
        }
        self.seed
    }

    /// A random number below `end`, which is not 0.
    pub(crate) fn draw(&mut self, end: u64) -> u64 {
        self.seed = self.chance().wrapping_add(ODD);
        let drawn = self.hasher.hash(&self.seed.to_le_bytes());
        let product = u128::from(drawn) * u128::from(end);
        u64::try_from(product >> u64::BITS).expect("the upper half")
    }

    /// Goes on in another database.
    pub(crate) fn select(&mut self, db: usize) {
        (self.db, self.table) = (db, self.order.table(db));
        self.touched |= 1 << self.table;
    }

    /// Whether a key with this deadline is there.
    pub(crate) fn sees(&self, deadline: Option<Deadline>) -> Result<bool, CommandError> {
        match self.moment.presence(deadline) {
            Presence::Absent => Ok(false),
            Presence::Undecided => Err(CommandError::Undecided),
            Presence::Present => {
                let due_us = deadline.map_or(u64::MAX, |it| self.moment.log.due_us(it));
                self.first_due_us.set(self.first_due_us.get().min(due_us));
                Ok(true)
            }
        }
    }

    /// The deadline of `key`, if it is there and has one.
    pub(crate) fn deadline(&mut self, key: Key<'_>) -> Result<Option<Deadline>, CommandError> {
        Ok(self.get(key)?.and_then(Item::deadline))
    }

    /// Locks every shard, which takes a while also if there is nothing in them.
    pub(crate) fn lock_all(&mut self) -> Result<(), CommandError> {
        self.take_long()?;
        self.note_work(self.shared.shards() as u64);
        (0..self.shared.shards()).try_for_each(|shard| self.lock(shard).map(|_| ()))
    }

    /// All items, there or due, in the order of their hashes. Every shard is locked.
    pub(crate) fn all_items(&self) -> impl Iterator<Item = &Item> {
        (0..self.locks.len()).flat_map(|shard| self.items(shard, 0)).map(|(_, item)| item)
    }

    /// The items of a locked shard with a hash of at least `from`, there or due, in that order.
    pub(crate) fn items(&self, shard: usize, from: u64) -> impl Iterator<Item = (u64, &Item)> {
        let lock = self.locks.binary_search_by_key(&shard, |(locked, _)| *locked);
        let table = &self.locks[lock.expect("the shard is locked")].1.tables[self.table];
        let hasher = self.hasher;
        let mut next = Some(if hasher.shard(from) == shard { from } else { 0 });
        let pages = std::iter::from_fn(move || {
            let page = table.page(hasher, shard, next?);
            next = page.next;
            Some(page.items)
        });
        pages.flatten()
    }

    /// Whether all that was seen was there at one moment. Log time does not wait for readers: a
    /// key may have expired before another one, that was locked later, became what was seen.
    pub(crate) fn is_consistent(&self) -> bool {
        if !matches!(self.role, Role::Reader) {
            return true;
        }
        let first = self.first_due_us.get();
        let clock = self.shared.clock();
        let had_one_moment = first == u64::MAX
            || self.locks.len() < 2
            || (clock.log_time_us < first && clock.date_ahead_us == self.moment.log.date_ahead_us);
        // The database is still the one that was meant.
        had_one_moment && self.shared.order() == self.order
    }

    /// The first shard that was touched, in their order.
    pub(crate) fn first_lock(&self) -> usize {
        self.locks.first().map_or(0, |(shard, _)| *shard)
    }

    /// Locks a shard, unless it is locked; says where the lock is.
    #[inline]
    pub(crate) fn lock(&mut self, shard: usize) -> Result<usize, CommandError> {
        // Most commands touch one shard.
        let guard = match (&self.locks[..], &self.role) {
            ([(only, _)], _) if *only == shard => return Ok(0),
            ([], Role::Writer(_)) => Guard::Write(self.shared.write(shard)),
            ([], _) => Guard::Read(self.shared.read(shard)),
            _ => return self.lock_another(shard),
        };
        self.locks.push((shard, guard));
        Ok(0)
    }

    fn lock_another(&mut self, shard: usize) -> Result<usize, CommandError> {
        let place = match self.locks.binary_search_by_key(&shard, |(locked, _)| *locked) {
            Ok(place) => return Ok(place),
            Err(place) => place,
        };
        let guard = match &self.role {
            Role::Writer(_) => Guard::Write(self.shared.write(shard)),
            Role::Reader => {
                let free = self.shared.try_read(shard);
                Guard::Read(free.ok_or(CommandError::Contended(shard))?)
            }
            Role::Looker(_) => Guard::Read(self.shared.read(shard)),
        };
        self.locks.insert(place, (shard, guard));
        Ok(place)
    }
}

/// What only the applier does, in a command that may change keys.
impl Scope<'_> {
    /// Whether `key` may have been touched in `slot` or later: it counts if it has expired and was
    /// not removed yet.
    pub(crate) fn touched_since(&mut self, key: Key<'_>, slot: u64) -> bool {
        let (clock, hasher, db) = (self.moment.log, self.hasher, self.table);
        let (table, core) = self.parts(key.hash);
        let deadline = table.find(hasher, key).and_then(Item::deadline);
        core.touched.since(db, key.hash, slot) || deadline.is_some_and(|it| clock.is_due(it))
    }

    /// Gives `key` this value, and this deadline or none, whatever it held.
    pub(crate) fn put(
        &mut self,
        key: Key<'_>,
        encoding: Encoding,
        value: Value<'_>,
        deadline: Option<Deadline>,
    ) {
        self.change(key, |old| {
            if let Some(item) = old
                && item.overwrite(encoding, &value, deadline)
            {
                return None;
            }
            Some(Item::new(key.bytes, encoding, value, deadline))
        });
    }

    /// Gives `key` this string, and this deadline or none, whatever it held.
    pub(crate) fn put_string(&mut self, key: Key<'_>, string: &[u8], deadline: Option<Deadline>) {
        self.put(key, Encoding::String, value_of(string), deadline);
    }

    /// Gives `key` what was made for it, whatever it held; removes it if that is nothing.
    pub(crate) fn store<'v>(&mut self, key: Key<'_>, view: impl View<'v>) {
        if view.is_empty() {
            self.take(key);
            return;
        }
        let (encoding, value) = view.into_value();
        self.note_work(value.long_bytes() / MOVED_BYTES);
        self.put(key, encoding, value, None);
    }

    /// Gives `key` the value and the deadline of an item, whatever it held.
    pub(crate) fn put_item(&mut self, key: Key<'_>, item: Item) {
        let item = item.renamed(key.bytes);
        self.change(key, |_| Some(item));
    }

    /// Changes what `key` holds, or something new of this type; the key goes if nothing is left.
    /// An edit that fails has changed nothing.
    pub(crate) fn edit<V: View<'static>, T>(
        &mut self,
        key: Key<'_>,
        edit: impl FnOnce(&mut V) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let (hasher, clock) = (self.hasher, self.moment.log);
        let (mut result, mut is_empty, mut moved) = (None, false, 0);
        self.change(key, |old| {
            let mut old = old.filter(|item| !item.is_due(clock));
            let deadline = old.as_ref().and_then(|item| item.deadline());
            let (encoding, value) = match &mut old {
                Some(item) if item.kind() != V::NEW.kind() => {
                    result = Some(Err(CommandError::WrongType));
                    return None;
                }
                Some(item) => (item.encoding(), item.take_value()),
                None => (V::NEW, Item::new_value(key.bytes)),
            };
            let before = value.long_bytes();
            let mut view = V::of(encoding, value, hasher).at(clock);
            result = Some(edit(&mut view));
            is_empty = view.is_empty();
            let (encoding, value) = view.into_value();
            moved = before.abs_diff(value.long_bytes());
            match old {
                Some(item) => item.set_value(key.bytes, encoding, value, deadline),
                None if is_empty => {}
                None => return Some(Item::new(key.bytes, encoding, value, None)),
            }
            None
        });
        // Commands count elements, of which one may have megabytes.
        self.note_work(moved / MOVED_BYTES);
        if is_empty {
            self.take(key);
        }
        result.expect("the edit was made")
    }

    /// Gives `key`, which must be there, this deadline or none.
    pub(crate) fn set_deadline(&mut self, key: Key<'_>, deadline: Option<Deadline>) {
        self.change(key, |old| {
            old.expect(SEEN).set_deadline(deadline);
            None
        });
    }

    /// Gives the item of `source`, which must be there, the key `target`.
    pub(crate) fn rename(&mut self, source: Key<'_>, target: Key<'_>) {
        let item = self.take(source).expect(SEEN);
        self.take(target);
        let item = item.renamed(target.bytes);
        self.change(target, |_| Some(item));
    }

    /// Removes `key`, and says whether it was there.
    pub(crate) fn remove(&mut self, key: Key<'_>) -> bool {
        let clock = self.moment.log;
        self.take(key).is_some_and(|item| !item.is_due(clock))
    }

    /// Removes every key of the databases from `first` to `last`.
    pub(crate) fn clear(&mut self, first: usize, last: usize) {
        self.lock_all().expect(WRITER);
        self.has_changed = true;
        for db in first..=last {
            let table = self.order.table(db);
            if self.core_mut().accounts.databases[table].keys > 0 {
                let parts = self.locks.iter().map(|_| self.shared.storage.table()).collect();
                let empty = Flushed { table, parts, account: DatabaseAccount::default() };
                let flushed = self.exchange(empty);
                self.core_mut().keep_flushed(flushed);
            }
        }
        let core = self.core_mut();
        core.touched.note_all(core.slot);
    }

    /// Gives a database other contents, and returns what it held. Every shard is locked.
    fn exchange(&mut self, mut other: Flushed) -> Flushed {
        assert_eq!(self.locks.len(), self.shared.shards(), "every shard is locked");
        for ((_, shard), part) in self.locks.iter_mut().zip(&mut other.parts) {
            std::mem::swap(&mut shard.tables[other.table], part);
        }
        self.touched |= 1 << other.table;
        Flushed { account: self.core_mut().accounts.replace(other.table, other.account), ..other }
    }

    /// Has each of two databases be the other one from now on.
    pub(crate) fn swap(&mut self, first: usize, second: usize) {
        let Role::Writer(core) = &mut self.role else { unreachable!("{WRITER}") };
        core.order = core.order.swapped(first, second);
        core.touched.note_all(core.slot);
        self.order = core.order;
        self.select(self.db);
    }

    /// Removes the keys of a table with this hash and deadline, which is due, and fields of one
    /// that are due. Says how many.
    pub(crate) fn expire(&mut self, table: usize, hash: u64, deadline: Deadline) -> usize {
        self.table = table;
        self.touched |= 1 << table;
        let (hasher, mut removed) = (self.hasher, 0);
        let shard = self.lock(hasher.shard(hash)).expect(WRITER);
        let find = |scope: &Self, is_it: &dyn Fn(&Item) -> bool| {
            let table = &scope.locks[shard].1.tables[scope.table];
            table.find_hash(hasher, hash, is_it).map(|item| item.key().to_vec())
        };
        while let Some(bytes) = find(self, &|item| item.deadline() == Some(deadline)) {
            self.take(Key { bytes: &bytes, hash });
            removed += 1;
        }
        if let Some(bytes) = find(self, &|item| item.first_field_deadline() == Some(deadline)) {
            let expired = self.edit(Key { bytes: &bytes, hash }, |fields: &mut Hash<'_>| {
                Ok(fields.expire(FIELDS_EXPIRED))
            });
            removed += expired.expect("a hash has the fields");
        }
        removed
    }

    /// Keeps what changes from here on.
    pub(crate) fn begin_changes(&mut self) {
        let order = self.order;
        self.core_mut().undo = Some(Undo { order, keys: Past::new(), flushed: Vec::new() });
    }

    /// What has changed since [`begin_changes`](Self::begin_changes) stays.
    pub(crate) fn end_changes(&mut self) {
        let core = self.core_mut();
        let undo = core.undo.take().expect(BEGUN);
        undo.flushed.into_iter().for_each(|flushed| core.keep_flushed(flushed));
    }

    /// Takes back what has changed since [`begin_changes`](Self::begin_changes).
    pub(crate) fn undo_changes(&mut self) {
        let Undo { order, keys, flushed } = self.core_mut().undo.take().expect(BEGUN);
        (self.core_mut().order, self.order) = (order, order);
        flushed.into_iter().for_each(|flushed| drop(self.exchange(flushed)));
        for ((table, hash), keys) in keys {
            self.table = table;
            self.touched |= 1 << table;
            for before in keys {
                let key = Key { bytes: before.key(), hash };
                match before.item().cloned() {
                    Some(item) => self.change(key, |_| Some(item)),
                    None => drop(self.take(key)),
                }
            }
        }
    }

    fn core_mut(&mut self) -> &mut Core {
        let Role::Writer(core) = &mut self.role else { unreachable!("{WRITER}") };
        core
    }

    /// Changes the item of `key` in place, or puts what `edit` returns instead.
    fn change(&mut self, key: Key<'_>, edit: impl FnOnce(Option<&mut Item>) -> Option<Item>) {
        let (db, hasher) = (self.table, self.hasher);
        let (table, core) = self.parts(key.hash);
        core.touched.note(db, key.hash, core.slot);
        let mut present = table.find_mut(hasher, key);
        core.keep(hasher.shard(key.hash), db, key, present.as_deref());
        let before = present.as_deref().map(|item| Share::of(item, db));
        let after = match (edit(present.as_deref_mut()), present) {
            (None, present) => present.map(|item| Share::of(item, db)),
            (Some(new), present) => {
                let share = Share::of(&new, db);
                match present {
                    Some(item) => *item = new,
                    None => {
                        table.put(hasher, key.hash, new);
                    }
                }
                Some(share)
            }
        };
        if let Some(before) = before {
            core.accounts.removed(db, key.hash, before, table, hasher);
        }
        if let Some(after) = after {
            core.accounts.added(db, key.hash, after);
        }
    }

    /// Removes the item of `key`, due or not.
    fn take(&mut self, key: Key<'_>) -> Option<Item> {
        let (db, hasher) = (self.table, self.hasher);
        let (table, core) = self.parts(key.hash);
        if core.keeps() {
            core.keep(hasher.shard(key.hash), db, key, table.find(hasher, key));
        }
        let item = table.remove(hasher, key)?;
        core.touched.note(db, key.hash, core.slot);
        core.accounts.removed(db, key.hash, Share::of(&item, db), table, hasher);
        Some(item)
    }

    /// The table in which keys of this hash are, and the applier's own part of the state.
    fn parts(&mut self, hash: u64) -> (&mut dyn Table, &mut Core) {
        self.has_changed = true;
        let lock = self.lock(self.hasher.shard(hash)).expect(WRITER);
        let Role::Writer(core) = &mut self.role else { unreachable!("{WRITER}") };
        (&mut *self.locks[lock].1.tables[self.table], core)
    }
}

impl Drop for Scope<'_> {
    /// Publishes the counters; the locks are released after this, as fields are.
    fn drop(&mut self) {
        if let Role::Writer(core) = &self.role {
            let mut touched = self.touched;
            while touched != 0 {
                self.shared.publish_account(touched.trailing_zeros() as usize, core);
                touched &= touched - 1;
            }
        }
    }
}

/// The shards that a command has touched, in ascending order. Most touch one.
type Locks<'a> = SmallVec<[(usize, Guard<'a>); 1]>;

#[derive(Debug)]
enum Guard<'a> {
    Read(RwLockReadGuard<'a, Shard>),
    Write(RwLockWriteGuard<'a, Shard>),
}

impl Deref for Guard<'_> {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        match self {
            Self::Read(shard) => shard,
            Self::Write(shard) => shard,
        }
    }
}

impl DerefMut for Guard<'_> {
    fn deref_mut(&mut self) -> &mut Shard {
        match self {
            Self::Read(_) => unreachable!("{WRITER}"),
            Self::Write(shard) => shard,
        }
    }
}

const BEGUN: &str = "changes have begun";
const SEEN: &str = "the command saw the key";
const WRITER: &str = "only the applier changes keys, in commands that may";
