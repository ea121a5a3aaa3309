//! Requests to a node that lags, or may have missed a pause.

use super::*;

const TIMEOUT: Span = Limits::DEFAULT.answer;

fn lagging() -> Desk {
    let desk = Desk::with_lease_until(u64::MAX);
    desk.turn.shared.readiness.set_intact(true);
    desk.turn.shared.recovered.store(false, Ordering::Relaxed);
    desk
}

fn uninformed() -> Desk {
    let desk = Desk::with_lease_until(u64::MAX);
    desk.turn.shared.readiness.set_pauses_known_until(None);
    desk
}

#[test]
fn a_node_that_lags_runs_the_requests_when_it_has_caught_up() {
    let mut desk = lagging();
    assert_eq!(desk.ask("GET k\r\nPING\r\nINCR n"), "");
    assert_eq!(desk.retry_after(HOLD_RETRY), "");
    assert!(desk.finish().is_empty());
    desk.turn.shared.recovered.store(true, Ordering::Relaxed);
    assert_eq!(desk.retry_after(HOLD_RETRY), "$-1\r\n+PONG\r\n");
    desk.execute();
    assert_eq!(desk.replies(), ":1\r\n");
}

#[test]
fn a_held_pipeline_shares_one_timeout_and_the_next_request_gets_its_own() {
    for mut desk in [lagging(), uninformed()] {
        for _ in 0..2 {
            assert_eq!(desk.ask("INCR n\r\nGET k\r\nINCR n"), "");
            assert_eq!(desk.retry_after(TIMEOUT.per_mille(500)), "");
            let replies = desk.retry_after(TIMEOUT.per_mille(500));
            assert_eq!(replies.matches("-CLUSTERDOWN ").count(), 3, "{replies}");
            assert!(desk.finish().is_empty(), "nothing was executed");
        }
    }
}

#[test]
fn a_held_write_of_a_client_that_has_left_is_dropped() {
    let mut desk = lagging();
    assert_eq!(desk.ask("INCR n"), "");
    desk.connection.end(&mut desk.turn);
    desk.turn.shared.recovered.store(true, Ordering::Relaxed);
    assert_eq!(desk.retry_after(HOLD_RETRY), "");
    assert!(desk.finish().is_empty() && desk.connection.is_done(&desk.turn));
}

#[test]
fn a_node_that_may_have_missed_a_pause_holds_only_what_the_pause_would() {
    let mut desk = uninformed();
    assert_eq!(desk.ask("PING\r\nREADONLY ANY\r\nGET k"), "+PONG\r\n+OK\r\n$-1\r\n");
    assert_eq!(desk.ask("MULTI\r\nINCR n\r\nEXEC"), "+OK\r\n+QUEUED\r\n");
    assert!(desk.retry_after(TIMEOUT).starts_with("-CLUSTERDOWN "));
    assert_eq!(desk.ask("EXEC"), "-ERR EXEC without MULTI\r\n");
    assert!(desk.finish().is_empty());
    desk.ask("SESSION.RENEW 1");
    assert!(desk.connection.awaits_log());
}

#[test]
fn a_pause_that_is_too_long_is_refused() {
    let mut desk = Desk::new();
    for millis in [3_600_001, i64::MAX] {
        let reply = desk.ask(&format!("CLIENT PAUSE {millis} WRITE"));
        assert!(reply.starts_with("-ERR a pause lasts at most 3600000 milliseconds"), "{reply}");
        assert_eq!(desk.turn.paused_until(), None);
    }
    assert_eq!(desk.ask("CLIENT PAUSE 3600000 WRITE"), "+OK\r\n");
    assert_eq!(desk.turn.paused_until(), Some(desk.turn.now.after(Span::from_millis(3_600_000))));
}
