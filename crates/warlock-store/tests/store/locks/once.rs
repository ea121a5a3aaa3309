//! `SESSION.ONCE`: one execution and one answer, on replicas of which only one has the client.

use warlock_resp::{Protocol, ReplyWriter};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::Head;
use warlock_store::limits::{
    KEPT_BYTES_PER_SESSION, KEPT_OVERHEAD, KEPT_PER_SESSION, KEPT_REPLY_LENGTH,
};
use warlock_store::{Directive, Event};

use crate::trio::{NOTHING, Trio};

/// Replicas with a session, and the words that begin its calls.
fn with_session() -> (Trio, String) {
    let mut trio = Trio::new();
    let once = open(&mut trio);
    (trio, once)
}

fn open(trio: &mut Trio) -> String {
    format!("SESSION.ONCE {}", trio.ask(11, "SESSION.OPEN 9000"))
}

fn id(once: &str) -> &str {
    once.split(' ').nth(1).unwrap()
}

fn used(trio: &Trio) -> u64 {
    trio.replicas[0].reader.used_bytes()
}

/// The whole reply of a replica of its own.
fn text(replica: &mut Replica, line: &str) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    String::from_utf8(replica.apply(&words)).unwrap()
}

fn alone() -> (Replica, String) {
    let mut replica = Replica::new(crate::small());
    let once = format!("SESSION.ONCE {}", text(&mut replica, "SESSION.OPEN 9000")[1..].trim());
    (replica, once)
}

#[test]
fn a_pipeline_is_repeated_on_any_node_and_after_a_snapshot() {
    let (mut trio, once) = with_session();
    for who in [11, 21, 31] {
        for serial in 1..=50 {
            assert_eq!(trio.ask(who, &format!("{once} {serial} INCR n")), serial.to_string());
        }
        trio.restore();
    }
    assert_eq!(trio.ask(11, "GET n"), "50");
    assert!(trio.ask(11, &format!("SESSION.INFO {}", id(&once))).contains("next-serial 51"));
}

#[test]
fn a_gap_is_refused_with_the_next_serial() {
    let (mut replica, once) = alone();
    assert!(!text(&mut replica, &format!("SESSION.INFO {}", id(&once))).contains("serial"));
    for (serial, reply) in [
        ("2", "-SERIAL expected 1 "),
        ("0", "-SERIAL expected 1 "),
        ("-1", "-ERR a serial is"),
        ("1", ":1"),
        ("9223372036854775807", "-SERIAL expected 2 "),
        ("2", ":2"),
    ] {
        let found = text(&mut replica, &format!("{once} {serial} INCR n"));
        assert!(found.starts_with(reply), "{serial}: {found}");
    }
}

#[test]
fn a_repeat_has_the_same_arguments_and_database_and_names_in_any_case() {
    let (mut replica, once) = alone();
    let token = text(&mut replica, "LOCK.ACQUIRE l me PX 9000");
    let token = token[1..].trim();
    let guarded = format!("LOCK.GUARD l {token} XGROUP CREATE s g 0 MKSTREAM");
    let lower = format!("lock.guard l {token} xgroup create s g 0 MKSTREAM");
    for line in ["1 SET ab c", "1 set ab c", &format!("2 {guarded}"), &format!("2 {lower}")] {
        assert_eq!(text(&mut replica, &format!("{once} {line}")), "+OK\r\n", "{line}");
    }
    for line in ["1 SET ab C", "1 SET a bc", "1 SET ab c NX", "1 SETNX ab c", "2 SET ab c"] {
        assert!(text(&mut replica, &format!("{once} {line}")).starts_with("-MISMATCH "), "{line}");
    }
    replica.db = 1;
    assert!(text(&mut replica, &format!("{once} 1 SET ab c")).starts_with("-MISMATCH "));
    assert_eq!(text(&mut replica, "DBSIZE"), ":0\r\n");
}

#[test]
fn a_command_that_ran_and_failed_has_used_its_serial() {
    let (mut trio, once) = with_session();
    trio.ask(11, "RPUSH k a");
    let half = "EVAL redis.call('incr','n')return{err='OOM\\32forged'} 0";
    let calls = [("INCR k", "-WRONGTYPE"), ("LOCK.GUARD l 1 INCR n", "-FENCED"), (half, "-OOM")];
    for who in [11, 21] {
        for (serial, (line, reply)) in (1..).zip(calls) {
            assert_eq!(trio.ask(who, &format!("{once} {serial} {line}")), reply, "{line}");
        }
        trio.ask(11, "DEL k");
    }
    assert_eq!(trio.ask(11, "MGET k n"), "[nil 1]");
}

