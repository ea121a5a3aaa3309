//! Commands of the log on their way through the backing Redis, and what follows from the answers.
//!
//! An exchange costs as much as fifty commands. So those that follow each other in a batch or a
//! transaction, and need nothing of this store in between, are sent ahead as one *run*. Each is
//! still a step: it finds its answer waiting. Where a run ends follows from the log alone.

use std::collections::{BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;

use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::apply::applier::Applier;
use crate::apply::reader::Reader;
use crate::base::deadline::Deadline;
use crate::base::limits::{DATABASES, PARTS, RUN_BYTES, RUN_COMMANDS};
use crate::commands::CommandError;
use crate::commands::proxy::{self, Rewritten};
use crate::commands::table::{Class, CommandSpec};
use crate::features::parts::STRINGS;
use crate::keyspace::events::Notification;
use crate::keyspace::scope::Scope;
use crate::keyspace::stats::Deadlines;
use crate::log::entry::{Entries, Head, Kind, User};
use crate::storage::redis::{Answers, ClosedGate, Exchange, FAR_MS, RedisBackend};

/// What the applier has under way with its backing Redis.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    gate: Option<ClosedGate>,
    pub(crate) run: Run,
    /// Of the answers in this batch that all replicas get.
    sum: u64,
}

/// Commands that are sent together.
#[derive(Debug, Default)]
pub(crate) struct Run {
    exchange: Exchange,
    calls: VecDeque<Call>,
    answers: Answers,
    /// One of them may change a deadline, which those behind it may carry to other keys.
    is_probed: bool,
    /// Keys that a module has given a deadline by the clock of the backing Redis.
    strays: BTreeSet<(usize, Vec<u8>)>,
}

#[derive(Debug)]
enum Call {
    /// The index of its answer. Those behind it tell the deadlines of its keys, if it is probed.
    Sent {
        index: usize,
        is_probed: bool,
    },
    Refused(CommandError),
    /// A read for which nobody waits here.
    Unheard,
}

impl Run {
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// The answer to the next command, if that was sent.
    pub(crate) fn answer(&self) -> &[u8] {
        match self.calls.front() {
            Some(Call::Sent { index, .. }) => self.answers.get(*index),
            Some(Call::Refused(_) | Call::Unheard) | None => &[],
        }
    }
}

impl Applier {
    /// Whether there is a backing Redis that has executed no entry ahead of its turn.
    #[must_use]
    pub fn may_send_ahead(&self) -> bool {
        self.shared.redis.is_some() && self.state.passing.run.is_empty()
    }

    /// Has the backing Redis execute the first of these entries, as many as it can together. With
    /// each part comes whether its replies are for anybody. They must be applied next.
    ///
    /// # Panics
    /// Outside a batch, or unless it [may](Self::may_send_ahead).
    pub fn send_ahead<'e>(&mut self, parts: impl Iterator<Item = (Entries<'e>, bool)>) {
        self.scope(0).send_ahead(parts, None);
    }

    /// Begins a batch: removes the keys that are due, all of them, as the backing Redis shows them
    /// to anybody who asks.
    pub(crate) fn begin_passing(&mut self, redis: &RedisBackend) {
        self.state.passing.gate = Some(redis.close_gate());
        let clock = self.state.clock;
        let first_due = |deadlines: &Deadlines| deadlines.first(clock);
        while self.scope(0).expire_keys(RUN_COMMANDS, first_due, |it| clock.is_due(it)) > 0 {}
    }

    /// Ends a batch. Its answers become a part of the state, so that digests tell if backing Redis
    /// servers have done different things.
    pub(crate) fn end_passing(&mut self) {
        assert!(self.state.passing.run.is_empty(), "what was sent ahead is applied");
        let sum = mem::take(&mut self.state.passing.sum);
        if sum != 0 {
            let mut scope = self.scope(PARTS);
            let key = scope.key(ANSWERS);
            let old = scope.string(key).expect(STRINGS).map(|it| it.bytes().into_owned());
            let new = xxh3_64_with_seed(&old.unwrap_or_default(), sum);
            scope.put_string(key, &new.to_le_bytes(), None);
        }
        self.state.passing.gate.take().into_iter().for_each(ClosedGate::open);
    }
}

