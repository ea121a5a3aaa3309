//! `SESSION.ONCE` and `SESSION.CALL`: execute a command or a transaction once, however often it is
//! sent. The serials of the first are consecutive, and those of the second may have [`gaps`].
//!
//! The reply becomes part of the state. Every replica therefore writes it, in RESP3 and with the
//! same room, also if no client of its node waits. [`protocols`] turns it into what an asker gets.

mod gaps;
mod protocols;

use warlock_data::base::limits::KEPT_REPLY_LENGTH;
use warlock_data::log::entry::User;
use warlock_data::log::transaction::Serial;
use warlock_errors::texts::SERIAL_EXPECTED;
use warlock_errors::{REPLY_DROPPED, SESSION_ENDED};
use warlock_keyspace::features::locks::{Kept, Locks, MIXED_CALLS};
use warlock_keyspace::keyspace::events::LOST_REPLY;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_resp::{ReplyWriter, Request, mutant};
use xxhash_rust::xxh3::Xxh3;

pub use self::gaps::parse_serial_with_gaps;
use super::locks::parse_number;
use crate::commands::executor::Executor;
use crate::commands::room::{self, Route};
use crate::commands::spec::{Class, CommandSpec, Group, KeyList, Listed, Property, Wrapper};
use crate::commands::step::{KEPT_ROOM, Step};
use crate::commands::table::lookup;
use crate::commands::{CommandError, Outcome, parse_count, proxy, refuse};

/// Reads the session and the serial of a request for `SESSION.ONCE` or `SESSION.CALL`.
///
/// # Errors
/// One of them is no number.
pub fn parse_serial(request: Request<'_>) -> Result<Serial, CommandError> {
    if request.name().eq_ignore_ascii_case(CommandSpec::CALL.as_bytes()) {
        return parse_serial_with_gaps(request, request.arg(4).unwrap_or_default());
    }
    let session = parse_number(request.arg(1).unwrap_or_default())?;
    let number = parse_count(request.arg(2).unwrap_or_default());
    Ok(Serial::new(session, number.map_err(|_| "ERR a serial is a number, counted from 1")?))
}

impl CommandSpec {
    /// The name of `SESSION.ONCE`.
    pub const ONCE: &str = "session.once";

    /// The name of `SESSION.CALL`.
    pub const CALL: &str = "session.call";

    /// The error for a command that `SESSION.ONCE` does not take.
    pub const NOT_ONCE: &str = "ERR SESSION.ONCE takes a command on data, a script or EXEC, and no \
                                subscription or other SESSION.ONCE: send this command by itself";

    /// The error for `SESSION.ONCE` with another command than `EXEC` in a transaction.
    pub const ONCE_QUEUED: &str = "ERR SESSION.ONCE cannot be queued: queue the plain commands, \
                                   and send SESSION.ONCE session serial EXEC in place of EXEC";

    /// The error for `SESSION.ONCE` with a transaction that is not all about data.
    pub const NOT_ALL_ONCE: &str = "EXECABORT Transaction discarded because of: SESSION.ONCE \
                                    covers no subscription, and no command about the connection or \
                                    the server";
}

impl Step<'_, '_, '_> {
    /// Executes `SESSION.ONCE` or `SESSION.CALL`.
    pub(crate) fn run_once(&mut self, executor: &mut Executor) -> Outcome {
        if self.scope.state().undo.is_some() {
            return refuse(CommandSpec::ONCE_QUEUED);
        }
        let serial = parse_serial(self.request)?;
        let wrapper = if serial.allows_gaps() { Wrapper::Call } else { Wrapper::Once };
        let request = wrapper.inner(self.request);
        let commands = [(self.scope.db, request)];
        let spec = executor.commands.check(self.scope.shared, &request)?;
        let (last, words) = admit(self.scope, executor, (spec, request))?;
        if matches!(last.class_of(&words), Class::Connection(_)) {
            return refuse(CommandSpec::NOT_ONCE);
        }
        let kind = if last.class == Class::Read { CallKind::Read } else { CallKind::Write };
        let call = Call { serial, commands: &commands, kind };
        call.answer(self.scope, executor, self.reply, |scope, executor, reply| {
            if let Err(error) = room::admit(scope, last, &words, Route::Once) {
                return reply.error(&error.text(last.name));
            }
            Step::new(scope, request, reply).run(executor, spec);
        })
    }
}

