use std::fs;
use std::sync::Arc;

use warlock_node::access::openness::{Exposure, Port};
use warlock_settings::Layers;
use warlock_store::access::{Act, Change, UsersChange, UsersDraft};

use super::plan::{Cluster, Plan, closure, plan};
use super::{Declared, Record, protection};

const ADMIN: &str = "user admin on >root ~* &* +@all\n";
const OFF: (&str, &str) = ("security.protected", "off");
const ON: (&str, &str) = ("security.protected", "on");

/// The value of `security.users_file` is its content.
fn declare(given: &[(&str, &str)]) -> Declared {
    let (file, mut layers) = (tempfile::NamedTempFile::new().unwrap(), Layers::default());
    for (key, value) in [("node_id", "1"), ("cluster.start", "bootstrap")].iter().chain(given) {
        let path = key.ends_with("_file").then(|| file.path().display().to_string());
        path.iter().for_each(|path| fs::write(path, value).unwrap());
        layers.flags.push(((*key).to_owned(), path.unwrap_or_else(|| (*value).to_owned())));
    }
    Declared::read(&layers.settings().unwrap(), None).unwrap()
}

fn users(lines: &str) -> Declared {
    declare(&[OFF, ("security.users_file", &format!("{ADMIN}{lines}"))])
}

fn password(it: &str) -> Declared {
    declare(&[OFF, ("security.password", it)])
}

