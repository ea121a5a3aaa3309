//! Answers reads outside the log, on any thread.

pub(crate) mod etcd;
pub(crate) mod locks;
#[cfg(feature = "conformance")]
mod shorthands;
pub(crate) mod statistics;
pub(crate) mod uses;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLockWriteGuard;
use warlock_data::access::Access;
use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::DATABASES;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_data::log::transaction::Transaction;
use warlock_data::storage::StorageKind;
use warlock_keyspace::features::locks::Locks;
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_keyspace::keyspace::pending::Outlook;
use warlock_keyspace::keyspace::prefetch;
use warlock_keyspace::keyspace::prefetch::hashed::HashedKeys;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::settings::{
    ClockFreeReads, MODULE_COMMANDS, ModuleCommands, Settings,
};
use warlock_keyspace::keyspace::shared::memory_use::MemoryUse;
use warlock_keyspace::keyspace::shared::{Security, Shared};
use warlock_keyspace::keyspace::state::Checkpoint;
use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans};

use self::etcd::EtcdReader;
use self::uses::KeyUses;
use crate::commands;
use crate::commands::executor::CommandSet;
use crate::commands::legacy::Legacy as _;
use crate::commands::legacy::redis_version;
use crate::commands::listing::Listing;
use crate::commands::proxy::remote::Remote;
use crate::commands::script_counts::ScriptCounts;
use crate::commands::spec::{Class, CommandSpec, ScriptName};
use crate::commands::step::{Retry, look};

/// The result of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum ReadOutcome {
    /// The reply is written.
    Done,
    /// Nothing is written, and the caller must send the command through the log. Usually a key has
    /// expired by the caller's clock, but not yet by log time.
    NeedsLog,
}

/// A handle to read the state. Cheap to clone; every command is atomic.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(crate) shared: Arc<Shared>,
    pub(crate) commands: CommandSet,
    /// Its reads count as uses of their keys.
    pub(crate) counts_uses: bool,
}

impl Reader {
    /// Like [`lookup`](crate::lookup), with the commands of the modules of a backing Redis.
    #[must_use]
    #[inline]
    pub fn lookup(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        self.commands.lookup(name)
    }

    /// Like [`check`](crate::check()), with the commands that the backend has.
    ///
    /// # Errors
    /// The text of the error reply, without the leading `-`.
    #[inline]
    pub fn check(&self, request: &Request<'_>) -> Result<&'static CommandSpec, String> {
        self.commands.check_newest(request)
    }

    /// Whether a read names a key that depends on an offer. It has to wait for that in the log.
    #[must_use]
    #[inline(always)]
    pub fn meets_offer(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        let (unsettled, mut is_met) = (&self.shared.unsettled, false);
        if !unsettled.is_empty() {
            let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
            spec.visit_keys(request, |key, _| is_met |= unsettled.contains(self.hash(key)));
        }
        is_met
    }

    /// The same for a transaction of reads.
    #[must_use]
    pub fn transaction_meets_offer(&self, transaction: &Transaction) -> bool {
        let parts = transaction.unwatched().filter(|_| !self.shared.unsettled.is_empty());
        let (Some((_, mut entries)), mut spans) = (parts, RequestSpans::default()) else {
            return false;
        };
        while let Some(Ok((_, request))) = entries.next(&mut spans) {
            if self.lookup(request.name()).is_some_and(|spec| self.meets_offer(spec, request)) {
                return true;
            }
        }
        false
    }

    /// The batches below `horizon` that are [pending](crate::Forecast), if there are any.
    #[must_use]
    #[inline]
    pub fn outlook(&self, horizon: u64) -> Option<Outlook<'_>> {
        self.shared.pending.get()?.outlook(horizon)
    }

    /// Has `outlook` judge a read by its words alone. That is needed before a
    /// [listing](Self::listing), and before a backing Redis [answers](Remote::answer).
    pub fn judge_words(&self, spec: &CommandSpec, request: Request<'_>, outlook: &Outlook<'_>) {
        spec.note_unseen_reach(outlook);
        if self.commands.0.as_ref().is_some_and(|redis| redis.catalog.may_have_triggers) {
            outlook.depend_on_every_key();
        }
        spec.visit_keys(request, |key, _| outlook.depend_on_unseen(self.hash(key)));
    }

