//! Judges what clients were told against the changes of their users (A2 to A6).
//!
//! A change takes effect at one moment between its sending and its acknowledgement, and so does a
//! request. An answer is right if some account that the name may have had meanwhile explains it.

use super::{TtlBound, Violation};
use crate::ledger::{Account, Act, Answer, Ledger, Request, RequestId, Right};

/// Judges the ledger of a run that has been closed.
///
/// | property | |
/// |---|---|
/// | revocations | nothing is served, shown or changed that an acknowledged change forbids |
/// | granted rights | nothing is denied that the acknowledged changes allow |
/// | refusals | what is refused has no effect, and a transaction has all of its effects or none |
/// | lock users | no user releases the lock of another |
///
/// # Errors
/// The first of them that does not hold.
pub fn judge_ledger(ledger: &Ledger, bound: &TtlBound) -> Result<(), Violation> {
    if let Some(oddity) = ledger.oddities.first() {
        return Err(Violation::safety("replies", &[], oddity.clone()));
    }
    for (id, request) in ledger.iter() {
        let verdict = effects(ledger, id).and_then(|has_effect| match request.answer {
            Answer::Served | Answer::Fruitless => was_allowed(ledger, request, bound),
            Answer::Unknown if has_effect => was_allowed(ledger, request, bound),
            Answer::Denied => was_forbidden(ledger, request),
            Answer::Unknown | Answer::Refused => Ok(()),
        });
        if let Err((property, why)) = verdict {
            let sentence = format!("{} {why}", describe(ledger, id));
            return Err(Violation::safety(property, &[], sentence));
        }
    }
    let sentence = "a healthy cluster does not list its keys and locks".to_owned();
    ledger.effects.as_ref().map(drop).ok_or_else(|| Violation::liveness("service", &[], sentence))
}

/// The property that a request violates, and how.
type Verdict<T = ()> = Result<T, (&'static str, &'static str)>;

/// Whether a request has left a key or a lock behind.
fn effects(ledger: &Ledger, id: RequestId) -> Verdict<bool> {
    let request = ledger.request(id);
    let is_void = |it: &Request| !matches!(it.answer, Answer::Served | Answer::Unknown);
    if let Act::Hear(source) | Act::Notice(source) = request.act
        && is_void(ledger.request(source))
    {
        return Err(("refusals", "and shows the effect of a request that was not executed"));
    }
    let (Some(effects), made) = (&ledger.effects, request.act.makes()) else { return Ok(false) };
    let found = made.iter().filter(|it| effects.names.contains(&format!("{it}{id}"))).count();
    // Locks are released.
    let must_last = request.act != Act::Take && request.ended_ns < effects.asked_ns;
    if found > 0 && is_void(request) {
        Err(("refusals", "but has had an effect"))
    } else if found < made.len() && (found > 0 || (request.answer == Answer::Served && must_last)) {
        Err(("refusals", "but lacks an effect"))
    } else {
        Ok(found > 0)
    }
}

/// Requires that the user may have had the rights for a request that was let through.
fn was_allowed(ledger: &Ledger, request: &Request, bound: &TtlBound) -> Verdict {
    // A login without a master goes by local state, so it is judged with its first use.
    let Some((login, login_ns)) = ledger.login_of(request) else { return Ok(()) };
    let possible = |from_ns| ledger.possible(login.user, from_ns, request.ended_ns);
    if !possible(login_ns).any(|it| accepts(it, login)) {
        return Err(("revocations", "after a login that an acknowledged change forbids"));
    }
    let (mut needs, mut from_ns) = (request.act.needs(), request.ready_ns);
    if request.answer == Answer::Fruitless {
        needs = &needs[..1];
        if matches!(request.act, Act::Move | Act::Await) {
            from_ns = bound.readable_until_ns(from_ns, Act::WAIT_MS).min(request.ended_ns);
        }
    }
    if !possible(from_ns).any(|it| allows(it, login, needs)) {
        return Err(("revocations", "although an acknowledged change forbids it"));
    }
    match request.answer == Answer::Served && is_foreign(ledger, request, login) {
        true => Err(("lock users", "although another user took the lock")),
        false => Ok(()),
    }
}

