//! Finds the command of a request, and executes it as a step of the log.

use std::mem;
use std::sync::Arc;

use warlock_data::base::error::TOO_MUCH;
use warlock_data::storage::redis::RedisFault;
use warlock_keyspace::features::clients::blocked::{BlockMode, Turn, Wait};
use warlock_keyspace::features::clients::queues::{Dispatcher, Retried};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::prefetch::hashed::HashedKeys;
use warlock_keyspace::keyspace::refusals::Context;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::visibility::Asker;
use warlock_resp::{ReplyWriter, Request, mutant};

use super::REPLY_TOO_LONG;
use super::args::parse_database;
use super::legacy::Legacy as _;
use super::meter::Meter;
use super::observer::{Begun, Observation};
use super::proxy::catalog::RedisBackend;
use super::proxy::pipeline::Pipeline;
use super::room::{self, Route};
use super::script_host::Scripts;
use super::spec::{Class, CommandSpec, ConnectionCommand};
use super::step::Step;
use super::table::{RequestShape, check, check_version, lookup, wrong_arity};

/// The commands of a replica: those of the table, as restricted and extended by a backing Redis.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommandSet(pub(crate) Option<Arc<RedisBackend>>);

impl CommandSet {
    #[inline]
    pub(crate) fn lookup(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        self.0.as_ref().map_or_else(|| lookup(name), |backend| backend.catalog.lookup(name))
    }

    /// Like [`check`], with the commands of the newest feature version. Not for log entries.
    #[inline(always)]
    pub(crate) fn check_newest(&self, request: &Request<'_>) -> Checked {
        match &self.0 {
            None => check(request),
            Some(backend) => backend.catalog.check(request),
        }
    }

    /// The same with the commands of the feature version in force.
    #[inline(always)]
    pub(crate) fn check(&self, shared: &Shared, request: &Request<'_>) -> Checked {
        let version = shared.version();
        if version.is_newest() {
            return self.check_newest(request);
        }
        check_version(version, request)?;
        let spec = self.check_newest(request)?;
        if version.accepts_length(spec, request.len()) { Ok(spec) } else { Err(wrong_arity(spec)) }
    }

    /// The same for a log entry. Stops the node if only its own backing Redis may lack the command.
    #[inline]
    pub(crate) fn check_decided(&self, shared: &Shared, request: &Request<'_>) -> Checked {
        self.check(shared, request).inspect_err(|_| self.stop_if_lacking(request.name()))
    }

    #[cold]
    fn stop_if_lacking(&self, name: &[u8]) {
        if let Some(backend) = self.0.as_ref().filter(|it| it.catalog.lacks(name)) {
            let name = name.escape_ascii();
            let reason = format!(
                "it lacks the command '{name}', which the log uses. Give it the version and the \
                 modules that it had, or that its peers have, and start the node again"
            );
            backend.redis.give_up(RedisFault::Unfit(reason));
        }
    }

    /// Why the backing Redis must not execute this command.
    pub(crate) fn refusal(&self, spec: &CommandSpec) -> Option<&'static str> {
        self.0.as_ref()?.catalog.refusal(spec)
    }
}

/// A command, or the text of an error reply.
type Checked = Result<&'static CommandSpec, String>;

/// What the applier or a compound read needs to execute commands. None of it is part of the
/// replicated state.
#[derive(Debug, Default)]
pub(crate) struct Executor {
    pub(crate) commands: CommandSet,
    pub(crate) scripts: Scripts,
    pub(crate) pipeline: Pipeline,
    pub(crate) meter: Meter,
    pub(crate) observation: Observation,
    pub(crate) hashed: HashedKeys,
    /// The last command that passed its check. Pipelines often repeat one.
    pub(crate) checked: Option<(RequestShape, &'static CommandSpec)>,
    /// The users by which a compound read is judged, and its own.
    pub(crate) asker: Option<Asker>,
    /// The random seed of the current entry.
    pub(crate) seed: u64,
    /// The next entry is a transaction that was tried and undone. Its watches have passed.
    pub(crate) is_resuming: bool,
}

impl Executor {
    /// Like [`CommandSet::check_decided`], but reuses the row of the previous entry.
    #[inline(always)]
    pub(crate) fn check_entry(&mut self, shared: &Shared, request: &Request<'_>) -> Checked {
        let is_plain = shared.version().is_newest() && self.commands.0.is_none();
        let Some(shape) = RequestShape::of(request).filter(|_| is_plain) else {
            return self.commands.check_decided(shared, request);
        };
        if let Some((_, spec)) = self.checked.filter(|(last, _)| *last == shape) {
            return Ok(spec);
        }
        let spec = check(request)?;
        self.checked = spec.subcommands.is_empty().then_some((shape, spec));
        Ok(spec)
    }

