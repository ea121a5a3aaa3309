//! Upgrades a cluster that requires TLS and logins, and whose nodes all hold read leases.

use std::fs;

use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Secured, eventually};

use super::Version::{self, New, Old};
use super::contenders::Contenders;
use super::{NEWEST, OLD, old_cluster};

/// Only the programs of the release take part in this.
fn secured_release() -> Secured {
    let cluster = old_cluster("memory").start();
    let path = |name: &str| cluster.directory().join(name).display().to_string();
    let credentials = path("admin.credentials");
    let ca = path("ca.pem");
    // The releases give a handshake 2 s. On a slow host, the switch to TLS then costs them the
    // master, and they ask for the same command again.
    eventually("the release has secured its cluster", || {
        let output = Old.admin(cluster.node(1), &["secure", "init", "--out", &credentials]);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success() || said.contains("same command again"), "{said}");
        if output.status.success() { Ok(()) } else { Err(said) }
    });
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

/// Runs a command of the administrator, which must succeed.
#[track_caller]
fn administer(secured: &Secured, id: u16, line: &str) -> String {
    let login = ["--credentials", &secured.credentials].into_iter();
    New.done(secured.cluster.node(id), &Vec::from_iter(login.chain(line.split(' '))))
}

#[track_caller]
fn await_leases(secured: &Secured, id: u16, feature_version: u32) {
    let arguments = ["--json", "--credentials", &secured.credentials, "status"];
    eventually("all nodes hold read leases", || {
        let output = New.admin(secured.cluster.node(id), &arguments);
        let status: Json = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let all_hold = (0..3).all(|index| status["nodes"][index]["read_lease"] == true);
        let is_reached = all_hold && status["feature_version"] == feature_version;
        if output.status.success() && is_reached { Ok(()) } else { Err(format!("{output:?}")) }
    });
}

fn restart_as(secured: &mut Secured, contenders: &Contenders, id: u16, version: Version) {
    let finished = secured.cluster.node_mut(id).terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    contenders.await_grants(&secured.cluster.others(id));
    version.install(secured.cluster.node_mut(id));
    secured.cluster.node_mut(id).start();
    administer(secured, id, "wait-ready");
}

#[test]
fn a_secured_cluster_with_read_leases_is_upgraded_with_a_rollback() {
    needs!("redis-cli");
    let mut secured = secured_release();
    let tls = ["--tls", "--cacert", &secured.ca];
    let login = ["--user", "app", "--pass", "password", "--no-auth-warning"];
    let contenders = Contenders::start(&secured.cluster, &[&tls[..], &login].concat());
    await_leases(&secured, 1, OLD);
    contenders.await_grants(&[1, 2, 3]);

    // Each node becomes the master, so each version grants leases to the other.
    for (id, version) in [(1, New), (2, New), (2, Old), (2, New), (3, New)] {
        restart_as(&mut secured, &contenders, id, version);
        let in_force = if id == 3 { NEWEST } else { OLD };
        await_leases(&secured, id, in_force);
        administer(&secured, id, &format!("transfer-master {id}"));
        await_leases(&secured, id, in_force);
        contenders.await_grants(&[1, 2, 3]);
        let refusal = secured.cluster.node(id).ask("DIGEST").expect_err("TLS is required");
        assert!(refusal.contains("DENIED"), "{refusal}");
    }
    contenders.finish();
    eventually("all nodes hold the same data", || {
        let digests = [1, 2, 3].map(|id| administer(&secured, id, "exec WARLOCK DIGEST"));
        if digests.iter().all(|it| *it == digests[0]) { Ok(()) } else { Err(digests.concat()) }
    });
}
