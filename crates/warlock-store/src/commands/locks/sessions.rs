//! Commands on sessions.

use warlock_data::base::limits::OWNER_MAX;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_keyspace::features::locks::{FOREIGN_SESSION, Locks, NO_SESSION, Session};
use warlock_keyspace::keyspace::events::streams::Stream;
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::{Protocol, ReplyWriter};

use super::release::check_reason;
use super::{
    LOGARITHMIC, SINCE, count_after, describe, lasting, parse_number, parse_ttl, sweeping,
};
use crate::commands::spec::{
    CommandSpec, Listed, LockList, LockTarget, Property, Renewal, Wrapper, hosted, read, rows,
    write,
};
use crate::commands::step::Step;
use crate::commands::{Outcome, SYNTAX, refuse, reply_entry_number};

const BELONGINGS: &str = "O(N) for N locks and keys of the session";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("session.open", -2, open, "denyoom fast", "lock")
        .targets(LockTarget::NewSession)
        .docs(SINCE, LOGARITHMIC, "Begin a session with a time to live, and get its id")
        .usage("milliseconds [NAME name]"),
    write("session.renew", -2, renew, "fast", "lock")
        .targets(LockTarget::Session)
        .renews(|_| Renewal::Only)
        .unhurried()
        .docs(SINCE, LOGARITHMIC, "Have a session last for its whole time to live from now")
        .usage("session-id [LOWEST serial] [WITHTIME]"),
    // The log orders it among the changes. No pause may hold it, because renewals follow it.
    write("session.watch", -2, watch, "noscript no_multi", "lock")
        .with(Property::OpensStream)
        .targets(LockTarget::Session)
        .renews(|_| Renewal::Only)
        .docs("0.7.0", BELONGINGS, "Get the lock requests of a session, and then each change")
        .usage("session-id [NOLOOP]"),
    write("session.close", -2, close, "", "lock")
        .targets(LockTarget::EndingSession)
        .sweeps()
        .docs(SINCE, BELONGINGS, "End a session: free its locks and delete its keys")
        .usage("session-id [REASON text]"),
    read("session.info", 2, info, "", "lock")
        .lists(Listed::Locks(LockList::Claims))
        .docs(SINCE, BELONGINGS, "Describe a session, and the locks that it holds or waits for")
        .usage("session-id"),
    read("session.list", 1, list, "", "lock").lists(Listed::Locks(LockList::Sessions)).docs(
        SINCE,
        "O(N) for N locks and sessions",
        "List the ids of all sessions",
    ),
];

fn open(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (ttl_ms, mut args) = (parse_ttl(step.arg(1))?, step.args(2));
    let name = if args.takes("NAME") { args.next()? } else { b"" };
    args.end()?;
    if name.len() > OWNER_MAX {
        return refuse(format!("ERR the name of a session has at most {OWNER_MAX} bytes"));
    }
    let user = step.scope.state().user;
    let id = Locks::with(step.scope, |locks| locks.sessions().open(name, ttl_ms, user))?;
    step.reply_integer(id.cast_signed())
}

fn renew(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (id, mut args) = (parse_number(step.arg(1))?, step.args(2));
    let (mut lowest, mut has_time) = (None, false);
    while !args.is_empty() {
        match () {
            () if args.takes("LOWEST") => lowest = Some(args.next_positive()?),
            () if args.takes("WITHTIME") => has_time = true,
            () => return Err(SYNTAX),
        }
    }
    Locks::with(step.scope, |locks| {
        locks.sessions().renew_own(id)?.ok_or(NO_SESSION)?;
        lowest.map_or(Ok(()), |lowest| locks.calls().raise_lowest(id, lowest))
    })?;
    if has_time { step.reply_integer(step.scope.moment.log_ms().cast_signed()) } else { step.ok() }
}

/// Replies with the requests of a session. The node of the client also begins the stream.
fn watch(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (id, mut args) = (parse_number(step.arg(1))?, step.args(2));
    let skips_replied = args.takes("NOLOOP");
    args.end()?;
    let state = step.scope.state();
    if state.undo.is_some() {
        return refuse("ERR SESSION.WATCH is not allowed in a transaction");
    }
    if state.caller.is_none_or(|it| it.protocol != Protocol::Resp3) {
        return refuse("ERR SESSION.WATCH needs RESP3: send HELLO 3 first");
    }
    let (claims, last_token) = Locks::with(step.scope, |locks| -> Outcome<_> {
        locks.rights().own_session(id)?.ok_or(NO_SESSION)?;
        let numbers = locks.sessions().claims_of(id, usize::MAX)?;
        Ok((lasting(locks, numbers)?, locks.last_number()))
    })?;
    step.reply.map(3);
    reply_entry_number("time", step.scope.moment.log_ms(), step.reply);
    reply_entry_number("last-token", last_token, step.reply);
    step.reply.bulk(b"requests");
    step.reply.array(claims.len());
    for (number, claim) in &claims {
        step.reply.array(3);
        step.reply.bulk(&claim.owner);
        let grant = if claim.missing.is_none() { [*number, claim.since_ms] } else { [0; 2] };
        grant.into_iter().for_each(|number| step.reply.integer(number.cast_signed()));
    }
    let state = step.scope.state_mut();
    if let Some(connection) = state.author {
        state.events.open_stream(id, Stream { connection, user: state.user, skips_replied });
    }
    Ok(())
}

