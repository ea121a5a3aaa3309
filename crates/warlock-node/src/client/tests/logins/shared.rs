//! The links of the etcd API, which name their caller before each request (G7).

use super::*;

const HERE: [u8; 4] = [127, 0, 0, 1];
const AS_BOB: &str = "LINK.AS 10.0.0.1:1 TLS FRESH \"\" 0 \"\" =bob";
const AS_STRANGER: &str = "LINK.AS 10.0.0.2:1 TLS FRESH \"\"";

fn link() -> Desk {
    let mut desk = Desk::with_users(&[ADMIN, BOB, "default off"]);
    desk.reconnect(HERE, Origin::SHARED);
    desk
}

#[test]
fn each_request_is_judged_by_its_own_caller() {
    let mut desk = link();
    let lines = [AS_BOB, "SET a:1 1", AS_STRANGER, "SET a:1 2", AS_BOB, "SET b 3", "GET a:1"];
    assert_eq!(desk.run(&lines.join("\r\n")), [OK, NOAUTH, NO_KEY, "$1\r\n1\r\n"].concat());
    assert_eq!(desk.connection.client().peer().to_string(), "10.0.0.1:1");
}

#[test]
fn a_link_outlasts_its_caller_and_has_no_time_limit_for_a_login() {
    let mut desk = link();
    assert_eq!(desk.ask(&format!("{AS_BOB}\r\nHELLO 3 CHECK")), OK);
    desk.set_user("bob off");
    assert_eq!(desk.ask("GET a:1\r\nHELLO 3 CHECK"), NOAUTH.repeat(2));
    desk.pass(LOGIN_MAX.plus(LOGIN_MAX));
    assert!(!desk.is_closed() && desk.connection.excess(&desk.turn).is_none());
}

#[test]
fn a_malformed_caller_ends_the_link() {
    let mut desk = link();
    assert_eq!(desk.ask(&format!("{AS_BOB}\r\nLINK.AS nowhere\r\nGET a:1")), "");
    assert!(desk.is_closed());
}

#[test]
fn no_other_connection_can_name_a_caller_or_read_all_changes() {
    for origin in [Origin::default(), Origin { is_gateway: true, ..Origin::default() }] {
        let mut desk = link();
        desk.reconnect(HERE, origin);
        for line in [AS_BOB, "LINK.CHANGES 1"] {
            assert!(desk.ask(line).starts_with("-ERR unknown command"), "{line}");
        }
        assert_eq!(desk.ask("GET a:1"), NOAUTH);
    }
}
