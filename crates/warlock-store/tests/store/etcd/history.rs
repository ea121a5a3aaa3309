//! Past revisions, and their compaction (E3, E4, E7, E8).

use warlock_store::Directive;
use warlock_store::access::Change;
use warlock_store::conformance::Draw;
use warlock_store::limits::{ETCD_GRACE_US, ETCD_HISTORY_LEAST};
use warlock_support::seeds::seed;

use super::{counts, txn};
use crate::trio::Trio;

const GRACE_MS: u64 = ETCD_GRACE_US / 1000;

/// All keys and their count at a revision, without the newest revision.
fn keys_at(trio: &mut Trio, revision: usize) -> String {
    let reply = trio.ask(31, &format!("ETCD.TXN_RO GET a TO c REV {revision}"));
    reply.rsplit_once(' ').map_or(&*reply, |(keys, _)| keys).to_owned()
}

#[test]
fn a_revision_keeps_its_keys_until_it_is_compacted() {
    let keys = ["\0", "a", "a\0", "a\0\0", "a\0b", "ab", "b", "c"];
    let (mut trio, mut draw, mut seen) = (Trio::new(), Draw(seed(7)), vec![String::new(); 2]);
    let mut floor = 2;
    txn(&mut trio, "PUT a first");
    seen.push(keys_at(&mut trio, 2));
    for step in 0..600 {
        let (key, end, old) =
            (draw.one(&keys), draw.one(&keys), floor + draw.below(seen.len() - floor));
        assert_eq!(keys_at(&mut trio, old), seen[old], "revision {old}");
        match draw.below(30) {
            0 if trio.ask(11, &format!("ETCD.COMPACT {old}")) != "-ERR" => {
                floor = old;
                assert_eq!(keys_at(&mut trio, floor - 1), "-ERR");
            }
            1 => trio.restore(),
            2..=4 => trio.pass(GRACE_MS),
            5..=12 => _ = txn(&mut trio, &format!("DEL {key} TO {end}")),
            _ => _ = txn(&mut trio, &format!("PUT {key} {step:0width$}", width = draw.below(700))),
        }
        if counts(&trio).revision == seen.len() as u64 {
            seen.push(keys_at(&mut trio, seen.len()));
        }
    }
    txn(&mut trio, "PUT last v");
    trio.ask(11, &format!("ETCD.COMPACT {}", seen.len()));
    (0..3).for_each(|_| trio.pass(GRACE_MS));
    assert!(counts(&trio).history_bytes < 100, "nothing is left behind: {:?}", counts(&trio));
}

/// Only a read at the newest revision picks its keys without sorting them all.
#[test]
fn the_first_keys_by_a_number_are_the_same_at_the_next_revision() {
    let (mut trio, mut draw) = (Trio::new(), Draw(seed(2)));
    for _ in 0..100 {
        let [one, other] = [draw.below(30), 30 + draw.below(30)];
        txn(&mut trio, &format!("IF THEN PUT k{one} v PUT k{other} w ELSE END"));
    }
    for field in ["CREATE", "MOD", "VERSION", "LEASE"] {
        for options in ["1", "3 DESC", "4 MINMOD 90", "2 DESC MAXCREATE 20", "2 MAXCREATE 2"] {
            let revision = counts(&trio).revision;
            let line = format!("GET k TO l REV {revision} SORT {field} LIMIT {options}");
            let [newest, old] = [(); 2].map(|()| {
                let reply = txn(&mut trio, &line);
                txn(&mut trio, "PUT z v");
                reply.rsplit_once(' ').unwrap().0.to_owned()
            });
            assert_eq!(newest, old, "{line}");
        }
    }
}

#[test]
fn running_watches_get_a_moment_and_the_floor_keeps_its_events() {
    let mut trio = Trio::new();
    txn(&mut trio, "PUT a 1");
    txn(&mut trio, "DEL a");
    assert_eq!(trio.ask(11, "ETCD.COMPACT 3"), "3");
    let both = "[[[a 1 2 2 1 0] nil [a  0 3 0 0] [a 1 2 2 1 0]] 3 3 3 0]";
    assert_eq!(trio.ask(11, "ETCD.CHANGES 2 PREV"), both);
    assert!(trio.replicas[0].applier.next_deadline_us().is_some(), "an idle cluster goes on");
    trio.pass(GRACE_MS);
    assert_eq!(trio.ask(11, "ETCD.CHANGES 2 PREV"), "[nil 2 3 3 0]");
    assert_eq!(trio.ask(11, "ETCD.CHANGES 3 PREV"), "[[[a  0 3 0 0] nil] 3 3 3 0]");
    assert_eq!(trio.replicas[0].applier.next_deadline_us(), None);
}

