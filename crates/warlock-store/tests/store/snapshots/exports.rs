//! Snapshots as RDB files. Real servers load them in the integration tests.

use std::collections::BTreeMap;
use std::io::{self, Cursor};

use warlock_rdb::write::Dialect;
use warlock_rdb::{Error, Event};
use warlock_store::conformance::Replica;
use warlock_store::{ExportOptions, Exported, export};

use crate::{small, small_on};

/// The deadline and the events of each key, by database and name.
type Keys = BTreeMap<(u64, String), (Option<u64>, Vec<String>)>;

fn apply(replica: &mut Replica, line: &str) -> Vec<u8> {
    let reply = replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    assert!(!reply.starts_with(b"-"), "{line}: {}", reply.escape_ascii());
    reply
}

fn run(replica: &mut Replica, lines: &str) {
    lines.split(", ").for_each(|line| drop(apply(replica, line)));
}

fn number(replica: &mut Replica, line: &str) -> Option<u64> {
    String::from_utf8(apply(replica, line)).unwrap()[1..].trim().parse().ok()
}

fn convert(chunks: Vec<Vec<u8>>, options: ExportOptions) -> (io::Result<Exported>, Vec<u8>) {
    let (mut scratch, mut file) = (Cursor::new(Vec::new()), Vec::new());
    (export(&mut chunks.into_iter().map(Ok), options, &mut scratch, &mut file), file)
}

/// The keys and the libraries of an export.
fn exported(replica: &mut Replica, options: ExportOptions) -> (Exported, Keys, usize) {
    let (summary, file) = convert(replica.applier.snapshot().collect(), options);
    let (mut keys, mut current, mut libraries) = (Keys::new(), (0, String::new()), 0);
    warlock_rdb::read_file::<Error>(&mut &file[..], &mut |event| {
        match event {
            Event::Key { database, key, deadline_ms } => {
                current = (database, String::from_utf8(key.to_vec()).unwrap());
                assert!(keys.insert(current.clone(), (deadline_ms, Vec::new())).is_none());
            }
            Event::Library(_) => libraries += 1,
            other => keys.get_mut(&current).unwrap().1.push(format!("{other:?}")),
        }
        Ok(())
    })
    .unwrap();
    keys.values_mut().for_each(|(_, events)| events.sort());
    (summary.unwrap(), keys, libraries)
}

fn dumped(replica: &mut Replica, key: &str) -> Vec<String> {
    let (reply, mut events) = (apply(replica, &format!("DUMP {key}")), Vec::new());
    let payload = warlock_resp::Frames::body(&reply).strip_suffix(b"\r\n").unwrap();
    warlock_rdb::read_dump::<Error>(payload, &mut |event| {
        events.push(format!("{event:?}"));
        Ok(())
    })
    .unwrap();
    events.sort();
    events
}

fn of(dialect: Dialect) -> ExportOptions {
    ExportOptions { dialect, ..ExportOptions::default() }
}

fn losses(exported: &Exported) -> Vec<(&'static str, u64)> {
    exported.losses().into_iter().map(|loss| (loss.kind, loss.count)).collect()
}

fn load_library(replica: &mut Replica, name: &str, padding: usize) {
    let function = format!("redis.register_function('{name}', function() return 1 end)");
    let source = format!("#!lua name={name}\n{function}{}", " ".repeat(padding));
    assert!(replica.apply(&[b"FUNCTION", b"LOAD", source.as_bytes()]).starts_with(b"$"));
}

/// Small values, large ones, and a string and a stream that do not fit into memory.
fn fill(replica: &mut Replica) {
    run(replica, "SET text v PX 5000, SET date v PXAT 1800000000123, SETRANGE long 1200000 x");
    run(replica, "RPUSH list a b, SADD set a 1, HSET hash f v g w, ZADD sorted -inf a 1.5 b");
    run(replica, "XGROUP CREATE empty g $ MKSTREAM, SADD numbers 7 -70000");
    run(replica, "SHARED.APPLY guests 1700000100000-000000000000000a 1 ADD ana - ADD bob -");
    for index in 1..=300 {
        run(replica, &format!("RPUSH l e{index}, SADD s e{index}, HSET h e{index} {index}"));
        let value = "v".repeat(if index % 100 == 0 { 400_000 } else { 3 });
        run(replica, &format!("ZADD z {index}.5 e{index}, XADD x {index}-{} f {value}", index % 7));
    }
    for group in ["g", "gg", "a-longer-name"] {
        run(replica, &format!("XGROUP CREATE x {group} 0, XGROUP CREATECONSUMER x {group} idle"));
        for consumer in ["c", "cc", "c"] {
            run(replica, &format!("XREADGROUP GROUP {group} {consumer} COUNT 3 STREAMS x >"));
        }
    }
    run(replica, "XACK x gg 2-2, XDEL x 1-1, EXPIRE x 100, SWAPDB 0 5, SET other v");
}

