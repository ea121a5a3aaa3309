//! `SESSION.CALL`: serials with gaps, on replicas of which only one has the client.

use warlock_store::limits::{CALL_WINDOW, KEPT_REPLY_LENGTH};

use crate::trio::Trio;

/// Replicas with a session, and its id.
fn with_session() -> (Trio, String) {
    let mut trio = Trio::new();
    let id = trio.ask(11, "SESSION.OPEN 9000");
    (trio, id)
}

#[test]
fn calls_run_once_in_any_order_on_any_node_and_after_a_snapshot() {
    let (mut trio, id) = with_session();
    for who in [11, 21, 31] {
        for (count, serial) in (1..).zip([900, 3, 17, 1, 16]) {
            let reply = trio.ask(who, &format!("SESSION.CALL {id} {serial} 1 0 INCR n"));
            assert_eq!(reply, format!("[{count}]"));
        }
        trio.restore();
    }
    assert_eq!(trio.ask(11, "GET n"), "5");
}

#[test]
fn serials_below_the_lowest_are_refused_and_their_replies_freed() {
    let (mut trio, id) = with_session();
    let mut sizes = Vec::new();
    for serial in (20..400).step_by(16) {
        trio.ask(11, &format!("SESSION.CALL {id} {serial} {serial} 0 SET k v"));
        sizes.push(trio.replicas[0].reader.used_bytes());
    }
    assert_eq!(sizes.last(), sizes.get(1), "{sizes:?}");
    for serial in [20, 21] {
        assert_eq!(trio.ask(21, &format!("SESSION.CALL {id} {serial} 1 0 SET k late")), "-NOREPLY");
    }
    assert_eq!(trio.ask(11, &format!("SESSION.RENEW {id} LOWEST 501")), "OK");
    trio.restore();
    assert_eq!(trio.ask(21, &format!("SESSION.CALL {id} 500 400 0 SET k late")), "-NOREPLY");
    assert_eq!(trio.ask(11, "GET k"), "v");
}

#[test]
fn a_repeat_raises_the_lowest_serial() {
    let (mut trio, id) = with_session();
    for lowest in [1, 2] {
        assert_eq!(trio.ask(11, &format!("SESSION.CALL {id} 2 {lowest} 0 INCR n")), "[1]");
    }
    assert_eq!(trio.ask(21, &format!("SESSION.CALL {id} 1 1 0 INCR n")), "-NOREPLY");
}

#[test]
fn a_dropped_reply_does_not_free_its_serial() {
    let (mut trio, id) = with_session();
    trio.ask(11, &format!("RPUSH l a {}", "x".repeat(KEPT_REPLY_LENGTH)));
    let call = format!("SESSION.CALL {id} 5 1 0 RPOP l");
    assert!(trio.ask(11, &call).len() > KEPT_REPLY_LENGTH);
    assert_eq!(trio.ask(21, &call), "-NOREPLY");
    assert_eq!(trio.ask(11, "LLEN l"), "1");
}

#[test]
fn a_call_waits_for_its_predecessor_and_for_the_window() {
    let (mut trio, id) = with_session();
    for (serials, reply) in [
        ("2 1 1", "-SERIAL"),
        ("1 1 0", "[1]"),
        ("2 1 1", "[2]"),
        ("4 3 3", "-SERIAL"),
        ("4 4 3", "[3]"),
        (&format!("{} 4 0", 4 + CALL_WINDOW), "-SERIAL"),
        (&format!("{} 4 0", 3 + CALL_WINDOW), "[4]"),
        ("9223372036854775807 9223372036854775807 0", "[5]"),
        ("5 6 0", "-ERR"),
        ("5 0 0", "-ERR"),
        ("5 5 5", "-ERR"),
    ] {
        assert_eq!(
            trio.ask(11, &format!("SESSION.CALL {id} {serials} INCR n")),
            reply,
            "{serials}"
        );
    }
}

#[test]
fn every_error_of_the_command_is_final_and_others_are_bare() {
    let (mut trio, id) = with_session();
    let sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let call = format!("SESSION.CALL {id} 1 1 0 EVALSHA {sha} 0");
    assert_eq!(trio.ask(11, &call), "[-NOSCRIPT]");
    assert_eq!(trio.ask(21, &call), "[-NOSCRIPT]");
    assert_eq!(trio.ask(11, &format!("SESSION.CALL {id} 1 1 0 INCR n")), "-MISMATCH");
    assert_eq!(trio.ask(11, &format!("SESSION.CALL {id} 2 1 0 SESSION.WATCH {id}")), "-ERR");
    assert_eq!(trio.ask(11, &format!("SESSION.ONCE {id} 2 INCR n")), "-ERR");
    trio.pass(9001);
    assert_eq!(trio.ask(11, &call), "-NOSESSION");

    let id = trio.ask(11, "SESSION.OPEN 9000");
    assert_eq!(trio.ask(11, &format!("SESSION.ONCE {id} 1 INCR n")), "1");
    assert_eq!(trio.ask(11, &format!("SESSION.CALL {id} 1 1 0 INCR n")), "-ERR");
}