    /// Executes a [checked](Self::check) command of [`Class::Read`]. `now_us` is what log time
    /// would be if a batch were made now. Lists of names have only those that `user` may read (A5).
    /// The caller decides whether the user may run the command at all (A2). If a pending batch of
    /// the outlook may change the reply, the outlook tells what is [awaited](Outlook::awaited).
    pub fn read_hashed(
        &self,
        spec: &CommandSpec,
        (user, db): (User, u8),
        (request, hashed): (&Request<'_>, &mut HashedKeys),
        (now_us, outlook): (u64, Option<&Outlook<'_>>),
        reply: &mut ReplyWriter<'_>,
        lookups: &mut Lookups,
    ) -> ReadOutcome {
        let now_us = outlook.map_or(now_us, |outlook| outlook.time_us(now_us));
        let db = usize::from(db);
        if db >= DATABASES {
            reply.error("ERR DB index is out of range");
            return ReadOutcome::Done;
        }
        if spec.class != Class::Read {
            reply.error(&format!("ERR command '{}' is not a read", spec.name));
            return ReadOutcome::Done;
        }
        if !self.shared.hasher().is_seeded() || spec.is_delegated(&self.shared) {
            // Nothing is known yet of where keys are, or they are not here.
            outlook.inspect(|outlook| self.judge_words(spec, *request, outlook));
            return ReadOutcome::NeedsLog;
        }
        let (mut first, mut long) = (None, None);
        for _ in 0..TRIES {
            // The scope ends first: a reader never waits while it holds a lock.
            let outcome = {
                let mut scope = Scope::of_reader(&self.shared, db, now_us, None);
                scope.lock_first(first);
                (scope.may_take_long, scope.outlook) = (long.is_some(), outlook);
                if !self.counts_uses {
                    scope.uses.decline();
                }
                scope.read_as(user);
                look(spec, &mut scope, (request, hashed), reply)
            };
            match outcome {
                Ok(found) => {
                    lookups.include(found);
                    return ReadOutcome::Done;
                }
                Err(Retry::From(shard)) => first = Some(shard),
                Err(Retry::Long) => long = Some(self.shared.long_reads.read()),
                Err(Retry::InLog) => break,
            }
        }
        ReadOutcome::NeedsLog
    }

    /// Starts a [checked](Self::check) command that [lists](CommandSpec::is_listing), if it
    /// would delay others as a single [read](Self::read_hashed). `reply` is the protocol of the
    /// reply, and the bytes that it may have.
    #[must_use]
    pub fn listing(
        &self,
        spec: &CommandSpec,
        (user, db): (User, u8),
        request: Request<'_>,
        now_us: u64,
        reply: (Protocol, usize),
    ) -> Option<Listing> {
        let db = usize::from(db);
        let is_here = !self.backend().is_remote() || spec.lists_locks();
        let has_keys = db < DATABASES && is_here && self.shared.hasher().is_seeded();
        let start = || Listing::of(&self.shared, (spec, db, request), user, now_us, reply);
        let listing = has_keys.then(start)??;
        if self.counts_uses && spec.lists_fields() {
            let mut scope = Scope::of_reader(&self.shared, db, now_us, None);
            scope.begin_uses(true);
            _ = scope.get(scope.key(&request[1]));
        }
        Some(listing)
    }

    /// A handle whose reads, except `TOUCH`, do not count as uses of their keys.
    #[must_use]
    pub fn without_uses(&self) -> Self {
        Self { counts_uses: false, ..self.clone() }
    }

    /// For a caller that must not wait when it applies a batch: as long as the guard lives no read
    /// begins that holds locks for long. `None` if there is one.
    #[must_use]
    pub fn keep_short(&self) -> Option<ShortReads<'_>> {
        self.shared.long_reads.try_write().map(ShortReads)
    }

    /// Prefetches for the first of these reads. Each is its name, its key, and the next word.
    pub fn look_ahead<'k>(
        &self,
        db: u8,
        reads: impl Iterator<Item = [&'k [u8]; 3]>,
        hashed: &mut HashedKeys,
    ) {
        prefetch::commands(&self.shared, None, reads.map(|words| (db, words)), Some(hashed));
    }

    /// Like [`CommandSpec::only_reads`], and also for a script or function that this node knows to
    /// have the flag `no-writes`.
    #[must_use]
    pub fn only_reads(&self, spec: &CommandSpec, request: &Request<'_>) -> bool {
        let scope = || Scope::of_reader(&self.shared, 0, 0, None);
        match (spec.writing_script(), request.arg(1).filter(|_| self.shared.hasher().is_seeded())) {
            (Some(ScriptName::Sha), Some(sha)) => {
                commands::scripting::known_only_reads(&mut scope(), sha)
            }
            (Some(ScriptName::Function), Some(name)) => {
                commands::functions::only_reads(&mut scope(), name)
            }
            _ => spec.only_reads(request),
        }
    }

    /// Whether a request for a lock will probably only join others in its queue.
    #[must_use]
    #[inline]
    pub fn only_queues(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        let has_waiter = |name| {
            let scope = &mut Scope::of_reader(&self.shared, 0, 0, None);
            matches!(Locks::with(scope, |locks| locks.queues().first_waiting(name)), Ok(Some(_)))
        };
        self.shared.has_lock_waiters.load(Ordering::Relaxed)
            && commands::locks::awaited_name(spec, request).is_some_and(has_waiter)
    }

    /// Has reads refused whose reply would be longer than so many bytes.
    pub fn limit_replies(&self, bytes: usize) {
        self.shared.reply_max.store(bytes, Ordering::Relaxed);
    }

    /// The kind of the backend.
    #[must_use]
    #[inline]
    pub fn backend(&self) -> StorageKind {
        self.shared.backend
    }

    /// The name of the backend, as `INFO` shows it.
    #[must_use]
    pub fn backend_name(&self) -> &'static str {
        self.commands.0.as_ref().map_or_else(|| self.shared.storage.name(), |it| it.name())
    }