/// Refuses a valid command whose reply cannot be kept. Returns it, or the one that it guards.
pub(crate) fn admit<'r>(
    scope: &Scope<'_>,
    executor: &Executor,
    (mut spec, mut request): (&'static CommandSpec, Request<'r>),
) -> Outcome<(&'static CommandSpec, Request<'r>)> {
    if let Some(inner) = spec.wrapped(&request).filter(|_| spec.wrapper == Some(Wrapper::Guard)) {
        (spec, request) = (executor.commands.check(scope.shared, &inner)?, inner);
    }
    if spec.wrapper.is_some()
        || spec.is_subscription()
        || spec.has(Property::OpensStream)
        || spec.group == Group::Etcd
    {
        return refuse(CommandSpec::NOT_ONCE);
    }
    // A replica without an index of its keys may refuse what the others list.
    if matches!(spec.routing.listed, Some(Listed::Keys(KeyList::Prefix | KeyList::Range))) {
        return refuse("ERR SESSION.ONCE cannot keep a listing of keys: send this read by itself");
    }
    if spec.is_delegated(scope.shared) {
        proxy::admit_kept(spec, &request, scope)?;
    }
    Ok((spec, request))
}

/// A request to execute some commands under a serial.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'c> {
    pub(crate) serial: Serial,
    /// Each with its database.
    pub(crate) commands: &'c [(usize, Request<'c>)],
    pub(crate) kind: CallKind,
}

/// What a call consists of. A single command may be guarded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CallKind {
    Read,
    Write,
    Transaction,
    /// The writes of a section, and its release.
    Commit,
}

/// The reply of a call that has just been executed, in RESP3.
struct Executed {
    bytes: Vec<u8>,
    /// Whether the reply is short enough to be kept.
    is_short: bool,
    /// Whether replicas may have written different replies.
    is_beyond_room: bool,
    /// Whether this node had no memory for the reply.
    is_lost: bool,
}

impl Call<'_> {
    /// Has `execute` write the reply if the serial is the next one, and else repeats the kept one.
    pub(crate) fn answer<'a>(
        self,
        scope: &mut Scope<'a>,
        executor: &mut Executor,
        reply: &mut ReplyWriter<'_>,
        execute: impl FnOnce(&mut Scope<'a>, &mut Executor, &mut ReplyWriter<'_>),
    ) -> Outcome {
        if self.serial.allows_gaps() {
            return self.answer_with_gaps(scope, executor, reply, execute);
        }
        let fingerprint = self.fingerprint(scope);
        if let Some(kept) = Locks::with(scope, |locks| self.look_up(locks, fingerprint))? {
            protocols::write(&kept, self, reply);
            executor.meter.add(kept.len() as u64);
            return Ok(());
        }
        let executed = Executed::run(scope, executor, reply, execute);
        // A transaction that fails as a whole is taken back.
        let may_be_refused = self.kind == CallKind::Transaction || !executor.scripts.has_written;
        let is_refused = may_be_refused && is_refusal(&executed.bytes);
        // Only the client's node continues a read beyond the room. What it finds there, such as a
        // forbidden feed, must not decide whether the serial is used.
        let is_refused_here = is_refused && self.kind == CallKind::Read && executed.is_beyond_room;
        let is_used = !executor.scripts.is_deferred() && (!is_refused || is_refused_here);
        match executed.is_lost {
            true => reply.error(LOST_REPLY),
            false if is_refused_here => reply.error(REPLY_DROPPED),
            false => protocols::write(&executed.bytes, self, reply),
        }
        if is_used { self.keep(scope, fingerprint, executed) } else { Ok(()) }
    }

    /// Marks the serial as used, and keeps the reply if it is short enough.
    fn keep(self, scope: &mut Scope<'_>, fingerprint: u128, executed: Executed) -> Outcome {
        let reply = if executed.is_short { executed.bytes } else { Vec::new() };
        // The call may have closed its own session.
        Locks::with(scope, |locks| match locks.sessions().get(self.serial.session())? {
            Some(session) => {
                locks.calls().keep(self.serial, session.user, &Kept { fingerprint, reply })
            }
            None => Ok(()),
        })
    }

    /// Repeats the kept reply of a transaction that its node has refused with `error`. That error
    /// holds only if the serial is unused.
    pub(crate) fn repeat_or_refuse(
        self,
        scope: &mut Scope<'_>,
        executor: &mut Executor,
        reply: &mut ReplyWriter<'_>,
        error: &[u8],
    ) -> Outcome {
        if self.serial.allows_gaps() {
            return self.answer_with_gaps(scope, executor, reply, |_, _, reply| {
                reply.error(&String::from_utf8_lossy(error));
            });
        }
        let (id, fingerprint) = (self.serial.session(), self.fingerprint(scope));
        let kept = Locks::with(scope, |locks| -> Outcome<_> {
            locks.rights().own_session(id)?.ok_or(SESSION_ENDED)?;
            let is_used = (1..=locks.calls().last_serial(id)?).contains(&self.serial.number());
            match is_used {
                // Without its commands, a repeat cannot be told from another call.
                true if self.commands.is_empty() => refuse(REPLY_DROPPED),
                true => self.look_up(locks, fingerprint),
                false => Ok(None),
            }
        })?;
        let Some(kept) = kept else { return refuse(String::from_utf8_lossy(error).into_owned()) };
        protocols::write(&kept, self, reply);
        executor.meter.add(kept.len() as u64);
        Ok(())
    }

    /// The reply to repeat, or `None` if the serial is the next one.
    fn look_up(self, locks: &mut Locks<'_, '_>, fingerprint: u128) -> Outcome<Option<Vec<u8>>> {
        let (id, serial) = (self.serial.session(), self.serial.number());
        locks.rights().own_session(id)?.ok_or(SESSION_ENDED)?;
        if locks.calls().allows_gaps(id)? {
            return Err(MIXED_CALLS);
        }
        let last = locks.calls().last_serial(id)?;
        if serial == last + 1 || (serial == last && mutant!(OnceRunsAgain)) {
            return Ok(None);
        }
        if !(1..=last).contains(&serial) {
            let next = last + 1;
            return refuse(format!(
                "{SERIAL_EXPECTED}{next} and got {serial}: nothing was executed"
            ));
        }
        let before_last = if mutant!(OnceRepeatsLastReply) { 0 } else { last - serial };
        let kept = locks.calls().kept(id, before_last)?.ok_or(REPLY_DROPPED)?;
        if kept.fingerprint != fingerprint && !mutant!(OnceRepeatsLastReply) {
            return refuse(format!(
                "MISMATCH serial {serial} was used with other arguments, or by another user or in \
                 another database: nothing was executed. The next serial is {}",
                last + 1
            ));
        }
        if kept.reply.is_empty() { refuse(REPLY_DROPPED) } else { Ok(Some(kept.reply)) }
    }

    /// A hash of the commands, their databases and the user, who may be one of several that share a
    /// session of user 0. The case of the names of commands does not count.
    fn fingerprint(self, scope: &Scope<'_>) -> u128 {
        let user = Some(scope.state().user).filter(|it| *it != User::ANONYMOUS);
        let mut hasher = Xxh3::new();
        hasher.update(&(user.unwrap_or(User::DEFAULT).0 as u64).to_le_bytes());
        hasher.update(&[match self.kind {
            CallKind::Read | CallKind::Write => 0,
            CallKind::Transaction => 1,
            CallKind::Commit => 2,
        }]);
        for (db, request) in self.commands {
            hasher.update([*db as u64, request.len() as u64].map(u64::to_le_bytes).as_flattened());
            let (first, has_subcommands) = last_command(*request);
            let names = [0, first, first + usize::from(has_subcommands)];
            for (place, word) in request.args().enumerate() {
                hasher.update(&(word.len() as u64).to_le_bytes());
                match names.contains(&place) {
                    true => hasher.update(&word.to_ascii_lowercase()),
                    false => hasher.update(word),
                }
            }
        }
        hasher.digest128()
    }
}

