//! What depends on how a client has connected: protected mode, TLS and certificates.

use super::*;
use crate::client::limits::ARRIVAL_MAX;

const ELSEWHERE: [u8; 4] = [10, 0, 0, 1];

fn remote() -> Origin {
    Origin { is_local: false, ..Origin::default() }
}

fn certified(user: &str) -> Origin {
    let uris = vec!["spiffe://other".to_owned(), format!("spiffe://{user}")];
    let certificate =
        Some(CertificateNames { common_name: Some(user.to_owned()), uris, ..Default::default() });
    Origin { is_tls: true, certificate, ..remote() }
}

#[test]
fn protected_mode_lets_in_this_machine_and_users_and_names_the_way_out() {
    let mut desk = Desk::with_users(&[BOB]);
    desk.set_policy("protected-mode", "yes");
    assert_eq!(desk.ask("GET k"), NIL);
    desk.reconnect(ELSEWHERE, remote());
    assert_eq!(desk.ask("AUTH default anything"), OK);
    for line in ["PING", "SET k v", "HELLO 3", "HELLO 3 AUTH default x", "CONFIG GET port"] {
        let reply = desk.ask(line);
        assert!(reply.starts_with("-DENIED") && reply.contains("warlock-admin secure init"));
        assert!(reply.contains("CONFIG SET protected-mode no"), "{line}: {reply}");
    }
    assert_eq!(desk.ask("AUTH bob secret\r\nGET a:1"), [OK, NIL].concat());
    assert!(desk.ask("RESET\r\nPING").starts_with("+RESET\r\n-DENIED"));
    desk.set_user("default >pass");
    assert_eq!(desk.ask("PING\r\nAUTH pass\r\nGET k"), [NOAUTH, OK, NIL].concat());
}

#[test]
fn where_tls_is_required_plain_clients_are_denied_even_if_they_were_there() {
    let mut desk = Desk::of_bob();
    assert_eq!(desk.ask("CLIENT SETNAME old"), OK);
    let listed = desk.turn.front.plain_clients().into_iter().map(|it| it.names().name);
    assert!(listed.eq(["old"]));
    desk.set_policy("tls-clients", "required");
    for line in ["GET a:1", "SET a:1 v", "AUTH bob secret", "HELLO 3", "*11"] {
        assert!(desk.ask(line).starts_with("-DENIED this cluster accepts"), "{line}");
    }
    desk.reconnect(ELSEWHERE, Origin { is_tls: true, ..remote() });
    assert!(desk.turn.front.anonymous_clients().is_empty(), "it is about to log in");
    desk.pass(ARRIVAL_MAX);
    assert_eq!(desk.turn.front.anonymous_clients().len(), 1);
    assert_eq!(desk.ask("AUTH bob secret\r\nGET a:1"), [OK, NIL].concat());
    assert!(desk.turn.front.plain_clients().is_empty());
}

#[test]
fn a_unix_socket_needs_no_tls_but_still_a_login() {
    let mut desk = Desk::of_bob();
    desk.set_policy("tls-clients", "required");
    desk.reconnect(ELSEWHERE, Origin { is_unix: true, ..Origin::default() });
    assert_eq!(desk.ask("GET a:1\r\nAUTH bob secret\r\nGET a:1"), [NOAUTH, OK, NIL].concat());
}

#[test]
fn a_user_without_rights_learns_who_answers_and_a_stranger_does_not() {
    let mut desk = Desk::with_users(&["nobody on >secret"]);
    desk.set_user("default >pass");
    desk.reconnect(ELSEWHERE, remote());
    assert!(desk.ask("HELLO 3 IDENTIFY mine").starts_with("-NOAUTH"));
    let reply = desk.ask("HELLO 3 AUTH nobody secret IDENTIFY mine");
    assert!(reply.starts_with("%13\r\n$4\r\nnode\r\n:"), "{reply}");
    assert!(reply.contains("cluster_id") && reply.contains("user\r\n$6\r\nnobody"), "{reply}");
}

#[test]
fn a_plain_subscriber_is_closed_when_tls_becomes_required() {
    let mut desk = Desk::of_bob();
    desk.run("CLIENT TRACKING ON BCAST PREFIX a:");
    desk.set_policy("tls-clients", "required");
    desk.announce(Bulletin::AccessChanged);
    assert!(desk.is_closed());
}

#[test]
fn a_certificate_logs_in_the_enabled_user_that_it_names() {
    let users = [ADMIN, "app on ~* +@all", "spiffe://app on +@all", "old off +@all", "default off"];
    let mut desk = Desk::with_users(&users);
    for (field, user, reply) in [
        ("off", "app", NOAUTH.to_owned()),
        ("URI", "app", name("spiffe://app")),
        ("CN", "old", NOAUTH.to_owned()),
        ("CN", "nobody", NOAUTH.to_owned()),
        ("CN", "app", name("app")),
    ] {
        desk.set_policy("tls-auth-clients-user", field);
        desk.reconnect(ELSEWHERE, certified(user));
        assert_eq!(desk.ask("ACL WHOAMI"), reply, "{field} {user}");
    }
    let replies = desk.ask("AUTH admin root\r\nRESET\r\nACL WHOAMI");
    assert_eq!(replies, [OK, "+RESET\r\n", &name("app")].concat());
    desk.set_user("app off");
    desk.announce(Bulletin::AccessChanged);
    assert!(desk.is_closed());
    desk.set_user("app on");
    desk.reconnect(ELSEWHERE, remote());
    assert_eq!(desk.ask("AUTH app \"\"\r\nAUTH app app"), WRONGPASS.repeat(2));
}

#[test]
fn a_certificate_finds_a_user_that_the_follower_had_not_applied() {
    let mut desk = Desk::with_users(&[]);
    desk.follow(Some(2));
    desk.reconnect(ELSEWHERE, certified("app"));
    assert_eq!(desk.ask("SET b v"), "");
    desk.set_policy("tls-auth-clients-user", "CN");
    desk.set_user("app on ~a:* +@all");
    assert_eq!(desk.confirm(true), NO_KEY);
    assert_eq!(desk.run("SET a:1 v"), OK, "only the first command waits");
}
