//! Edited settings take effect once, and no start is more open than its settings (A17).

use std::fs;
use std::path::Path;

use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Node, eventually};

use super::reply;

const ADMIN: &str = "user admin on >root ~* &* +@all\n";

fn logs_in(node: &Node, login: &str) -> bool {
    reply(&mut node.connect(), &format!("AUTH {login}")) == "OK"
}

fn restart(cluster: &mut Cluster, id: u16, flags: &[&str]) {
    cluster.node_mut(id).terminate();
    cluster.node_mut(id).start_with(flags);
    await_ready(cluster.node(id));
}

pub(super) fn await_ready(node: &Node) {
    eventually("the node is ready", || {
        let page = node.page("/readyz").map_err(|error| error.to_string())?;
        (page.status == 200).then_some(()).ok_or(page.body)
    });
}

fn with_users(file: &Path, lines: &str, nodes: u16) -> Cluster {
    fs::write(file, format!("{ADMIN}{lines}")).unwrap();
    Cluster::builder()
        .nodes(nodes)
        .set("security.users_file", &format!("\"{}\"", file.display()))
        .start()
}

#[test]
fn an_edited_users_file_is_applied_once_and_spares_live_changes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut cluster = with_users(file.path(), "user gone on >a\nuser app on >old", 3);
    cluster.node(1).connect().ok(&["ACL", "SETUSER", "added", "on", ">live"]);
    cluster.node_mut(3).kill();
    fs::write(file.path(), format!("{ADMIN}user app on >new")).unwrap();
    restart(&mut cluster, 1, &[]);
    let logins = ["gone a", "app old", "app new", "added live"];
    assert_eq!(logins.map(|it| logs_in(cluster.node(2), it)), [false, false, true, true]);

    cluster.node(1).connect().ok(&["ACL", "SETUSER", "app", "resetpass", ">live"]);
    cluster.node(1).connect().ok(&["WARLOCK", "SNAPSHOT"]);
    cluster.node_mut(3).start();
    await_ready(cluster.node(3));
    (1..=2).for_each(|id| restart(&mut cluster, id, &[]));
    assert!(cluster.nodes.iter().all(|node| logs_in(node, "app live")));
}

#[test]
fn a_reload_applies_an_edit_and_survives_a_wrong_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut cluster = with_users(file.path(), "user app on >old", 1);
    fs::write(file.path(), format!("{ADMIN}user app on >new")).unwrap();
    cluster.node(1).reload();
    eventually("the new password logs in", || {
        logs_in(cluster.node(1), "app new").then_some(()).ok_or_else(String::new)
    });
    fs::write(file.path(), "user app on +nonsense").unwrap();
    cluster.node(1).reload();
    cluster.node(1).await_log("the settings were not applied");
    assert!(logs_in(cluster.node(1), "admin root"));
    cluster.node_mut(1).terminate();
    let refused = cluster.node_mut(1).start_and_fail();
    assert!(refused.code == Some(2) && refused.log.contains("security.users_file"), "{refused:?}");
}

#[test]
fn an_edit_that_only_the_log_refuses_is_reported() {
    // The hosts of both apps are more than the cluster can keep closed.
    let app = |name: &str| {
        let hosts = String::from_iter((0..520).map(|it| format!(" %R~app-host:{it}.{name}.test")));
        format!("user app:{name}{hosts}\n")
    };
    let (file, apps) = (tempfile::NamedTempFile::new().unwrap(), app("a") + &app("b"));
    let mut cluster = with_users(file.path(), &apps, 1);
    // Until then, a refusal would stop the node.
    eventually("the node has settled", || {
        let applied = fs::read_to_string(cluster.node(1).data.join("applied")).unwrap_or_default();
        applied.contains("app:b").then_some(()).ok_or(applied)
    });
    fs::write(file.path(), format!("{ADMIN}user added on >new")).unwrap();
    cluster.node(1).reload();
    cluster.node(1).await_log("the cluster has refused the edit of user added, user app:a");
    cluster.node_mut(1).terminate();
    let refused = cluster.node_mut(1).start_and_fail();
    assert!(refused.code == Some(2) && refused.log.contains("no room to keep"), "{refused:?}");

    fs::write(file.path(), format!("{ADMIN}{}user added on >new", app("a"))).unwrap();
    cluster.node_mut(1).start();
    await_ready(cluster.node(1));
    assert!(logs_in(cluster.node(1), "added new"));
}

