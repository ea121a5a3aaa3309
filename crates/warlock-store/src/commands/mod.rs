//! The commands, each a function beside its row of the command table.
//!
//! A command returns an error before it has changed anything; what it has written by then is taken
//! back.

mod args;
pub(crate) mod bits;
mod blocking;
pub(crate) mod databases;
pub(crate) mod dump;
pub(crate) mod etcd;
mod etcd_syntax;
pub(crate) mod executor;
pub(crate) mod expiry;
pub(crate) mod feeds;
pub(crate) mod functions;
pub(crate) mod geo;
pub(crate) mod hash_expiry;
pub(crate) mod hashes;
pub(crate) mod hyperloglog;
pub(crate) mod increx;
pub(crate) mod judge;
pub(crate) mod keys;
pub(crate) mod legacy;
pub(crate) mod listing;
pub(crate) mod lists;
pub(crate) mod lock_pages;
pub(crate) mod locks;
pub(crate) mod memory;
pub(crate) mod numbers;
pub(crate) mod objects;
pub(crate) mod observer;
pub(crate) mod once;
pub(crate) mod proxy;
pub(crate) mod pubsub;
mod random;
pub(crate) mod ranges;
pub(crate) mod scan;
pub(crate) mod script_call;
pub(crate) mod script_catalog;
pub(crate) mod script_counts;
pub(crate) mod script_host;
mod script_server;
pub(crate) mod scripting;
pub(crate) mod sessions;
pub(crate) mod set;
pub(crate) mod set_algebra;
pub(crate) mod sets;
pub(crate) mod sort;
pub(crate) mod sorted;
pub(crate) mod sorted_algebra;
pub(crate) mod sorted_ranges;
pub(crate) mod spec;
pub(crate) mod streams;
pub(crate) mod strings;
pub(crate) mod table;

use std::borrow::Cow;
use std::mem;

use warlock_errors::texts::script;
use warlock_resp::{ReplyWriter, Request, decimal, mutant};

pub use self::args::{Args, parse_database};
use self::executor::Executor;
use self::spec::{Class, CommandSpec, ConnectionCommand, Property};
use crate::base::error::{CommandError, OVERFULL, Outcome, TOO_MUCH};
use crate::base::pattern::Pattern;
use crate::base::placement::Key;
use crate::base::version::Version;
use crate::commands::table::{help_in, lookup};
use crate::features::clients::blocked::{BlockMode, Wait};
use crate::keyspace::counts::Lookups;
use crate::keyspace::prefetch::hashed::HashedKeys;
use crate::keyspace::scope::{Budget, Scope};
use crate::keyspace::shared::Shared;
use crate::log::entry::Caller;
use crate::value::string::Text;

/// What executes a command.
pub(crate) type Function = fn(&mut Step<'_, '_, '_>) -> Outcome;

/// A command being executed: the keys in its reach, its words, and where the reply goes.
#[derive(Debug)]
pub(crate) struct Step<'s, 'a, 'r> {
    pub(crate) scope: &'s mut Scope<'a>,
    /// Absent for a single read outside the log.
    executor: Option<&'s mut Executor>,
    pub(crate) request: Request<'s>,
    pub(crate) reply: &'s mut ReplyWriter<'r>,
    /// Bytes that the reply to a read may have.
    pub(crate) reply_max: usize,
    /// What reads have and may cost. Not all nodes execute them, and what is refused of many in a
    /// transaction may be deleted behind it: together they may do as much as one alone.
    reads: Budget,
    /// The command being executed cannot change the state.
    is_read: bool,
    /// Whether the command may wait.
    pub(crate) block_mode: BlockMode<'s>,
    /// What it waits for, if it has not replied.
    pub(crate) wait: Option<Box<Wait>>,
    /// A key whose hash is known already.
    hashed: Option<Key<'s>>,
}

impl<'s, 'a, 'r> Step<'s, 'a, 'r> {
    pub(crate) fn new(
        scope: &'s mut Scope<'a>,
        executor: Option<&'s mut Executor>,
        request: Request<'s>,
        reply: &'s mut ReplyWriter<'r>,
    ) -> Self {
        let least = if scope.is_kept { once::READ_LIMIT_MIN } else { 0 };
        let reply_max = scope.shared.reply_max().max(least);
        let reads = Budget::of(scope.shared.work_max());
        let (is_read, block_mode) = (false, BlockMode::Never);
        Self {
            scope,
            executor,
            request,
            reply,
            reply_max,
            reads,
            is_read,
            block_mode,
            wait: None,
            hashed: None,
        }
    }

