//! What the log is told of the time at which a request has reached the node.

use super::*;
use crate::client::limits::{RENEWAL_SEARCH_LENGTH, RENEWAL_SEARCH_REQUESTS};

const MILLISECOND: u64 = 1_000_000;
const ACQUIRE: &str = "LOCK.ACQUIRE a me PX 9\r\n";

impl Desk {
    /// One whose log time equals its clock, and whose connection was last read at 1 s.
    fn with_log_clock() -> Self {
        let mut desk = Self::new();
        desk.turn.shared.log_clock.publish(LogTime::ZERO, Instant::from_nanos(0));
        desk.clock.set(1000 * MILLISECOND);
        desk.ask("PING");
        desk.finish();
        desk
    }

    /// The millisecond at which the first entry of the turn says that it has arrived.
    fn arrival_ms(&mut self) -> Option<u64> {
        let [WorkerRequest::Write(chunk)] = self.finish() else { panic!("no single chunk") };
        let oldest = Entries::new(&chunk.entries).oldest_arrival_us(&mut RequestSpans::default());
        oldest.map(|us| us / 1000)
    }

    fn receive_at(&mut self, milliseconds: u64, bytes: &str) -> Option<u64> {
        self.clock.set(milliseconds * MILLISECOND);
        self.turn.begin();
        self.receive(bytes);
        self.arrival_ms()
    }
}

#[test]
fn only_what_may_concern_locks_says_when_it_arrived() {
    let transaction = format!("MULTI\r\n{ACQUIRE}EXEC\r\n");
    for bytes in [ACQUIRE, "EVAL return 0\r\n", &transaction] {
        assert_eq!(Desk::with_log_clock().receive_at(5000, bytes), Some(5000), "{bytes}");
    }
    assert_eq!(Desk::with_log_clock().receive_at(5000, "SET k v\r\n"), None);
}

#[test]
fn a_request_may_have_waited_through_a_pause_or_a_long_turn() {
    let mut desk = Desk::with_log_clock();
    desk.turn.shared.stalls.note_tick(Instant::from_nanos(2000 * MILLISECOND));
    assert_eq!(desk.receive_at(5000, ACQUIRE), Some(2000));

    let mut desk = Desk::with_log_clock();
    desk.clock.set(3000 * MILLISECOND);
    desk.turn.begin();
    desk.clock.set(4990 * MILLISECOND);
    desk.finish();
    assert_eq!(desk.receive_at(5000, ACQUIRE), Some(3000));
}

#[test]
fn the_request_of_a_client_that_has_hung_up_may_be_as_old_as_the_previous_read() {
    let mut desk = Desk::with_log_clock();
    desk.connection.note_hang_up(&mut desk.turn);
    assert_eq!(desk.receive_at(5000, ACQUIRE), Some(1000));
}

#[test]
fn a_renewal_leaves_with_the_turn_in_which_others_were_slow() {
    for bytes in ["PING\r\nSESSION.RENEW 1\r\n", "PING\r\nPING\r\nLOCK.EXTEND a 1 9\r\n"] {
        let mut desk = Desk::new();
        desk.turn.time_slice.note_work(ConnectionId(2), true, 0);
        desk.clock.set(1000 * MILLISECOND);
        desk.receive(bytes);
        assert!(matches!(desk.finish(), [WorkerRequest::Write(_)]), "{bytes}");
    }
}

#[test]
fn a_connection_command_with_a_long_reply_yields_in_a_slow_turn() {
    let mut desk = Desk::new();
    desk.receive("COMMAND DOCS\r\n");
    assert!(desk.replies().len() >= 64 * KIB);
    desk.clock.set(1000 * MILLISECOND);
    let Turn { time_slice, now, front, .. } = &desk.turn;
    let must_yield = ["command|docs", "ping"].map(|name| time_slice.is_spent_on(name, *now, front));
    assert_eq!(must_yield, [true, false]);
}

#[test]
fn a_renewal_is_found_behind_the_requests_of_its_own_connection() {
    const RENEW: &str = "SESSION.RENEW 1\r\n";
    let behind_pings = |count| "PING\r\n".repeat(count) + RENEW;
    let ending_at = |end: usize| {
        format!("ECHO {}\r\n{RENEW}", "x".repeat(end - RENEW.len() - "ECHO \r\n".len()))
    };
    for (waiting, is_found) in [
        ("LOCK.EXTEND a 1 9\r\n".to_owned(), true),
        (format!("MULTI\r\n{RENEW}EXEC\r\n"), true),
        ("EVAL return 0\r\n".to_owned(), true),
        ("EVAL_RO return 0\r\nKEYS *\r\n".to_owned(), false),
        (behind_pings(RENEWAL_SEARCH_REQUESTS - 1), true),
        (behind_pings(RENEWAL_SEARCH_REQUESTS), false),
        (ending_at(RENEWAL_SEARCH_LENGTH), true),
        (ending_at(RENEWAL_SEARCH_LENGTH + 1), false),
    ] {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.clock.set(1000 * MILLISECOND);
        desk.receive(format!("SINTERCARD 1 s\r\n{waiting}"));
        assert_eq!(desk.connection.holds_renewal(&[], &mut desk.spans), is_found, "{waiting}");
    }
}
