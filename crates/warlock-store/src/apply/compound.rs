//! Answers *compound reads* outside the log: scripts, transactions and guarded commands that change
//! nothing.
//!
//! This is only a shortcut. Whatever it cannot answer exactly as the log would, or not within a
//! small budget, leaves no trace and goes to the log.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_data::access::Access;
use warlock_data::base::limits::{
    COMPOUND_FUEL, COMPOUND_REPLY_LENGTH, DATABASES, ELEMENT_BYTES, SHORT_READ,
};
use warlock_data::base::placement::ODD;
use warlock_data::base::version::Version;
use warlock_data::log::entry::{Kind, User};
use warlock_data::log::transaction::Transaction;
use warlock_keyspace::keyspace::pending::{Area, Outlook};
use warlock_keyspace::keyspace::refusals::{Addressee, Context};
use warlock_keyspace::keyspace::scope::compound::{Attempt, Obstacle};
use warlock_keyspace::keyspace::scope::{Budget, Scope};
use warlock_keyspace::keyspace::shared::Shared;
use warlock_resp::{ReplyWriter, Request, RequestSpans, mutant};

use super::reader::{ReadOutcome, Reader, TRIES};
use crate::commands::executor::{Executor, answer_here};
use crate::commands::locks::require_token;
use crate::commands::observer::Observer;
use crate::commands::script_catalog::Catalog;
use crate::commands::spec::{Class, CommandSpec, Group};
use crate::commands::step::Step;

/// Answers the compound reads of one thread. Each sees the state between two steps of the log.
#[derive(Debug)]
pub struct CompoundReader {
    shared: Arc<Shared>,
    runner: Runner,
}

/// A request of several commands.
#[derive(Clone, Copy, Debug)]
pub enum Compound<'a> {
    /// A [checked](Reader::check) request of a command that [runs
    /// others](CommandSpec::runs_others). The caller decides whether the user may run that command
    /// (A2).
    Command(&'a CommandSpec, Request<'a>),
    /// What `EXEC` would send to the log.
    Transaction(&'a Transaction),
}

/// Who asks for a compound read, and when.
#[derive(Clone, Copy, Debug)]
pub struct Asking<'a> {
    /// The users that judge each command. The reply counts only if they are still
    /// [current](Reader::security) afterwards (A2).
    pub access: &'a Arc<Access>,
    /// The user of the client.
    pub user: User,
    /// The client, for the observer.
    pub client: Addressee,
    /// The database in which a script begins.
    pub db: u8,
    /// What log time would be if a batch were made now. It is the time of all commands.
    pub now_us: u64,
    /// The client accepts a key that is due by `now_us`, and not yet by log time.
    pub accepts_due_keys: bool,
    /// The reads count as uses of their keys.
    pub counts_uses: bool,
    /// Bytes that the reply may have.
    pub reply_max: usize,
}

/// Runs the commands of one attempt.
#[derive(Debug)]
struct Runner {
    executor: Executor,
    catalog: Catalog,
    /// Under which the state has the scripts of this attempt.
    digest: Option<u64>,
    /// Makes the random choices of each command differ.
    draws: u64,
}

impl Reader {
    /// A reader of scripts and transactions, for one thread. It tells `observer` of the commands
    /// inside them.
    #[must_use]
    pub fn compound_reader(&self, observer: Option<Box<dyn Observer>>) -> CompoundReader {
        let mut executor = Executor { commands: self.commands.clone(), ..Executor::default() };
        executor.observation.observer = observer;
        let draws = self.shared.draws.fetch_add(1, Ordering::Relaxed).reverse_bits();
        let runner = Runner { executor, catalog: Catalog::new(&self.shared), digest: None, draws };
        CompoundReader { shared: Arc::clone(&self.shared), runner }
    }
}

impl CompoundReader {
    /// Has the scripts of the next read gather the keys that they read.
    pub fn gather_keys(&mut self) {
        self.runner.executor.scripts.read_keys = Some(Vec::new());
    }

    /// Ends that, and returns their [hashes](Reader::hash).
    pub fn take_keys(&mut self) -> Vec<u64> {
        self.runner.executor.scripts.read_keys.take().unwrap_or_default()
    }

