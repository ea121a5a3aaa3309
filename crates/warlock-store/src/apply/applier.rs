//! The one writer of the state: applies decided batches in the order of their slots.

pub(crate) mod batch;
mod directives;
pub(crate) mod engine;
pub(crate) mod history;
mod memory;
pub(crate) mod postponing;
pub(crate) mod replies;
pub(crate) mod resuming;
mod saving;
pub(crate) mod status;
#[cfg(feature = "conformance")]
mod steps;
mod stops;

use std::any::Any;
use std::sync::Arc;

use warlock_data::access::Access;
use warlock_data::base::deadline::{Clock, MICROSECONDS};
use warlock_data::base::limits::{
    CLIENTS, DATABASES, EXPIRED_PER_BATCH, LOCKS_EXPIRED_PER_BATCH, POSTPONED_RENEWAL_MS, TABLES,
};
use warlock_data::base::placement::ODD;
use warlock_data::base::version::Feature;
use warlock_data::log::FIRST_SLOT;
use warlock_data::log::entry::{Caller, EntryGroup, Head, Kind, User};
use warlock_keyspace::features::clients::blocked::{self, BlockMode};
use warlock_keyspace::features::clients::offers::{self, Living};
use warlock_keyspace::features::clients::{self, queues, unsettled};
use warlock_keyspace::features::eviction::chooser::Chooser;
use warlock_keyspace::features::locks::{self, Delay, LockChecks, LockSummary};
use warlock_keyspace::features::{
    audit, etcd, feeds, pins, quotas, redis_size, room, settings, watches,
};
use warlock_keyspace::keyspace::clients::Process;
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::refusals::{Addressee, Context};
use warlock_keyspace::keyspace::shared::usage::Sizing;
use warlock_keyspace::keyspace::{Keyspace, prefetch};
use warlock_keyspace::snapshot::write_back::WriteBack;
use warlock_resp::{ReplyWriter, Request, mutant};

use self::batch::{Progress, Stamp};
use self::resuming::DueQueues;
use super::admin;
use super::budget::BatchBudget;
use super::transaction::transact;
use crate::commands::executor::{CommandSet, Executor};
use crate::commands::legacy::Legacy as _;
use crate::commands::locks::grant_values;
use crate::commands::observer::Observer;
use crate::commands::proxy::pipeline::Pipeline;
use crate::commands::script_cache::ScriptCache;

/// [Applies batches](Self::apply_batch). There is exactly one for each state. Readers may run
/// beside it.
#[derive(Debug)]
pub struct Applier {
    keyspace: Keyspace,
    executor: Executor,
    next_slot: u64,
    batch: Option<Batch>,
    progress: Progress,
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
    #[cfg(feature = "conformance")]
    upcoming: steps::Upcoming,
}

