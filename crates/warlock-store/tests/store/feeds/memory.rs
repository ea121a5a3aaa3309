//! History gives way to data.

use std::ops::Range;

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::conformance::with_request;
use warlock_store::entry::{Head, Kind, User};
use warlock_store::{Directive, MemoryUse};

use super::{changes, info, numbers, run, with_feed};
use crate::trio::Trio;

const LIMIT: u64 = 400_000;
const ACQUIRE: &str = "LOCK.ACQUIRE job me PX 1000";

fn limit(trio: &mut Trio, bytes: u64, policy: &str) {
    let settings = format!("maxmemory-policy\n{policy}\n");
    assert_eq!(trio.direct(11, Directive::Configure(settings.as_bytes())), "OK");
    trio.direct(10, Directive::Limit(&bytes.to_le_bytes()));
}

/// Writes keys of about a hundredth of the limit each, and evicts as a master would.
fn write(trio: &mut Trio, keys: Range<u32>, options: &str) {
    for key in keys {
        run(trio, &[&format!("SET k{key} {:03900}{options}", 0)]);
        if let Some(victims) = trio.replicas[0].applier.choose_victims() {
            trio.direct(10, Directive::Evict(&victims));
        }
    }
}

fn memory(trio: &Trio) -> MemoryUse {
    let memory = trio.replicas[0].reader.memory_use();
    assert_eq!(memory.total(), trio.replicas[0].reader.used_bytes());
    memory
}

#[test]
fn data_that_fits_is_neither_refused_nor_evicted_under_any_policy() {
    let policies = "noeviction allkeys-random allkeys-lru allkeys-lfu volatile-random \
                    volatile-ttl volatile-lru volatile-lfu";
    for policy in policies.split(' ') {
        let mut trio = with_feed("PREFIX k VALUES");
        limit(&mut trio, LIMIT, policy);
        run(&mut trio, &["FEED.CREATE g PREFIX k VALUES", "FEED.CREATE quiet PREFIX q"]);
        run(&mut trio, &["SET q v", "XGROUP CREATE f readers 0"]);
        write(&mut trio, 0..60, " EX 1000");
        run(&mut trio, &["XREADGROUP GROUP readers one STREAMS f >"]);
        let position = numbers(&info(&mut trio, "f", "last-generated-id"));
        trio.restore();
        write(&mut trio, 60..90, " EX 1000");
        run(&mut trio, &[ACQUIRE]);
        assert!(memory(&trio).total() < LIMIT, "{policy}");
        assert_eq!(trio.replicas[0].reader.statistics().removals.evicted, 0, "{policy}");
        assert_eq!(changes(&mut trio, "quiet"), ["set q"], "{policy}");
        assert!(!changes(&mut trio, "f").is_empty(), "{policy}");
        assert!(numbers(&info(&mut trio, "f", "max-deleted-entry-id")) > position, "{policy}");
        assert!(trio.ask(11, "XREADGROUP GROUP readers one STREAMS f 0").contains("event reset"));
    }
}

#[test]
fn a_lower_limit_takes_even_the_newest_entry_if_no_key_can_be_evicted() {
    for policy in ["noeviction", "volatile-random", "volatile-lru"] {
        let mut trio = with_feed("PREFIX k VALUES");
        write(&mut trio, 0..90, "");
        let tight = memory(&trio).keys + 3000;
        limit(&mut trio, tight, policy);
        assert!(memory(&trio).total() < tight, "{policy}");
        run(&mut trio, &[ACQUIRE]);
        let floor = info(&mut trio, "f", "max-deleted-entry-id");
        assert_eq!(floor, info(&mut trio, "f", "last-generated-id"));
    }
}

#[test]
fn a_lock_is_granted_in_the_batch_that_needs_the_memory_of_a_feed() {
    let mut trio = with_feed("PREFIX k VALUES");
    limit(&mut trio, LIMIT, "noeviction");
    write(&mut trio, 0..60, "");
    let head = Head { kind: Kind::Command(0), user: User::ANONYMOUS, caller: None, arrival: None };
    let mut replies = Vec::new();
    trio.replicas[0].batch(|applier| {
        for line in [&format!("SET large {}", "x".repeat(100_000)), ACQUIRE] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let mut reply = ReplyWriter::new(&mut replies, Protocol::Resp2);
            with_request(&words, |request| applier.apply(head, request, &mut reply));
        }
    });
    assert!(replies.starts_with(b"+OK\r\n:"), "{}", replies.escape_ascii());
}

#[test]
fn a_feed_that_has_filled_the_memory_under_version_2_shrinks_with_the_upgrade() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(2));
    run(&mut trio, &["FEED.CREATE f PREFIX k VALUES"]);
    limit(&mut trio, LIMIT, "noeviction");
    write(&mut trio, 0..85, "");
    assert_eq!(trio.ask(11, ACQUIRE), "-OOM");
    trio.restore();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(3));
    trio.pass(1);
    run(&mut trio, &[ACQUIRE]);
}

#[test]
fn a_shared_object_loses_its_history_and_its_readers_get_the_state() {
    let mut trio = Trio::new();
    limit(&mut trio, LIMIT, "noeviction");
    let client = format!("{}-{:016x}", trio.now_us() / 1000 + 86_400_000, 1);
    run(&mut trio, &[&format!("SHARED.APPLY n {client} 1 INCRBY 1")]);
    let state = trio.ask(11, "SHARED.READ n");
    let position = state.split(' ').skip_while(|word| !word.ends_with("position")).nth(1).unwrap();
    let read = format!("SHARED.READ n {position}");
    run(&mut trio, &[&format!("SHARED.APPLY n {client} 2{}", " INCRBY 1".repeat(1000))]);
    let before = memory(&trio);
    trio.restore();
    assert_eq!(memory(&trio).object_history, before.object_history);
    assert!(trio.ask(11, &read).starts_with("[events"));
    limit(&mut trio, before.total() - 1, "noeviction");
    assert_eq!(memory(&trio).object_history, 0);
    assert!(trio.ask(11, &read).contains("members"));
    assert_eq!(trio.ask(11, "GET n"), "1001");
    run(&mut trio, &[ACQUIRE]);
}

#[test]
fn the_counted_history_equals_that_of_a_restored_replica() {
    let mut trio = with_feed("PREFIX k VALUES");
    for change in ["'flushall'", "'swapdb',0,1", "'copy','f','copy'", "'feed.drop','f'"] {
        for ending in [";('x'):rep(2^31)", ""] {
            write(&mut trio, 0..2, "");
            trio.ask(11, &format!("EVAL redis.call({change}){ending} 0"));
            trio.replicas.iter_mut().for_each(|replica| replica.write_back().unwrap());
            let counted = memory(&trio).feeds;
            trio.restore();
            let measured = trio.replicas.each_ref().map(|it| it.reader.memory_use().feeds);
            assert_eq!(measured, [counted; 3], "{change}{ending}");
        }
    }
    assert_eq!(memory(&trio).feeds, 0);
}

#[test]
fn a_user_is_shown_the_sizes_of_only_the_feeds_that_it_may_read() {
    let mut trio = with_feed("PREFIX k");
    for (rules, shown) in [("~f ~k*", 1), ("~f", 0), ("~k*", 0)] {
        trio.set_user(&format!("alice on nopass +@all resetkeys {rules}"));
        let access = trio.replicas[0].reader.access();
        let alice = access.users.named(b"alice").unwrap();
        assert_eq!(memory(&trio).feeds_shown_to(alice).len(), shown, "{rules}");
    }
}
