//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.

use warlock_resp::Request;
use warlock_store::{CommandSpec, Feature, Property, parse_serial};

use super::call::{Call, DONE, Next, Outcome};
use super::row::{Kind, Needs, Row, command};

const NO_SELECT: &str = "EXECABORT Transaction discarded because of: a transaction under \
                         SESSION.CALL must end in the database in which it began";
const TRANSACTION: &str = "noscript loading stale fast allow_busy";
const EXECUTION: &str = "noscript loading stale skip_slowlog";

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("multi", 1, multi, TRANSACTION, "transactions")
        .kind(Kind::Preparatory).never_queued().immediate()
        .docs("1.2.0", "O(1)", "Begin a transaction"),
    command("exec", 1, exec, EXECUTION, "transactions").kind(Kind::OnData)
        .needs(Needs::Transaction)
        .docs("1.2.0", "O(N) for N commands", "Execute the commands of a transaction"),
    command("discard", 1, discard, TRANSACTION, "transactions")
        .kind(Kind::Preparatory).never_queued()
        .docs("2.0.0", "O(N) for N commands", "Give a transaction up"),
    command("watch", -2, watch, TRANSACTION, "transactions")
        .kind(Kind::OnData).never_queued().keys("RO")
        .docs("2.2.0", "O(N) for N keys", "Have a transaction fail if others touch these keys")
        .usage("key [key ...]"),
    command("unwatch", 1, unwatch, TRANSACTION, "transactions").kind(Kind::Preparatory)
        .docs("2.2.0", "O(1)", "Forget what WATCH said"),
];

/// Stands in for the row of `EXEC` where that is the command of `SESSION.ONCE` or `SESSION.CALL`.
pub(super) static EXEC_ONCE: Row = command("exec", 4, exec_once, EXECUTION, "transactions")
    .kind(Kind::OnData)
    .needs(Needs::Transaction);

/// Whether a request is `SESSION.ONCE` or `SESSION.CALL` for `EXEC`.
#[inline]
pub(crate) fn is_exec_once(spec: &CommandSpec, request: Request<'_>) -> bool {
    spec.is_exactly_once()
        && spec.wrapped(&request).is_some_and(|inner| inner.len() == 1)
        && spec
            .innermost(&request)
            .is_some_and(|(inner, _)| inner.has(Property::ExecutesTransaction))
}

fn multi(call: &mut Call<'_>) -> Outcome {
    if call.connection.transaction.is_open() {
        return Err("ERR MULTI calls can not be nested".into());
    }
    call.connection.transaction.begin(call.connection.database);
    call.ok()
}

fn exec(call: &mut Call<'_>) -> Outcome {
    let (transaction, agenda, demand) =
        call.connection.transaction.end(call.connection.database)?;
    if transaction.is_empty() && agenda.is_empty() {
        call.reply.array(0);
        return DONE;
    }
    Ok(Next::Execute { transaction, agenda, demand })
}

fn exec_once(call: &mut Call<'_>) -> Outcome {
    let state = &mut call.connection.transaction;
    let selects = state.database().is_some_and(|it| it != call.connection.database);
    let serial = match parse_serial(call.request) {
        Ok(_) if state.has_agenda() => Err(CommandSpec::NOT_ALL_ONCE.into()),
        // The reply would not tell the connection whether the database has changed.
        Ok(serial) if serial.allows_gaps() && selects => Err(NO_SELECT.into()),
        serial => serial,
    };
    let serial = serial.inspect_err(|_| state.discard())?;
    let checks_refused = call.node.shared.store.has(Feature::RefusedRepeats);
    let (mut transaction, agenda, demand) =
        state.end_once(call.connection.database, checks_refused)?;
    transaction.execute_once(serial);
    Ok(Next::Execute { transaction, agenda, demand })
}

fn discard(call: &mut Call<'_>) -> Outcome {
    if !call.connection.transaction.is_open() {
        return Err("ERR DISCARD without MULTI".into());
    }
    unwatch(call)
}

/// Registers the keys in the log.
fn watch(call: &mut Call<'_>) -> Outcome {
    if call.connection.transaction.is_open() {
        return Err("ERR WATCH inside MULTI is not allowed".into());
    }
    // A later read sees everything below this slot too.
    let (slot, database) = (call.node.shared.store.next_slot(), call.connection.database);
    let (id, transaction) = (call.connection.client.connection(), &mut call.connection.transaction);
    Ok(Next::Watch(transaction.register(id, database, call.args.rest(), slot)))
}

fn unwatch(call: &mut Call<'_>) -> Outcome {
    call.connection.transaction.discard();
    call.ok()
}
