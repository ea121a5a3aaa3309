//! What the log is told of the time at which a request has reached the node.

use super::*;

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
    desk.connection.note_hang_up();
    assert_eq!(desk.receive_at(5000, ACQUIRE), Some(1000));
}
