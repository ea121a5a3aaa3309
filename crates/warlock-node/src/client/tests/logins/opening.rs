//! A node whose state lacks the settings of its founders, and the tokens of a secured one.

use warlock_store::access::{Authority, PendingKeys, TrustChange};

use super::*;
use crate::access::opening::{Closure, Until};
use crate::client::tests::acl::File;

const CLOSED: &str = "-LOADING this node is closed";

fn closed(is_total: bool) -> Desk {
    let desk = Desk::with_users(&[]);
    desk.turn.shared.opening.set(Some(Closure { is_total, until: Until::Founded(7) }));
    desk
}

#[test]
fn a_stranger_gets_nothing_until_the_charter_is_applied() {
    let mut desk = closed(false);
    assert_eq!(desk.run("SET k v"), OK, "loopback is served as in an open cluster");
    assert!(desk.ask_until_timeout("CONFIG SET protected-mode no").starts_with(CLOSED));
    desk.reconnect([10, 0, 0, 1], Origin { is_local: false, ..Origin::default() });
    desk.change(Change::Found(6));
    for line in ["GET k", "SET k w", "SUBSCRIBE news", "MONITOR", "INFO", "WARLOCK JOIN a:1"] {
        assert!(desk.ask_until_timeout(line).starts_with(CLOSED), "{line}");
    }
    desk.set_policy("protected-mode", "yes");
    desk.change(Change::Found(7));
    assert!(desk.run("GET k").starts_with("-DENIED "));
}

#[test]
fn with_a_users_file_loopback_may_only_ask_about_the_node() {
    let mut desk = closed(true);
    for line in ["GET k", "AUTH admin root", "HELLO 3 AUTH admin root", "WARLOCK READY"] {
        assert!(desk.ask_until_timeout(line).starts_with(CLOSED), "{line}");
    }
    assert_eq!(desk.run("PING"), "+PONG\r\n");
    desk.change(Change::Found(7));
    assert_eq!(desk.run("GET k"), NIL);
}

#[test]
fn a_node_with_an_edit_serves_nobody_until_it_is_settled() {
    let mut desk = Desk::with_users(&[]);
    desk.turn.shared.opening.set_unsettled(Some(true));
    for line in ["GET k", "SET k v", "SUBSCRIBE news", "CONFIG SET requirepass x", "WARLOCK READY"]
    {
        assert!(desk.ask_until_timeout(line).starts_with(CLOSED), "{line}");
    }
    desk.turn.shared.opening.set_unsettled(None);
    assert_eq!(desk.run("GET k"), NIL);
}

#[test]
fn a_token_is_shown_only_if_the_log_has_taken_its_hash() {
    let mut desk = Desk::with_users(&[]);
    desk.turn.shared.secrets.get_or_init(|| Box::new(File::default()));
    let authority = Some(Authority { pem: String::new(), fingerprint: [1; 32] });
    let keys = PendingKeys { authority: authority.clone(), secret: None, holders: Vec::new() };
    desk.change(Change::Trust(TrustChange::Announce { authority, secret: None, after: None }));
    desk.change(Change::Trust(TrustChange::Activate(keys.id())));
    for ttl in ["0", "31536001", "soon"] {
        assert!(desk.run(&format!("WARLOCK TOKEN CREATE TTL {ttl}")).starts_with("-ERR the TTL"));
    }

    let replies = desk.run("SET k v\r\nWARLOCK TOKEN CREATE TTL 2592000\r\nSET k w");
    let token = format!("warlock-join-1.{}.{}", "1f".repeat(32), "01".repeat(32));
    assert!(replies.starts_with(OK) && replies.contains(&token) && replies.ends_with(OK));
    assert!(desk.run(&format!("WARLOCK TOKEN REVOKE {token}")).starts_with("-ERR the id"));
    assert!(!desk.run("WARLOCK TOKEN LIST\r\nWARLOCK AUDIT").contains("1f1f"));
    for _ in 1..warlock_store::limits::JOIN_TOKENS {
        assert!(desk.run("WARLOCK TOKEN CREATE").contains("warlock-join-"));
    }
    let refused = desk.run("WARLOCK TOKEN CREATE");
    assert!(refused.starts_with("-ERR there are 64") && !refused.contains("warlock-join-"));
}
