//! `warlock-admin` with addresses that mislead, and with backups that go through pipes.

use std::process::Command;

use serde_json::Value as Json;
use warlock_tests::{Cluster, admin, done, operate};

#[test]
fn an_advertised_address_does_not_lead_into_another_cluster_of_the_same_name() {
    let mut cluster = Cluster::builder().nodes(4).founders(3).prepare();
    let stranger = cluster.node(4).client.to_string();
    for id in 1..=3 {
        cluster.node_mut(id).start_with(&["--client.advertise", &stranger]);
    }
    cluster.await_ready();
    let follower = cluster.follower();
    cluster.node_mut(4).start_with(&["--cluster.start", "bootstrap", "--cluster.join", ""]);
    done(cluster.node(4), &["wait-ready"]);
    let (node, file) = (cluster.node(follower), cluster.directory().join("backup"));
    let id = |node| cluster.node(node).membership().unwrap()["cluster_id"].take();
    assert!(id(1).is_string() && id(1) == id(2) && id(1) != id(4));

    node.connect().ok(&["MSET", "a", "1", "b", "2"]);
    let facts = done(node, &["--json", "backup", file.to_str().unwrap()]);
    assert_eq!(serde_json::from_str::<Json>(&facts).unwrap()["keys"], 2);
    let removal = operate(node, &["--timeout", "1s", "remove", "n3", "--dry-run"]);
    assert_eq!(removal.status.code(), Some(4), "{removal:?}");
}

#[test]
fn a_reset_waits_for_its_own_node_although_others_are_listed() {
    let mut cluster = Cluster::start();
    let follower = cluster.follower();
    let listed = [follower].into_iter().chain(cluster.others(follower));
    let listed: Vec<_> = listed.map(|id| cluster.node(id).client.to_string()).collect();
    cluster.node(follower).connect().ok(&["SET", "k", "v"]);
    cluster.await_agreement();
    let node = cluster.node(follower);
    let (applied, _) = node.digest().unwrap();
    let reset = Command::new(admin()).args(["--addr", &listed.join(","), "reset"]).output();
    assert!(reset.as_ref().is_ok_and(|it| it.status.success()), "{reset:?}");
    assert!(node.digest().unwrap().0 >= applied);
    assert_eq!(node.log_text().matches("data=").count(), 2, "it has started twice");
}

#[test]
fn a_backup_goes_through_pipes_devices_and_links() {
    let cluster = Cluster::builder().nodes(1).start();
    let node = cluster.node(1);
    // Several parts, and more than a pipe holds.
    node.connect().ok(&["SET", "k", &"v".repeat(700_000)]);
    let server = admin().with_file_name("warlockd");
    for (script, status) in [
        ("$A backup - | $A verify - && test ! -e ./-", 0),
        ("$A backup /dev/stdout >out && $A verify <(cat out)", 0),
        ("exec 3>three 4<three; $A backup /dev/fd/3 && $A verify - <&4", 0),
        ("mkfifo pipe; $A backup pipe --overwrite & $A verify pipe && wait $! && test -p pipe", 0),
        ("ln -s real link; $A backup link && $A backup link --overwrite && test -L link", 0),
        ("$A verify real && $A backup link", 1),
        ("$A backup - >/dev/full", 1),
        ("$A backup - >&-", 1),
        ("$A backup - 2>&1 | cat", 2),
        ("$A backup - >/dev/null 2>&1", 0),
        ("$A backup - | true", 1),
        ("head -c -1 out | $A verify -", 1),
        ("$A verify /dev/zero", 1),
        ("$A export a.gz && gzip -d a.gz && $A import a --replace", 0),
        ("cat out | $D restore - --data_dir copy --node_id 1 --force", 0),
    ] {
        let mut shell = Command::new("bash");
        shell.args(["-o", "pipefail", "-c", script]).current_dir(cluster.directory());
        shell.env("A", admin()).env("D", &server).env("WARLOCK_ADDR", node.client.to_string());
        let output = shell.output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{script}: {output:?}");
    }
}
