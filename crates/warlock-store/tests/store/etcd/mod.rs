//! The key space of the etcd API, on three replicas with different back ends.

mod costs;
mod history;
mod pages;
mod rights;

use warlock_store::EtcdCounts;
use warlock_store::conformance::Draw;
use warlock_store::limits::{ETCD_KEYS_AT_ONCE, ETCD_NESTING_MAX, ETCD_OPERATIONS_MAX};
use warlock_support::seeds::seed;

use crate::trio::Trio;

fn txn(trio: &mut Trio, operation: &str) -> String {
    trio.ask(11, &format!("ETCD.TXN {operation}"))
}

fn counts(trio: &Trio) -> EtcdCounts {
    let [first, others @ ..] = trio.replicas.each_ref().map(|it| it.reader.statistics().etcd);
    assert_eq!(others, [first; 2]);
    first
}

#[test]
fn comparisons_see_the_state_before_and_operations_see_each_other() {
    let mut trio = Trio::new();
    let reply =
        txn(&mut trio, "IF THEN PUT a 1 IF VERSION a = 0 THEN GET a PUT b 2 ELSE END ELSE END");
    assert_eq!(reply, "[[[[] 1 0 2] [[[[[a 1 2 2 1 0]] 1 0 2] [[] 1 0 2]] 2 1 2]] 2 1 2]");
    assert_eq!(txn(&mut trio, "DEL c TO d"), "[[] 0 0 2]", "only a change takes a revision");
}

#[test]
fn a_refused_transaction_changes_nothing() {
    let mut trio = Trio::new();
    let nested = |depth| "IF THEN ".repeat(depth) + &"ELSE END ".repeat(depth);
    let reads = |count| "GET b ".repeat(count);
    let refused = [
        "PUT b 1 LEASE 5 ",
        "PUT b 1 KEEPLEASE ",
        "GET b REV 2 ",
        "DEL a TO \0 ",
        "IF THEN ELSE PUT a 2 END ",
    ];
    let past_limits = [nested(ETCD_NESTING_MAX), reads(ETCD_OPERATIONS_MAX)];
    for rest in refused.map(str::to_owned).iter().chain(&past_limits) {
        assert_eq!(txn(&mut trio, &format!("IF THEN PUT a 1 {rest}ELSE END")), "-ERR", "{rest}");
    }
    assert_eq!(trio.ask(11, "ETCD.TXN_RO IF THEN ELSE PUT a 1 END"), "-ERR");
    assert_eq!(counts(&trio), EtcdCounts::default());
    for rest in [nested(ETCD_NESTING_MAX - 1), reads(ETCD_OPERATIONS_MAX - 1)] {
        txn(&mut trio, &format!("IF THEN PUT a 1 {rest}ELSE END"));
    }
    assert_eq!(counts(&trio).revision, 3);
}

#[test]
fn redis_commands_neither_see_nor_wrap_the_keys() {
    let mut trio = Trio::new();
    txn(&mut trio, "PUT a 1");
    assert_eq!(["DBSIZE", "GET a", "FLUSHALL"].map(|it| trio.ask(11, it)), ["0", "nil", "OK"]);
    let [session, token] =
        ["SESSION.OPEN 9000", "LOCK.ACQUIRE l me PX 9000"].map(|it| trio.ask(11, it));
    let script = "EVAL return(redis.call(unpack(ARGV))) 0".to_owned();
    for wrapper in [format!("SESSION.ONCE {session} 1"), format!("LOCK.GUARD l {token}"), script] {
        assert_eq!(trio.ask(11, &format!("{wrapper} ETCD.TXN DEL a")), "-ERR", "{wrapper}");
    }
    assert_eq!(counts(&trio).keys, 1);
}

#[test]
fn every_end_of_a_lease_deletes_its_keys_in_one_revision() {
    for end in ["ETCD.LEASE REVOKE -1", "SESSION.CLOSE ID", "TIME"] {
        let mut trio = Trio::new();
        assert_eq!(trio.ask(11, "ETCD.LEASE GRANT -1 1"), "[-1 2 1]");
        let session = trio.ask(11, "SESSION.LIST").replace(['[', ']'], "");
        txn(&mut trio, "IF THEN PUT c 1 LEASE -1 PUT a 1 LEASE -1 PUT b 1 LEASE -1 ELSE END");
        txn(&mut trio, "PUT b 2");
        trio.pass(1900);
        assert_eq!(trio.ask(21, "ETCD.LEASE RENEW -1"), "[-1 2 3]");
        trio.restore();
        trio.pass(1900);
        assert_eq!(trio.ask(31, "ETCD.LEASE_RO TTL -1 KEYS"), "[[a c] 0 2 3]");
        trio.ask(21, "ETCD.SUBSCRIBE");
        trio.ask(11, &end.replace("ID", &session));
        trio.pass(if end == "TIME" { 200 } else { 0 });
        assert_eq!(trio.told(), ["21 [message __etcd__ ]"], "{end}");
        assert_eq!(trio.ask(31, "ETCD.CHANGES 4"), "[[[a  0 4 0 0] nil [c  0 4 0 0] nil] 4 4 0 0]");
        assert_eq!(trio.ask(11, "ETCD.LEASE RENEW -1"), "[-1 0 4]");
        assert_eq!(trio.ask(11, "SESSION.LIST"), "[]");
    }
}