/// The batch that is being applied.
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
            batch: None,
            progress: Progress::default(),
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
            #[cfg(feature = "conformance")]
            upcoming: steps::Upcoming::default(),
        }
    }

    /// Starts a batch, and removes some of what has expired.
    fn begin(&mut self, stamp: Stamp, delay: Delay) {
        let Stamp { slot, log_time_us, date_ahead_us, seed, has_new_master, .. } = stamp;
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
        let clock = Clock { log_time_us, date_ahead_us };
        if clock.date_us() < self.keyspace.state.clock.date_us() {
            // What has expired does not come back with an earlier date.
            self.expire_dates();
        }
        let has_stepped = clock.date_ahead_us != self.keyspace.state.clock.date_ahead_us;
        let last = std::mem::replace(&mut self.keyspace.state.clock, clock);
        self.keyspace.state.slot = slot;
        self.keyspace.state.lock_tally.begin_batch();
        self.keyspace.state.locking.work = 0;
        let delay = self.with_postponed_renewals(Delay { has_new_master, ..delay });
        self.spare_leases(&stamp, last.log_time_us, delay);
        if has_stepped {
            // Keys that expire at a date do so at another log time.
            (0..TABLES).for_each(|db| self.keyspace.shared.publish_stats(db, &self.keyspace.state));
        }
        self.keyspace.shared.publish_clock(clock);
        self.raise_version(slot, stamp.feature_version);
        self.executor.meter.is_on = self.keyspace.shared.has(Feature::Postponement);
        self.executor.scripts.begin_batch(self.keyspace.shared.version());
        self.executor.pipeline.begin_batch(&self.keyspace);
        // The order of offers depends on this index, which a snapshot does not contain.
        self.keyspace.state.clients.find_unsettled(self.keyspace.shared.hasher());
        queues::serve_expiring(&mut self.keyspace, &mut self.executor, last);
        self.expire(EXPIRED_PER_BATCH);
        feeds::trim(&mut self.keyspace);
        if has_new_master {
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

    /// Keeps the leases that nobody could renew since the batch at `last_us`.
    fn spare_leases(&mut self, stamp: &Stamp, last_us: u64, delay: Delay) {
        let (keyspace, summary) = (&mut self.keyspace, &mut self.locks);
        if stamp.follows_unconfirmed_outage && locks::excuse_outage(keyspace, summary, last_us) {
            *summary = LockSummary::of(keyspace);
        }
        if stamp.has_new_master && etcd::resume_leases(keyspace, summary, last_us) {
            *summary = LockSummary::of(keyspace);
        }
        if locks::weigh_delay(keyspace, summary, last_us, delay) {
            *summary = LockSummary::of(keyspace);
        }
    }

    /// A postponed renewal has waited for the log too.
    fn with_postponed_renewals(&self, delay: Delay) -> Delay {
        let state = &self.keyspace.state;
        let since_us = state.clock.log_time_us.saturating_sub(POSTPONED_RENEWAL_MS * MICROSECONDS);
        let renewal_us = state.clients.postponed.oldest_renewal_us(since_us);
        let oldest_us = delay.oldest_us.into_iter().chain(renewal_us).min();
        Delay { oldest_us, ..delay }
    }

    /// Sets the process whose entries come next, and whether it is the process of this replica.
    const fn begin_origin(&mut self, origin: Process, is_own: bool) {
        self.keyspace.state.clients.begin_proposal(origin, is_own);
        self.just_blocked = None;
    }

    /// Sets the client of this node that gets the reply to the next entry, if there is one. Only
    /// its denials become an [`Event::Denied`].
    const fn set_addressee(&mut self, addressee: Option<Addressee>) {
        self.keyspace.state.events.begin_entry(addressee);
        self.executor.observation.client = addressee;
    }

    /// Prefetches the keys of the next entries. They must stay where they are until the batch ends.
    fn prefetch(&mut self, group: EntryGroup<'_, '_>) {
        let (Keyspace { shared, state }, hashed) = (&self.keyspace, &mut self.executor.hashed);
        let db_of = |head: &Head| if let Kind::Command(db) = head.kind { db } else { u8::MAX };
        let commands = group.entries().map(|(head, request)| (db_of(head), request));
        if commands.len() >= prefetch::KEYS_MIN {
            prefetch::commands(shared, Some(&state.touched), commands, Some(hashed));
        }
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
            Kind::Directive => self.direct(self.directive(request), None, reply),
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

    /// The users and the security policy.
    #[must_use]
    pub fn access(&self) -> &Access {
        &self.keyspace.state.access
    }

    /// Tells `observer` of the commands of this node's clients from now on,
    /// and of those of other clients that may take long.
    pub fn set_observer(&mut self, observer: Box<dyn Observer>) {
        self.executor.observation.observer = Some(observer);
    }
    /// The observer, if there is one of this type.
    pub fn observer<T: Observer>(&mut self) -> Option<&mut T> {
        let observer: &mut dyn Any = self.executor.observation.observer.as_deref_mut()?;
        observer.downcast_mut()
    }

    /// The number of events that have not been taken.
    #[must_use]
    #[inline]
    pub const fn events(&self) -> usize {
        self.keyspace.state.events.len()
    }

    /// Takes the events, in their order. No lock is held between two steps.
    pub fn take_events(&mut self) -> Vec<Event> {
        let (mut events, granted) = self.keyspace.state.events.take();
        grant_values::attach(&self.keyspace, &mut events, granted);
        events
    }

    /// Ends the batch: from here on its slot counts as applied.
    fn end(&mut self) {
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
        redis_size::end_batch(&mut self.keyspace, batch.commands > 0);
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

    fn publish_counts(&mut self) {
        let Keyspace { shared, state } = &mut self.keyspace;
        shared.publish_counts(state, self.locks.counts);
    }

    /// Puts the requested feature version into force, in the batch of `slot`.
    fn raise_version(&mut self, slot: u64, requested: u32) {
        let before = self.keyspace.shared.version();
        settings::raise_version(&mut self.keyspace, requested);
        if before != self.keyspace.shared.version() {
            locks::upgrade(&mut self.keyspace, before);
            admin::upgrade(&mut self.keyspace, before);
            quotas::link_apps(&mut self.keyspace);
            self.keyspace.count_parts();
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
