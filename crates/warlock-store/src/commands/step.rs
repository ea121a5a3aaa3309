//! A command while it is executed.

use std::sync::Arc;

use warlock_data::access::Access;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::KEPT_REPLY_LENGTH;
use warlock_data::base::pattern::Pattern;
use warlock_data::base::placement::Key;
use warlock_data::base::version::Version;
use warlock_data::log::entry::{Caller, User};
use warlock_keyspace::features::clients::blocked::{BlockMode, Wait};
use warlock_keyspace::features::scripts::Registered;
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_keyspace::keyspace::prefetch::hashed::HashedKeys;
use warlock_keyspace::keyspace::scope::{Budget, Scope};
use warlock_keyspace::keyspace::shared::Shared;
use warlock_lua::Chunk;
use warlock_resp::{ReplyWriter, Request};

use super::args::Args;
use super::script_call::{Call, Known, Sha};
use super::spec::{Class, CommandSpec, ConnectionCommand, Property, help_in};
use super::{REPLY_TOO_LONG, parse_integer};

/// The room for a kept reply on any node. No string is left out before the reply is too long to be
/// kept, so all replicas agree on whether it is.
pub(crate) const KEPT_ROOM: usize = 2 * KEPT_REPLY_LENGTH;

/// The least limit for the reply to a read that is kept. Unlike the room, a limit also counts the
/// header of the last string. With this margin, no node cuts a read that fits the room.
const READ_LIMIT_MIN: usize = KEPT_ROOM + 32;

