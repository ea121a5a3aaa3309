//! `SESSION.ONCE` on a connection: in place of `EXEC`, and what the node refuses by itself.

use std::sync::atomic::Ordering;

use super::*;
use crate::client::tests::cluster::node_status;
use crate::status::NodeStatus;

/// A connection, and the words that begin the calls of its session.
fn with_session() -> (Desk, String) {
    let mut desk = master();
    let once = format!("SESSION.ONCE {}", &say(&mut desk, "SESSION.OPEN 9000")[1..]);
    (desk, once)
}

#[test]
fn it_ends_a_transaction_like_exec_and_a_repeat_selects_the_same_database() {
    let (mut desk, once) = with_session();
    for _ in 0..2 {
        let lines = format!("SELECT 0; MULTI; INCR n; SELECT 1; INCRBY n 5; {once} 1 exec; GET n");
        let queued = "+OK +OK +QUEUED +QUEUED +QUEUED";
        assert_eq!(say(&mut desk, &lines), format!("{queued} *3 :1 +OK :5 $1 5"));
    }
    assert_eq!(say(&mut desk, &format!("{once} 2 EXEC")), "-ERR EXEC without MULTI");
    assert_eq!(say(&mut desk, &format!("MULTI; {once} 2 EXEC")), "+OK *0");
    for _ in 0..2 {
        let lines = format!("MULTI; GET n; {once} 3 EXEC; SET n 6");
        assert_eq!(say(&mut desk, &lines), "+OK +QUEUED *1 $1 5 +OK");
    }
}

#[test]
fn a_conflict_is_the_outcome_of_its_serial() {
    let (mut desk, once) = with_session();
    let call = format!("MULTI; INCR n; {once} 1 EXEC");
    say(&mut desk, "WATCH n");
    meanwhile(&mut desk, "SET n 7");
    assert_eq!(say(&mut desk, &call), "+OK +QUEUED *-1");
    assert_eq!(say(&mut desk, &format!("WATCH n; {call}; GET n")), "+OK +OK +QUEUED *-1 $1 7");
}

#[test]
fn a_refused_transaction_is_over_and_uses_no_serial() {
    let (mut desk, once) = with_session();
    for (queued, end, error) in [
        ("NOSUCH", "1 EXEC", "-EXECABORT"),
        ("CLIENT ID", "1 EXEC", "-EXECABORT"),
        ("SUBSCRIBE news", "1 EXEC", "-EXECABORT"),
        (&format!("{once} 1 INCR n"), "1 EXEC", "-EXECABORT"),
        ("PING", "x EXEC", "-ERR a serial"),
        ("PING", "2 EXEC", "-SERIAL expected 1"),
    ] {
        say(&mut desk, &format!("MULTI; INCR n; {queued}"));
        let reply = say(&mut desk, &format!("{once} {end}"));
        assert!(reply.starts_with(error), "{queued}: {reply}");
        assert_eq!(say(&mut desk, "GET n"), "$-1", "{queued}");
    }
    for line in ["MULTI", "SELECT 1", "CONFIG GET hz", "MIGRATE a 1 k 0 1"] {
        let reply = say(&mut desk, &format!("{once} 1 {line}"));
        assert!(reply.starts_with("-ERR SESSION.ONCE takes"), "{line}: {reply}");
    }
    assert_eq!(say(&mut desk, &format!("{once} 1 INCR n")), ":1");
}

pub(super) fn fill_disk(desk: &Desk) {
    desk.turn.shared.lacks_room.store(true, Ordering::Relaxed);
    let mut status = Status::clone(&desk.turn.shared.status.lock());
    status.nodes.push(NodeStatus { disk_full: true, ..node_status(1) });
    *desk.turn.shared.status.lock() = Arc::new(status);
}

#[test]
fn a_full_node_passes_a_repeat_on() {
    let (mut desk, once) = with_session();
    let call = format!("{once} 1 INCR n");
    assert_eq!(say(&mut desk, &call), ":1");
    fill_disk(&desk);
    assert!(say(&mut desk, "INCR n").starts_with("-OOM"));
    assert_eq!(say(&mut desk, &call), ":1");
}

#[test]
fn a_full_node_repeats_a_transaction_and_executes_no_new_one() {
    const FULL: &str = "-OOM disk full on n1: the command was not executed";
    const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.";
    let (mut desk, once) = with_session();
    let guarded =
        format!("LOCK.GUARD l {} INCR n", &say(&mut desk, "LOCK.ACQUIRE l me PX 9000")[1..]);
    say(&mut desk, &format!("MULTI; INCR n; {once} 1 EXEC; MULTI; {guarded}; {once} 2 EXEC"));
    fill_disk(&desk);
    for (command, end, replies) in [
        ("INCR n", format!("{once} 1 EXEC"), format!("{FULL} *1 :1")),
        ("INCR n", format!("{once} 3 EXEC"), format!("{FULL} {ABORTED}")),
        ("INCR n", "EXEC".to_owned(), format!("{FULL} {ABORTED}")),
        (&guarded, format!("{once} 2 EXEC"), "+QUEUED *1 :2".to_owned()),
        (&guarded, format!("{once} 3 EXEC"), format!("+QUEUED {FULL}")),
        (&guarded, "EXEC".to_owned(), format!("+QUEUED {FULL}")),
    ] {
        assert_eq!(say(&mut desk, &format!("MULTI; {command}; {end}")), format!("+OK {replies}"));
    }
    assert!(say(&mut desk, &format!("MULTI; INCR m; {once} 1 EXEC")).contains("-MISMATCH "));
    assert_eq!(say(&mut desk, &format!("{once} 3 GETDEL n")), "$1 2");
}

#[test]
fn a_repeat_that_has_lost_its_right_is_not_called_unexecuted() {
    const UNKNOWN: &str = "-UNKNOWN repeating cannot tell";
    let (mut desk, once) = with_session();
    say(&mut desk, &format!("{once} 1 INCR n; MULTI; INCR n; {once} 2 EXEC"));
    assert_eq!(say(&mut desk, "ACL SETUSER default -incr"), "+OK");
    for (lines, error) in [
        (format!("{once} 1 INCR n"), UNKNOWN),
        (format!("{once} 3 INCR n"), "-NOPERM"),
        (format!("MULTI; INCR n; {once} 2 EXEC"), UNKNOWN),
        (format!("MULTI; INCR n; {once} 3 EXEC"), "-EXECABORT"),
    ] {
        let replies = say(&mut desk, &lines);
        assert!(replies.contains(error), "{lines}: {replies}");
    }
}

#[test]
fn a_transaction_that_meets_a_loading_node_is_to_be_sent_again() {
    let (mut desk, once) = with_session();
    for has_recovered in [false, true] {
        say(&mut desk, "MULTI");
        desk.turn.shared.recovered.store(false, Ordering::Release);
        assert!(say(&mut desk, "INCR n").starts_with("-LOADING "));
        desk.turn.shared.recovered.store(has_recovered, Ordering::Release);
        assert!(say(&mut desk, &format!("{once} 1 EXEC")).starts_with("-LOADING "));
        desk.turn.shared.recovered.store(true, Ordering::Release);
    }
    assert_eq!(say(&mut desk, &format!("MULTI; INCR n; {once} 1 EXEC")), "+OK +QUEUED *1 :1");
}
