//! Values that are larger than random commands make them, beside those of a real server.

use warlock_resp::Value;
use warlock_store::conformance::{Dialect, Draw, Replica, Words};
use warlock_support::seeds::seed;
use warlock_support::{needs, redis};

use super::{Redis, is_same};
use crate::oracle::own;

fn words(line: &str) -> Words {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

#[test]
fn a_rough_trim_stops_where_it_stops_in_redis() {
    needs!(redis::oracle());
    let (redis, mut draw) = (Redis::start(), Draw(seed(3)));
    for (case, longest) in [1, 20, 40, 70, 200, 1500, 6000].into_iter().enumerate() {
        let (mut oracle, mut replica) = (redis.connect(), Replica::new(crate::small_on(case)));
        let (mut commands, mut ms) = (Vec::new(), 1_700_000_000_000);
        for _ in 0..1200 {
            ms += draw.one(&[0, 0, 1, 200, 70_000]);
            let (text, number) =
                ("x".repeat(draw.below(longest)), 7_i64.pow(draw.one(&[1, 4, 9, 20])));
            let field = if draw.below(10) == 0 { "other" } else { "text" };
            commands.push(words(&match draw.below(100) {
                0 => format!("XTRIM s MINID ~ {}", ms - draw.below(3_000_000)),
                1 => format!("XTRIM s MAXLEN ~ {} LIMIT {}", draw.below(200), draw.below(300)),
                _ => format!("XADD s MAXLEN ~ 250 {ms}-* {field} {text} n {number}"),
            }));
            commands.push(words("XLEN s"));
        }
        for (index, expected) in oracle.pipeline(&commands).into_iter().enumerate() {
            assert_eq!(own(&mut replica, &commands[index]), expected, "{longest}: command {index}");
        }
    }
}

/// Commands that make `k`, with `#` for a counter, and a command that shows it.
const VALUES: &[(&str, &str)] = &[
    ("APPEND k #", "get k"),
    ("INCRBY k #", "get k"),
    ("PFADD k #", "pfcount k"),
    ("RPUSH k # e#", "lrange k 0 -1"),
    ("SADD k #", "smembers k"),
    ("SADD k m#", "smembers k"),
    ("ZADD k #.5 m#", "zrange k 0 -1 WITHSCORES"),
    ("HSET k f# #", "hgetall k"),
    ("HSET k f# # g# v,HPEXPIREAT k 500000000#000 FIELDS 1 f#", "hpexpiretime k FIELDS 3 f1 g1 f2"),
    ("XADD k # f #,XGROUP CREATE k g 0,XREADGROUP GROUP g c# STREAMS k >", "xrange k - +"),
    ("XADD k # f #,XGROUP CREATE k g 0,XREADGROUP GROUP g c STREAMS k >", "xpending k g"),
    (
        "XADD k # f #,XGROUP CREATE k g 0,XREADGROUP GROUP g c STREAMS k >,XNACK k g FATAL IDS 1 2",
        "xpending k g - + 9",
    ),
];

#[test]
fn what_the_server_dumps_is_restored() {
    needs!(redis::oracle());
    let redis = Redis::start();
    let dialect = redis.dialect();
    for (case, (making, showing)) in VALUES.iter().enumerate() {
        if dialect == Dialect::Redis7 && making.contains("FIELDS") {
            continue;
        }
        // Both sides of the limits of the compact encodings.
        for count in [3, 600] {
            let (mut oracle, mut replica) = (redis.connect(), Replica::new(crate::small_on(case)));
            let lines = (1..=count).map(|number: u32| making.replace('#', &number.to_string()));
            let commands = lines.flat_map(|it| it.split(',').map(words).collect::<Vec<_>>());
            oracle.pipeline(&commands.collect::<Vec<_>>());
            let Value::Bulk(payload) = oracle.command(&words("DUMP k")) else { panic!("{making}") };
            let restored = own(&mut replica, &[words("RESTORE k 0"), vec![payload]].concat());
            assert_eq!(restored, Value::Simple("OK".to_owned()), "{count} times {making}");
            let showing = words(showing);
            let (shown, expected) = (own(&mut replica, &showing), oracle.command(&showing));
            assert!(is_same(dialect, &showing, &shown, &expected), "{making}: {shown:?}");
        }
    }
}

#[test]
fn the_libraries_that_the_server_dumps_are_restored() {
    needs!(redis::oracle());
    let (redis, mut replica) = (Redis::start(), Replica::new(crate::small()));
    let mut oracle = redis.connect();
    let source = b"#!lua name=l\nredis.register_function('f', function() return 7 end)".to_vec();
    oracle.command(&[words("FUNCTION LOAD"), vec![source]].concat());
    let Value::Bulk(payload) = oracle.command(&words("FUNCTION DUMP")) else { panic!("no dump") };
    own(&mut replica, &[words("FUNCTION RESTORE"), vec![payload]].concat());
    assert_eq!(own(&mut replica, &words("FCALL f 0")), Value::Integer(7));
}
