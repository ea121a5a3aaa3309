//! Connections that are parked, subscribe or track keys, with a core that a test plays.

use warlock_store::{Event, Process};

use warlock_store::entry::EntryId;

use super::*;
use crate::api::replies::UNKNOWN;
use crate::api::worker::Postponement;
use crate::api::worker::{Answer, Bulletin, Events, Replies, Undelivered};
use crate::client::limits::{PREFIX_LENGTH_MAX, PREFIXES_MAX, SUBSCRIBER_OUTPUT_MAX};

const OWN: ConnectionId = ConnectionId(1);

impl Desk {
    /// A connection in RESP3 whose command the log has executed.
    fn after(command: &str) -> Self {
        let mut desk = Self::with_lease_until(u64::MAX);
        desk.applier.begin_proposal(Process::default(), true);
        desk.receive(format!("HELLO 3\r\n{command}\r\n"));
        desk.execute();
        let events = desk.applier.take_events();
        desk.tell(events);
        desk.replies();
        desk
    }

    fn tell(&mut self, events: Vec<Event>) {
        let undelivered = Undelivered::default();
        let events = Some(Arc::new(Events::new(events, &undelivered)));
        let replies = Replies::new(Vec::new(), Vec::new()).among(events, Vec::new());
        self.take(Answer::Replies(replies));
    }

    fn take(&mut self, answer: Answer) {
        self.turn.take_answer(answer, &mut self.connection);
        self.connection.advance(&mut self.turn);
    }

    fn cancels(&mut self) -> bool {
        self.finish().iter().any(|ask| matches!(ask, WorkerRequest::Cancel(OWN)))
    }
}

fn changed(key: &str) -> Vec<Event> {
    vec![Event::Changed { db: 0, key: key.into(), by: None }]
}

const INVALIDATED: &str = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n";

#[test]
fn what_comes_behind_a_parked_command_waits() {
    let mut desk = Desk::after("BLPOP q 0\r\nGET k\r\nSET k v");
    assert!(desk.finish().is_empty() && desk.connection.is_parked());
    desk.tell(vec![Event::Woken { connection: OWN, reply: b"+woken\r\n".to_vec() }]);
    assert_eq!(desk.replies(), "+woken\r\n_\r\n");
    assert!(matches!(desk.finish(), [WorkerRequest::Write(_)]));
}

#[test]
fn a_broadcast_client_gets_one_invalidation_for_each_prefix_and_before_later_messages() {
    let all = |keys: &[&str]| keys.iter().copied().flat_map(changed).collect::<Vec<_>>();
    let push = |keys: &[&str]| {
        let names: Vec<_> = keys.iter().map(|key| format!("${}\r\n{key}\r\n", key.len())).collect();
        format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n{}", keys.len(), names.concat())
    };
    let mut desk = Desk::after("CLIENT TRACKING ON BCAST PREFIX a PREFIX b");
    desk.tell(all(&["b1", "a2", "c", "a1", "a2"]));
    assert_eq!(desk.replies(), push(&["a1", "a2"]) + &push(&["b1"]));

    desk.receive("BLPOP q 0\r\n");
    desk.execute();
    let mut events = all(&["a1", "a2"]);
    events.insert(1, Event::Woken { connection: OWN, reply: b"+woken\r\n".to_vec() });
    desk.tell(events);
    assert_eq!(desk.replies(), push(&["a1"]) + "+woken\r\n" + &push(&["a2"]));
}

#[test]
fn a_parked_client_that_hangs_up_is_cancelled() {
    let mut desk = Desk::after("BLPOP q 0");
    desk.connection.end(&mut desk.turn);
    assert!(desk.connection.is_done(&desk.turn));
    desk.connection.abandon(&mut desk.turn);
    assert!(desk.cancels());
}

#[test]
fn a_wait_of_unknown_fate_is_cancelled_and_its_late_reply_dropped() {
    let mut desk = Desk::new();
    desk.receive("BLPOP q 0\r\n");
    desk.finish();
    desk.connection.pipeline.on_reply(b"-UNKNOWN\r\n", &mut desk.turn);
    assert!(desk.cancels());
    desk.tell(vec![Event::Woken { connection: OWN, reply: b"-UNBLOCKED\r\n".to_vec() }]);
    assert_eq!(desk.replies(), "-UNKNOWN\r\n");
}

#[test]
fn after_a_snapshot_only_who_is_still_parked_waits_on() {
    let mut desk = Desk::after("CLIENT CLOSE-REASON ON\r\nBLPOP q 0");
    for (parked, reply) in [(vec![OWN], ""), (Vec::new(), "-UNKNOWN why;")] {
        desk.take(Answer::Told([Bulletin::Interrupted { reason: "why", parked }].into()));
        assert_eq!(desk.replies().split(" the").next(), Some(reply));
    }
}

