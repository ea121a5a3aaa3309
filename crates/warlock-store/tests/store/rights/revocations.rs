//! The record of revoked certificates (A13), and the rules that preceded it.

use warlock_store::access::{Act, Change, REVOKED, UsersChange};
use warlock_store::limits::{REVOCATIONS_KEPT, USERS_MAX};
use warlock_store::{Directive, FEATURE_VERSION};

use crate::trio::Trio;

fn act(changes: impl IntoIterator<Item = UsersChange>) -> Vec<u8> {
    Act::of_node("", changes.into_iter().map(Change::Users).collect()).encode()
}

fn apply(trio: &mut Trio, change: UsersChange) -> String {
    trio.direct(10, Directive::Admin(&act([change])))
}

fn delete(name: &str) -> UsersChange {
    UsersChange::Delete(vec![name.to_owned()])
}

/// Creates `count` users in one administrative change, and deletes them in the next.
fn come_and_go(trio: &mut Trio, prefix: &str, count: usize) -> String {
    let names = Vec::from_iter((0..count).map(|it| format!("{prefix}{it}")));
    let created = names.iter().map(|it| UsersChange::Set { name: it.clone(), rules: Vec::new() });
    assert_eq!(trio.direct(10, Directive::Admin(&act(created))), "OK");
    apply(trio, UsersChange::Delete(names))
}

fn date_s(trio: &Trio) -> u64 {
    trio.now_us() / 1_000_000
}

fn revoked_before(trio: &Trio, name: &str) -> u64 {
    let times = trio.replicas.each_ref().map(|it| it.reader.access().revoked_before(name));
    assert_eq!(times, [times[0]; 3]);
    times[0]
}

fn names(trio: &Trio) -> Vec<String> {
    trio.replicas[0].reader.access().users.iter().map(|it| it.name().to_owned()).collect()
}

fn run_version(trio: &mut Trio, version: u32) {
    trio.replicas.iter_mut().for_each(|it| it.applier.request_feature_version(version));
    trio.pass(0);
}

/// A cluster at feature version 6 that takes certificates, and has deleted `leaver`.
fn at_version_6() -> Trio {
    let mut trio = Trio::new();
    run_version(&mut trio, 6);
    trio.change(Change::Policy { name: "tls-auth-clients-user".into(), value: "CN".into() });
    trio.set_user("leaver on");
    trio.change(Change::Users(delete("leaver")));
    assert_eq!(names(&trio), ["default", REVOKED]);
    trio
}

#[test]
fn a_cluster_at_the_limit_of_version_6_recovers_and_keeps_its_revocations() {
    let mut trio = at_version_6();
    let deleted = date_s(&trio);
    assert_eq!(come_and_go(&mut trio, "job-", 1023), "1023");
    trio.set_user("next on");
    let refused = act([delete("next")]);
    assert_eq!(trio.direct(10, Directive::Admin(&refused)), "-ERR");
    let refusals = &trio.replicas[0].reader.security().refused_acts;
    assert!(refusals.take(&refused).unwrap().contains("fewer or shorter rules"));
    assert_eq!(refusals.take(&refused), None);

    trio.restore();
    trio.hold_up(5000);
    run_version(&mut trio, FEATURE_VERSION);
    assert_eq!(names(&trio), ["default", "next"]);
    trio.restore();
    assert_eq!(apply(&mut trio, delete("next")), "1");
    trio.restore();
    let times = ["leaver", "job-1022", "next", "default"].map(|it| revoked_before(&trio, it));
    assert_eq!(times, [deleted + 1, deleted + 1, deleted + 6, 0]);
}

#[test]
fn rules_from_version_6_add_revocations_and_remove_none() {
    let mut old = at_version_6();
    let users = old.replicas[0].reader.access().users.clone();
    let saved = UsersChange::of_file(&users.to_file(), &|_| None).unwrap();
    // A node proposes this for `reset-admin`, and the version may rise before it is applied.
    let reset = users.revocation("admin", 7);
    let deleted = date_s(&old);

    let mut new = Trio::new();
    assert_eq!([apply(&mut new, saved.clone()), apply(&mut new, reset.clone())], ["OK", "OK"]);
    assert_eq!(["leaver", "admin"].map(|it| revoked_before(&new, it)), [deleted + 1, 7]);
    assert_eq!(names(&new), ["default"]);

    old.hold_up(5000);
    run_version(&mut old, FEATURE_VERSION);
    old.set_user("leaver on");
    let emptied = UsersChange::Set { name: REVOKED.to_owned(), rules: vec![b"reset".to_vec()] };
    let replies = [saved, reset, emptied, delete(REVOKED)].map(|it| apply(&mut old, it));
    assert_eq!(replies, ["OK", "OK", "-ERR", "0"]);
    assert_eq!(revoked_before(&old, "leaver"), deleted + 6);
}

#[test]
fn any_number_of_users_can_be_deleted_in_bounded_space() {
    let mut trio = Trio::new();
    trio.set_user("stays on");
    assert_eq!(come_and_go(&mut trio, "leaver", 1), "1");
    let (deleted, empty) = (date_s(&trio), trio.replicas[0].reader.used_bytes());
    for round in 0..4 {
        trio.hold_up(1000);
        let count = USERS_MAX - 2;
        assert_eq!(come_and_go(&mut trio, &format!("job-{round}-"), count), count.to_string());
    }
    assert!(trio.replicas[0].reader.used_bytes() - empty < 20 * REVOCATIONS_KEPT as u64);
    trio.restore();
    trio.set_user("leaver0 on");
    assert!((deleted + 1..date_s(&trio)).contains(&revoked_before(&trio, "leaver0")));
    assert_eq!(revoked_before(&trio, "stays"), 0);
}