    pub(crate) fn executor(&mut self) -> &mut Executor {
        self.executor.as_mut().expect(IN_LOG)
    }

    pub(crate) fn executor_and_scope(&mut self) -> (&mut Executor, &mut Scope<'a>) {
        (self.executor.as_mut().expect(IN_LOG), self.scope)
    }

    /// Executes its request, which is in the log.
    pub(crate) fn run(&mut self, spec: &CommandSpec) {
        if self.scope.shared.redis.is_some() && spec.is_proxied() {
            return self.proxy(spec);
        }
        let is_read = spec.class == Class::Read;
        self.is_read = is_read;
        if self.skips(spec) {
            return;
        }
        self.scope.notification = spec.notification;
        if self.lacks_memory(spec) {
            return self.reply.error(OVERFULL);
        }
        self.reply.limit(if is_read { self.reply_max } else { usize::MAX });
        if is_read {
            mem::swap(&mut self.scope.budget, &mut self.reads);
        }
        // Each of many reads in a transaction may be long.
        match is_read && self.scope.budget.is_exhausted() && !mutant!(AnyAmountOfWork) {
            true => self.reply.error(&TOO_MUCH.text(spec.name)),
            false => self.execute(spec),
        }
        if is_read {
            if self.is_read_cut() {
                // Others would not find room either, and only after as much work.
                self.reply_max = 0;
                self.scope.budget.charge(self.scope.shared.work_max() / CUT_REPLIES_MAX);
                self.reply.refuse_if_cut(REPLY_TOO_LONG);
            }
            mem::swap(&mut self.scope.budget, &mut self.reads);
        }
    }

    /// Calls the function of its request, and replies its error.
    #[inline(always)]
    pub(crate) fn execute(&mut self, spec: &CommandSpec) {
        let outcome = self.call(spec);
        self.conclude(spec, outcome);
    }

    /// Replies the error of its request, if that has failed.
    #[inline(always)]
    pub(crate) fn conclude(&mut self, spec: &CommandSpec, outcome: Outcome) {
        if let Err(error) = outcome {
            self.scope.compound.note_error(&error);
            self.reply.take_back();
            self.reply.error(&error.text(spec.name));
        }
    }

    /// Calls the function that the command has in the feature version in force.
    #[inline(always)]
    fn call(&mut self, spec: &CommandSpec) -> Outcome {
        self.is_read = spec.class == Class::Read;
        if !self.is_read {
            self.protect_feeds(spec)?;
        } else if let Some(outlook) = self.scope.outlook {
            spec.note_reach(outlook);
            outlook.check()?;
        }
        self.scope.judges_feeds = spec.may_name_keys();
        let function = self.scope.shared.version().function(spec);
        self.scope.tally(|tally| spec.count_before(&self.request, tally));
        self.scope.begin_uses(self.is_read);
        let outcome = function.expect("the log has commands on data")(self);
        self.scope.tally(|tally| spec.count_after(&self.request, &outcome, tally));
        outcome
    }

    /// Whether this replica may leave the command out: it is a read whose reply goes to no client
    /// of this node. A read that may block is executed everywhere, as it may block its client.
    #[expect(clippy::disallowed_methods, reason = "false for every command that writes")]
    fn skips(&self, spec: &CommandSpec) -> bool {
        spec.class == Class::Read
            && self.reply.is_for_nobody()
            && matches!(self.block_mode, BlockMode::Never)
    }

    /// Whether a read may stop, because its reply is too long for this node. A command that writes
    /// never learns this: it has to do the same on every replica.
    #[expect(clippy::disallowed_methods, reason = "false for every command that writes")]
    fn is_read_cut(&self) -> bool {
        self.is_read && self.reply.is_cut()
    }

    /// Replies the subcommands that the command called `name` has in the feature version in force.
    fn help(&mut self, name: &str) -> Outcome {
        let spec = lookup(name.as_bytes()).expect("it is this command");
        help_in(self.scope.shared.version(), spec, self.reply);
        Ok(())
    }

    /// Whether its request needs memory that there is not.
    #[inline(always)]
    pub(crate) fn lacks_memory(&self, spec: &CommandSpec) -> bool {
        let state = self.scope.state();
        // A script that has begun to write is not stopped halfway for the sake of the reserve.
        let is_short =
            self.scope.is_overfull() || (state.is_on_reserve() && !self.scope.is_scripted);
        let need = || spec.need(&self.request, state.settings.lock_bytes.unwrap_or(0), state.clock);
        is_short && spec.needs_room(&self.request) && !state.has_reserve_for(need())
    }

    /// The feature version in force.
    #[inline]
    fn version(&self) -> Version {
        self.scope.shared.version()
    }

