//! A connection whose requests the scheduler holds back (S1 to S3).

use warlock_store::entry::User;

use super::*;
use crate::scheduler::{CostKey, Occasion};

const SCRIPT: &str = "EVAL \"return redis.call('INCR', 'n')\" 0";

impl Desk {
    /// A master whose client has a neighbour, and has just had `lines` take so many milliseconds.
    fn having_measured(lines: &str, milliseconds: u64) -> Self {
        let desk = Self::with_lease_until(u64::MAX);
        let (scheduler, took) = (&desk.turn.shared.scheduler, Span::from_millis(milliseconds));
        scheduler.neighbours.publish([User::DEFAULT, User(2)].into_iter());
        key_of(lines).inspect(|key| scheduler.note_cost(User::DEFAULT, *key, took, desk.turn.now));
        if milliseconds > 100 {
            scheduler.note_slow(User::DEFAULT, desk.turn.now, took);
        }
        desk
    }

    /// Plays the host at a tick, so much later. Returns how many connections it lets go on.
    fn tick(&mut self, milliseconds: u64) -> usize {
        self.clock.set(self.turn.now.after(Span::from_millis(milliseconds)).nanos());
        self.turn.begin();
        let granted = self.turn.shared.scheduler.grant(self.turn.now, Occasion::Tick);
        let count = granted.len();
        granted.into_iter().for_each(|(to, it)| self.answer(Answer::Permitted(to.connection, it)));
        count
    }

    fn brake(&mut self, is_on: bool) -> usize {
        self.turn.shared.scheduler.set_brake(is_on);
        self.tick(100)
    }
}

/// The key of one command, or of one transaction.
fn key_of(lines: &str) -> Option<CostKey> {
    lines.split("\r\n").fold(None, |key, line| {
        let (input, mut spans) = (format!("{line}\r\n").into_bytes(), RequestSpans::default());
        _ = RequestParser::new(RequestLimits::CEILING).parse(&input, &mut spans).unwrap();
        let request = spans.request(&input);
        let spec = warlock_store::lookup(request.name()).filter(|_| request.name() != b"MULTI");
        spec.and_then(|spec| CostKey::of(spec, request)).map(|it| it.after(key)).or(key)
    })
}

#[test]
fn only_requests_that_were_slow_rest_and_only_beside_a_neighbour() {
    for (lines, is_measured) in [
        (SCRIPT, true),
        (&format!("LOCK.GUARD job 1 {SCRIPT}"), true),
        ("EVAL_RO \"while true do end\" 0", true),
        (&format!("MULTI\r\nINCR n\r\n{SCRIPT}\r\nLTRIM l 0 9\r\nEXEC"), true),
        ("SUNIONSTORE a b c", true),
        ("MULTI\r\nINCR n\r\nEXEC", false),
        ("SET k v NX PX 100", false),
        ("LOCK.ACQUIRE job me PX 100", false),
        ("LOCK.EXTEND job 1 100", false),
        ("LOCK.RELEASE job 1", false),
        ("SESSION.ONCE 1 1 SESSION.RENEW 1", false),
        ("ETCD.LEASE RENEW 1", false),
    ] {
        for neighbour in [User(2), User::DEFAULT] {
            let (mut desk, waits) =
                (Desk::having_measured(lines, 1000), is_measured && neighbour == User(2));
            let shared = &desk.turn.shared;
            shared.scheduler.neighbours.publish([User::DEFAULT, neighbour].into_iter());
            let input = format!("{lines}\r\n");
            assert_eq!(may_be_paced("default", input.as_bytes(), shared), waits, "{lines}");
            desk.ask(lines);
            assert_eq!(desk.connection.awaits_log(), !waits, "{lines}");
            assert_eq!([desk.tick(999), desk.tick(1)], [0, usize::from(waits)], "{lines}");
            assert!(desk.connection.awaits_log(), "{lines}");
        }
    }
}

#[test]
fn a_short_or_a_new_script_does_not_pay_for_a_slow_command() {
    for is_known in [true, false] {
        let mut desk = Desk::having_measured("SUNIONSTORE a b c", 1000);
        let (scheduler, key) = (&desk.turn.shared.scheduler, key_of(SCRIPT).filter(|_| is_known));
        key.inspect(|key| scheduler.note_cost(User::DEFAULT, *key, Span::ZERO, desk.turn.now));
        desk.ask(&format!("{SCRIPT}\r\n{SCRIPT}"));
        desk.execute();
        assert_eq!(desk.replies(), if is_known { ":1\r\n:2\r\n" } else { ":1\r\n" });
    }
}

#[test]
fn a_paced_pipeline_keeps_its_order_and_is_completed_after_a_half_close() {
    let mut desk = Desk::having_measured(SCRIPT, 15);
    desk.ask(&format!("{SCRIPT}\r\n{SCRIPT}\r\nINCR n\r\nMULTI\r\n{SCRIPT}\r\nEXEC\r\nGET n"));
    desk.connection.note_hang_up(&mut desk.turn);
    desk.connection.end(&mut desk.turn);
    for replies in [":1\r\n", ":2\r\n:3\r\n+OK\r\n+QUEUED\r\n", "*1\r\n:4\r\n$1\r\n4\r\n"] {
        assert_eq!(desk.tick(500), 0, "one is in the log");
        desk.finish();
        desk.asks.retain(|ask| !matches!(ask, WorkerRequest::HungUp { .. }));
        desk.execute_asked();
        assert_eq!(desk.replies(), replies);
        desk.tick(500);
    }
    assert!(desk.turn.shared.scheduler.is_settled(desk.turn.now));
}

