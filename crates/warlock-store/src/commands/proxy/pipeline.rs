//! Sends commands of the log to the backing Redis, and applies the consequences of its replies.
//!
//! An exchange costs as much as fifty commands. Consecutive commands that need nothing of this
//! store in between are therefore sent ahead as one *run*. Each is still a step, which finds its
//! reply waiting. The end of a run depends only on the log.

use std::collections::{BTreeSet, VecDeque};
use std::mem;
use std::ops::Range;

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{
    DATABASES, PARTS, RUN_BYTES, RUN_COMMANDS, RUN_VALUES_FIRST, RUN_VALUES_MAX,
    UNMEASURED_PER_BUDGET,
};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::{Entries, Head, Kind};
use warlock_data::storage::redis::ClosedGate;
use warlock_data::storage::redis::exchange::{Answers, Exchange};
use warlock_keyspace::features::parts::STRINGS;
use warlock_keyspace::features::redis_size;
use warlock_keyspace::features::shadows::{self, PROBE, change_redis, deadline_of};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::notification::Notification;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::state::State;
use warlock_keyspace::keyspace::stats::Deadlines;
use warlock_resp::{Protocol, ReplyWriter, Request, RequestSpans};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::fingerprint::{fingerprint, is_comparable, sample};
use super::lookups::Evidence;
use super::witness::{Witness, may_change_any_key};
use crate::commands::executor::Executor;
use crate::commands::proxy::{self, Rewritten};
use crate::commands::redis_capacity;
use crate::commands::spec::{Class, CommandSpec, Property, Rewrite};

/// The applier's use of the backing Redis during a batch.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    gate: Option<ClosedGate>,
    pub(super) run: Run,
    /// Of the answers in this batch that all replicas get.
    sum: u64,
    /// How many commands with values in their replies this batch has sent ahead.
    values_sent: u64,
    /// The highest volume of a reply in this batch.
    pub(super) longest_reply: u64,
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
    /// Of the writes to watched keys, each with the index of its answer.
    witnesses: VecDeque<(usize, Box<Witness>)>,
}

#[derive(Debug)]
enum Call {
    /// The index of its answer. Those behind it tell the deadlines of its keys, if it is probed.
    Sent {
        index: usize,
        is_probed: bool,
        /// The indices of the answers that show what it has stored.
        samples: Range<usize>,
        /// What tells of its hits and misses, if its client is one of this node.
        evidence: Option<Evidence>,
    },
    Refused(CommandError),
    /// A read whose client is on another node.
    Unheard,
}