    /// Whether a checked request is worth trying, by itself or as a part of a transaction. A script
    /// has to be in the state, and to promise that it changes nothing.
    pub fn admits(&mut self, spec: &CommandSpec, request: &Request<'_>) -> bool {
        let guarded = self.runner.guarded(&self.shared, spec, request);
        let (spec, request) = guarded.as_ref().map_or((spec, request), |it| (it.0, &it.1));
        match spec.runs_script() {
            _ if !self.has_keys() => false,
            true => self.runner.catalog.find(&self.shared, (spec, request), true).is_some(),
            false => spec.suits_compound(request, &self.shared),
        }
    }

    /// Executes a script or a transaction, unless the log has to.
    pub fn read(
        &mut self,
        compound: Compound<'_>,
        asking: &Asking<'_>,
        reply: &mut ReplyWriter<'_>,
    ) -> ReadOutcome {
        self.read_beside(compound, asking, None, reply)
    }

    /// The same [beside](Reader::read_hashed) the pending batches of an outlook.
    pub fn read_beside(
        &mut self,
        compound: Compound<'_>,
        asking: &Asking<'_>,
        outlook: Option<&Outlook<'_>>,
        reply: &mut ReplyWriter<'_>,
    ) -> ReadOutcome {
        if !self.has_keys() || usize::from(asking.db) >= DATABASES {
            return ReadOutcome::NeedsLog;
        }
        let (start, version) = (reply.position(), self.shared.version());
        self.runner.prepare(asking, version);
        reply.bound(asking.reply_max.min(self.shared.reply_max()).min(COMPOUND_REPLY_LENGTH));
        // All attempts share the budget, and the fuel.
        let (mut first, mut budget) = (None, Budget::of(SHORT_READ));
        let mut now_us = outlook.map_or(asking.now_us, |outlook| outlook.time_us(asking.now_us));
        for _ in 0..TRIES {
            let mut attempt = Attempt::default();
            let mut scope = Scope::of_reader(&self.shared, asking.db.into(), now_us, first.take());
            scope.compound.begin(&mut attempt);
            scope.read_as(asking.user);
            (scope.budget, scope.outlook) = (budget, outlook);
            if !asking.counts_uses {
                scope.uses.decline();
            }
            let verdict = self.runner.attempt(&mut scope, compound, reply);
            budget = scope.budget;
            drop(scope);
            if verdict.is_ok() && self.shared.version() == version {
                return ReadOutcome::Done;
            }
            reply.take_back_to(start);
            self.runner.executor.observation.take_back();
            match verdict {
                Err(Obstacle::Locked(shard)) => first = Some(shard),
                Err(Obstacle::Changed) => {}
                Err(Obstacle::Undecided) if asking.accepts_due_keys && now_us > 0 => now_us = 0,
                Err(Obstacle::Undecided | Obstacle::Unsuited) | Ok(()) => break,
            }
        }
        ReadOutcome::NeedsLog
    }

    /// The observer, if there is one of this type.
    pub fn observer<T: Observer>(&mut self) -> Option<&mut T> {
        let observer: &mut dyn Any = self.runner.executor.observation.observer.as_deref_mut()?;
        observer.downcast_mut()
    }

    /// A backing Redis cannot be held still between the commands of a script.
    fn has_keys(&self) -> bool {
        !self.shared.backend.is_remote() && self.shared.hasher().is_seeded()
    }
}

impl Runner {
    fn prepare(&mut self, asking: &Asking<'_>, version: Version) {
        let executor = &mut self.executor;
        // All threads would contend for the count of references.
        match &mut executor.asker {
            Some((access, user)) if Arc::ptr_eq(access, asking.access) => *user = asking.user,
            asker => *asker = Some((Arc::clone(asking.access), asking.user)),
        }
        executor.observation.client = Some(asking.client);
        executor.scripts.begin_batch(version);
        executor.scripts.begin_trial(Some(COMPOUND_FUEL));
    }

    fn attempt(
        &mut self,
        scope: &mut Scope<'_>,
        compound: Compound<'_>,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), Obstacle> {
        self.digest = None;
        match compound {
            Compound::Command(spec, request) => self.execute(scope, (spec, request), None, reply),
            Compound::Transaction(transaction) => self.transact(scope, transaction, reply)?,
        }
        Self::check(scope, reply)?;
        scope.conclude_attempt()?;
        let is_current = self.digest.is_none_or(|digest| digest == scope.shared.scripts_digest());
        if is_current || mutant!(FlushedScriptStillRuns) { Ok(()) } else { Err(Obstacle::Changed) }
    }

