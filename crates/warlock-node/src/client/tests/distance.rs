//! Pipelines on a node that is far from the others.

use super::*;
use crate::scheduler::window::FIRST_BYTES;

fn far(long_bytes_ahead: usize) -> Desk {
    let mut desk = Desk::with_limits(Limits::DEFAULT);
    desk.turn.shared.pace.publish(Span::from_millis(80), long_bytes_ahead);
    desk.turn.begin();
    desk
}

fn set(length: usize) -> String {
    format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${length}\r\n{}\r\n", "x".repeat(length))
}

impl Desk {
    /// Ends the turn. For each command that it sent to the log: whether that goes in parts.
    fn sent_in_parts(&mut self) -> Vec<bool> {
        self.turn.batcher.flush(self.turn.now);
        let of_chunk = |ask: &WorkerRequest| {
            let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
            vec![chunk.has_parts; chunk.calls.len()]
        };
        self.finish().iter().flat_map(of_chunk).collect()
    }

    fn answer_oldest(&mut self) {
        self.turn.batcher.answered(1, self.turn.now);
        self.connection.pipeline.on_reply(b"+OK\r\n", &mut self.turn);
        self.connection.advance(&mut self.turn);
        self.connection.resume(&mut self.spans, &mut self.turn);
    }
}

#[test]
fn each_reply_makes_room_for_the_next_command() {
    let mut desk = far(0);
    desk.receive(set(FIRST_BYTES / 8).repeat(10));
    assert_eq!(desk.sent_in_parts(), [false; 8]);
    desk.answer_oldest();
    assert!(!desk.sent_in_parts().is_empty(), "seven commands are still in flight");
}

#[test]
fn a_long_command_that_fits_the_window_goes_whole() {
    for (mut desk, length, in_parts) in [
        (far(0), 100 * KIB, false),
        (far(0), FIRST_BYTES / 2, true),
        (Desk::new(), 100 * KIB, true),
    ] {
        desk.receive(set(length));
        assert_eq!(desk.sent_in_parts(), [in_parts], "{length}");
    }
}

#[test]
fn long_commands_follow_each_other_and_nothing_else_follows_them() {
    let mut desk = far(300 * KIB);
    desk.receive(set(200 * KIB).repeat(4) + "SET short 1\r\n" + &set(200 * KIB));
    assert_eq!(desk.sent_in_parts(), [true; 3]);
    for expected in [&[true][..], &[], &[], &[false], &[true], &[]] {
        desk.answer_oldest();
        assert_eq!(desk.sent_in_parts(), expected);
    }
    assert_eq!(desk.replies(), "+OK\r\n".repeat(6));
}

#[test]
fn a_long_command_goes_whole_once_the_links_have_proven_fast() {
    for (round_ms, has_lagging_voter, in_parts) in
        [(5, false, false), (400, false, true), (5, true, true)]
    {
        let mut desk = Desk::new();
        desk.receive(set(100 * KIB));
        assert_eq!(desk.sent_in_parts(), [true]);
        desk.clock.set(Span::from_millis(round_ms).nanos());
        desk.turn.begin();
        desk.answer_oldest();
        desk.turn.shared.pace.publish_lag(has_lagging_voter);
        desk.receive(set(800 * KIB));
        assert_eq!(desk.sent_in_parts(), [in_parts], "{round_ms} ms");
    }
}