/// Requires that the user may have lacked a right for a request that was denied.
fn was_forbidden(ledger: &Ledger, request: &Request) -> Verdict {
    let verdict = |is_explained: bool| match is_explained {
        true => Ok(()),
        false => Err(("granted rights", "although the acknowledged changes allow it")),
    };
    let possible = |user, from_ns| ledger.possible(user, from_ns, request.ended_ns);
    if let Act::LogIn(login) = request.act {
        // A node without a master goes by the users that it has.
        let Request { node, began_ns, ended_ns, .. } = *request;
        let is_meant = |it: &(u16, u64)| it.0 == node && (began_ns..=ended_ns).contains(&it.1);
        let is_wrong = possible(login.user, began_ns).any(|it| !accepts(it, login));
        return verdict(is_wrong || ledger.masterless.iter().any(is_meant));
    }
    let Some((login, login_ns)) = ledger.login_of(request) else {
        return verdict(matches!(request.act, Act::Release(_)));
    };
    // A new password does not end a login that has been used.
    let is_use = |it: &Request| it.login == request.login && it.answer == Answer::Served;
    let was_used = ledger.requests.iter().any(|it| is_use(it) && it.ended_ns < request.began_ns);
    let ends_login = |it| !allows(it, login, &[]) || !(was_used || accepts(it, login));
    verdict(
        possible(login.user, request.began_ns).any(|it| !allows(it, login, request.act.needs()))
            || possible(login.user, login_ns).any(ends_login)
            || is_foreign(ledger, request, login),
    )
}

/// Whether `account` takes the password of `login`.
fn accepts(account: Option<Account>, login: Account) -> bool {
    account.is_some_and(|it| it.is_enabled && it.password == login.password)
}

/// Whether `account` is still the user of `login`, and has these rights.
fn allows(account: Option<Account>, login: Account, needs: &[Right]) -> bool {
    let has_all = |it: Account| needs.iter().all(|right| it.rights.has(*right));
    account.is_some_and(|it| it.is_enabled && it.birth == login.birth && has_all(it))
}

/// Whether a request releases a lock of another user than that of `login`, and than user 0.
fn is_foreign(ledger: &Ledger, request: &Request, login: Account) -> bool {
    let Act::Release(take) = request.act else { return false };
    ledger.login_of(ledger.request(take)).is_some_and(|(taker, _)| taker.birth != login.birth)
}

