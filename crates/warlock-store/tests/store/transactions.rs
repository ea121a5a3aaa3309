//! Transactions: all of their commands or none, and none once a watched key was touched.

mod watches;

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::Transaction;
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{Head, Kind};
use warlock_store::limits::SHARDS;

use crate::small;

fn run(replica: &mut Replica, transaction: &Transaction) -> String {
    let words: Vec<&[u8]> = transaction.words().collect();
    String::from_utf8(replica.apply_entry(Head::of(Kind::Transaction), &words)).unwrap()
}

fn push(transaction: &mut Transaction, db: u8, line: &str) {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    with_request(&words, |request| transaction.push(db, request));
}

fn apply(replica: &mut Replica, line: &str) {
    replica.apply(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
}

/// Whether a transaction is executed that watched `key` before `between` was applied.
fn survives(between: &str) -> bool {
    let mut replica = Replica::new(small());
    apply(&mut replica, "SET watched 1");
    apply(&mut replica, "SET volatile 1 PX 100");
    let mut transaction = Transaction::default();
    let slot = replica.reader.next_slot();
    transaction.watch(0, b"watched", slot);
    transaction.watch(0, b"absent", slot);
    push(&mut transaction, 0, "SET watched mine");
    apply(&mut replica, between);
    let reply = run(&mut replica, &transaction);
    assert!(reply == "*1\r\n+OK\r\n" || reply == "*-1\r\n", "{reply:?}");
    reply != "*-1\r\n"
}

#[test]
fn whoever_touches_a_watched_key_prevents_the_transaction() {
    let touching = [
        "SET watched 1",
        "APPEND watched x",
        "EXPIRE watched 100",
        "DEL watched",
        "RENAME watched other",
        "RENAME volatile watched",
        "SET absent 1",
        "LPUSH absent 1",
        "MSET other 1 absent 1",
        "FLUSHDB",
        "FLUSHALL",
        "SWAPDB 0 1",
    ];
    for line in touching {
        assert!(!survives(line), "{line}");
    }
    let harmless = ["GET watched", "SET other 1", "DEL absent", "SETNX watched 2", "INCR volatile"];
    for line in harmless {
        assert!(survives(line), "{line}");
    }
}

#[test]
fn a_key_that_expired_while_it_was_watched_prevents_the_transaction() {
    let mut replica = Replica::new(small());
    apply(&mut replica, "SET lock me PX 100");
    let mut transaction = Transaction::default();
    transaction.watch(0, b"lock", replica.reader.next_slot());
    push(&mut transaction, 0, "SET done 1");
    replica.log_time_us += 101_000;
    assert_eq!(run(&mut replica, &transaction), "*-1\r\n");
}

/// What the state holds, as a restore would have it.
fn contents(replica: &Replica) -> (u64, u64, String) {
    let mut replies = String::new();
    for line in ["LRANGE jobs 0 -1", "GET n", "HGETALL h", "EXISTS big done other", "PTTL n"] {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let reply = replica.read(&words, replica.log_time_us).expect("nothing expires");
        replies += &String::from_utf8(reply).unwrap();
    }
    (replica.reader.used_bytes(), replica.reader.keys(0), replies)
}

#[test]
fn a_transaction_that_runs_out_of_memory_changes_nothing() {
    let mut replica = Replica::new(small());
    replica.batch(|applier| applier.limit_memory(&1_000_000_u64.to_le_bytes()));
    for line in ["RPUSH jobs one two", "SET n 5 PX 100000", "HSET h a 1 b 2"] {
        apply(&mut replica, line);
    }
    let before = contents(&replica);
    let mut transaction = Transaction::default();
    let moving = ["LPOP jobs", "INCR n", "PERSIST n", "DEL h", "RENAME n other", "SWAPDB 0 1"];
    for line in moving.into_iter().chain(["SETRANGE big 90000000 x", "RPUSH done one"]) {
        push(&mut transaction, 0, line);
    }
    assert!(run(&mut replica, &transaction).starts_with("-OOM "));
    assert_eq!(contents(&replica), before);
    let mut transaction = Transaction::default();
    push(&mut transaction, 0, "LPOP jobs");
    push(&mut transaction, 0, "RPUSH done one");
    assert_eq!(run(&mut replica, &transaction), "*2\r\n$3\r\none\r\n:1\r\n");
}

#[test]
fn a_flush_is_taken_back_like_anything_else_and_no_snapshot_sees_it() {
    let flushing = ["LPOP jobs", "SET other 1", "FLUSHALL", "SET n 6", "FLUSHDB", "SET h 1"];
    let too_large = ["SETRANGE big 90000000 x", "SET done 1"];
    let too_long = vec!["FLUSHALL"; 3000];
    for (end, reply) in [(&[][..], "*6"), (&too_large, "-OOM"), (&too_long, "-ERR the trans")] {
        let new = || Replica::new(warlock_store::new(SHARDS));
        let mut replica = new();
        replica.batch(|applier| applier.limit_memory(&1_000_000_u64.to_le_bytes()));
        for line in ["RPUSH jobs one two", "SET n 5 PX 100000", "HSET h a 1 b 2"] {
            apply(&mut replica, line);
        }
        let (before, digest) = (contents(&replica), replica.reader.digest());
        let snapshot = replica.applier.snapshot();
        let mut transaction = Transaction::default();
        flushing.iter().chain(end).for_each(|line| push(&mut transaction, 0, line));
        assert!(run(&mut replica, &transaction).starts_with(reply), "{reply}");
        assert_eq!(contents(&replica) == before, !end.is_empty(), "{reply}");
        apply(&mut replica, "SET n 7");
        let mut copy = new();
        copy.restore(&snapshot.collect::<Vec<_>>()).unwrap();
        assert_eq!(copy.reader.digest(), digest, "{reply}");
        // The accounts fit the tables, or there would be no snapshot.
        new().restore(&replica.applier.snapshot().collect::<Vec<_>>()).unwrap();
    }
}

#[test]
fn a_step_that_would_take_minutes_changes_nothing() {
    let mut replica = Replica::new(small());
    let members: String = (0..5000).map(|member| format!(" 1 {member}")).collect();
    apply(&mut replica, &format!("ZADD z{members}"));
    apply(&mut replica, "ZADD other 1 x");
    // Each member is found only in the last set.
    let difference =
        |sets: usize| format!("ZDIFFSTORE none {sets} z{} z", " other".repeat(sets - 2));
    let reply = |replica: &mut Replica, line: &str| {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        String::from_utf8(replica.apply(&words)).unwrap()
    };
    assert_eq!(reply(&mut replica, &difference(1000)), ":0\r\n");
    let refused = reply(&mut replica, &difference(2000));
    assert!(refused.starts_with("-ERR the command would work on too many elements"), "{refused}");
    let mut transaction = Transaction::default();
    for line in ["SET done 1", &difference(1000), &difference(1000), "SET done 2"] {
        push(&mut transaction, 0, line);
    }
    let refused = run(&mut replica, &transaction);
    assert!(refused.starts_with("-ERR the transaction would work on too many"), "{refused}");
    assert_eq!(reply(&mut replica, "EXISTS done"), ":0\r\n");
}

/// One pattern makes a name for each element, and a set may be named again and again.
#[test]
fn few_elements_are_much_work_if_they_are_long() {
    let mut replica = Replica::new(small());
    let members: String = (0..10_000).map(|member| format!(" {member}")).collect();
    let words = format!("SADD many{members}");
    replica.apply(&words.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    replica.apply(&[b"SADD", b"long", &[b'x'; 1_000_000]]);
    let pattern = [&[b'x'; 100_000][..], b"*"].concat();
    let mut intersection = vec![&b"ZINTERSTORE"[..], b"copy", b"3000"];
    intersection.resize(3003, b"long");
    for words in [&[&b"SORT"[..], b"many", b"BY", &pattern, b"STORE", b"copy"][..], &intersection] {
        let refused = String::from_utf8(replica.apply(words)).unwrap();
        assert!(refused.starts_with("-ERR the command would work on too many"), "{refused}");
    }
}

/// What is cut off from a reply does not pile up in memory.
#[test]
fn a_reply_that_grows_with_each_name_ends_where_it_may() {
    let mut replica = Replica::new(small());
    (1..=200).for_each(|entry| apply(&mut replica, &format!("XADD stream {entry} f v")));
    let mut words = vec![&b"XREAD"[..], b"STREAMS"];
    words.extend([&b"stream"[..]].repeat(5000));
    words.extend([&b"0"[..]].repeat(5000));
    replica.apply(&[b"HSET", b"hash", b"long", &[b'x'; 90_000]]);
    let fields = [&[&b"HMGET"[..], b"hash"][..], &[&b"long"[..]].repeat(100_000)].concat();
    replica.reader.limit_replies(100_000);
    for words in [words, fields] {
        let reply = replica.read(&words, replica.log_time_us).expect("nothing expires");
        let reply = String::from_utf8(reply).unwrap();
        assert!(reply.starts_with("-ERR the reply is longer"), "{}", &reply[..80]);
    }
}

/// A copy costs nothing, and so do a few words that have all of it read, made or removed.
#[test]
fn what_a_few_words_do_again_and_again_has_an_end() {
    let mut replica = Replica::new(small());
    apply(&mut replica, "SETRANGE text 50000000 x");
    for first in (0..40_000).step_by(10_000) {
        let members = || first..first + 10_000;
        let plain: String = members().map(|member| format!(" {member}")).collect();
        let scored: String = members().map(|member| format!(" {member} {member}")).collect();
        for words in [format!("SADD set{plain}"), format!("ZADD sorted{scored}")] {
            let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
            assert_eq!(replica.apply(&words), b":10000\r\n");
        }
        let words = format!("RPUSH list{plain}");
        replica.apply(&words.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    }
    (1..10_000).for_each(|entry| apply(&mut replica, &format!("XADD stream {entry} f v")));
    apply(&mut replica, "XGROUP CREATE stream g 0");
    apply(&mut replica, "XREADGROUP GROUP g me COUNT 10000 STREAMS stream >");
    replica.apply(&[b"RPUSH", b"long", &vec![b'x'; 4 << 20]]);
    replica.apply(&[b"ZADD", b"wide", b"0", &vec![b'x'; 4 << 20]]);
    let before = contents(&replica);
    for repeated in [
        &["XAUTOCLAIM stream g other 1000000000 0 COUNT 10000"][..],
        &["XREADGROUP GROUP g me COUNT 10000 STREAMS stream 0"],
        &["BITOP NOT copy text"],
        &["DEL copy", "SETRANGE copy 50000000 x"],
        &["DEL copy", "SETBIT copy 400000000 1"],
        &["DEL copy", "BITFIELD copy SET u8 400000000 1"],
        &["GETEX text"],
        &["RPOPLPUSH long long"],
        &["SORT long STORE copy"],
        &["ZRANGESTORE copy wide 0 -1"],
        &["COPY sorted copy REPLACE", "ZREMRANGEBYRANK copy 1 -1"],
        &["COPY sorted copy REPLACE", "ZPOPMIN copy 39999"],
        &["COPY set copy REPLACE", "SPOP copy 39999"],
        &["COPY list copy REPLACE", "LPOP copy 39999"],
        &["ZRANGESTORE copy sorted 0 -1"],
        &["SUNIONSTORE copy set"],
        &["GEOSEARCHSTORE copy sorted FROMLONLAT 0 0 BYRADIUS 40000 km"],
    ] {
        let mut transaction = Transaction::default();
        let lines = repeated.iter().cycle().take(600);
        lines.for_each(|line| push(&mut transaction, 0, line));
        let reply = run(&mut replica, &transaction);
        let start = reply.get(..80).unwrap_or(&reply);
        assert!(
            start.starts_with("-ERR the transaction would work on too"),
            "{repeated:?}: {start}"
        );
        assert_eq!(contents(&replica), before, "{repeated:?}");
    }
}

/// They hold up everybody behind them on the node whose client waits.
#[test]
fn reads_that_together_would_take_minutes_are_refused_from_some_point_on() {
    let mut replica = Replica::new(small());
    apply(&mut replica, &format!("SET a {}", "ab".repeat(2000)));
    apply(&mut replica, &format!("SET b {}", "ba".repeat(2000)));
    let mut transaction = Transaction::default();
    (0..30).for_each(|_| push(&mut transaction, 0, "LCS a b LEN"));
    push(&mut transaction, 0, "SET done 1");
    let replies = run(&mut replica, &transaction);
    assert_eq!(replies.matches(":3999").count(), 17, "{replies}");
    assert_eq!(replies.matches("would work on too many elements").count(), 13, "{replies}");
    assert!(replies.ends_with("+OK\r\n"), "what it writes is the same on all nodes");
}

#[test]
fn reads_of_long_names_count_by_their_length() {
    let mut replica = Replica::new(small());
    let long = vec![b'x'; 1 << 20];
    replica.batch(|applier| applier.limit_memory(&100_000_000_u64.to_le_bytes()));
    replica.reader.limit_replies(100_000);
    replica.apply(&[b"SADD", b"set", &long]);
    replica.apply(&[b"SET", &long, b"value"]);
    for line in ["SSCAN set 0 MATCH *y???????*", "SCAN 0 MATCH *y???????*", "RANDOMKEY"] {
        let mut transaction = Transaction::default();
        (0..200).for_each(|_| push(&mut transaction, 0, line));
        assert!(run(&mut replica, &transaction).contains("too many elements"), "{line}");
    }
}

#[test]
fn where_there_is_less_memory_a_step_works_on_less_also_after_a_restore() {
    let mut replica = Replica::new(small());
    let members: String = (0..5000).map(|member| format!(" 1 {member}")).collect();
    apply(&mut replica, &format!("ZADD z{members}"));
    apply(&mut replica, "ZADD other 1 x");
    let line = format!("ZDIFFSTORE none 1000 z{} z", " other".repeat(998));
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    assert_eq!(replica.apply(&words), b":0\r\n");
    replica.batch(|applier| applier.limit_memory(&400_000_000_u64.to_le_bytes()));
    let mut copy = Replica::new(small());
    copy.restore(&replica.applier.snapshot().collect::<Vec<_>>()).unwrap();
    for mut replica in [replica, copy] {
        assert!(replica.apply(&words).starts_with(b"-ERR the command would work on too many"));
    }
}

#[test]
fn what_is_deleted_in_a_transaction_can_be_read_in_it_however_much_it_is() {
    let mut replica = Replica::new(small());
    let mut transaction = Transaction::default();
    for key in 0..20 {
        apply(&mut replica, &format!("SETRANGE k{key} 9999999 x"));
        push(&mut transaction, 0, &format!("GET k{key}"));
        push(&mut transaction, 0, &format!("DEL k{key}"));
    }
    let replies = run(&mut replica, &transaction);
    assert!(replies.len() > 20 * 10_000_000 && !replies.contains("-ERR"), "{}", replies.len());
}

#[test]
fn the_databases_of_a_transaction_are_its_own() {
    let mut replica = Replica::new(small());
    let mut transaction = Transaction::default();
    push(&mut transaction, 0, "SET k zero");
    push(&mut transaction, 5, "SET k five");
    push(&mut transaction, 5, "LPUSH k x");
    push(&mut transaction, 0, "GET k");
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    let replies = format!("*4\r\n+OK\r\n+OK\r\n{wrong}$4\r\nzero\r\n");
    assert_eq!(run(&mut replica, &transaction), replies);
    assert_eq!((replica.reader.keys(0), replica.reader.keys(5)), (1, 1));
}

#[test]
fn a_restored_replica_knows_what_was_touched() {
    let mut replica = Replica::new(small());
    let slot = replica.reader.next_slot();
    apply(&mut replica, "SET watched theirs");
    let chunks: Vec<_> = replica.applier.snapshot().collect();
    let mut copy = Replica::new(small());
    copy.restore(&chunks).unwrap();
    let mut transaction = Transaction::default();
    transaction.watch(0, b"watched", slot);
    push(&mut transaction, 0, "SET watched mine");
    assert_eq!(run(&mut copy, &transaction), "*-1\r\n");
}

/// Whoever is told that there was no room for the reply is told that the command was executed.
#[test]
fn a_transaction_that_is_taken_back_says_so_however_long_its_reply_had_become() {
    let mut replica = Replica::new(small());
    apply(&mut replica, "SETRANGE text 50000000 x");
    let mut transaction = Transaction::default();
    (0..20).for_each(|_| push(&mut transaction, 0, "GETEX text"));
    let mut out = Vec::new();
    let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
    reply.bound(1000);
    with_request(&transaction.words().collect::<Vec<_>>(), |request| {
        replica.batch(|applier| applier.apply(Head::of(Kind::Transaction), request, &mut reply));
    });
    #[expect(clippy::disallowed_methods, reason = "this is the node's part")]
    let is_lost = reply.is_out_of_bounds();
    assert!(!is_lost);
    assert!(out.ends_with(b"it was not executed\r\n"));
}

#[test]
fn a_long_string_is_not_copied_to_find_that_it_is_something_else() {
    let mut replica = Replica::new(small());
    apply(&mut replica, "SETRANGE text 5000000 x");
    for line in ["INCR text", "INCRBYFLOAT text 1", "PFADD text a", "PFMERGE all text"] {
        let taken = allocation_counter::measure(|| apply(&mut replica, line));
        assert!(taken.bytes_total < 100_000, "{line}: {taken:?}");
    }
}

#[test]
fn subscriptions_are_taken_back_with_their_transaction() {
    let mut trio = crate::trio::Trio::new();
    trio.ask(11, "SUBSCRIBE kept");
    let changes = ["UNSUBSCRIBE", "SUBSCRIBE new", "PSUBSCRIBE n*", "PUBLISH new x"];
    let excessive = [&changes[..], &["EVAL return(string.rep(1,2^31-1)) 0"]].concat();
    assert_eq!(trio.transact(11, &excessive), "-ERR");
    assert_eq!(trio.told(), crate::trio::NOTHING);
    for _ in 0..2 {
        assert_eq!(trio.ask(21, "PUBSUB NUMSUB kept new"), "[kept 1 new 0]");
        assert_eq!(trio.ask(21, "PUBSUB NUMPAT"), "0");
        trio.restore();
    }
    let confirmations = "[[unsubscribe kept 0]] [[subscribe new 1]] [[psubscribe n* 2]]";
    assert_eq!(trio.transact(11, &changes), format!("[{confirmations} 2]"));
}

#[test]
fn feature_version_1_knows_no_stops() {
    let (mut replica, mut transaction) = (Replica::new(small()), Transaction::default());
    replica.applier.request_feature_version(1);
    push(&mut transaction, 0, "INCR n");
    transaction.push_stop(warlock_store::Stop::Look);
    assert!(run(&mut replica, &transaction).starts_with("-ERR the transaction was damaged"));
    replica.applier.request_feature_version(2);
    assert_eq!(run(&mut replica, &transaction), "*1\r\n:1\r\n");
}