#[test]
fn a_request_whose_client_has_given_up_is_not_executed() {
    for (is_gateway, waited) in [(false, 100), (true, 0)] {
        let mut desk = Desk::having_measured(SCRIPT, 1000);
        let origin = Origin { is_gateway, is_local: true, ..Origin::default() };
        desk.connection.set_origin(origin, &desk.turn);
        desk.ask(&format!("{SCRIPT}\r\nINCR n"));
        desk.tick(waited);
        desk.connection.end(&mut desk.turn);
        assert!(desk.connection.is_done(&desk.turn));
        assert_eq!(desk.tick(5000), 0);
        assert!(desk.finish().is_empty() && desk.turn.shared.scheduler.is_settled(desk.turn.now));
    }
}

#[test]
fn a_paced_request_prolongs_no_lease() {
    let mut desk = Desk::having_measured(SCRIPT, 1000);
    desk.turn.shared.log_clock.publish(LogTime::ZERO, desk.turn.now);
    desk.ask(&format!("{SCRIPT}\r\nSESSION.RENEW 1"));
    assert!(!desk.connection.holds_renewal(&[], &mut desk.spans));
    desk.tick(5000);
    let [WorkerRequest::Write(chunk)] = desk.finish() else { panic!("{:?}", desk.asks) };
    let oldest = Entries::new(&chunk.entries).oldest_arrival_us(&mut RequestSpans::default());
    assert_eq!(oldest, Some(5_000_000));
}

#[test]
fn a_paused_connection_rests_only_if_its_commands_were_slow() {
    for (milliseconds, rests) in [(0, false), (1000, true)] {
        let mut desk = Desk::having_measured(SCRIPT, 0);
        desk.ask(SCRIPT);
        let (scheduler, now) = (&desk.turn.shared.scheduler, desk.turn.now);
        scheduler.note_cost(
            User::DEFAULT,
            key_of(SCRIPT).unwrap(),
            Span::from_millis(milliseconds),
            now,
        );
        scheduler.note_slow(User::DEFAULT, now, Span::from_millis(1000));
        assert_eq!(desk.connection.pipeline.has_room_for_postponed(&desk.turn), !rests);
        desk.tick(1000);
        assert!(desk.connection.pipeline.has_room_for_postponed(&desk.turn));
    }
}

#[test]
fn a_paused_connection_waits_half_a_second_while_memory_is_scarce() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.ask(SCRIPT);
    desk.turn.note_memory(Limits::DEFAULT.memory);
    for (milliseconds, has_room) in [(0, false), (499, false), (1, true)] {
        desk.tick(milliseconds);
        assert_eq!(desk.connection.pipeline.has_room_for_postponed(&desk.turn), has_room);
    }
}

#[test]
fn the_brake_holds_long_and_pipelined_writes_and_no_renewal() {
    let long = "v".repeat(2100);
    for (lines, waits) in [
        (&*format!("SET k {long}"), true),
        (&format!("{SCRIPT} {long}"), true),
        (&format!("MULTI\r\nSET k {long}\r\nEXEC"), true),
        (&["SET a 1"; 400].join("\r\n"), true),
        ("SET k v PX 100", false),
        (&format!("{SCRIPT}\r\n{SCRIPT}"), false),
        (&format!("SESSION.RENEW 1\r\nLOCK.EXTEND {long} 1 100"), false),
    ] {
        let mut desk = Desk::with_lease_until(u64::MAX);
        desk.brake(true);
        desk.ask(lines);
        assert_eq!(desk.brake(false), usize::from(waits), "{lines}");
        assert!(desk.connection.awaits_log(), "{lines}");
    }
}

#[test]
fn the_brake_lets_one_write_pass_at_each_tick_and_keeps_the_order() {
    let (mut desk, append) =
        (Desk::with_lease_until(u64::MAX), format!("APPEND k {}", "v".repeat(3000)));
    desk.brake(true);
    desk.ask(&format!("{append}\r\n{append}\r\n{append}\r\nSTRLEN k"));
    assert_eq!(desk.brake(true), 1);
    desk.execute();
    assert_eq!(desk.replies(), ":3000\r\n");
    assert_eq!(desk.brake(false), 1);
    desk.execute();
    assert_eq!(desk.replies(), ":6000\r\n:9000\r\n:9000\r\n");
}

#[test]
fn a_request_that_has_passed_the_brake_still_rests() {
    let mut desk = Desk::having_measured(SCRIPT, 1000);
    desk.brake(true);
    desk.ask(&format!("{SCRIPT} {}", "v".repeat(3000)));
    assert_eq!([desk.brake(true), desk.brake(false), desk.tick(700)], [0, 0, 1]);
}
