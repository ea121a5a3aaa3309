//! Runs a script as one step, and executes the commands that it calls.
//!
//! An error keeps the script's earlier changes, as in Redis. A script that exceeds its budget is
//! rolled back, at the same instruction on every replica.
//!
//! Most scripts take a microsecond, but their text does not tell which. A caller that must not wait
//! [tries](crate::Applier::try_apply) them with little fuel, and runs them again on another thread
//! if that is not enough. The first attempt leaves no trace. A script that changes nothing is
//! tried in the same way [outside the log](crate::CompoundReader).

use std::borrow::Cow;
use std::mem;
use std::sync::Arc;

use warlock_data::access::{Account, Denial};
use warlock_data::base::limits::{
    FUEL_ALWAYS, FUEL_PER_WORK, LOGGED_LENGTH, LOGGED_LINES, MEMORY_PER_SCRIPT_WORK,
    REPLY_LENGTH_MAX, SCRIPT_FUEL, SHARED_FUEL, TRANSACTION_WORK_MAX,
};
use warlock_data::base::placement::ODD;
use warlock_data::base::version::{Feature, Version};
use warlock_data::log::entry::EntryId;
use warlock_errors::texts::{DENIED_IN_SCRIPT, script};
use warlock_keyspace::features::clients::unsettled;
use warlock_keyspace::features::room::keep_whole;
use warlock_keyspace::features::scripts::{
    Dialect, Dispatcher, Failure, Interpreter, Invocation, Registered,
};
use warlock_keyspace::keyspace::clients::postponed::Cause;
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::refusals::Context;
use warlock_keyspace::keyspace::scope::compound::Obstacle;
use warlock_keyspace::keyspace::scope::{Budget, Scope};
use warlock_lua::{Allowance, COMPILING_FUEL, Chunk, Exhausted, compile};
use warlock_resp::{ReplyWriter, Request, mutant};
use xxhash_rust::xxh3::xxh3_64;

use super::executor::{Executor, answer_here};
use super::legacy::Legacy as _;
use super::redis_capacity;
use super::room::{self, Route, ScriptRoom};
use super::script_cache::ScriptCache;
use super::script_call::{Call, Known, Sha};
use super::step::Step;
use super::{CommandError, Outcome, refuse, script_server, to_usize};
use crate::commands::spec::{Class, CommandSpec, ConnectionCommand};
use crate::commands::table::{check, check_version};

/// The interpreter, compiled scripts and fuel counters of a replica.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    /// That of the interpreter and of what is compiled.
    dialect: Option<Dialect>,
    interpreter: Option<Box<Interpreter>>,
    pub(crate) compiled: ScriptCache,
    /// The script that was last looked up.
    pub(super) last: Option<Known>,
    /// Outside the log, for a client that tracks keys: the hashes of those that were read.
    pub(crate) read_keys: Option<Vec<u64>>,
    /// What the scripts of this entry have cost; before feature version 4, those of this batch.
    pub(crate) spent: u64,
    spent_before_trial: u64,
    /// While an entry is only tried: the fuel that is left for that.
    trial: Option<u64>,
    /// It was not enough.
    is_deferred: bool,
    /// A script has called a write since this was cleared, and was not taken back.
    pub(super) has_written: bool,
    /// The current entry, if it may be taken back in order to wait for an offer.
    postponable: Option<EntryId>,
    /// What it has to wait for.
    awaited: Option<Cause>,
}

impl Scripts {
    pub(crate) fn begin_batch(&mut self, version: Version) {
        self.spent = 0;
        let dialect = Some(version.dialect());
        if self.dialect != dialect {
            // Compiled code remembers where the fields of libraries are.
            self.compiled.clear();
            *self = Self { dialect, compiled: mem::take(&mut self.compiled), ..Self::default() };
        }
    }

    /// Compiles a source, and keeps its code.
    pub(crate) fn compile(
        &mut self,
        sha: Sha,
        name: &str,
        source: &[u8],
    ) -> Result<Arc<Chunk>, String> {
        let chunk = compile_source(name, source)?;
        self.compiled.insert(sha, Arc::clone(&chunk));
        Ok(chunk)
    }