    /// Executes a command. Returns what it waits for, if it has not replied.
    #[inline(always)]
    pub(crate) fn step(
        &mut self,
        Keyspace { shared, state }: &mut Keyspace,
        spec: &CommandSpec,
        db: usize,
        request: &Request<'_>,
        block_mode: BlockMode<'_>,
        reply: &mut ReplyWriter<'_>,
    ) -> Option<Box<Wait>> {
        let mut scope = match spec.class {
            Class::Read if !shared.backend.is_remote() => {
                Scope::of_log(shared, db, state, self.seed)
            }
            Class::Read | Class::Write => Scope::of_writer(shared, db, state, self.seed),
            Class::Connection(_) => {
                reply.error(&format!("ERR command '{}' is not allowed in the log", spec.name));
                return None;
            }
        };
        let hashed = request.arg(1).and_then(|key| self.hashed.find(scope.hasher, key));
        let mut step = Step::new(&mut scope, *request, reply);
        (step.block_mode, step.hashed) = (block_mode, hashed);
        let is_new = !matches!(block_mode, BlockMode::Retry(_));
        let begun = if is_new { step.begin_observed(self, spec, Context::TopLevel) } else { None };
        step.run(self, spec);
        step.end_observed(self, begun);
        step.wait
    }
}

impl Dispatcher for Executor {
    fn retry(
        &mut self,
        keyspace: &mut Keyspace,
        db: usize,
        request: &Request<'_>,
        turn: Turn<'_>,
        reply: &mut ReplyWriter<'_>,
    ) -> Retried {
        let Some(spec) = lookup(request.name()) else { return Retried::Waits { recheck_ms: None } };
        let wait = self.step(keyspace, spec, db, request, BlockMode::Retry(turn), reply);
        wait.map_or(Retried::Replied, |wait| Retried::Waits { recheck_ms: wait.recheck_ms })
    }

    fn ask_redis(&self, scope: &Scope<'_>, words: &[&[u8]]) -> Vec<u8> {
        self.pipeline.ask(scope, words)
    }
}

impl<'s> Step<'s, '_, '_> {
    /// Executes its request, which is in the log.
    pub(crate) fn run(&mut self, executor: &mut Executor, spec: &CommandSpec) {
        if spec.is_delegated(self.scope.shared) {
            return self.delegate(executor, spec);
        }
        let is_read = spec.class == Class::Read;
        self.is_read = is_read;
        if is_read && executor.meter.is_on {
            executor.meter.measure_read(self, spec);
        }
        if self.skips(spec) {
            return;
        }
        self.scope.notification = spec.execution.notification;
        if let Err(error) = room::admit(self.scope, spec, &self.request, Route::Client) {
            return self.reply.error(&error.text(spec.name));
        }
        self.reply.limit(if is_read { self.reply_max } else { usize::MAX });
        if is_read {
            mem::swap(&mut self.scope.budget, &mut self.reads);
        }
        let before = self.usage();
        // Each of many reads in a transaction may be long.
        match is_read && self.scope.budget.is_exhausted() && !mutant!(AnyAmountOfWork) {
            true => self.reply.error(&TOO_MUCH.text(spec.name)),
            false if self.scope.state().quotas.is_empty() => self.execute(executor, spec),
            false => self.execute_within_quotas(executor, spec),
        }
        if is_read {
            if self.is_read_cut() {
                // Others would not find room either, and only after as much work.
                self.reply_max = 0;
                self.scope.budget.charge(self.scope.shared.work_max() / CUT_REPLIES_MAX);
                self.reply.refuse_if_cut(REPLY_TOO_LONG);
            }
            mem::swap(&mut self.scope.budget, &mut self.reads);
        } else if spec.wrapper.is_none() && !spec.runs_script() {
            executor.meter.add(self.usage().wrapping_sub(before));
        }
    }

    /// Calls the function of its request, and replies its error.
    #[inline(always)]
    pub(crate) fn execute(&mut self, executor: &mut Executor, spec: &CommandSpec) {
        let outcome = self.call(Some(executor), spec);
        self.conclude(spec, outcome);
    }

    /// Tells the observer that the request of this step begins.
    #[inline]
    pub(crate) fn begin_observed<'c>(
        &mut self,
        executor: &mut Executor,
        spec: &'c CommandSpec,
        context: Context,
    ) -> Option<Begun<'c>>
    where
        's: 'c,
    {
        let (is_sent_ahead, place) = (!executor.pipeline.is_empty(), (self.scope.db, context));
        let observation = &mut executor.observation;
        let begun = observation.begin((spec, self.request), place, is_sent_ahead, self.reply)?;
        self.scope.lookups.switch(observation.client.is_some());
        Some(begun)
    }

    /// Tells it of the end.
    #[inline]
    pub(crate) fn end_observed(&self, executor: &mut Executor, begun: Option<Begun<'_>>) {
        if let Some(begun) = begun {
            executor.observation.end(&begun, self.reply, self.scope.lookups.take());
        }
    }
}

/// After so many replies that were too long, the reads of a transaction are not even tried.
const CUT_REPLIES_MAX: u64 = 16;

/// Answers one of the few commands about the connection that a transaction or a script may have.
pub(crate) fn answer_here(step: &mut Step<'_, '_, '_>, command: ConnectionCommand) {
    match (command, step.request.arg(1)) {
        (ConnectionCommand::Select, Some(text)) => match parse_database(text) {
            Ok(db) => {
                step.scope.select(db.into());
                step.reply.simple("OK");
            }
            Err(text) => step.reply.error(text),
        },
        (ConnectionCommand::Unwatch, _) => step.reply.simple("OK"),
        (ConnectionCommand::Ping, None) => step.reply.simple("PONG"),
        (ConnectionCommand::Ping | ConnectionCommand::Echo, Some(text)) => step.reply.bulk(text),
        _ => step.reply.error("ERR command is not allowed in a transaction"),
    }
}