/// What executes a command.
pub(crate) type Function = fn(&mut Step<'_, '_, '_>) -> Outcome;

/// The same for a command that runs other commands or scripts.
pub(crate) type HostedFunction = fn(&mut Step<'_, '_, '_>, &mut dyn Host) -> Outcome;

/// What the executor does for a [`HostedFunction`], which knows neither it nor the command table.
pub(crate) trait Host {
    /// Finds the command of a request under the feature version in force.
    fn check(&self, shared: &Shared, request: &Request<'_>)
    -> Result<&'static CommandSpec, String>;

    /// Whether the table has this command in the newest version, without the modules of a backing
    /// Redis.
    fn is_built_in(&self, name: &[u8]) -> bool;

    /// Whether the user may run this command of the table in database 0.
    fn allows(&self, access: &Access, user: User, words: &[&[u8]]) -> bool;

    /// Executes the request of `step`.
    fn run(&mut self, step: &mut Step<'_, '_, '_>, spec: &CommandSpec);

    /// Executes `SESSION.ONCE` or `SESSION.CALL`.
    fn run_once(&mut self, step: &mut Step<'_, '_, '_>) -> Outcome;

    /// The script that was last looked up.
    fn last_script(&mut self) -> &mut Option<Known>;

    /// The code of a source that has so many bytes, if it need not be compiled.
    fn compiled(
        &mut self,
        step: &mut Step<'_, '_, '_>,
        sha: Sha,
        length: usize,
    ) -> Outcome<Option<Arc<Chunk>>>;

    /// Compiles a source, and keeps its code.
    fn compile(&mut self, sha: Sha, name: &str, source: &[u8]) -> Result<Arc<Chunk>, String>;

    /// Frees the code that was kept.
    fn forget_compiled(&mut self);

    /// Runs a script or a function, and replies what it returns.
    fn run_script(&mut self, step: &mut Step<'_, '_, '_>, call: Call<'_>) -> Outcome;

    /// Runs the top level of a library, and returns the functions that it registers.
    fn register(
        &mut self,
        step: &mut Step<'_, '_, '_>,
        chunk: &Arc<Chunk>,
    ) -> Outcome<Vec<Registered>>;
}

/// A command being executed: the keys in its reach, its words, and where the reply goes.
#[derive(Debug)]
pub(crate) struct Step<'s, 'a, 'r> {
    pub(crate) scope: &'s mut Scope<'a>,
    pub(crate) request: Request<'s>,
    pub(crate) reply: &'s mut ReplyWriter<'r>,
    /// Bytes that the reply to a read may have.
    pub(crate) reply_max: usize,
    /// What reads have and may cost. Not all nodes execute them, and what is refused of many in a
    /// transaction may be deleted behind it: together they may do as much as one alone.
    pub(super) reads: Budget,
    /// The command being executed cannot change the state.
    pub(super) is_read: bool,
    /// Whether the command may wait.
    pub(crate) block_mode: BlockMode<'s>,
    /// What it waits for, if it has not replied.
    pub(crate) wait: Option<Box<Wait>>,
    /// A key whose hash is known already.
    pub(super) hashed: Option<Key<'s>>,
}

impl<'s, 'a, 'r> Step<'s, 'a, 'r> {
    pub(crate) fn new(
        scope: &'s mut Scope<'a>,
        request: Request<'s>,
        reply: &'s mut ReplyWriter<'r>,
    ) -> Self {
        let least = if scope.is_kept { READ_LIMIT_MIN } else { 0 };
        let reply_max = scope.shared.reply_max().max(least);
        let reads = Budget::of(scope.shared.work_max());
        let (is_read, block_mode) = (false, BlockMode::Never);
        Self {
            scope,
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
    pub(super) fn call(&mut self, host: Option<&mut dyn Host>, spec: &CommandSpec) -> Outcome {
        self.is_read = spec.class == Class::Read;
        if !self.is_read {
            self.protect_feeds(spec)?;
        } else if let Some(outlook) = self.scope.outlook {
            spec.note_reach(outlook);
            outlook.check()?;
        }
        self.scope.judges_feeds = spec.may_name_keys();
        self.scope.tally(|tally| spec.count_before(&self.request, tally));
        self.scope.begin_uses(self.is_read);
        let outcome = match spec.execution.function {
            Some(function) => function(self),
            None => {
                let function = spec.execution.hosted.expect("the log has commands on data");
                function(self, host.expect("a hosted command is a write, so it has an executor"))
            }
        };
        self.scope.tally(|tally| spec.count_after(&self.request, &outcome, tally));
        outcome
    }

    /// Whether this replica may leave the command out: it is a read whose reply goes to no client
    /// of this node. A read that may block is executed everywhere, as it may block its client.
    #[expect(clippy::disallowed_methods, reason = "false for every command that writes")]
    pub(super) fn skips(&self, spec: &CommandSpec) -> bool {
        spec.class == Class::Read
            && self.reply.is_for_nobody()
            && matches!(self.block_mode, BlockMode::Never)
    }

    /// Whether a read may stop, because its reply is too long for this node. A command that writes
    /// never learns this: it has to do the same on every replica.
    #[expect(clippy::disallowed_methods, reason = "false for every command that writes")]
    pub(super) fn is_read_cut(&self) -> bool {
        self.is_read && self.reply.is_cut()
    }

    /// Replies the subcommands that its command, one of `rows`, has in the version in force.
    pub(super) fn help(&mut self, rows: &[CommandSpec]) -> Outcome {
        let spec = rows.iter().find(|it| it.name.as_bytes().eq_ignore_ascii_case(self.arg(0)));
        help_in(self.version(), spec.expect("a command passes the rows of its file"), self.reply);
        Ok(())
    }

    /// The feature version in force.
    #[inline]
    pub(super) fn version(&self) -> Version {
        self.scope.shared.version()
    }

    /// The client that sent the command, unless that is part of a transaction.
    pub(super) fn caller(&self) -> Option<Caller> {
        self.scope.state().caller.filter(|_| matches!(self.block_mode, BlockMode::Allowed))
    }

    /// The word at `index`, which is there; the name is at 0.
    pub(super) fn arg(&self, index: usize) -> &'s [u8] {
        self.request.arg(index).expect("the number of words was checked")
    }

    pub(super) fn key(&self, index: usize) -> Key<'s> {
        let bytes = self.arg(index);
        let hashed = self.hashed.filter(|key| std::ptr::eq(key.bytes, bytes));
        debug_assert!(hashed.is_none_or(|key| key.hash == self.scope.hasher.hash(bytes)));
        hashed.unwrap_or_else(|| self.scope.hasher.key(bytes))
    }

    /// The words from `first` on, as keys.
    pub(super) fn keys(&self, first: usize) -> impl Iterator<Item = Key<'s>> + use<'s> {
        let hasher = self.scope.hasher;
        self.request.args().skip(first).map(move |word| hasher.key(word))
    }

    /// The words from `first` on, to be read one after the other.
    pub(super) fn args(&self, first: usize) -> Args<'s> {
        Args::new(self.request, first)
    }

    pub(super) fn integer(&self, index: usize) -> Outcome<i64> {
        parse_integer(self.arg(index))
    }

    /// Replies a count.
    pub(super) fn count(&mut self, count: usize) -> Outcome {
        self.reply_integer(i64::try_from(count).unwrap_or(i64::MAX))
    }

    pub(super) fn reply_integer(&mut self, integer: i64) -> Outcome {
        self.reply.integer(integer);
        Ok(())
    }

    pub(super) fn reply_bulk(&mut self, bytes: &[u8]) -> Outcome {
        self.reply.bulk(bytes);
        Ok(())
    }

    /// Replies an array of bulk strings.
    pub(super) fn reply_array(&mut self, strings: &[impl AsRef<[u8]>]) -> Outcome {
        self.reply.array(strings.len());
        strings.iter().for_each(|string| self.reply.bulk(string.as_ref()));
        Ok(())
    }

    /// Replies the names that match `pattern`, and counts the work.
    pub(super) fn reply_matching(
        &mut self,
        mut names: Vec<impl AsRef<[u8]>>,
        pattern: &Pattern,
    ) -> Outcome {
        self.scope.work(names.iter().map(|name| 1 + pattern.cost(name.as_ref())).sum())?;
        names.retain(|name| pattern.matches(name.as_ref()));
        self.reply_array(&names)
    }

    /// Writes the elements of an aggregate. A read stops once its reply is too long.
    pub(super) fn reply_elements(
        &mut self,
        elements: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Outcome {
        for element in elements {
            self.reply.bulk(element.as_ref());
            if self.is_read_cut() {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn empty_array(&mut self) -> Outcome {
        self.reply.array(0);
        Ok(())
    }

    pub(super) fn null(&mut self) -> Outcome {
        self.reply.null();
        Ok(())
    }

    pub(super) fn ok(&mut self) -> Outcome {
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
    let mut step = Step::new(scope, *request, reply);
    step.hashed = request.arg(1).and_then(|key| hashed.find(step.scope.hasher, key));
    step.reply.limit(step.reply_max);
    let retry = match step.call(None, spec) {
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
        let is_unbounded = || {
            self.has(Property::CostsUnknown) || (shared.backend.has_engine() && self.lists_keys())
        };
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
