//! What `RESTORE` is given is a claim: whatever it says ends no replica, now or later.

use crc::{CRC_64_REDIS, Crc};
use warlock_store::conformance::Replica;
use warlock_store::limits::CONSUMER_NAME_MAX;

use crate::small;

fn apply(replica: &mut Replica, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    String::from_utf8_lossy(&replica.apply(&words)).into_owned()
}

/// What `DUMP k` says, without version and checksum.
fn dump(replica: &mut Replica) -> Vec<u8> {
    let reply = replica.apply(&[b"DUMP", b"k"]);
    let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    reply[start..reply.len() - 12].to_vec()
}

fn restore(replica: &mut Replica, content: &[u8]) -> String {
    let mut sealed = [content, &12_u16.to_le_bytes()].concat();
    sealed.extend(Crc::<u64>::new(&CRC_64_REDIS).checksum(&sealed).to_le_bytes());
    String::from_utf8(replica.apply(&[b"RESTORE", b"k", b"0", &sealed, b"REPLACE"])).unwrap()
}

fn length(number: u64) -> Vec<u8> {
    [&[0x81][..], &number.to_be_bytes()].concat()
}

/// Commands that make a value, and commands that work on it.
const VALUES: [(&str, &str); 3] = [
    (
        "XADD k 1 f v, XADD k 2 f v, XADD k 3 f v, XGROUP CREATE k g 0, XGROUP CREATE k h 0, \
         XREADGROUP GROUP g c COUNT 1 STREAMS k >",
        "XINFO STREAM k FULL, XINFO GROUPS k, XINFO CONSUMERS k g, XPENDING k g, \
         XPENDING k g - + 9, XAUTOCLAIM k g d 0 0, XCLAIM k g c 0 1, XADD k * f v, \
         XREADGROUP GROUP g c STREAMS k 0, XREADGROUP GROUP g c STREAMS k >, DUMP k, \
         XREADGROUP GROUP h c STREAMS k >, XDEL k 2, XTRIM k MAXLEN 0, XGROUP DESTROY k g",
    ),
    (
        "HSET k a 1 b 2 c 3, HEXPIRE k 100 FIELDS 1 a, HEXPIRE k 200 FIELDS 1 b",
        "HTTL k FIELDS 2 a b, HEXPIRETIME k FIELDS 2 a b, HPEXPIRETIME k FIELDS 2 a b, DUMP k, \
         HRANDFIELD k -3, HEXPIRE k 9 GT FIELDS 2 a b, HINCRBY k a 1, HPERSIST k FIELDS 2 a b",
    ),
    (
        "GEOADD k 1 2 a 3 4 b",
        "GEOPOS k a b, GEOHASH k a b, GEODIST k a b, GEOSEARCH k FROMMEMBER a BYRADIUS 9 km, \
         ZINCRBY k inf a, ZUNIONSTORE k 2 k k, ZPOPMAX k 2",
    ),
];

#[test]
fn any_number_in_any_place_is_refused_or_can_be_worked_with() {
    for (making, working) in VALUES {
        let mut replica = Replica::new(small());
        making.split(", ").for_each(|line| drop(apply(&mut replica, line)));
        let (sound, mut accepted) = (dump(&mut replica), 0);
        for place in 1..sound.len() {
            for number in [0, 1, u64::MAX >> 2, u64::MAX >> 1, 1 << 63, u64::MAX - 1, u64::MAX] {
                for (new, old) in [(length(number), 1), (number.to_le_bytes().to_vec(), 8)] {
                    let behind = sound.get(place + old..).unwrap_or_default();
                    let forged = [&sound[..place], &new, behind].concat();
                    if restore(&mut replica, &forged) == "+OK\r\n" {
                        accepted += 1;
                        working.split(", ").for_each(|line| drop(apply(&mut replica, line)));
                    }
                }
            }
        }
        assert!(accepted > 5, "{accepted} of {making}");
    }
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&length(bytes.len() as u64), bytes].concat()
}

#[test]
fn a_name_that_all_entries_share_counts_for_each() {
    let stream = |entries: u16| {
        let number = |number: u16| [&[0xf1][..], &number.to_le_bytes(), &[3]].concat();
        let name = [&[0xf0][..], &500_000_u32.to_le_bytes(), &vec![b'n'; 500_003]].concat();
        let mut pack = [vec![0; 6], [entries, 0, 1].map(number).concat(), name, number(0)].concat();
        pack.extend((1..=entries).flat_map(|id| [2, id, 0, 7, 4].map(number).concat()));
        pack.push(0xff);
        let end = [entries, entries, 0, 0].map(u64::from).map(length).concat();
        [vec![15, 1], string(&[0; 16]), string(&pack), end].concat()
    };
    let mut replica = Replica::new(small());
    assert_eq!(restore(&mut replica, &stream(3)), "+OK\r\n");
    assert!(restore(&mut replica, &stream(600)).contains("too many elements"));
    assert_eq!(apply(&mut replica, "XLEN k"), ":3\r\n");
}

