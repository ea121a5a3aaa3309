//! The memory limit beside a backing Redis (T11, T12).

use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{Head, Kind};
use warlock_store::{Directive, FEATURE_VERSION, Measurement, Transaction};

use crate::generated::backing;
use crate::trio::show;

const MEMORY_MAX: u64 = 4_000_000;
const PUSH: &str = "EVAL return(redis.call('rpush','done','job')) 0";
const MOVE: &str = "EVAL return(redis.call('rpush','done',redis.call('lpop','queue'))) 0";
const RELEASE: &str = "EVAL return(redis.call('del','lock')) 0";

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn ask(replica: &mut Replica, line: &str) -> String {
    show(&replica.apply(&words(line)))
}

fn transact(replica: &mut Replica, lines: &[&str]) -> String {
    let mut transaction = Transaction::default();
    lines.iter().for_each(|line| with_request(&words(line), |it| transaction.push(0, it)));
    show(&replica.apply_entry(Head::of(Kind::Transaction), &Vec::from_iter(transaction.words())))
}

fn record(replica: &mut Replica, size: Measurement) {
    replica.apply_entry(Head::of(Kind::Directive), &Directive::Size(&size.encode()).words());
}

/// A replica with a queue, whose master has reported this size.
fn with_size(version: u32, bytes: u64) -> Replica {
    let mut replica = Replica::new(backing::plain());
    replica.applier.request_feature_version(version);
    replica.batch(|applier| applier.limit_memory(&MEMORY_MAX.to_le_bytes()));
    ask(&mut replica, "RPUSH queue a b c");
    record(&mut replica, Measurement { bytes, ..Measurement::default() });
    replica
}

#[test]
fn a_full_redis_refuses_whole_requests_and_serves_deletions_and_locks() {
    let replica = &mut with_size(FEATURE_VERSION, MEMORY_MAX);
    for line in ["SET a 1", PUSH] {
        assert_eq!(ask(replica, line), "-OOM", "{line}");
        assert_eq!(transact(replica, &["LPOP queue", line]), "-OOM", "{line}");
    }
    let named = "EVAL return(redis.call(unpack(ARGV))) 0 RPUSH done job";
    assert_eq!(transact(replica, &["LPOP queue", named]), "-OOM");
    assert_eq!(ask(replica, "SET lock token NX PX 9000"), "OK");
    assert_eq!(transact(replica, &["LPOP queue", RELEASE]), "[a 1]");
    // What has begun finishes, even if its source has not shown that it adds data.
    let hidden = "EVAL return(redis.call('rp'..'ush','done','job')) 0";
    assert_eq!(transact(replica, &["LPOP queue", hidden]), "[b 1]");
    assert_eq!(ask(replica, MOVE), "2");
}

#[test]
fn far_beyond_the_limit_a_script_that_would_add_data_does_not_begin() {
    let replica = &mut with_size(FEATURE_VERSION, 100 * MEMORY_MAX);
    let replies = [MOVE, "SET lock token NX PX 9000", RELEASE, "LLEN queue"];
    assert_eq!(replies.map(|line| ask(replica, line)), ["-OOM", "-OOM", "0", "3"]);
}

#[test]
fn a_transaction_cannot_go_far_beyond_the_limit() {
    let replica = &mut with_size(FEATURE_VERSION, MEMORY_MAX / 2);
    let lines = ["SETRANGE a 4000000 x", "SET b 1"];
    assert_eq!(transact(replica, &lines), "-OOM");
    assert_eq!(ask(replica, lines[0]), "4000001");
    assert_eq!(transact(replica, &lines), "[4000001 OK]", "the string does not grow again");
}

#[test]
fn a_string_that_a_transaction_overwrites_counts_once() {
    let replica = &mut with_size(FEATURE_VERSION, MEMORY_MAX / 2);
    let value = "x".repeat(200_000);
    for (line, is_taken) in [
        ("SETBIT bits 1600000 1".to_owned(), true),
        ("SETRANGE range 200000 x".to_owned(), true),
        (format!("SET whole {value}"), true),
        (format!("APPEND longer {value}"), false),
    ] {
        assert_eq!(transact(replica, &[&line[..]; 20]) != "-OOM", is_taken, "{line:.20}");
    }
}

#[test]
fn the_master_measures_after_large_writes_and_after_deletions() {
    let replica = &mut with_size(FEATURE_VERSION, 1);
    for (line, reply) in [("SETRANGE large 5000000 x", "-OOM"), ("DEL large", "OK")] {
        ask(replica, line);
        let [_, size] = replica.applier.redis_size_update().expect(line);
        record(replica, size);
        assert_eq!(ask(replica, "SET a 1"), reply, "{line}");
    }
}

#[test]
fn version_6_leaves_the_size_to_the_nodes() {
    let replica = &mut with_size(6, MEMORY_MAX);
    assert_eq!(ask(replica, "SETRANGE large 5000000 x"), "5000001");
    assert_eq!(replica.applier.redis_size_update(), None);
}