#[test]
fn a_refusal_uses_no_serial() {
    let (mut trio, once) = with_session();
    let sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    for (line, reply) in [
        ("NOSUCH a", "-ERR"),
        ("GET", "-ERR"),
        ("MSET a b c", "-ERR"),
        ("PING", "-ERR"),
        ("EXEC", "-ERR"),
        ("SUBSCRIBE news", "-ERR"),
        ("KEY.PREFIX a", "-ERR"),
        ("LOCK.GUARD l 1 NOSUCH", "-ERR"),
        (&format!("{once} 1 INCR n"), "-ERR"),
        (&format!("LOCK.GUARD l 1 {once} 1 INCR n"), "-ERR"),
        (&format!("EVALSHA {sha} 0"), "-NOSCRIPT"),
    ] {
        assert_eq!(trio.ask(21, &format!("{once} 1 {line}")), reply, "{line}");
    }
    let token = trio.ask(11, "LOCK.ACQUIRE l me PX 9000");
    assert_eq!(trio.ask(11, &format!("LOCK.GUARD l {token} {once} 1 INCR n")), "-ERR");
    assert_eq!(
        trio.ask(11, &format!("EVAL return(redis.call(unpack(ARGV))) 0 {once} 1 INCR n")),
        "-ERR"
    );
    assert_eq!(trio.transact(11, &[&format!("{once} 1 INCR n")]), "[-ERR]");
    assert_eq!(trio.ask(21, &format!("{once} 1 INCR n")), "1");
}

#[test]
fn a_full_cluster_refuses_new_data_and_repeats_old_replies() {
    let (mut trio, once) = with_session();
    assert_eq!(trio.ask(11, &format!("{once} 1 INCR n")), "1");
    trio.direct(10, Directive::Limit(&[&1_000_000_u64.to_le_bytes()[..], &[1]].concat()));
    assert_eq!(trio.ask(21, &format!("{once} 1 INCR n")), "1");
    for line in ["INCR n", "EVAL return(redis.call('incr','n')) 0", "LOCK.ACQUIRE l me PX 9"] {
        assert_eq!(trio.ask(21, &format!("{once} 2 {line}")), "-OOM", "{line}");
    }
    assert_eq!(trio.ask(21, &format!("{once} 2 DEL n")), "1");
}

#[test]
fn nothing_blocks_and_a_message_is_published_once() {
    let (mut trio, once) = with_session();
    trio.ask(31, "SUBSCRIBE news");
    trio.ask(11, "LOCK.ACQUIRE l other PX 9000");
    let calls =
        [("BLPOP q 0", "nil"), ("LOCK.ACQUIRE l me PX 9 BLOCK 0", "nil"), ("PUBLISH news a", "1")];
    for who in [11, 21] {
        for (serial, (line, reply)) in (1..).zip(calls) {
            assert_eq!(trio.ask(who, &format!("{once} {serial} {line}")), reply, "{line}");
        }
        trio.ask(12, "RPUSH q a");
    }
    assert_eq!(trio.told(), ["31 [message news a]"]);
    assert_eq!(trio.ask(11, &format!("{once} 4 BLPOP q 0")), "[q a]");
    assert_eq!(trio.told(), NOTHING);
}

#[test]
fn all_replicas_keep_the_reply_to_a_read() {
    let (mut trio, once) = with_session();
    trio.ask(11, "SADD s a b c d e f g h");
    trio.pass(5000);
    let lines = ["SRANDMEMBER s 3", "OBJECT IDLETIME s", "TIME", "SCAN 0", "SMEMBERS s"];
    let ask = |trio: &mut Trio, who| -> Vec<String> {
        (1..).zip(lines).map(|(at, line)| trio.ask(who, &format!("{once} {at} {line}"))).collect()
    };
    let first = ask(&mut trio, 11);
    trio.ask(11, "DEL s");
    trio.pass(1000);
    assert_eq!(ask(&mut trio, 31), first);
}

#[test]
fn a_script_logs_only_on_the_node_of_its_client() {
    let (mut trio, once) = with_session();
    trio.ask(21, &format!("{once} 1 EVAL redis.log(redis.LOG_WARNING,'hello') 0"));
    let has_line = |it: &mut Replica| {
        it.applier.take_events().iter().any(|event| matches!(event, Event::Logged(_)))
    };
    assert_eq!(trio.replicas.each_mut().map(has_line), [false, true, false]);
}

