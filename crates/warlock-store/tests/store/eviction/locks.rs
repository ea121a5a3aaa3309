//! A cache evicts what is too large for a lock, and has room for locks when nothing can be evicted.

use warlock_store::Directive;

use crate::trio::Trio;

const MEMORY_MAX: u64 = 100_000;

fn cache(policy: &str) -> Trio {
    let mut trio = Trio::new();
    trio.direct(10, Directive::Limit(&MEMORY_MAX.to_le_bytes()));
    configure(&mut trio, "maxmemory-policy", policy);
    trio
}

fn configure(trio: &mut Trio, name: &str, value: &str) {
    let changes = format!("{name}\n{value}\n");
    assert_eq!(trio.direct(11, Directive::Configure(changes.as_bytes())), "OK");
}

fn used(trio: &Trio) -> u64 {
    trio.replicas[0].reader.used_bytes()
}

/// Does what the master does when the nodes report that their memory is full.
fn declare_full(trio: &mut Trio) {
    trio.direct(10, Directive::Limit(&[&MEMORY_MAX.to_le_bytes()[..], &[1]].concat()));
}

/// Sends these lines for one key after another, with `@` for the key and `#` for the value.
fn fill(trio: &mut Trio, lines: &[&str], keys: u64, value_bytes: usize) {
    for number in 0..keys {
        for line in lines {
            let line = line.replace('@', &format!("k{number}"));
            let reply = trio.ask(21, &line.replace('#', &"v".repeat(value_bytes)));
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    }
}

#[test]
fn pages_are_evicted_however_they_were_stored() {
    let ways: [&[&str]; 7] = [
        &["SET @ # NX EX 100"],
        &["SETNX @ #", "EXPIRE @ 100"],
        &["MSETNX @ #", "EXPIRE @ 100"],
        &["SET @ empty NX EX 100", "SET @ # EX 100"],
        &["SET @ begin NX EX 100", "APPEND @ #"],
        &["EVAL redis.call('setex',KEYS[1],100,ARGV[1]) 1 @ #"],
        &["EVAL redis.call('hset',KEYS[1],'age',1,'page',ARGV[1]) 1 @ #", "EXPIRE @ 100"],
    ];
    for lines in ways {
        for policy in ["volatile-ttl", "allkeys-random"] {
            let mut trio = cache(policy);
            trio.ask(11, &format!("SET lock {} NX EX 50", "t".repeat(256)));
            fill(&mut trio, lines, 200, 1000);
            assert!(used(&trio) < MEMORY_MAX, "{policy}: {lines:?}");
            assert_eq!(trio.ask(11, "EXISTS lock"), "1", "{policy}: {lines:?}");
        }
    }
}

#[test]
fn a_lock_with_many_holders_and_a_large_key_of_a_session_stay() {
    let mut trio = cache("allkeys-random");
    for holder in 0..50 {
        let script = "EVAL redis.call('hincrby',KEYS[1],ARGV[1],1) 1 readers";
        trio.ask(11, &format!("{script} {holder:040}"));
    }
    let session = trio.ask(11, "SESSION.OPEN 100000");
    assert_eq!(trio.ask(11, &format!("SET member {:02000} SESSION {session}", 0)), "OK");
    fill(&mut trio, &["SET @ #"], 1000, 1000);
    assert_eq!(trio.ask(11, "EXISTS readers member"), "2");
}

#[test]
fn a_lower_limit_frees_the_pages_that_were_protected() {
    let mut trio = cache("allkeys-random");
    configure(&mut trio, "maxmemory-lock-bytes", "unlimited");
    trio.ask(11, "SET lock token NX");
    for batch in 0..50 {
        let pairs: String = (0..100).map(|key| format!(" k{batch}:{key} {:0300}", 0)).collect();
        assert_eq!(trio.ask(11, &format!("MSETNX{pairs}")), "1");
    }
    assert_eq!(trio.ask(11, "DBSIZE"), "5001");
    configure(&mut trio, "maxmemory-lock-bytes", "256");
    assert!(trio.replicas[0].applier.status().is_evicting && used(&trio) > MEMORY_MAX);
    trio.restore();
    trio.pass(0);
    while trio.replicas[0].applier.status().is_evicting {
        trio.pass(0);
    }
    assert!(used(&trio) < MEMORY_MAX);
    assert_eq!(trio.ask(11, "GET lock"), "token");
}

#[test]
fn each_kind_of_lock_has_room_after_a_flood_of_the_kinds_before_it() {
    let mut trio = cache("volatile-ttl");
    fill(&mut trio, &["SET @ #"], 1, 3_000_000);
    declare_full(&mut trio);
    let full = used(&trio);
    let name = "n".repeat(1000);
    let kinds = [
        "SET @ small EX 10",
        "SET @ small NX EX 300",
        "EVAL return(redis.call('hincrby',KEYS[1],ARGV[1],1)) 1 @ owner",
        "SET @ token NX PX 30000",
        "LOCK.ACQUIRE @ owner PX 30000",
    ];
    for (quarters, line) in (0..).zip(kinds) {
        let is_taken = |number: &u32| {
            let reply = trio.ask(11, &line.replace('@', &format!("{name}{quarters}:{number}")));
            assert!(!reply.starts_with('-') || reply == "-OOM", "{line}: {reply}");
            reply != "-OOM"
        };
        let taken = (0..1000).take_while(is_taken).count();
        assert!(if quarters == 0 { taken == 0 } else { (50..300).contains(&taken) }, "{line}");
        assert!(used(&trio) - full < quarters * 256 * 1024 + 10_000, "{line}");
        trio.restore();
    }
    assert_eq!(trio.ask(11, "SESSION.OPEN 1000"), "-OOM");
}

#[test]
fn a_lock_is_short_however_its_end_is_given() {
    let mut trio = cache("volatile-ttl");
    fill(&mut trio, &["SET @ #"], 1, 200_000);
    declare_full(&mut trio);
    let name = "n".repeat(1000);
    (0..300).for_each(|number| drop(trio.ask(11, &format!("SETNX {name}{number} small"))));
    let now = trio.ask(11, "EVAL return(redis.call('time')[1]) 0").parse::<u64>().unwrap();
    for (seconds, expected) in [(now + 400, "-OOM"), (now + 30, "OK")] {
        assert_eq!(trio.ask(11, &format!("SET a token NX EXAT {seconds}")), expected);
        assert_eq!(trio.ask(11, &format!("SET b token NX PXAT {seconds}000")), expected);
    }
}

#[test]
fn the_limit_of_the_cluster_takes_the_place_of_that_of_the_master() {
    let mut trio = cache("allkeys-random");
    configure(&mut trio, "maxmemory", "1mb");
    trio.direct(10, Directive::Limit(&(MEMORY_MAX / 2).to_le_bytes()));
    trio.restore();
    fill(&mut trio, &["SET @ #"], 200, 10_000);
    assert!((1_000_000..1 << 20).contains(&used(&trio)));
    configure(&mut trio, "maxmemory", "0");
    assert!(used(&trio) < MEMORY_MAX / 2);
}