#[test]
fn leases_start_again_after_an_outage_and_sessions_do_not() {
    for (version, outage_ms, left) in [(4, 14_000, "10 12"), (4, 500, "5 12"), (3, 14_000, "-1 0")]
    {
        let mut trio = Trio::new();
        trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
        for line in ["ETCD.LEASE GRANT 1 12", "ETCD.LEASE GRANT 2 3", "SESSION.OPEN 5000"] {
            trio.ask(11, line);
        }
        trio.pass(4200);
        trio.restore();
        trio.hold_up(outage_ms);
        trio.change_master();
        trio.pass(1500);
        assert_eq!(trio.ask(21, "ETCD.LEASE_RO TTL 1"), format!("[[] {left} 1]"));
        let sessions = trio.replicas[0].reader.statistics().locks.sessions;
        assert_eq!(sessions, u64::from(version == 4), "nothing else is extended or revived");
        trio.pass(11_000);
        assert_eq!(counts(&trio).leases, 0);
    }
}

#[test]
fn a_lease_has_a_limit_on_its_keys_and_from_version_4_a_deletion_has_none() {
    let mut replica = warlock_store::conformance::Replica::new(crate::small());
    replica.applier.request_feature_version(3);
    let mut is_done =
        |line: &str| replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)))[0] != b'-';
    let keys = String::from_iter((0..ETCD_KEYS_AT_ONCE).map(|key| format!(" k{key} v 2 2 1 7")));
    for step in ["BEGIN 1 2", &format!("KEYS 1{keys}"), "LEASE 1 7 100", "END 1"] {
        assert!(is_done(&format!("ETCD.IMPORT {step}")));
    }
    assert!(is_done("ETCD.TXN PUT k0 w LEASE 7") && !is_done("ETCD.TXN PUT l v LEASE 7"));
    assert!(is_done("ETCD.TXN PUT l v") && !is_done("ETCD.TXN DEL k TO m"));
    let long = format!("ETCD.TXN PUT l {}", "x".repeat(2 << 20));
    assert!(!is_done(&long));
    replica.applier.request_feature_version(4);
    for line in [&*long, "ETCD.TXN DEL k TO m"] {
        assert_eq!(replica.apply(&Vec::from_iter(line.split(' ').map(str::as_bytes)))[0], b'*');
    }
    assert_eq!(replica.reader.statistics().etcd.keys, 0);
}

#[test]
fn an_import_is_hidden_until_it_is_whole() {
    let mut trio = Trio::new();
    for (line, reply) in [
        ("IMPORT BEGIN 1 50", "50"),
        ("IMPORT KEYS 1 lost v 2 2 1 0", "OK"),
        ("IMPORT BEGIN 2 50", "50"),
        ("IMPORT END 1", "-ERR"),
        ("IMPORT KEYS 2 a v 5 51 3 7", "-ERR"),
        ("IMPORT KEYS 2 a v 5 50 3 7", "OK"),
        ("TXN_RO GET a", "-TRYAGAIN"),
        ("TXN PUT b v", "-TRYAGAIN"),
        ("IMPORT END 2", "-ERR"),
        ("IMPORT LEASE 2 7 100", "OK"),
        ("IMPORT END 2", "OK"),
        ("TXN_RO GET \0 TO \0 REV 50", "[[[a v 5 50 3 7]] 1 0 50]"),
        ("CHANGES 50", "[nil 50 50 51 0]"),
        ("IMPORT BEGIN 3 50", "-ERR"),
        ("LEASE REVOKE 7", "[7 0 51]"),
        ("IMPORT BEGIN 3 50", "52"),
        ("IMPORT ABORT 2", "-ERR"),
        ("IMPORT ABORT 0", "OK"),
        ("IMPORT ABORT 0", "-ERR"),
        ("TXN PUT b v", "[[] 1 0 53]"),
    ] {
        assert_eq!(trio.ask(11, &format!("ETCD.{line}")), reply, "{line}");
        trio.restore();
    }
}

/// The trio compares the replicas after each command.
#[test]
fn damaged_commands_stop_no_replica() {
    const LINES: &[&str] = &[
        "TXN IF MOD a TO c < 9 VALUE b != x THEN PUT a x LEASE 1 PREV ELSE DEL a TO \0 PREV END",
        "TXN IF THEN PUT b x PUT \0 y GET \0 TO \0 REV 3 SORT VALUE DESC LIMIT 2 BYTES 1 ELSE END",
        "TXN PUT a x",
        "CHANGES 3 KEY a TO c PREV COUNT 1",
        "COMPACT 3",
        "LEASE GRANT 1 2",
        "LEASE REVOKE 1",
        "LEASE_RO TTL 1 KEYS",
        "IMPORT BEGIN 1 3",
        "IMPORT KEYS 1 a x 2 3 2 1",
        "IMPORT LEASE 1 1 2",
        "IMPORT END 1",
    ];
    let odd = ["", "0", "-1", "9223372036854775807", "-9223372036854775808"].repeat(15);
    let words = Vec::from_iter(LINES.iter().flat_map(|line| line.split(' ')).chain(odd));
    let (mut draw, mut revisions) = (Draw(seed(1)), 0);
    for _ in 0..40 {
        let mut trio = Trio::new();
        for _ in 0..100 {
            let mut line = Vec::from_iter(draw.one(LINES).split(' '));
            for _ in 0..draw.below(3) {
                let place = 1 + draw.below(line.len() - 1);
                line[place] = draw.one(&words);
            }
            trio.ask(11, &format!("ETCD.{}", line.join(" ")));
            trio.hold_up(200);
        }
        revisions += counts(&trio).revision;
    }
    assert!(revisions > 200, "{revisions}");
}