#[test]
fn a_transaction_is_executed_once_as_a_whole() {
    let (mut trio, once) = with_session();
    let lines = ["INCR n", "PING", "LPOP n", "GET n"];
    for who in [11, 21, 31] {
        assert_eq!(trio.transact_once(who, &format!("{once} 1"), &lines), "[1 PONG -WRONGTYPE 1]");
        assert_eq!(trio.transact_once(who, &format!("{once} 2"), &[]), "[]");
        trio.restore();
    }
    assert_eq!(trio.transact_once(11, &format!("{once} 1"), &lines[..3]), "-MISMATCH");
    assert_eq!(trio.transact_once(11, &format!("{once} 4"), &lines), "-SERIAL");
    assert_eq!(trio.transact_once(11, &format!("{once} 3"), &["INCR n", "SUBSCRIBE a"]), "-ERR");
    assert_eq!(trio.transact_once(11, &format!("{once} 3"), &["INCR n"]), "[2]");
    assert_eq!(trio.ask(11, &format!("{once} 3 INCR n")), "-MISMATCH");
}

#[test]
fn a_script_that_is_tried_first_uses_its_serial_when_it_runs() {
    let [(mut tried, once), (mut plain, _)] = [alone(), alone()];
    let line =
        format!("{once} 1 EVAL local\ta=redis.call('incr','n')for\ti=1,1e5\tdo\tend\treturn(a) 0");
    let (words, mut out) = (line.split(' ').map(str::as_bytes).collect::<Vec<_>>(), Vec::new());
    tried.batch(|applier| {
        let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
        with_request(&words, |request| {
            assert!(!applier.try_apply(Head::command(0), request, &mut reply, &mut 9000));
            applier.apply(Head::command(0), request, &mut reply);
        });
    });
    assert_eq!([out, plain.apply(&words)], [b":1\r\n"; 2]);
    assert_eq!(tried.reader.checkpoint(), plain.reader.checkpoint());
}

#[test]
fn an_ended_session_executes_nothing_and_leaves_nothing() {
    for closes in [true, false] {
        let (mut trio, once) = with_session();
        let (mut idle, _) = with_session();
        trio.ask(11, &format!("{once} 1 INCR n"));
        idle.ask(11, "INCR n");
        let close = format!("{once} 2 SESSION.CLOSE {}", id(&once));
        if closes {
            assert_eq!(trio.ask(11, &close), "1");
        }
        [&mut trio, &mut idle].into_iter().for_each(|it| it.pass(10_000));
        for line in [format!("{once} 1 INCR n"), format!("{once} 2 INCR n"), close] {
            assert_eq!(trio.ask(21, &line), "-UNKNOWN", "{line}");
        }
        assert_eq!(trio.ask(11, "GET n"), "1");
        assert_eq!(used(&trio), used(&idle));
    }
}

#[test]
fn calls_need_the_rights_of_their_commands_and_an_own_session() {
    let (mut trio, shared) = with_session();
    for (who, name) in [(21, "alice"), (31, "bob")] {
        trio.set_user(&format!("{name} on nopass ~a* +@all"));
        trio.log_in(who, name);
    }
    let own = format!("SESSION.ONCE {}", trio.ask(21, "SESSION.OPEN 9000"));
    let token = trio.ask(21, "LOCK.ACQUIRE a me PX 9000");
    for line in ["INCR b", &format!("LOCK.GUARD a {token} INCR b"), "LOCK.GUARD b 1 INCR a"] {
        assert_eq!(trio.ask(21, &format!("{own} 1 {line}")), "-NOPERM", "{line}");
    }
    assert_eq!(trio.ask(21, &format!("{own} 1 INCR a")), "1");
    for serial in [1, 2] {
        assert_eq!(trio.ask(31, &format!("{own} {serial} INCR a")), "-NOPERM");
        assert_eq!(trio.transact_once(31, &format!("{own} {serial}"), &["INCR a"]), "-NOPERM");
    }
    // Anybody may use a session of user 0, and sees no reply of another user there.
    assert_eq!(trio.ask(11, &format!("{shared} 1 KEYS *")), "[a]");
    assert_eq!(trio.ask(31, &format!("{shared} 1 KEYS *")), "-MISMATCH");
    trio.set_user("alice -session.once");
    assert_eq!(trio.transact_once(21, &format!("{own} 2"), &["INCR a"]), "-NOPERM");
}

