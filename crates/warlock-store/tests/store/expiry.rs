//! Many keys with deadlines.

use warlock_store::conformance::{self, Replica};
use warlock_store::limits::EXPIRED_PER_BATCH;

use crate::small;

const KEYS: usize = 3 * EXPIRED_PER_BATCH;

fn filled() -> Replica {
    let mut replica = Replica::new(small());
    for key in 0..KEYS {
        replica.apply(&[b"SET", format!("key:{key}").as_bytes(), b"v", b"PX", b"100"]);
    }
    replica.apply(&[b"SET", b"stays", b"v"]);
    replica
}

fn text(replica: &mut Replica, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    String::from_utf8(replica.apply(&words)).unwrap()
}

#[test]
fn due_keys_are_absent_at_once_and_removed_in_steps() {
    let mut replica = filled();
    let mut twin = filled();
    let deadline_us = replica.log_time_us + 100_000;
    for replica in [&mut replica, &mut twin] {
        replica.log_time_us = deadline_us;
        assert_eq!(text(replica, "DBSIZE"), ":1\r\n");
        let left = u64::try_from(KEYS - EXPIRED_PER_BATCH).unwrap();
        assert_eq!(replica.reader.statistics().databases[0].expiring, left);
        assert_eq!(replica.applier.next_deadline_us(), Some(deadline_us));
        assert_eq!(replica.read(&[b"DBSIZE"], deadline_us), None, "only the applier can tell");
    }
    assert_eq!(replica.reader.checkpoint(), twin.reader.checkpoint());
    for key in 0..KEYS {
        let name = format!("key:{key}");
        let reply = replica.read(&[b"GET", name.as_bytes()], deadline_us);
        assert_eq!(reply.as_deref(), Some(&b"$-1\r\n"[..]), "{name}");
    }
    assert_eq!(replica.read(&[b"KEYS", b"*"], deadline_us).unwrap(), b"*1\r\n$5\r\nstays\r\n");
    assert_eq!(text(&mut replica, "KEYS *"), "*1\r\n$5\r\nstays\r\n");
    replica.batch(|_| {});
    assert_eq!(replica.reader.keys(0), 1);
    assert_eq!(replica.applier.next_deadline_us(), None);
    assert_eq!(replica.read(&[b"DBSIZE"], deadline_us).unwrap(), b":1\r\n");
}

#[test]
fn a_batch_at_the_deadline_hides_due_keys_from_its_start() {
    let mut replica = filled();
    let (start_us, reader) = (replica.log_time_us, replica.reader.clone());
    replica.log_time_us += 100_000;
    replica.batch(|_| {
        for key in 0..KEYS {
            let name = format!("key:{key}");
            // The reader's clock is behind, and most of the keys are not removed.
            let reply = conformance::read(&reader, 0, &[b"EXISTS", name.as_bytes()], start_us);
            assert_eq!(reply.as_deref(), Some(&b":0\r\n"[..]), "{name}");
        }
    });
}

#[test]
fn a_due_key_that_waits_for_removal_can_be_set_anew() {
    let mut replica = filled();
    replica.log_time_us += 100_000;
    // Whichever are removed first, some of these still wait.
    for key in (0..KEYS).step_by(100) {
        assert_eq!(text(&mut replica, &format!("SET key:{key} new NX")), "+OK\r\n");
        assert_eq!(text(&mut replica, &format!("GET key:{key}")), "$3\r\nnew\r\n");
    }
    let expected = format!(":{}\r\n", KEYS.div_ceil(100) + 1);
    assert_eq!(text(&mut replica, "DBSIZE"), expected);
    assert_eq!(replica.reader.statistics().databases[0].expiring, 0);
}

#[test]
fn the_next_deadline_is_the_earliest_of_all_databases() {
    let mut replica = Replica::new(small());
    let start_us = replica.log_time_us;
    let next = |replica: &Replica| {
        replica.applier.next_deadline_us().map(|deadline_us| deadline_us - start_us)
    };
    assert_eq!(next(&replica), None);
    text(&mut replica, "SET a v PX 300");
    replica.db = 7;
    text(&mut replica, "SET b v PX 200");
    assert_eq!(next(&replica), Some(200_000));
    text(&mut replica, "PEXPIRE b 400");
    assert_eq!(next(&replica), Some(300_000));
    text(&mut replica, "SET b v PX 100");
    text(&mut replica, "PERSIST b");
    assert_eq!(next(&replica), Some(300_000));
    replica.db = 0;
    text(&mut replica, "FLUSHDB");
    assert_eq!(next(&replica), None);
}

#[test]
#[should_panic(expected = "P5: s1 cannot be applied, s2 is next")]
fn a_slot_is_applied_once() {
    let mut replica = Replica::new(small());
    replica.batch(|_| {});
    replica.applier.begin_batch(1, replica.log_time_us, 0);
}

