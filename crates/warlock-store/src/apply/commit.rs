//! Executes `LOCK.COMMIT`: all writes of a section or none, and then the release of its lock.
//!
//! The entry is a transaction, so that rights, forecasts and tools see each write. Its parts are
//! the writes, a `LOCK.RELEASE` that names the lock and the token, and two stops.

use warlock_data::access::Denial;
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::TRANSACTION_WORK_MAX;
use warlock_data::log::transaction::{Part, Serial};
use warlock_keyspace::features::locks::{SHARED, SerialStatus};
use warlock_keyspace::features::redis_size;
use warlock_keyspace::keyspace::refusals::Context;
use warlock_keyspace::keyspace::scope::{Budget, Scope};
use warlock_resp::{ReplyWriter, Request, mutant};

use super::transaction::{DAMAGED, run_atomically, run_command};
use crate::commands::executor::Executor;
use crate::commands::judge::judge_words;
use crate::commands::locks::release;
use crate::commands::once::{self, Call, CallKind};
use crate::commands::room::{self, Route};
use crate::commands::spec::Class;
use crate::commands::step::{KEPT_ROOM, Step};
use crate::commands::table::{authorize_name, lookup};
use crate::commands::{redis_capacity, refuse};

pub(super) const NAME: &str = "lock.commit";

/// The start of the reply of a section that has written nothing.
const ABORTED: &[u8] = b"*3\r\n+ABORTED";

const UNDER_SHARED: &str = "ERR a section cannot write under a shared lock, because other holders \
                            may write too: take the lock exclusively, or send guarded commands";

/// Why a section writes nothing.
#[derive(Debug)]
struct Abort {
    /// The position of the write that has failed, from 1. It is 0 if the writes fail together.
    position: u64,
    error: String,
}

