//! Clusters that are closed from their first reply (A15), also after a restore or a recovery (A7).

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

use warlock_support::{Root, needs};
use warlock_tests::releases::{Release, data};
use warlock_tests::{Client, Cluster, Node, admin, eventually, text};

use super::{first_answer, holds, put, refusal};

const PASSWORD: &str = "correct-horse-battery";

/// Runs `warlock-admin` as the administrator, with the node's `ca.pem`, once the node serves.
#[track_caller]
fn as_admin(node: &Node, arguments: &[&str]) -> String {
    let run = |arguments: &[&str]| {
        let mut command = Command::new(admin());
        command.env("WARLOCK_PASSWORD", PASSWORD).arg("--tls-ca").arg(node.data.join("ca.pem"));
        command.arg("--addr").arg(format!("rediss://admin@{}", node.client));
        let output = command.args(arguments).output().expect("warlock-admin can be started");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    };
    eventually("the node serves", || run(&["wait-ready", "--timeout", "1s"]));
    run(arguments).unwrap_or_else(|error| panic!("{arguments:?}: {error}"))
}

/// Three nodes that have not started, and the flags with which they begin enforced.
fn founders() -> (Cluster, [String; 4]) {
    let cluster = Cluster::builder().prepare();
    let token = put(cluster.directory(), "token", "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=\n");
    let users = format!("user admin on >{PASSWORD} ~* &* +@all\n");
    let users = put(cluster.directory(), "users", &users);
    (cluster, ["--cluster.token_file".into(), token, "--security.users_file".into(), users])
}

#[test]
fn founders_agree_on_their_files_and_begin_enforced() {
    let (mut cluster, flags) = founders();
    let flags = flags.each_ref().map(String::as_str);
    for id in [1, 2] {
        cluster.node_mut(id).start_with(&flags);
    }
    let other = put(cluster.directory(), "other", &"x".repeat(32));
    for (own, complaint) in [
        (&[][..], "cluster.token_file differs: it is set on n1"),
        (&[flags[0], &other], "cluster.token_file differs: the node there has another"),
        (&flags[..2], "security.users_file differs"),
    ] {
        cluster.node_mut(3).start_with(own);
        cluster.node(3).await_log(complaint);
        cluster.node_mut(3).kill();
    }
    let early = text(&cluster.node(1).connect().call(&["SUBSCRIBE", "news"]).unwrap());
    assert!(early.contains("LOADING this node is closed"), "{early}");

    cluster.node_mut(3).start_with(&flags);
    // What a founder has recorded counts, whatever its settings say afterwards.
    cluster.node(1).await_log("the cluster is bootstrapped");
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start_with(&flags[..2]);
    for node in &cluster.nodes {
        assert!(first_answer(node).contains("DENIED"));
        assert_eq!(as_admin(node, &["exec", "EXISTS", "stranger"]), "0\n");
    }
    let settings = as_admin(cluster.node(1), &["exec", "CONFIG", "GET", "tls-*", "join-token"]);
    assert_eq!(settings.matches("required").count(), 4, "{settings}");

    cluster.node_mut(3).kill();
    fs::remove_dir_all(&cluster.node(3).data).unwrap();
    assert!(refusal(cluster.node_mut(3), &flags).contains("belongs to a cluster already"));
}

