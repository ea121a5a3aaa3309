//! The stream of a session, and the limits that travel with a request.

use warlock_store::access::{Change, UsersChange};
use warlock_store::limits::STREAMS_PER_SESSION;

use crate::trio::{NOTHING, Trio};

/// Replicas with a session that client 21 watches, and its id.
fn watched(options: &str) -> (Trio, String) {
    let mut trio = Trio::new();
    let id = trio.ask(11, "SESSION.OPEN 9000");
    assert!(trio.ask(21, &format!("SESSION.WATCH {id}{options}")).ends_with("requests []]"));
    (trio, id)
}

#[test]
fn a_stream_reports_each_change_with_its_cause() {
    let (mut trio, id) = watched("");
    let token = trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id}"));
    for (owner, limit) in [("b", 100), ("c", 0), ("d", 0), ("e", 0), ("f", 0)] {
        trio.ask(11, &format!("LOCK.ACQUIRE l {owner} SESSION {id} QUEUE {limit}"));
    }
    trio.ask(31, "LOCK.ACQUIRE other x PX 10");
    trio.pass(101);
    trio.ask(11, "LOCK.CANCEL l c");
    trio.ask(11, &format!("LOCK.RELEASE l {token} REASON done"));
    trio.ask(31, "LOCK.FORCE l hangs");
    trio.ask(11, &format!("SESSION.CLOSE {id}"));
    let expected = [
        "granted a",
        "withdrawn b timeout",
        "withdrawn c cancelled",
        "ended a released done",
        "granted d",
        "ended d forced default hangs",
        "granted e",
        "withdrawn f session-closed",
        "ended e session-closed",
        "over session-closed",
    ];
    assert_eq!(trio.told(), expected.map(|it| format!("21 {it}")));
}

#[test]
fn a_stream_begins_with_the_requests_and_renews_nothing() {
    let (mut trio, id) = watched("");
    let grant = trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id} HOLD 60000"));
    trio.ask(11, &format!("LOCK.ACQUIRE l b SESSION {id} QUEUE 0"));
    trio.pass(8000);
    let reply = trio.ask(31, &format!("SESSION.WATCH {id}"));
    assert!(reply.ends_with(&format!("requests [[a {} [b 0 0]]]", &grant[1..])), "{reply}");
    trio.told();
    trio.pass(1001);
    assert!(trio.told().ends_with(&["31 over session-expired".to_owned()]));
    assert_eq!(trio.ask(31, &format!("SESSION.WATCH {id}")), "-NOSESSION");
}

#[test]
fn noloop_omits_only_what_a_command_of_the_session_replies() {
    let (mut trio, id) = watched(" NOLOOP");
    let token = trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id}"));
    assert_eq!(trio.ask(11, &format!("LOCK.RELEASE l {token} SESSION 1")), "-FENCED");
    assert_eq!(trio.ask(11, &format!("LOCK.RELEASE l {token} SESSION {id}")), "OK");
    let token = trio.ask(11, &format!("LOCK.ACQUIRE l b SESSION {id}"));
    trio.ask(11, &format!("LOCK.ACQUIRE l c SESSION {id} QUEUE 0"));
    assert_eq!(trio.told(), NOTHING);
    trio.ask(31, &format!("LOCK.RELEASE l {token}"));
    assert_eq!(trio.told(), ["21 ended b released", "21 granted c"]);
}

#[test]
fn a_further_stream_closes_the_oldest() {
    let (mut trio, id) = watched("");
    for who in (22..).take(STREAMS_PER_SESSION) {
        assert_eq!(trio.told(), NOTHING);
        trio.ask(who, &format!("SESSION.WATCH {id}"));
    }
    assert_eq!(trio.told(), ["21 dismissed"]);
}

#[test]
fn a_stream_needs_only_the_right_to_its_session() {
    let mut trio = Trio::new();
    for (who, name) in [(11, "app"), (21, "other")] {
        trio.set_user(&format!("{name} on nopass resetchannels +@lock ~*"));
        trio.log_in(who, name);
    }
    let id = trio.ask(11, "SESSION.OPEN 9000");
    assert_eq!(trio.ask(21, &format!("SESSION.WATCH {id}")), "-NOPERM");
    trio.ask(11, &format!("SESSION.WATCH {id}"));
    trio.ask(11, &format!("LOCK.ACQUIRE l a SESSION {id}"));
    assert_eq!(trio.told(), ["11 granted a"]);
}

#[test]
fn a_hold_ends_a_tenth_of_the_ttl_after_its_limit_whatever_its_holder_sends() {
    let mut trio = Trio::new();
    let id = trio.ask(11, "SESSION.OPEN 9000");
    let first = trio.ask(11, "LOCK.ACQUIRE l first PX 9000");
    let request = format!("LOCK.ACQUIRE l a SESSION {id} QUEUE 0 HOLD 1000");
    assert_eq!(trio.ask(11, &request), "QUEUED");
    trio.pass(5000);
    trio.ask(11, &format!("LOCK.RELEASE l {first}"));
    let grant = trio.ask(11, &request);
    trio.pass(1850);
    trio.restore();
    assert_eq!(trio.ask(21, &request), grant);
    let token = grant[1..].split(' ').next().unwrap();
    assert_eq!(trio.ask(11, &format!("LOCK.EXTEND l {token} 9000")), "OK");
    trio.ask(21, &format!("SESSION.WATCH {id}"));
    trio.pass(51);
    assert_eq!(trio.told(), ["21 ended a overdue"]);
    for options in ["PX 5", &format!("SESSION {id} PX 5"), &format!("SESSION {id} BLOCK 5")] {
        assert_eq!(trio.ask(11, &format!("LOCK.ACQUIRE l b HOLD 5 {options}")), "-ERR");
    }
}

#[test]
fn a_request_is_not_granted_after_its_limit_while_renewals_are_delayed() {
    let (mut trio, id) = watched(" NOLOOP");
    let token = trio.ask(11, "LOCK.ACQUIRE l first PX 9000");
    trio.ask(11, &format!("LOCK.ACQUIRE l late SESSION {id} QUEUE 100"));
    let arrived_us = trio.now_us();
    trio.hold_up(200);
    assert_eq!(trio.ask_since(arrived_us, 11, &format!("LOCK.RELEASE l {token}")), "OK");
    assert_eq!(trio.told(), ["21 withdrawn late timeout"]);
}

#[test]
fn the_name_of_a_deleted_user_stays_while_it_holds_a_lock() {
    let mut trio = Trio::new();
    let delete = |trio: &mut Trio, name: &str| {
        trio.change(Change::Users(UsersChange::Delete(vec![name.to_owned()])));
    };
    let shown = |trio: &Trio| trio.replicas[1].reader.access().shown_name(trio.user(11)).to_owned();
    for name in ["leaked", "idle", "last"] {
        trio.set_user(&format!("{name} on nopass +@lock ~*"));
    }
    trio.log_in(11, "leaked");
    trio.ask(11, "LOCK.ACQUIRE l a PX 9000");
    delete(&mut trio, "leaked");
    delete(&mut trio, "idle");
    trio.restore();
    trio.ask(21, "LOCK.FORCE l leak");
    assert_eq!(shown(&trio), "leaked");
    delete(&mut trio, "last");
    assert_eq!(shown(&trio), "(deleted)");
}