    /// Has the scripts of the next entry stop at a key where that has to wait for an offer.
    pub(crate) const fn watch_offers(&mut self, id: EntryId) {
        (self.postponable, self.has_written) = (Some(id), false);
    }

    /// Ends that. Returns what the entry has to wait for, if it was taken back.
    pub(crate) fn take_awaited(&mut self) -> Option<Cause> {
        self.postponable = None;
        self.awaited.take()
    }

    /// Ends a trial without success, if one runs. Returns whether the entry has to come again.
    pub(crate) const fn refuse_trial(&mut self) -> bool {
        self.is_deferred = self.trial.is_some();
        self.is_deferred
    }

    /// Whether the trial of the current entry has failed.
    pub(crate) const fn is_deferred(&self) -> bool {
        self.is_deferred
    }

    /// Limits the scripts of the next entry to `fuel`, if there is any.
    pub(crate) const fn begin_trial(&mut self, fuel: Option<u64>) {
        (self.trial, self.spent_before_trial) = (fuel, self.spent);
    }

    /// Returns the fuel that is left, and whether the entry has taken effect.
    pub(crate) fn end_trial(&mut self) -> (u64, bool) {
        let is_deferred = mem::take(&mut self.is_deferred);
        if is_deferred {
            self.spent = self.spent_before_trial;
        }
        (self.trial.take().unwrap_or(0), !is_deferred)
    }
}

