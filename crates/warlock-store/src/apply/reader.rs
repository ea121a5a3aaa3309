//! Answers reads outside the log, on any thread.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLockWriteGuard;
use warlock_data::access::{Access, AuditRecord, Pass, PassKey, Placement};
use warlock_data::base::limits::{DATABASES, ETCD_PAGE_CHANGES};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::{Entries, Kind, User};
use warlock_data::log::transaction::Transaction;
use warlock_data::storage::redis::exchange::Exchange;
use warlock_data::storage::uses::Ranking;
use warlock_keyspace::features::etcd::leases::Lessee;
use warlock_keyspace::features::etcd::{ChangesQuery, Space, reply_changes};
use warlock_keyspace::keyspace::clients::ClientCounts;
use warlock_keyspace::keyspace::counts::{EtcdCounts, LockCounts, Lookups, Removals};
use warlock_keyspace::keyspace::pending::Outlook;
use warlock_keyspace::keyspace::prefetch;
use warlock_keyspace::keyspace::prefetch::hashed::HashedKeys;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::settings::{MODULE_COMMANDS, ModuleCommands, Policy, Settings};
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::shared::memory_use::MemoryUse;
use warlock_keyspace::keyspace::shared::usage::{self, Sampler};
use warlock_keyspace::keyspace::state::Checkpoint;
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans};

use crate::commands::executor::CommandSet;
use crate::commands::legacy::Legacy as _;
use crate::commands::listing::Listing;
use crate::commands::proxy::lookups::Inquiry;
use crate::commands::script_counts::ScriptCounts;
use crate::commands::spec::{Class, CommandSpec, ScriptName};
use crate::commands::step::{Retry, look};
use crate::commands::{self, proxy};

