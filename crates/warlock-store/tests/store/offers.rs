//! A blocked client takes something only after a sign of life of its node.

mod reservations;

use warlock_store::conformance::state_kinds_in;
use warlock_store::limits::PRESENCE_PATIENCE_MS;
use warlock_store::{Directive, FEATURE_VERSION};

use crate::trio::{NOTHING, Trio, Who};

/// These clients are blocked, and the second node answers no question by itself.
fn waiting(commands: &[(Who, &str)]) -> Trio {
    waiting_at(FEATURE_VERSION, commands)
}

fn waiting_at(version: u32, commands: &[(Who, &str)]) -> Trio {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
    trio.silent = vec![2];
    trio.ask(19, "XGROUP CREATE s g $ MKSTREAM");
    trio.ask(19, "LOCK.ACQUIRE l first PX 1000");
    for (who, line) in commands {
        assert_eq!(trio.ask(*who, line), "", "{line}");
    }
    trio
}

fn answer(trio: &mut Trio) -> Vec<String> {
    trio.direct(20, Directive::Alive(&trio.sign()));
    trio.told()
}

fn has_offers(trio: &mut Trio) -> bool {
    let replica = &mut trio.replicas[0];
    let chunks: Vec<Vec<u8>> = replica.applier.snapshot().collect();
    state_kinds_in(crate::SHARDS, chunks).unwrap().contains("client: offer")
}

/// A command that blocks, and one that brings something for it.
const TAKERS: [[&str; 2]; 10] = [
    ["BLPOP q 0", "RPUSH q a"],
    ["BRPOP other q 0", "LPUSH q a"],
    ["BLMPOP 0 1 q LEFT COUNT 5", "RPUSH q a b"],
    ["BLMOVE q mine LEFT LEFT 0", "RPUSH q a"],
    ["BRPOPLPUSH q mine 0", "RPUSH q a"],
    ["BZPOPMIN z 0", "ZADD z 1 a"],
    ["BZPOPMAX z 0", "ZADD z 1 a"],
    ["BZMPOP 0 1 z MIN", "ZADD z 1 a"],
    ["XREADGROUP GROUP g me BLOCK 0 NOACK STREAMS s >", "XADD s 1 f a"],
    ["LOCK.ACQUIRE l next PX 9000 BLOCK 0", "LOCK.FORCE l test"],
];

#[test]
fn nothing_is_taken_before_the_node_has_answered_also_after_a_snapshot() {
    for [wait, bring] in TAKERS {
        let mut trio = waiting(&[(21, wait)]);
        let early = trio.sign();
        trio.ask(11, bring);
        trio.direct(20, Directive::Alive(&early));
        assert!(has_offers(&mut trio), "{wait}");
        trio.restore();
        assert_eq!(trio.told(), NOTHING, "{wait}");
        let told = answer(&mut trio).concat();
        assert!(told.starts_with("21 ") && !told.starts_with("21 -"), "{wait}: {told}");
        assert!(!has_offers(&mut trio), "{wait}");
    }
}

#[test]
fn what_a_dead_node_was_offered_goes_to_the_next_client() {
    for [wait, bring] in TAKERS {
        let mut trio = waiting(&[(21, wait), (31, &wait.replace("next", "last"))]);
        trio.ask(11, bring);
        assert_eq!(trio.told(), NOTHING, "{wait}");
        trio.direct(10, Directive::Absent(&2_u16.to_le_bytes()));
        let told = trio.told();
        assert!(told[0] == "21 -UNBLOCKED" && told[1].starts_with("31 "), "{wait}: {told:?}");
        assert!(!has_offers(&mut trio), "{wait}");
    }
}

#[test]
fn a_node_that_brings_something_itself_is_not_asked() {
    for [wait, bring] in TAKERS {
        let mut trio = waiting(&[(21, wait)]);
        trio.ask(22, bring);
        assert_eq!(trio.told().len(), 1, "{wait}");
    }
}

#[test]
fn feature_version_1_asks_nobody() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(1));
    trio.silent = vec![2];
    trio.ask(21, "BLPOP q 0");
    trio.ask(11, "RPUSH q a");
    assert_eq!(trio.told(), ["21 [q a]"]);
}