impl Step<'_, '_, '_> {
    /// The code of a source that has so many bytes, if it need not be compiled.
    pub(crate) fn compiled(
        &mut self,
        executor: &mut Executor,
        sha: Sha,
        length: usize,
    ) -> Outcome<Option<Arc<Chunk>>> {
        let scripts = &mut executor.scripts;
        // Another replica may have to compile what this one has.
        scripts.spent = scripts.spent.saturating_add(length as u64);
        if scripts.spent > SHARED_FUEL && length as u64 > FUEL_ALWAYS {
            return refuse(BUSY);
        }
        let chunk = scripts.compiled.get(&sha).cloned();
        if let Some(trial) = scripts.trial.as_mut().filter(|_| chunk.is_none()) {
            match trial.checked_sub((COMPILING_FUEL * length) as u64) {
                Some(left) => *trial = left,
                None => return Err(self.defer(executor)),
            }
        }
        Ok(chunk)
    }

    /// Runs a script or a function, and replies what it returns.
    pub(crate) fn run_script(&mut self, executor: &mut Executor, call: Call<'_>) -> Outcome {
        let Call { invocation, name, flags, only_reads } = call;
        let only_reads = match flags {
            Some(flags) if flags.only_reads() => true,
            Some(_) if only_reads => return refuse(NOT_READ_ONLY),
            Some(_) | None => only_reads,
        };
        let needs_room = flags.map(|flags| !flags.only_reads() && !flags.ignores_memory());
        redis_capacity::admit_script(self.scope, self.request)?;
        let room = ScriptRoom::of(self.scope, invocation.arguments, needs_room)?;
        // In a transaction it is that which is taken back.
        let is_alone = self.scope.state().undo.is_none();
        if is_alone {
            self.scope.state_mut().begin_changes();
        }
        let used_bytes = self.scope.state().stats.used_bytes;
        let result =
            self.interpret(executor, only_reads, room, |interpreter, allowance, host, reply| {
                interpreter.run(invocation, allowance, host, reply)
            });
        // `-OOM` means "not executed", also if a script has caught it, has written, and returns it.
        let returns_refusal =
            result.as_ref().map_or_else(Failure::is_out_of_memory, |it| it.is_out_of_memory)
                && self.scope.state().undo.as_ref().is_some_and(|undo| undo.has_refused_command)
                && self.scope.shared.has(Feature::WholeRefusals);
        let result = result.map(|returned| returned.bytes);
        executor.meter.add(match &result {
            Ok(bytes) => *bytes as u64,
            Err(Failure::Error { text, .. }) => text.len() as u64,
            Err(Failure::Exhausted(_)) => 0,
        });
        let can_undo = self.scope.shared.backend.can_undo() && !mutant!(HalfScript);
        let is_exhausted = matches!(result, Err(Failure::Exhausted(_)));
        let excess = match is_exhausted {
            true => Ok(()),
            false => room::check_commands(self.scope).and_then(|()| room::check_excess(self.scope)),
        };
        if !is_alone {
            self.note_left(&result, used_bytes);
        } else if ((is_exhausted || returns_refusal) && can_undo) || excess.is_err() {
            self.scope.undo_changes();
            executor.scripts.has_written = false;
            excess?;
        } else {
            self.scope.state_mut().end_changes();
        }
        result.map(drop).map_err(|failure| self.error_of(executor, failure, name))
    }

    /// The same for one that changes nothing, as a trial outside the log.
    pub(crate) fn run_script_beside(
        &mut self,
        executor: &mut Executor,
        invocation: Invocation<'_>,
        name: &[u8],
    ) -> Outcome {
        let result = self.interpret(
            executor,
            true,
            ScriptRoom::default(),
            |interpreter, allowance, host, reply| {
                interpreter.run(invocation, allowance, host, reply)
            },
        );
        result.map(drop).map_err(|failure| self.error_of(executor, failure, name))
    }

    fn error_of(&mut self, executor: &mut Executor, failure: Failure, name: &[u8]) -> CommandError {
        match failure {
            Failure::Error { text, place: None } => CommandError::Refused(text.into()),
            Failure::Error { text, place: Some(place) } => {
                let name = String::from_utf8_lossy(name);
                CommandError::Refused(format!("{text} script: {name}, on @{place}.").into())
            }
            Failure::Exhausted(_) if self.scope.is_outside_log() => CommandError::Long,
            Failure::Exhausted(what) => self.exhausted(executor, what),
        }
    }

    /// Charges later scripts of the transaction for what this one leaves in memory: its reply, and
    /// the growth of the data since `used_bytes`, as far as the client did not send those bytes.
    fn note_left(&mut self, result: &Result<usize, Failure>, used_bytes: u64) {
        if !self.scope.shared.has(Feature::SharedScriptMemory) {
            return;
        }
        let reply = match result {
            Ok(bytes) => *bytes as u64,
            Err(Failure::Error { text, .. }) => text.len() as u64,
            Err(Failure::Exhausted(Exhausted::Memory)) => u64::MAX,
            Err(Failure::Exhausted(Exhausted::Fuel)) => 0,
        };
        let sent: u64 = self.request.args().map(|word| word.len() as u64).sum();
        let grown = self.scope.state().stats.used_bytes.saturating_sub(used_bytes + sent);
        self.scope.script_bytes =
            self.scope.script_bytes.saturating_add(reply.saturating_add(grown));
    }

    /// Runs the top level of a library; returns the functions that it registers.
    pub(crate) fn register(
        &mut self,
        executor: &mut Executor,
        chunk: &Arc<Chunk>,
    ) -> Outcome<Vec<Registered>> {
        let result = self.interpret(
            executor,
            true,
            ScriptRoom::default(),
            |interpreter, allowance, host, _| interpreter.register(chunk, allowance, host),
        );
        result.map_err(|failure| match failure {
            Failure::Error { text, .. } => {
                CommandError::Refused(format!("ERR Error registering functions: {text}").into())
            }
            Failure::Exhausted(_) if executor.scripts.trial.is_some() => self.defer(executor),
            Failure::Exhausted(_) => CommandError::refused("ERR FUNCTION LOAD timeout"),
        })
    }

    fn interpret<T>(
        &mut self,
        executor: &mut Executor,
        only_reads: bool,
        room: ScriptRoom,
        run: impl FnOnce(
            &mut Interpreter,
            &mut Allowance,
            &mut dyn Dispatcher,
            &mut ReplyWriter<'_>,
        ) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (db, budget, seed) = (self.scope.db, self.scope.budget, self.scope.seed);
        let version = self.scope.shared.version();
        let memory = self.scope.shared.work_max() * MEMORY_PER_SCRIPT_WORK;
        let memory = memory.saturating_sub(self.scope.script_bytes);
        let scripts = &mut executor.scripts;
        let full = SHARED_FUEL.saturating_sub(scripts.spent).clamp(FUEL_ALWAYS, SCRIPT_FUEL);
        let (is_tried, fuel) = (scripts.trial.is_some(), scripts.trial.unwrap_or(full).min(full));
        let mut allowance = Allowance { fuel, memory: to_usize(memory) };
        let mut interpreter = scripts
            .interpreter
            .take()
            .unwrap_or_else(|| Box::new(Interpreter::new(version.dialect())));
        // All replicas write a kept reply.
        let is_foreign = self.scope.is_kept && executor.observation.client.is_none();
        #[expect(clippy::disallowed_methods, reason = "it decides which node logs, not the result")]
        let lines = if is_foreign || self.reply.is_for_nobody() { 0 } else { LOGGED_LINES };
        let mut host =
            Commands { scope: self.scope, executor, seed, only_reads, room, is_tried, lines };
        let mut result = run(&mut interpreter, &mut allowance, &mut host, self.reply);
        if version.has(Feature::SharedScriptMemory) {
            result = result.map_err(|failure| pay_for_error(failure, &mut allowance));
        }
        let (scripts, used) = (&mut executor.scripts, fuel - allowance.fuel);
        scripts.interpreter = Some(interpreter);
        scripts.spent = scripts.spent.saturating_add(used);
        scripts.trial = scripts.trial.map(|trial| trial - used);
        self.scope.select(db);
        (self.scope.budget, self.scope.is_scripted) = (budget, false);
        self.scope.budget.charge(used / (SCRIPT_FUEL / TRANSACTION_WORK_MAX));
        result
    }

    /// The error of a script that has no effect. A transaction around it has none either.
    fn exhausted(&mut self, executor: &mut Executor, what: Exhausted) -> CommandError {
        let Scripts { trial, spent, .. } = executor.scripts;
        if trial.is_some() && !mutant!(TrialIsFinal) {
            return self.defer(executor);
        }
        let was_cut_short = spent >= SHARED_FUEL;
        self.scope.budget.charge(u64::MAX);
        CommandError::refused(match what {
            _ if !self.scope.shared.backend.can_undo() => STOPPED,
            Exhausted::Fuel if was_cut_short => BUSY,
            Exhausted::Fuel => script::OUT_OF_FUEL,
            Exhausted::Memory => script::OUT_OF_MEMORY,
        })
    }

    fn defer(&mut self, executor: &mut Executor) -> CommandError {
        executor.scripts.is_deferred = true;
        self.scope.budget.charge(u64::MAX);
        CommandError::Long
    }
}

