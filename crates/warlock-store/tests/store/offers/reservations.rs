//! An offer reserves what its clients can take, for as long as their node may answer.

use warlock_store::Directive;
use warlock_store::limits::{PRESENCE_LATE_MS, PRESENCE_PATIENCE_MS};

use super::{TAKERS, answer, has_offers, waiting};
use crate::trio::{NOTHING, Trio};

/// The command with a time limit of 100 ms.
fn limited(wait: &str) -> String {
    wait.replace("BLOCK 0", "BLOCK 100").replace(" 0", " 0.1")
}

#[test]
fn only_the_client_with_the_offer_outlasts_its_time_limit() {
    for [wait, bring] in TAKERS {
        let wait = limited(wait);
        let mut trio = waiting(&[(21, &wait), (22, &wait.replace("next", "last"))]);
        trio.ask(11, bring);
        trio.pass(100);
        assert_eq!(trio.told(), ["22 nil"], "{wait}");
        trio.restore();
        trio.pass(300);
        let told = answer(&mut trio).concat();
        assert!(told.starts_with("21 ") && told != "21 nil", "{wait}: {told}");
        assert!(!has_offers(&mut trio), "{wait}");
    }
}

#[test]
fn every_free_permit_is_granted_after_the_time_limit() {
    let mut trio = waiting(&[]);
    for who in [21, 22, 23] {
        trio.ask(who, &format!("LOCK.ACQUIRE l o{who} PX 9000 PERMITS 2 BLOCK 100"));
    }
    trio.ask(11, "LOCK.FORCE l test");
    trio.pass(100);
    assert_eq!(trio.told(), ["23 nil"]);
    assert_eq!(answer(&mut trio).len(), 2);
}

#[test]
fn an_extended_wait_ends_with_its_element_or_its_node() {
    let mut trio = waiting(&[(21, "BLPOP q 0.1"), (22, "BLPOP r 0.1")]);
    trio.transact(11, &["RPUSH q a", "RPUSH r a"]);
    trio.pass(100);
    trio.ask(11, "LPOP q");
    trio.pass(100);
    assert_eq!(trio.told(), ["21 nil"]);
    trio.pass(PRESENCE_PATIENCE_MS);
    trio.give_up(2);
    assert_eq!(trio.told(), ["22 -UNBLOCKED"]);
}

#[test]
fn a_new_client_takes_only_what_earlier_ones_cannot() {
    let mut trio =
        waiting(&[(21, "BLPOP q 0"), (22, "BLMPOP 0 1 q LEFT COUNT 2"), (23, "BZPOPMIN z 0")]);
    trio.transact(11, &["RPUSH q a b c d e f g", "RPUSH low x", "ZADD z 1 a 2 b 3 c"]);
    trio.restore();
    assert_eq!(trio.ask(12, "BLPOP q low 0"), "[q a]");
    assert_eq!(trio.ask(12, "BLMOVE q mine LEFT LEFT 0"), "b");
    assert_eq!(trio.ask(12, "BLMPOP 0 1 q LEFT COUNT 9"), "[q [c d]]");
    assert_eq!(trio.ask(12, "BZMPOP 0 1 z MIN COUNT 9"), "[z [[a 1] [b 2]]]");
    assert_eq!(trio.ask(12, "BLPOP q 0"), "");
    assert_eq!(answer(&mut trio), ["21 [q e]", "22 [q [f g]]", "23 [z c 3]"]);
}

#[test]
fn queued_clients_overtake_those_of_a_late_node() {
    let mut trio = waiting(&[
        (21, "BLPOP q 0"),
        (11, "BLPOP q 0.1"),
        (22, "BLPOP q 0"),
        (31, "BLMPOP 0 1 q LEFT COUNT 9"),
        (32, "BLPOP q 0"),
    ]);
    trio.ask(12, "RPUSH q a b c d e");
    trio.pass(PRESENCE_LATE_MS - 1);
    assert_eq!(trio.told(), NOTHING);
    assert_eq!(trio.replicas[0].applier.next_deadline_us(), Some(trio.now_us() + 1000));
    trio.restore();
    trio.pass(1);
    assert_eq!(trio.told(), ["11 [q a]", "31 [q [b c]]"]);
    trio.silent = vec![2, 3];
    trio.ask(12, "RPUSH q f");
    assert_eq!(trio.told(), NOTHING, "the third node may have died since its answer");
    trio.direct(30, Directive::Alive(&trio.sign()));
    assert_eq!(trio.told(), ["32 [q d]"]);
    assert_eq!(answer(&mut trio), ["21 [q e]", "22 [q f]"]);
}

#[test]
fn a_consumer_overtakes_one_of_a_late_node() {
    let read = "XREADGROUP GROUP g me BLOCK 100 STREAMS s >";
    let mut trio = waiting(&[(21, read), (31, read)]);
    trio.ask(11, "XADD s 1 f a");
    trio.pass(100);
    trio.pass(PRESENCE_LATE_MS);
    assert_eq!(trio.told(), ["31 [[s [[1-0 [f a]]]]]"]);
    assert!(!has_offers(&mut trio));
}

#[test]
fn clients_that_take_the_surplus_do_not_starve_a_distant_one() {
    let mut trio = waiting(&[(21, "BLPOP q 0")]);
    trio.ask(11, "RPUSH q a");
    let sign = trio.sign();
    trio.ask(11, "RPUSH q b");
    assert_eq!(trio.ask(12, "BLPOP q 0"), "[q a]");
    trio.direct(20, Directive::Alive(&sign));
    assert_eq!(trio.told(), ["21 [q b]"]);
}

#[test]
fn feature_version_2_reserves_the_whole_key_until_the_time_limit() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(2));
    trio.silent = vec![2];
    trio.ask(21, "BLPOP q 1");
    trio.ask(11, "RPUSH q a b");
    assert_eq!(trio.ask(12, "BLPOP q 0"), "");
    trio.pass(999);
    assert_eq!(trio.told(), NOTHING);
    trio.pass(1);
    assert_eq!(trio.told(), ["12 [q a]", "21 nil"]);
}
