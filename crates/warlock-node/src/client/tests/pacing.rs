//! A connection whose user has neighbours, and whose costly requests therefore wait (T6).

use warlock_store::entry::User;

use super::*;

const SCRIPT: &str = "EVAL \"return redis.call('INCR', 'n')\" 0";

impl Desk {
    /// A master whose client has a neighbour, and has just had an entry of so many milliseconds.
    fn after_entry_of(milliseconds: u64) -> Self {
        let desk = Self::with_lease_until(u64::MAX);
        let (pacer, took) = (&desk.turn.shared.pacer, Span::from_millis(milliseconds));
        pacer.neighbours.publish([User::DEFAULT, User(2)].into_iter());
        pacer.note_times(desk.turn.now, [(User::DEFAULT, took)].into_iter());
        desk
    }

    /// Plays the host once any rest is over. Returns how many connections it lets go on.
    fn clear(&mut self) -> usize {
        self.clock.set(self.turn.now.after(Span::from_millis(5000)).nanos());
        self.turn.begin();
        let due = self.turn.shared.pacer.clear_due(self.turn.now, false);
        let count = due.len();
        due.into_iter().for_each(|(to, it)| self.answer(Answer::Cleared(to.connection, it)));
        count
    }
}

#[test]
fn only_costly_requests_wait_and_only_beside_a_neighbour() {
    for (lines, is_costly) in [
        (SCRIPT, true),
        (&format!("LOCK.GUARD job 1 {SCRIPT}"), true),
        ("EVAL_RO \"while true do end\" 0", true),
        ("MULTI\r\nINCR n\r\nEXEC", true),
        ("SUNIONSTORE a b c", true),
        ("SET k v NX PX 100", false),
        ("LOCK.ACQUIRE job me PX 100", false),
        ("LOCK.EXTEND job 1 100", false),
        ("LOCK.RELEASE job 1", false),
        ("SESSION.ONCE 1 1 SESSION.RENEW 1", false),
        ("ETCD.LEASE RENEW 1", false),
    ] {
        for neighbour in [User(2), User::DEFAULT] {
            let (mut desk, waits) = (Desk::after_entry_of(1000), is_costly && neighbour == User(2));
            desk.turn.shared.pacer.neighbours.publish([User::DEFAULT, neighbour].into_iter());
            assert_eq!(
                may_be_paced(format!("{lines}\r\n").as_bytes(), &desk.turn.shared),
                waits,
                "{lines}"
            );
            desk.ask(lines);
            assert_eq!(desk.connection.awaits_log(), !waits, "{lines}");
            assert_eq!(desk.clear(), usize::from(waits), "{lines}");
            assert!(desk.connection.awaits_log(), "{lines}");
        }
    }
}

#[test]
fn a_paced_pipeline_keeps_its_order_and_is_completed_after_a_half_close() {
    let mut desk = Desk::after_entry_of(15);
    desk.ask(&format!("{SCRIPT}\r\n{SCRIPT}\r\nINCR n\r\nMULTI\r\nINCR n\r\nEXEC\r\nGET n"));
    desk.connection.note_hang_up();
    for replies in [":1\r\n", ":2\r\n:3\r\n+OK\r\n+QUEUED\r\n", "*1\r\n:4\r\n$1\r\n4\r\n"] {
        assert_eq!(desk.clear(), 0, "one is in the log");
        desk.execute();
        assert_eq!(desk.replies(), replies);
        desk.clear();
    }
}

#[test]
fn a_request_whose_client_has_given_up_is_not_executed() {
    for is_end_read in [true, false] {
        let mut desk = Desk::after_entry_of(1000);
        desk.ask(&format!("{SCRIPT}\r\nINCR n"));
        desk.connection.note_hang_up();
        if is_end_read {
            desk.connection.end(&mut desk.turn);
        }
        assert_eq!(desk.clear(), usize::from(!is_end_read));
        assert!(desk.finish().iter().all(|it| matches!(it, WorkerRequest::ClearNext)));
        assert!(desk.connection.is_done(&desk.turn));
    }
}

#[test]
fn a_paced_request_prolongs_no_lease() {
    let mut desk = Desk::after_entry_of(1000);
    desk.turn.shared.log_clock.publish(LogTime::ZERO, desk.turn.now);
    desk.ask(&format!("{SCRIPT}\r\nSESSION.RENEW 1"));
    assert!(!desk.connection.holds_renewal(&[], &mut desk.spans));
    desk.clear();
    let [WorkerRequest::Write(chunk)] = desk.finish() else { panic!("{:?}", desk.asks) };
    let oldest = Entries::new(&chunk.entries).oldest_arrival_us(&mut RequestSpans::default());
    assert_eq!(oldest, Some(5_000_000));
}
