//! Executes a transaction as one step: no client sees some of its commands without the others.

use std::mem;

use warlock_data::access::{Act, Change};
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::TRANSACTION_WORK_MAX;
use warlock_data::base::placement::ODD;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::Entries;
use warlock_data::log::transaction::{self, Part, Serial, Stop};
use warlock_keyspace::features::clients::blocked::BlockMode;
use warlock_keyspace::features::room::keep_whole;
use warlock_keyspace::features::{clients, redis_size, watches};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::counts::Lookups;
use warlock_keyspace::keyspace::events::KeyCounts;
use warlock_keyspace::keyspace::refusals::Context;
use warlock_keyspace::keyspace::scope::{Budget, Scope};
use warlock_resp::{Protocol, ReplyWriter, Request, mutant};

use super::commit;
use super::rights::{judge_migration_step, judge_transaction};
use crate::commands::databases::key_counts;
use crate::commands::executor::{Executor, answer_here};
use crate::commands::once::{self, Call, CallKind};
use crate::commands::redis_capacity;
use crate::commands::room::{self, Route};
use crate::commands::spec::{Class, CommandSpec, ConnectionCommand};
use crate::commands::step::Step;
use crate::commands::table::lookup;

/// What is left to do for a [`Stop`] once its transaction has taken effect.
#[derive(Debug)]
pub(super) enum Passed {
    /// Nothing. Keys and subscriptions are counted only if the client is of this node.
    Look(Option<Box<KeyCounts>>, Option<[usize; 3]>),
    Act(Vec<u8>),
    Track,
}

/// Executes the entry of a [`Transaction`](transaction::Transaction). Returns its stops if it has
/// taken effect.
pub(super) fn transact(
    keyspace: &mut Keyspace,
    executor: &mut Executor,
    request: &Request<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Vec<Passed> {
    let exec = (lookup(b"exec").expect("the name is reserved"), *request);
    let begun = executor.observation.begin(exec, (0, Context::TopLevel), false, reply);
    let passed = execute_all(keyspace, executor, request, reply);
    // Not every transaction has watches to skip.
    executor.is_resuming = false;
    if let Some(begun) = begun {
        executor.observation.end(&begun, reply, Lookups::default());
    }
    passed
}

fn execute_all(
    keyspace: &mut Keyspace,
    executor: &mut Executor,
    request: &Request<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Vec<Passed> {
    let (bytes, scope) = (request.arg(1).unwrap_or_default(), &mut keyspace.scope(0));
    let has_stops = scope.shared.has(Feature::Stops);
    let Some(parts) = transaction::parts(bytes, has_stops) else {
        reply.error(DAMAGED);
        return Vec::new();
    };
    scope.seed = executor.seed;
    if let [commands @ .., commit, once] = &parts[..]
        && let (Some(Stop::Commit(refusal)), Some(Stop::Once(serial))) =
            (commit.stop(), once.stop())
    {
        if let Err(error) = commit::answer(scope, executor, commands, (refusal, serial), reply) {
            reply.error(&error.text(commit::NAME));
        }
        return Vec::new();
    }
    let verdict = match request.name() == transaction::MIGRATION {
        true => judge_migration_step(scope, &parts),
        false => judge_transaction(scope, &executor.commands, &parts),
    };
    if let Err(text) = verdict {
        reply.error(&text);
        return Vec::new();
    }
    let Some((Some(Stop::Once(serial)), parts)) = parts.split_last().map(|it| (it.0.stop(), it.1))
    else {
        return perform(scope, executor, (request, &parts), reply);
    };
    if let Err(error) = perform_once(scope, executor, (request, parts), serial, reply) {
        reply.error(&error.text(CommandSpec::ONCE));
    }
    Vec::new()
}

/// Performs a transaction that was judged, unless its serial was used.
fn perform_once(
    scope: &mut Scope<'_>,
    executor: &mut Executor,
    (request, parts): (&Request<'_>, &[Part<'_>]),
    serial: &[u8],
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    let mut is_performed = false;
    let (refusal, parts) = match parts.split_last().map(|(last, rest)| (last.stop(), rest)) {
        Some((Some(Stop::Refuse(error)), rest)) if scope.shared.has(Feature::RefusedRepeats) => {
            (Some(error), rest)
        }
        _ => (None, parts),
    };
    let outcome = admit_once(scope, executor, parts).and_then(|commands| {
        let serial = Serial::decode(serial).ok_or(DAMAGED)?;
        let call = Call { serial, commands: &commands, kind: CallKind::Transaction };
        if let Some(error) = refusal {
            return call.repeat_or_refuse(scope, executor, reply, error);
        }
        call.answer(scope, executor, reply, |scope, executor, reply| {
            is_performed = true;
            perform(scope, executor, (request, parts), reply);
        })
    });
    if !is_performed {
        watches::conclude(scope, request.args().skip(2));
    }
    outcome
}

/// The commands of a transaction with their databases, if all their replies can be kept.
fn admit_once<'p>(
    scope: &Scope<'_>,
    executor: &Executor,
    parts: &'p [Part<'_>],
) -> Outcome<Vec<(usize, Request<'p>)>> {
    let mut commands = Vec::with_capacity(parts.len());
    for part in parts {
        let (db, request) = part.command().ok_or(CommandSpec::NOT_ALL_ONCE)?;
        let spec = executor.commands.check_decided(scope.shared, &request)?;
        once::admit(scope, executor, (spec, request))?;
        commands.push((db.into(), request));
    }
    Ok(commands)
}