#[test]
fn only_who_has_asked_gets_an_error_when_the_node_was_not_heard() {
    let forgotten = Event::Forgotten { connection: OWN, reason: "why" };
    let dismissed = Event::Dismissed { connection: Some(OWN), reason: "why" };
    for (command, event, error) in [
        ("BLPOP q 0\r\nPING", &forgotten, "-UNBLOCKED why"),
        ("XREAD BLOCK 0 STREAMS s $", &forgotten, "-UNBLOCKED why"),
        ("PSUBSCRIBE c", &dismissed, "-ERR closing the connection, which would miss messages: why"),
    ] {
        let mut desk = Desk::after(command);
        desk.tell(vec![event.clone()]);
        assert_eq!(desk.replies(), "", "{command}");
        assert!(desk.connection.is_done(&desk.turn), "{command}");
        let mut desk = Desk::after(&format!("CLIENT CLOSE-REASON ON\r\n{command}"));
        desk.tell(vec![event.clone()]);
        assert!(desk.replies().starts_with(error), "{command}");
    }
}

#[test]
fn a_wait_or_a_subscription_of_unknown_outcome_ends_without_an_error() {
    let unknown = format!("-{UNKNOWN}\r\n");
    for command in ["BLPOP q 0", "SUBSCRIBE c"] {
        let mut desk = Desk::after(command);
        let interrupted = Bulletin::Interrupted { reason: "why", parked: Vec::new() };
        desk.take(Answer::Told([interrupted].into()));
        assert_eq!(desk.replies(), "", "{command}");
        assert!(desk.connection.is_done(&desk.turn) && desk.cancels(), "{command}");

        let mut desk = Desk::new();
        desk.receive(format!("SET k v\r\n{command}\r\n"));
        desk.finish();
        (0..2).for_each(|_| desk.connection.pipeline.on_reply(unknown.as_bytes(), &mut desk.turn));
        desk.connection.advance(&mut desk.turn);
        assert_eq!(desk.replies(), unknown, "only the write before {command} is answered");
        assert!(desk.connection.is_done(&desk.turn) && desk.cancels(), "{command}");
    }
}

#[test]
fn a_postponed_wait_ends_when_the_node_is_cut_off() {
    let mut desk = Desk::new();
    desk.receive("XREADGROUP GROUP g me BLOCK 0 STREAMS s >\r\n");
    desk.finish();
    let begins = Postponement::Begins(EntryId::default());
    desk.connection.pipeline.on_postponement(begins, b"", &mut desk.turn);
    desk.asks.clear();
    desk.take(Answer::Told([Bulletin::Interrupted { reason: "why", parked: Vec::new() }].into()));
    assert_eq!(desk.replies(), "");
    assert!(desk.connection.is_done(&desk.turn) && desk.cancels());
}

#[test]
fn an_element_that_was_taken_before_a_pause_is_delivered_after_it() {
    let mut desk = Desk::after("RPUSH q a");
    desk.receive("BLPOP q 0\r\n");
    desk.finish();
    desk.turn.shared.stalls.note_tick(desk.turn.now);
    desk.clock.set(Span::from_millis(3_600_000).nanos());
    desk.turn.begin();
    assert!(!desk.connection.give_up(&mut desk.turn));
    desk.execute_asked();
    assert_eq!(desk.replies(), "*2\r\n$1\r\nq\r\n$1\r\na\r\n");
}

#[test]
fn a_subscriber_that_does_not_read_is_told_why_it_gets_no_more() {
    let mut desk = Desk::after("CLIENT CLOSE-REASON ON\r\nSUBSCRIBE c");
    let message = |length| Event::Message { to: Arc::new(vec![OWN]), push: vec![b'*'; length] };
    desk.tell(vec![message(SUBSCRIBER_OUTPUT_MAX - 1), message(1)]);
    assert!(!desk.cancels());
    desk.tell(vec![message(1), message(1)]);
    assert!(desk.cancels());
    let replies = desk.replies();
    assert!(replies[SUBSCRIBER_OUTPUT_MAX..].starts_with("-ERR closing the connection"));
    assert!(desk.connection.is_done(&desk.turn));
}

#[test]
fn a_change_before_a_read_in_the_log_does_not_use_its_key_up() {
    let mut desk = Desk::after("CLIENT TRACKING ON");
    desk.receive("MULTI\r\nGET k\r\nTIME\r\nEXEC\r\n");
    desk.tell(changed("k"));
    desk.execute();
    desk.replies();
    desk.tell(changed("k"));
    desk.tell(changed("k"));
    assert_eq!(desk.replies(), INVALIDATED);
}

#[test]
fn the_keys_of_a_script_or_transaction_beside_the_log_are_tracked() {
    const SCRIPT: &str = "EVAL_RO \"return redis.call('GET', KEYS[1])\" 1";
    for lines in ["MULTI\r\nGET k\r\nEXEC", &format!("{SCRIPT} k")] {
        let mut desk = Desk::after("CLIENT TRACKING ON");
        desk.run(&format!("{SCRIPT} other"));
        assert!(desk.ask(lines).ends_with("_\r\n") && !desk.connection.awaits_log(), "{lines}");
        desk.tell(changed("k"));
        assert_eq!(desk.replies(), INVALIDATED, "{lines}");
    }
}

