//! `WARLOCK LOCAL-READS` and `WARLOCK PRIORITY`.

use warlock_paxos::{Change, Incarnation, Membership, NodeId, View};

use super::*;

const OK: &str = "+OK\r\n";

/// The voters 1 to 3 and the observer 4, whose data directories are numbered from `directories`.
fn members(directories: u128) -> Membership {
    let directory = |id: u16| Incarnation::new(directories + u128::from(id));
    let voters = (1..=3).map(|id| (NodeId::new(id), String::new(), directory(id)));
    let add = Change::AddObserver { wish: None, address: "h:4".into(), incarnation: directory(4) };
    Membership::founded(View::new(1), voters).unwrap().changed(&add).unwrap()
}

fn enter(desk: &Desk, membership: Membership) {
    *desk.turn.shared.membership.lock() = Arc::new(membership);
}

fn master(users: &[&str]) -> Desk {
    let desk = Desk::with_users(users);
    enter(&desk, members(100));
    desk
}

/// The values of `key` in the list that `line` returns.
fn listed(desk: &mut Desk, line: &str, key: &str) -> Vec<u64> {
    let reply = desk.run(line);
    let list: serde_json::Value = serde_json::from_str(reply.lines().nth(1).unwrap()).unwrap();
    list["nodes"].as_array().unwrap().iter().map(|it| it[key].as_u64().unwrap()).collect()
}

fn holders(desk: &mut Desk) -> Vec<u64> {
    listed(desk, "WARLOCK LOCAL-READS LIST", "id")
}

fn priorities(desk: &mut Desk) -> Vec<u64> {
    listed(desk, "WARLOCK PRIORITY", "priority")
}

#[test]
fn changes_add_up_may_be_repeated_and_are_audited() {
    let mut desk = master(&[]);
    for line in [
        "LOCAL-READS ADD n4",
        "local-reads add 2",
        "LOCAL-READS ADD N2",
        "PRIORITY 2 4294967295",
        "LOCAL-READS ADD 3",
        "PRIORITY n3 7",
        "LOCAL-READS REMOVE 3",
        "LOCAL-READS REMOVE 1",
    ] {
        assert_eq!(desk.run(&format!("WARLOCK {line}")), OK, "{line}");
    }
    assert_eq!(holders(&mut desk), [2, 4]);
    assert_eq!(priorities(&mut desk), [0, u32::MAX.into(), 7]);
    assert!(desk.run("WARLOCK AUDIT").contains("WARLOCK PRIORITY n3 7"));
    assert_eq!(desk.turn.shared.store.security().version(), 0, "the cluster stays without users");
}

#[test]
fn mistakes_are_named_and_change_nothing() {
    let mut desk = master(&[]);
    for (line, error) in [
        ("LOCAL-READS ADD 9", "-REFUSED n9 is no member [not-a-member]"),
        ("LOCAL-READS REMOVE 9", "-REFUSED n9 is no member"),
        ("LOCAL-READS ADD x", "-ERR a node is a number"),
        ("LOCAL-READS ADD 1 2", "-ERR syntax"),
        ("LOCAL-READS LIST 1", "-ERR syntax"),
        ("PRIORITY 9 1", "-REFUSED n9 is no member"),
        ("PRIORITY 4 1", "-REFUSED n4 is not a voter"),
        ("PRIORITY 1", "-ERR syntax"),
        ("PRIORITY 1 -1", "-ERR a priority is"),
        ("PRIORITY 1 4294967296", "-ERR a priority is"),
    ] {
        let reply = desk.run(&format!("WARLOCK {line}"));
        assert!(reply.starts_with(error), "{line}: {reply}");
    }
    assert_eq!(desk.turn.shared.store.security().placement().nodes().count(), 0);
}

#[test]
fn entries_end_with_their_member_and_pass_to_no_other() {
    let mut desk = master(&[]);
    let lines = "WARLOCK LOCAL-READS ADD 4\r\nWARLOCK LOCAL-READS ADD 2\r\nWARLOCK PRIORITY 2 5";
    assert_eq!(desk.run(lines), OK.repeat(3));
    enter(&desk, members(100).changed(&Change::Remove { node: NodeId::new(4) }).unwrap());
    assert_eq!(holders(&mut desk), [2]);
    enter(&desk, members(200));
    assert_eq!((holders(&mut desk), priorities(&mut desk)), (vec![], vec![0; 3]), "restored");
    assert_eq!(desk.run("WARLOCK PRIORITY 1 1"), OK);
    assert_eq!(desk.turn.shared.store.security().placement().nodes().count(), 1);
}

#[test]
fn only_an_administrator_may_change_or_list() {
    let mut desk = master(&["root on >root +@all", "default -@admin"]);
    for line in ["LOCAL-READS ADD 2", "LOCAL-READS LIST", "PRIORITY 2 1", "PRIORITY"] {
        assert!(desk.run(&format!("WARLOCK {line}")).starts_with("-NOPERM"), "{line}");
    }
    desk.set_user("default +warlock|priority");
    assert_eq!(desk.run("WARLOCK PRIORITY 2 1"), OK);
}
