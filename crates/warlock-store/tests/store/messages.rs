//! Clients that listen: to channels, to keyspace notifications, and to changes of keys.

use warlock_store::limits::{CHANNEL_LENGTH_MAX, PATTERNS_LENGTH_MAX, TRANSACTION_WORK_MAX};
use warlock_store::{Directive, FEATURE_VERSION};

use crate::trio::{NOTHING, Trio};

#[test]
fn every_node_counts_all_subscribers_and_tells_its_own() {
    let mut trio = Trio::new();
    trio.ask(11, "SUBSCRIBE news");
    trio.ask(21, "PSUBSCRIBE n*");
    trio.ask(22, "SSUBSCRIBE news");
    trio.restore();
    assert_eq!(trio.ask(31, "PUBLISH news 1"), "2");
    assert_eq!(trio.ask(31, "SPUBLISH news 2"), "1");
    let told = ["11 [message news 1]", "21 [pmessage n* news 1]", "22 [smessage news 2]"];
    assert_eq!(trio.told(), told);
    assert_eq!(trio.ask(31, "PUBSUB NUMSUB news none"), "[news 1 none 0]");
    trio.ask(11, "UNSUBSCRIBE");
    trio.direct(10, Directive::Absent(&2_u16.to_le_bytes()));
    assert_eq!(trio.told(), ["21 dismissed", "22 dismissed"]);
    assert_eq!(trio.ask(31, "PUBLISH news 3"), "0");
    assert_eq!(trio.replicas[2].reader.statistics().clients.topics, [0; 3]);
}

#[test]
fn a_transaction_that_is_taken_back_has_told_nothing() {
    let mut trio = Trio::new();
    trio.ask(11, "SUBSCRIBE news");
    trio.direct(21, Directive::Track);
    let too_much = format!("SETRANGE long {} x", 64 * TRANSACTION_WORK_MAX - 1);
    let mut commands = vec!["PUBLISH news 1", "SET k v"];
    commands.extend([&too_much[..], "DEL long"].repeat(20));
    assert_eq!(trio.transact(31, &commands), "-ERR");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn every_change_is_told_to_a_node_that_tracks_keys_and_nothing_else() {
    let mut trio = Trio::new();
    trio.direct(21, Directive::Track);
    for line in ["SET k v PX 10", "SADD s a", "SADD s a", "LPOP none", "DEL none", "RENAME s t"] {
        trio.ask(11, line);
    }
    assert_eq!(trio.told(), ["changed k", "changed s", "changed s", "changed t"]);
    trio.pass(10);
    assert_eq!(trio.told(), ["changed k"]);
    trio.ask(11, "SWAPDB 0 1");
    trio.ask(11, "FLUSHALL");
    assert_eq!(trio.told(), ["flushed", "flushed"]);
}

#[test]
fn keys_and_fields_that_expire_are_published_under_the_number_of_their_database() {
    let mut trio = Trio::new();
    trio.direct(31, Directive::Configure(b"notify-keyspace-events\nKxh\n"));
    trio.restore();
    trio.ask(11, "SET k v PX 10");
    trio.ask(11, "HSET h a 1 b 2");
    trio.ask(11, "HPEXPIRE h 20 FIELDS 1 a");
    trio.ask(11, "SWAPDB 0 3");
    trio.ask(21, "PSUBSCRIBE *");
    trio.pass(20);
    let told =
        ["21 [pmessage * __keyspace@3__:k expired]", "21 [pmessage * __keyspace@3__:h hexpired]"];
    assert_eq!(trio.told(), told);
}

#[test]
fn the_last_field_of_a_hash_expires_with_the_events_of_redis() {
    for (version, events) in [(5, &["expired"][..]), (FEATURE_VERSION, &["hexpired", "del"])] {
        let mut trio = Trio::new();
        trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
        trio.direct(31, Directive::Configure(b"notify-keyspace-events\nKgxh\n"));
        trio.ask(11, "HSETEX h PX 10 FIELDS 2 a 1 b 2");
        trio.ask(21, "SUBSCRIBE __keyspace@0__:h");
        trio.pass(20);
        let told = events.iter().map(|event| format!("21 [message __keyspace@0__:h {event}]"));
        assert_eq!(trio.told(), Vec::from_iter(told));
    }
}

#[test]
fn a_replaced_value_and_a_changed_type_are_published_in_the_order_of_redis() {
    let mut trio = Trio::new();
    trio.direct(31, Directive::Configure(b"notify-keyspace-events\nKg$soc\n"));
    trio.restore();
    trio.ask(21, "SUBSCRIBE __keyspace@0__:k");
    trio.ask(11, "SADD s a");
    trio.ask(11, "SET t v");
    for (line, events) in [
        ("SET k 1", "set"),
        ("SET k 2", "overwritten set"),
        ("INCR k", "incrby"),
        ("APPEND k x", "append"),
        ("SUNIONSTORE k s", "overwritten type_changed sunionstore"),
        ("COPY s k REPLACE", "copy_to overwritten"),
        ("RENAME t k", "rename_to overwritten type_changed"),
    ] {
        trio.ask(11, line);
        let told = events.split(' ').map(|it| format!("21 [message __keyspace@0__:k {it}]"));
        assert_eq!(trio.told(), Vec::from_iter(told), "{line}");
    }
}

#[test]
fn listeners_are_dismissed_when_their_node_has_no_room_for_a_message() {
    let mut trio = Trio::new();
    trio.ask(11, "SUBSCRIBE news");
    trio.replicas[0].applier.limit_events(1000);
    for length in [1, 1000, 1] {
        assert_eq!(trio.ask(21, &format!("PUBLISH news {}", "x".repeat(length))), "1");
    }
    assert_eq!(trio.told(), ["11 [message news x]", "0 dismissed"]);
}

#[test]
fn patterns_that_cost_too_much_keep_no_notification_from_a_channel() {
    let mut trio = Trio::new();
    trio.direct(31, Directive::Configure(b"notify-keyspace-events\nKE$\n"));
    trio.ask(11, "SUBSCRIBE __keyevent@0__:set");
    let costly = (0..1000).map(|number| format!(" *{number:03}{}*", "?".repeat(60)));
    trio.ask(21, &format!("PSUBSCRIBE{}", costly.collect::<String>()));
    let key = "k".repeat(8000);
    trio.ask(31, &format!("SET {key} v"));
    let told = trio.told();
    assert_eq!(told[1], format!("11 [message __keyevent@0__:set {key}]"));
    assert_eq!([&told[0], &told[2]], ["patterns untried"; 2]);
}

#[test]
fn names_and_patterns_have_limits() {
    let mut trio = Trio::new();
    let name = |length| format!("SUBSCRIBE {}", "c".repeat(length));
    assert_ne!(trio.ask(11, &name(CHANNEL_LENGTH_MAX)), "-ERR");
    assert_eq!(trio.ask(11, &name(CHANNEL_LENGTH_MAX + 1)), "-ERR");
    let pattern = |number| format!("PSUBSCRIBE {number:0CHANNEL_LENGTH_MAX$}");
    for number in 0..PATTERNS_LENGTH_MAX / CHANNEL_LENGTH_MAX as u64 {
        assert_ne!(trio.ask(11, &pattern(number)), "-ERR");
    }
    assert_eq!(trio.ask(21, "PSUBSCRIBE *"), "-ERR");
    assert_ne!(trio.ask(21, &pattern(0)), "-ERR", "it is there already");
}