impl Run {
    /// Sends a run of one command, in other words than those of its request.
    pub(crate) fn of_one(
        scope: &mut Scope<'_>,
        command: (&CommandSpec, &Request<'_>),
        rewritten: &Rewritten<'_>,
        (protocol, is_own): (Protocol, bool),
    ) -> Self {
        let mut run = Self::default();
        run.add(scope, command, rewritten, (protocol, is_own));
        run.send(scope)
    }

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

    fn add(
        &mut self,
        scope: &mut Scope<'_>,
        (spec, request): (&CommandSpec, &Request<'_>),
        rewritten: &Rewritten<'_>,
        (protocol, is_own): (Protocol, bool),
    ) {
        let witness = Witness::begin(&mut self.exchange, scope, (spec, request));
        let ask = || Evidence::ask(&mut self.exchange, scope.db, (spec, request));
        let evidence = is_own.then(ask).flatten();
        let index = self.exchange.push(scope.db, protocol, rewritten.words());
        let is_write = spec.class == Class::Write;
        if is_write && spec.needs_room(request) {
            redis_size::note_write(scope, redis_capacity::growth(spec, *request));
        }
        if is_write {
            self.exchange.slot = Some(scope.state().slot);
            self.is_probed = self.is_probed
                || rewritten.has_deadline
                || spec.is_of_module()
                || names_shadow(scope, spec, request);
        }
        let is_probed = is_write && self.is_probed;
        if is_probed {
            for (db, key) in proxy::keys_changed(spec, request, scope.db) {
                self.exchange.push_plain(db, &[PROBE, key]);
            }
        }
        if let Some(mut witness) = witness {
            witness.end(&mut self.exchange, scope.db);
            self.witnesses.push_back((index, witness));
        }
        let first = self.exchange.len();
        let version = scope.shared.version();
        if is_write && spec.is_of_module() && version.has(Feature::RedisReplyDigest) {
            for (db, key) in proxy::keys_changed(spec, request, scope.db) {
                self.exchange.push_plain(db, &sample(key));
            }
        }
        let samples = first..self.exchange.len();
        self.calls.push_back(Call::Sent { index, is_probed, samples, evidence });
    }

    fn send(mut self, scope: &mut Scope<'_>) -> Self {
        let exchange = mem::take(&mut self.exchange);
        if !exchange.is_empty() {
            // Readers of locks need not wait for it, unless they would see half a step.
            scope.release().expect("the applier meets nobody");
            self.answers = scope.redis().execute(exchange);
        }
        self
    }

    /// Updates shadows, `WATCH`, blocked clients and tracked keys after a write.
    fn follow(
        &mut self,
        scope: &mut Scope<'_>,
        (spec, request): (&CommandSpec, &Request<'_>),
        index: usize,
        is_probed: bool,
    ) {
        let has_changed = proxy::may_have_changed(spec, request, self.answers.get(index));
        // Of other writes the answer does not tell what they have done.
        let is_set = spec.execution.notification.name == "set"
            && !(spec.execution.backing.rewrite == Rewrite::SetOptions
                && spec.returns_value(request));
        let notification = if is_set { spec.execution.notification } else { Notification::UNNAMED };
        for (probe, (db, key)) in (index + 1..).zip(proxy::keys_changed(spec, request, scope.db)) {
            scope.within(db, |scope| {
                let key = scope.key(key);
                if let Some(ms) = is_probed.then(|| self.answers.integer(probe)).flatten() {
                    scope.editor().shadow(key, deadline_of(ms));
                    if ms >= 0 && deadline_of(ms).is_none() {
                        self.strays.insert((db, key.bytes.to_vec()));
                    } else if !self.strays.is_empty() {
                        self.strays.remove(&(db, key.bytes.to_vec()));
                    }
                }
                if has_changed {
                    scope.touch(key, notification);
                }
            });
        }
        if let Some((_, witness)) = self.witnesses.pop_front_if(|(of, _)| *of == index) {
            witness.testify(scope, (spec, request), &self.answers, index);
        }
        if spec.is_of_module() {
            // A module command may change keys that it does not name.
            let state = scope.state_mut();
            state.touched.note_all(state.slot);
            if may_change_any_key(spec) {
                state.clients.watches.note_all();
            }
        }
    }
}

impl Pipeline {
    pub(crate) fn begin_batch(&mut self, keyspace: &Keyspace) {
        let Some(redis) = &keyspace.shared.redis else { return };
        self.gate = Some(redis.close_gate());
        (self.values_sent, self.longest_reply) = (0, 0);
    }

    /// Removes all keys that are due, since a backing Redis would show them.
    pub(crate) fn expire(keyspace: &mut Keyspace) {
        if keyspace.shared.redis.is_none() {
            return;
        }
        let clock = keyspace.state.clock;
        let (first, is_due) = (|all: &Deadlines| all.first(clock), |it| clock.is_due(it));
        while shadows::expire(&mut keyspace.scope(0), RUN_COMMANDS, first, is_due) > 0 {}
    }

    /// Ends a batch. A checksum of its replies becomes part of the state, so that digests reveal
    /// backing servers that have diverged.
    pub(crate) fn end_batch(&mut self, keyspace: &mut Keyspace) {
        assert!(self.is_empty(), "what was sent ahead is applied");
        let sum = mem::take(&mut self.sum);
        if sum != 0 {
            let mut scope = keyspace.scope(PARTS);
            let key = scope.key(ANSWERS);
            let old = scope.string(key).expect(STRINGS).map(|it| it.bytes().into_owned());
            let new = xxh3_64_with_seed(&old.unwrap_or_default(), sum);
            scope.put_string(key, &new.to_le_bytes(), None);
        }
        self.gate.take().into_iter().for_each(ClosedGate::open);
    }

    /// Draws the consequences of the next command of a run, and replies.
    pub(crate) fn conclude(
        &mut self,
        scope: &mut Scope<'_>,
        run: &mut Run,
        (spec, request): (&CommandSpec, &Request<'_>),
        reply: &mut ReplyWriter<'_>,
    ) -> Outcome {
        let outcome = match run.calls.pop_front().expect("each command of a run has a call") {
            Call::Sent { index, is_probed, samples, evidence } => {
                if let Some(evidence) = evidence {
                    scope.lookups.include(evidence.lookups(&run.answers));
                }
                if spec.class == Class::Write {
                    run.follow(scope, (spec, request), index, is_probed);
                }
                let answer = run.answers.get(index);
                if spec.class == Class::Write || scope.is_scripted {
                    // A script may have made them of any answer.
                    let words = scope.is_scripted.then(|| request.args());
                    let parts = words.into_iter().flatten().chain([proxy::gist(answer)]);
                    self.sum = parts.fold(self.sum, |sum, part| xxh3_64_with_seed(part, sum));
                    if scope.shared.has(Feature::RedisReplyDigest) {
                        let own = is_comparable(spec, scope.is_scripted).then_some(index);
                        for index in own.into_iter().chain(samples) {
                            let contents = fingerprint(run.answers.get(index));
                            self.sum = xxh3_64_with_seed(&contents.to_le_bytes(), self.sum);
                        }
                    }
                }
                proxy::show(spec, answer, scope, reply);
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
            change_redis(scope, exchange);
        }
        outcome
    }

    /// How many commands with values in their replies the next run may have. All replies of a run
    /// are in memory at once, and none of its commands can be postponed.
    fn values_max(&self, state: &State) -> u64 {
        let proven = (self.values_sent * RUN_VALUES_FIRST).clamp(RUN_VALUES_FIRST, RUN_VALUES_MAX);
        proven.min(state.settings.batch_budget() / self.longest_reply.max(1)).max(1)
    }

    /// Whether the backing Redis has executed nothing ahead of the current step.
    pub(crate) fn is_empty(&self) -> bool {
        self.run.is_empty()
    }

    /// The answer to a read of the node itself, in RESP2.
    pub(crate) fn ask(&self, scope: &Scope<'_>, words: &[&[u8]]) -> Vec<u8> {
        assert!(self.is_empty(), "the backing Redis is ahead of this step");
        let mut exchange = Exchange::default();
        exchange.push_plain(scope.db, words);
        scope.redis().execute(exchange).get(0).to_vec()
    }
}

impl Executor {
    /// Sends a run of the first entries. If they are the commands of a transaction, that has been
    /// judged, and gives its protocol. Others are judged here: users change only by a directive,
    /// which ends the run, so their steps come to the same verdict (A2). The run ends before an
    /// entry that `may_wait`.
    pub(crate) fn execute_ahead<'e>(
        &mut self,
        scope: &mut Scope<'_>,
        parts: impl Iterator<Item = (Entries<'e>, bool)>,
        transaction: Option<Protocol>,
        may_wait: impl Fn(&State, Head, Request<'_>) -> bool,
    ) {
        assert!(self.pipeline.is_empty(), "one run at a time");
        let (mut run, mut spans, mut bytes) = (Run::default(), RequestSpans::default(), 0);
        let user_of_step = scope.state().user;
        let values_end = self.pipeline.values_sent + self.pipeline.values_max(scope.state());
        let limits_values = self.meter.is_on && transaction.is_none();
        'run: for (mut entries, is_heard) in parts {
            while let Some(entry) = entries.next(&mut spans) {
                let Ok((head @ Head { kind: Kind::Command(db), user, caller, .. }, request)) =
                    entry
                else {
                    break 'run;
                };
                let spec = self.commands.check(scope.shared, &request).ok();
                let version = scope.shared.version();
                let spec = spec.filter(|spec| proxy::is_plain(spec, &request, version));
                let db = Some(usize::from(db)).filter(|db| *db < DATABASES);
                let protocol = caller.map(|caller| caller.protocol).or(transaction);
                let (Some(spec), Some(db), Some(protocol)) = (spec, db, protocol) else {
                    break 'run;
                };
                if transaction.is_none() {
                    scope.state_mut().user = user;
                    if self.commands.judge(scope.state(), (spec, &request), db).is_err()
                        || may_wait(scope.state(), head, request)
                        || may_lack_memory(scope, spec, &request)
                    {
                        break 'run;
                    }
                }
                scope.select(db);
                let is_measured = proxy::is_measured(spec, &request, scope);
                match proxy::rewrite(spec, &request, scope) {
                    _ if spec.class == Class::Read && !is_heard && !is_measured => {
                        run.calls.push_back(Call::Unheard);
                    }
                    Ok(rewritten) => {
                        run.add(scope, (spec, &request), &rewritten, (protocol, is_heard));
                    }
                    Err(error) => run.calls.push_back(Call::Refused(error)),
                }
                bytes += request.args().map(<[u8]>::len).sum::<usize>();
                if limits_values && spec.may_be_costly(&request) {
                    self.pipeline.values_sent +=
                        if is_measured { 1 } else { RUN_VALUES_MAX / UNMEASURED_PER_BUDGET };
                }
                let is_full = run.calls.len() >= RUN_COMMANDS
                    || bytes >= RUN_BYTES
                    || self.pipeline.values_sent >= values_end;
                if is_full || is_awaited(scope, spec, &request) {
                    break 'run;
                }
            }
        }
        scope.state_mut().user = user_of_step;
        let mut observer = self.observation.observer.as_mut().filter(|_| !run.is_empty());
        observer.iter_mut().for_each(|it| it.begin_exchange());
        self.pipeline.run = run.send(scope);
        observer.iter_mut().for_each(|it| it.end_exchange(self.pipeline.run.calls.len()));
    }
}

/// Whether a command may be refused or postponed for lack of memory, which only its own step does.
fn may_lack_memory(scope: &Scope<'_>, spec: &CommandSpec, request: &Request<'_>) -> bool {
    (scope.state().is_short() || scope.state().awaits_redis_size())
        && redis_size::is_enforced(scope.shared)
        && spec.needs_room(request)
}

/// Whether a key that a write names has a deadline, which it may clear or carry to another.
fn names_shadow(scope: &mut Scope<'_>, spec: &CommandSpec, request: &Request<'_>) -> bool {
    if scope.state().stats.databases[..DATABASES].iter().all(|db_stats| db_stats.keys == 0) {
        return false;
    }
    let mut keys = proxy::keys_changed(spec, request, scope.db);
    keys.extend(request.arg(1).filter(|_| spec.has(Property::Copies)).map(|key| (scope.db, key)));
    keys.into_iter().any(|(db, key)| {
        scope.within(db, |scope| scope.get(scope.key(key)).is_ok_and(|it| it.is_some()))
    })
}

/// Whether a blocked client may be served behind this command, before the next.
fn is_awaited(scope: &Scope<'_>, spec: &CommandSpec, request: &Request<'_>) -> bool {
    let blocked = &scope.state().clients.blocked;
    !blocked.is_empty()
        && spec.class == Class::Write
        && proxy::keys_changed(spec, request, scope.db)
            .into_iter()
            .any(|(db, key)| blocked.is_awaited(db, scope.key(key)))
}

/// Key of the hidden database.
const ANSWERS: &[u8] = b"ANSWERS";
