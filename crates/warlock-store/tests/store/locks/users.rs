//! Locks and sessions belong to their user (A6).

use warlock_store::access::{Change, UsersChange};

use crate::trio::{Trio, Who};

const ANONYMOUS: Who = 11;
const DEFAULT: Who = 12;
const ALICE: Who = 21;
const BOB: Who = 31;
const RULES: &str = "on nopass ~* &* +@all -@admin";

fn add_users(trio: &mut Trio) {
    for (who, name) in [(ALICE, "alice"), (BOB, "bob")] {
        trio.set_user(&format!("{name} {RULES}"));
        trio.log_in(who, name);
    }
    trio.log_in(DEFAULT, "default");
}

fn with_users() -> Trio {
    let mut trio = Trio::new();
    add_users(&mut trio);
    trio
}

fn delete_alice(trio: &mut Trio) {
    trio.change(Change::Users(UsersChange::Delete(vec!["alice".to_owned()])));
}

/// Has a user open a session, take a lock and queue. Returns the commands that keep or end those.
fn holdings(trio: &mut Trio, user: Who) -> Vec<String> {
    let session = trio.ask(user, "SESSION.OPEN 9000");
    let token = trio.ask(user, "LOCK.ACQUIRE a first PX 9000 ALSO b");
    assert_eq!(trio.ask(user, "LOCK.ACQUIRE a second PX 9000 QUEUE 0"), "QUEUED");
    vec![
        "LOCK.ACQUIRE a first PX 20000 ALSO b".to_owned(),
        "LOCK.ACQUIRE a second PX 9000 QUEUE 0".to_owned(),
        "LOCK.CANCEL a second".to_owned(),
        "LOCK.CANCEL b first".to_owned(),
        format!("LOCK.EXTEND b {token} 30000"),
        format!("LOCK.RELEASE a {token}"),
        format!("SESSION.RENEW {session}"),
        format!("SET key value SESSION {session}"),
        format!("LOCK.ACQUIRE c third SESSION {session}"),
        format!("SESSION.CLOSE {session}"),
    ]
}

#[test]
fn the_token_owner_or_session_of_another_user_frees_nothing() {
    const CALL: &str = "EVAL return\tredis.call(unpack(ARGV)) 0";
    let mut trio = with_users();
    let lines = holdings(&mut trio, ALICE);
    trio.restore();
    for user in [BOB, DEFAULT, ANONYMOUS] {
        let own = trio.ask(user, &format!("LOCK.ACQUIRE own{user} me PX 9000"));
        for line in &lines {
            assert_eq!(trio.ask(user, line), "-NOPERM", "{line}");
            assert_eq!(trio.ask(user, &format!("{CALL} {line}")), "-NOPERM", "{line}");
            let guarded = format!("LOCK.GUARD own{user} {own} {line}");
            assert_eq!(trio.ask(user, &guarded), "-NOPERM", "{line}");
            assert_eq!(trio.transact(user, &[line]), "[-NOPERM]", "{line}");
        }
    }
    for line in ["LOCK.ACQUIRE a second PX 9000 BLOCK 0", "LOCK.ACQUIRE b first PX 1 SHARED"] {
        assert_eq!(trio.ask(BOB, line), "-NOPERM", "{line}");
    }
    assert_eq!(trio.ask(ANONYMOUS, "EXISTS key"), "0");
    let replies: Vec<String> = lines.iter().map(|line| trio.ask(ALICE, line)).collect();
    let (token, third) = (&*replies[0], &*replies[8]);
    assert!(token.parse::<u64>().unwrap() < third.parse().unwrap());
    assert_eq!(replies, [token, "QUEUED", "nil", token, "OK", "OK", "OK", "OK", third, "1"]);
}

#[test]
fn what_user_0_made_under_the_first_version_stays_anybodys() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(1));
    let lines = holdings(&mut trio, ANONYMOUS);
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(2));
    add_users(&mut trio);
    trio.set_user("root on nopass ~* &* +@all");
    trio.set_user("default off");
    trio.restore();
    // To repeat a request does not make it one's own.
    assert_eq!(trio.ask(ALICE, &lines[0]), trio.ask(BOB, &lines[0]));
    assert_eq!(trio.ask(ALICE, &lines[1]), "QUEUED");
    assert_eq!(trio.ask(ALICE, &lines[6]), "OK");
    for line in &lines {
        assert!(!trio.ask(BOB, line).starts_with('-'), "{line}");
    }
}

