//! The one writer of the state: applies decided batches in the order of their slots.

use std::sync::Arc;

use warlock_resp::{ReplyWriter, Request, mutant};

use crate::apply::reader::Reader;
use crate::base::deadline::Clock;
use crate::base::limits::{CLIENTS, DATABASES, EXPIRED_PER_BATCH, LOCKS_EXPIRED_PER_BATCH, TABLES};
use crate::base::placement::ODD;
use crate::commands::Step;
use crate::commands::legacy::Version;
use crate::commands::table::{Class, CommandSpec};
use crate::features::clients::{BlockMode, Topic, Wait};
use crate::keyspace::events::Event;
use crate::keyspace::image::Image;
use crate::keyspace::prefetch;
use crate::keyspace::scope::Scope;
use crate::keyspace::shared::{Checkpoint, Shared};
use crate::keyspace::state::{Replaced, State};
use crate::log::directive::Directive;
use crate::log::entry::{Entries, Head, Kind, User};
use crate::snapshot::restore::{Restore, RestoreError, Restored, checkpoint};
use crate::snapshot::write::{Header, SnapshotStream};
use crate::storage::{Backend, Holder};

/// Makes an empty state: the half that writes it and the half that reads it. All replicas of a
/// cluster have the same number of shards: a power of two, from 1 to 65536; usually [`SHARDS`].
///
/// [`SHARDS`]: crate::base::limits::SHARDS
///
/// # Panics
/// If the number of shards is not a power of two up to 65536.
#[must_use]
pub fn new(shards: usize) -> (Applier, Reader) {
    with_backend(shards, Backend::Memory)
}

/// The same on any back end. It is empty also if an engine [holds one](Applier::engine_state).
///
/// # Panics
/// As [`new`].
#[must_use]
pub fn with_backend(shards: usize, backend: Backend) -> (Applier, Reader) {
    assert!(shards.is_power_of_two(), "shards: a power of two");
    assert!(shards <= SHARDS_MAX, "shards: at most {SHARDS_MAX}");
    let state = State::default();
    let empty = checkpoint(FIRST_SLOT, &state);
    let shared = Arc::new(Shared::new(shards.trailing_zeros(), empty, backend));
    shared.redis.iter().for_each(|redis| redis.empty());
    let reader = Reader::new(Arc::clone(&shared));
    let applier = Applier {
        shared,
        state,
        next_slot: FIRST_SLOT,
        date_ahead_us: 0,
        requested_version: Version::NEWEST,
        has_new_master: false,
        batch: None,
        restore: None,
    };
    (applier, reader)
}

/// Applies batches. There is exactly one for each state; readers may run beside it.
#[derive(Debug)]
pub struct Applier {
    pub(crate) shared: Arc<Shared>,
    pub(crate) state: State,
    next_slot: u64,
    /// Of the next batch.
    date_ahead_us: i64,
    /// The least feature version of the next batch.
    pub(crate) requested_version: Version,
    /// The next batch is the first of its master.
    has_new_master: bool,
    batch: Option<Batch>,
    restore: Option<Box<Restore>>,
}

/// The batch between `begin_batch` and `end_batch`.
#[derive(Clone, Copy, Debug)]
struct Batch {
    slot: u64,
    seed: u64,
    /// Commands applied so far, so that each draws another random number.
    commands: u64,
}

impl Applier {
    /// Has the date, from the next batch on, be so many microseconds ahead of log time. It is equal
    /// to log time otherwise.
    pub const fn set_date_ahead(&mut self, microseconds: i64) {
        self.date_ahead_us = microseconds;
    }

    /// Says that the next batch is the first of another master.
    pub const fn note_new_master(&mut self) {
        self.has_new_master = true;
    }