#[test]
fn a_connection_that_tracks_keys_forgets_all_before_it_is_dismissed() {
    let mut desk = Desk::after("CLIENT TRACKING ON");
    desk.tell(vec![Event::Dismissed { connection: None, reason: "why" }]);
    assert_eq!(desk.replies(), ">2\r\n$10\r\ninvalidate\r\n_\r\n");
    assert!(desk.connection.is_done(&desk.turn));
}

#[test]
fn prefixes_have_limits() {
    for (count, length, reply) in [
        (PREFIXES_MAX, PREFIX_LENGTH_MAX, ""),
        (PREFIXES_MAX + 1, PREFIX_LENGTH_MAX, "-ERR"),
        (1, PREFIX_LENGTH_MAX + 1, "-ERR"),
    ] {
        let prefixes: Vec<String> = (0..count).map(|it| format!("PREFIX {it:0length$}")).collect();
        let mut desk = Desk::new();
        desk.receive(format!("CLIENT TRACKING ON BCAST {}\r\n", prefixes.join(" ")));
        assert_eq!(desk.replies().split(' ').next(), Some(reply));
    }
}

#[test]
fn a_write_behind_reads_waits_for_the_database_that_a_transaction_selects() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.receive("MULTI\r\nSELECT 1\r\nTIME\r\nEXEC\r\nGET k\r\nSET k v\r\n");
    desk.execute();
    desk.execute();
    let keys = [0, 1].map(|db| desk.turn.shared.store.keys(db));
    assert_eq!(keys, [0, 1]);
}

#[test]
fn only_who_listens_to_patterns_is_dismissed_when_these_were_not_tried() {
    for (command, is_dismissed) in [("SUBSCRIBE c", false), ("PSUBSCRIBE c", true)] {
        let mut desk = Desk::after(command);
        desk.tell(vec![Event::PatternsUntried]);
        assert_eq!(desk.connection.is_done(&desk.turn), is_dismissed);
    }
}

#[test]
fn what_was_read_in_another_mode_is_not_told_again_with_a_prefix() {
    let mut desk = Desk::after("CLIENT TRACKING ON");
    desk.receive("GET k\r\nCLIENT TRACKING OFF\r\nCLIENT TRACKING ON BCAST\r\n");
    desk.execute();
    desk.replies();
    desk.tell(changed("k"));
    assert_eq!(desk.replies(), INVALIDATED);
}

#[test]
fn a_reset_whose_reply_is_skipped_has_none() {
    let mut desk = Desk::new();
    desk.receive("CLIENT REPLY SKIP\r\nRESET\r\nPING\r\n");
    assert_eq!(desk.replies(), "+PONG\r\n");
}

#[test]
fn the_keys_that_a_script_reads_are_tracked_whether_or_not_it_declares_them() {
    use super::transactions::{master, meanwhile, say};
    let in_log = "EVAL \"redis.call('incr','n') return redis.call('get','hidden')\" 0";
    let beside = "EVAL_RO \"return redis.call('get','hidden')\" 0";
    for (mode, lines, is_tracked) in [
        ("", in_log.to_owned(), true),
        ("", beside.to_owned(), true),
        ("", format!("MULTI; {in_log}; EXEC"), true),
        ("", format!("MULTI; {beside}; EXEC"), true),
        (" OPTIN", format!("CLIENT CACHING YES; {in_log}"), true),
        (" OPTIN", format!("CLIENT CACHING YES; {beside}"), true),
        (" OPTIN", format!("{in_log}; {beside}"), false),
    ] {
        let desk = &mut master();
        say(desk, &format!("HELLO 3; CLIENT TRACKING ON{mode}; {lines}"));
        meanwhile(desk, "SET hidden new");
        assert_eq!(desk.replies().contains("hidden"), is_tracked, "{lines}");
    }
}

#[test]
fn a_client_empties_its_cache_when_the_table_exceeds_the_limit_that_was_set() {
    use super::transactions::{master, meanwhile, say};
    let desk = &mut master();
    say(desk, "HELLO 3; CLIENT TRACKING ON; CONFIG SET tracking-table-max-keys 2; MGET a b");
    assert!(say(desk, "CONFIG GET tracking-table-max-keys").ends_with("$1 2"));
    meanwhile(desk, "SET other 1");
    assert_eq!(desk.replies(), "");
    assert_eq!(say(desk, "GET c"), "_ >2 $10 invalidate _");
}

#[test]
fn a_ping_waits_for_the_pushes_of_the_write_before_it() {
    use super::transactions::{master, say};
    for (before, write, push) in [
        ("CLIENT TRACKING ON; GET a", "SET a 1", "invalidate *1 $1 a"),
        ("SUBSCRIBE c", "PUBLISH c 2", "message $1 c $1 2"),
    ] {
        let desk = &mut master();
        say(desk, &format!("HELLO 3; {before}"));
        let replies = say(desk, &format!("{write}; PING"));
        assert!(replies.ends_with(&format!("{push} +PONG")), "{replies}");
    }
}