/// Compiles a source, whose first line does not count if it begins with `#!`.
pub(super) fn compile_source(name: &str, source: &[u8]) -> Result<Arc<Chunk>, String> {
    let first_line = source.iter().take_while(|byte| **byte != b'\n');
    let skipped = if source.starts_with(b"#!") { first_line.count() } else { 0 };
    Ok(Arc::new(compile(name, &source[skipped..])?))
}

/// Charges the text of an error like any other reply.
fn pay_for_error(failure: Failure, allowance: &mut Allowance) -> Failure {
    let Failure::Error { text, .. } = &failure else { return failure };
    if text.len() > allowance.memory {
        return Failure::Exhausted(Exhausted::Memory);
    }
    let left = allowance.fuel.checked_sub(text.len() as u64);
    allowance.fuel = left.unwrap_or(0);
    if left.is_some() { failure } else { Failure::Exhausted(Exhausted::Fuel) }
}

/// Executes the commands of a script.
struct Commands<'s, 'a> {
    scope: &'s mut Scope<'a>,
    executor: &'s mut Executor,
    seed: u64,
    only_reads: bool,
    room: ScriptRoom,
    is_tried: bool,
    /// How many it may still log on this node.
    lines: usize,
}

impl Commands<'_, '_> {
    /// The command of a request that is valid.
    fn find(&self, request: Request<'_>) -> Result<&'static CommandSpec, &'static str> {
        let version = self.scope.shared.version();
        check_version(version, &request).map_err(|_| UNKNOWN)?;
        let spec = self.executor.commands.lookup(request.name()).ok_or(UNKNOWN)?;
        let specific = spec.specific(&request).unwrap_or(spec);
        let accepts = |it: &CommandSpec| it.accepts_length(request.len());
        if !accepts(spec) || !accepts(specific) || !version.accepts_length(spec, request.len()) {
            return Err("ERR Wrong number of args calling Redis command from script");
        }
        if !spec.subcommands.is_empty() && check(&request).is_err() {
            return Err(UNKNOWN);
        }
        Ok(spec)
    }

