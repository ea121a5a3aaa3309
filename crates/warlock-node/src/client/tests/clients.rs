//! `CLIENT LIST`, `KILL` and `PAUSE` on one node.

use warlock_store::Process;

use super::*;

/// A master on which a pause of this mode is in force.
fn paused(mode: &str) -> Desk {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.applier.begin_proposal(Process::default(), true);
    assert_eq!(desk.ask(&format!("CLIENT PAUSE 1000 {mode}")), "+OK\r\n");
    desk
}

fn blocked(desk: &Desk) -> u64 {
    desk.turn.front.blocked.load(Ordering::Relaxed)
}

fn own_line(desk: &mut Desk) -> String {
    let mut line = String::new();
    desk.connection.publish();
    desk.connection.client().describe(desk.turn.now, &mut line);
    line
}

const NO_WRITES: &str = r##""#!lua flags=no-writes\nreturn 1""##;

#[test]
fn a_paused_client_counts_as_blocked_until_it_goes_on_or_leaves() {
    for leaves in [false, true] {
        let mut desk = paused("WRITE");
        assert_eq!((desk.ask("SET k v"), blocked(&desk)), (String::new(), 1));
        let line = own_line(&mut desk);
        assert!(line.contains(" flags=b ") && line.contains(" cmd=set "), "{line}");
        if leaves {
            desk.connection.abandon(&mut desk.turn);
        } else {
            desk.clock.set(Span::from_millis(1000).nanos());
            desk.turn.begin();
            assert!(desk.turn.follow_orders());
            desk.connection.advance(&mut desk.turn);
            assert!(own_line(&mut desk).contains(" flags=N "));
        }
        assert_eq!(blocked(&desk), 0);
    }
}

#[test]
fn a_pause_of_writes_holds_only_what_may_write() {
    let script = format!("EVAL {NO_WRITES} 0");
    let reads = [
        "GET k",
        "EVAL_RO x 0",
        "FCALL_RO f 0",
        &script,
        "SCRIPT LOAD x",
        "FUNCTION LIST",
        "SUBSCRIBE news",
        "XREAD BLOCK 1 STREAMS s $",
        "WATCH k",
        "MULTI\r\nGET k\r\nEVAL_RO x 0\r\nEXEC",
    ];
    let writes =
        ["EVAL x 0", "EVALSHA x 0", "FCALL f 0", "PUBLISH a b", "FUNCTION FLUSH", "BLPOP q 0"];
    for (lines, expected) in [(&reads[..], 0), (&writes[..], 1)] {
        for line in lines {
            let mut desk = paused("WRITE");
            let replies = desk.ask(line);
            assert_eq!(blocked(&desk), expected, "{line}");
            assert_eq!(replies.is_empty() && desk.finish().is_empty(), expected == 1, "{line}");
        }
    }
}

#[test]
fn a_known_script_or_function_that_declares_no_writes_passes_a_pause_of_writes() {
    let library = "\"#!lua name=l\\nredis.register_function{function_name='f', \
                   callback=function() return 1 end, flags={'no-writes'}}\"";
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.applier.begin_proposal(Process::default(), true);
    desk.ask(&format!("SCRIPT LOAD {NO_WRITES}\r\nFUNCTION LOAD {library}"));
    while desk.connection.awaits_log() {
        desk.execute();
    }
    let loaded = desk.replies();
    let sha = loaded.lines().nth(1).unwrap();
    desk.ask("CLIENT PAUSE 1000 WRITE");
    for line in [format!("EVALSHA {sha} 0"), "FCALL f 0".to_owned()] {
        assert_eq!(desk.ask(&line), ":1\r\n", "{line} after {loaded}");
    }
}