impl Executed {
    /// Calls `execute` to write a reply that is the same on all replicas, as far as it can be kept.
    fn run<'a>(
        scope: &mut Scope<'a>,
        executor: &mut Executor,
        reply: &ReplyWriter<'_>,
        execute: impl FnOnce(&mut Scope<'a>, &mut Executor, &mut ReplyWriter<'_>),
    ) -> Self {
        let mut bytes = Vec::new();
        let mut aside = reply.aside(&mut bytes, KEPT_ROOM);
        (scope.is_kept, executor.scripts.has_written) = (true, false);
        execute(scope, executor, &mut aside);
        scope.is_kept = false;
        let is_beyond_room = aside.longest() > KEPT_ROOM;
        let is_short = aside.longest() <= KEPT_REPLY_LENGTH;
        #[expect(clippy::disallowed_methods, reason = "it decides only what the client is sent")]
        let is_lost = aside.is_out_of_bounds();
        if is_short && scope.shared.backend.is_remote() {
            bytes = protocols::with_own_digits(&bytes);
        }
        Self { bytes, is_short, is_beyond_room, is_lost }
    }
}

/// The place of the name of the command that does the work of a request, and whether that is a
/// family.
fn last_command(request: Request<'_>) -> (usize, bool) {
    let inner = lookup(request.name()).and_then(|spec| spec.wrapped(&request));
    let last = inner.unwrap_or(request);
    let is_family = lookup(last.name()).is_some_and(|spec| !spec.subcommands.is_empty());
    (request.len() - last.len(), is_family)
}

/// Whether the reply of a command that has changed nothing tells its client to remove the cause and
/// to send it again. The serial then stays free for that.
fn is_refusal(reply: &[u8]) -> bool {
    const REFUSALS: [&str; 6] =
        ["-BUSY ", "-NOPERM ", "-NOSCRIPT ", "-OOM ", "-TRYAGAIN ", "-ERR wrong number of arg"];
    REFUSALS.iter().any(|start| reply.starts_with(start.as_bytes()))
}
