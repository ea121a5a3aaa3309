//! What consoles and metrics learn of locks and sessions.

use std::collections::BTreeSet;

use warlock_store::limits::LOCK_PAGE_ROWS;
use warlock_store::{EndedHold, HoldEnd, LockChange, LockCounts};

use crate::trio::Trio;

/// The words of all pages of a scan, and the number of pages. `@` stands for the cursor.
fn scan(trio: &mut Trio, line: &str) -> (Vec<String>, usize) {
    let (mut cursor, mut all, mut pages) = ("0".to_owned(), Vec::new(), 0);
    loop {
        let page = trio.ask(11, &line.replace('@', &cursor)).replace(['[', ']'], "");
        let mut words = page.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap();
        all.extend(words);
        pages += 1;
        if cursor == "0" {
            return (all, pages);
        }
    }
}

/// The values of a field, in the order of the reply.
fn values(reply: &str, field: &str) -> String {
    let reply = reply.replace(['[', ']'], "");
    let words: Vec<&str> = reply.split(' ').collect();
    words.windows(2).filter(|it| it[0] == field).map(|it| it[1]).collect::<Vec<_>>().join(" ")
}

fn counts(trio: &Trio) -> [u64; 3] {
    let [first, others @ ..] = trio.replicas.each_ref().map(|it| it.reader.statistics().locks);
    assert_eq!(others, [first; 2]);
    let LockCounts { held, waiting, sessions, .. } = first;
    [held, waiting, sessions]
}

fn request_version(trio: &mut Trio, version: u32) {
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
}

#[test]
fn a_scan_has_each_lock_once_in_pages_of_limited_length() {
    let mut trio = Trio::new();
    let names: BTreeSet<String> = (0..450).map(|it| format!("job:{it}")).collect();
    for name in &names {
        trio.ask(11, &format!("LOCK.ACQUIRE {name} me PX 900000"));
    }
    let (found, pages) = scan(&mut trio, "LOCK.SCAN @ COUNT 100000");
    assert_eq!((found.len(), pages), (names.len(), names.len().div_ceil(LOCK_PAGE_ROWS)));
    assert_eq!(BTreeSet::from_iter(found), names);
    assert_eq!(scan(&mut trio, "LOCK.SCAN @ MATCH job:44? COUNT 3").0.len(), 10);
    for line in ["LOCK.SCAN x", "LOCK.SCAN 0 COUNT 0", "LOCK.SCAN 0 NOW", "SESSION.SCAN 0 WAITING"]
    {
        assert_eq!(trio.ask(11, line), "-ERR", "{line}");
    }
}

#[test]
fn locks_with_waiters_come_in_the_order_of_their_longest_waits() {
    let mut trio = Trio::new();
    let tokens =
        ["a", "b", "c", "d"].map(|it| trio.ask(11, &format!("LOCK.ACQUIRE {it} h PX 9000")));
    for (name, owner) in [("c", "first"), ("a", "second"), ("c", "third"), ("b", "fourth")] {
        trio.ask(21, &format!("LOCK.ACQUIRE {name} {owner} PX 9000 QUEUE 0"));
    }
    trio.restore();
    assert_eq!(scan(&mut trio, "LOCK.SCAN @ WAITING COUNT 1").0, ["c", "a", "b"]);
    trio.ask(11, &format!("LOCK.RELEASE c {}", tokens[2]));
    assert_eq!(scan(&mut trio, "LOCK.SCAN @ WAITING").0, ["a", "c", "b"]);
    let page = trio.ask(11, "LOCK.SCAN 0 WAITING MATCH c WITHINFO");
    assert_eq!(values(&page, "owner"), "first third");
}

