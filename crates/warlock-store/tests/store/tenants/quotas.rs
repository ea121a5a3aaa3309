//! Quotas of key prefixes (T8).

use warlock_store::access::{Act, Change};
use warlock_store::conformance::with_request;
use warlock_store::entry::{self, Head, Kind};
use warlock_store::limits::{PART_KEPT_MS, QUOTA_PREFIX_MAX, QUOTAS_MAX};
use warlock_store::{Directive, NAME_LENGTH, QuotaUse, Stop, Transaction};

use super::{BILLING, REPORTS, assert_no_room, assert_taken, flood, shared, shared_at, text};
use crate::trio::Trio;

pub(super) fn limit(trio: &mut Trio, prefix: &str, max_bytes: Option<u64>) -> String {
    let change = Change::Quota { prefix: prefix.into(), max_bytes };
    trio.direct(10, Directive::Admin(&Act::of_node("", vec![change]).encode()))
}

/// The first quota, which must be the same on all replicas and equal a recount.
pub(super) fn quota(trio: &Trio) -> QuotaUse {
    trio.replicas.iter().for_each(|replica| replica.applier.assert_counts());
    let [mut first, others @ ..] = trio.replicas.each_ref().map(|it| it.reader.quotas());
    assert!(others.iter().all(|other| *other == first));
    first.remove(0)
}

fn full() -> Trio {
    let mut trio = shared();
    let lines = ["SET r:lock token NX PX 9000", "RPUSH r:jobs a b c", "RPUSH list 1", "SADD set 1"];
    assert_taken(&mut trio, REPORTS, &lines);
    assert_eq!(limit(&mut trio, "r:", Some(10_000)), "OK");
    assert_taken(&mut trio, REPORTS, &["SETRANGE r:large 10000 x"]);
    trio
}

#[test]
fn a_full_quota_refuses_every_way_into_its_prefix() {
    let mut trio = full();
    let [session, token] =
        ["SESSION.OPEN 9000", "LOCK.ACQUIRE r:native web PX 9000"].map(|it| trio.ask(REPORTS, it));
    let (before, guarded) = (quota(&trio), format!("LOCK.GUARD r:native {token} SET r:new 1"));
    let lines = [
        "RPUSH r:jobs d",
        "MSET other 1 r:new 1",
        "RENAME list r:new",
        "RENAMENX list r:new",
        "COPY list r:new DB 3",
        "LMOVE list r:jobs LEFT LEFT",
        "BRPOPLPUSH list r:jobs 0",
        "SMOVE set r:new 1",
        "SUNIONSTORE r:new set",
        "ZUNIONSTORE r:new 1 set",
        "SORT list STORE r:new",
        "XGROUP CREATE r:new group $ MKSTREAM",
        "EVAL redis.call('set','r:undeclared',1) 0",
        "EVAL #!lua\nredis.call('set','r:undeclared',1) 0",
        &format!("SESSION.ONCE {session} 1 SET r:new 1"),
        &guarded,
    ];
    assert_no_room(&mut trio, REPORTS, &lines);
    for last in ["SET r:new 1", &guarded] {
        let lines = ["FLUSHALL", "SET other 1", "LOCK.ACQUIRE undone web PX 9000", last];
        assert_eq!(trio.transact(REPORTS, &lines), "-OOM");
    }
    assert_eq!((trio.ask(REPORTS, "EXISTS other r:new"), quota(&trio)), ("0".into(), before));
}

#[test]
fn a_full_quota_lets_consumers_renewals_and_other_prefixes_go_on() {
    let mut trio = full();
    let lines = [
        "SET r:lock token XX PX 9000",
        "LOCK.ACQUIRE r:native web PX 9000",
        "ETCD.TXN PUT r:etcd 1",
        "SET r r:value",
        "SORT r:jobs ALPHA",
        "COPY r:jobs copy",
        "LMOVE r:jobs r:active LEFT LEFT",
        "LMOVE r:jobs list LEFT LEFT",
        "EVAL return(redis.call('set','r:job',redis.call('lpop','r:jobs'))) 0",
        "RENAME r:large large",
        "SET r:new 1",
    ];
    assert_taken(&mut trio, REPORTS, &lines);
    assert_eq!(trio.transact(REPORTS, &["RENAME large r:large", "SET r:last 1"]), "[OK OK]");
    trio.restore();
    assert_no_room(&mut trio, REPORTS, &["SET r:more 1"]);
    assert_eq!([(); 2].map(|()| limit(&mut trio, "r:", None)), ["1", "0"]);
    trio.restore();
    assert_taken(&mut trio, REPORTS, &["SET r:more 1"]);
}

