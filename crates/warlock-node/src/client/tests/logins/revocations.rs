//! Rights that end while a client uses them.

use parking_lot::Mutex;

use super::*;

#[test]
fn every_read_of_a_follower_sees_a_revocation_that_was_acknowledged() {
    for line in [
        "GET a:1",
        "KEYS *",
        "DBSIZE",
        "MEMORY USAGE a:1",
        "MEMORY STATS",
        "INFO",
        "PING",
        "CLUSTER NODES",
        "CLIENT LIST",
        "CLIENT PAUSE 1",
        "WARLOCK STATUS",
        "WARLOCK LEAVE",
    ] {
        let mut desk = Desk::of_bob();
        desk.follow(Some(2));
        assert_eq!(desk.ask(line), "", "{line}");
        desk.set_user("bob -@all");
        assert!(desk.confirm(true).starts_with("-NOPERM User bob has no permissions"), "{line}");
    }
}

#[test]
fn the_first_password_of_a_cluster_holds_on_a_follower_that_has_not_applied_it() {
    for line in ["GET k", "MONITOR", "WARLOCK BACKUP"] {
        let mut desk = Desk::with_users(&[]);
        desk.follow(Some(2));
        assert_eq!(desk.ask(line), "", "{line}");
        desk.set_user("default >pass");
        assert_eq!(desk.confirm(true), NOAUTH, "{line}");
    }
}

#[test]
fn what_goes_to_the_log_is_judged_there() {
    let mut desk = Desk::of_bob();
    desk.follow(Some(2));
    assert_eq!(desk.ask("GET a:1\r\nSET a:1 v"), "");
    desk.set_user("bob resetkeys");
    desk.execute();
    assert_eq!(desk.replies(), NO_KEY.repeat(2));
    desk.set_user("bob ~a:*");
    assert_eq!(desk.ask("WATCH a:1"), "");
    desk.set_user("bob resetkeys");
    desk.execute();
    assert_eq!(desk.replies(), NO_KEY);
}

/// A clock that applies a change at one of its readings, as the core thread may at any moment.
#[derive(Debug)]
struct Racing(Arc<Mutex<Option<(u32, warlock_store::Applier, u64)>>>);

impl Surroundings for Racing {
    fn now(&self) -> Instant {
        let mut race = self.0.lock();
        race.iter_mut().for_each(|(readings, ..)| *readings -= 1);
        if let Some((_, mut applier, slot)) = race.take_if(|(readings, ..)| *readings == 0) {
            apply_change(&mut applier, slot, user_change("bob -@all"));
        }
        Instant::from_nanos(0)
    }

    fn wall(&self) -> LogTime {
        LogTime::ZERO
    }

    fn process(&self) -> ProcessFacts {
        ProcessFacts::default()
    }
}

#[test]
fn a_read_is_repeated_if_the_users_change_between_its_verdict_and_its_end() {
    // The clock is read for the turn, for the input, for expiry, and for the lease.
    for readings in 1..=4 {
        let (mut desk, race) = (Desk::of_bob(), Arc::new(Mutex::new(None)));
        let front = Arc::get_mut(&mut desk.turn.front).unwrap();
        front.surroundings = Box::new(Racing(Arc::clone(&race)));
        let applier = mem::replace(&mut desk.applier, warlock_store::new(1).0);
        *race.lock() = Some((readings, applier, desk.turn.shared.store.next_slot()));
        let mut reply = desk.ask("GET a:1");
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
        reply += &desk.replies();
        assert!(reply.starts_with("-NOPERM"), "at reading {readings}: {reply}");
    }
}

#[test]
fn a_connection_closes_with_its_user_but_not_with_its_password() {
    let mut desk = Desk::of_bob();
    desk.set_user("bob resetpass");
    desk.announce(Bulletin::AccessChanged);
    assert_eq!(desk.ask("GET a:1"), NIL);
    desk.set_user("bob off");
    desk.announce(Bulletin::AccessChanged);
    assert!(desk.is_closed());
    for (line, reply) in [("ACL SETUSER bob off", OK), ("ACL DELUSER bob", ":1\r\n")] {
        let mut desk = Desk::of_bob();
        assert_eq!(desk.run(&format!("{line}\r\nSET a:1 v\r\nPING")), reply);
        assert!(desk.is_closed());
    }
}

#[test]
fn a_connection_closes_even_if_its_user_is_on_again_when_the_node_catches_up() {
    let mut desk = Desk::of_bob();
    desk.set_user("bob off");
    desk.set_user("bob reset on >new ~* +@all");
    assert_eq!(desk.ask("GET a:1"), "");
    assert!(desk.is_closed());
    desk.reconnect([127, 0, 0, 1], Origin::default());
    assert_eq!(desk.ask("AUTH bob new"), OK);
    desk.set_user("bob reset on >newer ~* +@all");
    assert_eq!(desk.ask("GET a:1"), NIL);
}

#[test]
fn a_denial_while_queuing_aborts_the_transaction() {
    let mut desk = Desk::of_bob();
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    let replies = desk.run("MULTI\r\nSET a:1 v\r\nSET b v\r\nEXEC\r\nGET a:1");
    assert_eq!(replies, [OK, "+QUEUED\r\n", NO_KEY, aborted, NIL].concat());
    desk.set_user("bob db=0,1");
    assert!(desk.run("MULTI\r\nSELECT 2").starts_with("+OK\r\n-NOPERM"));
}

#[test]
fn a_monitor_is_shown_nothing_from_after_its_revocation() {
    let line = || Bulletin::Monitored(b"line".to_vec());
    for change in ["admin -monitor", "admin resetkeys ~a:*"] {
        let mut desk = Desk::with_users(&[ADMIN]);
        assert_eq!(desk.ask("AUTH admin root\r\nMONITOR"), OK.repeat(2));
        desk.announce(line());
        let shown = "+0.000000 line\r\n";
        assert_eq!(desk.replies(), shown);
        desk.follow(Some(2));
        desk.announce(line());
        assert_eq!((desk.replies().as_str(), desk.confirm(true).as_str()), ("", shown));
        desk.announce(line());
        desk.set_user(change);
        assert_eq!(desk.confirm(true), "");
        assert!(desk.is_closed());
    }
}

#[test]
fn a_monitor_ends_when_it_logs_in_as_a_user_who_may_not_be_one() {
    let mut desk = Desk::with_users(&[BOB]);
    assert_eq!(desk.ask("MONITOR\r\nAUTH bob secret"), OK.repeat(2));
    assert!(desk.is_closed());
}
