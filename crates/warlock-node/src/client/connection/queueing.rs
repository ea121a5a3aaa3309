//! Takes the requests between `MULTI` and `EXEC`.

use warlock_resp::{Protocol, Request};
use warlock_store::access::{Account, Act};
use warlock_store::{Class, CommandSpec, ConnectionCommand, Group, Property, Stop};

use super::recording::keys_read;
use crate::client::commands::{Command, Kind, Next};
use crate::client::state::ConnectionState;
use crate::client::state::agenda::Share;
use crate::client::state::transaction::Occasion;
use crate::client::worker::Turn;
use crate::scheduler::Demand;

/// Whether queueing a command looks at neither the data nor the node.
pub(super) fn is_immediate(command: Command, request: Request<'_>) -> bool {
    !is_for_node(command, request) && !command.is_never_queued()
}

/// Adds a request to the open transaction. An error is the reply, and dooms the transaction.
pub(super) fn queue(
    state: &mut ConnectionState,
    command: Command,
    request: Request<'_>,
    turn: &mut Turn,
) -> Result<(), String> {
    state.note_command(command.spec, request);
    let queued = match is_for_node(command, request) {
        true => queue_here(state, command, request, turn),
        false => queue_for_log(state, command, request, turn),
    };
    queued.map_err(|text| state.transaction.note_refusal(false, text.to_owned()))
}

fn is_for_node(command: Command, request: Request<'_>) -> bool {
    command.spec.class_of(&request) == Class::Connection(ConnectionCommand::Other)
}

fn queue_for_log(
    state: &mut ConnectionState,
    Command { spec, .. }: Command,
    request: Request<'_>,
    turn: &mut Turn,
) -> Result<(), &'static str> {
    let store = &turn.shared.store;
    if spec.group == Group::Etcd || spec.has(Property::OpensStream) {
        return Err("ERR Command not allowed inside a transaction");
    }
    if spec.is_exactly_once() {
        return Err(CommandSpec::ONCE_QUEUED);
    }
    let has_one_level = state.level_for(spec) == state.reads;
    let transaction = &mut state.transaction;
    transaction.note_demand(Demand::of(spec, request));
    transaction.note_suitability(|| has_one_level && turn.compounds.admits(spec, request));
    let (inner, words) = spec.innermost(&request).unwrap_or((spec, request));
    if inner.class == Class::Read || inner.group == Group::Scripting {
        transaction.note_read(|| keys_read(inner, words).iter().map(|it| store.hash(it)).collect());
    }
    transaction.queue(spec, request, turn.front.limits.request.request_length)
}

fn queue_here(
    state: &mut ConnectionState,
    command: Command,
    request: Request<'_>,
    turn: &mut Turn,
) -> Result<(), &'static str> {
    command.refusal_in_transaction().map_or(Ok(()), Err)?;
    if command.is(Kind::EndingWaits) {
        state.transaction.admit_end_of_waits()?;
    }
    let is_for_log = !state.transaction.is_sealed();
    let act = (is_for_log && command.acts()).then(|| act_of(state, command, request, turn));
    let login = &state.login;
    let act = act.flatten().map(|act| {
        (login.is_anonymous() && act.ends_anonymity(&login.access().users), act.encode())
    });
    let is_on = request.arg(2).is_some_and(|word| word.eq_ignore_ascii_case(b"ON"));
    let (share, stop) = match (&act, protocol_of(command, request)) {
        (&Some((ends_anonymity, ref act)), _) => (Share::Act { ends_anonymity }, Stop::Act(act)),
        _ if command.is(Kind::Tracking) && is_for_log && is_on => (Share::Tracking, Stop::Track),
        _ if command.is(Kind::Counting) => (Share::Glimpse, Stop::Count),
        // With an option it might fail.
        (_, Some(protocol)) if request.len() == 2 => (Share::Glimpse, Stop::Speak(protocol)),
        _ => (Share::Glimpse, Stop::Look),
    };
    let transaction = &mut state.transaction;
    transaction.queue_here(request, (share, stop), turn.front.limits.request.request_length)?;
    if command.is(Kind::Caching) || command.is(Kind::Tracking) {
        transaction.note_tracking();
    }
    let spoken = transaction.protocol().unwrap_or(state.protocol);
    if protocol_of(command, request).is_some_and(|wanted| wanted != spoken)
        || user_of(command, request).is_some_and(|user| user != login.name().as_bytes())
    {
        transaction.seal();
    }
    Ok(())
}

/// The act that a command would send to the log. If it has none, it is run like any other.
fn act_of(
    state: &mut ConnectionState,
    command: Command,
    request: Request<'_>,
    turn: &mut Turn,
) -> Option<Box<Act>> {
    state.transaction.occasion = Occasion::Queued;
    let next = command.call(request, state, &mut Vec::new(), turn);
    state.transaction.occasion = Occasion::Alone;
    if let Next::Act(act) = next { Some(act) } else { None }
}

/// The protocol that a request asks for.
fn protocol_of(command: Command, request: Request<'_>) -> Option<Protocol> {
    match request.arg(1).filter(|_| command.is(Kind::Greeting))? {
        b"2" => Some(Protocol::Resp2),
        b"3" => Some(Protocol::Resp3),
        _ => None,
    }
}

/// The user as whom a request asks to log in. Of several in one `HELLO`, an empty name.
fn user_of(command: Command, request: Request<'_>) -> Option<&[u8]> {
    match request.len() {
        2 if command.is(Kind::Login) => Some(Account::DEFAULT_NAME.as_bytes()),
        _ if command.is(Kind::Login) => request.arg(1),
        _ if command.is(Kind::Greeting) => {
            let mut places =
                (2..request.len()).filter(|it| request[*it].eq_ignore_ascii_case(b"AUTH"));
            let user = request.arg(places.next()? + 1)?;
            Some(if places.next().is_none() { user } else { b"" })
        }
        _ => None,
    }
}
