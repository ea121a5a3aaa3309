//! Commands that may block share a slot, and nothing passes one that does block (B4).

use warlock_store::Directive;

use super::transactions::{apply, master, meanwhile, say};
use super::*;
use crate::api::replies::UNKNOWN;
use crate::client::limits::TENTATIVE_FIRST;

/// Applies chunks until the connection sends no more. Returns how many commands each had.
fn slots(desk: &mut Desk) -> Vec<usize> {
    let mut slots = Vec::new();
    loop {
        desk.turn.begin();
        desk.connection.advance(&mut desk.turn);
        desk.connection.resume(&mut desk.spans, &mut desk.turn);
        if desk.finish().is_empty() {
            return slots;
        }
        for ask in mem::take(&mut desk.asks) {
            let WorkerRequest::Write(chunk) = ask else { panic!("{ask:?}") };
            apply(desk, &chunk.entries, &chunk.calls);
            slots.push(chunk.calls.len());
        }
    }
}

/// Sends commands that have `; ` between them, and does not end the turn.
fn send(desk: &mut Desk, lines: &str) {
    desk.receive(format!("{}\r\n", lines.replace("; ", "\r\n")));
}

/// The replies so far, without their lengths.
fn words(desk: &mut Desk) -> String {
    let replies = desk.replies();
    Vec::from_iter(replies.lines().filter(|line| !line.starts_with(['$', '*']))).join(" ")
}

/// A master whose client has sent these commands, and is blocked in the second.
fn blocked_in_second() -> Desk {
    let mut desk = master();
    meanwhile(&mut desk, "RPUSH a 1 2 3");
    send(&mut desk, "BLPOP a 0; BLPOP b 0; BLPOP a 0; BRPOP a 0; LLEN a; PING");
    assert_eq!((slots(&mut desk), words(&mut desk)), (vec![4], "a 1".to_owned()));
    assert!(desk.connection.is_parked());
    desk
}

#[test]
fn five_hundred_commands_that_need_not_block_take_few_slots() {
    for (prepare, line) in [
        ("DEL k#", "LOCK.ACQUIRE k# me PX 1000 BLOCK 1000"),
        ("RPUSH k# e", "BLPOP k# 0"),
        ("RPUSH k# e", "BRPOP k# 0"),
        ("RPUSH k# e", "BLMOVE k# done LEFT RIGHT 0"),
        ("RPUSH k# e", "BRPOPLPUSH k# done 0"),
        ("RPUSH k# e", "BLMPOP 0 1 k# LEFT"),
        ("ZADD k# 1 e", "BZPOPMIN k# 0"),
        ("ZADD k# 1 e", "BZPOPMAX k# 0"),
        ("ZADD k# 1 e", "BZMPOP 0 1 k# MIN"),
        ("XADD s * f e", "XREADGROUP GROUP g me COUNT 1 BLOCK 0 STREAMS s >"),
    ] {
        for has_blocked in [false, true] {
            let mut desk = master();
            meanwhile(&mut desk, "XGROUP CREATE s g 0 MKSTREAM");
            if has_blocked {
                send(&mut desk, "BLPOP first 0");
                slots(&mut desk);
                meanwhile(&mut desk, "RPUSH first e");
            }
            for number in (0..500).map(|it| it.to_string()) {
                meanwhile(&mut desk, &prepare.replace('#', &number));
            }
            (0..500).for_each(|it| send(&mut desk, &line.replace('#', &it.to_string())));
            let slots = slots(&mut desk);
            let expected = if has_blocked { 9 } else { 4 };
            assert_eq!((slots.len(), slots.iter().sum()), (expected, 500), "{line}: {slots:?}");
            assert!(!desk.replies().contains("-ERR") && desk.connection.pipeline.is_quiet());
        }
    }
}

#[test]
fn the_commands_behind_a_block_are_executed_after_it_however_it_ends() {
    let id = 1_u64.to_le_bytes();
    let unblocked = "-UNBLOCKED client unblocked via CLIENT UNBLOCK ";
    for (end, reply) in [
        (None, "b 9 "),
        (Some(Directive::TimeOut(&id)), ""),
        (Some(Directive::Unblock(&id)), unblocked),
    ] {
        let mut desk = blocked_in_second();
        meanwhile(&mut desk, "LPUSH a 0");
        assert_eq!((slots(&mut desk), words(&mut desk)), (vec![], String::new()));
        let mut entry = Vec::new();
        end.into_iter().for_each(|directive| directive.encode(&mut entry));
        apply(&mut desk, &entry, &[]);
        meanwhile(&mut desk, "RPUSH b 9");
        slots(&mut desk);
        assert_eq!(words(&mut desk), format!("{reply}a 0 a 3 :1 +PONG"));
    }
}