    /// Each call needs the rights of the script's caller (A3).
    fn judge(&self, spec: &CommandSpec, request: Request<'_>) -> Result<(), Denial> {
        self.executor.judge(self.scope, (spec, &request))
    }

    fn admit(&mut self, request: Request<'_>) -> Result<&'static CommandSpec, Cow<'static, str>> {
        use ConnectionCommand::{Echo, Other, Ping, Select};
        let spec = self.find(request)?;
        let class = spec.class_of(&request);
        let is_allowed = match class {
            Class::Connection(Other) => {
                self.scope.shared.has(Feature::ServerInScripts)
                    && script_server::function(spec, &request).is_some()
            }
            Class::Connection(command) => matches!(command, Echo | Ping | Select),
            Class::Read | Class::Write => {
                !spec.specific(&request).unwrap_or(spec).rights.is_unscriptable
            }
        };
        if !is_allowed {
            return Err(NOT_ALLOWED.into());
        }
        if let Err(denial) = self.judge(spec, request) {
            if self.scope.is_outside_log() {
                // The log refuses it too, and reports that (A16).
                self.scope.compound.obstruct(Obstacle::Unsuited);
                return Err(NOT_ALLOWED.into());
            }
            let text = self.scope.state_mut().deny(&denial, Context::Script);
            let text = text.strip_prefix("NOPERM ").unwrap_or(&text);
            return Err(format!("{DENIED_IN_SCRIPT}{text}").into());
        }
        match class {
            Class::Connection(_) | Class::Read => {}
            Class::Write if self.only_reads => {
                return Err("ERR Write commands are not allowed from read-only scripts.".into());
            }
            Class::Write => {
                let verdict = room::admit(self.scope, spec, &request, Route::Script(self.room));
                verdict.map_err(|error| error.text(spec.name))?;
                (self.room.has_written, self.executor.scripts.has_written) = (true, true);
            }
        }
        Ok(spec)
    }

    /// Reports the keys of a read, if the client may cache what the script makes of them.
    fn note_read(&mut self, spec: &CommandSpec, request: Request<'_>) {
        let hasher = self.scope.hasher;
        let hashes = || spec.keys_named(&request).into_iter().map(|key| hasher.hash(key));
        if self.scope.is_outside_log() {
            self.executor.scripts.read_keys.iter_mut().for_each(|keys| keys.extend(hashes()));
            return;
        }
        let state = self.scope.state_mut();
        let is_tracked = state.events.has_new_tracker || state.clients.topics.has_own_trackers();
        if let Some(connection) = state.author.filter(|_| is_tracked) {
            hashes().for_each(|hash| state.events.offer(0, || Event::Read { connection, hash }));
        }
    }

    /// Whether the script has to be taken back, and to wait for an offer at a key that it has not
    /// declared. The writes to a backing Redis cannot be taken back.
    fn meets_offer(&mut self, spec: &CommandSpec, request: Request<'_>, had_written: bool) -> bool {
        let can_undo = !had_written || self.scope.shared.backend.can_undo();
        let Some(id) = self.executor.scripts.postponable.filter(|_| can_undo) else { return false };
        let (state, patience, mut keys) = (self.scope.state(), spec.patience(&request), Vec::new());
        spec.contested_keys(
            (self.scope.db, request),
            (&state.clients, self.scope.hasher),
            &mut keys,
        );
        let Some(cause) = unsettled::cause(state, keys, patience, id) else { return false };
        (self.executor.scripts.awaited, self.executor.scripts.is_deferred) = (Some(cause), true);
        true
    }