/// Commits a section, unless its serial was used. `parts` ends with the release, and `refusal` is
/// the content of [`Stop::Commit`](warlock_data::log::transaction::Stop::Commit).
pub(super) fn answer(
    scope: &mut Scope<'_>,
    executor: &mut Executor,
    parts: &[Part<'_>],
    (refusal, serial): (&[u8], &[u8]),
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    let serial = Serial::decode(serial).filter(|it| it.allows_gaps()).ok_or(DAMAGED)?;
    let commands = parts.iter().map(|part| part.command().map(|(db, it)| (db.into(), it)));
    let commands: Vec<(usize, Request<'_>)> = commands.collect::<Option<_>>().ok_or(DAMAGED)?;
    let [writes @ .., (_, lock)] = &commands[..] else { return refuse(DAMAGED) };
    authorize(scope, lock.arg(1).filter(|_| lock.len() == 3).ok_or(DAMAGED)?)?;
    let call = Call { serial, commands: &commands, kind: CallKind::Commit };
    let denial = authorize_writes(scope, executor, writes);
    // The results of the writes are only for a user who may still send them.
    if let Err(Abort { error, .. }) = &denial
        && matches!(call.status(scope)?, SerialStatus::Kept(it) if !it.reply.starts_with(ABORTED))
    {
        return refuse(error.clone());
    }
    call.answer(scope, executor, reply, |scope, executor, reply| {
        let hold = match release::check(&mut Step::new(scope, *lock, reply)) {
            Ok(Some(hold)) => hold,
            Ok(None) => return write_status("FENCED", 0, reply),
            Err(error) => return Abort::of(0, &error, NAME).write(reply),
        };
        let position = reply.position();
        let outcome = Abort::decode(refusal).and(denial).and_then(|()| {
            if hold.1.permits == SHARED && !writes.is_empty() {
                return Err(Abort { position: 1, error: UNDER_SHARED.to_owned() });
            }
            admit(scope, executor, &parts[..writes.len()])?;
            write_all(scope, executor, &parts[..writes.len()], reply)
        });
        if executor.scripts.is_deferred() {
            return;
        }
        if let Err(abort) = &outcome {
            reply.take_back_to(position);
            abort.write(reply);
        }
        scope.budget = Budget::of(TRANSACTION_WORK_MAX);
        let committed = (matches!(outcome, Ok(true)) || mutant!(FailureMarked)).then_some(&hold);
        release::after_commit(&mut Step::new(scope, *lock, reply), serial.session(), committed);
    })
}

/// Checks the right to the command, and to release the lock.
fn authorize(scope: &mut Scope<'_>, name: &[u8]) -> Outcome {
    let state = scope.state_mut();
    let verdict = state.access.users.acting(state.user).and_then(|account| {
        if account.is_unrestricted() {
            return Ok(());
        }
        authorize_name(account, NAME).map_err(|_| Denial::Command(NAME))?;
        judge_words(&state.access, (state.user, 0), &[b"lock.release", name])
    });
    verdict.map_err(|denial| state.deny(&denial, Context::TopLevel).into())
}

fn authorize_writes(
    scope: &mut Scope<'_>,
    executor: &Executor,
    writes: &[(usize, Request<'_>)],
) -> Result<(), Abort> {
    let (shared, state) = (scope.shared, scope.state_mut());
    for (position, (db, request)) in (1..).zip(writes) {
        if let Ok(spec) = executor.commands.check(shared, request)
            && let Err(denial) = executor.commands.judge(state, (spec, request), *db)
        {
            return Err(Abort { position, error: state.deny(&denial, Context::Transaction) });
        }
    }
    Ok(())
}

/// Finds the failures that are known before the first write, which a backing Redis cannot undo.
fn admit(scope: &mut Scope<'_>, executor: &Executor, writes: &[Part<'_>]) -> Result<(), Abort> {
    for (position, (db, request)) in (1..).zip(writes.iter().filter_map(Part::command)) {
        scope.select(db.into());
        let spec = executor.commands.check_decided(scope.shared, &request);
        let spec = spec.map_err(|error| Abort { position, error })?;
        once::admit(scope, executor, (spec, request))
            .and_then(|(spec, request)| room::admit(scope, spec, &request, Route::Once))
            .map_err(|error| Abort::of(position, &error, spec.name))?;
    }
    if redis_size::is_enforced(scope.shared) {
        redis_capacity::admit_transaction(scope, executor, writes)
            .map_err(|error| Abort::of(0, &error, NAME))?;
    }
    Ok(())
}

/// Executes the writes, and replies with their results unless they are undone. Returns whether all
/// of them have succeeded.
#[expect(clippy::disallowed_methods, reason = "it decides only what the client is sent")]
fn write_all(
    scope: &mut Scope<'_>,
    executor: &mut Executor,
    writes: &[Part<'_>],
    reply: &mut ReplyWriter<'_>,
) -> Result<bool, Abort> {
    let start = reply.position();
    write_status("COMMITTED", 1, reply);
    let results_start = reply.position();
    let failed = run_atomically(scope, writes, reply, |step| run_writes(step, executor, writes))?;
    if let Some(position) = failed.filter(|_| !reply.is_out_of_bounds()) {
        let results = reply.written_since(results_start).to_vec();
        reply.take_back_to(start);
        reply.begin_part();
        write_status("PARTIAL", 2, reply);
        reply.integer(position.cast_signed());
        reply.encoded(&results);
    }
    Ok(failed.is_none())
}

/// Stops at a write that fails. If the backend cannot undo, it goes on and returns the position of
/// the first such write.
fn run_writes<'s>(
    step: &mut Step<'s, '_, '_>,
    executor: &mut Executor,
    writes: &'s [Part<'s>],
) -> Result<Option<u64>, Abort> {
    let can_undo = step.scope.shared.backend.can_undo();
    // A later write may bring a quota back within its limit.
    let (seed, mut failed, mut excess) = (step.scope.seed, None, None);
    for (position, part) in (1..).zip(writes) {
        let start = step.reply.position();
        run_command(step, executor, part, (seed, position), false)
            .map_err(|error| Abort::of(position, &error, NAME))?;
        match error_of(part.request(), step.reply, start) {
            Some(_) if mutant!(CommitKeepsWrites) => {}
            Some(error) if can_undo => return Err(Abort { position, error }),
            Some(_) => failed = failed.or(Some(position)),
            None => {}
        }
        let error = room::check_excess(step.scope).err();
        excess = error.map(|error| excess.unwrap_or_else(|| Abort::of(position, &error, NAME)));
    }
    excess.map_or(Ok(failed), Err)
}

/// The error that a command has replied at `start`. Beyond the size limit of a kept reply, a read
/// may fail on some nodes only, so its error does not count there.
#[expect(clippy::disallowed_methods, reason = "every replica writes the same errors")]
fn error_of(request: Request<'_>, reply: &ReplyWriter<'_>, start: usize) -> Option<String> {
    let text = reply.written_since(start).strip_prefix(b"-")?.trim_ascii_end();
    let spec = lookup(request.name()).map(|it| it.innermost(&request).map_or(it, |inner| inner.0));
    let is_uncertain =
        reply.longest() > KEPT_ROOM && spec.is_some_and(|it| it.class == Class::Read);
    (!is_uncertain).then(|| String::from_utf8_lossy(text).into_owned())
}

/// Begins a reply whose status is followed by `details` elements.
fn write_status(status: &str, details: usize, reply: &mut ReplyWriter<'_>) {
    reply.array(1 + details);
    reply.simple(status);
}

impl Abort {
    fn of(position: u64, error: &CommandError, command: &str) -> Self {
        Self { position, error: error.text(command) }
    }

    /// Fails with the write that the node of the client has refused, if there is one.
    fn decode(refusal: &[u8]) -> Result<(), Self> {
        let Some((position, error)) = refusal.split_first_chunk() else { return Ok(()) };
        let error = String::from_utf8_lossy(error).into_owned();
        Err(Self { position: u64::from_le_bytes(*position), error })
    }

    fn write(&self, reply: &mut ReplyWriter<'_>) {
        write_status("ABORTED", 2, reply);
        reply.integer(self.position.cast_signed());
        reply.error(&self.error);
    }
}