fn describe(ledger: &Ledger, id: RequestId) -> String {
    let request @ Request { node, act, began_ns, ended_ns, answer, .. } = ledger.request(id);
    let user = ledger.login_of(request).map_or("user 0".to_owned(), |it| format!("u{}", it.0.user));
    format!("{id}, {act:?} of {user} on n{node} from {began_ns} to {ended_ns} ns, is {answer:?}")
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::ledger::{Change, Rights};

    const FULL: Account =
        Account { user: 0, birth: 1, password: 1, is_enabled: true, rights: Rights::ALL };

    /// A ledger whose user is created from 0 to 10, logs in at 20, and is changed from 100 to 110.
    fn changed_to(account: Option<Account>) -> Ledger {
        let change = |sent_ns, account| Change { sent_ns, acknowledged_ns: sent_ns + 10, account };
        let mut ledger = Ledger::default();
        ledger.users.push(vec![change(0, Some(FULL)), change(100, account)]);
        ledger.effects.get_or_insert_default();
        let login = ledger.begin(1, None, Act::LogIn(FULL), 20);
        ledger.end(login, Answer::Served, 21);
        ledger
    }

    fn without(right: Right) -> Ledger {
        changed_to(Some(Account { rights: Rights::ALL.toggled(right), ..FULL }))
    }

    /// Adds a request that follows the last login.
    fn did(mut ledger: Ledger, act: Act, span: Range<u64>, answer: Answer) -> Ledger {
        let login = ledger.iter().filter(|(_, it)| matches!(it.act, Act::LogIn(_))).last();
        let login = login.map(|(id, _)| id).filter(|_| !matches!(act, Act::LogIn(_)));
        let id = ledger.begin(1, login, act, span.start);
        ledger.end(id, answer, span.end);
        ledger
    }

    fn with_key(mut ledger: Ledger, key: &str) -> Ledger {
        ledger.effects.get_or_insert_default().names.insert(key.to_owned());
        ledger
    }

    fn violated(ledger: &Ledger) -> &'static str {
        judge_ledger(ledger, &TtlBound::default()).err().map_or("", |it| it.property)
    }

    #[test]
    fn a_reply_after_an_acknowledged_revocation_is_found() {
        let read = |ledger, span| violated(&did(ledger, Act::Get, span, Answer::Served));
        assert_eq!(read(without(Right::Read), 110..500), "");
        assert_eq!(read(without(Right::Write), 111..112), "");
        assert_eq!(read(without(Right::Read), 111..112), "revocations");
        let (off, other) = (Account { is_enabled: false, ..FULL }, Account { birth: 2, ..FULL });
        for account in [None, Some(off), Some(other)] {
            assert_eq!(read(changed_to(account), 111..112), "revocations");
        }
        let mut unknown = without(Right::Read);
        unknown.users[0][1].acknowledged_ns = u64::MAX;
        assert_eq!(read(unknown, 111..112), "");
    }

    #[test]
    fn a_denial_after_an_acknowledged_grant_is_found() {
        let denied = |act, span| violated(&did(without(Right::Read), act, span, Answer::Denied));
        assert_eq!(denied(Act::Get, 50..100), "");
        assert_eq!(denied(Act::Get, 50..99), "granted rights");
        assert_eq!(denied(Act::Set, 120..130), "granted rights");
        assert_eq!(denied(Act::LogIn(FULL), 10..12), "");
        assert_eq!(denied(Act::LogIn(FULL), 11..12), "granted rights");
        let mut cut_off = did(without(Right::Read), Act::LogIn(FULL), 11..12, Answer::Denied);
        cut_off.masterless.push((1, 11));
        assert_eq!(violated(&cut_off), "");
    }

    #[test]
    fn an_old_password_keeps_its_connections_and_opens_no_other() {
        let renewed = || changed_to(Some(Account { password: 2, ..FULL }));
        let used = || did(renewed(), Act::Get, 30..40, Answer::Served);
        assert_eq!(violated(&did(used(), Act::Get, 120..130, Answer::Served)), "");
        assert_eq!(violated(&did(used(), Act::Get, 120..130, Answer::Denied)), "granted rights");
        let late = did(renewed(), Act::LogIn(FULL), 111..112, Answer::Served);
        assert_eq!(violated(&did(late, Act::Get, 120..130, Answer::Served)), "revocations");
    }

    #[test]
    fn a_wait_that_outlasts_its_right_is_found() {
        let wait = |right| did(without(right), Act::Move, 50..1_000_000_000, Answer::Fruitless);
        assert_eq!(violated(&wait(Right::Read)), "");
        assert_eq!(violated(&wait(Right::Queue)), "revocations");
    }

    #[test]
    fn the_effect_of_a_refused_or_forbidden_request_is_found() {
        let wrote =
            |act, answer| with_key(did(without(Right::Write), act, 120..130, answer), "k:#1");
        assert_eq!(violated(&wrote(Act::Set, Answer::Denied)), "refusals");
        assert_eq!(violated(&wrote(Act::Set, Answer::Unknown)), "revocations");
        assert_eq!(violated(&wrote(Act::Transact, Answer::Unknown)), "refusals");
        let published = did(without(Right::Read), Act::Publish, 30..40, Answer::Refused);
        let heard = did(published, Act::Hear(RequestId(1)), 30..50, Answer::Served);
        assert_eq!(violated(&heard), "refusals");
    }

    #[test]
    fn the_release_of_another_users_lock_is_found() {
        let reborn = Account { birth: 2, password: 2, ..FULL };
        let released = |answer| {
            let taken = did(changed_to(Some(reborn)), Act::Take, 30..40, Answer::Served);
            let other = did(taken, Act::LogIn(reborn), 120..130, Answer::Served);
            violated(&did(other, Act::Release(RequestId(1)), 140..150, answer))
        };
        assert_eq!([released(Answer::Denied), released(Answer::Served)], ["", "lock users"]);
    }
}