    fn transact(
        &mut self,
        scope: &mut Scope<'_>,
        transaction: &Transaction,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), Obstacle> {
        let (count, mut entries) = transaction.unwatched().ok_or(Obstacle::Unsuited)?;
        let mut spans = RequestSpans::default();
        reply.array(count);
        while let Some(entry) = entries.next(&mut spans) {
            let (head, request) = entry.map_err(|_| Obstacle::Unsuited)?;
            let Kind::Command(db) = head.kind else { return Err(Obstacle::Unsuited) };
            let db =
                Some(usize::from(db)).filter(|db| *db < DATABASES).ok_or(Obstacle::Unsuited)?;
            scope.budget.charge(request.args().map(|it| 1 + it.len() as u64 / ELEMENT_BYTES).sum());
            Self::check(scope, reply)?;
            scope.select(db);
            let spec = self.admit(scope, &request).ok_or(Obstacle::Unsuited)?;
            self.execute(scope, (spec, request), Some(Context::Transaction), reply);
        }
        Ok(())
    }

    /// The command of a part of a transaction, unless the log has to execute or to refuse it.
    fn admit(&self, scope: &Scope<'_>, request: &Request<'_>) -> Option<&'static CommandSpec> {
        let spec = self.executor.commands.check(scope.shared, request).ok()?;
        self.executor.judge(scope, (spec, request)).ok()?;
        (spec.runs_others() || spec.suits_compound(request, scope.shared)).then_some(spec)
    }

    /// The script or the read of data inside a `LOCK.GUARD`.
    fn guarded<'r>(
        &self,
        shared: &Shared,
        spec: &CommandSpec,
        request: &Request<'r>,
    ) -> Option<(&'static CommandSpec, Request<'r>)> {
        let request = spec.wrapped(request).filter(|_| spec.is_guard())?;
        let spec = self.executor.commands.check(shared, &request).ok()?;
        let is_read = spec.class == Class::Read && spec.group != Group::Etcd;
        let suits = spec.runs_script() || (is_read && spec.suits_compound(&request, shared));
        suits.then_some((spec, request))
    }

    /// Executes one command. The observer is told of it if it has a `context`.
    fn execute(
        &mut self,
        scope: &mut Scope<'_>,
        (spec, request): (&CommandSpec, Request<'_>),
        context: Option<Context>,
        reply: &mut ReplyWriter<'_>,
    ) {
        self.draws = self.draws.wrapping_add(1);
        scope.seed ^= self.draws.wrapping_mul(ODD);
        scope.begin_read();
        reply.begin_part();
        let mut step = Step::new(scope, request, reply);
        let begun = context.and_then(|it| step.begin_observed(&mut self.executor, spec, it));
        match spec.class {
            Class::Write if spec.is_guard() => {
                match self.guarded(step.scope.shared, spec, &request) {
                    Some(guarded) => match require_token(&mut step) {
                        Ok(()) => self.execute(step.scope, guarded, None, step.reply),
                        refusal => step.conclude(spec, refusal),
                    },
                    None => step.scope.compound.obstruct(Obstacle::Unsuited),
                }
            }
            Class::Read => step.execute(&mut self.executor, spec),
            Class::Connection(command) => answer_here(&mut step, command),
            Class::Write => {
                if let Some(outlook) = step.scope.outlook {
                    outlook.depend_on_area(Area::Scripts);
                }
                // Compiling takes too long for the applier to wait.
                let (shared, may_compile) = (step.scope.shared, step.scope.locks.is_empty());
                match self.catalog.find(shared, (spec, &request), may_compile) {
                    Some((script, digest)) if *self.digest.get_or_insert(digest) == digest => {
                        let outcome = script.run(&mut step, &mut self.executor);
                        step.conclude(spec, outcome);
                    }
                    Some(_) => step.scope.compound.obstruct(Obstacle::Changed),
                    None => step.scope.compound.obstruct(Obstacle::Unsuited),
                }
            }
        }
        step.end_observed(&mut self.executor, begun);
    }

    /// Fails if there is no point in going on.
    #[expect(clippy::disallowed_methods, reason = "only this node executes the read")]
    fn check(scope: &Scope<'_>, reply: &ReplyWriter<'_>) -> Result<(), Obstacle> {
        if scope.compound.is_obstructed() || scope.budget.is_exhausted() {
            return scope.conclude_attempt();
        }
        if reply.is_out_of_bounds() { Err(Obstacle::Unsuited) } else { Ok(()) }
    }
}
