//! The list of native and etcd locks, the forcing of etcd locks, and cycles of waiters.

use std::collections::BTreeSet;

use warlock_store::limits::LOCK_PAGE_WORK;

use crate::trio::{Trio, Who};

const APP: Who = 21;

/// Makes leases contend for etcd locks, in this order.
fn contend(trio: &mut Trio, contenders: &[(&str, u64)]) {
    for (name, lease) in contenders {
        trio.ask(11, &format!("ETCD.LEASE GRANT {lease} 900"));
        trio.ask(11, &format!("ETCD.TXN PUT {name}/{lease:x} v LEASE {lease}"));
    }
}

/// The values of a field, wherever a reply has it.
fn values(reply: &str, field: &str) -> Vec<String> {
    let words = Vec::from_iter(reply.split([' ', '[', ']']).filter(|it| !it.is_empty()));
    words.windows(2).filter(|it| it[0] == field).map(|it| it[1].to_owned()).collect()
}

/// The kind and the name of each lock in all pages, and the number of pages.
fn scan(trio: &mut Trio, who: Who, options: &str) -> (Vec<String>, usize) {
    let (mut cursor, mut found, mut pages) = ("0".to_owned(), Vec::new(), 0);
    while pages == 0 || cursor != "0" {
        let line = format!("LOCK.SCAN {cursor} WITHINFO WITHETCD {options}");
        let page = trio.ask(who, line.trim_end());
        assert!(page.starts_with('['), "{page}");
        let locks = values(&page, "kind").into_iter().zip(values(&page, "name"));
        found.extend(locks.map(|(kind, name)| format!("{kind} {name}")));
        (cursor, pages) = (page[1..].split(' ').next().unwrap().to_owned(), pages + 1);
    }
    (found, pages)
}

/// The field `deadlock` of a lock, and the names in its chain.
fn chain(trio: &mut Trio, who: Who, lock: &str) -> String {
    let reply = trio.ask(who, &format!("LOCK.QUEUE {lock} WITHCHAIN"));
    [&values(&reply, "deadlock"), &values(&reply, "name")[1..]].concat().join(" ")
}

#[test]
fn the_pages_have_each_lock_of_both_kinds_once() {
    let mut trio = Trio::new();
    trio.ask(11, "LOCK.ACQUIRE a native PX 900000");
    contend(&mut trio, &[("a", 12), ("a", 11), ("a/nested", 11), ("b", 11), ("a", 13)]);
    let all = ["native a", "etcd a/nested", "etcd b", "etcd a"];
    for count in 1..=5 {
        assert_eq!(scan(&mut trio, 11, &format!("COUNT {count}")).0, all);
    }
    assert_eq!(scan(&mut trio, 11, "WAITING").0, ["etcd a"]);
    assert_eq!(scan(&mut trio, 11, "MATCH b*").0, ["etcd b"]);
    let queue = trio.ask(11, "LOCK.QUEUE a ETCD");
    assert_eq!(values(&queue, "revision"), ["2", "3", "6"]);
    assert_eq!(values(&queue, "token"), ["2", "nil", "nil"]);
    assert_eq!(values(&trio.ask(11, "LOCK.QUEUE a ETCD LIMIT 1 1"), "revision"), ["6"]);
    assert!(!trio.ask(11, "LOCK.SCAN 0 WITHINFO").contains("kind"));
    for line in ["0 WITHETCD", "0 WITHCHAIN", "e0.0 WITHINFO", "e0 WITHINFO WITHETCD"] {
        assert_eq!(trio.ask(11, &format!("LOCK.SCAN {line}")), "-ERR", "{line}");
    }
}

#[test]
fn a_lease_lists_its_etcd_locks_after_its_native_ones() {
    let mut trio = Trio::new();
    contend(&mut trio, &[("b", 12), ("a", 11), ("b", 11), ("c", 11)]);
    trio.ask(11, "ETCD.TXN PUT data v LEASE 11");
    let id = values(&trio.ask(11, "LOCK.QUEUE a ETCD"), "session").remove(0);
    trio.ask(11, &format!("LOCK.ACQUIRE native me SESSION {id}"));
    let mut row = |options: &str| {
        let reply = trio.ask(11, format!("SESSION.SCAN {id} COUNT 1 WITHINFO {options}").trim());
        let [count, names, tokens] =
            ["lock-count", "first-name", "token"].map(|it| values(&reply, it));
        let holds = names.iter().zip(tokens).map(|(it, token)| format!("{it}:{}", token != "nil"));
        Vec::from_iter(count.into_iter().chain(holds)).join(" ")
    };
    assert_eq!(row(""), "1 native:true");
    assert_eq!(row("WITHETCD"), "4 native:true a:true b:false");
    assert_eq!(row("WITHETCD LIMIT 2 9"), "4 b:false c:true");
    assert_eq!(row("WITHETCD LIMIT 9 9"), "4");
}

#[test]
fn a_page_ends_among_many_keys_that_are_no_locks() {
    let mut trio = Trio::new();
    contend(&mut trio, &[("z", 1)]);
    for group in 0..=LOCK_PAGE_WORK / 100 {
        let puts = String::from_iter((0..100).map(|it| format!("PUT k{group}-{it} v LEASE 1 ")));
        trio.ask(11, &format!("ETCD.TXN IF THEN {puts}ELSE END"));
    }
    assert_eq!(scan(&mut trio, 11, ""), (vec!["etcd z".to_owned()], 2));
}