/// A cluster of a feature version, in which Alice has all commands but only the name `a`.
fn with_narrow_user(version: u32) -> Trio {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
    add_users(&mut trio);
    trio.set_user("alice resetkeys ~a +@all");
    trio
}

#[test]
fn a_foreign_claim_needs_the_right_to_all_its_names_from_version_4_on() {
    for line in [
        "LOCK.RELEASE a TOKEN",
        "LOCK.EXTEND a TOKEN 30000",
        "LOCK.CANCEL a first",
        "LOCK.CANCEL a second",
        "LOCK.FORCE a test",
        "LOCK.FORCE a test TOKEN TOKEN",
        "LOCK.GUARD a TOKEN LOCK.RELEASE a TOKEN",
        "EVAL return\tredis.call(unpack(ARGV)) 0 LOCK.RELEASE a TOKEN",
    ] {
        for version in [3, 4] {
            let mut trio = with_narrow_user(version);
            let token = trio.ask(ANONYMOUS, "LOCK.ACQUIRE a first PX 9000 ALSO b");
            trio.ask(ANONYMOUS, "LOCK.ACQUIRE a second PX 9000 QUEUE 0 ALSO c");
            let line =
                line.replace("TOKEN", &token).replace(&format!("test {token}"), "test TOKEN");
            if version == 4 {
                let before = super::line(&mut trio, "a");
                assert_eq!(trio.ask(ALICE, &line), "-NOPERM", "{line}");
                // The right to another command on these names does not count.
                trio.set_user("alice (~b ~c +set)");
                assert_eq!(trio.ask(ALICE, &line), "-NOPERM", "{line}");
                assert_eq!(super::line(&mut trio, "a"), before, "{line}");
                assert_eq!(trio.ask(ALICE, &format!("LOCK.GUARD a {token} INCR a")), "1");
                trio.set_user("alice ~b ~c");
            }
            assert!(!trio.ask(ALICE, &line).starts_with('-'), "{version}: {line}");
        }
    }
}

#[test]
fn a_force_that_is_denied_for_one_holder_frees_none() {
    let mut trio = with_narrow_user(4);
    let token = trio.ask(BOB, "LOCK.ACQUIRE a narrow PX 9000 SHARED");
    trio.ask(BOB, "LOCK.ACQUIRE a wide PX 9000 SHARED ALSO b");
    assert_eq!(trio.ask(ALICE, "LOCK.FORCE a test"), "-NOPERM");
    assert_eq!(trio.ask(ALICE, &format!("LOCK.FORCE a test TOKEN {token}")), "1");
}

#[test]
fn a_user_ends_its_own_claim_after_it_has_lost_one_of_the_names() {
    let mut trio = with_narrow_user(4);
    let session = trio.ask(ANONYMOUS, "SESSION.OPEN 9000");
    let token = trio.ask(BOB, "LOCK.ACQUIRE a first PX 9000 ALSO b");
    trio.ask(BOB, &format!("LOCK.ACQUIRE c first SESSION {session}"));
    trio.set_user("bob resetkeys ~a");
    assert_eq!(trio.ask(BOB, &format!("LOCK.EXTEND a {token} 30000")), "OK");
    assert_eq!(trio.ask(BOB, &format!("LOCK.RELEASE a {token}")), "OK");
    assert_eq!(trio.ask(ALICE, &format!("SESSION.CLOSE {session}")), "-NOPERM");
    assert_eq!(trio.ask(BOB, &format!("SESSION.CLOSE {session}")), "1");
}

#[test]
fn user_0_needs_the_right_to_the_locks_of_others_in_its_session() {
    for (version, reply) in [(3, "1"), (4, "-NOPERM")] {
        let mut trio = with_narrow_user(version);
        let [own, shared] = [(); 2].map(|()| trio.ask(ANONYMOUS, "SESSION.OPEN 9000"));
        trio.ask(ANONYMOUS, &format!("LOCK.ACQUIRE b first SESSION {own}"));
        trio.ask(BOB, &format!("LOCK.ACQUIRE c first SESSION {shared}"));
        trio.set_user("default resetkeys ~a");
        assert_eq!(trio.ask(ANONYMOUS, &format!("SESSION.CLOSE {own}")), "1");
        assert_eq!(trio.ask(ANONYMOUS, &format!("SESSION.CLOSE {shared}")), reply);
    }
}