#[test]
fn elements_count_however_well_they_are_compressed() {
    // A listpack of ones: each piece repeats the last 264 bytes.
    let list = |pieces: usize| {
        let start = [7, 0, 0, 0, 0, 0, 0, 1, 1];
        let packed = [&start[..], &[0xe0, 0xff, 0].repeat(pieces), &[0, 0xff]].concat();
        let lengths = [packed.len(), 9 + 264 * pieces].map(|it| length(it as u64)).concat();
        [vec![18, 1, 2, 0xc3], lengths, packed].concat()
    };
    let mut replica = Replica::new(small());
    assert_eq!(restore(&mut replica, &list(100)), "+OK\r\n");
    assert!(restore(&mut replica, &list(100_000)).contains("too many elements"));
    assert_eq!(apply(&mut replica, "LLEN k"), ":13201\r\n");
}

#[test]
fn the_longest_names_go_through_a_dump_and_one_byte_more_is_refused() {
    let (mut replica, name) = (Replica::new(small()), "n".repeat(CONSUMER_NAME_MAX));
    apply(&mut replica, "XADD k 1 f v");
    for line in [
        "XGROUP CREATE k NEW 0",
        "XGROUP CREATECONSUMER k OLD NEW",
        "XREADGROUP GROUP OLD NEW STREAMS k >",
        "XCLAIM k OLD NEW 0 1",
        "XAUTOCLAIM k OLD NEW 0 0",
    ] {
        let line = line.replace("OLD", &name);
        let refused = apply(&mut replica, &line.replace("NEW", &format!("{name}n")));
        assert!(refused.starts_with("-ERR names of groups"), "{refused}");
        assert!(!apply(&mut replica, &line.replace("NEW", &name)).starts_with('-'));
    }
    let dumped = dump(&mut replica);
    assert_eq!(restore(&mut replica, &dumped), "+OK\r\n");
}

/// Payloads of Redis 8.8 and Valkey 9.1, each with a command and the start of its reply.
const NEWER: [(&[u8], &str, &str); 4] = [
    (b"\x00\x01v\x0e\x00\xe3S\x16\xcdJ\x0b\x9e\xbf", "GET k", "$1\r\nv"),
    (
        b"\x19\x00P9'\x8c\x04\x00\x00\x1d\x1d\x00\x00\x00\x06\x00\x81f\x02\x01\x01\
          \xf4\x00P9'\x8c\x04\x00\x00\x09\x81g\x02\x02\x01\x00\x01\xff\x0e\x00\x5c\
          m\xc5\x1c\x9f0\x8c\x93",
        "HPEXPIRETIME k FIELDS 2 f g",
        "*2\r\n:5000000000000\r\n:-1",
    ),
    (
        b"\x16\x02\x01f\xc0\x01\x00P9'\x8c\x04\x00\x00\x01g\xc0\x02\xff\xff\xff\
          \xff\xff\xff\xff\xffP\x00c\xb8\x9b\x85\xfe$\xb6\x0d",
        "HPEXPIRETIME k FIELDS 2 f g",
        "*2\r\n:5000000000000\r\n:-1",
    ),
    (
        b"\x1b\x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\
          \x00\x1d\x1d\x00\x00\x00\x0a\x00\x01\x01\x00\x01\x01\x01\x81f\x02\x00\
          \x01\x02\x01\x00\x01\x00\x01\x81v\x02\x04\x01\xff\x01\x01\x00\x01\x00\
          \x00\x00\x01\x01\x01g\x01\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x01\
          \x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\
          \x01cy\x15m\xc0\xa2\x01\x00\x00y\x15m\xc0\xa2\x01\x00\x00\x00\x01\x00\
          \x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00@d@d\x00\x00\
          \x00\x0e\x00QXH\xc2\x15\xca\xc9\x20",
        "XPENDING k g - + 9",
        "*1\r\n*4\r\n$3\r\n1-0\r\n$0\r\n\r\n:-1\r\n:1",
    ),
];

