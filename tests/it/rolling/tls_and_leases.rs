//! Upgrades a cluster that requires TLS and logins, and whose nodes all hold read leases.

use std::fs;

use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Secured, eventually};

use super::Version::{self, New, Old};
use super::contenders::Contenders;
use super::{NEWEST, old_cluster, old_feature_version};

/// Only the programs of the release take part in this.
fn secured_release() -> Secured {
    let cluster = old_cluster("memory").start();
    let path = |name: &str| cluster.directory().join(name).display().to_string();
    let credentials = path("admin.credentials");
    let ca = path("ca.pem");
    Old.done(cluster.node(1), &["secure", "init", "--out", &credentials]);
    let run = |line: &str| {
        let login = ["--credentials", &credentials].into_iter();
        Old.done(cluster.node(1), &Vec::from_iter(login.chain(line.split(' '))))
    };
    fs::write(&ca, run("cert ca")).expect("a file can be written");
    run("exec ACL SETUSER app on >password ~* +@all -@admin");
    run("secure enforce --force");
    for id in 1..=3 {
        run(&format!("local-reads add n{id}"));
    }
    Secured { cluster, credentials, ca }
}

/// Repeats a command of the administrator until it succeeds and its JSON satisfies `is_wanted`.
#[track_caller]
fn await_admin(secured: &Secured, id: u16, line: &str, is_wanted: impl Fn(&Json) -> bool) {
    let login = ["--json", "--credentials", &secured.credentials].into_iter();
    let arguments = Vec::from_iter(login.chain(line.split(' ')));
    eventually(line, || {
        let output = New.admin(secured.cluster.node(id), &arguments);
        let printed = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let is_done = output.status.success() && is_wanted(&printed);
        if is_done { Ok(()) } else { Err(format!("{output:?}")) }
    });
}

#[track_caller]
fn await_leases(secured: &Secured, id: u16, feature_version: u32) {
    await_admin(secured, id, "status", |status| {
        let all_hold = (0..3).all(|index| status["nodes"][index]["read_lease"] == true);
        all_hold && status["feature_version"] == feature_version
    });
}

fn restart_as(secured: &mut Secured, contenders: &Contenders, id: u16, version: Version) {
    let finished = secured.cluster.node_mut(id).terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    contenders.await_grants(&secured.cluster.others(id));
    version.install(secured.cluster.node_mut(id));
    secured.cluster.node_mut(id).start();
    await_admin(secured, id, "wait-ready", |_| true);
}

#[test]
fn a_secured_cluster_with_read_leases_is_upgraded_with_a_rollback() {
    needs!("redis-cli");
    let mut secured = secured_release();
    let tls = ["--tls", "--cacert", &secured.ca];
    let login = ["--user", "app", "--pass", "password", "--no-auth-warning"];
    let contenders = Contenders::start(&secured.cluster, &[&tls[..], &login].concat());
    await_leases(&secured, 1, old_feature_version());
    contenders.await_grants(&[1, 2, 3]);

    // Each node becomes the master, so each version grants leases to the other.
    for (id, version) in [(1, New), (2, New), (2, Old), (2, New), (3, New)] {
        restart_as(&mut secured, &contenders, id, version);
        await_admin(&secured, id, &format!("transfer-master {id}"), |_| true);
        await_leases(&secured, id, if id == 3 { NEWEST } else { old_feature_version() });
        contenders.await_grants(&[1, 2, 3]);
        let refusal = secured.cluster.node(id).ask("DIGEST").expect_err("TLS is required");
        assert!(refusal.contains("DENIED"), "{refusal}");
    }
    contenders.finish();
    eventually("all nodes hold the same data", || {
        let arguments = ["--credentials", &secured.credentials, "exec", "WARLOCK", "DIGEST"];
        let digests = [1, 2, 3].map(|id| New.done(secured.cluster.node(id), &arguments));
        if digests.iter().all(|it| *it == digests[0]) { Ok(()) } else { Err(digests.concat()) }
    });
}