#[test]
fn a_command_that_is_sent_twice_counts_once_and_not_before_its_turn() {
    let mut desk = blocked_in_second();
    let mut line = String::new();
    desk.connection.publish();
    desk.connection.client().describe(desk.turn.now, &mut line);
    assert!(line.contains(" cmd=blpop "), "{line}");
    meanwhile(&mut desk, "RPUSH b 9");
    slots(&mut desk);
    let info = say(&mut desk, "INFO commandstats errorstats");
    assert!(info.contains("_blpop:calls=3,") && info.contains("_brpop:calls=1,"), "{info}");
    assert!(!info.contains("errorstat_"), "{info}");
}

#[test]
fn only_a_neighbour_in_the_same_chunk_is_tentative() {
    let mut desk = master();
    send(&mut desk, "BLPOP a 0");
    desk.turn.batcher.flush(desk.turn.now);
    send(&mut desk, "BLPOP a 0");
    assert_eq!(slots(&mut desk), [1]);

    let mut desk = master();
    send(&mut desk, "BLPOP a 0");
    let client = Arc::clone(&desk.connection.pipeline.state.client);
    let mut other = Connection::new(ConnectionId(2), client, &desk.turn);
    other.receive(b"SET k v\r\n", &mut desk.spans, &mut desk.turn);
    send(&mut desk, "BLPOP a 0");
    assert_eq!(slots(&mut desk), [2]);

    let mut desk = master();
    send(&mut desk, "BLPOP a 0; RPUSH a 1; BLPOP a 0");
    assert_eq!(slots(&mut desk), [1]);
}

#[test]
fn commands_that_block_often_enter_the_log_at_most_twice_on_average() {
    for period in [1, 2, 7, 100] {
        let mut desk = master();
        let key = |number: usize| if number.is_multiple_of(period) { "empty" } else { "full" };
        (0..500).for_each(|it| send(&mut desk, &format!("BLPOP {} 0", key(it))));
        for number in (0..500).filter(|it| key(*it) == "full") {
            meanwhile(&mut desk, &format!("RPUSH full {number}"));
        }
        let mut entries = 0;
        for number in (0..500).step_by(period) {
            entries += slots(&mut desk).iter().sum::<usize>();
            meanwhile(&mut desk, &format!("RPUSH empty {number}"));
        }
        entries += slots(&mut desk).iter().sum::<usize>();
        let expected = Vec::from_iter((0..500).map(|it| format!("{} {it}", key(it))));
        assert_eq!(words(&mut desk), expected.join(" "));
        assert!(entries <= 500 + TENTATIVE_FIRST + (500 - 500 / period), "{period}: {entries}");
    }
}

#[test]
fn tentative_commands_share_the_fate_of_their_chunk_and_are_not_sent_again() {
    let (unknown, refused) = (format!("-{UNKNOWN}\r\n"), "-CLUSTERDOWN why\r\n".to_owned());
    for (wants_reason, error, count) in
        [("ON", &unknown, 3), ("OFF", &unknown, 0), ("OFF", &refused, 3)]
    {
        let mut desk = master();
        say(&mut desk, &format!("CLIENT CLOSE-REASON {wants_reason}"));
        send(&mut desk, "BLPOP a 0; BLPOP b 0; BLPOP c 0");
        desk.finish();
        (0..3).for_each(|_| desk.connection.pipeline.on_reply(error.as_bytes(), &mut desk.turn));
        desk.connection.advance(&mut desk.turn);
        assert_eq!(desk.replies(), error.repeat(count));
        assert_eq!(desk.connection.is_done(&desk.turn), count == 0);
        match desk.finish() {
            [WorkerRequest::Cancel(_)] => assert_eq!(*error, unknown),
            asks => assert!(asks.is_empty() && *error == refused, "{asks:?}"),
        }
    }
}

#[test]
fn a_client_that_leaves_while_it_is_blocked_takes_nothing_more() {
    let mut desk = blocked_in_second();
    desk.connection.end(&mut desk.turn);
    assert!(desk.connection.is_done(&desk.turn));
    desk.connection.abandon(&mut desk.turn);
    assert!(matches!(desk.finish(), [WorkerRequest::Cancel(_)]), "{:?}", desk.asks);
}

#[test]
fn a_pause_holds_the_commands_that_are_sent_again() {
    let mut desk = blocked_in_second();
    let client = Arc::clone(&desk.connection.pipeline.state.client);
    let mut other = Connection::new(ConnectionId(2), client, &desk.turn);
    other.receive(b"CLIENT PAUSE 1000 WRITE\r\n", &mut desk.spans, &mut desk.turn);
    desk.finish();
    meanwhile(&mut desk, "RPUSH b 9");
    assert_eq!((slots(&mut desk), words(&mut desk)), (vec![], "b 9".to_owned()));
    desk.clock.set(Span::from_millis(1001).nanos());
    desk.turn.begin();
    assert!(desk.turn.follow_orders());
    slots(&mut desk);
    assert_eq!(words(&mut desk), "a 2 a 3 :0 +PONG");
}
