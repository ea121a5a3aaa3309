//! The connections of the gateway, which many HTTP requests share.

use super::*;
use crate::limits::FAILED_LOGINS_FREE;

const HERE: [u8; 4] = [127, 0, 0, 1];

fn gateway() -> Origin {
    Origin { is_gateway: true, ..Origin::default() }
}

fn farewell(desk: &Desk) -> String {
    let mut bytes = Vec::new();
    desk.connection.say_farewell(&mut bytes);
    String::from_utf8(bytes).unwrap()
}

/// The stamp of a new connection of `bob`.
fn stamp(desk: &mut Desk) -> String {
    desk.reconnect(HERE, gateway());
    let reply = desk.ask("HELLO 3 AUTH bob secret");
    reply.strip_prefix("%8\r\n$5\r\nstamp\r\n").unwrap().lines().nth(1).unwrap().to_owned()
}

#[test]
fn only_a_connection_of_the_gateway_ends_with_its_password() {
    for (origin, is_closed) in [(Origin::default(), false), (gateway(), true)] {
        let mut desk = Desk::with_users(&[ADMIN, BOB]);
        desk.reconnect(HERE, origin);
        assert_eq!(desk.ask("AUTH bob secret"), OK);
        desk.set_user("bob >other");
        assert_eq!(desk.ask("GET a:1"), NIL);
        desk.set_user("bob <secret");
        assert_eq!(desk.ask("GET a:1"), if is_closed { "" } else { NIL });
        assert_eq!(desk.is_closed(), is_closed);
        assert_eq!(farewell(&desk), if is_closed { ">1\r\n+farewell\r\n" } else { "" });
    }
}

#[test]
fn there_is_no_farewell_while_an_outcome_is_open() {
    let mut desk = Desk::with_users(&[]);
    desk.reconnect(HERE, gateway());
    assert_eq!(desk.ask("SET k v"), "");
    assert_eq!(farewell(&desk), "");
}

#[test]
fn whoever_gives_default_a_password_does_not_log_in_the_shared_connection() {
    let mut desk = Desk::with_users(&[ADMIN]);
    desk.reconnect(HERE, gateway());
    assert_eq!(desk.run("ACL SETUSER default >pass\r\nGET k"), OK);
    assert!(desk.is_closed());
}

#[test]
fn the_stamp_changes_when_the_user_was_off() {
    let mut desk = Desk::with_users(&[ADMIN, BOB]);
    let first = stamp(&mut desk);
    desk.set_user("bob >other ~b:*");
    assert_eq!(stamp(&mut desk), first);
    ["bob off", "bob on"].into_iter().for_each(|line| desk.set_user(line));
    assert_ne!(stamp(&mut desk), first);
}

#[test]
fn only_the_gateway_may_repeat_a_login_past_the_throttle() {
    let mut desk = Desk::with_users(&[ADMIN, BOB]);
    for _ in 0..FAILED_LOGINS_FREE {
        desk.reconnect(HERE, gateway());
        assert_eq!(desk.ask("HELLO 3 AUTH bob wrong"), WRONGPASS);
    }
    assert_eq!(desk.ask("HELLO 3 AUTH bob wrong AGAIN"), WRONGPASS);
    assert!(desk.ask("HELLO 3 AUTH bob secret AGAIN").starts_with("%8"));
    assert_eq!(desk.ask("HELLO 3 AUTH bob secret"), "");
    desk.reconnect(HERE, Origin::default());
    assert!(desk.ask("HELLO 3 AUTH bob secret AGAIN").starts_with("-ERR Syntax error"));
}