/// An open cluster that other machines reach.
fn cluster() -> Cluster {
    let exposure = Exposure { remote: vec![Port::Clients], ..Exposure::default() };
    Cluster { exposure, ..Cluster::default() }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no other change is planned")]
fn apply(cluster: &mut Cluster, change: Change) {
    let access = Arc::make_mut(&mut cluster.access);
    match change {
        Change::Users(change) => drop(access.users.apply(change).unwrap()),
        Change::Policy { name, value } => access.policy.set(&name, value.as_bytes()).unwrap(),
        Change::Settings(it) => {
            cluster.settings = cluster.settings.clone().changed(&it, |_| true).unwrap();
        }
        Change::Edited(edit) => {
            assert!(Arc::make_mut(&mut cluster.declarations).add(edit));
        }
        other => panic!("{other:?}"),
    }
}

fn live(cluster: &mut Cluster, name: &str, rules: &str) {
    let rules = rules.split(' ').map(Vec::from).collect();
    apply(cluster, Change::Users(UsersChange::Set { name: name.to_owned(), rules }));
}

/// Starts a node that has `founded` the cluster with these values.
fn start_founder(
    declared: &Declared,
    record: &mut Record,
    founded: &Declared,
    cluster: &mut Cluster,
) -> Result<(), String> {
    for _ in 0..2 {
        match plan(declared, record, founded, cluster) {
            Plan::Propose(_, changes) => changes.into_iter().for_each(|it| apply(cluster, it)),
            Plan::Settled(next, _) => {
                *record = next;
                return Ok(());
            }
            Plan::Refuse(next, why) => {
                *record = next.unwrap_or(record.clone());
                return Err(why);
            }
        }
    }
    panic!("one act does not settle the node");
}

fn start(declared: &Declared, record: &mut Record, cluster: &mut Cluster) -> Result<(), String> {
    start_founder(declared, record, &Declared::default(), cluster)
}

/// A cluster that has these values, and the record of its nodes.
fn settled(declared: &Declared) -> (Cluster, Record) {
    let (mut cluster, mut record) = (cluster(), Record::of(&declare(&[OFF]), 0));
    start(declared, &mut record, &mut cluster).unwrap();
    (cluster, record)
}

fn accepts(cluster: &Cluster, name: &str, password: &str) -> bool {
    let account = cluster.access.users.named(name.as_bytes());
    account.is_some_and(|it| it.is_enabled() && it.accepts(password.as_bytes()))
}

#[test]
fn only_the_edited_lines_of_a_users_file_are_applied() {
    let (mut cluster, mut record) = settled(&users("user a on >a\nuser b on >b\nuser c on >c"));
    live(&mut cluster, "added", "on >live");
    live(&mut cluster, "c", "resetpass >live");
    start(&users("user b on >new\nuser c on >c\nuser d on >d"), &mut record, &mut cluster).unwrap();
    let logins =
        [("a", "a"), ("b", "b"), ("b", "new"), ("c", "live"), ("d", "d"), ("added", "live")];
    let verdicts = logins.map(|(name, password)| accepts(&cluster, name, password));
    assert_eq!(verdicts, [false, false, true, true, true, true]);
    start(&declare(&[OFF]), &mut record, &mut cluster).unwrap();
    assert!(accepts(&cluster, "d", "d"), "without a file, nobody is removed from it");
}

#[test]
fn a_full_users_file_can_be_replaced_by_another() {
    let file =
        |prefix| users(&String::from_iter((0..9900).map(|it| format!("user {prefix}{it}\n"))));
    let (mut cluster, mut record) = (cluster(), Record::of(&declare(&[OFF]), 0));
    for (declared, expected_acts) in [(file("old"), 1), (file("new"), 2)] {
        let mut acts = 0;
        while let Plan::Propose(_, changes) =
            plan(&declared, &record, &Declared::default(), &cluster)
        {
            let act = Act::decode(&Act::of_node("", changes).encode()).unwrap();
            let mut draft = UsersDraft::of(&cluster.access.users);
            for change in act.changes {
                if let Change::Users(change) = change {
                    assert_eq!(acts, 0, "the users change in one step");
                    draft.apply(change).unwrap();
                } else {
                    apply(&mut cluster, change);
                }
            }
            Arc::make_mut(&mut cluster.access).users = draft.finish();
            acts += 1;
        }
        assert_eq!(acts, expected_acts);
        record = Record::of(&declared, 9901);
    }
    let users = &cluster.access.users;
    assert!(users.named(b"new9899").is_some() && users.iter().count() == 9902);
}

#[test]
fn a_later_node_with_the_same_edit_undoes_no_live_change() {
    let (mut cluster, record) = settled(&password("old"));
    start(&password("new"), &mut record.clone(), &mut cluster).unwrap();
    assert!(accepts(&cluster, "default", "new") && !accepts(&cluster, "default", "old"));
    live(&mut cluster, "default", "resetpass >live");
    for declared in [password("old"), password("new")] {
        start(&declared, &mut record.clone(), &mut cluster).unwrap();
        assert!(accepts(&cluster, "default", "live"));
    }
}

#[test]
fn edits_of_several_settings_are_applied_and_taken_back() {
    let (mut cluster, mut record) = settled(&password("old"));
    let new = declare(&[ON, ("security.password", "new"), ("cluster.eviction", "allkeys-lru")]);
    start(&new, &mut record, &mut cluster).unwrap();
    assert!(accepts(&cluster, "default", "new") && cluster.access.policy.is_protected);
    assert_eq!(cluster.settings.get("maxmemory-policy"), "allkeys-lru");
    start(&password("new"), &mut record, &mut cluster).unwrap();
    assert_eq!(cluster.settings.get("maxmemory-policy"), "noeviction");
}

#[test]
fn an_edit_that_would_open_or_lock_the_cluster_by_mistake_is_refused() {
    let (mut cluster, mut record) = settled(&password("old"));
    assert!(
        start(&declare(&[OFF]), &mut record, &mut cluster).unwrap_err().contains("requirepass")
    );
    live(&mut cluster, "default", "nopass");
    start(&declare(&[OFF]), &mut record, &mut cluster).unwrap();
    let nobody = declare(&[OFF, ("security.users_file", "user default off")]);
    assert!(start(&nobody, &mut record, &mut cluster).unwrap_err().contains("administrator"));
}

#[test]
fn an_open_cluster_without_a_record_must_choose() {
    for (choice, is_protected) in [(ON, true), (OFF, false)] {
        let (mut cluster, mut record) = (cluster(), Record::Unknown);
        assert!(start(&declare(&[ON]), &mut record, &mut cluster).is_err());
        for _ in 0..2 {
            let why = start(&declare(&[]), &mut record, &mut cluster).unwrap_err();
            assert!(why.contains("security.protected"), "{why}");
        }
        start(&declare(&[choice]), &mut record, &mut cluster).unwrap();
        assert_eq!(cluster.access.policy.is_protected, is_protected);
    }
}

#[test]
fn a_cluster_stays_open_if_that_was_chosen_or_while_nobody_reaches_it() {
    let (default, founded) = (declare(&[]), Declared::of_founding(&[protection(true)]));
    start_founder(&default, &mut Record::Unknown, &founded, &mut cluster()).unwrap();
    start(&default, &mut Record::New, &mut Cluster { was_opened: true, ..cluster() }).unwrap();
    let (mut record, mut local) =
        (Record::Unknown, Cluster { exposure: Exposure::default(), ..cluster() });
    assert_eq!(closure(&default, &record, &local.exposure), None);
    start(&default, &mut record, &mut local).unwrap();
    assert!(!local.access.policy.is_protected);
    assert_eq!(closure(&default, &record, &cluster().exposure), Some(false));
    assert!(start(&default, &mut record, &mut cluster()).is_err());
    let open = declare(&[("security.protected", "off")]);
    assert_eq!(closure(&open, &Record::New, &cluster().exposure), None);
}

#[test]
fn without_a_record_nothing_is_opened_and_stricter_settings_are_refused() {
    let founded = users("user a on >a");
    let (mut cluster, _) = settled(&founded);
    apply(&mut cluster, protection(true));
    live(&mut cluster, "a", "resetpass >live");
    let mut first = |declared: &Declared, mut record| {
        start_founder(declared, &mut record, &founded, &mut cluster)
    };
    first(&users("user a on >a\nuser b on >b"), Record::Unknown).unwrap();
    for lines in ["", "user a on >other"] {
        assert!(first(&users(lines), Record::Unknown).unwrap_err().contains("user a"));
        first(&users(lines), Record::New).unwrap();
    }
    assert!(first(&users("user default off"), Record::New).is_err());
    first(&password("first"), Record::Unknown).unwrap();
    assert!(first(&password("second"), Record::Unknown).unwrap_err().contains("security.password"));
    first(&password("second"), Record::New).unwrap();
    assert!(accepts(&cluster, "default", "first") && accepts(&cluster, "a", "live"));
    assert!(cluster.access.policy.is_protected && !accepts(&cluster, "b", "b"));
}

#[test]
fn a_returning_node_repeats_no_edit_that_was_taken_back() {
    let (mut cluster, mut first) = settled(&declare(&[ON]));
    let mut absent = first.clone();
    for choice in [OFF, ON] {
        start(&declare(&[choice]), &mut first, &mut cluster).unwrap();
    }
    start(&declare(&[OFF]), &mut absent, &mut cluster).unwrap();
    assert!(cluster.access.policy.is_protected);
    start(&declare(&[OFF]), &mut first, &mut cluster).unwrap();
    assert!(!cluster.access.policy.is_protected);
}

#[test]
fn writing_the_default_is_an_edit() {
    let (mut cluster, mut record) = settled(&declare(&[]));
    apply(&mut cluster, protection(false));
    for (given, is_protected) in [(&[][..], false), (&[ON], true)] {
        start(&declare(given), &mut record, &mut cluster).unwrap();
        assert_eq!(cluster.access.policy.is_protected, is_protected);
    }
}

#[test]
fn a_record_is_read_back_and_has_no_password() {
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(Record::load(directory.path()), Record::New);
    fs::write(directory.path().join(warlock_wal::MEMBERSHIP_FILE), "").unwrap();
    assert_eq!(Record::load(directory.path()), Record::Unknown);
    for record in [Record::New, Record::of(&users("user a on >horse-battery"), 7)] {
        record.store(directory.path()).unwrap();
        assert_eq!(Record::load(directory.path()), record);
        assert!(!format!("{record:?}").contains("horse"));
    }
}