#[test]
#[should_panic(expected = "P5: s3 cannot be applied, s1 is next")]
fn no_slot_is_left_out() {
    let mut replica = Replica::new(small());
    replica.applier.begin_batch(3, replica.log_time_us, 0);
}

#[test]
#[should_panic(expected = "log time goes back")]
fn log_time_does_not_go_back() {
    let mut replica = Replica::new(small());
    replica.batch(|_| {});
    replica.log_time_us -= 1;
    replica.batch(|_| {});
}

#[test]
fn a_wrong_date_ends_no_time_to_live_and_what_it_ended_stays_gone() {
    const TEN_YEARS_US: i64 = 3652 * 86_400 * 1_000_000;
    let mut replica = Replica::new(small());
    let start_ms = replica.log_time_us / 1000;
    let date = (start_ms + 5000).to_string();
    text(&mut replica, "SET lock v PX 5000");
    for key in 0..KEYS {
        text(&mut replica, &format!("SET session:{key} v PXAT {date}"));
    }
    replica.applier.set_date_ahead(TEN_YEARS_US);
    assert_eq!(text(&mut replica, "DBSIZE"), ":1\r\n");
    let shown = start_ms + 5000 + TEN_YEARS_US.unsigned_abs() / 1000;
    assert_eq!(text(&mut replica, "PEXPIRETIME lock"), format!(":{shown}\r\n"));
    assert!(replica.reader.keys(0) > 1, "not all of them are removed yet");
    replica.applier.set_date_ahead(0);
    assert_eq!(text(&mut replica, "DBSIZE"), ":1\r\n");
    assert_eq!(text(&mut replica, "PTTL lock"), ":5000\r\n");
    text(&mut replica, &format!("SET session v PXAT {date}"));
    assert_eq!(text(&mut replica, "PEXPIRETIME session"), format!(":{date}\r\n"));
    assert_eq!(text(&mut replica, "EXPIRE lock 5 GT"), ":0\r\n", "it is no later");
    replica.applier.set_date_ahead(-3_000_000);
    replica.log_time_us += 5_000_000;
    assert_eq!(text(&mut replica, "EXISTS lock session"), ":1\r\n", "the date is not yet there");
}

#[test]
fn fields_keep_their_dates_from_feature_version_2_on() {
    for (version, moved_ms) in [(1, 200), (2, 0)] {
        let mut replica = Replica::new(small());
        replica.applier.request_feature_version(version);
        let date = replica.log_time_us / 1000 + 5000;
        text(&mut replica, &format!("HSETEX given PXAT {date} FIELDS 1 f v"));
        let dump = replica.apply(&[b"DUMP", b"given"]);
        let start = dump.iter().position(|byte| *byte == b'\n').unwrap() + 1;
        replica.apply(&[b"RESTORE", b"restored", b"0", &dump[start..dump.len() - 2]]);
        replica.applier.set_date_ahead(200_000);
        for key in ["given", "restored"] {
            let shown = text(&mut replica, &format!("HPEXPIRETIME {key} FIELDS 1 f"));
            assert_eq!(shown, format!("*1\r\n:{}\r\n", date + moved_ms), "{key}, {version}");
        }
    }
}

#[test]
fn fields_that_a_wrong_date_has_ended_stay_gone() {
    let mut replica = Replica::new(small());
    let date = replica.log_time_us / 1000 + 5000;
    text(&mut replica, "HSETEX crowd PX 5000 FIELDS 1 ttl v");
    for field in 0..KEYS {
        text(&mut replica, &format!("HSETEX crowd PXAT {date} FIELDS 1 {field} v"));
    }
    for ahead_us in [60_000_000, 0] {
        replica.applier.set_date_ahead(ahead_us);
        assert_eq!(text(&mut replica, "HKEYS crowd"), "*1\r\n$3\r\nttl\r\n");
    }
}

