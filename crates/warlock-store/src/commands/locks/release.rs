//! The release of a lock by its holder: `LOCK.RELEASE`, and the end of `LOCK.COMMIT`.

use warlock_data::base::limits::LOGGED_LENGTH;
use warlock_keyspace::features::locks::{Claim, EndReport, Locks, WHOLE};
use warlock_keyspace::keyspace::locks::changes::HoldEnd;

use super::{held, holds, parse_number, require_all_names};
use crate::commands::step::Step;
use crate::commands::{Outcome, SYNTAX, refuse};

pub(super) fn release(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut args, mut session, mut report) = (step.args(3), None, EndReport::default());
    while !args.is_empty() {
        match () {
            () if args.takes("SESSION") => session = Some(parse_number(args.next()?)?),
            () if args.takes("OVERDUE") => report.cause = HoldEnd::Overdue,
            () if args.takes("REASON") => report.reason = args.next()?,
            () => return Err(SYNTAX),
        }
    }
    check_reason(report.reason)?;
    let (token, claim) = held(step)?;
    if session.is_some() && session != claim.session {
        return refuse(format!("FENCED token {token} does not hold the lock in this session"));
    }
    Locks::with(step.scope, |locks| {
        authorize(locks, &claim)?;
        locks.grants().release(token, &claim, EndReport { is_replied: session.is_some(), ..report })
    })?;
    step.ok()
}

pub(super) fn check_reason(reason: &[u8]) -> Outcome {
    if reason.len() > LOGGED_LENGTH {
        return refuse(format!("ERR a reason has at most {LOGGED_LENGTH} bytes"));
    }
    Ok(())
}

/// The token and the claim that the `LOCK.RELEASE` of this step would end, if that holds the lock.
pub(crate) fn check(step: &mut Step<'_, '_, '_>) -> Outcome<Option<(u64, Claim)>> {
    let Some((token, claim)) = holder(step)? else { return Ok(None) };
    Locks::with(step.scope, |locks| authorize(locks, &claim)).map(|()| Some((token, claim)))
}

/// Releases the lock that [`check`] has found, for a call of this `session`. The writes of the
/// commit may have extended or ended the claim. `committed` has that hold if no write has failed.
pub(crate) fn after_commit(
    step: &mut Step<'_, '_, '_>,
    session: u64,
    committed: Option<&(u64, Claim)>,
) {
    let mut report = EndReport::default();
    if let Some((token, claim)) = committed.filter(|(_, claim)| claim.period_ms.is_some()) {
        Locks::with(step.scope, |locks| locks.marks().set(*token, claim)).expect(WHOLE);
        report.reason = b"succeeded";
    }
    if let Some((token, claim)) = holder(step).expect(WHOLE) {
        report.is_replied = claim.session == Some(session);
        Locks::with(step.scope, |locks| locks.grants().release(token, &claim, report))
            .expect(WHOLE);
    }
}

fn holder(step: &mut Step<'_, '_, '_>) -> Outcome<Option<(u64, Claim)>> {
    let (name, token) = (step.arg(1), parse_number(step.arg(2))?);
    Locks::with(step.scope, |locks| match locks.claims().get(token)? {
        Some(claim) if holds(locks, (token, &claim), name)? => Ok(Some((token, claim))),
        Some(_) | None => Ok(None),
    })
}

fn authorize(locks: &mut Locks<'_, '_>, claim: &Claim) -> Outcome {
    locks.rights().require_own_claim(claim)?;
    require_all_names(locks, "lock.release", claim)
}
