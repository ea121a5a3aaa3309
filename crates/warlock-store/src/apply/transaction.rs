//! Executes a transaction as one step: no client sees some of its commands without the others.

use warlock_resp::{ReplyWriter, Request, mutant};

use super::rights::judge_transaction;
use crate::base::error::OVERFULL;
use crate::base::limits::TRANSACTION_WORK_MAX;
use crate::base::placement::ODD;
use crate::commands::Step;
use crate::commands::executor::{Executor, answer_here};
use crate::commands::table::{Class, lookup};
use crate::features::watches;
use crate::keyspace::scope::{Budget, Scope};
use crate::log::entry::Entries;
use crate::log::transaction;

/// Executes the entry of a [`Transaction`](transaction::Transaction).
#[expect(clippy::disallowed_methods, reason = "they decide only what reads reply")]
pub(super) fn transact(
    scope: &mut Scope<'_>,
    executor: &mut Executor,
    request: &Request<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let bytes = request.arg(1).unwrap_or_default();
    let Some(commands) = transaction::commands(bytes) else {
        return reply.error("ERR the transaction was damaged on its way into the log");
    };
    let requests = commands.iter().map(|(db, spans, bytes)| (*db, spans.request(bytes)));
    if let Err(text) = judge_transaction(scope, &executor.commands, requests) {
        return reply.error(&text);
    }
    let seed = scope.seed;
    // The writes of a first try would count as changes, on this replica only.
    let has_passed = std::mem::take(&mut executor.is_resuming);
    if !has_passed && watches::conclude(scope, request.args().skip(2)) && !mutant!(ConflictMissed) {
        return reply.null_array();
    }
    let position = reply.position();
    reply.array(commands.len());
    let Some((_, first, bytes)) = commands.first() else { return };
    scope.begin_changes();
    scope.budget = Budget::of(TRANSACTION_WORK_MAX);
    let mut step = Step::new(scope, Some(executor), first.request(bytes), reply);
    // What a backing Redis has done cannot be taken back.
    let has_redis = step.scope.shared.redis.is_some();
    let protocol = step.scope.state().caller.map_or(step.reply.protocol(), |it| it.protocol);
    for (index, (db, spans, bytes)) in (1..).zip(&commands) {
        if has_redis && step.executor().pipeline.is_empty() {
            let rest = (Entries::new(bytes), !step.reply.is_for_nobody());
            let (executor, scope) = step.executor_and_scope();
            executor.send_ahead(scope, [rest].into_iter(), Some(protocol));
        }
        step.request = spans.request(bytes);
        step.scope.select(usize::from(*db));
        // A replica that skips reads must draw the same random numbers as the others.
        step.scope.seed = seed ^ ODD.wrapping_mul(index).rotate_left(u64::BITS / 2);
        step.reply.begin_part();
        let lacks_memory = lookup(step.request.name()).is_some_and(|it| step.lacks_memory(it));
        if lacks_memory && !has_redis && !mutant!(HalfTransaction) {
            step.scope.undo_changes();
            step.reply.take_back_to(position);
            return step.reply.error(OVERFULL);
        }
        execute(&mut step);
        if step.scope.is_exhausted() && !has_redis {
            step.scope.undo_changes();
            step.reply.take_back_to(position);
            let lacks_memory = step.scope.script_bytes == u64::MAX;
            return step.reply.error(if lacks_memory { TOO_LARGE } else { TOO_MUCH_TOGETHER });
        }
        // All replies are one to the client. What is for nobody has no room at all.
        step.reply_max = step.reply_max.saturating_sub(step.reply.length()).max(1);
    }
    step.scope.end_changes();
}

const TOO_MUCH_TOGETHER: &str = "ERR the transaction would work on too many elements, and hold up \
                                 everybody: it was not executed";

const TOO_LARGE: &str = "ERR the scripts of the transaction need too much memory together: it was \
                         not executed. Do less in one transaction";

fn execute(step: &mut Step<'_, '_, '_>) {
    let (shared, request) = (step.scope.shared, step.request);
    let spec = match step.executor().commands.check_decided(shared, &request) {
        Ok(spec) => spec,
        Err(text) => return step.reply.error(&text),
    };
    match spec.class {
        Class::Read | Class::Write => step.run(spec),
        Class::Connection(command) => answer_here(step, command),
    }
}
