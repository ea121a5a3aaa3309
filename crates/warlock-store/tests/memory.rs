//! What the store costs in memory and in work, counted by the allocator.
//!
//! A program of its own, because its allocator counts.

mod growth;

use allocation_counter::measure;
use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{Head, Kind};
use warlock_store::limits::SHARDS;
use warlock_store::{Applier, Directive, ReadOutcome, Reader};

const NOW_US: u64 = 1_700_000_000_000_000;
const KEYS: u64 = 1_000_000;
/// Bytes of a key and its value.
const PAYLOAD: u64 = 16 + 16;
/// Bytes beyond key and value that a key may cost.
const OVERHEAD_MAX: u64 = 80;
/// The system allocator puts 8 bytes before each block and rounds to 16.
const BLOCK_HEADER: u64 = 8;
const BLOCK_UNIT: u64 = 16;

fn store() -> (Applier, Reader) {
    warlock_store::new(SHARDS)
}

/// Applies a batch of one command and gives its reply to `look`.
fn apply(applier: &mut Applier, slot: u64, words: &[&[u8]], out: &mut Vec<u8>) {
    applier.begin_batch(slot, NOW_US, slot);
    with_request(words, |request| {
        applier.apply(Head::command(0), request, &mut ReplyWriter::new(out, Protocol::Resp2));
    });
    applier.end_batch();
}

fn fill(applier: &mut Applier, keys: u64, deadline: &[&[u8]]) {
    let mut out = Vec::with_capacity(1024);
    for key in 0..keys {
        let (name, value) = (format!("key:{key:012}"), format!("value:{key:010}"));
        let mut words: Vec<&[u8]> = vec![b"SET", name.as_bytes(), value.as_bytes()];
        words.extend(deadline);
        apply(applier, key + 1, &words, &mut out);
        assert_eq!(out, b"+OK\r\n");
        out.clear();
    }
}

/// Bytes that the allocator takes for the items of `keys` keys, each of `length` bytes.
fn blocks(keys: u64, length: u64) -> u64 {
    keys * (length + BLOCK_HEADER).next_multiple_of(BLOCK_UNIT)
}

#[test]
fn a_key_costs_at_most_eighty_bytes_beyond_key_and_value() {
    let mut held = None;
    let empty = measure(|| held = Some(store()));
    let (mut applier, reader) = held.take().expect("just made");
    let full = measure(|| fill(&mut applier, KEYS, &[]));
    assert_eq!(reader.keys(0), KEYS);

    let total = u64::try_from(empty.bytes_current + full.bytes_current).expect("memory is held");
    // A header of 4 bytes makes the item; what is not items is tables.
    let item = PAYLOAD + 4;
    let tables = total - KEYS * item;
    let overhead = (tables + blocks(KEYS, item) - KEYS * PAYLOAD) / KEYS;
    println!("{overhead} bytes beyond key and value, {} of them tables", tables / KEYS);
    assert!(overhead <= OVERHEAD_MAX, "{overhead} bytes beyond key and value");

    let (reported, held) = (reader.used_bytes(), tables + blocks(KEYS, item));
    let difference = held.abs_diff(reported);
    println!("{reported} bytes reported, {held} held");
    assert!(difference < held / 5, "{reported} bytes reported, {held} held");
}

/// The commands that make a key `K`, with how often each is sent. `N` counts, and `S` is random.
const SHAPES: [&str; 26] = [
    "1 HSET K user N token t; 1 HEXPIRE K 3600 FIELDS 1 token",
    "10 HSETEX K EX 3600 FIELDS 1 field:N S",
    "300 HSETEX K EX 3600 FIELDS 1 field:N S",
    "10 HSET K field:N S",
    "100 HSET K field:N S",
    "130 HSET K field:N S",
    "3000 HSET K field:N S",
    "100 SADD K member:N",
    "300 SADD K S",
    "300 SADD K member:N",
    "3000 SADD K S",
    "10 ZADD K S post:N",
    "100 ZADD K S post:N",
    "130 ZADD K S post:N",
    "3000 ZADD K N post:N",
    "3000 ZADD K S post:N",
    "10 RPUSH K S",
    "200 RPUSH K S",
    "5000 LPUSH K S",
    "1 XADD K * f S",
    "1000 XADD K * f S",
    "1000 XADD K * sensor N temperature S",
    "1 XADD K * f S; 1 XGROUP CREATE K g 0",
    "1 XADD K * f S; 1 XGROUP CREATE K g 0; 1 XREADGROUP GROUP g c STREAMS K >",
    "300 XADD K * f S; 1 XGROUP CREATE K g 0; 1 XREADGROUP GROUP g c STREAMS K >",
    "1 SETRANGE K 20000 S; 1 EXPIRE K 3600",
];

