//! The one writer of the state: applies decided batches in the order of their slots.

pub(crate) mod history;
mod memory;
mod observing;
pub(crate) mod postponing;
pub(crate) mod resuming;
mod saving;
mod status;
mod stops;

use std::sync::Arc;

use warlock_data::access::Access;
use warlock_data::base::deadline::{Clock, MICROSECONDS};
use warlock_data::base::limits::{
    CLIENTS, DATABASES, EXPIRED_PER_BATCH, LOCKS_EXPIRED_PER_BATCH, PARTS, POSTPONED_RENEWAL_MS,
    TABLES,
};
use warlock_data::base::placement::ODD;
use warlock_data::base::version::{FEATURE_VERSION, Feature};
use warlock_data::log::FIRST_SLOT;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Caller, EntryGroup, Head, Kind, User};
use warlock_keyspace::features::clients::blocked::{self, BlockMode};
use warlock_keyspace::features::clients::offers::{self, Living};
use warlock_keyspace::features::clients::{self, queues, subscriptions, unsettled};
use warlock_keyspace::features::eviction::chooser::Chooser;
use warlock_keyspace::features::locks::{self, Delay, LockChecks, LockSummary};
use warlock_keyspace::features::{
    audit, etcd, feeds, parts, pins, quotas, room, settings, watches,
};
use warlock_keyspace::keyspace::clients::Process;
use warlock_keyspace::keyspace::clients::topics::Topic;
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::refusals::{Addressee, Context};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::usage::Sizing;
use warlock_keyspace::keyspace::state::Replaced;
use warlock_keyspace::keyspace::{Keyspace, prefetch};
use warlock_keyspace::snapshot::write_back::WriteBack;
use warlock_resp::{ReplyWriter, Request, mutant};

use self::resuming::DueQueues;
use super::budget::BatchBudget;
use super::transaction::transact;
use super::{admin, rights};
use crate::commands::executor::{CommandSet, Executor};
use crate::commands::legacy::Legacy as _;
use crate::commands::proxy::pipeline::Pipeline;
use crate::commands::script_cache::ScriptCache;

/// Applies batches. There is exactly one for each state; readers may run beside it.
///
/// The methods that apply an entry or [end a batch](Self::end_batch) panic unless a batch [has
/// begun](Self::begin_batch) (P5).
#[derive(Debug)]
pub struct Applier {
    keyspace: Keyspace,
    executor: Executor,
    next_slot: u64,
    /// Of the next batch.
    date_ahead_us: i64,
    /// The least feature version of the next batch.
    requested_version: u32,
    /// The next batch is the first of its master.
    has_new_master: bool,
    /// Of the next batch.
    delay: Delay,
    batch: Option<Batch>,
    budget: BatchBudget,
    due: DueQueues,
    /// The client that the last command of this proposal has blocked.
    just_blocked: Option<Caller>,
    /// Of the client of the next entry, if a directive has told it.
    address: Vec<u8>,
    /// As of the end of the last batch.
    locks: LockSummary,
    lock_checks: LockChecks,
    /// The data is too large, and later batches will evict keys.
    is_evicting: bool,
    /// The last batch has removed as many due keys as it may.
    is_expiring: bool,
    chooser: Chooser,
    sizing: Sizing,
    /// The newest one, if the backend has an engine.
    write_back: Option<WriteBack>,
}

/// The batch between `begin_batch` and `end_batch`.
#[derive(Clone, Copy, Debug)]
struct Batch {
    slot: u64,
    seed: u64,
    /// Commands applied so far, so that each draws another random number.
    commands: u64,
    /// What the data took before it.
    used_bytes: u64,
}

impl Applier {
    pub(super) fn new(keyspace: Keyspace, commands: CommandSet) -> Self {
        let mut sizing = Sizing::default();
        sizing.complete(&keyspace.shared);
        let mut executor = Executor { commands, ..Executor::default() };
        executor.scripts.compiled = ScriptCache::new(&keyspace.shared);
        Self {
            keyspace,
            executor,
            next_slot: FIRST_SLOT,
            date_ahead_us: 0,
            requested_version: FEATURE_VERSION,
            has_new_master: false,
            delay: Delay::default(),
            batch: None,
            budget: BatchBudget::default(),
            due: DueQueues::default(),
            just_blocked: None,
            address: Vec::new(),
            locks: LockSummary::default(),
            lock_checks: LockChecks::default(),
            is_evicting: false,
            is_expiring: false,
            chooser: Chooser::default(),
            sizing,
            write_back: None,
        }
    }