#[test]
fn forcing_hits_only_the_kind_and_the_token_that_it_names() {
    let mut trio = Trio::new();
    trio.ask(11, "LOCK.ACQUIRE a native PX 900000");
    contend(&mut trio, &[("a", 1), ("a", 2), ("a", 3)]);
    assert_eq!(trio.ask(11, "LOCK.FORCE a why ETCD TOKEN 3"), "-FENCED");
    assert_eq!(trio.ask(11, "LOCK.FORCE a why ETCD TOKEN 2"), "1");
    assert_eq!(trio.transact(11, &["LOCK.FORCE a why ETCD"]), "[1]");
    assert_eq!(trio.ask(11, "ETCD.LEASE_RO LIST"), "[[3] 6]");
    assert_eq!(scan(&mut trio, 11, "").0, ["native a", "etcd a"]);
    assert_eq!(trio.ask(11, "LOCK.FORCE a why"), "1");
    assert_eq!(scan(&mut trio, 11, "").0, ["etcd a"]);
    assert_eq!(trio.ask(11, "LOCK.FORCE free why ETCD"), "0");
}

#[test]
fn nobody_sees_or_forces_an_etcd_lock_outside_its_keys() {
    let mut trio = Trio::new();
    trio.set_user("app on nopass ~app* +@all");
    trio.log_in(APP, "app");
    contend(&mut trio, &[("app1", 1), ("foreign", 2), ("foreign", 1), ("app1", 2), ("app2", 3)]);
    assert_eq!(scan(&mut trio, APP, "").0, ["etcd app1", "etcd app2"]);
    assert_eq!([11, APP].map(|who| chain(&mut trio, who, "app1 ETCD")), ["1 app1 foreign", "0"]);
    for line in ["QUEUE foreign ETCD", "FORCE foreign why ETCD", "FORCE app1 why ETCD"] {
        assert_eq!(trio.ask(APP, &format!("LOCK.{line}")), "-NOPERM", "{line}");
    }
    trio.set_user("app -etcd.lease_ro");
    assert_eq!(scan(&mut trio, APP, "").0, [""; 0]);
    for line in ["QUEUE app2 ETCD", "FORCE app2 why ETCD"] {
        assert_eq!(trio.ask(APP, &format!("LOCK.{line}")), "-NOPERM", "{line}");
    }
    trio.set_user("app +etcd.lease_ro");
    assert_eq!(trio.ask(APP, "LOCK.FORCE app2 why ETCD"), "1");
}

#[test]
fn only_the_locks_on_a_cycle_are_a_deadlock() {
    let mut trio = Trio::new();
    let sessions = [(); 4].map(|()| trio.ask(11, "SESSION.OPEN 900000"));
    let request = |trio: &mut Trio, name: &str, owner: &str, who: usize, more: &str| {
        let session = &sessions[who];
        trio.ask(11, &format!("LOCK.ACQUIRE {name} {owner} SESSION {session} QUEUE 0{more}"));
    };
    request(&mut trio, "a", "reader", 3, " SHARED");
    request(&mut trio, "a", "o0", 0, " SHARED");
    for (name, who) in [("b", 1), ("c", 2), ("b", 0), ("c", 1)] {
        request(&mut trio, name, &format!("o{who}"), who, "");
    }
    request(&mut trio, "c", "thread", 2, "");
    assert_eq!(["a", "c"].map(|it| chain(&mut trio, 11, it)), ["0 a b c", "0"]);
    request(&mut trio, "a", "o2", 2, " ALSO reserved");
    assert_eq!(["a", "c"].map(|it| chain(&mut trio, 11, it)), ["1 a b c", "1 c a b"]);
    assert!(chain(&mut trio, 11, "reserved").starts_with("0 reserved "));
    let page = trio.ask(11, "LOCK.SCAN 0 WAITING WITHINFO WITHCHAIN");
    assert_eq!(values(&page, "deadlock"), ["1"; 3]);
    assert!(!values(&page, "holder").contains(&"reader".to_owned()));
    trio.ask(11, "LOCK.FORCE b why");
    assert_eq!(chain(&mut trio, 11, "a"), "0");
}

#[test]
fn a_search_that_meets_its_limit_gives_no_verdict() {
    let mut trio = Trio::new();
    let locks = Vec::from_iter((0..150).map(|it| format!("l{it}")));
    for name in &locks {
        contend(&mut trio, &[(name, 1), (name, 2)]);
        contend(&mut trio, &[(&format!("other-{name}"), 3), (&format!("other-{name}"), 1)]);
    }
    let page = trio.ask(11, "LOCK.SCAN 0 MATCH l* COUNT 200 WITHINFO WITHETCD WITHCHAIN");
    let verdicts = BTreeSet::from_iter(values(&page, "deadlock"));
    assert_eq!(Vec::from_iter(verdicts), ["0", "nil"]);
}

#[test]
fn feature_version_6_refuses_the_options() {
    let mut trio = Trio::new();
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(6));
    contend(&mut trio, &[("a", 1)]);
    for line in [
        "SCAN 0 WITHINFO WITHETCD",
        "SCAN 0 WITHINFO WITHCHAIN",
        "QUEUE a ETCD",
        "QUEUE a WITHCHAIN",
        "FORCE a why ETCD",
    ] {
        assert_eq!(trio.ask(11, &format!("LOCK.{line}")), "-ERR", "{line}");
    }
}