#[test]
fn a_queue_is_read_in_parts_with_the_oldest_first() {
    let mut trio = Trio::new();
    trio.set_user("alice on nopass ~* +@all");
    trio.log_in(21, "alice");
    for number in 0..7 {
        let who = if number == 1 { 21 } else { 11 };
        trio.ask(who, &format!("LOCK.ACQUIRE pool o{number} PX 9000 PERMITS 3 QUEUE 0"));
    }
    let all = trio.ask(11, "LOCK.QUEUE pool");
    assert_eq!(values(&all, "owner"), "o0 o1 o2 o3 o4 o5 o6");
    assert!(values(&all, "user").starts_with("default alice default"), "{all}");
    for (limit, owners) in [("0 1", "o0 o3"), ("1 2", "o1 o2 o4 o5"), ("3 9", "o6"), ("99 9", "")] {
        let part = trio.ask(11, &format!("LOCK.QUEUE pool LIMIT {limit}"));
        assert_eq!(values(&part, "owner"), owners);
        assert_eq!([values(&part, "holder-count"), values(&part, "waiter-count")], ["3", "4"]);
    }
    let none = "[name free holder-count 0 holders [] waiter-count 0 waiters []]";
    assert_eq!(trio.ask(11, "LOCK.QUEUE free"), none);
}

#[test]
fn a_user_with_patterns_scans_only_its_own_sessions() {
    let mut trio = Trio::new();
    trio.set_user("alice on nopass ~a:* +@all");
    trio.log_in(21, "alice");
    let ids = [11, 21, 11].map(|who| trio.ask(who, "SESSION.OPEN 9000 NAME worker"));
    trio.ask(21, &format!("LOCK.ACQUIRE a:1 me SESSION {}", ids[1]));
    assert_eq!(scan(&mut trio, "SESSION.SCAN @ COUNT 2"), (ids.to_vec(), 2));
    let own = trio.ask(21, "SESSION.SCAN 0 WITHINFO");
    assert_eq!([values(&own, "id"), values(&own, "first-name")], [&ids[1], "a:1"]);
}

#[test]
fn a_force_with_a_token_ends_that_holder_and_no_other() {
    let mut trio = Trio::new();
    let [first, second] =
        ["one", "two"].map(|it| trio.ask(11, &format!("LOCK.ACQUIRE pool {it} PX 9000 PERMITS 2")));
    trio.ask(11, "LOCK.ACQUIRE pool three PX 9000 PERMITS 2 QUEUE 0");
    let force = format!("LOCK.FORCE pool stuck TOKEN {second}");
    assert_eq!(trio.ask(21, &force), "1");
    assert_eq!(trio.ask(21, &force), "-FENCED");
    assert_eq!(trio.ask(21, &format!("LOCK.FORCE other stuck TOKEN {first}")), "-FENCED");
    for line in ["LOCK.FORCE pool is stuck", "LOCK.FORCE pool stuck TOKEN"] {
        assert_eq!(trio.ask(21, line), "-ERR", "{line}");
    }
    let queue = trio.ask(11, "LOCK.QUEUE pool");
    assert_eq!([values(&queue, "owner"), values(&queue, "waiter-count")], ["one three", "0"]);
}

#[test]
fn what_feature_version_1_has_made_is_listed_after_the_upgrade() {
    let mut trio = Trio::new();
    request_version(&mut trio, 1);
    let session = trio.ask(11, "SESSION.OPEN 9000");
    let token = trio.ask(11, "LOCK.ACQUIRE a holder PX 9000");
    trio.ask(11, &format!("LOCK.ACQUIRE a waiter SESSION {session} QUEUE 0"));
    let force = format!("LOCK.FORCE a stuck TOKEN {token}");
    for line in [&force, "LOCK.SCAN 0", "LOCK.QUEUE a", "SESSION.SCAN 0"] {
        assert_eq!(trio.ask(11, line), "-ERR", "{line}");
    }
    request_version(&mut trio, 2);
    assert_eq!(trio.ask(11, "LOCK.SCAN 0 WAITING"), "[0 [a]]");
    assert_eq!(trio.ask(11, "SESSION.SCAN 0"), format!("[0 [{session}]]"));
    assert_eq!(trio.ask(11, &force), "1");
    trio.pass(10_000);
    trio.pass(1000);
    assert_eq!(counts(&trio), [0; 3]);
}