    /// The process that holds the keys, if the backend is remote.
    #[must_use]
    #[inline]
    pub fn remote(&self) -> Option<Remote<'_>> {
        Remote::of(&self.shared, &self.commands)
    }

    /// What this replica knows of the use of keys.
    #[must_use]
    pub fn uses(&self) -> KeyUses<'_> {
        KeyUses(&self.shared)
    }

    /// The key space of the etcd API.
    #[must_use]
    pub fn etcd(&self) -> EtcdReader<'_> {
        EtcdReader(&self.shared)
    }

    /// The version of the users, the passes, the audit trail and the placement of leases.
    #[must_use]
    pub fn security(&self) -> &Security {
        &self.shared.security
    }

    /// Log time and date of the newest batch; 0 before the first.
    #[must_use]
    #[inline]
    pub fn clock(&self) -> Clock {
        self.shared.clock()
    }

    /// Reads one of the [settings](Self::settings), without a copy of all.
    pub fn setting<T>(&self, read: impl FnOnce(&Settings) -> T) -> T {
        read(&self.shared.settings.read())
    }

    /// Whether reads may rely on clocks (L7).
    #[must_use]
    #[inline]
    pub fn clock_free_reads(&self) -> ClockFreeReads {
        self.shared.clock_free_reads()
    }

    /// Whether the feature is in force.
    #[must_use]
    #[inline]
    pub fn has(&self, feature: Feature) -> bool {
        self.shared.has(feature)
    }

    /// The number of the feature version in force. To choose a behaviour, ask [`Self::has`].
    #[must_use]
    pub fn feature_version(&self) -> u32 {
        self.shared.version().number()
    }

    /// The version of Redis that clients are told.
    #[must_use]
    pub fn redis_version(&self) -> &'static str {
        redis_version(self.shared.version(), self.remote().is_some())
    }

    /// The first slot that is not applied: 1 on an empty state.
    #[must_use]
    pub fn next_slot(&self) -> u64 {
        self.shared.next_slot()
    }

    /// Next slot, log time and digest that belong together.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.shared.checkpoint()
    }

    /// The scripts and functions that the cluster knows.
    #[must_use]
    pub fn script_counts(&self) -> ScriptCounts {
        ScriptCounts::of(&self.shared)
    }

    /// Limits compiled scripts and functions to their share of this memory limit.
    pub fn limit_compiled(&self, memory_max: u64) {
        self.shared.compiled.memory_max.store(memory_max, Ordering::Relaxed);
    }

    /// The settings that are part of the state.
    #[must_use]
    pub fn settings(&self) -> Settings {
        let mut settings = self.shared.settings.read().clone();
        if self.backend().is_remote() && !self.has_setting(MODULE_COMMANDS) {
            settings.module_commands = ModuleCommands::Loaded;
        }
        settings
    }

    /// The users and the security policy.
    #[must_use]
    pub fn access(&self) -> Arc<Access> {
        self.shared.security.access()
    }

    /// Whether the feature version in force has the setting or the eviction policy with this name.
    #[must_use]
    pub fn has_setting(&self, name: &str) -> bool {
        self.shared.version().has_setting(name)
    }

    /// The secret hash of a key, which clients cannot make collide. It changes with the first slot.
    #[must_use]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.shared.hasher().hash(key)
    }

    /// What the data takes in memory, in bytes: a function of the contents alone, so that it is
    /// equal on all replicas, and near to what the allocator gives. With a backing Redis, also
    /// what that has last said of itself.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.shared.used_bytes() + self.remote().map_or(0, |it| it.usage().0)
    }

    /// The parts of [`used_bytes`](Self::used_bytes) after the last batch. A backing Redis counts
    /// as keys.
    #[must_use]
    pub fn memory_use(&self) -> MemoryUse {
        let mut memory = self.shared.memory_use();
        memory.keys += self.remote().map_or(0, |it| it.usage().0);
        memory
    }
}

/// While this guard lives, no long read starts.
#[derive(Debug)]
pub struct ShortReads<'a>(#[expect(dead_code, reason = "it is a lock")] RwLockWriteGuard<'a, ()>);

/// Times that a read starts again because it met the applier, before the log has to answer it.
pub(super) const TRIES: usize = 32;