impl<'a> Scope<'a> {
    pub(crate) fn redis(&self) -> &'a Arc<RedisBackend> {
        self.shared.redis.as_ref().expect("only the back end redis passes commands on")
    }

    /// Sends a run of the first entries. Those that name no caller speak `protocol`, if it is
    /// known.
    pub(crate) fn send_ahead<'e>(
        &mut self,
        parts: impl Iterator<Item = (Entries<'e>, bool)>,
        protocol: Option<Protocol>,
    ) {
        assert!(self.state().passing.run.is_empty(), "one run at a time");
        let (mut run, mut spans, mut bytes) = (Run::default(), RequestSpans::default(), 0);
        'run: for (mut entries, is_heard) in parts {
            while let Some(entry) = entries.next(&mut spans) {
                let Ok((Head { kind: Kind::Command(db), user: User::DEFAULT, caller }, request)) =
                    entry
                else {
                    break 'run;
                };
                let spec = self.shared.check(&request).ok();
                let spec = spec.filter(|spec| proxy::is_plain(spec, &request));
                let db = Some(usize::from(db)).filter(|db| *db < DATABASES);
                let protocol = caller.map(|caller| caller.protocol).or(protocol);
                let (Some(spec), Some(db), Some(protocol)) = (spec, db, protocol) else {
                    break 'run;
                };
                self.select(db);
                match proxy::rewrite(spec, &request, self) {
                    _ if spec.class == Class::Read && !is_heard => {
                        run.calls.push_back(Call::Unheard);
                    }
                    Ok(rewritten) => self.add(&mut run, (spec, &request), &rewritten, protocol),
                    Err(error) => run.calls.push_back(Call::Refused(error)),
                }
                bytes += request.args().map(<[u8]>::len).sum::<usize>();
                let is_full = run.calls.len() >= RUN_COMMANDS || bytes >= RUN_BYTES;
                if is_full || self.is_awaited(spec, &request) {
                    break 'run;
                }
            }
        }
        self.state_mut().passing.run = self.send(run);
    }

    /// Sends a run of one command, in other words than those of its request.
    pub(crate) fn send_alone(
        &mut self,
        command: (&CommandSpec, &Request<'_>),
        rewritten: &Rewritten<'_>,
        protocol: Protocol,
    ) -> Run {
        let mut run = Run::default();
        self.add(&mut run, command, rewritten, protocol);
        self.send(run)
    }

    /// Draws the consequences of the next command of a run, and replies.
    pub(crate) fn conclude(
        &mut self,
        run: &mut Run,
        (spec, request): (&CommandSpec, &Request<'_>),
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), CommandError> {
        let outcome = match run.calls.pop_front().expect("each command of a run has a call") {
            Call::Sent { index, is_probed } => {
                if spec.class == Class::Write {
                    self.follow(run, (spec, request), index, is_probed);
                }
                let answer = run.answers.get(index);
                if spec.class == Class::Write || self.is_scripted {
                    // A script may have made them of any answer.
                    let words = self.is_scripted.then(|| request.args());
                    let sum = &mut self.state_mut().passing.sum;
                    let parts = words.into_iter().flatten().chain([proxy::gist(answer)]);
                    *sum = parts.fold(*sum, |sum, part| xxh3_64_with_seed(part, sum));
                }
                proxy::show(spec, answer, self, reply);
                Ok(())
            }
            Call::Refused(error) => Err(error),
            Call::Unheard => Ok(()),
        };
        if run.is_empty() {
            let mut exchange = Exchange::default();
            for (db, key) in mem::take(run).strays {
                exchange.push_plain(db, &[b"PERSIST", &key]);
            }
            self.change_redis(exchange);
        }
        outcome
    }

    /// Removes up to so many keys whose deadline `is_over`, as `next` finds them with their hashes;
    /// says how many it has found. A module may have replaced one without naming it, so the side
    /// server is asked first.
    pub(crate) fn expire_keys(
        &mut self,
        most: usize,
        next: impl Fn(&Deadlines) -> Option<(Deadline, u64)>,
        is_over: impl Fn(Deadline) -> bool,
    ) -> usize {
        let own = self.db;
        let found = std::iter::from_fn(|| self.take_shadow(&next, &is_over));
        let found: Vec<_> = found.take(most).collect();
        if found.is_empty() {
            return 0;
        }
        let (mut probes, mut removals) = (Exchange::default(), Exchange::default());
        found.iter().for_each(|(db, key)| _ = probes.push_plain(*db, &[PROBE, key]));
        let deadlines = self.redis().execute(probes);
        for (index, (db, key)) in found.iter().enumerate() {
            self.select(*db);
            match deadlines.integer(index).and_then(deadline_of) {
                Some(deadline) if is_over(deadline) => {
                    removals.push_plain(*db, &[b"UNLINK", key]);
                    self.touch(self.key(key), Notification::EXPIRED);
                }
                other => self.shadow(self.key(key), other),
            }
        }
        self.select(own);
        self.change_redis(removals);
        found.len()
    }

    /// Has commands executed whose answers say nothing.
    pub(crate) fn change_redis(&self, mut exchange: Exchange) {
        if !exchange.is_empty() {
            exchange.slot = Some(self.state().slot);
            self.redis().execute(exchange);
        }
    }

    /// The answer to a read of the node itself, in RESP2.
    pub(crate) fn ask_redis(&self, words: &[&[u8]]) -> Vec<u8> {
        assert!(self.state().passing.run.is_empty(), "the side server is ahead of this step");
        let mut exchange = Exchange::default();
        exchange.push_plain(self.db, words);
        self.redis().execute(exchange).get(0).to_vec()
    }

    fn add(
        &mut self,
        run: &mut Run,
        (spec, request): (&CommandSpec, &Request<'_>),
        rewritten: &Rewritten<'_>,
        protocol: Protocol,
    ) {
        let index = run.exchange.push(self.db, protocol, rewritten.words());
        let is_write = spec.class == Class::Write;
        if is_write {
            run.exchange.slot = Some(self.state().slot);
            run.is_probed = run.is_probed
                || rewritten.has_deadline
                || spec.is_of_module()
                || self.names_shadow(spec, request);
        }
        let is_probed = is_write && run.is_probed;
        if is_probed {
            for (db, key) in proxy::keys_changed(spec, request, self.db) {
                run.exchange.push_plain(db, &[PROBE, key]);
            }
        }
        run.calls.push_back(Call::Sent { index, is_probed });
    }

    fn send(&mut self, mut run: Run) -> Run {
        let exchange = mem::take(&mut run.exchange);
        if !exchange.is_empty() {
            // Readers of locks need not wait for it, unless they would see half a step.
            self.release().expect("the applier meets nobody");
            run.answers = self.redis().execute(exchange);
        }
        run
    }

    /// Has shadows, `WATCH`, blocked clients and tracked keys follow a write.
    fn follow(
        &mut self,
        run: &mut Run,
        (spec, request): (&CommandSpec, &Request<'_>),
        index: usize,
        is_probed: bool,
    ) {
        let has_changed = proxy::may_have_changed(spec, request, run.answers.get(index));
        // Of other writes the answer does not tell what they have done.
        let is_set =
            spec.notification.name == "set" && !(spec.name == "set" && spec.returns_value(request));
        let notification = if is_set { spec.notification } else { Notification::UNNAMED };
        for (probe, (db, key)) in (index + 1..).zip(proxy::keys_changed(spec, request, self.db)) {
            self.within(db, |scope| {
                let key = scope.key(key);
                if let Some(ms) = is_probed.then(|| run.answers.integer(probe)).flatten() {
                    scope.shadow(key, deadline_of(ms));
                    if ms >= 0 && deadline_of(ms).is_none() {
                        run.strays.insert((db, key.bytes.to_vec()));
                    } else if !run.strays.is_empty() {
                        run.strays.remove(&(db, key.bytes.to_vec()));
                    }
                }
                if has_changed {
                    scope.touch(key, notification);
                }
            });
        }
        if spec.is_of_module() {
            // Nobody knows which keys it has changed beside those that it names.
            let state = self.state_mut();
            state.touched.note_all(state.slot);
        }
    }

    /// Whether a key that a write names has a deadline, which it may clear or carry to another.
    fn names_shadow(&mut self, spec: &CommandSpec, request: &Request<'_>) -> bool {
        if self.state().stats.databases[..DATABASES].iter().all(|db_stats| db_stats.keys == 0) {
            return false;
        }
        let mut keys = proxy::keys_changed(spec, request, self.db);
        keys.extend(request.arg(1).filter(|_| spec.name == "copy").map(|key| (self.db, key)));
        keys.into_iter().any(|(db, key)| {
            self.within(db, |scope| scope.get(scope.key(key)).is_ok_and(|it| it.is_some()))
        })
    }

    /// Whether a blocked client may be served behind this command, before the next.
    fn is_awaited(&self, spec: &CommandSpec, request: &Request<'_>) -> bool {
        let blocked = &self.state().clients.blocked;
        !blocked.is_empty()
            && spec.class == Class::Write
            && proxy::keys_changed(spec, request, self.db)
                .into_iter()
                .any(|(db, key)| blocked.is_awaited(db, self.key(key)))
    }

    /// Removes the shadow that `next` finds in any database, if that `is_over`; gives its database
    /// and key.
    fn take_shadow(
        &mut self,
        next: impl Fn(&Deadlines) -> Option<(Deadline, u64)>,
        is_over: impl Fn(Deadline) -> bool,
    ) -> Option<(usize, Vec<u8>)> {
        let mut stats = self.state().stats.databases[..DATABASES].iter().enumerate();
        let (table, (deadline, hash)) = stats.find_map(|(table, db_stats)| {
            let found = next(&Some(db_stats).filter(|it| it.keys > 0)?.deadlines)?;
            is_over(found.0).then_some((table, found))
        })?;
        self.select_table(table);
        let key = self.key_with_hash(hash, &|item| item.deadline() == Some(deadline));
        let Some(key) = key else { unreachable!("an item has each deadline of the index") };
        self.shadow(self.key(&key), None);
        Some((self.db, key))
    }
}

impl Reader {
    /// Whether a backing Redis can answer this read in database `db` [beside the log](Self::proxy).
    /// Not if a key should have expired when log time is `now_us`.
    #[must_use]
    pub fn proxies(&self, spec: &CommandSpec, db: u8, now_us: u64) -> bool {
        let first_due_us = self.shared.first_due_us(self.shared.order().table(db.into()));
        self.has_redis() && spec.is_proxied() && (now_us < first_due_us || first_due_us == u64::MAX)
    }

    /// Has the backing Redis answer entries that [may pass](Self::proxies), and waits for it. Gives
    /// each reply to `take`, in the protocol of its caller.
    ///
    /// # Panics
    /// If one of them is no such read.
    pub fn proxy(&self, entries: &[u8], now_us: u64, mut take: impl FnMut(&[u8])) {
        let now_us = if now_us == u64::MAX { 0 } else { now_us };
        let scope = || Scope::of_reader(&self.shared, 0, now_us, None);
        let (mut entries, mut spans) = (Entries::new(entries), RequestSpans::default());
        let (mut exchange, mut calls) = (Exchange::default(), Vec::new());
        while let Some(Ok((head, request))) = entries.next(&mut spans) {
            let spec = self.lookup(request.name()).filter(|spec| spec.class == Class::Read);
            let (Some(spec), Kind::Command(db)) = (spec, head.kind) else {
                unreachable!("only reads pass the log by")
            };
            let protocol = head.caller.map_or(Protocol::Resp2, |caller| caller.protocol);
            let rewritten = proxy::rewrite(spec, &request, &scope());
            let index = rewritten.map(|it| exchange.push(db.into(), protocol, it.words()));
            calls.push((spec, protocol, index));
        }
        let (answers, mut bytes) = (scope().redis().read(exchange), Vec::new());
        for (spec, protocol, index) in calls {
            bytes.clear();
            let mut reply = ReplyWriter::new(&mut bytes, protocol);
            reply.limit(self.shared.reply_max());
            match index {
                Ok(index) => proxy::show(spec, answers.get(index), &mut scope(), &mut reply),
                Err(error) => reply.error(&error.text(spec)),
            }
            reply.refuse_if_cut(crate::commands::REPLY_TOO_LONG);
            take(&bytes);
        }
    }
}

/// The deadline of the log for which a backing Redis has this answer to a [`PROBE`].
pub(crate) fn deadline_of(redis_ms: i64) -> Option<Deadline> {
    Some(Deadline::new(u64::try_from(redis_ms).ok()?.checked_sub(FAR_MS)?, false))
}

const PROBE: &[u8] = b"PEXPIRETIME";

/// Key of the hidden database.
const ANSWERS: &[u8] = b"ANSWERS";
