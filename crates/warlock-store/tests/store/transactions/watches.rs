//! Watches that are registered in the log. The conformance checks have more, for every backend.

use std::collections::BTreeMap;

use warlock_resp::{Protocol, ReplyWriter, Value};
use warlock_store::conformance::{Draw, Replica, Words, with_request};
use warlock_store::entry::{ConnectionId, Head, Kind};
use warlock_store::limits::{EXPIRED_PER_BATCH, WATCH_KEPT_LONG_MS};
use warlock_store::{COMMANDS, Class, Directive, Group, Serial, Stop, Transaction, check};
use warlock_support::seeds::seed;
use warlock_support::{needs, redis};

use super::{apply, push, run};
use crate::differential::{Redis, UNCOMPARED};
use crate::{small, small_on};

fn words(line: &str) -> Words {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

fn watching(replica: &mut Replica, connection: u64, key: &str) -> Transaction {
    let mut transaction = Transaction::default();
    replica.watch(connection, &mut transaction, 0, key.as_bytes());
    transaction
}

#[test]
#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "Redis has a clock")]
fn random_commands_abort_the_transactions_that_they_abort_in_redis() {
    needs!(redis::oracle());
    let (redis, mut draw) = (Redis::start(), Draw(seed(5)));
    let (mut watcher, mut writer, dialect) = (redis.connect(), redis.connect(), redis.dialect());
    let specs = COMMANDS.iter().filter(|it| it.class == Class::Write);
    let specs = specs.filter(|it| {
        ![Group::Etcd, Group::Scripting, Group::Lock, Group::PubSub].contains(&it.group)
    });
    let specs = specs.filter(|it| dialect.has_command(it.name) && dialect.aborts_alike(it.name));
    let specs: Vec<_> = specs.filter(|it| !UNCOMPARED.iter().any(|no| no.0 == it.name)).collect();
    let (mut different, mut aborted) = (BTreeMap::new(), 0);
    for case in 0..100 {
        let mut replica = Replica::new(small_on(case));
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        replica.log_time_us = u64::try_from(now.as_micros()).unwrap();
        writer.pipeline(&[words("FLUSHALL")]);
        // A few commands, often, so that they find what they have written.
        let few: Vec<_> = (0..25).map(|_| draw.one(&specs)).collect();
        for _ in 0..200 {
            let command = draw.command_in(&few, dialect);
            let parts: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
            // Redis 7.2 sets a key whose date has passed, to expire it when it likes.
            let is_past = |pair: &[&[u8]]| pair[0].ends_with(b"XAT") && pair[1].len() < 12;
            if parts.windows(2).any(is_past) || with_request(&parts, check).is_err() {
                continue;
            }
            let (db, key) = draw.watched(&command);
            watcher
                .pipeline(&[words(&format!("SELECT {db}")), vec![b"WATCH".to_vec(), key.clone()]]);
            writer.pipeline(&[words("MULTI"), command.clone(), words("EXEC")]);
            let expected = watcher.pipeline(&[words("MULTI"), words("EXEC")])[1] == Value::Null;
            aborted += usize::from(expected);
            if replica.spoils(&command, db, &key) != expected {
                let (text, key) = (command.join(&b' '), key.escape_ascii());
                let text = format!("{}: {key} in {db}: {expected} in Redis", text.escape_ascii());
                different.insert(command[0].clone(), text);
            }
        }
    }
    assert!(different.is_empty(), "{:#?}", different.values());
    assert!(aborted > 1000, "only {aborted} were aborted");
}

/// Redis 7.2 lacks these commands. The results are those of Redis 8.8.
#[test]
fn a_deadline_of_a_field_counts_even_if_it_is_what_it_was() {
    let mut replica = Replica::new(small());
    for (line, is_aborted) in [
        ("HSETEX k FIELDS 1 f v", true),
        ("HSETEX k FIELDS 1 f v", true),
        ("HSETEX k FNX FIELDS 1 f w", false),
        ("HPERSIST k FIELDS 1 f", false),
        ("HGETEX k PERSIST FIELDS 1 f", false),
        ("HEXPIREAT k 9999999999 FIELDS 1 f", true),
        ("HEXPIREAT k 9999999999 FIELDS 1 f", true),
        ("HGETEX k EXAT 9999999999 FIELDS 1 f", true),
        ("HEXPIRE k 100 NX FIELDS 2 f g", false),
        ("HGETDEL k FIELDS 1 g", false),
    ] {
        assert_eq!(replica.spoils(&words(line), 0, b"k"), is_aborted, "{line}");
    }
}

#[test]
fn writes_to_other_keys_abort_nothing_for_a_minute() {
    let mut replica = Replica::new(small());
    let transaction = watching(&mut replica, 1, "job");
    let pairs: String = (0..50_000).map(|page| format!(" page:{page} html")).collect();
    apply(&mut replica, &format!("MSET{pairs}"));
    replica.log_time_us += 60_000_000;
    replica.db = 1;
    apply(&mut replica, "SET job other");
    assert!(!replica.aborts(&transaction));
}

#[test]
fn watching_again_hides_no_change() {
    let mut replica = Replica::new(small());
    let mut transaction = watching(&mut replica, 1, "k");
    apply(&mut replica, "SET k theirs");
    replica.watch(1, &mut transaction, 0, b"k");
    let later = watching(&mut replica, 2, "k");
    assert!(replica.aborts(&transaction));
    assert!(!replica.aborts(&later));
}

#[test]
fn a_registration_that_comes_late_hides_no_change() {
    let (mut replica, mut transaction) = (Replica::new(small()), Transaction::default());
    let (keys, slot) = ([&b"k"[..]].into_iter(), replica.reader.next_slot());
    let late = transaction.register((ConnectionId(1), 1), 0, keys, slot);
    transaction.distrust_registrations();
    assert!(!replica.aborts(&transaction));
    apply(&mut replica, "SET k theirs");
    replica.apply_entry(Head::of(Kind::Directive), &Directive::Watch(&late).words());
    assert!(replica.aborts(&transaction));
}

#[test]
fn no_record_outlives_its_use_and_no_change_is_missed_without_one() {
    let mut replica = Replica::new(small());
    apply(&mut replica, "DEL k");
    let empty = replica.reader.used_bytes();
    watching(&mut replica, 1, "unwatched");
    let executed = watching(&mut replica, 1, "k");
    assert!(replica.reader.used_bytes() > empty);
    assert!(!replica.aborts(&executed));
    assert_eq!(replica.reader.used_bytes(), empty);
    let [kept, changed] = [(2, "kept"), (3, "k")].map(|(id, key)| watching(&mut replica, id, key));
    replica.log_time_us += (WATCH_KEPT_LONG_MS + 1) * 1000;
    apply(&mut replica, "GET k");
    assert_eq!(replica.reader.used_bytes(), empty);
    apply(&mut replica, "SET k theirs");
    assert_eq!([replica.aborts(&kept), replica.aborts(&changed)], [false, true]);
}

#[test]
fn a_key_that_expired_before_it_was_watched_does_not_change_by_its_removal() {
    let mut replica = Replica::new(small());
    (0..3 * EXPIRED_PER_BATCH).for_each(|it| apply(&mut replica, &format!("SET early{it} v PX 1")));
    apply(&mut replica, "SET k v PX 2");
    replica.log_time_us += 5000;
    let transaction = watching(&mut replica, 1, "k");
    (0..3).for_each(|_| apply(&mut replica, "DEL k"));
    assert!(!replica.aborts(&transaction));
}

#[test]
fn a_write_that_is_taken_back_aborts_nothing() {
    let mut replica = Replica::new(small());
    replica.batch(|applier| applier.limit_memory(&1_000_000_u64.to_le_bytes()));
    let (transaction, mut undone) = (watching(&mut replica, 1, "k"), Transaction::default());
    for line in ["SET k v", "FLUSHALL", "SETRANGE big 90000000 x", "SET done 1"] {
        push(&mut undone, 0, line);
    }
    assert!(run(&mut replica, &undone).starts_with("-OOM "));
    assert!(!replica.aborts(&transaction));
}

#[test]
fn a_transaction_that_is_tried_first_does_not_abort_itself() {
    let [mut tried, mut plain] = [small(), small()].map(Replica::new);
    let [mut transaction, _] = [&mut tried, &mut plain].map(|replica| watching(replica, 1, "k"));
    push(&mut transaction, 0, "SET k mine");
    push(&mut transaction, 0, "EVAL for\ti=1,100000\tdo\tend 0");
    let (head, mut out) = (Head::of(Kind::Transaction), Vec::new());
    with_request(&transaction.words().collect::<Vec<_>>(), |request| {
        tried.batch(|applier| {
            let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
            assert!(!applier.try_apply(head, request, reply, &mut 10_000));
            applier.apply(head, request, reply);
        });
    });
    assert_eq!(run(&mut plain, &transaction).as_bytes(), out);
    assert_eq!(tried.reader.checkpoint(), plain.reader.checkpoint());
}

#[test]
fn a_commit_that_is_tried_first_runs_once_and_spares_no_later_transaction() {
    let [mut tried, mut plain] = [small(), small()].map(Replica::new);
    let [(watcher, numbers), _] = [&mut tried, &mut plain].map(|replica| {
        let numbers = ["SESSION.OPEN 9000", "LOCK.ACQUIRE l me PX 9000"].map(|line| {
            let reply = replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
            str::from_utf8(&reply[1..]).unwrap().trim().parse::<u64>().unwrap()
        });
        (watching(replica, 1, "k"), numbers)
    });
    let ([session, token], mut commit) = (numbers, Transaction::default());
    for line in ["INCR k", "EVAL for\ti=1,100000\tdo\tend 0", &format!("LOCK.RELEASE l {token}")] {
        push(&mut commit, 0, line);
    }
    commit.push_stop(Stop::Commit(b""));
    commit.execute_once(Serial::with_gaps(session, 1, 1, 0));
    let (head, mut out) = (Head::of(Kind::Transaction), Vec::new());
    with_request(&commit.words().collect::<Vec<_>>(), |request| {
        tried.batch(|applier| {
            let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
            assert!(!applier.try_apply(head, request, reply, &mut 10_000));
            applier.apply(head, request, reply);
        });
    });
    assert!(out.starts_with(b"*2\r\n+COMMITTED\r\n*2\r\n:1\r\n"), "{}", out.escape_ascii());
    assert_eq!(run(&mut plain, &commit).as_bytes(), out);
    assert_eq!(tried.reader.checkpoint(), plain.reader.checkpoint());
    assert!(tried.aborts(&watcher));
}

#[test]
fn an_entry_of_a_feed_aborts_who_watches_the_feed() {
    let mut replica = Replica::new(small());
    for (line, is_aborted) in [
        ("FEED.CREATE f PREFIX a", true),
        ("FEED.CREATE f PREFIX a", false),
        ("SET b v", false),
        ("SET a v", true),
        ("FLUSHDB", true),
        ("FEED.DROP f", true),
    ] {
        assert_eq!(replica.spoils(&words(line), 0, b"f"), is_aborted, "{line}");
    }
}