#[test]
fn no_pause_holds_the_renewal_of_a_lease() {
    let is_held = |mode: &str, line: &str| {
        let mut desk = paused(mode);
        desk.ask(line);
        assert_ne!(desk.connection.awaits_log(), blocked(&desk) == 1, "{line}");
        blocked(&desk) == 1
    };
    for mode in ["WRITE", "ALL"] {
        for form in [
            "_",
            "LOCK.GUARD g 1 _",
            "SESSION.ONCE 1 1 _",
            "SESSION.ONCE 1 1 LOCK.GUARD g 1 _",
            "MULTI\r\n_\r\nSESSION.RENEW 2\r\nEXEC",
            "MULTI\r\nLOCK.GUARD g 1 _\r\nSESSION.ONCE 1 1 EXEC",
        ] {
            for (command, expected) in [
                ("SESSION.RENEW 1", false),
                ("LOCK.EXTEND name 1 1000", false),
                ("LOCK.ACQUIRE name me PX 1000", true),
                ("SET lock.extend session.renew", true),
            ] {
                let line = form.replace('_', command);
                assert_eq!(is_held(mode, &line), expected, "{mode}: {line}");
            }
        }
        assert!(!is_held(mode, "ETCD.LEASE RENEW 1") && is_held(mode, "ETCD.LEASE REVOKE 1"));
    }
}

#[test]
fn a_line_shows_the_transaction_the_switches_and_the_traffic() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    let sent = "CLIENT NO-EVICT on\r\nREADONLY\r\nMULTI\r\nGET a\r\nGET b";
    let replies = desk.ask(sent);
    let line = own_line(&mut desk);
    let traffic =
        format!(" tot-net-in={} tot-net-out={} tot-cmds=5 ", sent.len() + 2, replies.len());
    for part in [" flags=xre ", " multi=2 watch=0 ", &traffic] {
        assert!(line.contains(part), "{part}: {line}");
    }
    desk.ask("RESET");
    assert!(own_line(&mut desk).contains(" flags=N "));
}

#[test]
fn filters_select_as_in_valkey() {
    let mut desk = Desk::with_lease_until(u64::MAX);
    desk.clock.set(Span::from_millis(5_000).nanos());
    desk.ask("CLIENT SETNAME old\r\nCLIENT SETINFO LIB-NAME lib\r\nSELECT 3");
    let address = SocketAddr::from(([192, 0, 2, 1], 7));
    let _new = desk.turn.front.enter(address, address, 4, desk.turn.now);
    let (old, new, both) = (&["1"][..], &["2"][..], &["1", "2"][..]);
    for (filter, expected) in [
        ("ID 1000000002 1000000001 7", both),
        ("ID 1000000002 ID 1000000001 TYPE normal USER default", both),
        ("NOT-ID 1000000002", old),
        ("MAXAGE 5", old),
        ("MAXAGE 6", &[]),
        ("IDLE 1", &[]),
        ("NAME other NAME old", old),
        ("not-name old", new),
        ("LIB-NAME lib DB 3 FLAGS N", old),
        ("IP 192.0.2.1", new),
        ("ADDR 192.0.2.1:7 LADDR 192.0.2.1:7", new),
        ("SKIPME yes SCOPE cluster", new),
        ("NOT-TYPE primary", both),
    ] {
        let list = desk.ask(&format!("CLIENT LIST {filter}"));
        let ids = list.lines().filter_map(|line| line.strip_prefix("id=100000000")?.get(..1));
        assert!(list.starts_with('$') && ids.eq(expected.iter().copied()), "{filter}: {list}");
    }
    for (line, error) in [
        ("KILL SCOPE NODE", "syntax error"),
        ("KILL NOT-MAXAGE 1", "syntax error"),
        ("KILL MAXAGE 0", "maxage should be greater than 0"),
        ("KILL DB 16", "DB number should be between 0 and 15"),
        ("KILL FLAGS Q", "Unknown flags found in the provided filter: Q"),
        ("LIST SCOPE all", "SCOPE must be NODE or CLUSTER"),
    ] {
        assert_eq!(desk.ask(&format!("CLIENT {line}")), format!("-ERR {error}\r\n"));
    }
    assert_eq!(desk.ask("CLIENT KILL 192.0.2.1:7 SCOPE NODE"), "+OK\r\n");
}