/// Checks the watched keys of a transaction that was judged, and executes its parts.
fn perform(
    scope: &mut Scope<'_>,
    executor: &mut Executor,
    (request, parts): (&Request<'_>, &[Part<'_>]),
    reply: &mut ReplyWriter<'_>,
) -> Vec<Passed> {
    let has_stops = scope.shared.has(Feature::Stops);
    // The writes of a first try would count as changes, on this replica only.
    let has_passed = mem::take(&mut executor.is_resuming);
    if !has_passed && watches::conclude(scope, request.args().skip(2)) && !mutant!(ConflictMissed) {
        reply.null_array();
        return Vec::new();
    }
    if redis_size::is_enforced(scope.shared)
        && let Err(error) = redis_capacity::admit_transaction(scope, executor, parts)
    {
        reply.error(&error.text("exec"));
        return Vec::new();
    }
    let subscribes = |part: &Part<'_>| {
        let spec = part.command().and_then(|(_, request)| lookup(request.name()));
        spec.is_some_and(CommandSpec::is_subscription)
    };
    let subscriber = scope.state().caller.filter(|_| has_stops && parts.iter().any(subscribes));
    if let Some(caller) = subscriber {
        // The first subscriber of a process ends the waits of the last one, and that stays.
        if executor.scripts.refuse_trial() {
            return Vec::new();
        }
        clients::enter(scope, caller);
    }
    let position = reply.position();
    let outcome = run_atomically(scope, parts, reply, |step| {
        run(step, executor, parts, subscriber.is_some())
    });
    outcome.unwrap_or_else(|error| {
        reply.take_back_to(position);
        reply.error(&error.text("exec"));
        Vec::new()
    })
}

/// Begins the array of replies, and calls `run` to execute the parts. If that fails, all its
/// changes are undone.
pub(super) fn run_atomically<'s, 'a, 'r, T: Default, E>(
    scope: &'s mut Scope<'a>,
    parts: &'s [Part<'s>],
    reply: &'s mut ReplyWriter<'r>,
    run: impl FnOnce(&mut Step<'s, 'a, 'r>) -> Result<T, E>,
) -> Result<T, E> {
    let notified = scope.state().settings.notified;
    reply.array(parts.iter().filter(|part| part.command().is_some()).count());
    let Some(first) = parts.first() else { return Ok(T::default()) };
    scope.state_mut().begin_changes();
    if !mutant!(HalfTransaction) {
        keep_whole(scope);
    }
    scope.budget = Budget::of(TRANSACTION_WORK_MAX);
    let step = &mut Step::new(scope, first.request(), reply);
    let outcome = run(step);
    step.scope.state_mut().settings.notified = notified;
    step.scope.state_mut().events.has_new_tracker = false;
    match &outcome {
        Ok(_) => step.scope.state_mut().end_changes(),
        Err(_) => step.scope.undo_changes(),
    }
    outcome
}

/// Goes through the parts. After an error, all that they have done has to be taken back.
fn run<'s>(
    step: &mut Step<'s, '_, '_>,
    executor: &mut Executor,
    parts: &'s [Part<'s>],
    may_subscribe: bool,
) -> Outcome<Vec<Passed>> {
    let (seed, mut passed) = (step.scope.seed, Vec::new());
    for (index, part) in (1..).zip(parts) {
        match part.stop() {
            Some(stop) => passed.push(pass(step, stop, may_subscribe)),
            None => run_command(step, executor, part, (seed, index), may_subscribe)?,
        }
    }
    room::check_excess(step.scope).map(|()| passed)
}