#[test]
fn history_stays_within_its_setting_and_gives_way_to_data() {
    let mut trio = Trio::new();
    assert_eq!(trio.direct(11, Directive::Configure(b"etcd-history-bytes\n200000\n")), "OK");
    for step in 0..400 {
        txn(&mut trio, &format!("PUT hot {step:01000}"));
        assert!(counts(&trio).history_bytes <= 200_000);
    }
    assert!(counts(&trio).history_bytes > 190_000 && counts(&trio).compacted > 200);
    trio.direct(10, Directive::Limit(&2_000_000_u64.to_le_bytes()));
    trio.ask(11, "SETRANGE data 1700000 x");
    assert!(counts(&trio).history_bytes <= ETCD_HISTORY_LEAST);
}

#[test]
fn the_newest_deletion_frees_its_memory() {
    let mut trio = Trio::new();
    for key in 0..100 {
        txn(&mut trio, &format!("PUT k{key} {key:020000}"));
    }
    trio.direct(10, Directive::Limit(&2_000_000_u64.to_le_bytes()));
    txn(&mut trio, "DEL k TO l");
    (0..2).for_each(|_| trio.pass(GRACE_MS));
    assert!(trio.replicas[0].reader.used_bytes() < 100_000);
    assert_eq!(counts(&trio).changes, 100, "its events stay");
}

#[test]
fn a_restore_with_a_wrong_date_passes_the_revisions_of_the_time_since() {
    const CENTURY_MS: u64 = 100 * 365 * 86_400_000;
    let mut trio = Trio::new();
    trio.pass(CENTURY_MS);
    txn(&mut trio, "PUT a 1");
    trio.hold_up(60_000);
    trio.change(Change::Restored);
    assert_eq!(txn(&mut trio, "GET a"), "[[[a 1 2 2 1 0]] 1 0 1006000002]");
    assert_eq!(trio.ask(11, "ETCD.CHANGES 3"), "[nil 1006000001 1006000002 1006000002 0]");
    assert_eq!(keys_at(&mut trio, 2), "-ERR");
}

#[test]
fn the_revision_rises_in_every_order_of_restores() {
    const YEAR_2030_MS: u64 = 1_893_456_000_000;
    let (mut trio, mut draw, mut backups) = (Trio::new(), Draw(seed(3)), Vec::new());
    trio.pass(YEAR_2030_MS - trio.now_us() / 1000);
    for _ in 0..20 {
        backups.push(Vec::from_iter(trio.replicas[0].applier.snapshot()));
        txn(&mut trio, "PUT a 1");
        let (seen, now_us) = (counts(&trio).revision, trio.now_us());
        let backup = &backups[draw.below(backups.len())];
        for replica in &mut trio.replicas {
            replica.restore(backup).unwrap();
            replica.log_time_us = now_us + 1000;
        }
        trio.change(Change::Restored);
        assert!(counts(&trio).compacted > seen, "{:?} after {seen}", counts(&trio));
    }
}

#[test]
fn a_large_deletion_leaves_the_events_of_other_keys_for_a_moment() {
    let mut trio = Trio::new();
    trio.direct(11, Directive::Configure(b"etcd-history-bytes\n200000\n"));
    for key in 0..100 {
        txn(&mut trio, &format!("PUT k{key} {key:020000}"));
    }
    for operation in ["PUT a 1", "DEL k TO l", "PUT a 2"] {
        txn(&mut trio, operation);
    }
    trio.restore();
    trio.pass(GRACE_MS - 1);
    let both = "[[[a 1 102 102 1 0] nil [a 2 102 104 2 0] nil] 104 104 0 0]";
    assert_eq!(trio.ask(11, "ETCD.CHANGES 102 KEY a"), both);
    trio.pass(1);
    assert!(counts(&trio).history_bytes <= 200_000);
}
