//! Administrative acts: the last administrator (A9), and the audit trail (A16).

use warlock_store::Directive;
use warlock_store::access::{Act, Change, UsersChange};
use warlock_store::limits::{AUDIT_RECORDS, AUDIT_TEXT_LENGTH};

use crate::trio::Trio;

/// Has a client without a login change users, each by a line such as `alice on +get`.
fn set_users(trio: &mut Trio, lines: &[&str]) -> String {
    let change = |line: &&str| {
        let mut words = line.split(' ');
        let name = words.next().unwrap_or_default().to_owned();
        Change::Users(UsersChange::Set { name, rules: words.map(|it| it.into()).collect() })
    };
    let act = Act::of_node(lines.join(", "), lines.iter().map(change).collect());
    let act = Act { command: Some("acl|setuser".to_owned()), ..act };
    trio.direct(11, Directive::Admin(&act.encode()))
}

#[test]
fn an_act_that_leaves_no_administrator_changes_and_records_nothing() {
    let mut trio = Trio::new();
    for lines in [
        &["default off"][..],
        &["default -acl"],
        &["default resetpass"],
        &["root off nopass +@all", "default off"],
        &["root on +@all", "default off"],
        &["root on nopass +@all -acl|setuser", "default off"],
    ] {
        assert_eq!(set_users(&mut trio, lines), "-ERR", "{lines:?}");
    }
    let reader = trio.replicas[0].reader.clone();
    assert_eq!((reader.security().version(), reader.security().audit(0, usize::MAX).len()), (0, 0));
    assert_eq!(set_users(&mut trio, &["default off", "root on nopass +acl|setuser"]), "OK");
    assert_eq!(set_users(&mut trio, &["default on"]), "-NOAUTH");
    assert_eq!(reader.security().audit(0, usize::MAX).len(), 1);
}

#[test]
fn the_trail_keeps_the_newest_records_through_a_restore() {
    let (mut trio, acts) = (Trio::new(), AUDIT_RECORDS + 3);
    let mut record = |text: String| {
        let act = Act::of_node(text, Vec::new()).encode();
        assert_eq!(trio.direct(11, Directive::Admin(&act)), "OK");
    };
    (1..acts).for_each(|number| record(number.to_string()));
    record(format!("x{}", "\u{e9}".repeat(AUDIT_TEXT_LENGTH)));
    let trail = trio.replicas[0].reader.security().audit(0, usize::MAX);
    assert!(trail.iter().map(|it| it.number).eq(4..=acts));
    assert_eq!(trail[0].text, "4");
    assert_eq!(trail[trail.len() - 1].text.len(), AUDIT_TEXT_LENGTH - 1 + "...".len());
    trio.restore();
    for replica in &trio.replicas {
        assert_eq!(replica.reader.security().audit(0, usize::MAX), trail);
        assert_eq!(replica.reader.security().audit(acts - 5, 2), trail[trail.len() - 2..]);
    }
}