#[test]
fn a_start_does_not_repeat_what_was_saved_or_loaded() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut cluster = with_users(file.path(), "", 1);
    let run = |cluster: &Cluster, lines: &[&str]| {
        let mut client = cluster.node(1).connect();
        client.ok(&["AUTH", "admin", "root"]);
        lines.iter().for_each(|line| _ = client.ok(&Vec::from_iter(line.split(' '))));
    };
    run(&cluster, &["ACL SETUSER a on >a", "ACL SETUSER b on >b", "ACL SAVE", "ACL DELUSER a"]);
    run(&cluster, &["CONFIG SET requirepass live"]);
    restart(&mut cluster, 1, &[]);
    assert!(!logs_in(cluster.node(1), "a a") && !logs_in(cluster.node(1), "default other"));

    fs::write(file.path(), format!("{ADMIN}user c on >c")).unwrap();
    restart(&mut cluster, 1, &[]);
    assert!(!logs_in(cluster.node(1), "b b"), "its saved line is removed");
    fs::write(file.path(), format!("{ADMIN}user d on >d")).unwrap();
    run(&cluster, &["ACL LOAD", "ACL DELUSER d"]);
    restart(&mut cluster, 1, &[]);
    assert!(!logs_in(cluster.node(1), "d d"));
}

#[test]
fn a_password_and_a_policy_follow_their_settings_on_every_backend() {
    needs!("redis-server");
    for backend in ["memory", "ordered", "disk", "redis"] {
        let policy = if backend == "redis" { "noeviction" } else { "allkeys-lru" };
        let mut cluster =
            Cluster::builder().nodes(1).set("backend.kind", &format!("{backend:?}")).start();
        restart(&mut cluster, 1, &["--security.password", "one"]);
        assert!(reply(&mut cluster.node(1).connect(), "GET k").starts_with("-NOAUTH"));
        restart(
            &mut cluster,
            1,
            &[
                "--security.password",
                "two",
                "--cluster.keyspace_events",
                "Ex",
                "--cluster.eviction",
                policy,
            ],
        );
        let mut client = cluster.node(1).connect();
        assert!(!logs_in(cluster.node(1), "one"));
        client.ok(&["AUTH", "two"]);
        assert!(client.text(&["CONFIG", "GET", "notify-keyspace-events"]).contains("xE"));
        assert!(client.text(&["CONFIG", "GET", "maxmemory-policy"]).contains(policy));
        cluster.node_mut(1).terminate();
        let refused = cluster.node_mut(1).start_and_fail();
        assert!(
            refused.code == Some(2) && refused.log.contains("security.password"),
            "{refused:?}"
        );
    }
}

#[test]
fn an_open_cluster_that_nobody_has_chosen_must_choose() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().start();
    // So an earlier release leaves the directory.
    cluster.node_mut(1).terminate();
    fs::remove_file(cluster.node(1).data.join("applied")).unwrap();
    cluster.node_mut(1).start_with(&["--security.protected", "on"]);
    let refused = cluster.node_mut(1).finish();
    assert!(refused.code == Some(2) && refused.log.contains("security.protected"), "{refused:?}");
    cluster.node_mut(1).start();
    await_ready(cluster.node(1));
    cluster.node(1).connect().ok(&["SET", "k", "v"]);

    restart(&mut cluster, 1, &["--security.protected", "on"]);
    assert!(reply(&mut cluster.node(1).connect(), "GET k").starts_with("-DENIED"));
}

#[test]
fn no_cluster_is_founded_beside_the_data_of_redis() {
    let mut cluster = Cluster::builder().nodes(1).prepare();
    fs::create_dir_all(&cluster.node(1).data).unwrap();
    fs::write(cluster.node(1).data.join("dump.rdb"), "REDIS0011").unwrap();
    let refused = cluster.node_mut(1).start_and_fail();
    assert!(refused.code == Some(2) && refused.log.contains("warlock-admin import"), "{refused:?}");
}

#[test]
fn a_founders_file_founds_one_cluster() {
    let (file, mut cluster) =
        (tempfile::NamedTempFile::new().unwrap(), Cluster::builder().prepare());
    let flags =
        ["--cluster.start", "join", "--cluster.founders_file", file.path().to_str().unwrap()];
    let start = |cluster: &mut Cluster| {
        cluster.nodes.iter_mut().for_each(|node| node.start_with(&flags));
        String::from_iter(cluster.nodes.iter().map(|node| {
            eventually("the node waits", || {
                let page = node.page("/founder").map_err(|error| error.to_string())?;
                if page.status == 200 { Ok(page.body) } else { Err(page.body) }
            })
        }))
    };
    let first = start(&mut cluster);
    fs::write(file.path(), &first).unwrap();
    cluster.await_ready();
    assert_eq!(cluster.node(1).page("/founder").unwrap().status, 409);
    for node in &mut cluster.nodes {
        node.kill();
        fs::remove_dir_all(&node.data).unwrap();
    }
    assert!(start(&mut cluster).lines().all(|line| !first.contains(line)));
    assert!(reply(&mut cluster.node(1).connect(), "WARLOCK READY").contains("no cluster"));
}