fn restore_whole(replica: &mut Replica, payload: &[u8]) -> String {
    String::from_utf8(replica.apply(&[b"RESTORE", b"k", b"0", payload, b"REPLACE"])).unwrap()
}

#[test]
fn payloads_of_newer_servers_are_taken_from_feature_version_2() {
    for (payload, line, expected) in NEWER {
        let [mut old, mut new] = [small(), small()].map(Replica::new);
        old.applier.request_feature_version(1);
        assert!(restore_whole(&mut old, payload).starts_with("-ERR DUMP payload version"));
        assert_eq!(restore_whole(&mut new, payload), "+OK\r\n");
        assert!(apply(&mut new, line).starts_with(expected), "{line}");
        let own = dump(&mut new);
        assert_eq!(restore(&mut new, &own), "+OK\r\n");
        assert!(apply(&mut new, line).starts_with(expected), "{line}, after its own dump");
    }
}

#[test]
fn payloads_of_redis_8_12_and_valkey_9_2_are_taken_from_feature_version_7() {
    let payloads: [(&[u8], &str, &str); 4] = [
        (b"\x00\x01\x76\x11\x00\x06\xb2\xd9\x26\xf5\x33\xc8\x72", "GET k", "$1\r\nv"),
        (b"\x00\x01\x77\x51\x00\x89\xc5\xfa\x9e\x53\xa4\x16\x47", "GET k", "$1\r\nw"),
        (
            b"\x21\x01\x1e\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x3a\x30\x00\x00\x01\
              \x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x01\x00\x11\x00\xf2\x34\x0a\xd1\x01\
              \xa9\xa8\x3e",
            "GET k",
            "$1\r\n@",
        ),
        (
            b"\x1f\x01\x01\x01\x66\x01\x76\x11\x00\x19\xae\xf9\x70\xbc\x7d\x69\xe3",
            "HGET k f",
            "$1\r\nv",
        ),
    ];
    let [mut old, mut new] = [small(), small()].map(Replica::new);
    old.applier.request_feature_version(6);
    for (payload, line, expected) in payloads {
        assert!(restore_whole(&mut old, payload).starts_with("-ERR DUMP payload version"));
        assert_eq!(restore_whole(&mut new, payload), "+OK\r\n");
        assert!(apply(&mut new, line).starts_with(expected), "{line}");
    }
    let set = b"\x23\x01\x11\x00\xd8\xcc\xfa\x39\x8c\xb8\xdc\x78";
    assert!(restore_whole(&mut new, set).contains("cannot hold a set whose members expire"));
}

#[test]
fn what_cannot_be_held_is_refused_by_name() {
    let mut replica = Replica::new(small());
    let array = b"\x1c\x01\x00\x00\x03\x01v\x0e\x00\x1e\xde\xc6\xee3\xb2L\x82";
    assert_eq!(restore_whole(&mut replica, array), "-ERR Warlock cannot hold an array\r\n");
    let stream = b"\x1b\x01\x10\x00\x00\x01\xa2\xc0m\x15\x80\x00\x00\x00\x00\x00\x00\x00\
          \x00\x1d\x1d\x00\x00\x00\x0a\x00\x01\x01\x00\x01\x01\x01\x81f\x02\x00\
          \x01\x02\x01\x00\x01\x00\x01\x81v\x02\x04\x01\xff\x01\x81\x00\x00\x01\
          \xa2\xc0m\x15\x80\x00\x81\x00\x00\x01\xa2\xc0m\x15\x80\x00\x00\x00\x01\
          \x00@d@d\x01\x01p\x01\x01i\x81\x00\x00\x01\xa2\xc0m\x15\x80\x00\x01\x00\
          \x0e\x00D\x181W\x7fP\xe3\x9e";
    assert!(restore_whole(&mut replica, stream).contains("idempotent producers"));
    assert_eq!(apply(&mut replica, "EXISTS k"), ":0\r\n");
}

#[test]
fn a_stream_that_depends_on_the_server_has_version_14_from_feature_version_7() {
    for (feature_version, length, expected) in [(6, 16_378, 10), (7, 16_378, 14), (7, 16_379, 10)] {
        let mut replica = Replica::new(small());
        replica.applier.request_feature_version(feature_version);
        apply(&mut replica, &format!("XADD k 1 f {}", "v".repeat(length)));
        let reply = replica.apply(&[b"DUMP", b"k"]);
        assert_eq!(reply[reply.len() - 12], expected, "{length} under {feature_version}");
    }
}
