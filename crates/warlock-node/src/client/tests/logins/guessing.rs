//! Clients that guess passwords, and the record of denials.

use warlock_store::{Addressee, Context, Event, Refusal};

use super::*;
use crate::api::worker::{Events, Replies, Undelivered};
use crate::client::limits::ACL_LOG_WORD;
use crate::limits::{FAILED_LOGINS_FREE, VERDICT_PAUSE};

const GUESSER: [u8; 4] = [10, 0, 0, 1];

/// A node on which one address has used up its free failures with `user`.
fn guessed(user: &str) -> Desk {
    let mut desk = Desk::with_users(&[ADMIN, BOB]);
    for _ in 0..FAILED_LOGINS_FREE {
        desk.reconnect(GUESSER, Origin::default());
        assert_eq!(desk.ask(&format!("AUTH {user} wrong")), WRONGPASS);
    }
    desk
}

#[test]
fn after_ten_failures_an_address_gets_one_verdict_a_second() {
    for (user, verdict) in [("bob", OK), ("nobody", WRONGPASS)] {
        let mut desk = guessed(user);
        assert_eq!(desk.ask(&format!("HELLO 2 AUTH {user} x\r\nAUTH {user} secret")), "");
        for reply in [WRONGPASS, verdict] {
            desk.pass(Span::from_nanos(VERDICT_PAUSE.nanos() - 1));
            assert!(desk.connection.awaits_login() && !desk.connection.may_resume(&desk.turn));
            desk.connection.advance(&mut desk.turn);
            assert_eq!(desk.replies(), "");
            desk.pass(Span::from_nanos(1));
            assert!(desk.connection.may_resume(&desk.turn));
            desk.connection.resume(&mut desk.spans, &mut desk.turn);
            assert_eq!(desk.replies(), reply);
        }
        assert!(!desk.connection.awaits_login());
    }
}

#[test]
fn guesses_delay_further_connections_of_their_address_and_nobody_else() {
    let mut desk = guessed("bob");
    for _ in 0..100 {
        desk.reconnect(GUESSER, Origin::default());
        assert_eq!(desk.ask("AUTH bob secret"), "");
        desk.connection.note_hang_up(&mut desk.turn);
        assert!(desk.is_closed(), "a guess that was left behind is dropped");
    }
    desk.reconnect(GUESSER, Origin::default());
    assert_eq!(desk.ask("AUTH admin root"), OK);
    desk.reconnect([10, 0, 0, 2], Origin::default());
    assert_eq!(desk.ask("AUTH bob secret"), OK);
}

/// Count, reason, context, object and user of each entry of `ACL LOG`.
fn entries(desk: &mut Desk) -> Vec<String> {
    let log = desk.ask("ACL LOG 100");
    let describe = |entry: &str| {
        let lines: Vec<&str> = entry.lines().collect();
        [2, 6, 10, 14, 18].map(|place| lines[place]).join(" ")
    };
    log.split("*20\r\n").skip(1).map(describe).collect()
}

#[test]
fn denials_are_grouped_counted_and_kept_without_their_values() {
    let mut desk = Desk::of_bob();
    desk.set_user("bob -incr");
    desk.ask("SET b value\r\nINCR a:1\r\nAUTH eve guess\r\nGET b\r\nMULTI\r\nGET b\r\nDISCARD");
    let refusal = |worker, connection| {
        let addressee = Addressee { worker, connection: ConnectionId(connection) };
        let denial = warlock_store::access::Denial::Channel(b"news".to_vec());
        let (user, context) = ("bob".to_owned(), Context::Script);
        Event::Denied(Box::new(Refusal { addressee, user, denial, context }))
    };
    let undelivered = Undelivered::default();
    let events = Events::new(vec![refusal(0, 2), refusal(1, 3), refusal(0, 1)], &undelivered);
    let replies = Replies::new(Vec::new(), Vec::new());
    desk.answer(Answer::Replies(replies.among(Some(Arc::new(events)), Vec::new())));
    let expected = [
        ":2 channel lua news bob",
        ":1 key multi b bob",
        ":2 key toplevel b bob",
        ":1 auth toplevel AUTH eve",
        ":1 command toplevel incr bob",
    ];
    assert_eq!(entries(&mut desk), expected);
    let log = desk.ask("ACL LOG");
    assert!(log.contains(" user=bob ") && !log.contains("value") && !log.contains("guess"));
    let counts = "acl_access_denied_auth:1\r\nacl_access_denied_cmd:1\r\n\
                  acl_access_denied_key:3\r\nacl_access_denied_channel:2\r\n";
    assert!(desk.ask("INFO stats").contains(counts));
    assert!(desk.ask("ACL LOG 1").starts_with("*1\r\n"));
    assert_eq!(desk.ask("CONFIG SET acllog-max-len 2"), OK);
    assert_eq!(entries(&mut desk), expected[..2]);
    assert_eq!(desk.ask("ACL LOG RESET\r\nACL LOG"), [OK, "*0\r\n"].concat());
    desk.ask(&format!("GET {}", "k".repeat(ACL_LOG_WORD + 1)));
    assert_eq!(entries(&mut desk), [format!(":1 key toplevel {} bob", "k".repeat(ACL_LOG_WORD))]);
}