/// What is left of a large session goes with the next batches.
fn close(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (id, mut args) = (parse_number(step.arg(1))?, step.args(2));
    let reason = if args.takes("REASON") { args.next()? } else { b"" };
    args.end().and_then(|()| check_reason(reason))?;
    let (was_open, is_done) = sweeping(step, |locks| -> Outcome<(bool, bool)> {
        let was_open = locks.rights().own_session_to_end(id)?.is_some();
        let is_done = !was_open || locks.sweeps().close(id, reason)?;
        Ok((was_open, is_done || !locks.has(Feature::LockSweeps)))
    })?;
    count_after(step, (!is_done).then_some(id), was_open.into())
}

fn info(step: &mut Step<'_, '_, '_>) -> Outcome {
    let id = parse_number(step.arg(1))?;
    let session = Locks::with(step.scope, |locks| locks.sessions().get(id))?.ok_or(NO_SESSION)?;
    // Whoever has the id of a session of user 0 may be taking it over.
    if session.user != User::ANONYMOUS && viewer(step).is_some_and(|user| user != session.user) {
        return Err(FOREIGN_SESSION);
    }
    let claims = Locks::with(step.scope, |locks| {
        locks.sessions().claims_of(id, usize::MAX).and_then(|it| lasting(locks, it))
    })?;
    let last_serial = Locks::with(step.scope, |locks| locks.calls().last_serial(id))?;
    begin_info((&session, last_serial), step.scope.moment.now_ms(), step.reply);
    describe(step, &claims)
}

/// Writes the description of a session, up to the array of its claims. One that has used no serial
/// has the fields of the first release.
pub(super) fn begin_info(
    (session, last_serial): (&Session, u64),
    now_ms: u64,
    reply: &mut ReplyWriter<'_>,
) {
    reply.map(5 + usize::from(last_serial > 0));
    reply.bulk(b"name");
    reply.bulk(&session.name);
    reply_entry_number("timeout", session.ttl_ms, reply);
    reply_entry_number("age", now_ms.saturating_sub(session.since_ms), reply);
    reply_entry_number("ttl", session.deadline_ms.saturating_sub(now_ms), reply);
    if last_serial > 0 {
        reply_entry_number("next-serial", last_serial + 1, reply);
    }
    reply.bulk(b"locks");
}

fn list(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut ids, viewer) =
        (Locks::with(step.scope, |locks| locks.sessions().all())?, viewer(step));
    if let Some(user) = viewer {
        ids = Locks::with(step.scope, |locks| -> Outcome<_> {
            let mut own = Vec::new();
            for id in ids {
                own.extend(locks.sessions().record(id)?.filter(|it| it.user == user).map(|_| id));
            }
            Ok(own)
        })?;
    }
    step.reply.array(ids.len());
    ids.into_iter().for_each(|id| step.reply.integer(id.cast_signed()));
    Ok(())
}

/// The user who asks, if it is shown only its own sessions, as by `SESSION.SCAN` (A5).
fn viewer(step: &Step<'_, '_, '_>) -> Option<User> {
    let (asker, version) = (step.scope.asker(), step.scope.shared.version());
    let user = asker.1;
    (version.has(Feature::PrivateListings) && KeyVisibility::of_locks(asker).is_restricted())
        .then_some(user)
}

/// The session that a word of a write names, with its number, unless it is over or foreign.
pub(crate) fn named(step: &mut Step<'_, '_, '_>, word: &[u8]) -> Outcome<(u64, Session)> {
    let id = parse_number(word)?;
    let session = Locks::with(step.scope, |locks| locks.rights().own_session(id))?;
    Ok((id, session.ok_or(NO_SESSION)?))
}

pub(crate) const ONCE: &[CommandSpec] = rows![
    hosted(CommandSpec::ONCE, -4, |step, host| host.run_once(step), "noscript", "lock")
        .wraps(Wrapper::Once)
        .docs("0.2.0", "That of the command", "Execute a command once, however often it is sent")
        .usage("session-id serial command [arg [arg ...]]"),
    hosted(CommandSpec::CALL, -6, |step, host| host.run_once(step), "noscript", "lock")
        .wraps(Wrapper::Call)
        .docs(
            "0.7.0",
            "That of the command",
            "Execute a command once, under a serial that may follow a gap"
        )
        .usage("session-id serial lowest after command [arg [arg ...]]")
];