#[test]
fn a_recovered_cluster_keeps_its_authority_and_a_restored_one_makes_another() {
    let (mut cluster, flags) = founders();
    let flags = flags.each_ref().map(String::as_str);
    cluster.nodes.iter_mut().for_each(|node| node.start_with(&flags));
    let backup = cluster.directory().join("backup").display().to_string();
    as_admin(cluster.node(1), &["exec", "SET", "day", "monday"]);
    as_admin(cluster.node(1), &["token", "create"]);
    as_admin(cluster.node(1), &["backup", &backup]);
    let first = as_admin(cluster.node(1), &["cert", "ca"]);
    for secret in ["PRIVATE KEY", PASSWORD] {
        assert!(!holds(Path::new(&backup), secret.as_bytes()), "{secret}");
    }
    as_admin(cluster.node(2), &["exec", "GET", "day"]);
    cluster.nodes.iter_mut().for_each(Node::kill);

    let recovered = cluster.node(2).run_another(&["recover", "--yes"]);
    assert!(recovered.log.contains("token create"), "{}", recovered.log);
    fs::remove_dir_all(&cluster.node(1).data).unwrap();
    let restored = cluster.node(1).run_another(&["restore", &backup, "--force"]);
    assert!(restored.log.contains("ca.pem"), "{}", restored.log);
    for (id, keeps_authority) in [(2, true), (1, false)] {
        if cluster.node_mut(2).is_live() {
            cluster.node_mut(2).kill();
        }
        cluster.node_mut(id).start();
        let node = cluster.node(id);
        assert!(first_answer(node).contains("DENIED"));
        assert_eq!(as_admin(node, &["exec", "GET", "day"]), "monday\n");
        assert_eq!(as_admin(node, &["token", "list"]), "no tokens\n");
        assert_eq!(as_admin(node, &["cert", "ca"]) == first, keeps_authority);
    }

    let token = as_admin(cluster.node(1), &["token", "create"]);
    let token = put(cluster.directory(), "token", &token);
    let member = cluster.node(1).peer.to_string();
    cluster.node(3).become_newcomer(3, &member);
    cluster.node_mut(3).start_with(&["--cluster.token_file", &token]);
    assert_eq!(as_admin(cluster.node(3), &["exec", "GET", "day"]), "monday\n");
}

#[test]
fn no_new_upgraded_or_restored_cluster_serves_another_machine_unasked() {
    needs!(Root, "ip");
    let (founded, joiner, old_settings, old_directory, old_backup) = (1, 2, 3, 4, 5);
    let mut cluster = Cluster::builder().nodes(5).with_network().prepare();
    let release = Release::at("beb6d3f");
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/warlock.toml");
    let flags = |node: &Node| {
        let everywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, node.client.port()));
        vec![
            format!("--data_dir={}", node.data.display()),
            format!("--client.listen={everywhere}"),
            format!("--peer.listen={}", node.peer),
            format!("--cluster.initial_members=1={}", node.peer),
            "--cluster.name=released".to_owned(),
        ]
    };
    let start = |node: &mut Node, more: &[&str]| {
        let flags = flags(node);
        node.start_with(&[&Vec::from_iter(flags.iter().map(String::as_str)), more].concat());
    };
    for node in &cluster.nodes {
        let file = if node.id == old_settings { &release.path("warlock.toml") } else { &shipped };
        fs::copy(file, &node.settings).unwrap();
    }
    let backup = data::unpack(&release, "memory", data::home(cluster.node(old_directory)));
    let restore = ["restore", backup.to_str().unwrap(), "--force"];
    start(cluster.node_mut(old_backup), &restore);
    assert_eq!(cluster.node_mut(old_backup).finish().code, Some(0));
    for id in [founded, old_settings, old_directory, old_backup] {
        start(cluster.node_mut(id), &[]);
    }

    for id in [founded, old_settings, old_backup] {
        assert!(first_answer(cluster.node(id)).contains("DENIED"), "n{id}");
    }
    let refused = cluster.node_mut(old_directory).finish();
    assert!(refused.code == Some(2) && refused.log.contains("security.protected"), "{refused:?}");
    start(cluster.node_mut(old_directory), &["--security.protected", "off"]);
    assert_eq!(first_answer(cluster.node(old_directory)), "OK");
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, cluster.node(founded).client.port()));
    let mut local = Client::new(cluster.node(founded).try_stream(loopback).unwrap()).unwrap();
    assert_eq!(local.text(&["EXISTS", "stranger"]), "0");

    let member = cluster.node(founded).peer.to_string();
    start(cluster.node_mut(joiner), &["--join", &member]);
    let said = cluster.node_mut(joiner).finish().log;
    assert!(said.contains("only with a join token: run `warlock-admin secure init`"), "{said}");
    local.ok(&["CONFIG", "SET", "protected-mode", "no"]);
    assert_eq!(first_answer(cluster.node(founded)), "OK");
}