    /// Starts the batch of `slot` at `log_time_us`, in microseconds since the Unix epoch. Keys
    /// whose deadline is not after that are absent from here on, and some of them are removed.
    /// `seed` is where random choices of the batch come from; that of the first batch is also a
    /// secret that places the keys.
    ///
    /// # Panics
    /// P5: if `slot` is not [`next_slot`](Reader::next_slot), if another batch was not ended, or
    /// if log time went back.
    pub fn begin_batch(&mut self, slot: u64, log_time_us: u64, seed: u64) {
        assert!(self.batch.is_none(), "P5: s{slot} begins inside a batch");
        assert!(
            slot == self.next_slot,
            "P5: s{slot} cannot be applied, s{} is next",
            self.next_slot
        );
        assert!(
            log_time_us >= self.state.clock.log_time_us,
            "log time goes back from {} to {log_time_us} in s{slot}",
            self.state.clock.log_time_us
        );
        self.batch = Some(Batch { slot, seed, commands: 0 });
        if slot == FIRST_SLOT {
            self.shared.set_seed(self.hash_seed(seed));
        }
        let clock = Clock { log_time_us, date_ahead_us: self.date_ahead_us };
        if clock.date_us() < self.state.clock.date_us() {
            // What has expired does not come back with an earlier date.
            self.expire_dates();
        }
        let has_stepped = clock.date_ahead_us != self.state.clock.date_ahead_us;
        self.state.clock = clock;
        self.state.slot = slot;
        if has_stepped {
            // Keys that expire at a date do so at another log time.
            (0..TABLES).for_each(|db| self.shared.publish_stats(db, &self.state));
        }
        self.shared.publish_clock(clock);
        self.raise_version();
        self.state.scripts.spent = 0;
        if let Some(redis) = self.shared.redis.clone() {
            self.begin_passing(&redis);
        }
        self.expire(EXPIRED_PER_BATCH);
        if std::mem::take(&mut self.has_new_master) {
            self.doubt_nodes();
        }
        self.time_out(EXPIRED_PER_BATCH);
        self.expire_locks(LOCKS_EXPIRED_PER_BATCH);
        self.serve_blocked();
    }

    /// Gets the memory that the next [`LOOKED_AHEAD`](crate::base::limits::LOOKED_AHEAD) of
    /// `commands` will need on its way to the processor. They are about to be applied; nothing
    /// changes.
    pub fn look_ahead(&self, commands: &Entries<'_>) {
        prefetch::commands(&self.shared, Some(&self.state.touched), commands.first_words());
    }

    /// Executes one entry at the log time of the batch, and then the commands of those who waited
    /// for what it brings. It writes exactly one reply, unless its caller is blocked: that gets an
    /// [`Event::Woken`] later. A command that does not exist, or that only the front end knows,
    /// gets an error.
    ///
    /// # Panics
    /// P5: outside a batch.
    pub fn apply(&mut self, head: Head, request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
        self.execute(head, request, reply);
        self.serve_blocked();
    }

    pub(crate) fn execute(
        &mut self,
        head: Head,
        request: &Request<'_>,
        reply: &mut ReplyWriter<'_>,
    ) {
        let batch = self.batch.as_mut().expect("P5: apply inside a batch");
        batch.commands += 1;
        self.state.caller = head.caller;
        self.state.author = self.state.clients.own_caller(head.caller);
        match head.kind {
            _ if head.user != User::DEFAULT => reply.error("NOPERM there is no such user"),
            Kind::Command(db) => self.command(head, db, request, reply),
            Kind::Transaction => self.transact(self.seed(), request, reply),
            Kind::Directive => self.direct(self.directive(request), reply),
        }
        (self.state.caller, self.state.author) = (None, None);
    }

    /// The last entry was taken back: it has the same place and seed when it comes again.
    pub(crate) fn uncount(&mut self) {
        self.batch.as_mut().expect("P5: entries are inside a batch").commands -= 1;
    }

    fn command(&mut self, head: Head, db: u8, request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
        if usize::from(db) >= DATABASES {
            return reply.error("ERR DB index is out of range");
        }
        let spec = match self.shared.check_decided(request) {
            Ok(spec) => spec,
            Err(text) => return reply.error(&text),
        };
        let is_bound = head.caller.is_some() && spec.bond(request).is_some();
        let block_mode = if is_bound { BlockMode::Allowed } else { BlockMode::Never };
        if let Some(wait) = self.step(spec, db.into(), request, block_mode, reply) {
            self.block((head, db), request, *wait, reply);
        }
    }