/// Executes the command that is the part with this `index` of a step with this `seed`. An error
/// concerns the whole step; that of the command itself is its reply.
#[expect(clippy::disallowed_methods, reason = "they decide only what reads reply")]
pub(super) fn run_command<'s>(
    step: &mut Step<'s, '_, '_>,
    executor: &mut Executor,
    part: &'s Part<'s>,
    (seed, index): (u64, u64),
    may_subscribe: bool,
) -> Outcome {
    let (backend, (db, request)) = (step.scope.shared.backend, part.command().ok_or(DAMAGED)?);
    // The protocol in which a kept reply is requested depends on its command.
    if backend.is_remote() && !step.scope.is_kept && executor.pipeline.is_empty() {
        let rest = (Entries::new(part.rest), !step.reply.is_for_nobody());
        let protocol = step.scope.state().caller.map_or(step.reply.protocol(), |it| it.protocol);
        executor.execute_ahead(step.scope, [rest].into_iter(), Some(protocol), |_, _, _| false);
    }
    step.request = request;
    step.scope.select(usize::from(db));
    // A replica that skips reads must draw the same random numbers as the others.
    step.scope.seed = seed ^ ODD.wrapping_mul(index).rotate_left(u64::BITS / 2);
    step.reply.begin_part();
    if backend.can_undo() && !mutant!(HalfTransaction) {
        admit(step.scope, request)?;
    }
    execute(step, executor, may_subscribe);
    if step.scope.budget.is_exhausted() && backend.can_undo() {
        let lacks_memory = step.scope.script_bytes == u64::MAX;
        return Err(if lacks_memory { TOO_LARGE } else { TOO_MUCH_TOGETHER }.into());
    }
    room::check_commands(step.scope)?;
    // The client gets all replies as one. A reply that goes to nobody has no capacity at all.
    step.reply_max = step.reply_max.saturating_sub(step.reply.length()).max(1);
    Ok(())
}

/// Refuses the whole transaction if one of its commands has no room.
fn admit(scope: &mut Scope<'_>, request: Request<'_>) -> Outcome {
    let Some(spec) = lookup(request.name()) else { return Ok(()) };
    let guarded = spec.innermost(&request).filter(|_| scope.shared.has(Feature::Tenants));
    let (spec, request) = guarded.unwrap_or((spec, request));
    room::admit(scope, spec, &request, Route::Client)
}

pub(super) const DAMAGED: &str = "ERR the transaction was damaged on its way into the log";

const TOO_MUCH_TOGETHER: &str = "ERR the transaction would work on too many elements, and hold up \
                                 everybody: it was not executed";

const TOO_LARGE: &str = "ERR the scripts of the transaction need too much memory together: it was \
                         not executed. Do less in one transaction";

fn execute(step: &mut Step<'_, '_, '_>, executor: &mut Executor, may_subscribe: bool) {
    let (shared, request) = (step.scope.shared, step.request);
    let spec = match executor.commands.check_decided(shared, &request) {
        Ok(spec) => spec,
        Err(text) => return step.reply.error(&text),
    };
    let subscribes = may_subscribe && spec.is_subscription();
    step.block_mode = if subscribes { BlockMode::Allowed } else { BlockMode::Never };
    let begun = step.begin_observed(executor, spec, Context::Transaction);
    match spec.class {
        Class::Read | Class::Write => step.run(executor, spec),
        Class::Connection(ConnectionCommand::Ping) if may_subscribe && lacks_pushes(step.scope) => {
            step.reply.array(2);
            step.reply.bulk(b"pong");
            step.reply.bulk(request.arg(1).unwrap_or_default());
        }
        Class::Connection(command) => answer_here(step, command),
    }
    step.end_observed(executor, begun);
}

/// Whether the caller is subscribed in RESP2, where `PING` replies in the form of a message.
fn lacks_pushes(scope: &Scope<'_>) -> bool {
    let (caller, clients) = (scope.state().caller, &scope.state().clients);
    caller.is_some_and(|it| {
        it.protocol == Protocol::Resp2
            && clients.topics.counts(clients.client(it.connection)) != [0; 3]
    })
}

/// Does what later commands must find of a stop.
fn pass(step: &mut Step<'_, '_, '_>, stop: Stop<'_>, may_subscribe: bool) -> Passed {
    let state = step.scope.state_mut();
    let subscriber = state.author.filter(|_| may_subscribe).map(|it| state.clients.client(it));
    let subscriptions = subscriber.map(|it| state.clients.topics.counts(it));
    match stop {
        Stop::Count if state.author.is_some() => {
            Passed::Look(Some(Box::new(key_counts(step.scope))), subscriptions)
        }
        Stop::Look | Stop::Count | Stop::Once(_) | Stop::Refuse(_) | Stop::Commit(_) => {
            Passed::Look(None, subscriptions)
        }
        Stop::Speak(protocol) => {
            state.caller.iter_mut().for_each(|caller| caller.protocol = protocol);
            step.reply.set_protocol(protocol);
            Passed::Look(None, subscriptions)
        }
        Stop::Act(act) => {
            // The act is applied later, but these commands are already to be notified as it says.
            for change in Act::decode(act).into_iter().flat_map(|act| act.changes) {
                if let Change::Settings(new) = change
                    && let Some(settings) = state.settings.clone().changed(&new, |_| true)
                {
                    state.settings.notified = settings.notified;
                }
            }
            Passed::Act(act.to_vec())
        }
        Stop::Track => {
            state.events.has_new_tracker = state.author.is_some();
            Passed::Track
        }
    }
}
