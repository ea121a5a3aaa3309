//! Feeds have every change once and in order, stay bounded, and are alike on all replicas.

mod drawn;
mod memory;
mod resets;

use warlock_store::Directive;
use warlock_store::limits::{
    EXPIRED_PER_BATCH, FEED_AGE_MS_MAX, FEED_ENTRIES_PER_COMMAND, FEED_NAME_MAX, FEED_VALUE_MAX,
    FEEDS_MAX, FEEDS_PER_KEY,
};

use crate::trio::{NOTHING, Trio};

/// With the feed `f`, which has these options.
fn with_feed(options: &str) -> Trio {
    let mut trio = Trio::new();
    assert_eq!(trio.ask(11, &format!("FEED.CREATE f {options}")), "OK");
    trio
}

fn run(trio: &mut Trio, lines: &[&str]) {
    for line in lines {
        let reply = trio.ask(11, line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

/// The entries of a feed as `event key` or `event key=value`. Their ids must be consecutive.
fn changes(trio: &mut Trio, feed: &str) -> Vec<String> {
    let all = trio.ask(12, &format!("XRANGE {feed} - +"));
    let entries = all.split("]]").map(|it| it.trim_start_matches([' ', '[', ']']));
    let mut last = info(trio, feed, "max-deleted-entry-id");
    let entries = entries.filter(|it| !it.is_empty()).map(|entry| {
        let words: Vec<&str> = entry.split(' ').collect();
        assert_eq!([words[1], words[3], words[5]], ["[key", "event", "slot"], "{entry}");
        let (id, before) = (numbers(words[0]), numbers(&last));
        assert!(id.0 >= before.0 && id.1 == before.1 + 1, "{entry} behind {last}");
        words[0].clone_into(&mut last);
        let value = words.get(8).map(|value| format!("={value}")).unwrap_or_default();
        format!("{} {}{value}", words[4], words[2]).trim_end().to_owned()
    });
    entries.collect()
}

fn info(trio: &mut Trio, feed: &str, name: &str) -> String {
    let all = trio.ask(12, &format!("XINFO STREAM {feed}"));
    all.split(' ').skip_while(|word| *word != name).nth(1).unwrap().to_owned()
}

fn numbers(id: &str) -> (u64, u64) {
    let (ms, sequence) = id.split_once('-').unwrap();
    (ms.parse().unwrap(), sequence.parse().unwrap())
}

#[test]
fn an_entry_has_the_value_of_its_change_and_not_that_of_the_end_of_the_step() {
    let mut trio = with_feed("PREFIX a: VALUES");
    let slot = trio.replicas[0].reader.next_slot();
    trio.transact(21, &["SET a:1 x", "APPEND a:1 y", "SET b:1 x", "RENAME a:1 a:2", "DEL a:2"]);
    assert_eq!(trio.ask(12, "XRANGE f - +").matches(&format!("slot {slot}")).count(), 5);
    run(&mut trio, &["EVAL redis.call('incr','a:n')redis.call('incr','a:n') 0", "SADD a:s 1"]);
    let expected = "set a:1=x,append a:1=xy,rename_from a:1,rename_to a:2=xy,del a:2,\
                    incrby a:n=1,incrby a:n=2,sadd a:s";
    assert_eq!(changes(&mut trio, "f").join(","), expected);
}

#[test]
fn a_value_beyond_the_limit_is_left_out() {
    let mut trio = with_feed("PREFIX a VALUES");
    let longest = "v".repeat(FEED_VALUE_MAX);
    run(&mut trio, &[&format!("SET a {longest}"), "APPEND a v"]);
    assert_eq!(changes(&mut trio, "f"), [format!("set a={longest}"), "append a".to_owned()]);
}

#[test]
fn expiry_the_end_of_a_session_and_served_clients_count() {
    let mut trio = with_feed("PREFIX a:");
    let session = trio.ask(11, "SESSION.OPEN 50");
    run(&mut trio, &[&format!("SET a:s v SESSION {session}"), "SET a:t v PX 10"]);
    run(&mut trio, &["HSET a:h g v", "HSETEX a:h PX 20 FIELDS 1 f v"]);
    [10, 10, 31].into_iter().for_each(|ms| trio.pass(ms));
    assert_eq!(trio.ask(21, "BLMOVE q a:l LEFT LEFT 0"), "");
    run(&mut trio, &["RPUSH q x"]);
    let expected = "set a:s,set a:t,expire a:t,hset a:h,hset a:h,hexpire a:h,expired a:t,\
                    hexpired a:h,expired a:s,lpush a:l";
    assert_eq!(changes(&mut trio, "f").join(","), expected);
}

#[test]
fn a_key_that_is_replaced_before_its_removal_has_expired_once() {
    let mut trio = with_feed("PREFIX a VALUES");
    let pairs = (0..EXPIRED_PER_BATCH).map(|number| format!(" k{number} v")).collect::<String>();
    run(&mut trio, &[&format!("MSETEX {EXPIRED_PER_BATCH}{pairs} PX 1"), "SET b v"]);
    run(&mut trio, &["MSETEX 3 a1 v a2 v a3 v NX PX 2"]);
    trio.hold_up(2);
    trio.transact(11, &["SET a1 new", "RENAME b a2", "SREM a3 x"]);
    trio.pass(1);
    let expected = ["expired a1", "set a1=new", "expired a2", "rename_to a2=v", "expired a3"];
    assert_eq!(changes(&mut trio, "f")[6..], expected);
}

#[test]
fn a_hash_that_is_replaced_before_its_removal_has_lost_its_fields_once() {
    let mut trio = with_feed("PREFIX a VALUES");
    let pairs = (0..EXPIRED_PER_BATCH).map(|number| format!(" k{number} v")).collect::<String>();
    run(&mut trio, &["SET b v"]);
    let mut lines = vec![format!("MSETEX {EXPIRED_PER_BATCH}{pairs} PX 1")];
    lines.extend((1..=4).map(|number| format!("HSETEX a{number} PX 2 FIELDS 1 f v")));
    trio.transact(11, &Vec::from_iter(lines.iter().map(String::as_str)));
    trio.hold_up(2);
    trio.transact(11, &["SET a1 new", "RENAME b a2", "SREM a3 x", "DEL a4"]);
    let expected = "hexpired a1,del a1,set a1=new,hexpired a2,del a2,rename_to a2=v,\
                    hexpired a3,del a3,hexpired a4,del a4";
    assert_eq!(changes(&mut trio, "f")[8..].join(","), expected);
    let removals = trio.replicas[0].reader.statistics().removals;
    assert_eq!(removals.expired_fields, 4);
}

#[test]
fn feeds_do_not_feed_on_feeds() {
    let mut trio = with_feed("PREFIX f");
    run(&mut trio, &["FEED.CREATE f2 PREFIX f", "SET f3 v", "XGROUP CREATE f2 g 0"]);
    run(&mut trio, &["XREADGROUP GROUP g c STREAMS f2 >", "FEED.DROP f2", "SET f2 v"]);
    assert_eq!(changes(&mut trio, "f"), ["set f3", "set f2"]);
}

#[test]
fn a_step_that_is_taken_back_leaves_feeds_as_they_were() {
    let mut trio = with_feed("PREFIX a MAXLEN 2");
    run(&mut trio, &["SET a1 v", "SET a2 v"]);
    let before = trio.ask(11, "FEED.LIST");
    for change in [
        "'set','a3',1",
        "'feed.drop','f'",
        "'feed.create','g','prefix','a'",
        "'feed.create','f','prefix','a','maxlen',1",
        "'flushall'",
        "'swapdb',0,1",
    ] {
        let script = format!("redis.call({change})redis.call('del','a1');('x'):rep(2^31)");
        assert_eq!(trio.ask(11, &format!("EVAL {script} 0")), "-ERR");
        assert_eq!(trio.ask(11, "FEED.LIST"), before, "{change}");
        assert_eq!(changes(&mut trio, "f"), ["set a1", "set a2"], "{change}");
    }
    run(&mut trio, &["SET a3 v", "SET g v"]);
    assert_eq!(changes(&mut trio, "f"), ["set a2", "set a3"]);
}

#[test]
fn a_flush_or_a_swap_appends_reset_and_keeps_entries_and_groups() {
    let mut trio = with_feed("PREFIX a");
    run(&mut trio, &["SET a1 v", "XGROUP CREATE f g 0", "XREADGROUP GROUP g c STREAMS f >"]);
    trio.replicas.iter_mut().for_each(|replica| replica.write_back().unwrap());
    let snapshot = trio.replicas[2].applier.snapshot();
    let checkpoint = trio.replicas[2].reader.checkpoint();
    run(&mut trio, &["FLUSHDB", "SET a2 v", "SWAPDB 0 1", "SET a3 v", "SWAPDB 1 2"]);
    trio.transact(11, &["FLUSHALL", "SET a4 v"]);
    let mut other = Trio::new();
    other.replicas[0].restore(&snapshot.collect::<Vec<_>>()).unwrap();
    assert_eq!(other.replicas[0].reader.checkpoint(), checkpoint);
    trio.replicas.iter_mut().for_each(|replica| replica.write_back().unwrap());
    let expected = ["set a1", "reset", "set a2", "reset", "set a3", "reset", "set a4"];
    assert_eq!(changes(&mut trio, "f"), expected);
    assert!(trio.ask(11, "XPENDING f g").starts_with("[1 "));
    assert_eq!([0, 1, 2].map(|db| trio.replicas[0].reader.keys(db)), [2, 0, 0]);
}

#[test]
fn a_feed_goes_on_from_a_snapshot() {
    let mut trio = with_feed("PREFIX a VALUES MAXAGE 500");
    run(&mut trio, &["SET a 1"]);
    trio.hold_up(200);
    trio.restore();
    run(&mut trio, &["SET a 2"]);
    assert_eq!(trio.ask(11, "DEL f"), "-ERR");
    assert_eq!(changes(&mut trio, "f"), ["set a=1", "set a=2"]);
    trio.pass(300);
    assert_eq!(changes(&mut trio, "f"), ["set a=2"]);
}

#[test]
fn entries_age_while_nothing_is_written() {
    let mut trio = with_feed("PREFIX a MAXAGE 1000");
    run(&mut trio, &["SET a 1"]);
    trio.pass(999);
    assert_eq!(changes(&mut trio, "f"), ["set a"]);
    let wake_us = trio.replicas[0].applier.next_deadline_us().unwrap();
    assert!((1000..=100_000).contains(&(wake_us - trio.now_us())), "{wake_us}");
    trio.pass(1);
    assert_eq!(changes(&mut trio, "f"), NOTHING);
    let floor = info(&mut trio, "f", "max-deleted-entry-id");
    assert_eq!(floor, info(&mut trio, "f", "last-generated-id"));
    assert_eq!(trio.replicas[0].applier.next_deadline_us(), None);
}

#[test]
fn ids_grow_when_the_date_steps_back_and_when_a_feed_is_created_again() {
    let mut trio = with_feed("PREFIX a");
    let first = numbers(&info(&mut trio, "f", "last-generated-id"));
    trio.replicas.iter_mut().for_each(|it| it.applier.set_date_ahead(-5_000_000));
    run(&mut trio, &["SET a 1"]);
    assert_eq!(changes(&mut trio, "f"), ["set a"]);
    run(&mut trio, &["FEED.DROP f", "SET a 2", "FEED.CREATE f PREFIX a"]);
    assert_eq!(numbers(&info(&mut trio, "f", "max-deleted-entry-id")), (first.0, first.1 + 2));
}

#[test]
fn under_version_5_a_group_skips_what_was_trimmed() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(5));
    run(&mut trio, &["FEED.CREATE f PREFIX a MAXLEN 2"]);
    run(&mut trio, &["XGROUP CREATE f g $", "SET a1 v", "XREADGROUP GROUP g c STREAMS f >"]);
    let id = info(&mut trio, "f", "last-generated-id");
    run(&mut trio, &["MSET a2 v a3 v a4 v"]);
    assert!(trio.ask(11, "XINFO GROUPS f").ends_with("lag 2]]"));
    assert_eq!(trio.ask(11, "XREADGROUP GROUP g c STREAMS f 0"), format!("[[f [[{id} nil]]]]"));
    assert_eq!(trio.ask(11, "XAUTOCLAIM f g d 0 0"), format!("[0-0 [] [{id}]]"));
    assert_eq!(trio.ask(11, "XREADGROUP GROUP g c STREAMS f >").matches("event").count(), 2);
    assert!(trio.ask(11, "XINFO GROUPS f").ends_with("entries-read 4 lag 0]]"));
    assert_eq!(changes(&mut trio, "f"), ["set a3", "set a4"]);
}

#[test]
fn readers_that_wait_or_track_are_told() {
    let mut trio = with_feed("PREFIX a");
    run(&mut trio, &["XGROUP CREATE f g $"]);
    assert_eq!(trio.ask(21, "XREAD BLOCK 0 STREAMS f $"), "");
    assert_eq!(trio.ask(22, "XREADGROUP GROUP g c BLOCK 0 STREAMS f >"), "");
    assert_eq!(trio.direct(31, Directive::Track), "OK");
    run(&mut trio, &["SET a v"]);
    let entries = trio.ask(11, "XREAD STREAMS f 0");
    let woken = [21, 22].map(|who| format!("{who} {entries}"));
    assert_eq!(trio.told()[..4], [&woken[0], &woken[1], "changed a", "changed f"]);
    assert_eq!(trio.ask(22, "XREADGROUP GROUP g c BLOCK 0 STREAMS f >"), "");
    run(&mut trio, &["FEED.DROP f"]);
    assert_eq!(trio.told(), ["22 -NOGROUP", "changed f"]);
}

#[test]
fn a_copy_is_an_ordinary_stream() {
    let mut trio = with_feed("PREFIX a");
    run(&mut trio, &["SET a v", "COPY f copy", "SET a w"]);
    assert_eq!(changes(&mut trio, "copy"), ["set a"]);
    assert_eq!(trio.ask(11, "FEED.DROP copy"), "-ERR");
    assert_eq!(trio.ask(11, "DEL copy"), "1");
}

#[test]
fn a_cache_evicts_no_feed_and_stays_within_its_limit() {
    const MEMORY_MAX: u64 = 40_000;
    for policy in ["allkeys-random", "allkeys-lru"] {
        let mut trio = with_feed("PREFIX k VALUES");
        run(&mut trio, &["FEED.CREATE g PREFIX k", &format!("SET k {:020000}", 0), "DEL k"]);
        trio.direct(10, Directive::Limit(&MEMORY_MAX.to_le_bytes()));
        trio.direct(11, Directive::Configure(format!("maxmemory-policy\n{policy}\n").as_bytes()));
        assert_eq!(changes(&mut trio, "f"), ["del k"], "the lower limit holds at once");
        for number in 0..1500 {
            trio.ask(21, &format!("SET k{number} v"));
            if let Some(victims) = trio.replicas[0].applier.choose_victims() {
                trio.direct(10, Directive::Evict(&victims));
            }
        }
        let reader = trio.replicas[0].reader.clone();
        assert!(reader.used_bytes() < MEMORY_MAX && reader.keys(0) > 500, "{policy}");
        let last = changes(&mut trio, "g");
        assert!(last.iter().any(|it| it.starts_with("evicted k")), "{policy}: {last:?}");
        let added: u64 = info(&mut trio, "g", "entries-added").parse().unwrap();
        assert_eq!(added, 2 + 1500 + reader.statistics().removals.evicted, "{policy}");
    }
}

#[test]
fn limits_hold_exactly() {
    let mut trio = Trio::new();
    for (extra, reply) in [(1, "-ERR"), (0, "OK")] {
        let long = "x".repeat(FEED_NAME_MAX + extra);
        assert_eq!(trio.ask(11, &format!("FEED.CREATE {long} PREFIX p")), reply);
        assert_eq!(trio.ask(11, &format!("FEED.CREATE long PREFIX {long}")), reply);
        let age = FEED_AGE_MS_MAX + extra as u64;
        assert_eq!(trio.ask(11, &format!("FEED.CREATE old PREFIX p MAXAGE {age}")), reply);
    }
    for number in 3..FEEDS_MAX {
        let prefix = format!("{:02}", number / FEEDS_PER_KEY);
        run(&mut trio, &[&format!("FEED.CREATE f{number} PREFIX {prefix} MAXLEN 1")]);
    }
    assert_eq!(trio.ask(11, "FEED.CREATE more PREFIX more"), "-ERR");
    run(&mut trio, &["FEED.DROP old"]);
    assert_eq!(trio.ask(11, "FEED.CREATE more PREFIX 01:"), "-ERR");
    assert_eq!(trio.ask(11, "FEED.CREATE more PREFIX 0"), "-ERR");
    assert_eq!(trio.ask(11, "FEED.CREATE more PREFIX more"), "OK");
    let keys = " 01".repeat(FEED_ENTRIES_PER_COMMAND / FEEDS_PER_KEY);
    assert_eq!(trio.ask(11, &format!("DEL{keys}")), "0");
    assert_eq!(trio.ask(11, &format!("DEL{keys} 01")), "-ERR");
}

#[test]
fn a_feed_needs_the_right_to_its_name_and_to_its_whole_prefix() {
    for (rules, is_allowed) in [
        ("~f %R~app:*", true),
        ("~f ~a*", true),
        ("~f ~?p[pq]*", true),
        ("~f (%R~* +@all)", true),
        ("~f", false),
        ("~app:*", false),
        ("~f %W~app:*", false),
        ("~f ~app:", false),
        ("~f ~app:a*", false),
        ("~f ~app:?*", false),
        ("~f ~*:", false),
        ("~f ~app:\\*", false),
        ("~f (~app:* db=1)", false),
    ] {
        let mut trio = with_feed("PREFIX app:");
        trio.set_user(&format!("alice on nopass +@all {rules}"));
        trio.log_in(21, "alice");
        let [length, list] = ["XLEN f", "FEED.LIST"].map(|line| trio.ask(21, line));
        assert_eq!(length, if is_allowed { "0" } else { "-NOPERM" }, "{rules}");
        assert_eq!(list != "[]", is_allowed, "{rules}");
        // As for any command, one selector must allow all of it.
        let may_create = is_allowed && !rules.contains('(');
        assert_eq!(trio.ask(21, "FEED.CREATE f PREFIX app:") == "OK", may_create, "{rules}");
        assert_eq!(trio.ask(21, "FEED.DROP f") == "1", is_allowed, "{rules}");
    }
}

#[test]
fn a_blocked_reader_gets_nothing_without_the_right_to_the_prefix() {
    let mut trio = with_feed("PREFIX a");
    trio.set_user("alice on nopass +@all ~f ~later ~a*");
    [21, 22, 23].into_iter().for_each(|who| trio.log_in(who, "alice"));
    run(&mut trio, &["XGROUP CREATE f g $"]);
    assert_eq!(trio.ask(21, "XREAD BLOCK 0 STREAMS f $"), "");
    assert_eq!(trio.ask(22, "XREADGROUP GROUP g c BLOCK 0 STREAMS f >"), "");
    assert_eq!(trio.ask(23, "XREAD BLOCK 0 STREAMS later $"), "");
    trio.set_user("alice resetkeys ~f ~later");
    assert_eq!(trio.told(), ["21 -NOPERM", "22 -NOPERM"]);
    run(&mut trio, &["FEED.CREATE later PREFIX a", "SET a v"]);
    assert_eq!(trio.told(), ["23 -NOPERM"]);
}