    /// The client that sent the command, unless that is part of a transaction.
    fn caller(&self) -> Option<Caller> {
        self.scope.state().caller.filter(|_| matches!(self.block_mode, BlockMode::Allowed))
    }

    /// The word at `index`, which is there; the name is at 0.
    fn arg(&self, index: usize) -> &'s [u8] {
        self.request.arg(index).expect("the number of words was checked")
    }

    fn key(&self, index: usize) -> Key<'s> {
        let bytes = self.arg(index);
        let hashed = self.hashed.filter(|key| std::ptr::eq(key.bytes, bytes));
        debug_assert!(hashed.is_none_or(|key| key.hash == self.scope.hasher.hash(bytes)));
        hashed.unwrap_or_else(|| self.scope.hasher.key(bytes))
    }

    /// The words from `first` on, as keys.
    fn keys(&self, first: usize) -> impl Iterator<Item = Key<'s>> + use<'s> {
        let hasher = self.scope.hasher;
        self.request.args().skip(first).map(move |word| hasher.key(word))
    }

    /// The words from `first` on, to be read one after the other.
    fn args(&self, first: usize) -> Args<'s> {
        Args::new(self.request, first)
    }

    fn integer(&self, index: usize) -> Outcome<i64> {
        parse_integer(self.arg(index))
    }

    /// Replies a count.
    fn count(&mut self, count: usize) -> Outcome {
        self.reply_integer(i64::try_from(count).unwrap_or(i64::MAX))
    }

    fn reply_integer(&mut self, integer: i64) -> Outcome {
        self.reply.integer(integer);
        Ok(())
    }

    fn reply_bulk(&mut self, bytes: &[u8]) -> Outcome {
        self.reply.bulk(bytes);
        Ok(())
    }

    /// Replies an array of bulk strings.
    fn reply_array(&mut self, strings: &[impl AsRef<[u8]>]) -> Outcome {
        self.reply.array(strings.len());
        strings.iter().for_each(|string| self.reply.bulk(string.as_ref()));
        Ok(())
    }

    /// Replies the names that match `pattern`, and counts the work.
    fn reply_matching(&mut self, mut names: Vec<impl AsRef<[u8]>>, pattern: &Pattern) -> Outcome {
        self.scope.work(names.iter().map(|name| 1 + pattern.cost(name.as_ref())).sum())?;
        names.retain(|name| pattern.matches(name.as_ref()));
        self.reply_array(&names)
    }

    /// Writes the elements of an aggregate. A read stops once its reply is too long.
    fn reply_elements(&mut self, elements: impl IntoIterator<Item: AsRef<[u8]>>) -> Outcome {
        for element in elements {
            self.reply.bulk(element.as_ref());
            if self.is_read_cut() {
                break;
            }
        }
        Ok(())
    }

    fn empty_array(&mut self) -> Outcome {
        self.reply.array(0);
        Ok(())
    }

    fn null(&mut self) -> Outcome {
        self.reply.null();
        Ok(())
    }

    fn ok(&mut self) -> Outcome {
        self.reply.simple("OK");
        Ok(())
    }
}

/// Executes a command that changes nothing, beside the applier.
pub(crate) fn look<'s>(
    spec: &CommandSpec,
    scope: &mut Scope<'_>,
    (request, hashed): (&Request<'s>, &mut HashedKeys),
    reply: &'s mut ReplyWriter<'_>,
) -> Result<Lookups, Retry> {
    scope.lookups.switch(true);
    let mut step = Step::new(scope, None, *request, reply);
    step.hashed = request.arg(1).and_then(|key| hashed.find(step.scope.hasher, key));
    step.reply.limit(step.reply_max);
    let retry = match step.call(spec) {
        Err(CommandError::Undecided) => Some(Retry::InLog),
        _ if step.scope.is_overtaken() => Some(Retry::InLog),
        Err(CommandError::Contended(shard)) => Some(Retry::From(shard)),
        Err(CommandError::Long) => Some(Retry::Long),
        _ if !step.scope.is_consistent() => Some(Retry::From(step.scope.locks.first())),
        Err(error) => {
            step.reply.take_back();
            step.reply.error(&error.text(spec.name));
            None
        }
        Ok(()) => None,
    };
    if let Some(retry) = retry {
        step.reply.take_back();
        return Err(retry);
    }
    step.reply.refuse_if_cut(REPLY_TOO_LONG);
    Ok(step.scope.lookups.take())
}

