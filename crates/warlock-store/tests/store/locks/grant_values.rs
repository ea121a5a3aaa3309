//! The values that come with a grant. Clients 11, 21 and 31 have a backend each.

use warlock_store::limits::{GRANT_KEYS_MAX, GRANT_VALUES_BYTES};

use crate::trio::Trio;

const CLIENTS: [u16; 3] = [11, 21, 31];

/// Replicas with some keys, and a session that `who` watches.
fn prepared(who: u16) -> (Trio, String) {
    let mut trio = Trio::new();
    trio.ask(who, &format!("MSET n 1 secret 2 long {}", "x".repeat(GRANT_VALUES_BYTES)));
    trio.ask(who, "RPUSH list a");
    trio.set_user("ann on nopass +@all ~l ~n ~none ~list ~long");
    trio.log_in(who, "ann");
    let id = trio.ask(who, "SESSION.OPEN 9000");
    trio.ask(who, &format!("SESSION.WATCH {id} NOLOOP"));
    (trio, id)
}

const READS: &str = "READ long READ n READ secret READ list READ none";

#[test]
fn a_grant_brings_what_get_would_reply_without_an_error() {
    for who in CLIENTS {
        let (mut trio, id) = prepared(who);
        let grant = trio.ask(who, &format!("LOCK.ACQUIRE l a SESSION {id} {READS}"));
        assert!(grant.ends_with(" [n 1 none nil]]"), "{grant}");
    }
}

#[test]
fn a_grant_after_a_wait_brings_the_writes_of_the_last_holder() {
    for who in CLIENTS {
        let (mut trio, id) = prepared(who);
        let token = trio.ask(12, "LOCK.ACQUIRE l other PX 9000");
        let request = format!("LOCK.ACQUIRE l a SESSION {id} QUEUE 0 {READS}");
        assert_eq!(trio.ask(who, &request), "QUEUED");
        trio.transact(12, &["SET n 5", &format!("LOCK.RELEASE l {token}")]);
        assert_eq!(trio.told(), [format!("{who} granted a [n 5 none nil]")]);
    }
}

#[test]
fn a_hold_that_has_ended_gets_no_later_values() {
    let (mut trio, id) = prepared(11);
    let token = trio.ask(12, "LOCK.ACQUIRE l other PX 9000");
    trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id} QUEUE 0 READ n"));
    trio.transact(12, &[&format!("LOCK.RELEASE l {token}"), "LOCK.FORCE l hangs", "SET n 5"]);
    assert_eq!(trio.told(), ["11 granted a", "11 ended a forced default hangs"]);
}

#[test]
fn the_keys_of_a_request_end_with_its_wait() {
    let (mut trio, id) = prepared(11);
    let token = trio.ask(12, "LOCK.ACQUIRE l other PX 9000");
    trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id} QUEUE 10 READ n"));
    trio.pass(11);
    assert_eq!(trio.told(), ["11 withdrawn a timeout"]);
    trio.pass(1000);
    trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id} QUEUE 0"));
    trio.ask(12, &format!("LOCK.RELEASE l {token}"));
    assert_eq!(trio.told(), ["11 granted a"]);
}

#[test]
fn a_reply_that_is_kept_has_no_values() {
    let (mut trio, id) = prepared(11);
    let call = format!("SESSION.CALL {id} 1 1 0 LOCK.ACQUIRE l a SESSION {id} READ n");
    assert!(trio.ask(11, &call).ends_with(" []]]"));
}

#[test]
fn a_request_with_wrong_keys_takes_no_lock() {
    let (mut trio, id) = prepared(11);
    let many = " READ n".repeat(GRANT_KEYS_MAX + 1);
    for options in [" READ n BLOCK 0", " READ", " READ notify ALSO l", " READ also", &many] {
        assert_eq!(trio.ask(12, &format!("LOCK.ACQUIRE l a SESSION {id}{options}")), "-ERR");
    }
    assert_eq!(trio.ask(12, "LOCK.ACQUIRE l a PX 1000 READ n"), "-ERR");
    assert_eq!(trio.ask(12, "LOCK.LIST"), "[]");
}