const ETCD_INCOMPLETE: &str = "TRYAGAIN the etcd keys are not complete yet";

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

    /// Executes a command of [`Class::Read`] in database `db`. `now_us` is what log time would be
    /// if a batch were made now; remaining times to live count from it. A command of another class
    /// gets an error. It is executed for user 0.
    pub fn read(
        &self,
        db: u8,
        request: &Request<'_>,
        now_us: u64,
        reply: &mut ReplyWriter<'_>,
    ) -> ReadOutcome {
        match self.check(request) {
            Ok(spec) => {
                let (asker, lookups) = ((User::ANONYMOUS, db), &mut Lookups::default());
                return self.read_checked(spec, asker, request, now_us, reply, lookups);
            }
            Err(text) => reply.error(&text),
        }
        ReadOutcome::Done
    }

    /// The same for a request that was [checked](Self::check), and is of this command. Lists
    /// of names have only those that `user` may read (A5). The caller decides whether the user may
    /// run the command at all (A2). Its hits and misses are added to `lookups`.
    pub fn read_checked(
        &self,
        spec: &CommandSpec,
        asker: (User, u8),
        request: &Request<'_>,
        now_us: u64,
        reply: &mut ReplyWriter<'_>,
        lookups: &mut Lookups,
    ) -> ReadOutcome {
        self.read_beside(spec, asker, request, (now_us, None), reply, lookups)
    }

    /// Whether a read names a key that depends on an offer. It has to wait for that in the log.
    #[must_use]
    #[inline(always)]
    pub fn meets_offer(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        let (unsettled, mut is_met) = (&self.shared.unsettled, false);
        if !unsettled.is_empty() {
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
    /// [listing](Self::listing), and before a backing Redis [answers](Self::proxy).
    pub fn judge_words(&self, spec: &CommandSpec, request: Request<'_>, outlook: &Outlook<'_>) {
        spec.note_unseen_reach(outlook);
        if self.commands.0.as_ref().is_some_and(|redis| redis.catalog.may_have_triggers) {
            outlook.depend_on_every_key();
        }
        spec.visit_keys(request, |key, _| outlook.depend_on_unseen(self.hash(key)));
    }

    /// Like [`read_checked`](Self::read_checked), beside the pending batches of an outlook. If one
    /// of them may change the reply, there is none, and the outlook tells what is
    /// [awaited](Outlook::awaited).
    pub fn read_beside(
        &self,
        spec: &CommandSpec,
        asker: (User, u8),
        request: &Request<'_>,
        at: (u64, Option<&Outlook<'_>>),
        reply: &mut ReplyWriter<'_>,
        lookups: &mut Lookups,
    ) -> ReadOutcome {
        self.read_hashed(spec, asker, (request, &mut HashedKeys::default()), at, reply, lookups)
    }

    /// The same for a request whose key may have been [prefetched](Self::look_ahead).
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
        if !self.shared.hasher().is_seeded() || (self.has_redis() && spec.is_proxied()) {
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
    /// would delay others as a single [read](Self::read_checked). `reply` is the protocol of the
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
        let is_here = !self.has_redis() || spec.lists_locks();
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

    /// Up to [`USE_SAMPLES_MAX`](crate::limits::USE_SAMPLES_MAX) uses of keys that other replicas
    /// have not seen, for their [`merge_uses`](Self::merge_uses). `now_us` is the estimate of log
    /// time. Uses are known from the first call on. It never waits for a lock.
    #[must_use]
    pub fn sample_uses(&self, sampler: &mut Sampler, now_us: u64) -> Vec<u8> {
        sampler.take(&self.shared, now_us)
    }

    /// Takes in the samples of another replica. They may be late, repeated or damaged: no more
    /// than the choice of victims and the replies of `OBJECT` depend on them. Returns the samples
    /// for which it would have to wait for a lock.
    #[must_use]
    pub fn merge_uses(&self, samples: &[u8], now_us: u64) -> Vec<u8> {
        usage::merge(&self.shared, samples, now_us)
    }

    /// One piece of all that this replica knows of the use of keys, as samples, and the position of
    /// the next piece. The first is at position 0. It never waits for a lock.
    #[must_use]
    pub fn recall_uses(&self, position: u64) -> (Vec<u8>, Option<u64>) {
        usage::recall(&self.shared, position)
    }

    /// Whether the cluster has an eviction policy.
    #[must_use]
    pub fn evicts(&self) -> bool {
        self.shared.settings.read().eviction != Policy::None
    }

    /// Whether the eviction policy is LRU or LFU.
    #[must_use]
    pub fn evicts_by_use(&self) -> bool {
        self.shared.usage.meter(0).ranking != Ranking::None
    }

    /// Whether a backing Redis can answer this read in database `db` [beside the log](Self::proxy).
    /// Not if a key should have expired when log time is `now_us`.
    #[must_use]
    pub fn proxies(&self, spec: &CommandSpec, db: u8, now_us: u64) -> bool {
        let first_due_us = self.shared.first_due_us(self.shared.order().table(db.into()));
        self.has_redis() && spec.is_proxied() && (now_us < first_due_us || first_due_us == u64::MAX)
    }

    /// Has the backing Redis answer entries that [may pass](Self::proxies), and waits for it. Gives
    /// each reply to `take`, in the protocol of its caller and with the names that its user may
    /// read. Returns their hits and misses.
    ///
    /// # Panics
    /// If one of them is no such read.
    pub fn proxy(&self, entries: &[u8], now_us: u64, mut take: impl FnMut(&[u8])) -> Lookups {
        let now_us = if now_us == u64::MAX { 0 } else { now_us };
        let scope = |user, db: u8| {
            let mut scope = Scope::of_reader(&self.shared, db.into(), now_us, None);
            scope.read_as(user);
            scope
        };
        let (mut entries, mut spans) = (Entries::new(entries), RequestSpans::default());
        let (mut exchange, mut calls) = (Exchange::default(), Vec::new());
        let mut inquiry = Inquiry::default();
        while let Some(Ok((head, request))) = entries.next(&mut spans) {
            let spec = self.lookup(request.name()).filter(|spec| spec.class == Class::Read);
            let (Some(spec), Kind::Command(db)) = (spec, head.kind) else {
                unreachable!("only reads pass the log by")
            };
            let protocol = head.caller.map_or(Protocol::Resp2, |caller| caller.protocol);
            let rewritten = proxy::rewrite(spec, &request, &scope(head.user, db));
            let index = rewritten.map(|it| exchange.push(db.into(), protocol, it.words()));
            if let Ok(index) = &index {
                inquiry.add(spec, &request, db, *index);
            }
            calls.push((spec, (head.user, db), protocol, index));
        }
        inquiry.ask(&mut exchange);
        let (answers, mut bytes) = (scope(User::ANONYMOUS, 0).redis().read(exchange), Vec::new());
        for (spec, (user, db), protocol, index) in calls {
            bytes.clear();
            let mut reply = ReplyWriter::new(&mut bytes, protocol);
            reply.limit(self.shared.reply_max());
            match index {
                Ok(index) => {
                    proxy::show(spec, answers.get(index), &mut scope(user, db), &mut reply);
                }
                Err(error) => reply.error(&error.text(spec.name)),
            }
            reply.refuse_if_cut(commands::REPLY_TOO_LONG);
            take(&bytes);
        }
        inquiry.lookups(&answers)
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

    /// Has reads refused whose reply would be longer than so many bytes.
    pub fn limit_replies(&self, bytes: usize) {
        self.shared.reply_max.store(bytes, Ordering::Relaxed);
    }

    /// The name of what keeps the data.
    #[must_use]
    pub fn backend(&self) -> &'static str {
        self.commands.0.as_ref().map_or_else(|| self.shared.storage.name(), |redis| redis.name())
    }

    /// Name and version of each module of the backing Redis.
    pub fn modules(&self) -> impl Iterator<Item = (&str, i64)> {
        let loaded = self.commands.0.iter().flat_map(|redis| &redis.catalog.loaded);
        loaded.map(|(name, version)| (name.as_str(), *version))
    }

    /// Whether a [`RedisBackend`](crate::RedisBackend) holds the keys. Batches may wait for it.
    #[must_use]
    #[inline]
    pub fn has_redis(&self) -> bool {
        self.shared.redis.is_some()
    }

    /// A number that identifies the [inspection](crate::RedisBackend::inspect) that waits for the
    /// backing Redis, if one does.
    #[must_use]
    pub fn pending_inspection(&self) -> Option<u64> {
        self.shared.redis.as_ref()?.pending_inspection()
    }

    /// Whether the data is in an [`Engine`](crate::Engine): any command may wait for a disk then.
    #[must_use]
    pub fn has_engine(&self) -> bool {
        self.shared.has_engine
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

    /// The first slot that is not applied: 1 on an empty state.
    #[must_use]
    pub fn next_slot(&self) -> u64 {
        self.shared.next_slot()
    }

    /// Log time of the newest batch, in microseconds since the Unix epoch; 0 before the first.
    #[must_use]
    pub fn log_time_us(&self) -> u64 {
        self.shared.clock().log_time_us
    }

    /// By how many microseconds the date of the newest batch was ahead of its log time.
    #[must_use]
    pub fn date_ahead_us(&self) -> i64 {
        self.shared.clock().date_ahead_us
    }

    /// The digest of the last [`checkpoint`](Self::checkpoint).
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.checkpoint().digest
    }

    /// Next slot, log time and digest that belong together.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.shared.checkpoint()
    }

    /// Number of keys in database `db`, with those that are due but not removed yet; 0 for a
    /// database that does not exist.
    #[must_use]
    pub fn keys(&self, db: u8) -> u64 {
        let db = usize::from(db);
        match &self.shared.redis {
            _ if db >= DATABASES => 0,
            Some(redis) => redis.usage.lock().keys[db],
            None => self.shared.keys(self.shared.order().table(db)),
        }
    }

    /// How many of these keys have a deadline.
    #[must_use]
    pub fn keys_with_expiry(&self, db: u8) -> u64 {
        let db = usize::from(db);
        if db < DATABASES { self.shared.volatile(self.shared.order().table(db)) } else { 0 }
    }

    /// The mean of the milliseconds that these keys have left at log time `now_us`; 0 without any.
    /// Keys that end with a session are left out.
    #[must_use]
    pub fn mean_ttl_ms(&self, db: u8, now_us: u64) -> u64 {
        if self.keys_with_expiry(db) == 0 {
            return 0;
        }
        let due_ms = self.shared.mean_due_ms(self.shared.order().table(db.into()));
        due_ms.saturating_sub(now_us / 1000)
    }

    /// What has expired or was evicted on this replica since it was made.
    #[must_use]
    pub fn removals(&self) -> Removals {
        self.shared.removals.read()
    }

    /// The scripts and functions that the cluster knows.
    #[must_use]
    pub fn script_counts(&self) -> ScriptCounts {
        ScriptCounts::of(&self.shared)
    }

    /// Bytes that compiled scripts and functions take on this node.
    #[must_use]
    pub fn compiled_bytes(&self) -> u64 {
        self.shared.compiled.bytes.load(Ordering::Relaxed) as u64
    }

    /// Limits them to their share of this memory limit.
    pub fn limit_compiled(&self, memory_max: u64) {
        self.shared.compiled.memory_max.store(memory_max, Ordering::Relaxed);
    }

    /// The settings that are part of the state.
    #[must_use]
    pub fn settings(&self) -> Settings {
        let mut settings = self.shared.settings.read().clone();
        if self.has_redis() && !self.has_setting(MODULE_COMMANDS) {
            settings.module_commands = ModuleCommands::Loaded;
        }
        settings
    }

    /// The value that a client has set for a parameter without an effect.
    #[must_use]
    pub fn remembered(&self, name: &str) -> Option<String> {
        self.shared.settings.read().remembered(name)
    }

    /// The limit that `CONFIG SET maxmemory` has put in the place of those of the nodes.
    #[must_use]
    pub fn memory_max(&self) -> Option<u64> {
        self.shared.settings.read().memory_max
    }

    /// The milliseconds of the master lease that an operator has set for the cluster.
    #[must_use]
    pub fn lease_ms(&self) -> Option<u64> {
        self.shared.settings.read().lease_ms
    }

    /// The users and the security policy.
    #[must_use]
    pub fn access(&self) -> Arc<Access> {
        self.shared.security.access()
    }

    /// The [version](Access::version) of the users. A read was judged by the right ones if this is
    /// their version after the read (A2). While a snapshot is installed it matches no users.
    #[must_use]
    #[inline]
    pub fn access_version(&self) -> u64 {
        self.shared.security.version()
    }

    /// Which nodes should hold a read lease, and their priorities.
    #[must_use]
    pub fn placement(&self) -> Arc<Placement> {
        Arc::clone(&self.shared.security.placement.read())
    }

    /// The token or ticket with this key. It may have expired.
    #[must_use]
    pub fn pass(&self, key: &PassKey) -> Option<Pass> {
        self.shared.security.passes.read().get(key)
    }

    /// The newest records of the audit trail whose number is above `after`, oldest first.
    #[must_use]
    pub fn audit(&self, after: u64, most: usize) -> Vec<AuditRecord> {
        let trail = self.shared.security.audit.read();
        let first = trail.partition_point(|it| it.number <= after);
        trail.range(first.max(trail.len().saturating_sub(most))..).cloned().collect()
    }

    /// Whether the feature version in force has the setting or the eviction policy with this name.
    #[must_use]
    pub fn has_setting(&self, name: &str) -> bool {
        self.shared.version().has_setting(name)
    }

    /// While `module-commands` is `*`: the names that it stands for on this replica, for the master
    /// to propose as [`Directive::Modules`](crate::Directive::Modules).
    #[must_use]
    pub fn unnamed_module_commands(&self) -> Option<String> {
        let catalog = &self.commands.0.as_ref()?.catalog;
        let is_unnamed = self.shared.settings.read().module_commands == ModuleCommands::Loaded;
        is_unnamed.then(|| ModuleCommands::list(catalog.plausible()))
    }

    /// How many clients wait and listen in the whole cluster, after the last applied slot.
    #[must_use]
    pub fn client_counts(&self) -> ClientCounts {
        self.shared.client_counts()
    }

    /// The locks and sessions of the whole cluster, after the last applied slot.
    #[must_use]
    pub fn lock_counts(&self) -> LockCounts {
        self.shared.lock_counts()
    }

    /// For whom a client at `address` may renew an etcd lease, unless that cannot be read now.
    #[must_use]
    pub fn etcd_lessee(&self, id: i64, address: &[u8]) -> Option<Lessee> {
        let is_on = self.shared.settings.read().renews_by_address();
        if !is_on || !self.has(Feature::EtcdLeaseAddresses) {
            return Some(Lessee::Other);
        }
        self.look_at_etcd(|space| space.lessee(id, address))
    }

    /// A hash of all etcd keys at a revision, with the newest and the compacted revision. It may
    /// take long, but holds no lock.
    ///
    /// # Errors
    /// The error reply.
    pub fn etcd_hash(&self, revision: Option<i64>) -> Result<(u32, [i64; 2]), String> {
        let hash = self.look_at_etcd(|space| space.hash(revision));
        hash.ok_or(ETCD_INCOMPLETE)?.map_err(|it| it.text(""))
    }

    /// Replies like `ETCD.CHANGES start PREV` to a user who may read all keys. It checks no right.
    pub fn etcd_changes(&self, start: i64, reply: &mut ReplyWriter<'_>) {
        let query =
            ChangesQuery { start, span: None, has_previous: true, changes_max: ETCD_PAGE_CHANGES };
        let page = self.look_at_etcd(|space| {
            // The users are taken after the keys, and so are at least as new (E10).
            let users = self.access().version;
            reply_changes(space, &query, (&KeyVisibility::default(), users), reply);
        });
        if page.is_none() {
            reply.error(ETCD_INCOMPLETE);
        }
    }

    fn look_at_etcd<T>(&self, look: impl FnOnce(&Space) -> T) -> Option<T> {
        let is_seeded = self.shared.hasher().is_seeded();
        let mut scope = is_seeded.then(|| Scope::of_reader(&self.shared, 0, 0, None))?;
        let space = Space::of(&mut scope).ok()?;
        scope.release().ok().map(|()| look(&space))
    }

    /// The size of the key space of the etcd API, as of the last batch.
    #[must_use]
    pub fn etcd_counts(&self) -> EtcdCounts {
        self.shared.etcd_counts()
    }

    /// Keys that this replica has evicted since it was made.
    #[must_use]
    pub fn evicted(&self) -> u64 {
        self.shared.removals.evicted.load(Ordering::Relaxed)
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
        self.shared.used_bytes() + self.redis_bytes()
    }

    /// The parts of [`used_bytes`](Self::used_bytes) after the last batch. A backing Redis counts
    /// as keys.
    #[must_use]
    pub fn memory_use(&self) -> MemoryUse {
        let mut memory = self.shared.memory_use();
        memory.keys += self.redis_bytes();
        memory
    }

    /// Whether any thread waits for a backing Redis now.
    #[must_use]
    pub fn awaits_redis(&self) -> bool {
        self.shared.redis.as_ref().is_some_and(|redis| redis.is_awaited())
    }

    fn redis_bytes(&self) -> u64 {
        self.shared.redis.as_ref().map_or(0, |redis| redis.usage.lock().used_bytes)
    }
}

/// While this guard lives, no long read starts.
#[derive(Debug)]
pub struct ShortReads<'a>(#[expect(dead_code, reason = "it is a lock")] RwLockWriteGuard<'a, ()>);

/// Times that a read starts again because it met the applier, before the log has to answer it.
pub(super) const TRIES: usize = 32;