/// Makes keys of a shape, and returns the bytes that each is counted as and that it takes.
fn counted_and_held(shape: &str) -> (u64, u64) {
    let (mut replica, mut dice) = (Replica::new(store()), 1_u64);
    let commands = shape.split("; ").map(|it| it.split_once(' ').expect("it has a count"));
    let commands = commands.map(|(times, line)| (times.parse().expect("a number"), line));
    let commands: Vec<(u64, &str)> = commands.collect();
    let keys = (20_000 / commands[0].0).min(2000);
    let mut make = |key: u64| {
        for (number, line) in commands.iter().flat_map(|it| (0..it.0).map(|number| (number, it.1)))
        {
            dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let words = line.split(' ').map(|word| match word.rsplit(':').next() {
                Some("K") => format!("key:{key}"),
                Some("N") => word.replace('N', &number.to_string()),
                Some("S") => (dice >> 34).to_string(),
                _ => word.to_owned(),
            });
            let words = Vec::from_iter(words);
            let reply = replica.apply(&Vec::from_iter(words.iter().map(String::as_bytes)));
            assert!(!reply.starts_with(b"-"), "{line}: {}", reply.escape_ascii());
        }
        replica.reader.used_bytes()
    };
    let (before, mut after) = (make(0), 0);
    let used = measure(|| (1..=keys).for_each(|key| after = make(key)));
    let held = used.bytes_current + used.count_current * BLOCK_UNIT.cast_signed();
    ((after - before) / keys, held.cast_unsigned() / keys)
}

#[test]
fn values_of_every_shape_are_counted_as_about_what_they_take() {
    let sizes = SHAPES.map(|shape| (shape, counted_and_held(shape)));
    sizes.iter().for_each(|(shape, (counted, held))| println!("{counted:>7} {held:>7} {shape}"));
    let is_wrong = |(_, (counted, held)): &&(_, (u64, u64))| counted.abs_diff(*held) > held / 5;
    assert_eq!(Vec::from_iter(sizes.iter().filter(is_wrong)), [] as [&_; 0]);
}

#[test]
fn common_values_take_little_more_than_in_valkey() {
    // The bytes that Valkey 9.1 allocates for a key.
    for (shape, of_valkey) in [
        ("10 HSET K field:N S", 206),
        ("1 HSET K user N token t; 1 HEXPIRE K 3600 FIELDS 1 token", 261),
        ("10 HSETEX K EX 3600 FIELDS 1 field:N S", 706),
        ("100 HSET K field:N S", 1840),
        ("100 ZADD K S post:N", 1584),
        ("300 SADD K S", 1326),
        ("1000 XADD K * sensor N temperature S", 21130),
        ("1 XADD K * f S; 1 XGROUP CREATE K g 0", 4486),
    ] {
        let (_, held) = counted_and_held(shape);
        assert!(held <= of_valkey * 13 / 10, "{shape}: {held} bytes");
    }
}

#[test]
fn a_deadline_costs_no_more_than_another_key() {
    let (mut applier, reader) = store();
    let full = measure(|| fill(&mut applier, 100_000, &[b"EX", b"100"]));
    assert_eq!(reader.statistics().databases[0].expiring, 100_000);
    let each = u64::try_from(full.bytes_current).expect("memory is held") / 100_000;
    println!("{each} bytes for a volatile key");
    assert!(each < PAYLOAD + 2 * OVERHEAD_MAX, "{each} bytes for a volatile key");
}

#[test]
fn what_is_deleted_is_given_back() {
    let (mut applier, reader) = store();
    let all = measure(|| {
        fill(&mut applier, 50_000, &[b"EX", b"100"]);
        let mut out = Vec::new();
        for key in 0..50_000u64 {
            let name = format!("key:{key:012}");
            apply(&mut applier, 50_001 + key, &[b"DEL", name.as_bytes()], &mut out);
            out.clear();
        }
    });
    assert_eq!(reader.keys(0), 0);
    assert!(all.bytes_current < 1024, "{} bytes are left", all.bytes_current);
}