    /// Executes batches under at least this feature version, from the next one on. A version that
    /// is in force never falls. Without this call it is the newest, [`FEATURE_VERSION`].
    pub const fn request_feature_version(&mut self, version: u32) {
        self.requested_version = version;
    }

    /// Sets how far wall-clock time is ahead of log time from the next batch on. The default is 0.
    pub const fn set_date_ahead(&mut self, microseconds: i64) {
        self.date_ahead_us = microseconds;
    }

    /// Marks the next batch as the first of a new master.
    pub const fn note_new_master(&mut self) {
        self.has_new_master = true;
    }

    /// Tells when the oldest entry of the next batch has [arrived](crate::entry::Arrival), and
    /// whether the batch is so full that commands may have been left for a later one. Only a batch
    /// that [may end a lease](Self::may_end_lease) needs this.
    pub const fn note_waiting(&mut self, oldest_us: Option<u64>, is_full: bool) {
        (self.delay.oldest_us, self.delay.is_full) = (oldest_us, is_full);
        self.delay.is_timed = true;
    }

    /// Starts the batch of `slot` at `log_time_us`, in microseconds since the Unix epoch. Keys
    /// whose deadline is not after that are absent from here on, and some of them are removed.
    /// `seed` is where random choices of the batch come from; that of the first batch is also a
    /// secret that places the keys.
    ///
    /// # Panics
    /// P5: if `slot` is not [`next_slot`](crate::Reader::next_slot), if another batch was not
    /// ended, or if log time went back.
    pub fn begin_batch(&mut self, slot: u64, log_time_us: u64, seed: u64) {
        assert!(self.batch.is_none(), "P5: s{slot} begins inside a batch");
        assert!(
            slot == self.next_slot,
            "P5: s{slot} cannot be applied, s{} is next",
            self.next_slot
        );
        assert!(
            log_time_us >= self.keyspace.state.clock.log_time_us,
            "log time goes back from {} to {log_time_us} in s{slot}",
            self.keyspace.state.clock.log_time_us
        );
        let used_bytes = self.keyspace.state.stats.used_bytes;
        self.batch = Some(Batch { slot, seed, commands: 0, used_bytes });
        (self.executor.seed, self.just_blocked) = (seed, None);
        if slot == FIRST_SLOT {
            self.keyspace.shared.set_seed(self.hash_seed(seed));
        }
        let clock = Clock { log_time_us, date_ahead_us: self.date_ahead_us };
        if clock.date_us() < self.keyspace.state.clock.date_us() {
            // What has expired does not come back with an earlier date.
            self.expire_dates();
        }
        let has_stepped = clock.date_ahead_us != self.keyspace.state.clock.date_ahead_us;
        let last = std::mem::replace(&mut self.keyspace.state.clock, clock);
        self.keyspace.state.slot = slot;
        self.keyspace.state.lock_tally.changes.clear();
        self.keyspace.state.locking.work = 0;
        let delay = self.take_delay();
        if delay.has_new_master
            && etcd::resume_leases(&mut self.keyspace, &self.locks, last.log_time_us)
        {
            self.locks = LockSummary::of(&self.keyspace);
        }
        if locks::weigh_delay(&mut self.keyspace, &self.locks, last.log_time_us, delay) {
            self.locks = LockSummary::of(&self.keyspace);
        }
        if has_stepped {
            // Keys that expire at a date do so at another log time.
            (0..TABLES).for_each(|db| self.keyspace.shared.publish_stats(db, &self.keyspace.state));
        }
        self.keyspace.shared.publish_clock(clock);
        self.raise_version(slot);
        self.executor.meter.is_on = self.keyspace.shared.has(Feature::Postponement);
        self.executor.scripts.begin_batch(self.keyspace.shared.version());
        self.executor.pipeline.begin_batch(&self.keyspace);
        queues::serve_expiring(&mut self.keyspace, &mut self.executor, last);
        self.expire(EXPIRED_PER_BATCH);
        feeds::trim(&mut self.keyspace);
        if std::mem::take(&mut self.has_new_master) {
            clients::doubt_nodes(&mut self.keyspace);
        }
        offers::revisit_if_late(&mut self.keyspace, last.log_time_us);
        clients::time_out(&mut self.keyspace, &mut self.executor, EXPIRED_PER_BATCH);
        if self.locks.first_due_us.is_some_and(|us| us <= log_time_us) {
            locks::expire(&mut self.keyspace, LOCKS_EXPIRED_PER_BATCH);
        }
        self.serve_blocked(Living::Nobody);
        room::settle(&mut self.keyspace);
        self.keyspace.state.locking.work = 0;
        self.keyspace.state.clients.find_unsettled(self.keyspace.shared.hasher());
        self.budget = BatchBudget::new(&self.keyspace.state);
    }