#[test]
fn due_fields_are_absent_at_once_however_many_are_removed_first() {
    let mut replica = Replica::new(small());
    text(&mut replica, "HSET crowd stays v");
    for field in 0..KEYS {
        replica.apply(&[b"HSET", b"crowd", format!("{field}").as_bytes(), b"v"]);
        let expire = format!("HPEXPIRE crowd 100 FIELDS 1 {field}");
        assert_eq!(text(&mut replica, &expire), "*1\r\n:1\r\n");
    }
    for line in ["HSET locks door me stays v", "HPEXPIRE locks 101 FIELDS 1 door", "HSET all f v"] {
        text(&mut replica, line);
    }
    text(&mut replica, "HPEXPIRE all 101 FIELDS 1 f");
    replica.log_time_us += 102_000;
    replica.batch(|_| {});
    assert!(replica.applier.next_deadline_us().is_some(), "most of the crowd is still there");
    let at = replica.log_time_us;
    for (line, reply) in [
        ("HGET locks door", "$-1\r\n"),
        ("HPTTL locks FIELDS 1 door", "*1\r\n:-2\r\n"),
        ("HLEN locks", ":1\r\n"),
        ("HKEYS locks", "*1\r\n$5\r\nstays\r\n"),
        ("HSCAN locks 0", "*2\r\n$1\r\n0\r\n*2\r\n$5\r\nstays\r\n$1\r\nv\r\n"),
        ("HRANDFIELD locks 9", "*1\r\n$5\r\nstays\r\n"),
        ("HDEL locks door", ":0\r\n"),
        ("EXISTS all", ":0\r\n"),
        ("SET all v NX", "+OK\r\n"),
        ("HSETNX locks door you", ":1\r\n"),
        ("HGET locks door", "$3\r\nyou\r\n"),
        ("HTTL locks FIELDS 1 door", "*1\r\n:-1\r\n"),
        ("HINCRBY crowd 2999 5", ":5\r\n"),
    ] {
        assert_eq!(text(&mut replica, line), reply, "{line}");
    }
    let read = replica.read(&[b"HGET", b"locks", b"stays"], at).expect("nothing there is due");
    assert_eq!(read, b"$1\r\nv\r\n");
    (0..9).for_each(|_| replica.batch(|_| {}));
    assert_eq!(replica.applier.next_deadline_us(), None);
    assert_eq!(
        text(&mut replica, "HMGET crowd stays 2999 7"),
        "*3\r\n$1\r\nv\r\n$1\r\n5\r\n$-1\r\n"
    );
    assert_eq!(text(&mut replica, "HLEN crowd"), ":2\r\n");
}

#[test]
fn a_field_that_was_dumped_with_a_time_beyond_all_others_is_refused() {
    let mut replica = Replica::new(small());
    let hash = b"\x18\0\0\0\0\0\0\0\x80\x01\x01\x01a\x011";
    let end = b"\x0c\0\x8f\x96\xbc\x22\xc2\x79\xca\xf9";
    let reply = replica.apply(&[b"RESTORE", b"h", b"0", &[&hash[..], end].concat()]);
    assert!(reply.starts_with(b"-ERR Bad data format"), "{}", reply.escape_ascii());
}

#[test]
fn what_was_swapped_expires_where_it_is_now() {
    let mut replica = Replica::new(small());
    for line in ["SET s 1 PX 60", "COPY s s DB 3", "HSET h f 1 g 2", "HPEXPIRE h 60 FIELDS 1 f"] {
        assert!(!text(&mut replica, line).starts_with('-'), "{line}");
    }
    for line in ["SWAPDB 2 3", "SWAPDB 0 1", "SWAPDB 1 5"] {
        assert_eq!(text(&mut replica, line), "+OK\r\n");
    }
    replica.log_time_us += 100_000;
    replica.batch(|_| {});
    assert_eq!(replica.applier.next_deadline_us(), None);
    assert_eq!([2, 5].map(|db| replica.reader.keys(db)), [0, 1]);
}

#[test]
fn who_does_not_know_the_time_leaves_what_depends_on_it_to_the_log() {
    let mut replica = Replica::new(small());
    for line in ["XADD jobs * f v", "XGROUP CREATE jobs g 0", "XREADGROUP GROUP g c STREAMS jobs >"]
    {
        assert!(!text(&mut replica, line).starts_with('-'), "{line}");
    }
    for line in ["SET lock me PX 1000", "SET key v", "HSET h f v"] {
        text(&mut replica, line);
    }
    let read = |line: &str| {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        replica.read(&words, u64::MAX)
    };
    for line in
        ["XPENDING jobs g IDLE 1000 - + 9", "XINFO CONSUMERS jobs g", "GET lock", "PTTL lock"]
    {
        assert_eq!(read(line), None, "{line}");
    }
    assert!(read("GET key").is_some() && read("HGET h f").is_some() && read("TTL key").is_some());
}

#[test]
fn field_deadlines_survive_a_restore_and_go_with_their_hash_in_every_form() {
    for (backend, length) in (0..3).flat_map(|it| [(it, 1), (it, 400), (it, 5000)]) {
        let [mut first, mut replica] = [(); 2].map(|()| Replica::new(crate::small_on(backend)));
        for key in [&b"kept"[..], b"replaced"] {
            let value = vec![b'v'; length];
            first.apply(&[b"HSETEX", key, b"PX", b"50", b"FIELDS", b"1", b"f", &value]);
        }
        replica.restore(&Vec::from_iter(first.applier.snapshot())).unwrap();
        replica.write_back().unwrap();
        // A string may begin as a hash with deadlines does.
        replica.apply(&[b"SET", b"replaced", b"\x80\x00\x01\x00"]);
        assert_eq!(replica.reader.keys(0), 2);
        replica.log_time_us += 60_000;
        replica.batch(|_| ());
        assert_eq!(replica.reader.keys(0), 1);
        assert_eq!(replica.apply(&[b"STRLEN", b"replaced"]), b":4\r\n");
    }
}
