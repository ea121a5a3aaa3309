//! Clients that wait: who is served when, and who is not any more.

use warlock_store::Directive;
use warlock_store::limits::{BLOCKED_KEYS_MAX, BLOCKED_LENGTH_MAX, PRESENCE_PATIENCE_MS};

use crate::trio::{NOTHING, Trio, Who};

fn waiting(commands: &[(Who, &str)]) -> Trio {
    let mut trio = Trio::new();
    for (who, line) in commands {
        assert_eq!(trio.ask(*who, line), "", "{line}");
    }
    trio
}

#[test]
fn who_came_first_is_served_first_also_after_a_snapshot() {
    let mut trio = waiting(&[(31, "BLPOP q 0"), (11, "BRPOP other q 0"), (21, "BLPOP q 0")]);
    trio.restore();
    assert_eq!(trio.ask(12, "RPUSH q a"), "1");
    assert_eq!(trio.told(), ["31 [q a]"]);
    assert_eq!(trio.ask(12, "RPUSH q b c d"), "3");
    assert_eq!(trio.told(), ["11 [q d]", "21 [q b]"]);
    assert_eq!(trio.ask(12, "RPUSH other e"), "1");
    assert_eq!(trio.ask(12, "LRANGE q 0 -1"), "[c]");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn a_turn_at_one_key_takes_nothing_from_the_queue_of_another() {
    let mut trio = waiting(&[(11, "BLPOP a 0"), (21, "BLPOP a b 0")]);
    trio.transact(31, &["RPUSH b 2", "RPUSH a 1"]);
    assert_eq!(trio.told(), ["11 [a 1]", "21 [b 2]"]);
}

#[test]
fn of_keys_that_one_step_has_filled_the_first_named_is_taken() {
    let mut trio = waiting(&[(11, "BLPOP urgent other 0"), (21, "BLPOP other 0")]);
    trio.transact(31, &["RPUSH other 1", "RPUSH urgent 2"]);
    assert_eq!(trio.told(), ["11 [urgent 2]", "21 [other 1]"]);
}

#[test]
fn to_serve_clients_with_many_keys_is_no_short_step() {
    let keys: Vec<String> = (0..BLOCKED_KEYS_MAX).map(|number| format!("k{number}")).collect();
    let line = format!("BLPOP {} 0", keys.join(" "));
    let mut trio = waiting(&(11..20).map(|who| (who, &line[..])).collect::<Vec<_>>());
    assert!(trio.replicas[0].applier.is_crowded());
    trio.ask(21, "RPUSH k0 1 2 3 4 5 6 7 8");
    assert!(!trio.replicas[0].applier.is_crowded());
}

#[test]
fn nobody_is_served_in_the_middle_of_a_transaction() {
    let mut trio = waiting(&[(11, "BLPOP q 0")]);
    assert_eq!(trio.transact(21, &["RPUSH q a", "LPOP q", "BLPOP q 0"]), "[1 a nil]");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn whatever_brings_a_value_serves() {
    let mut trio =
        waiting(&[(11, "BLMOVE a b LEFT LEFT 0"), (21, "BLPOP b 0"), (31, "BZPOPMIN z 0")]);
    trio.ask(12, "SET z text");
    trio.ask(12, "RPUSH source x");
    trio.ask(12, "RENAME source a");
    assert_eq!(trio.told(), ["11 x", "21 [b x]"]);
    trio.transact(12, &["ZADD z2 5 m", "RENAME z2 z", "SWAPDB 0 1"]);
    assert_eq!(trio.told(), NOTHING);
    trio.ask(12, "SWAPDB 0 1");
    assert_eq!(trio.told(), ["31 [z m 5]"]);
}

#[test]
fn all_readers_of_a_stream_get_an_entry_and_one_of_each_group() {
    let mut trio = Trio::new();
    trio.ask(12, "XADD s 1-1 f old");
    trio.ask(12, "XGROUP CREATE s g $");
    trio.ask(11, "XREAD BLOCK 0 STREAMS s $");
    trio.ask(13, "XREAD BLOCK 0 STREAMS s 9-0");
    trio.ask(21, "XREADGROUP GROUP g one BLOCK 0 STREAMS s >");
    trio.ask(31, "XREADGROUP GROUP g two BLOCK 0 STREAMS s >");
    trio.ask(12, "XADD s 2-1 f new");
    assert_eq!(trio.told(), ["11 [[s [[2-1 [f new]]]]]", "21 [[s [[2-1 [f new]]]]]"]);
    trio.ask(12, "DEL s");
    assert_eq!(trio.told(), ["31 -NOGROUP"]);
}

#[test]
fn a_wait_ends_by_log_time() {
    let mut trio = waiting(&[(11, "BLPOP q 0.5"), (21, "BLPOP q 0.0001")]);
    let next = trio.replicas[2].applier.next_deadline_us();
    assert_eq!(next, Some(trio.replicas[2].log_time_us + 1000));
    trio.pass(499);
    assert_eq!(trio.told(), ["21 nil"]);
    trio.pass(1);
    assert_eq!(trio.told(), ["11 nil"]);
    assert_eq!(trio.replicas[0].reader.statistics().clients.blocked, 0);
}

#[test]
fn who_is_gone_gets_nothing() {
    let queue = [(11, "BLPOP q 0"), (21, "BLPOP q 0"), (31, "BLPOP q 0"), (12, "BLPOP q 0")];
    let mut trio = waiting(&queue);
    trio.direct(10, Directive::Cancel(&11_u64.to_le_bytes()));
    trio.direct(10, Directive::Absent(&2_u16.to_le_bytes()));
    assert_eq!(trio.told(), ["11 -UNBLOCKED", "21 -UNBLOCKED"]);
    trio.starts[2] = 2;
    trio.direct(30, Directive::Present);
    trio.ask(13, "RPUSH q a");
    assert_eq!(trio.told(), ["12 [q a]"]);
}

#[test]
fn a_client_is_unblocked_only_by_its_own_node() {
    let mut trio = waiting(&[(11, "BLPOP q 0"), (12, "BLPOP q 0")]);
    assert_eq!(trio.direct(21, Directive::TimeOut(&11_u64.to_le_bytes())), "0");
    assert_eq!(trio.direct(13, Directive::TimeOut(&11_u64.to_le_bytes())), "1");
    assert_eq!(trio.direct(13, Directive::Unblock(&12_u64.to_le_bytes())), "1");
    assert_eq!(trio.told(), ["11 nil", "12 -UNBLOCKED"]);
}

#[test]
fn under_a_new_master_a_client_keeps_its_place_until_its_node_has_answered() {
    let mut trio = waiting(&[(11, "BLPOP q 0"), (21, "BLPOP q 0")]);
    trio.change_master();
    trio.direct(20, Directive::Present);
    trio.ask(32, "RPUSH q a b");
    assert_eq!(trio.ask(31, "BLPOP q 0"), "", "others came first");
    trio.ask(32, "RPUSH q c");
    trio.restore();
    assert_eq!(trio.told(), NOTHING);
    trio.direct(10, Directive::Present);
    assert_eq!(trio.told(), ["11 [q a]", "21 [q b]", "31 [q c]"]);
}

#[test]
fn a_node_that_does_not_answer_a_new_master_gives_its_places_up() {
    let mut trio = waiting(&[(11, "BLPOP q 0"), (21, "BLPOP q 0")]);
    trio.change_master();
    trio.direct(20, Directive::Present);
    trio.ask(32, "RPUSH q a");
    trio.pass(PRESENCE_PATIENCE_MS - 1);
    trio.give_up(1);
    trio.pass(1);
    assert_eq!(trio.told(), NOTHING);
    trio.give_up(1);
    assert_eq!(trio.told(), ["11 -UNBLOCKED", "21 [q a]"]);
}

#[test]
fn a_command_that_waits_has_limits() {
    let mut trio = Trio::new();
    let keys = |count| format!("BLPOP {}0", "k ".repeat(count));
    assert_eq!(trio.ask(11, &keys(BLOCKED_KEYS_MAX)), "");
    assert_eq!(trio.ask(12, &keys(BLOCKED_KEYS_MAX + 1)), "-ERR");
    // The head of the entry, the number of words, their lengths, the name and the timeout.
    let around = 9 + 1 + (1 + 3 + 1) + "BLPOP0".len();
    let long = |length| format!("BLPOP {} 0", "k".repeat(length - around));
    assert_eq!(trio.ask(13, &long(BLOCKED_LENGTH_MAX)), "");
    assert_eq!(trio.ask(14, &long(BLOCKED_LENGTH_MAX + 1)), "-ERR");
    trio.restore();
    assert_eq!(trio.replicas[1].reader.statistics().clients.blocked, 2);
}

#[test]
fn an_entry_wakes_only_who_has_not_seen_its_id_at_every_mention_of_the_stream() {
    let mut trio = waiting(&[
        (11, "XREAD BLOCK 0 STREAMS a s 0 7"),
        (21, "XREAD BLOCK 0 STREAMS s s 9 6"),
        (31, "XREAD BLOCK 0 STREAMS s 7"),
    ]);
    trio.restore();
    trio.ask(12, "XADD s 6 f v");
    assert_eq!(trio.told(), NOTHING);
    trio.ask(12, "XADD s 7 f v");
    assert_eq!(trio.told(), ["21 [[s [[7-0 [f v]]]]]"]);
    trio.ask(12, "XADD s 8 f v");
    assert_eq!(trio.told(), ["11 [[s [[8-0 [f v]]]]]", "31 [[s [[8-0 [f v]]]]]"]);
}

const CLAIMING: &str = "XREADGROUP GROUP g second BLOCK 5000 CLAIM 1000 STREAMS s >";

#[test]
fn a_client_that_claims_gets_an_entry_when_that_has_become_idle() {
    let mut trio = Trio::new();
    trio.ask(12, "XGROUP CREATE s g 0 MKSTREAM");
    assert_eq!(trio.ask(11, "XREADGROUP GROUP g first BLOCK 0 STREAMS s >"), "");
    assert_eq!(trio.ask(21, CLAIMING), "");
    trio.pass(1500);
    trio.ask(12, "XADD s 1 f v");
    assert_eq!(trio.told(), ["11 [[s [[1-0 [f v]]]]]"]);
    trio.pass(900);
    trio.restore();
    assert_eq!(trio.told(), NOTHING);
    trio.pass(200);
    let told = trio.told();
    assert!(told.len() == 1 && told[0].starts_with("21 [[s [[1-0 [f v] 11"), "{told:?}");
    assert_eq!(trio.ask(12, "XPENDING s g"), "[1 1-0 1-0 [[second 1]]]");
}

#[test]
fn a_client_that_claims_waits_all_its_time_if_the_entry_is_confirmed() {
    let mut trio = Trio::new();
    for line in ["XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g first STREAMS s >"] {
        trio.ask(12, line);
    }
    assert_eq!(trio.ask(21, CLAIMING), "");
    trio.ask(12, "XACK s g 1");
    for _ in 0..4 {
        trio.pass(1200);
        assert_eq!(trio.told(), NOTHING);
    }
    trio.pass(300);
    assert_eq!(trio.told(), ["21 nil"]);
}

#[test]
fn a_reader_of_the_last_entry_of_an_empty_stream_waits_for_the_next() {
    let mut trio = waiting(&[(11, "XREAD BLOCK 0 STREAMS s +")]);
    trio.ask(12, "XADD s 1 f v");
    assert_eq!(trio.told(), ["11 [[s [[1-0 [f v]]]]]"]);
}