#[test]
fn a_push_of_the_node_is_no_answer_for_what_came_before() {
    let mut trio = waiting(&[(21, "BLPOP q 0")]);
    trio.ask(11, "RPUSH q a");
    trio.ask(22, "RPUSH q b");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn an_answer_covers_only_what_had_arrived() {
    let mut trio = waiting(&[(21, "BLPOP q 0"), (22, "BLPOP q 0"), (23, "BLPOP q 0")]);
    trio.ask(11, "RPUSH q a");
    let sign = trio.sign();
    trio.ask(11, "RPUSH q b c");
    trio.direct(20, Directive::Alive(&sign));
    assert_eq!(trio.told(), ["21 [q a]"], "newer elements do not delay an older one");
    let sign = trio.sign();
    assert_eq!(trio.ask(11, "LPOP q 2"), "[b c]");
    trio.ask(11, "RPUSH q d");
    trio.direct(20, Directive::Alive(&sign));
    assert_eq!(trio.told(), NOTHING);
    assert_eq!(answer(&mut trio), ["22 [q d]"]);
}

#[test]
fn one_answer_of_each_node_serves_a_whole_queue_in_its_order() {
    let mut trio = waiting(&[21, 31, 22, 32, 33].map(|who| (who, "BLPOP q 0")));
    trio.ask(11, "RPUSH q a b c d e");
    assert_eq!(trio.ask(34, "BLPOP q 0"), "", "others came first");
    trio.silent = vec![2, 3];
    assert_eq!(answer(&mut trio), ["21 [q a]", "22 [q c]", "31 [q b]", "32 [q d]", "33 [q e]"]);
}

#[test]
fn a_silent_node_holds_up_only_its_own_queues_and_not_for_ever() {
    let mut trio = waiting(&[(21, "BLPOP q 0"), (31, "BLPOP q 0"), (32, "BLPOP other 0")]);
    trio.ask(11, "XGROUP CREATE s h $");
    trio.ask(22, "XREADGROUP GROUP g me BLOCK 0 STREAMS s >");
    trio.ask(33, "XREADGROUP GROUP h me BLOCK 0 STREAMS s >");
    trio.transact(11, &["RPUSH q a", "RPUSH other b", "XADD s 1 f c"]);
    trio.pass(100 * PRESENCE_PATIENCE_MS);
    assert_eq!(trio.told(), ["32 [other b]", "33 [[s [[1-0 [f c]]]]]"]);
    trio.give_up(2);
    assert_eq!(trio.told(), ["21 -UNBLOCKED", "22 -UNBLOCKED", "31 [q a]"]);
    assert!(!has_offers(&mut trio));
}

#[test]
fn a_node_that_has_answered_is_not_given_up_for_a_later_question() {
    let mut trio = waiting(&[(21, "BLPOP q 0"), (22, "BLPOP q 0")]);
    trio.ask(11, "RPUSH q a");
    trio.pass(100 * PRESENCE_PATIENCE_MS);
    assert_eq!(answer(&mut trio), ["21 [q a]"]);
    trio.give_up(2);
    trio.ask(11, "RPUSH q b");
    trio.give_up(2);
    assert_eq!(answer(&mut trio), ["22 [q b]"]);
}

#[test]
fn what_is_on_offer_is_handed_over_before_its_key_expires() {
    for [wait, bring] in &TAKERS[..9] {
        for has_new_master in [false, true] {
            let mut trio = waiting(&[(21, wait)]);
            let key = bring.split(' ').nth(1).unwrap();
            trio.transact(11, &[bring, &format!("PEXPIRE {key} 50")]);
            if has_new_master {
                trio.change_master();
            }
            trio.restore();
            trio.pass(49);
            assert_eq!(trio.told(), NOTHING, "{wait}");
            trio.pass(2);
            let told = trio.told().concat();
            assert!(told.starts_with("21 ") && told.contains('a'), "{wait}: {told}");
            assert_eq!(trio.ask(11, &format!("EXISTS {key}")), "0", "{wait}");
            assert!(!has_offers(&mut trio), "{wait}");
        }
    }
}

#[test]
fn under_feature_version_4_a_node_that_the_master_awaits_gets_its_full_time_again() {
    for answers in [true, false] {
        let mut trio = waiting_at(4, &[(21, "BLPOP q 0")]);
        trio.ask(11, "RPUSH q a");
        trio.pass(PRESENCE_PATIENCE_MS - 1);
        trio.direct(10, Directive::Awaited(&2_u16.to_le_bytes()));
        trio.pass(PRESENCE_PATIENCE_MS - 1);
        assert_eq!(trio.told(), NOTHING);
        if answers {
            assert_eq!(answer(&mut trio), ["21 [q a]"]);
        } else {
            trio.pass(1);
            assert_eq!(trio.told(), ["21 -UNBLOCKED"]);
        }
    }
}

#[test]
fn a_lock_that_expires_is_offered_even_to_the_last_proposer() {
    let mut trio = waiting(&[(21, "LOCK.ACQUIRE l next PX 9000 BLOCK 0")]);
    trio.pass(1001);
    assert_eq!(trio.told(), NOTHING);
    assert_eq!(answer(&mut trio).len(), 1);
}

#[test]
fn a_later_start_does_not_answer_for_the_clients_of_an_earlier_one() {
    let mut trio = waiting(&[(21, "BLPOP q 0")]);
    trio.starts[1] = 2;
    trio.ask(22, "RPUSH q a");
    answer(&mut trio);
    assert_eq!(trio.ask(11, "LLEN q"), "1");
}