    /// What the batch that begins shows of commands that have waited, and so do postponed renewals.
    fn take_delay(&mut self) -> Delay {
        let (state, delay) = (&self.keyspace.state, std::mem::take(&mut self.delay));
        let since_us = state.clock.log_time_us.saturating_sub(POSTPONED_RENEWAL_MS * MICROSECONDS);
        let renewal_us = state.clients.postponed.oldest_renewal_us(since_us);
        let oldest_us = delay.oldest_us.into_iter().chain(renewal_us).min();
        Delay { has_new_master: self.has_new_master, oldest_us, ..delay }
    }

    /// Sets the process whose entries come next, and whether it is the process of this replica.
    pub const fn begin_proposal(&mut self, origin: Process, is_own: bool) {
        self.keyspace.state.clients.begin_proposal(origin, is_own);
        self.just_blocked = None;
    }

    /// Sets the client of this node that gets the reply to the next entry, if there is one. Only
    /// its denials become an [`Event::Denied`].
    pub const fn begin_entry(&mut self, addressee: Option<Addressee>) {
        self.keyspace.state.events.begin_entry(addressee);
        self.executor.observation.client = addressee;
    }

    /// Whether there is a backing Redis that has executed no entry ahead of its turn.
    #[must_use]
    pub fn may_send_ahead(&self) -> bool {
        self.keyspace.shared.redis.is_some() && self.executor.pipeline.is_empty()
    }

    /// Prefetches the keys of the next entries. They must stay where they are until the batch ends.
    pub fn look_ahead(&mut self, group: EntryGroup<'_, '_>) {
        let (Keyspace { shared, state }, hashed) = (&self.keyspace, &mut self.executor.hashed);
        let db_of = |head: &Head| if let Kind::Command(db) = head.kind { db } else { u8::MAX };
        let commands = group.entries().map(|(head, request)| (db_of(head), request));
        if commands.len() >= prefetch::KEYS_MIN {
            prefetch::commands(shared, Some(&state.touched), commands, Some(hashed));
        }
    }

    /// Executes one entry at the log time of the batch, and then the commands of those who waited
    /// for what it brings. It writes exactly one reply, unless its caller is blocked: that gets an
    /// [`Event::Woken`] later. A command that does not exist, or that only the front end knows,
    /// gets an error.
    pub fn apply(&mut self, head: Head, request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
        self.execute(head, request, reply);
        self.serve_after_entry(Living::Proposer(self.keyspace.state.clients.origin()));
    }

    /// Like [`apply`](Self::apply), but scripts draw on `fuel`. If that is not enough, it returns
    /// `false`: nothing has happened, and the entry is still to be applied.
    #[must_use]
    pub fn try_apply(
        &mut self,
        head: Head,
        request: &Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: &mut u64,
    ) -> bool {
        let living = Living::Proposer(self.keyspace.state.clients.origin());
        self.attempt((head, request), reply, Some(fuel), living)
    }