    /// Executes a command; says what it waits for if it has not replied.
    #[inline]
    pub(crate) fn step(
        &mut self,
        spec: &CommandSpec,
        db: usize,
        request: &Request<'_>,
        block_mode: BlockMode<'_>,
        reply: &mut ReplyWriter<'_>,
    ) -> Option<Box<Wait>> {
        let seed = self.seed();
        let Self { shared, state, .. } = self;
        let mut scope = match spec.class {
            Class::Read if shared.redis.is_none() => Scope::of_log(shared, db, state, seed),
            Class::Read | Class::Write => Scope::of_writer(shared, db, state, seed),
            Class::Connection(_) => {
                reply.error(&format!("ERR command '{}' is not allowed in the log", spec.name));
                return None;
            }
        };
        let mut step = Step::new(&mut scope, *request, reply);
        step.block_mode = block_mode;
        step.run(spec);
        step.wait
    }

    /// The directive with these words; [`Directive::Nothing`] if the feature version in force has
    /// no such directive.
    #[must_use]
    pub fn directive<'a>(&self, request: &Request<'a>) -> Directive<'a> {
        match self.shared.version().has_directive(request.name()) {
            true => Directive::parse(request),
            false => Directive::Nothing,
        }
    }

    /// Follows a directive about settings or clients. Those about long commands are for whoever
    /// knows what their parts are called.
    fn direct(&mut self, directive: Directive<'_>, reply: &mut ReplyWriter<'_>) {
        match (directive, self.state.caller) {
            (Directive::Limit(bytes), _) => self.limit_memory(bytes),
            (Directive::Configure(changes), _) => self.configure(changes, reply),
            (Directive::Track, Some(caller)) => {
                self.scope(CLIENTS).subscribe(caller, Topic::Keys, b"");
                reply.simple("OK");
            }
            (Directive::TimeOut(connection), _) => self.unblock(connection, None, reply),
            (Directive::Unblock(connection), _) => self.unblock(connection, Some(UNBLOCKED), reply),
            (Directive::Cancel(connections), _) => self.cancel(connections),
            (Directive::Present | Directive::Relayed, _) => self.note_present(),
            (Directive::Absent(node), _) => self.note_absent(node),
            _ => reply.error("ERR the directive was damaged on its way into the log"),
        }
    }

    /// The slot of the batch that is being applied, or was last.
    #[must_use]
    pub const fn slot(&self) -> u64 {
        self.state.slot
    }

    /// How many events there are that nobody has taken.
    #[must_use]
    pub const fn events(&self) -> usize {
        self.state.events.len()
    }

    /// Takes the events, in their order. No lock is held between two steps.
    pub fn take_events(&mut self) -> Vec<Event> {
        self.state.events.take()
    }

    /// Has further messages and changes take about so many bytes at most. Beyond that all listeners
    /// of this node are [dismissed](Event::Dismissed).
    pub const fn limit_events(&mut self, bytes: usize) {
        self.state.events.limit(bytes);
    }

    /// Where the entry being applied is in the log: the slot, and the place in that.
    pub(crate) fn place(&self) -> (u64, u64) {
        let batch = self.batch.as_ref().expect("P5: entries are inside a batch");
        (batch.slot, batch.commands)
    }

    /// Where its random choices come from.
    fn seed(&self) -> u64 {
        let batch = self.batch.as_ref().expect("P5: entries are inside a batch");
        batch.seed ^ batch.commands.wrapping_mul(ODD)
    }

    /// Ends the batch: from here on its slot counts as applied.
    ///
    /// # Panics
    /// P5: outside a batch.
    pub fn end_batch(&mut self) {
        let Batch { slot, seed, commands } = self.batch.expect("P5: a batch ends that began");
        self.evict(seed, commands);
        self.serve_blocked();
        self.look_at_locks();
        self.end_passing();
        self.batch = None;
        self.next_slot = slot.checked_add(1).expect("fewer than 2^64 slots");
        self.shared.publish_client_counts(self.state.clients.client_counts());
        self.shared.publish_checkpoint(self.checkpoint());
    }

    /// What the last batches took out of the state as a whole.
    pub const fn take_replaced(&mut self) -> Option<Replaced> {
        self.state.replaced.take()
    }

    /// When the next key, wait, lock or session ends, in microseconds since the Unix epoch; in the
    /// past while keys wait for their removal. A batch at or after this time makes it happen.
    #[must_use]
    pub fn next_deadline_us(&self) -> Option<u64> {
        let State { stats, clients, clock, is_evicting, locks, .. } = &self.state;
        let key = stats.first_deadline(*clock).map(|(deadline, ..)| clock.due_us(deadline));
        let eviction = is_evicting.then_some(clock.log_time_us);
        [key, clients.next_deadline_us(), locks.first_due_us, eviction].into_iter().flatten().min()
    }

    /// How many keys are due when log time is `log_time_us` and the date is so many microseconds
    /// ahead of that.
    #[must_use]
    pub fn keys_due_at(&self, log_time_us: u64, date_ahead_us: i64) -> u64 {
        let clock = Clock { log_time_us, date_ahead_us };
        let stats = self.state.stats.databases.iter();
        stats.map(|db_stats| db_stats.deadlines.due(clock) as u64).sum()
    }

    /// Takes an image of the state as it is now. The stream may be read on another thread while
    /// batches go on.
    ///
    /// # Panics
    /// Inside a batch, or while the stream of another snapshot is neither finished nor dropped.
    #[must_use]
    pub fn snapshot(&mut self) -> SnapshotStream {
        assert!(!self.is_snapshotting(), "one snapshot at a time");
        let (header, image) = (self.header(), Arc::new(Image::new(self.shared.shards())));
        // An engine keeps what was, so that nobody else has to.
        for index in (0..self.shared.shards()).filter(|_| self.shared.has_engine) {
            for (db, table) in self.shared.read(index).tables.iter().enumerate() {
                let Holder::Disk(table) = table else { continue };
                drop(image.keep_table(index, db, Holder::Disk(Box::new(table.pinned()))));
            }
        }
        self.state.image = Some(Arc::clone(&image));
        self.state.images += 1;
        let (sum, bytes) = (self.state.stats.digest(), self.state.stats.used_bytes);
        SnapshotStream::new(Arc::clone(&self.shared), image, header, sum, bytes)
    }

    /// What there is to say of the state beside its items.
    pub(crate) fn header(&self) -> Header {
        assert!(self.batch.is_none(), "a snapshot is taken between batches");
        let covered = self.next_slot + u64::from(mutant!(SnapshotSlotAhead))
            - u64::from(mutant!(SnapshotSlotBehind));
        let checkpoint = checkpoint(covered, &self.state);
        let hasher = self.shared.hasher();
        Header {
            next_slot: checkpoint.next_slot,
            log_time_us: checkpoint.log_time_us,
            date_ahead_us: checkpoint.date_ahead_us,
            digest: checkpoint.digest,
            items: self.state.stats.keys(),
            hash_seed: hasher.seed,
            shard_bits: hasher.shard_bits,
            order: self.state.order.0,
            touched: self.state.touched.to_list(),
        }
    }

    /// Whether the stream of a snapshot is neither finished nor dropped.
    #[must_use]
    pub fn is_snapshotting(&self) -> bool {
        let image = self.state.image.as_ref();
        image.is_some_and(|image| !image.is_closed())
    }

    /// Makes an empty state beside this one, to take a snapshot in. Independent of the applier; may
    /// be filled on other threads.
    #[must_use]
    pub fn restore(&self) -> Restore {
        Restore::new(self.shared.hasher(), &*self.shared.storage, Some(self.shared.redis.is_some()))
    }

    /// Replaces the state by a snapshot, in one step for every reader. The old state is returned,
    /// because to drop it takes long.
    ///
    /// # Panics
    /// Inside a batch, or if the snapshot was restored for another cluster.
    #[must_use]
    pub fn install(&mut self, restored: Restored) -> Replaced {
        assert!(self.batch.is_none(), "a snapshot is installed between batches");
        let Restored { hasher, order, touched, shards, stats, checkpoint, rdb } = restored;
        let own = self.shared.hasher();
        assert!(hasher == own || !own.is_seeded(), "a snapshot of this cluster");
        match (&self.shared.redis, rdb) {
            (Some(redis), Some(rdb)) => redis.load(rdb),
            (Some(redis), None) => redis.empty(),
            (None, _) => {}
        }
        let indices = 0..self.shared.shards();
        let mut guards: Vec<_> = indices.map(|shard| self.shared.write(shard)).collect();
        let mut tables = Vec::with_capacity(TABLES * guards.len());
        for (index, (guard, new)) in guards.iter_mut().zip(shards).enumerate() {
            let old = std::mem::replace(&mut **guard, new);
            for (db, table) in old.tables.into_iter().enumerate() {
                tables.extend(match &self.state.image {
                    Some(image) => image.keep_table(index, db, table),
                    None => Some(table),
                });
            }
        }
        self.shared.set_seed(hasher.seed);
        let old = std::mem::replace(&mut self.state.stats, stats);
        self.state.clock = checkpoint.clock();
        (self.state.order, self.state.touched) = (order, touched);
        if !mutant!(AppliedSlotApart) {
            self.next_slot = checkpoint.next_slot;
        }
        for db in 0..TABLES {
            self.shared.publish_stats(db, &self.state);
        }
        self.shared.publish_checkpoint(checkpoint);
        drop(guards);
        self.load_version();
        self.load_settings();
        self.load_clients();
        self.look_at_locks();
        Replaced { tables, stats: old.databases.into() }
    }

    /// Starts to take in a snapshot; forgets one that was not finished. The state stays as it is,
    /// and batches may be applied, until [`finish_restore`](Self::finish_restore).
    pub fn begin_restore(&mut self) {
        self.restore = Some(Box::new(self.restore()));
    }

    /// Takes in the next chunk, in the order in which the stream gave them.
    ///
    /// # Errors
    /// The chunk does not belong to a snapshot, or not here. The restore is over then.
    ///
    /// # Panics
    /// Without [`begin_restore`](Self::begin_restore), or after an error.
    pub fn restore_chunk(&mut self, chunk: &[u8]) -> Result<(), RestoreError> {
        let restore = self.restore.as_ref().expect("a restore began");
        let taken = restore.chunk(chunk);
        if taken.is_err() {
            self.restore = None;
        }
        taken
    }

    /// Replaces the state by the snapshot, in one step for every reader.
    ///
    /// # Errors
    /// The snapshot is not complete or not what its header says. The state is unchanged then.
    ///
    /// # Panics
    /// Inside a batch, or without [`begin_restore`](Self::begin_restore).
    pub fn finish_restore(&mut self) -> Result<(), RestoreError> {
        let restore = self.restore.take().expect("a restore began");
        let restored = restore.finish()?;
        drop(self.install(restored));
        Ok(())
    }

    /// What changes a database within a batch.
    pub(crate) fn scope(&mut self, db: usize) -> Scope<'_> {
        assert!(self.batch.is_some(), "P5: changes inside a batch");
        Scope::of_writer(&self.shared, db, &mut self.state, 0)
    }

    /// What changes several databases within a batch, with a source of random choices.
    pub(crate) fn scope_with(&mut self, seed: u64) -> Scope<'_> {
        Scope::of_writer(&self.shared, 0, &mut self.state, seed)
    }

    /// What places the keys of this cluster from its first batch on: equal on all replicas, as the
    /// order of `SCAN` depends on it, and known to nobody else.
    fn hash_seed(&self, first: u64) -> u64 {
        let own =
            if mutant!(HashOrderOfNode) { Arc::as_ptr(&self.shared).addr() as u64 } else { 0 };
        (first ^ own).max(1)
    }

    fn checkpoint(&self) -> Checkpoint {
        checkpoint(self.next_slot, &self.state)
    }

    /// Removes due keys and fields in the order of their deadlines, about so many.
    fn expire(&mut self, most: usize) {
        let (clock, mut removed) = (self.state.clock, 0);
        while removed < most
            && let Some((deadline, table, hash)) = self.state.stats.first_deadline(clock)
            && clock.is_due(deadline)
        {
            let mut scope = Scope::of_writer(&self.shared, 0, &mut self.state, 0);
            removed += scope.expire(table, hash, deadline);
        }
    }

    /// Removes all keys that are due by their date.
    fn expire_dates(&mut self) {
        let clock = self.state.clock;
        while let Some((deadline, table, hash)) = self.state.stats.first_date()
            && clock.is_due(deadline)
        {
            Scope::of_writer(&self.shared, 0, &mut self.state, 0).expire(table, hash, deadline);
        }
    }
}

pub(crate) const FIRST_SLOT: u64 = 1;
const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
const SHARDS_MAX: usize = 1 << 16;