#[test]
fn user_0_acts_for_default() {
    let mut trio = with_users();
    for line in holdings(&mut trio, DEFAULT) {
        assert_eq!(trio.ask(ALICE, &line), "-NOPERM", "{line}");
        assert!(!trio.ask(ANONYMOUS, &line).starts_with('-'), "{line}");
    }
}

#[test]
fn any_user_checks_a_token_and_guards_with_it() {
    let mut trio = with_users();
    let token = trio.ask(ALICE, "LOCK.ACQUIRE a first PX 9000");
    assert!(trio.ask(BOB, &format!("LOCK.CHECK a {token}")).parse::<u64>().is_ok());
    assert_eq!(trio.ask(BOB, &format!("LOCK.GUARD a {token} INCR n")), "1");
    assert_eq!(trio.ask(ANONYMOUS, "LOCK.FORCE a test"), "1");
    assert_eq!(trio.ask(BOB, &format!("LOCK.RELEASE a {token}")), "-FENCED");
}

#[test]
fn a_waiter_owns_the_lock_that_another_users_release_grants() {
    let mut trio = with_users();
    let first = trio.ask(ALICE, "LOCK.ACQUIRE a first PX 9000");
    trio.ask(BOB, "LOCK.ACQUIRE a next PX 9000 QUEUE 0");
    trio.ask(ALICE, &format!("LOCK.RELEASE a {first}"));
    let release = format!("LOCK.RELEASE a {}", trio.ask(BOB, "LOCK.CANCEL a next"));
    assert_eq!([ALICE, BOB].map(|user| trio.ask(user, &release)), ["-NOPERM", "OK"]);
}

#[test]
fn the_locks_of_a_deleted_user_end_at_their_ttl_and_no_earlier() {
    let mut trio = with_users();
    let session = trio.ask(ALICE, "SESSION.OPEN 100");
    trio.ask(ALICE, &format!("SET key value SESSION {session}"));
    let tokens =
        [("a", "PX 100".to_owned()), ("b", format!("SESSION {session}"))].map(|(name, life)| {
            let token = trio.ask(ALICE, &format!("LOCK.ACQUIRE {name} first {life}"));
            trio.ask(BOB, &format!("LOCK.ACQUIRE {name} next PX 9000 QUEUE 0"));
            format!("{name} {token}")
        });
    delete_alice(&mut trio);
    add_users(&mut trio);
    trio.restore();
    trio.pass(90);
    for token in &tokens {
        assert!(trio.ask(ANONYMOUS, &format!("LOCK.CHECK {token}")).parse::<u64>().is_ok());
        assert_eq!(trio.ask(ALICE, &format!("LOCK.RELEASE {token}")), "-NOPERM");
    }
    assert_eq!(trio.ask(ANONYMOUS, "GET key"), "value");
    trio.pass(11);
    assert_eq!(trio.ask(ANONYMOUS, "GET key"), "nil");
    for name in ["a", "b"] {
        assert!(trio.ask(BOB, &format!("LOCK.CANCEL {name} next")).parse::<u64>().is_ok());
    }
}

#[test]
fn a_revocation_ends_the_queued_requests_that_need_the_right() {
    for rules in ["resetkeys ~b ~c", "-lock.acquire", "resetchannels", "off", ""] {
        let mut trio = with_users();
        let first = trio.ask(BOB, "LOCK.ACQUIRE a first PX 9000");
        trio.ask(BOB, "LOCK.ACQUIRE c first PX 9000");
        trio.ask(ALICE, "LOCK.ACQUIRE b revoked PX 9000 QUEUE 0 NOTIFY news ALSO a");
        trio.ask(ALICE, "LOCK.ACQUIRE c other PX 9000 QUEUE 0");
        assert_eq!(trio.ask(BOB, "LOCK.ACQUIRE b behind PX 9000 QUEUE 0"), "QUEUED");
        trio.restore();
        match rules {
            "" => delete_alice(&mut trio),
            _ => trio.set_user(&format!("alice {rules}")),
        }
        trio.ask(BOB, &format!("LOCK.RELEASE a {first}"));
        assert_eq!(super::line(&mut trio, "a"), (vec![], vec![]), "{rules}");
        assert_eq!(super::line(&mut trio, "b").0[0].0, "behind", "{rules}");
        assert_eq!(
            super::line(&mut trio, "c").1.len(),
            usize::from(rules.starts_with("reset")),
            "{rules}"
        );
    }
}