    /// Executes an entry, and returns whether it has taken effect.
    #[inline(always)]
    fn attempt(
        &mut self,
        (head, request): (Head, &Request<'_>),
        reply: &mut ReplyWriter<'_>,
        fuel: Option<&mut u64>,
        living: Living,
    ) -> bool {
        let (batch, seed, position) = (self.batch, self.executor.seed, reply.position());
        let locking = self.keyspace.state.locking;
        self.executor.scripts.begin_trial(fuel.as_deref().copied());
        self.execute(head, request, reply);
        let (left, is_applied) = self.executor.scripts.end_trial();
        if let Some(fuel) = fuel {
            *fuel = left;
        }
        if is_applied {
            self.serve_after_entry(living);
        } else {
            // The entry gets the same place and seed when it comes again.
            (self.batch, self.executor.seed) = (batch, seed);
            self.executor.is_resuming = head.kind == Kind::Transaction;
            self.keyspace.state.locking = locking;
            self.keyspace.state.reserve.cancel_draw();
            self.keyspace.state.clients.blocked.forget_changes();
            reply.take_back_to(position);
        }
        is_applied
    }

    fn execute(&mut self, head: Head, request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
        let batch = self.batch.as_mut().expect("P5: apply inside a batch");
        batch.commands += 1;
        if self.executor.meter.is_on {
            (self.executor.meter.bytes, self.executor.scripts.spent) = (0, 0);
        }
        self.executor.seed = batch.seed ^ batch.commands.wrapping_mul(ODD);
        (self.keyspace.state.caller, self.keyspace.state.user) = (head.caller, head.user);
        self.keyspace.state.locking.arrival = head.arrival;
        self.keyspace.state.author = self.keyspace.state.clients.own_caller(head.caller);
        let events = self.keyspace.state.events.len();
        match head.kind {
            _ if head.user != User::ANONYMOUS && self.keyspace.state.access.version == 0 => {
                reply.error("NOPERM there is no such user");
            }
            Kind::Command(db) => self.command(head, db, request, reply),
            Kind::Transaction => {
                let stops = transact(&mut self.keyspace, &mut self.executor, request, reply);
                if !stops.is_empty() {
                    self.settle(stops, events);
                }
            }
            Kind::Directive => self.direct(self.directive(request), reply),
        }
        if self.keyspace.state.events.len() > events {
            audit::note_commands(&mut self.keyspace, events, &self.address);
        }
        if head.kind != Kind::Directive {
            self.address.clear();
        }
        (self.keyspace.state.caller, self.keyspace.state.author) = (None, None);
        (self.keyspace.state.locking.arrival, self.keyspace.state.user) = (None, User::ANONYMOUS);
    }

    fn command(&mut self, head: Head, db: u8, request: &Request<'_>, reply: &mut ReplyWriter<'_>) {
        if usize::from(db) >= DATABASES {
            return reply.error("ERR DB index is out of range");
        }
        let spec = match self.executor.check_entry(&self.keyspace.shared, request) {
            Ok(spec) => spec,
            Err(text) => return reply.error(&text),
        };
        let state = &mut self.keyspace.state;
        if let Err(denial) = self.executor.commands.judge(state, (spec, request), db.into()) {
            return reply.error(&state.deny(&denial, Context::TopLevel));
        }
        let is_bound = head.caller.is_some() && spec.bond(request).is_some();
        let block_mode = if is_bound { BlockMode::Allowed } else { BlockMode::Never };
        let keyspace = &mut self.keyspace;
        if let Some(wait) =
            self.executor.step(keyspace, spec, db.into(), request, block_mode, reply)
        {
            let Batch { slot, commands, .. } = self.batch.expect(IN_BATCH);
            if blocked::block(keyspace, (head, db), (slot, commands), request, *wait, reply) {
                self.just_blocked = head.caller.filter(|_| self.executor.meter.is_on);
            }
        }
    }

    #[inline(always)]
    fn serve_after_entry(&mut self, living: Living) {
        self.serve_blocked(living);
        self.free_memory_after_entry();
        room::settle(&mut self.keyspace);
    }

    #[inline]
    fn serve_blocked(&mut self, living: Living) {
        if self.keyspace.state.clients.blocked.has_news() {
            let has_offers = self.keyspace.shared.has(Feature::Offers);
            let living = if has_offers { living } else { Living::All };
            queues::serve(&mut self.keyspace, &mut self.executor, living);
        }
    }

    /// Parses a directive. One that the feature version in force lacks is [`Directive::Nothing`].
    #[must_use]
    pub fn directive<'a>(&self, request: &Request<'a>) -> Directive<'a> {
        match self.keyspace.shared.version().has_directive(request.name()) {
            true => Directive::parse(request),
            false => Directive::Nothing,
        }
    }

    /// Applies a directive about settings or clients. The host handles those about long commands.
    fn direct(&mut self, directive: Directive<'_>, reply: &mut ReplyWriter<'_>) {
        let (exists, keyspace) = (self.setting_exists(), &mut self.keyspace);
        if let Err(denial) = rights::judge_directive(&keyspace.state, directive) {
            return reply.error(&keyspace.state.deny(&denial, Context::TopLevel));
        }
        match (directive, keyspace.state.caller) {
            (Directive::Limit(bytes), _) => self.limit_memory(bytes),
            (Directive::Configure(new), _) => settings::configure(keyspace, new, &exists, reply),
            (Directive::Admin(act), _) => {
                let before = Arc::clone(&keyspace.state.access);
                admin::apply(keyspace, act, &exists, reply);
                rights::revoke(keyspace, &before);
            }
            (Directive::Address(address), _) => address.clone_into(&mut self.address),
            (Directive::Modules(it), _) => settings::name_module_commands(keyspace, it, &exists),
            (Directive::Track, Some(caller)) => {
                subscriptions::subscribe(&mut keyspace.scope(CLIENTS), caller, Topic::Keys, b"");
                reply.simple("OK");
            }
            (Directive::Watch(keys), _) => watches::register(&mut keyspace.scope(0), keys, reply),
            (Directive::TimeOut(id), _) => clients::unblock(keyspace, id, None, reply),
            (Directive::Unblock(id), _) => clients::unblock(keyspace, id, Some(UNBLOCKED), reply),
            (Directive::Cancel(connections), _) => clients::cancel(keyspace, connections),
            (Directive::Resume(connections), _) => self.note_resumed(connections),
            (Directive::Present | Directive::Relayed, _) => clients::note_present(keyspace),
            (Directive::Alive(slot), _) => offers::note_alive(keyspace, slot),
            (Directive::Absent(node), _) => clients::note_absent(keyspace, node),
            (Directive::Awaited(node), _) => clients::note_awaited(keyspace, node),
            (Directive::Overdue(node), _) => clients::note_overdue(keyspace, node),
            (Directive::Evict(named), _) => {
                self.chooser.note_applied(named);
                let own = mutant!(VictimsOfNode).then(|| Chooser::default().choose(keyspace, true));
                self.evict_named(own.flatten().as_deref().unwrap_or(named));
            }
            _ => reply.error("ERR the directive was damaged on its way into the log"),
        }
    }

    /// The content of a [`Directive::Evict`] that the master should propose, if the policy goes by
    /// the use of keys and the data is near its limit. The master asks after each batch. This may
    /// read from an engine, and changes nothing in the state.
    #[must_use]
    pub fn choose_victims(&mut self) -> Option<Vec<u8>> {
        self.chooser.choose(&self.keyspace, self.is_evicting)
    }

    /// Forgets when and how often keys were used. After a start the log has told only of writes,
    /// so keys that were read until then would seem idle.
    pub fn forget_uses(&mut self) {
        let shared = &self.keyspace.shared;
        (0..shared.shards()).for_each(|shard| shared.write(shard).uses.clear());
        shared.usage.note_gap();
    }

    /// The users and the security policy.
    #[must_use]
    pub fn access(&self) -> &Access {
        &self.keyspace.state.access
    }

    /// Stores a part of a long command under a name that no other part has.
    pub fn keep_part(&mut self, name: &[u8], part: &[u8]) {
        parts::keep(&mut self.scope(PARTS), name, part);
    }

    /// Removes the parts with these names and concatenates them; `None` if one has expired.
    pub fn take_parts<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>) -> Option<Vec<u8>> {
        parts::take(&mut self.scope(PARTS), names)
    }

    /// Whether the node with this id may discard its state: no other node has just done so.
    pub fn allow_reset(&mut self, node: &[u8]) -> bool {
        parts::allow_reset(&mut self.scope(PARTS), node)
    }

    /// Applies a [`Directive::Limit`] with this content.
    pub fn limit_memory(&mut self, bytes: &[u8]) {
        assert!(self.batch.is_some(), "{IN_BATCH}");
        let exists = self.setting_exists();
        settings::limit_memory(&mut self.keyspace, bytes, &exists);
        room::store(&mut self.keyspace);
    }

    /// The number of events that have not been taken.
    #[must_use]
    pub const fn events(&self) -> usize {
        self.keyspace.state.events.len()
    }

    /// Takes the events, in their order. No lock is held between two steps.
    pub fn take_events(&mut self) -> Vec<Event> {
        self.keyspace.state.events.take()
    }

    /// Limits further messages and invalidations to about `bytes`. Beyond that, all subscribers of
    /// this node are [dismissed](Event::Dismissed).
    pub const fn limit_events(&mut self, bytes: usize) {
        self.keyspace.state.events.limit(bytes);
    }

    /// Ends the batch: from here on its slot counts as applied.
    pub fn end_batch(&mut self) {
        let batch = self.batch.expect("P5: a batch ends that began");
        self.end_resuming();
        etcd::end_batch(&mut self.keyspace);
        let is_unpinning = pins::continue_pass(&mut self.keyspace);
        self.is_evicting = self.free_memory(batch) || is_unpinning;
        self.serve_blocked(Living::Nobody);
        if !self.keyspace.state.clients.watches.is_empty() {
            watches::end_batch(&mut self.keyspace.scope(CLIENTS));
        }
        locks::store_counters(&mut self.keyspace);
        self.lock_checks.end_batch(&self.keyspace);
        self.locks = LockSummary::of(&self.keyspace);
        self.executor.pipeline.end_batch(&mut self.keyspace);
        quotas::end_batch(&mut self.keyspace);
        room::end_batch(&mut self.keyspace);
        self.sizing.step(&self.keyspace.shared);
        self.batch = None;
        self.executor.hashed.clear();
        self.address.clear();
        self.next_slot = batch.slot.checked_add(1).expect("fewer than 2^64 slots");
        self.publish_counts();
        if self.executor.meter.is_on {
            unsettled::publish(&self.keyspace);
        }
        self.keyspace.shared.publish_mean_deadlines(&self.keyspace.state);
        self.keyspace.shared.publish_checkpoint(self.keyspace.state.checkpoint(self.next_slot));
    }

    /// What the last batches took out of the state as a whole.
    pub const fn take_replaced(&mut self) -> Option<Replaced> {
        self.keyspace.state.saving.replaced.take()
    }

    fn publish_counts(&mut self) {
        let Keyspace { shared, state } = &mut self.keyspace;
        shared.publish_counts(state, self.locks.counts);
    }

    fn scope(&mut self, db: usize) -> Scope<'_> {
        assert!(self.batch.is_some(), "{IN_BATCH}");
        self.keyspace.scope(db)
    }

    /// Puts the requested feature version into force, in the batch of `slot`.
    fn raise_version(&mut self, slot: u64) {
        let before = self.keyspace.shared.version();
        settings::raise_version(&mut self.keyspace, self.requested_version);
        if before != self.keyspace.shared.version() {
            locks::upgrade(&mut self.keyspace, before);
        }
        if slot == FIRST_SLOT {
            let exists = self.setting_exists();
            settings::found(&mut self.keyspace, &exists);
        } else if !before.has(Feature::RedisAllowList) {
            let exists = self.setting_exists();
            settings::inherit_module_commands(&mut self.keyspace, &exists);
        }
    }

    /// Tells which settings the feature version in force has.
    fn setting_exists(&self) -> impl Fn(&str) -> bool + use<> {
        let version = self.keyspace.shared.version();
        move |name| version.has_setting(name)
    }

    /// The seed of the key hash. It is secret, and equal on all replicas because the order of
    /// `SCAN` depends on it.
    fn hash_seed(&self, first: u64) -> u64 {
        let address = Arc::as_ptr(&self.keyspace.shared).addr() as u64;
        let own = if mutant!(HashOrderOfNode) { address } else { 0 };
        (first ^ own).max(1)
    }

    /// Removes due keys and fields in the order of their deadlines, about so many.
    fn expire(&mut self, most: usize) {
        Pipeline::expire(&mut self.keyspace);
        let (clock, mut removed) = (self.keyspace.state.clock, 0);
        while removed < most
            && let Some((deadline, table, hash)) = self.keyspace.state.stats.first_deadline(clock)
            && clock.is_due(deadline)
        {
            removed += self.keyspace.scope(0).expire(table, hash, deadline);
        }
        self.is_expiring = removed >= most;
        if self.is_expiring {
            self.keyspace.shared.removals.note_full_batch();
        }
    }

    /// Removes all keys and fields that are due by their date.
    fn expire_dates(&mut self) {
        let clock = self.keyspace.state.clock;
        while let Some((deadline, table, hash)) = self.keyspace.state.stats.first_date()
            && clock.is_due(deadline)
        {
            self.keyspace.scope(0).expire(table, hash, deadline);
        }
    }
}

const IN_BATCH: &str = "P5: changes inside a batch";
const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

#[cfg(test)]
mod tests;
