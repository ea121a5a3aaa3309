//! What ends with time or count while clients use it. `docs/internals/lifetimes.md` has the list.

use warlock_store::limits::{EVALUATED_KEPT, LOCK_TTL_MS_MAX};

use crate::trio::{NOTHING, Trio};

const DAY_MS: u64 = 86_400_000;

#[test]
fn what_is_renewed_outlasts_the_longest_time_to_live() {
    let (mut trio, ttl_ms) = (Trio::new(), 31 * DAY_MS);
    let session = trio.ask(11, &format!("SESSION.OPEN {ttl_ms}"));
    let held = trio.ask(11, &format!("LOCK.ACQUIRE held me SESSION {session}"));
    trio.ask(11, &format!("ETCD.LEASE GRANT 1 {}", ttl_ms / 1000));
    let mut last = held.parse::<u64>().unwrap();
    for month in 1..=LOCK_TTL_MS_MAX / (30 * DAY_MS) + 12 {
        trio.pass(30 * DAY_MS);
        assert!(!trio.ask(21, &format!("SESSION.RENEW {session}")).starts_with('-'), "{month}");
        assert_eq!(trio.ask(21, "ETCD.LEASE RENEW 1"), format!("[1 {} 1]", ttl_ms / 1000));
        let count = format!("SESSION.ONCE {session} {month} INCR months");
        assert_eq!([31, 11].map(|who| trio.ask(who, &count)), [(); 2].map(|()| month.to_string()));
        assert_eq!(trio.ask(31, &format!("LOCK.GUARD held {held} SET k v")), "OK");
        let token = trio.ask(31, "LOCK.ACQUIRE brief me PX 1000").parse().unwrap();
        assert!((last + 1..1 << 53).contains(&token), "{last} {token}");
        last = token;
        trio.restore();
    }
}

#[test]
fn the_longest_time_to_live_ends_on_time_and_the_waiter_gets_the_lock() {
    let mut trio = Trio::new();
    let session = trio.ask(11, &format!("SESSION.OPEN {LOCK_TTL_MS_MAX}"));
    let token = trio.ask(11, &format!("LOCK.ACQUIRE a me PX {LOCK_TTL_MS_MAX}"));
    trio.ask(11, &format!("SET k v PX {LOCK_TTL_MS_MAX}"));
    trio.pass(DAY_MS);
    assert_eq!(trio.ask(21, &format!("LOCK.ACQUIRE a you PX 9000 BLOCK {LOCK_TTL_MS_MAX}")), "");
    trio.pass(LOCK_TTL_MS_MAX - DAY_MS - 10);
    let guarded = format!("LOCK.GUARD a {token} GET k");
    assert_eq!(trio.ask(11, &format!("SESSION.ONCE {session} 1 GET k")), "v");
    assert_eq!(trio.ask(11, &guarded), "v");
    assert_eq!(trio.told(), NOTHING);
    trio.pass(20);
    let told = trio.told().concat();
    let next: u64 = told.strip_prefix("21 ").unwrap().parse().unwrap();
    assert!(next > token.parse().unwrap());
    assert_eq!(trio.ask(11, &format!("SESSION.ONCE {session} 1 GET k")), "-UNKNOWN");
    assert_eq!(trio.ask(11, &format!("LOCK.ACQUIRE b me SESSION {session}")), "-NOSESSION");
    assert_eq!([trio.ask(11, &guarded), trio.ask(11, "GET k")], ["-FENCED", "nil"]);
}

#[test]
fn a_script_of_eval_is_forgotten_after_so_many_others_and_a_loaded_one_stays() {
    // The SHA-1 of `return(0)`.
    const CALL: &str = "EVALSHA 32ffbd4626940b1f6a9c77ba13acf5b2e95c350c 0";
    let mut trio = Trio::new();
    let loaded = trio.ask(11, "SCRIPT LOAD return('loaded')");
    for number in 0..EVALUATED_KEPT {
        assert_eq!(trio.ask(11, &format!("EVAL return({number}) 0")), number.to_string());
    }
    assert_eq!(trio.ask(21, CALL), "0");
    trio.ask(11, "EVAL return('another') 0");
    assert_eq!([11, 21, 31].map(|who| trio.ask(who, CALL)), ["-NOSCRIPT"; 3]);
    assert_eq!(trio.ask(21, &format!("EVALSHA {loaded} 0")), "loaded");
    assert_eq!([trio.ask(21, "EVAL return(0) 0"), trio.ask(31, CALL)], ["0"; 2]);
}
