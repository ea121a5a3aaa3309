//! The handshakes of clients with a node that starts.

use super::*;
use crate::access::opening::{Closure, Until};

/// Longer than the request timeout, and than the time for a login.
const LONG: Span = Span::from_millis(60_000);

/// Makes the node replay a log whose next slot has this change of a user.
fn replay(desk: &mut Desk, change: &str) {
    let (slot, mut entries) = (Slot::new(desk.turn.shared.store.next_slot()), Vec::new());
    Directive::Admin(&Act::of_node("", vec![user_change(change)]).encode()).encode(&mut entries);
    let shared = Arc::get_mut(&mut desk.turn.shared).unwrap();
    shared.logins.restrictions.note(slot, &entries, &mut desk.spans);
    shared.recovered.store(false, Ordering::Relaxed);
    shared.readiness.set_catching_up(true);
    desk.follow(None);
}

/// Ends the start of a node, as the master.
fn serve(desk: &Desk) {
    desk.turn.shared.recovered.store(true, Ordering::Relaxed);
    desk.turn.shared.readiness.set_catching_up(false);
    desk.turn.shared.lease.publish(Some(Instant::from_nanos(u64::MAX)));
}

#[test]
fn a_handshake_waits_however_long_the_replay_takes() {
    for (line, start) in [
        ("HELLO 3 AUTH default pass SETNAME app", "%7"),
        ("HELLO 3 AUTH default other", WRONGPASS),
        ("HELLO 3", "-NOAUTH"),
        ("AUTH pass", OK),
        ("CLIENT SETINFO LIB-NAME ioredis", NOAUTH),
        ("CLIENT SETNAME app", NOAUTH),
        ("SELECT 1", NOAUTH),
        ("INFO", NOAUTH),
        ("COMMAND DOCS", NOAUTH),
        ("SUBSCRIBE news", NOAUTH),
    ] {
        let mut desk = Desk::with_users(&[]);
        replay(&mut desk, "default >pass");
        assert_eq!([desk.ask(line), desk.retry_after(LONG)], ["", ""], "{line}");
        desk.set_user("default >pass");
        serve(&desk);
        let reply = desk.retry_after(HOLD_RETRY);
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
}

#[test]
fn a_password_that_the_rest_of_the_log_revokes_lets_nobody_in() {
    let mut desk = Desk::with_users(&[ADMIN, BOB, "default off"]);
    replay(&mut desk, "bob resetpass >new");
    assert!(desk.ask("HELLO 3 AUTH bob secret IDENTIFY warlock-go").starts_with("-LOADING"));
    assert_eq!([desk.ask("AUTH bob secret"), desk.retry_after(LONG)], ["", ""]);
    assert_eq!(desk.connection.excess(&desk.turn), None, "the client is not at fault");
    desk.set_user("bob resetpass >new");
    serve(&desk);
    assert_eq!(desk.retry_after(HOLD_RETRY), WRONGPASS);
}

#[test]
fn a_login_waits_until_a_node_that_catches_up_has_the_users_of_its_master() {
    for (password, verdict) in [("secret", WRONGPASS), ("new", OK)] {
        let mut desk = Desk::with_users(&[ADMIN, BOB, "default off"]);
        desk.turn.shared.readiness.set_catching_up(true);
        desk.follow(None);
        assert_eq!(desk.ask(&format!("AUTH bob {password}")), "");
        desk.follow(Some(2));
        assert_eq!([desk.retry_after(HOLD_RETRY), desk.confirm(false)], ["", ""]);
        assert_eq!(desk.retry_after(HOLD_RETRY), "");
        desk.set_user("bob resetpass >new");
        assert_eq!(desk.confirm(true), verdict);
    }
}

#[test]
fn a_handshake_waits_until_a_closed_node_opens() {
    let mut desk = Desk::with_users(&[BOB]);
    desk.turn.shared.opening.set_unsettled(Some(true));
    assert_eq!(desk.ask("AUTH bob secret\r\nSELECT 1"), "");
    desk.turn.shared.opening.set_unsettled(None);
    assert_eq!(desk.retry_after(HOLD_RETRY), [OK, OK].concat());
}

#[test]
fn an_operator_is_told_at_once_why_a_node_is_closed() {
    let mut desk = Desk::with_users(&[]);
    desk.reconnect([10, 0, 0, 1], Origin { is_local: false, ..Origin::default() });
    desk.turn.shared.opening.set(Some(Closure { is_total: true, until: Until::Member }));
    for line in ["HELLO 3 IDENTIFY warlock-admin", "WARLOCK STATUS", "GET k"] {
        assert!(desk.ask(line).starts_with("-LOADING this node is closed"), "{line}");
    }
}

#[test]
fn a_client_that_identifies_itself_behind_its_greeting_is_told_too() {
    for (naming, is_told) in [
        ("HELLO 3 IDENTIFY warlock-client", true),
        ("CLIENT SETINFO LIB-NAME warlock-client", true),
        ("CLIENT SETINFO LIB-NAME ioredis", false),
    ] {
        let mut desk = Desk::with_users(&[]);
        desk.reconnect([10, 0, 0, 1], Origin { is_local: false, ..Origin::default() });
        desk.turn.shared.opening.set(Some(Closure { is_total: true, until: Until::Member }));
        let replies = desk.ask(&format!("HELLO 3\r\n{naming}")) + &desk.retry_after(HOLD_RETRY);
        assert_eq!(replies.starts_with("-LOADING this node is closed"), is_told, "{naming}");
    }
}
