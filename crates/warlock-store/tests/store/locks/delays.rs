//! Requests and renewals that were on their way for long.

use warlock_store::limits::{ENDING_KEPT_MS, LOCKS_EXPIRED_PER_BATCH, REPRIEVE_MS_MAX};

use crate::trio::Trio;

#[test]
fn a_late_duplicate_is_refused_however_its_request_has_ended() {
    let endings: [(&str, &[&str]); 8] = [
        ("", &["LOCK.RELEASE b TOKEN"]),
        ("", &["LOCK.FORCE b test"]),
        ("QUEUE 0", &["LOCK.CANCEL b me", "LOCK.FORCE a test"]),
        ("BLOCK 0", &["LOCK.CANCEL b me", "LOCK.FORCE a test"]),
        ("QUEUE 10", &["PING", "LOCK.FORCE a test"]),
        ("BLOCK 10", &["PING", "LOCK.FORCE a test"]),
        ("NOTIFY nobody", &["LOCK.FORCE a test"]),
        ("unsent", &["LOCK.CANCEL a me"]),
    ];
    for (option, lines) in endings {
        let mut trio = Trio::new();
        trio.pass(1000);
        if option.contains(' ') {
            trio.ask(11, "LOCK.ACQUIRE a other PX 90000");
        }
        let words = if option.contains(' ') { format!(" {option}") } else { String::new() };
        let (request, sent_us) =
            (format!("LOCK.ACQUIRE b me PX 90000{words} ALSO a"), trio.now_us());
        trio.pass(200);
        let token = if option == "unsent" { String::new() } else { trio.ask(12, &request) };
        for line in lines {
            trio.pass(20);
            trio.ask(13, &line.replace("TOKEN", &token));
        }
        trio.restore();
        assert_eq!(trio.ask_since(sent_us, 21, &request), "-TRYAGAIN", "{option} {lines:?}");
        assert_eq!(trio.ask(31, "LOCK.LIST"), "[]");
        assert!(trio.ask(21, &request).parse::<u64>().is_ok(), "the owner asks on purpose");
    }
}

#[test]
fn a_slow_request_is_granted_if_it_is_no_duplicate() {
    let mut trio = Trio::new();
    trio.pass(1000);
    let (token, sent_us) = (trio.ask(11, "LOCK.ACQUIRE a me PX 9000 SHARED"), trio.now_us());
    trio.pass(200);
    trio.ask_since(sent_us, 11, &format!("LOCK.RELEASE a {token}"));
    let released_us = trio.now_us();
    trio.pass(200);
    for (since_us, who, owner) in
        [(sent_us, 11, "me"), (sent_us, 21, "you"), (released_us, 31, "me")]
    {
        let reply =
            trio.ask_since(since_us, who, &format!("LOCK.ACQUIRE a {owner} PX 9000 SHARED"));
        assert!(reply.parse::<u64>().is_ok(), "{who}: {reply}");
    }
}

#[test]
fn a_request_that_is_older_than_all_that_is_remembered_is_refused() {
    let mut trio = Trio::new();
    let sent_us = trio.now_us();
    trio.pass(ENDING_KEPT_MS - 1);
    assert!(trio.ask_since(sent_us, 11, "LOCK.ACQUIRE a me PX 9").parse::<u64>().is_ok());
    trio.pass(1);
    assert_eq!(trio.ask_since(sent_us, 11, "LOCK.ACQUIRE b me PX 9"), "-TRYAGAIN");
}

#[test]
fn renewals_that_came_in_time_count_and_the_other_leases_end() {
    let mut trio = Trio::new();
    let [first, second, dead] = [11, 21, 31].map(|who| trio.ask(who, "SESSION.OPEN 1000"));
    let token = trio.ask(11, "LOCK.ACQUIRE a me PX 1000");
    let sent_us = trio.now_us() + 900_000;
    trio.hold_up(5000);
    assert_eq!(trio.ask_since(sent_us, 11, &format!("SESSION.RENEW {first}")), "OK");
    trio.restore();
    trio.pass(10);
    assert_eq!(trio.ask_since(sent_us, 21, &format!("SESSION.RENEW {second}")), "OK");
    assert_eq!(trio.ask_since(sent_us, 11, &format!("LOCK.EXTEND a {token} 1000")), "OK");
    (0..2).for_each(|_| trio.pass(REPRIEVE_MS_MAX));
    assert_eq!(trio.ask(31, &format!("SESSION.RENEW {dead}")), "-NOSESSION");
    assert_eq!(trio.ask(31, "SESSION.LIST"), format!("[{first} {second}]"));
}

#[test]
fn a_batch_that_is_overdue_or_of_a_new_master_leaves_time_for_renewals() {
    for is_elected in [false, true] {
        let mut trio = Trio::new();
        let session = trio.ask(11, "SESSION.OPEN 1000");
        trio.hold_up(3000);
        match is_elected {
            true => trio.change_master(),
            false => trio.replicas.iter_mut().for_each(|it| it.applier.note_waiting(None, false)),
        }
        trio.pass(0);
        trio.pass(REPRIEVE_MS_MAX - 1);
        assert_eq!(trio.ask(21, &format!("SESSION.RENEW {session}")), "OK");
    }
}

#[test]
fn a_session_that_was_over_stays_so_before_it_is_removed() {
    let mut trio = Trio::new();
    (0..4 * LOCKS_EXPIRED_PER_BATCH).for_each(|_| _ = trio.ask(11, "SESSION.OPEN 50"));
    let (session, sent_us) = (trio.ask(11, "SESSION.OPEN 60"), trio.now_us());
    trio.pass(100);
    assert_eq!(trio.ask_since(sent_us, 21, &format!("SESSION.RENEW {session}")), "-NOSESSION");
}