#[test]
fn a_script_that_begins_elsewhere_is_undone_far_beyond_the_limit() {
    let mut trio = full();
    let script = "EVAL redis.call('incr','id');redis.call('setrange',KEYS[1],4e5,'x') 1 r:@";
    assert_eq!(flood(&mut trio, REPORTS, script, "-OOM"), 2);
    assert_eq!(trio.transact(REPORTS, &[script]), "-OOM");
    assert_eq!(trio.ask(REPORTS, "GET id"), "2");
    let consumer = "EVAL redis.call('del','r:large');return(redis.call('incr','r:done')) 0";
    assert_taken(&mut trio, REPORTS, &[consumer]);
}

#[test]
fn no_request_takes_a_quota_far_beyond_its_limit() {
    let mut trio = shared();
    limit(&mut trio, "r:", Some(2_000_000));
    let [one, two] = [1, 2].map(|megabytes| text(megabytes * 1_000_000));
    let script = format!("EVAL {FOUR_MEGABYTES} 0");
    let together = format!("MSET r:a {two} other 1 r:b {two}");
    assert_no_room(&mut trio, REPORTS, &[&script, &together, &format!("RPUSH r:l {two} {two}")]);
    let lines = ["SET other 1", "SETRANGE r:a 2000000 x", "SETRANGE r:b 2000000 x"];
    assert_eq!(trio.transact(REPORTS, &lines), "-OOM");
    assert_eq!(trio.ask(REPORTS, "DBSIZE"), "0");

    let fitting = [
        format!("MSET r:a {one} other {two}{two}"),
        format!("PFADD r:count {two} {two}x"),
        format!("MSET r:a {two} r:a {two}"),
    ];
    assert_taken(&mut trio, REPORTS, &fitting.each_ref().map(String::as_str));
    assert_taken(&mut trio, REPORTS, &["DEL r:a"]);
    assert_eq!(trio.transact(REPORTS, &[&script, "DEL r:x r:y"]), "[nil 2]");
    quota(&trio);
}

#[test]
fn no_short_command_takes_a_quota_far_beyond_its_limit() {
    let mut trio = shared();
    limit(&mut trio, "r:", Some(100_000));
    let member = text(2_000_000);
    let sources = [format!("SADD set {member}"), format!("ZADD sorted 1 {member}")];
    assert_taken(&mut trio, REPORTS, &["SETRANGE large 2000000 x", "SET r:a 1", &sources[0]]);
    assert_taken(&mut trio, REPORTS, &[&sources[1]]);
    let token = trio.ask(REPORTS, "LOCK.ACQUIRE lock web PX 9000");
    let (before, guarded) = (quota(&trio), format!("LOCK.GUARD lock {token} COPY large r:b"));
    let lines = [
        "SETRANGE r:a 2000000 x",
        "SETBIT r:a 16000000 1",
        "BITFIELD r:a GET u8 0 SET i64 #250000 1",
        "COPY large r:a REPLACE",
        "RENAME large r:a",
        "BITOP NOT r:a large",
        "SUNIONSTORE r:a set",
        "ZRANGESTORE r:a sorted 0 -1",
        "SORT set ALPHA STORE r:a",
        &guarded,
    ];
    assert_no_room(&mut trio, REPORTS, &lines);
    assert_eq!((trio.ask(REPORTS, "EXISTS large r:a r:b"), quota(&trio)), ("2".into(), before));
    let fitting = ["COPY large other", "SETBIT large 16000000 1", "SETRANGE r:a 1000000 x"];
    assert_taken(&mut trio, REPORTS, &fitting);
}

const FOUR_MEGABYTES: &str =
    "redis.call('setrange','r:x',2e6,'x');redis.call('setrange','r:y',2e6,'x')";

#[test]
fn a_node_refuses_what_an_empty_quota_could_not_hold() {
    let mut trio = shared();
    limit(&mut trio, "r:", Some(1000));
    let value = text(600_000);
    let is_refused = |keys: &[&str], once: Option<Stop<'_>>| {
        let (mut transaction, mut encoded) = (Transaction::default(), Vec::new());
        for key in keys {
            let words = ["SET", key, &value].map(str::as_bytes);
            with_request(&words, |request| transaction.push(0, request));
        }
        once.into_iter().for_each(|stop| transaction.push_stop(stop));
        entry::encode(Head::of(Kind::Transaction), transaction.words(), &mut encoded);
        trio.replicas[0].reader.quota_refusal(&encoded).is_some()
    };
    assert!(is_refused(&["r:a", "s:a", "r:b"], None));
    assert!(!is_refused(&["r:a", "s:a", "r:a"], None));
    assert!(!is_refused(&["r:a", "r:b"], Some(Stop::Once(b"serial"))));
}

