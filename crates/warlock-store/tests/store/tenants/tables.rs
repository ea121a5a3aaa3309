//! No user takes the whole of a shared table (T1, T4).

use warlock_store::Directive;
use warlock_store::limits::{CHANNEL_LENGTH_MAX, FEEDS_MAX};

use super::{BILLING, REPORTS, assert_taken, flood, shared, shared_at, text, upgrade};

#[test]
fn feeds_have_headroom_for_other_users() {
    let mut trio = shared();
    assert_eq!(flood(&mut trio, REPORTS, "FEED.CREATE r@ PREFIX r@:", "-ERR"), FEEDS_MAX);
    trio.restore();
    assert_eq!(trio.ask(REPORTS, "FEED.CREATE more PREFIX more:"), "-ERR");
    assert_eq!(flood(&mut trio, BILLING, "FEED.CREATE b@ PREFIX b@:", "-ERR"), FEEDS_MAX / 8);
    assert_taken(&mut trio, REPORTS, &["FEED.CREATE b0000 PREFIX b0000: MAXLEN 5"]);
    let feeds = trio.replicas[1].reader.holdings().feeds;
    assert_eq!([REPORTS, BILLING].map(|who| feeds.of(trio.user(who))), [256, 32]);
}

#[test]
fn patterns_have_headroom_from_the_upgrade_on() {
    let mut trio = shared_at(3);
    let line = |first| format!("PSUBSCRIBE {first}@{}*", text(CHANNEL_LENGTH_MAX - 6));
    assert_eq!(flood(&mut trio, REPORTS, &line('r'), "-ERR"), 64);
    assert_eq!(trio.ask(BILLING, "PSUBSCRIBE b*"), "-ERR");
    upgrade(&mut trio, 4);
    assert_eq!(trio.ask(REPORTS, "PSUBSCRIBE r*"), "-ERR");
    assert_eq!(flood(&mut trio, BILLING, &line('b'), "-ERR"), 8);
    assert_taken(&mut trio, REPORTS, &["SUBSCRIBE channel"]);
    assert_eq!(trio.replicas[2].reader.holdings().subscriptions.of(trio.user(REPORTS)), 65);
}

#[test]
fn kept_replies_are_dropped_from_the_user_who_has_most() {
    for (version, expected) in [(3, "-UNKNOWN"), (4, "1")] {
        let mut trio = shared_at(version);
        trio.direct(10, Directive::Limit(&16_000_000_u64.to_le_bytes()));
        let [reports, billing] = [REPORTS, BILLING].map(|who| trio.ask(who, "SESSION.OPEN 60000"));
        let payment = format!("SESSION.ONCE {billing} 1 INCR paid");
        assert_taken(&mut trio, BILLING, &[&payment, "SETRANGE page 200000 x"]);
        for serial in 1..=8 {
            trio.pass(1);
            trio.restore();
            trio.ask(REPORTS, &format!("SESSION.ONCE {reports} {serial} GET page"));
        }
        assert_eq!(trio.ask(BILLING, &payment), expected);
        assert_eq!(trio.ask(REPORTS, &format!("SESSION.ONCE {reports} 1 GET page")), "-UNKNOWN");
    }
}

#[test]
fn claims_and_sessions_are_counted_until_they_end() {
    let mut trio = shared();
    let lines = ["LOCK.ACQUIRE a one PX 1000", "LOCK.ACQUIRE a two PX 9000 QUEUE 0"];
    assert_taken(&mut trio, BILLING, &lines);
    assert_taken(&mut trio, BILLING, &["SESSION.OPEN 1000", "ETCD.LEASE GRANT 0 9"]);
    for expected in [2, 1, 1, 0] {
        let holdings = trio.replicas[0].reader.holdings();
        let counts = [holdings.claims, holdings.sessions].map(|it| it.of(trio.user(BILLING)));
        assert_eq!(counts, [expected; 2]);
        (0..44).for_each(|_| trio.pass(100));
    }
}
