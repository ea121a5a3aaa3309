//! Commands on whole databases, and on the clock that they share.

use warlock_data::access::Rights;
use warlock_data::base::limits::DATABASES;
use warlock_data::base::version::Feature;
use warlock_keyspace::features::shadows;
use warlock_keyspace::features::watches::note_replacement;
use warlock_keyspace::keyspace::events::{Event, KeyCounts};
use warlock_keyspace::keyspace::scope::Scope;

use super::step::Step;
use super::{CommandError, Outcome, parse_integer};
use crate::commands::spec::{CommandSpec, Extra, Flush, Property, read, rows, write};

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("dbsize", 1, dbsize, "fast", "server")
        .with(Property::CountsKeys)
        .judged_as("read", "")
        .categories("keyspace")
        .tips("request_policy:all_shards response_policy:agg_sum")
        .docs("1.0.0", "O(1)", "Return the number of keys in the selected database"),
    write("flushall", -1, |step| flush(step, 0, DATABASES - 1), "", "server")
        .flushes(Flush::All)
        .requires(Extra::AllDatabases(Rights::WRITE))
        .categories("keyspace dangerous")
        .tips("request_policy:all_shards response_policy:all_succeeded")
        .docs("1.0.0", "O(N) for N keys", "Remove all keys from all databases")
        .usage("[ASYNC | SYNC]"),
    write("flushdb", -1, |step| flush(step, step.scope.db, step.scope.db), "", "server")
        .flushes(Flush::Selected)
        .requires(Extra::AllKeys(Rights::WRITE))
        .categories("keyspace dangerous")
        .tips("request_policy:all_shards response_policy:all_succeeded")
        .docs("1.0.0", "O(N) for N keys", "Remove all keys from the current database")
        .usage("[ASYNC | SYNC]"),
    write("swapdb", 3, swapdb, "fast", "server")
        .with(Property::MovesValue)
        .flushes(Flush::Swap)
        .requires(Extra::Swap)
        .categories("keyspace dangerous")
        .docs("4.0.0", "O(N) for N keys that expire", "Exchange two databases")
        .usage("index1 index2"),
    read("time", 1, time, "loading stale fast", "server")
        .with(Property::IgnoresKeys)
        .tips("nondeterministic_output")
        .docs("2.6.0", "O(1)", "Return the current server time"),
];

/// The keys that are there.
fn dbsize(step: &mut Step<'_, '_, '_>) -> Outcome {
    let keys = step.scope.keys()?;
    step.reply_integer(i64::try_from(keys).unwrap_or(i64::MAX))
}

/// Counts the keys of all databases, for a step. A backing Redis must not be ahead of it.
pub(crate) fn key_counts(scope: &Scope<'_>) -> KeyCounts {
    let (sizes, state) =
        (scope.shared.backend.is_remote().then(|| shadows::sizes(scope)), scope.state());
    std::array::from_fn(|db| {
        let own = &state.stats.databases[state.order.table(db)];
        (sizes.and_then(|sizes| sizes[db]).unwrap_or(own.keys), own.volatile)
    })
}

/// `ASYNC` and `SYNC` are accepted; both are atomic, and the memory is freed in the background.
fn flush(step: &mut Step<'_, '_, '_>, first: usize, last: usize) -> Outcome {
    let mut args = step.args(1);
    let _ = args.takes("ASYNC") || args.takes("SYNC");
    args.end()?;
    (first..=last).for_each(|db| note_replacement(step.scope, db, None));
    let keys = (0..).zip(key_counts(step.scope).map(|(keys, _)| keys));
    let emptied = keys.take(last + 1).skip(first).filter(|(_, keys)| *keys > 0);
    step.scope.state_mut().saving.emptied.extend(emptied);
    step.scope.clear(first, last);
    match first == last {
        true => audit(step.scope, "FLUSHDB", format!("database {first} was emptied")),
        false => audit(step.scope, "FLUSHALL", "all databases were emptied".to_owned()),
    }
    step.ok()
}

fn audit(scope: &mut Scope<'_>, command: &'static str, line: String) {
    if scope.shared.has(Feature::FlushAudit) {
        scope.state_mut().events.push(Event::Audited(command, line));
    }
}

/// The number of a database.
pub(super) fn parse(text: &[u8]) -> Outcome<usize> {
    let number = usize::try_from(parse_integer(text)?).ok();
    let is_one = |number: &usize| *number < DATABASES;
    number.filter(is_one).ok_or(CommandError::refused("ERR DB index is out of range"))
}

fn swapdb(step: &mut Step<'_, '_, '_>) -> Outcome {
    let number = |text, which| parse_integer(text).map_err(|_| CommandError::refused(which));
    number(step.arg(1), "ERR invalid first DB index")?;
    number(step.arg(2), "ERR invalid second DB index")?;
    let (first, second) = (parse(step.arg(1))?, parse(step.arg(2))?);
    if first != second {
        step.protect_feeds_from_swap([first, second])?;
        note_replacement(step.scope, first, Some(second));
        note_replacement(step.scope, second, Some(first));
        step.scope.swap(first, second);
        audit(step.scope, "SWAPDB", format!("databases {first} and {second} were exchanged"));
    }
    step.ok()
}

/// The date of the log, which `EXPIREAT` goes by.
///
/// Nodes guess what the log clock shows between two batches, each a little differently. A client
/// that asked one and then another would see time run back, so a guess is settled by the log.
fn time(step: &mut Step<'_, '_, '_>) -> Outcome {
    let date_us = step.scope.decided_clock().ok_or(CommandError::Undecided)?.date_us();
    step.reply.array(2);
    for part in [date_us / MICROSECONDS, date_us % MICROSECONDS] {
        step.reply.bulk(itoa::Buffer::new().format(part).as_bytes());
    }
    Ok(())
}

/// In a second.
const MICROSECONDS: u64 = 1_000_000;
