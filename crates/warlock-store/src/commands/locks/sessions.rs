//! Commands on sessions.

use warlock_data::base::limits::OWNER_MAX;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_keyspace::features::locks::{FOREIGN_SESSION, Locks, NO_SESSION, Session};
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::ReplyWriter;

use super::{
    LOGARITHMIC, SINCE, count_after, describe, lasting, parse_number, parse_ttl, sweeping,
};
use crate::commands::spec::{
    CommandSpec, Listed, LockList, LockTarget, Renewal, Wrapper, hosted, read, rows, write,
};
use crate::commands::step::Step;
use crate::commands::{Outcome, refuse, reply_entry_number};

const BELONGINGS: &str = "O(N) for N locks and keys of the session";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("session.open", -2, open, "denyoom fast", "lock")
        .targets(LockTarget::NewSession)
        .docs(SINCE, LOGARITHMIC, "Begin a session with a time to live, and get its id")
        .usage("milliseconds [NAME name]"),
    write("session.renew", 2, renew, "fast", "lock")
        .targets(LockTarget::Session)
        .renews(|_| Renewal::Only)
        .unhurried()
        .docs(SINCE, LOGARITHMIC, "Have a session last for its whole time to live from now")
        .usage("session-id"),
    write("session.close", 2, close, "", "lock")
        .targets(LockTarget::EndingSession)
        .sweeps()
        .docs(SINCE, BELONGINGS, "End a session: free its locks and delete its keys")
        .usage("session-id"),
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
    let id = parse_number(step.arg(1))?;
    let is_renewed = Locks::with(step.scope, |locks| locks.sessions().renew_own(id))?;
    if is_renewed { step.ok() } else { refuse(NO_SESSION) }
}

/// What is left of a large session goes with the next batches.
fn close(step: &mut Step<'_, '_, '_>) -> Outcome {
    let id = parse_number(step.arg(1))?;
    let (was_open, is_done) = sweeping(step, |locks| -> Outcome<(bool, bool)> {
        let was_open = locks.rights().own_session_to_end(id)?.is_some();
        let is_done = !was_open || locks.sweeps().close(id)?;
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
        .usage("session-id serial command [arg [arg ...]]")
];