impl CommandSpec {
    /// Whether `request` can be one of the commands of a [compound read](crate::CompoundReader).
    pub(crate) fn suits_compound(&self, request: &Request<'_>, shared: &Shared) -> bool {
        let is_unbounded =
            || self.has(Property::CostsUnknown) || (shared.has_engine && self.lists_keys());
        match (self.class, self.class_of(request)) {
            (Class::Read, Class::Read) => self.bond(request).is_none() && !is_unbounded(),
            (Class::Connection(command), _) => command != ConnectionCommand::Other,
            (Class::Read | Class::Write, _) => false,
        }
    }
}

/// Where a read has to be tried again.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Retry {
    /// On this node, locking this shard first: a reader never waits while it holds a lock.
    From(usize),
    /// On this node, after announcing a long read.
    Long,
    InLog,
}

const IN_LOG: &str = "scripts and proxied commands are executed by the applier";

/// After so many replies that were too long, the reads of a transaction are not even tried.
const CUT_REPLIES_MAX: u64 = 16;

pub(crate) const REPLY_TOO_LONG: &str = "ERR the reply is longer than client.output_bytes_max, or \
                                         than client.memory_max leaves: ask for less";

pub(crate) const SYNTAX: CommandError = CommandError::refused("ERR syntax error");
const NOT_INTEGER: CommandError =
    CommandError::refused("ERR value is not an integer or out of range");
const NOT_FLOAT: CommandError = CommandError::refused("ERR value is not a valid float");
const NOT_FINITE: CommandError =
    CommandError::refused("ERR increment would produce NaN or Infinity");
const OVERFLOW: CommandError = CommandError::refused("ERR increment or decrement would overflow");
const NOT_POSITIVE: CommandError =
    CommandError::refused("ERR value is out of range, must be positive");
/// The state knows that there is no room, but not whose disk or memory is full.
pub(crate) const NO_ROOM: &str = "OOM disk or memory (backend.memory_max) full, as `warlock-admin \
                                  status` shows: the command was not executed";
const NO_SUCH_KEY: CommandError = CommandError::refused("ERR no such key");
const TOO_LONG: CommandError =
    CommandError::refused("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
const TOO_MANY_KEYS: CommandError = CommandError::refused(script::TOO_MANY_KEYS);
const NO_KEYS: CommandError = CommandError::refused("ERR numkeys should be greater than 0");

/// Fails with this error reply, which has no leading `-`.
fn refuse<T>(text: impl Into<Cow<'static, str>>) -> Outcome<T> {
    Err(CommandError::Refused(text.into()))
}

/// A count as a `usize`, saturating.
fn to_usize(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

fn parse_integer(text: &[u8]) -> Outcome<i64> {
    decimal::parse(text).ok_or(NOT_INTEGER)
}

/// A number of things to be returned; not negative.
fn parse_count(text: &[u8]) -> Outcome<u64> {
    decimal::parse(text).and_then(|count| u64::try_from(count).ok()).ok_or(NOT_POSITIVE)
}

fn reply_string(string: Option<&Text<'_>>, reply: &mut ReplyWriter<'_>) {
    match string {
        Some(string) => match string.whole() {
            Some(bytes) => reply.bulk(bytes),
            None => reply.bulk_of(string.len(), string.parts(0..string.len())),
        },
        None => reply.null(),
    }
}

fn reply_bytes(bytes: Option<&[u8]>, reply: &mut ReplyWriter<'_>) {
    match bytes {
        Some(bytes) => reply.bulk(bytes),
        None => reply.null(),
    }
}

fn reply_number(number: Option<u64>, reply: &mut ReplyWriter<'_>) {
    match number {
        Some(number) => reply.integer(number.cast_signed()),
        None => reply.null(),
    }
}

/// Writes one entry of a map, whose value is an integer.
fn reply_entry_number(name: &str, number: u64, reply: &mut ReplyWriter<'_>) {
    reply.bulk(name.as_bytes());
    reply.integer(number.cast_signed());
}

/// The error for a subcommand of `family` with arguments that it does not take.
fn wrong_subcommand(family: &str, word: &str) -> String {
    format!("ERR unknown subcommand or wrong number of arguments for '{word}'. Try {family} HELP.")
}

/// The positions that a client means by a first and a last one; both may count from the end.
fn positions(start: i64, end: i64, length: u64) -> std::ops::Range<u64> {
    let from_start = |index: i64| match u64::try_from(index) {
        Ok(index) => index.min(length),
        Err(_) => length.saturating_sub(index.unsigned_abs()),
    };
    let is_before_all = end < 0 && end.unsigned_abs() > length;
    let end = if is_before_all { 0 } else { (from_start(end) + 1).min(length) };
    let start = from_start(start);
    start..end.max(start)
}