    /// Whether an admitted command ends the trial that the script is in.
    fn ends_trial(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        match self.scope.is_outside_log() {
            true => {
                self.scope.compound.is_obstructed()
                    || !spec.suits_compound(&request, self.scope.shared)
            }
            false => self.is_tried && (spec.is_heavy(&request) || spec.moves_value()),
        }
    }
}

impl Dispatcher for Commands<'_, '_> {
    fn call(
        &mut self,
        request: Request<'_>,
        reply: &mut ReplyWriter<'_>,
        fuel: u64,
    ) -> Result<u64, Exhausted> {
        let had_written = self.executor.scripts.has_written;
        let spec = match self.admit(request) {
            Ok(spec) => spec,
            Err(text) => {
                let spec = self.executor.commands.lookup(request.name());
                self.executor.observation.refuse(spec.map(|it| it.name_of(&request)), &text);
                reply.error(&text);
                return Ok(FUEL_PER_WORK);
            }
        };
        if self.meets_offer(spec, request, had_written) || self.ends_trial(spec, request) {
            return Err(Exhausted::Fuel);
        }
        if spec.class_of(&request) == Class::Read {
            self.note_read(spec, request);
        }
        self.scope.begin_read();
        self.scope.seed = self.seed();
        self.scope.budget = Budget::of((fuel / FUEL_PER_WORK).min(self.scope.shared.work_max()));
        (self.scope.is_scripted, self.scope.notification) = (true, spec.execution.notification);
        let mut step = Step::new(self.scope, request, reply);
        // The limit of this node would make a difference between replicas.
        step.reply_max = REPLY_LENGTH_MAX;
        let begun = step.begin_observed(self.executor, spec, Context::Script);
        match spec.class_of(&request) {
            Class::Connection(ConnectionCommand::Other) => script_server::answer(&mut step, spec),
            Class::Connection(command) => answer_here(&mut step, command),
            Class::Read | Class::Write if spec.is_delegated(step.scope.shared) => {
                step.delegate(self.executor, spec);
            }
            Class::Read | Class::Write => step.execute(self.executor, spec),
        }
        step.end_observed(self.executor, begun);
        if self.room.has_written {
            keep_whole(self.scope);
        }
        if self.scope.budget.is_exhausted() || self.scope.compound.is_obstructed() {
            return Err(Exhausted::Fuel);
        }
        Ok((self.scope.budget.spent() + WORK_PER_COMMAND + request.len() as u64) * FUEL_PER_WORK)
    }

    fn has_command(&self, name: &[u8]) -> bool {
        super::table::lookup(name).is_some()
    }

    fn is_unrestricted(&self) -> bool {
        let (access, user) = self.executor.asker(self.scope);
        access.users.acting(user).is_ok_and(Account::is_unrestricted)
    }

    fn may_call(&self, request: Request<'_>) -> Option<bool> {
        Some(self.judge(self.find(request).ok()?, request).is_ok())
    }

    fn log(&mut self, line: &[u8]) {
        if self.scope.is_outside_log() {
            self.scope.compound.obstruct(Obstacle::Unsuited);
        } else if let Some(left) = self.lines.checked_sub(1) {
            self.lines = left;
            let line = line[..line.len().min(LOGGED_LENGTH)].escape_ascii();
            self.scope.state_mut().events.push(Event::Logged(format!("a script says: {line}")));
        }
    }

    fn seed(&mut self) -> u64 {
        let own = if mutant!(ScriptChanceOfNode) { (&raw const *self).addr() as u64 } else { 0 };
        self.seed = xxh3_64(&self.seed.wrapping_add(ODD).to_le_bytes()) ^ own;
        self.seed
    }
}

/// Beside one for each word.
const WORK_PER_COMMAND: u64 = 2;

const UNKNOWN: &str = "ERR Unknown Redis command called from script";
const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const NOT_READ_ONLY: &str = "ERR Can not execute a script with write flag using *_ro command.";

const STOPPED: &str = "ERR the script was stopped, as it would hold up everybody: with the back \
                       end redis, what it has done so far stays. Do less in one script";
const BUSY: &str = "BUSY scripts before this one have taken too long: it has had no effect. Try \
                    again";
