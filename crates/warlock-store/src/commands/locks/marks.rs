//! Shows and clears the mark that a job leaves on its lock when it runs once in a period.

use warlock_data::base::version::Feature;
use warlock_keyspace::features::locks::{Locks, Mark};
use warlock_keyspace::keyspace::events::Event;

use super::rows::write_user;
use crate::commands::step::Step;
use crate::commands::{Outcome, reply_entry_number};

/// The mark of a lock, unless its period is over.
pub(super) fn current(locks: &mut Locks<'_, '_>, name: &[u8]) -> Outcome<Option<Mark>> {
    if !locks.has(Feature::LockProtocol) {
        return Ok(None);
    }
    Ok(locks.marks().get(name)?.filter(|mark| locks.scope.moment.now_ms() < mark.end_ms()))
}

pub(super) fn describe(step: &mut Step<'_, '_, '_>, mark: &Mark) {
    let (now_ms, access) = (step.scope.moment.now_ms(), step.scope.asker().0);
    step.reply.map(5);
    step.reply.bulk(b"owner");
    step.reply.bulk(&mark.owner);
    write_user(mark.user, &access, step.reply);
    reply_entry_number("token", mark.token, step.reply);
    reply_entry_number("age", now_ms.saturating_sub(mark.granted_ms), step.reply);
    reply_entry_number("ttl", mark.end_ms().saturating_sub(now_ms), step.reply);
}

/// `LOCK.FORCE name reason MARK`.
pub(super) fn clear(step: &mut Step<'_, '_, '_>, name: &[u8], reason: &[u8]) -> Outcome {
    let mark = Locks::with(step.scope, |locks| locks.marks().remove(name))?;
    if let Some(Mark { owner, token, .. }) = &mark {
        let [name, owner, reason] = [name, owner, reason].map(<[u8]>::escape_ascii);
        let line =
            format!("the mark of {owner} (token {token}) on \"{name}\" was cleared: {reason}");
        step.scope.state_mut().events.push(Event::Audited("LOCK.FORCE", line));
    }
    step.count(mark.is_some().into())
}