#[test]
fn every_key_has_the_contents_of_its_dump() {
    for backend in 0..3 {
        let mut replica = Replica::new(small_on(backend));
        fill(&mut replica);
        // `DUMP` has the streams of this dialect.
        let (summary, keys, _) = exported(&mut replica, of(Dialect::Redis70));
        assert_eq!((summary.keys, keys.len(), losses(&summary)), (16, 16, vec![]));
        for ((database, key), (deadline_ms, events)) in keys {
            replica.db = database.try_into().unwrap();
            assert_eq!(deadline_ms, number(&mut replica, &format!("PEXPIRETIME {key}")), "{key}");
            assert!(events == dumped(&mut replica, &key), "{key}");
        }
        let (_, keys, _) = exported(&mut replica, of(Dialect::Redis72));
        let stream = &keys[&(5, "x".to_owned())].1;
        assert_eq!(stream.iter().filter(|it| it.contains("active_ms: None")).count(), 3);
    }
}

#[test]
fn field_deadlines_are_kept_or_counted_and_what_is_due_is_left_out() {
    // Packed, and in trees.
    [1, 5000].map(|length| "v".repeat(length)).iter().for_each(|it| export_field_deadlines(it));
}

fn export_field_deadlines(value: &str) {
    let mut replica = Replica::new(small());
    run(&mut replica, &format!("HSET h a 1 b 2 c 3 d {value}, HSET over a {value}"));
    run(&mut replica, "HPEXPIRE h 9000 FIELDS 1 a");
    run(&mut replica, "HPEXPIREAT h 1800000000000 FIELDS 1 b, HPEXPIRE h 5 FIELDS 1 c");
    run(&mut replica, "HPEXPIRE over 5 FIELDS 1 a, SET gone v PX 5");
    replica.log_time_us += 10_000;
    let expected = dumped(&mut replica, "h");
    for dialect in [Dialect::Redis8, Dialect::Valkey9] {
        let (summary, keys, _) = exported(&mut replica, of(dialect));
        assert_eq!(Vec::from_iter(keys.into_values()), [(None, expected.clone())]);
        assert_eq!(losses(&summary), []);
    }
    let (summary, keys, _) = exported(&mut replica, ExportOptions::default());
    assert_eq!(losses(&summary), [("field_deadlines", 2)]);
    let fields = &keys[&(0, "h".to_owned())].1;
    assert_eq!(fields.iter().filter(|it| it.contains("deadline_ms: None")).count(), 3);
}

#[test]
fn locks_and_sessions_are_named_and_libraries_are_kept() {
    let mut replica = Replica::new(small());
    let session = number(&mut replica, "SESSION.OPEN 9000").unwrap();
    run(&mut replica, &format!("SET bound v SESSION {session}, SET free v"));
    run(&mut replica, &format!("LOCK.ACQUIRE a me SESSION {session}, LOCK.ACQUIRE b me PX 9000"));
    load_library(&mut replica, "small", 0);
    let (summary, keys, libraries) = exported(&mut replica, ExportOptions::default());
    assert_eq!(losses(&summary), [("locks", 2), ("sessions", 1), ("session_keys", 1)]);
    assert_eq!((Vec::from_iter(keys.into_keys()), libraries), (vec![(0, "free".to_owned())], 1));
    load_library(&mut replica, "large", 5000);
    let options = ExportOptions { is_functions_only: true, ..ExportOptions::default() };
    let (summary, keys, libraries) = exported(&mut replica, options);
    assert_eq!((losses(&summary), keys.len(), libraries), (vec![], 0, 2));
}

#[test]
fn an_incomplete_snapshot_gives_no_file_that_loads() {
    let mut replica = Replica::new(small());
    fill(&mut replica);
    let chunks: Vec<_> = replica.applier.snapshot().collect();
    for missing in 0..chunks.len() {
        let mut rest = chunks.clone();
        rest.remove(missing);
        let (result, file) = convert(rest, ExportOptions::default());
        assert!(result.is_err(), "without chunk {missing}");
        assert!(warlock_rdb::read_file::<Error>(&mut &file[..], &mut |_| Ok(())).is_err());
    }
}

#[test]
fn a_feed_becomes_an_ordinary_stream_and_is_reported() {
    let mut replica = Replica::new(small());
    run(&mut replica, "FEED.CREATE f PREFIX a VALUES MAXLEN 2, MSET a1 v a2 v a3 v, COPY f copy");
    let (summary, keys, _) = exported(&mut replica, of(Dialect::Redis70));
    assert_eq!(losses(&summary), [("feeds", 1)]);
    assert_eq!(keys[&(0, "f".to_owned())].1, dumped(&mut replica, "copy"));
}