#[test]
fn counts_follow_grants_undone_scripts_and_snapshots() {
    let mut trio = Trio::new();
    let changes = |trio: &Trio| trio.replicas[0].applier.lock_news().changes.to_vec();
    trio.ask(11, "SESSION.OPEN 900000");
    trio.ask(11, "LOCK.ACQUIRE a one PX 9000 ALSO b");
    assert!(matches!(changes(&trio)[..], [LockChange::Granted { waited_ms: None, .. }]));
    trio.ask(11, "LOCK.ACQUIRE a two PX 100 QUEUE 0");
    assert_eq!(counts(&trio), [2, 1, 1]);
    let endless = "redis.call('LOCK.ACQUIRE','c','me','PX',9000)while\ttrue\tdo\tend";
    assert!(trio.ask(11, &format!("EVAL {endless} 0")).starts_with('-'));
    assert_eq!((counts(&trio), changes(&trio)), ([2, 1, 1], vec![]));
    trio.restore();
    assert_eq!(counts(&trio), [2, 1, 1]);
    trio.pass(50);
    trio.ask(11, "LOCK.FORCE b stuck");
    let [
        LockChange::Forcing(_),
        LockChange::Ended(EndedHold { end: HoldEnd::Forced, .. }),
        LockChange::Granted { waited_ms: Some(50..), .. },
    ] = changes(&trio)[..]
    else {
        panic!("{:?}", changes(&trio))
    };
    assert_eq!(counts(&trio), [1, 0, 1]);
}

#[test]
fn an_undone_script_leaves_holders_and_deadlines_as_they_were() {
    let mut trio = Trio::new();
    let session = trio.ask(11, "SESSION.OPEN 1000");
    let [released, extended] =
        ["a", "b"].map(|name| trio.ask(11, &format!("LOCK.ACQUIRE {name} one PX 1000")));
    trio.pass(500);
    let script = format!(
        "redis.call('SESSION.RENEW','{session}')redis.call('LOCK.RELEASE','a','{released}')\
         redis.call('LOCK.ACQUIRE','b','two','PX',9000,'QUEUE',0)\
         redis.call('LOCK.EXTEND','b','{extended}',9000)while\ttrue\tdo\tend"
    );
    assert!(trio.ask(11, &format!("EVAL {script} 0")).starts_with('-'));
    trio.replicas.iter().for_each(|replica| replica.applier.assert_counts());
    assert_eq!(counts(&trio), [2, 0, 1]);
    trio.pass(600);
    assert_eq!(counts(&trio), [0, 0, 0]);
}

#[test]
fn a_reader_without_an_estimate_of_log_time_gives_ages_as_of_the_last_batch() {
    let mut trio = Trio::new();
    trio.ask(11, "LOCK.ACQUIRE a one PX 9000");
    trio.ask(11, "LOCK.ACQUIRE a two PX 9000 QUEUE 0 ALSO b");
    trio.pass(50);
    for command in ["LOCK.INFO", "LOCK.QUEUE"] {
        let read = |now_us| trio.replicas[0].read(&[command.as_bytes(), b"b"], now_us).unwrap();
        assert_eq!(read(u64::MAX), read(trio.now_us()), "{command}");
    }
}

#[test]
fn a_watched_node_describes_each_change_in_order() {
    let mut trio = Trio::new();
    trio.replicas[1].applier.describe_changes(true);
    let token = trio.ask(11, "LOCK.ACQUIRE job one PX 9000");
    let undone = "EVAL redis.call('SET','undone',1)while\ttrue\tdo\tend 0";
    let release = format!("LOCK.RELEASE job {token}");
    for line in ["SET k v", "GET k", "LOCK.ACQUIRE job two PX 9000 QUEUE 0", undone, &release] {
        trio.ask(31, line);
    }
    trio.ask(11, "FLUSHDB");
    let told = ["granted job", "set k", "queued job", "released job", "granted job", "flushdb "];
    assert_eq!(trio.told(), told.map(|it| format!("live {it}")));
}
