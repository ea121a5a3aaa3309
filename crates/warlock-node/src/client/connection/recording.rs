//! The records that a command leaves: statistics, the slow log, monitors, tracked keys, `ACL LOG`
//! and the audit trail.

use std::mem;

use warlock_paxos::{Span, mutant};
use warlock_resp::Request;
use warlock_resp::text::quote;
use warlock_store::access::{Act, Denial};
use warlock_store::{Class, CommandSpec, Context, Directive, Flag, Group, Property};

use crate::access::logins::DenialKind;
use crate::api::worker::{Bulletin, Chunk, WorkerRequest};
use crate::client::front::denials::Denied;
use crate::client::state::ConnectionState;
use crate::client::state::login::{Bar, Refusal};
use crate::client::worker::Turn;
use crate::statistics::turn::is_timed_in_log;
use crate::statistics::words::{monitor_line, slow_words};

/// Counts a command that has run here, and enters it into the slow log if it `took` long.
#[inline(always)]
pub(super) fn count_call(
    state: &ConnectionState,
    (spec, name): (&CommandSpec, &'static str),
    request: Request<'_>,
    took: Option<Span>,
    turn: &mut Turn,
) {
    let Some(took) = took else { return turn.stats.ran(name) };
    turn.stats.ran_for(name, took);
    // As in Redis, a transaction has no entry beside those of its commands.
    if turn.front.slow_log.wants(took) && !spec.has(Property::ExecutesTransaction) {
        let now = turn.front.surroundings.wall();
        turn.front.slow_log.enter(Some(&state.client), slow_words(request), took, now);
    }
}

/// Shows a command to the monitors, unless the state machine will when it executes it.
#[cold]
pub(super) fn show_to_monitors(
    state: &ConnectionState,
    spec: &CommandSpec,
    request: Request<'_>,
    is_in_log: bool,
    turn: &mut Turn,
) {
    let spec = spec.specific(&request).unwrap_or(spec);
    let is_shown_later = is_in_log && is_timed_in_log(spec);
    let mut lines = turn.compounds.take_lines();
    if !is_shown_later && !spec.has_flag(Flag::Admin) {
        let peer = state.client.peer().monitored();
        let line = monitor_line(state.database.into(), &peer, request);
        // A script comes before its commands, and `EXEC` after them.
        let place = if spec.runs_others() { 0 } else { lines.len() };
        lines.insert(place, Bulletin::Monitored(line));
    }
    lines.into_iter().for_each(|line| turn.subscribers.broadcast(line));
}

/// Tracks the keys that a command reads, which ran, or is the one with this `number` in the log.
#[inline(always)]
pub(super) fn track_reads(
    state: &mut ConnectionState,
    spec: &'static CommandSpec,
    request: Request<'_>,
    number: Option<u64>,
    turn: &mut Turn,
) {
    let Some(tracking) = &mut state.tracking else { return };
    // All declared keys of a script count. The store reports the others that it reads.
    let (inner, words) = spec.innermost(&request).unwrap_or((spec, request));
    let reads = inner.class_of(&words) == Class::Read || inner.group == Group::Scripting;
    if tracking.tracks_next() && reads {
        let keys = keys_read(inner, words).into_iter();
        tracking.queued.extend(keys.map(|key| turn.shared.store.hash(key)));
    }
    if state.transaction.is_open() {
        return;
    }
    // An invalidation that is pushed before the reply must not end the tracking of its key.
    match number.filter(|_| !mutant!(TrackedTooEarly)) {
        None => turn.tracked.remember(tracking.queued.drain(..), state.id),
        Some(_) if tracking.queued.is_empty() && !tracking.tracks_next() => {}
        Some(number) => tracking.in_log.push_back((number, mem::take(&mut tracking.queued))),
    }
    tracking.is_exception &= spec.has(Property::KeepsCaching);
}

/// The keys of a read or a script. A wrapped one may be malformed, and then has none.
pub(super) fn keys_read<'r>(spec: &CommandSpec, request: Request<'r>) -> Vec<&'r [u8]> {
    if spec.accepts_length(request.len()) { spec.keys_named(&request) } else { Vec::new() }
}

/// Sends an entry to the audit trail. It is lost without a master, so the node's log has it too.
pub(super) fn record(act: &Act, turn: &mut Turn) {
    let (user, text) = (quote(&act.user), quote(&act.text));
    tracing::info!(user, address = act.address, act = text, "administrative act");
    if !turn.shared.is_below_floor() {
        turn.batcher.ask(|_| WorkerRequest::Write(Chunk::of(Directive::Admin(&act.encode()))));
    }
}

/// Counts a denial, and enters it into `ACL LOG`. Its connection may have closed.
pub(super) fn note_denial(
    denial: &Denial,
    (user, context): (&str, Context),
    connection: Option<&ConnectionState>,
    turn: &Turn,
) {
    let Some((kind, object)) = DenialKind::of(denial) else { return };
    turn.shared.logins.count(kind);
    let (object, user) = (&object[..], user.as_bytes());
    let denied = Denied { kind, context, object, user, is_user_known: true };
    turn.front.note_denial(&denied, connection.map(ConnectionState::published), turn.now);
}

/// Records why a request was not admitted, and returns the error reply.
pub(super) fn note_refusal(state: &ConnectionState, refusal: Refusal, turn: &Turn) -> String {
    match refusal {
        Refusal::Loading(text) | Refusal::Other(text) => text,
        Refusal::Barred(bar) => {
            if matches!(bar, Bar::Protected | Bar::NoTls) {
                turn.front.denials.note_barred(&state.client, bar.text(), turn.now);
            }
            bar.text().to_owned()
        }
        Refusal::Denied(denial) => {
            let (name, is_queued) = (state.login.name(), state.transaction.is_open());
            let context = if is_queued { Context::Transaction } else { Context::TopLevel };
            note_denial(&denial, (name, context), Some(state), turn);
            denial.reply(name)
        }
    }
}