#[test]
fn bitop_takes_memory_for_its_result_and_not_for_its_sources() {
    let ((mut applier, _reader), mut out) = (store(), Vec::new());
    let value = vec![b'v'; 1 << 20];
    apply(&mut applier, 1, &[b"SET", b"a", &value], &mut out);
    apply(&mut applier, 2, &[b"COPY", b"a", b"b"], &mut out);
    let sources = [&b"a"[..], b"b"].repeat(101);
    let words = [&[&b"BITOP"[..], b"OR", b"result"], &sources[..]].concat();
    let used = measure(|| apply(&mut applier, 3, &words, &mut out));
    assert!(out.ends_with(b":1048576\r\n"));
    // In one piece, and as a value.
    assert!(used.bytes_max < 5 << 19, "{} bytes for a result of 1 MiB", used.bytes_max);
}

#[test]
fn a_get_allocates_nothing_and_a_set_its_item() {
    let (mut applier, reader) = store();
    fill(&mut applier, 1_000, &[]);
    let mut out = Vec::with_capacity(1024);
    let mut slot = 1_001;
    let mut count = |words: &[&[u8]]| {
        out.clear();
        with_request(words, |request| {
            applier.begin_batch(slot, NOW_US, slot);
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            let applied = measure(|| {
                applier.apply(Head::command(0), request, &mut reply);
                applier.end_batch();
            });
            slot += 1;
            applied.count_total
        })
    };
    assert_eq!(count(&[b"SET", b"key:000000000007", b"value:0000000007"]), 0, "in place");
    assert_eq!(count(&[b"SET", b"key:000000000007", b"longer than it was"]), 1, "the item");
    assert_eq!(count(&[b"INCR", b"number"]), 1, "the item");
    assert_eq!(count(&[b"INCR", b"number"]), 0, "in place");
    assert_eq!(count(&[b"GET", b"key:000000000008"]), 0);

    for words in [[&b"GET"[..], b"key:000000000008"], [b"GET", b"missing"], [b"TTL", b"number"]] {
        let mut out = Vec::with_capacity(1024);
        with_request(&words, |request| {
            let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
            // The first read of a process builds a table.
            assert_eq!(reader.read(0, request, NOW_US, &mut reply), ReadOutcome::Done);
            let read = measure(|| {
                let outcome = reader.read(0, request, NOW_US, &mut reply);
                assert_eq!(outcome, ReadOutcome::Done);
            });
            assert_eq!(read.count_total, 0, "{words:?}");
        });
    }
}

#[test]
fn an_export_needs_no_memory_for_the_length_of_a_value() {
    let ((mut applier, _), mut out) = (store(), Vec::new());
    let element = [b'e'; 1000];
    for slot in 1..=20_000 {
        apply(&mut applier, slot, &[b"RPUSH", b"list", &element], &mut out);
    }
    let chunks: Vec<_> = applier.snapshot().collect();
    let mut room = vec![0; 21_000_000];
    let used = measure(|| {
        let mut chunks = chunks.iter().cloned().map(Ok);
        let (mut scratch, options) = (std::io::Cursor::new(&mut room[..]), Default::default());
        warlock_store::export(&mut chunks, options, &mut scratch, &mut std::io::sink()).unwrap();
    });
    assert!(used.bytes_max < 4 * warlock_store::limits::EXPORT_HELD_LENGTH as u64, "{used:?}");
}

/// The allocations of each administrative change that edits `count` users, of which a tenth are
/// apps.
fn allocations_of_edits(count: usize) -> [u64; 3] {
    let name = |it: usize| format!("{}{it}", if it.is_multiple_of(10) { "app:" } else { "user" });
    let set = |it, state: &str| {
        let rules = [state.into(), format!("%R~app-host:{it}.test").into_bytes()].into();
        UsersChange::Set { name: name(it), rules }
    };
    let edits: [Vec<UsersChange>; 3] = [
        (0..count).map(|it| set(it, "on")).collect(),
        (0..count).map(|it| set(it, "off")).collect(),
        (0..count).filter(|it| it % 10 > 0).map(|it| UsersChange::Delete(vec![name(it)])).collect(),
    ];
    let mut replica = Replica::new(store());
    edits.map(|changes| {
        let act = Act::of_node("", changes.into_iter().map(Change::Users).collect()).encode();
        let apply = || {
            let reply =
                replica.apply_entry(Head::of(Kind::Directive), &Directive::Admin(&act).words());
            assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
        };
        measure(apply).count_total
    })
}

#[test]
fn an_edit_of_ten_times_as_many_users_allocates_ten_times_as_often() {
    for (few, many) in allocations_of_edits(100).into_iter().zip(allocations_of_edits(1000)) {
        assert!(many <= 11 * few, "{few} allocations for 100 users, {many} for 1,000");
    }
}