#[test]
fn the_parts_of_a_long_command_take_no_room_from_the_data() {
    let mut trio = shared();
    trio.direct(10, Directive::Configure(b"maxmemory\n1mb\nmaxmemory-policy\nallkeys-random\n"));
    assert_taken(&mut trio, BILLING, &["SETRANGE page 400000 x"]);
    let used = |trio: &Trio| trio.replicas.each_ref().map(|it| it.reader.used_bytes());
    let staged = |trio: &Trio| trio.replicas.each_ref().map(|it| it.reader.memory_use().staged > 0);
    let before = used(&trio);
    for (replica, name) in (0..3).flat_map(|replica| [(replica, 1), (replica, 2)]) {
        trio.replicas[replica].batch(|it| it.keep_part(&[name; NAME_LENGTH], &[0; 700_000]));
    }
    assert_eq!((used(&trio), staged(&trio)), (before, [true; 3]));
    trio.restore();
    assert_eq!((used(&trio), staged(&trio)), (before, [true; 3]));
    for replica in &mut trio.replicas {
        replica.batch(|it| drop(it.take_parts([&[1; NAME_LENGTH][..]].into_iter())));
    }
    assert_eq!(used(&trio), before);
    trio.pass(PART_KEPT_MS);
    assert_eq!((used(&trio), staged(&trio)), (before, [false; 3]));
    assert_eq!(trio.ask(BILLING, "DBSIZE"), "1");
}

#[test]
fn keys_are_counted_in_steps_while_they_change() {
    let mut trio = shared();
    let each =
        |words: fn(u32) -> String, step| String::from_iter((0..7000).step_by(step).map(words));
    trio.ask(REPORTS, &format!("MSET{}", each(|it| format!(" r:{it} 1"), 1)));
    limit(&mut trio, "r:", Some(1));
    assert!(!quota(&trio).is_counted && trio.replicas[0].applier.status().has_work_left);
    trio.restore();
    let longer = format!("MSET{}", each(|it| format!(" r:{it} {it:050} s:{it} 1"), 50));
    assert_taken(&mut trio, REPORTS, &[&longer]);
    limit(&mut trio, "s:", Some(1));
    let fewer = format!("DEL{}", each(|it| format!(" r:{it}"), 70));
    assert_taken(&mut trio, REPORTS, &[&fewer, "MOVE r:1 5", "PEXPIRE r:2 1", "SWAPDB 0 5"]);
    trio.pass(5);
    let reader = &trio.replicas[0].reader;
    assert!(quota(&trio).is_counted);
    assert_eq!(
        reader.quotas().iter().map(|it| it.used_bytes).sum::<u64>(),
        reader.memory_use().keys
    );
    let before = quota(&trio).used_bytes;
    trio.ask(REPORTS, "FLUSHDB");
    assert!((before - 100..before).contains(&quota(&trio).used_bytes));
    trio.ask(REPORTS, "FLUSHALL");
    assert_eq!(quota(&trio).used_bytes, 0);
}

#[test]
fn a_producer_with_a_quota_evicts_nothing() {
    let mut trio = shared();
    trio.direct(10, Directive::Configure(b"maxmemory\n1mb\nmaxmemory-policy\nallkeys-lru\n"));
    limit(&mut trio, "r:", Some(400_000));
    assert_taken(&mut trio, BILLING, &["SETRANGE page 400000 x"]);
    let taken = flood(&mut trio, REPORTS, "SETRANGE r:@ 20000 x", "-OOM");
    assert_eq!(trio.replicas[0].applier.choose_victims(), None);
    assert_eq!(trio.ask(BILLING, "DBSIZE"), (taken + 1).to_string());
}

#[test]
fn quotas_have_limits_and_need_their_feature_version() {
    assert_eq!(limit(&mut shared_at(3), "r:", Some(1)), "-ERR");
    let mut trio = full();
    for prefix in ["", "r", "r:inner", "s:*", &text(QUOTA_PREFIX_MAX + 1)] {
        assert_eq!(limit(&mut trio, prefix, Some(1)), "-ERR", "{prefix}");
    }
    assert_eq!(limit(&mut trio, "r:", Some(0)), "-ERR");
    assert_eq!(limit(&mut trio, &text(QUOTA_PREFIX_MAX), Some(u64::MAX)), "OK");
    (2..QUOTAS_MAX).for_each(|it| assert_eq!(limit(&mut trio, &format!("{it}:"), Some(1)), "OK"));
    assert_eq!(limit(&mut trio, "s:", Some(1)), "-ERR");
    assert_eq!(limit(&mut trio, "r:", Some(20_000)), "OK");
    assert_taken(&mut trio, REPORTS, &["SET r:more 1"]);
}
