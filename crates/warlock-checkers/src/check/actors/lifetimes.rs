//! A lock or a session lasts as long as was asked for, and what is over stays over.

use std::collections::{BTreeMap, BTreeSet};

use crate::actors::{DeedId, Fate, Journal, Move};
use crate::check::{TtlBound, Violation};

/// What the one actor knows that has a lock or a session. Its moves are executed in their order,
/// except for those of unknown outcome.
#[derive(Clone, Copy, Debug, Default)]
struct Life {
    /// Nobody may find it over before.
    until_ns: u64,
    /// A move that has.
    ended_by: Option<DeedId>,
}

pub(super) fn as_long_as_asked(journal: &Journal, bound: &TtlBound) -> Result<(), Violation> {
    let mut lives: BTreeMap<DeedId, Life> = BTreeMap::new();
    let (mut bound_keys, mut given_up) = (BTreeSet::new(), BTreeSet::new());
    for (id, deed, made) in journal.moves().filter(|(_, deed, _)| deed.fate != Fate::Refused) {
        let is_there = matches!(deed.fate, Fate::Done(Some(_)) | Fate::Number(1..));
        let is_gone = deed.is_done() && !is_there;
        let (subject, ttl_ms, shows_end) = match made {
            Move::Open(ttl_ms) => (id, Some(ttl_ms), false),
            Move::Renew(session) => (session, journal.timeout_ms(session), is_gone),
            Move::Bind(session) => (session, None, is_gone),
            Move::Peek(session) => (session, None, is_gone && bound_keys.contains(&session)),
            Move::Take(claim) => (id, claim.ttl_ms, false),
            Move::Extend(take, ttl_ms) => (take, Some(ttl_ms), is_gone),
            Move::Use(take) | Move::Look(take) => (take, None, is_gone),
            Move::Close(it) | Move::Release(it) => (it, None, is_gone),
            // The owner may have asked for the lock anew, though not with a session that is over.
            Move::Retake(take) | Move::Cancel(take) => match journal.claim(take).session {
                Some(session) => (session, None, false),
                None => continue,
            },
            Move::Recheck(_) | Move::Run(_) => continue,
        };
        let claim = journal.claim_of(subject);
        let session = claim.and_then(|claim| claim.session);
        let of_session = session.and_then(|session| lives.get(&session)).copied();
        let life = lives.entry(subject).or_insert_with(|| {
            // Of a request that has no answer yet, another may bring the token.
            let until_ns = ttl_ms.map_or(u64::MAX, |ms| bound.readable_until_ns(deed.asked_ns, ms));
            Life { until_ns, ended_by: None }
        });
        let blame = |words: String| {
            let (deed, subject) = (journal.describe(id), journal.describe(subject));
            Err(Violation::safety("lifetimes", &[], format!("{deed} {words}; of {subject}")))
        };
        if is_there && let Some(end) = life.ended_by.or(of_session.and_then(|it| it.ended_by)) {
            return blame(format!("finds what was over for {}", journal.describe(end)));
        }
        let until_ns = life.until_ns.min(of_session.map_or(u64::MAX, |it| it.until_ns));
        let is_given_up = [Some(subject), session].iter().flatten().any(|it| given_up.contains(it));
        if shows_end && deed.ended_ns < until_ns && !is_given_up {
            return blame("finds it over before its time".to_owned());
        }
        if let Some(ttl_ms) = ttl_ms.filter(|_| is_there) {
            life.until_ns = life.until_ns.max(bound.readable_until_ns(deed.asked_ns, ttl_ms));
        }
        let gives_up = matches!(made, Move::Close(_) | Move::Release(_));
        life.ended_by = life.ended_by.or((shows_end || (gives_up && deed.is_done())).then_some(id));
        given_up.extend(gives_up.then_some(subject));
        bound_keys.extend((is_there && made == Move::Bind(subject)).then_some(subject));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::{EXCLUSIVE, assert_says};
    use super::*;
    use crate::actors::Claim;

    const GONE: Fate = Fate::Done(None);
    const THERE: Fate = Fate::Number(7);
    const SESSION: DeedId = DeedId(0);
    const TAKE: DeedId = DeedId(1);

    /// Moves at these milliseconds, after a session of 50 and its lock of 100 have begun at 0.
    fn judged(moves: &[(u64, Move, Fate)]) -> Result<(), Violation> {
        let mut journal = Journal::default();
        journal.moved(Move::Open(50), 0..1, THERE);
        journal.moved(Move::Take(Claim { session: Some(SESSION), ..EXCLUSIVE }), 0..1, THERE);
        moves.iter().for_each(|(ms, made, fate)| _ = journal.moved(*made, *ms..*ms, *fate));
        as_long_as_asked(&journal, &TtlBound::default())
    }

    #[test]
    fn what_ends_early_is_found() {
        let renewed = (40, Move::Renew(SESSION), THERE);
        assert_eq!(judged(&[(50, Move::Use(TAKE), GONE)]), Ok(()));
        assert_eq!(
            judged(&[(9, Move::Close(SESSION), Fate::Unknown), (10, Move::Use(TAKE), GONE)]),
            Ok(())
        );
        assert_says(judged(&[(49, Move::Use(TAKE), GONE)]), "before its time");
        assert_says(judged(&[renewed, (89, Move::Release(TAKE), GONE)]), "before its time");
        let peek = (9, Move::Peek(SESSION), Fate::Number(0));
        assert_eq!(judged(&[peek]), Ok(()));
        assert_says(judged(&[(8, Move::Bind(SESSION), THERE), peek]), "before its time");
    }

    #[test]
    fn what_comes_back_is_found() {
        let closed = (5, Move::Close(SESSION), THERE);
        for made in [Move::Use(TAKE), Move::Cancel(TAKE), Move::Peek(SESSION)] {
            assert_says(judged(&[closed, (6, made, THERE)]), "what was over");
        }
        assert_says(
            judged(&[(5, Move::Release(TAKE), THERE), (6, Move::Use(TAKE), THERE)]),
            "what was over",
        );
    }
}