#[test]
fn a_reply_that_is_too_long_is_sent_and_not_kept() {
    let (mut trio, once) = with_session();
    let longest = KEPT_REPLY_LENGTH - format!("${KEPT_REPLY_LENGTH}\r\n\r\n").len();
    for (serial, length) in (1..).zip([longest, longest + 1, 5 * KEPT_REPLY_LENGTH]) {
        let (value, call) = ("v".repeat(length), format!("{once} {serial} GETDEL k"));
        trio.ask(11, &format!("SET k {value}"));
        assert!(trio.ask(11, &call) == value);
        trio.ask(11, "SET k new");
        assert!(trio.ask(21, &call) == if serial == 1 { &value } else { "-UNKNOWN" });
        assert_eq!(trio.ask(11, "GET k"), "new");
    }
    trio.ask(11, &format!("SET k {}", "v".repeat(KEPT_REPLY_LENGTH / 2)));
    let (call, lines) = (format!("{once} 4"), [&["GET k"; 9][..], &["INCR n"]].concat());
    assert!(trio.transact_once(11, &call, &lines).ends_with("v 1]"));
    assert_eq!(trio.transact_once(21, &call, &lines), "-UNKNOWN");
}

#[test]
fn a_session_keeps_so_many_replies_and_so_many_bytes() {
    let (mut replica, once) = alone();
    let mut call = |serial: u64, line: &str| text(&mut replica, &format!("{once} {serial} {line}"));
    (1..=KEPT_PER_SESSION).for_each(|serial| drop(call(serial, "INCR n")));
    assert_eq!(call(1, "INCR n"), ":1\r\n");
    call(KEPT_PER_SESSION + 1, "INCR n");
    assert!(warlock_errors::is_final_unknown(&call(1, "INCR n")[1..]));
    assert_eq!(call(2, "INCR n"), ":2\r\n");

    const EACH: u64 = 128 * 1024;
    let length = EACH - KEPT_OVERHEAD - format!("${EACH}\r\n\r\n").len() as u64;
    let (first, line) = (KEPT_PER_SESSION + 2, format!("EVAL return(('v'):rep({length})) 0"));
    let end = first + KEPT_BYTES_PER_SESSION / EACH;
    (first..end).for_each(|serial| drop(call(serial, &line)));
    assert!(call(first, &line).starts_with('$'));
    assert_eq!(call(end, "GET n"), format!("$4\r\n{}\r\n", KEPT_PER_SESSION + 1));
    assert!(call(first, &line).starts_with("-UNKNOWN "));
    assert!(call(first + 1, &line).starts_with('$'));
}

#[test]
fn all_sessions_together_keep_a_share_of_the_memory_and_drop_the_oldest() {
    const MEMORY_MAX: u64 = 32 * 1024 * 1024;
    let mut trio = Trio::new();
    trio.direct(10, Directive::Limit(&MEMORY_MAX.to_le_bytes()));
    trio.ask(11, &format!("SET k {}", "v".repeat(100_000)));
    let sessions: Vec<String> = (0..40).map(|_| open(&mut trio)).collect();
    let before = used(&trio);
    for once in sessions.iter().rev() {
        trio.ask(11, &format!("{once} 1 GET k"));
        trio.pass(1);
    }
    let kept = used(&trio) - before;
    assert!((MEMORY_MAX / 18..MEMORY_MAX / 12).contains(&kept), "{kept}");
    trio.restore();
    let is_kept = |once: &String| trio.ask(21, &format!("{once} 1 GET k")) != "-UNKNOWN";
    assert_eq!(
        sessions.iter().map(is_kept).collect::<Vec<_>>(),
        [[true; 20], [false; 20]].concat()
    );
    assert_eq!(trio.ask(21, &format!("{} 2 DEL k", sessions[39])), "1");
}

#[test]
fn the_first_feature_version_executes_no_call() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(1));
    let once = open(&mut trio);
    assert_eq!(trio.ask(11, &format!("{once} 1 INCR n")), "-ERR");
    assert_eq!(trio.transact_once(11, &format!("{once} 1"), &["INCR n"]), "-ERR");
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(2));
    assert_eq!(trio.ask(11, &format!("{once} 1 INCR n")), "1");
}
