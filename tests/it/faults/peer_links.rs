//! Encrypted peer links, and the replacement of the cluster's secret (A11).

use std::fs;
use std::time::Duration;

use serde_json::Value as Json;
use warlock_support::relay::Relay;
use warlock_tests::{Cluster, Node, Traffic, done, eventually};

fn has_seen(cluster: &Cluster, wanted: &[u8]) -> bool {
    cluster.relays().iter().any(|relay| relay.has_seen(wanted))
}

fn security(node: &Node) -> Result<Json, String> {
    let mut client = node.try_connect().map_err(|error| error.to_string())?;
    let reply = client.fate(&["WARLOCK", "SECURE", "STATUS"]).done()?;
    serde_json::from_str(&warlock_tests::text(&reply)).map_err(|error| error.to_string())
}

fn secure(node: &Node, words: &[&str]) {
    let command = [&["WARLOCK", "SECURE"], words].concat();
    eventually("the command is taken", || node.connect().fate(&command).done());
}

/// Waits until these nodes use the secret with this `number`, counted since their logs began.
fn await_secret(cluster: &Cluster, nodes: &[u16], number: usize) {
    for node in nodes.iter().map(|id| cluster.node(*id)) {
        eventually("the secret is replaced", || {
            match node.log_text().matches("the cluster's secret is replaced").count() {
                count if count == number => Ok(()),
                count => Err(format!("{count} times on n{}", node.id)),
            }
        });
    }
}

fn init(cluster: &Cluster) {
    secure(cluster.node(2), &["INIT", &"5".repeat(64)]);
    await_secret(cluster, &[1, 2, 3], 1);
}

/// The only secret in a keyring with one authority and nothing pending.
fn secret_of(node: &Node) -> Vec<u8> {
    let file = fs::read(node.data.join("keyring")).unwrap();
    assert_eq!(file[105], 1, "see docs/internals/format-identity.md");
    file[106..138].to_vec()
}

#[test]
fn links_are_encrypted_and_rekeyed_unnoticed_and_a_relay_then_sees_no_data() {
    let builder = Cluster::builder().set("consensus.lease_ms", "2000");
    let mut cluster = builder.with_delay(Duration::ZERO).prepare();
    cluster.relays().iter().for_each(Relay::record);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.await_ready();
    cluster.await_company();
    let master = cluster.master();
    cluster.node(1).connect().ok(&["SET", "key", "written in the clear"]);
    assert!(has_seen(&cluster, b"written in the clear"));
    let breaks = |node: &Node| node.log_text().matches("connection to the peer ended").count();
    let state =
        |node: &Node| (breaks(node), node.metric("warlock_elections_total").unwrap().to_bits());
    let before: Vec<_> = cluster.nodes.iter().map(state).collect();

    let traffic = Traffic::start(3, &cluster.addresses());
    traffic.await_acknowledged(50);
    init(&cluster);
    let first = secret_of(cluster.node(1));
    traffic.await_acknowledged(50);
    secure(cluster.node(3), &["ROTATE"]);
    await_secret(&cluster, &[1, 2, 3], 2);
    traffic.await_acknowledged(200);
    let ledger = traffic.stop();
    ledger.expect_all_acknowledged();
    ledger.check(&mut cluster.clients());
    assert_eq!(cluster.nodes.iter().map(state).collect::<Vec<_>>(), before);

    for node in &cluster.nodes {
        let status = security(node).unwrap();
        assert_eq!(status["plain_peers"], Json::Array(Vec::new()));
        node.await_log(status["authority"].as_str().unwrap());
        node.connect().ok(&["SET", "key", "written within TLS"]);
        let log = node.log_text();
        assert!(!log.contains("`keyring`") && !log.contains("docs.rs"), "{log}");
    }
    cluster.await_agreement();
    let second = secret_of(cluster.node(1));
    assert!(first != second && second == secret_of(cluster.node(3)));
    for hidden in [&b"written within TLS"[..], b"PRIVATE KEY", &first, &second] {
        assert!(!has_seen(&cluster, hidden), "{}", hidden.escape_ascii());
    }

    // The watcher has no TLS, and was started under the first secret.
    cluster.node(1).connect().ok(&["CONFIG", "SET", "tls-peers", "required"]);
    cluster.await_agreement();
    cluster.node_mut(master).kill();
    eventually("a peer hears of the death", || {
        let mut logs = cluster.nodes.iter().map(Node::log_text);
        logs.any(|it| it.contains("the master's process has ended"))
            .then_some(())
            .ok_or_else(String::new)
    });
}

#[test]
fn nodes_that_crash_at_any_step_of_a_rotation_come_back_and_the_old_secret_does_not() {
    let mut cluster = Cluster::start();
    init(&cluster);
    let keyring = |cluster: &Cluster, id| cluster.node(id).data.join("keyring");
    let old = fs::read(keyring(&cluster, 3)).unwrap();
    let traffic = Traffic::start(3, &cluster.addresses());
    // The third misses the announcement, and the second the activation.
    cluster.node_mut(3).kill();
    secure(cluster.node(2), &["ROTATE"]);
    eventually("two hold the secret", || match security(cluster.node(1))? {
        status if status["waiting_for"] == Json::from([3]) => Ok(()),
        status => Err(status.to_string()),
    });
    cluster.node_mut(2).kill();
    cluster.node_mut(1).kill();
    [1, 3].into_iter().for_each(|id| cluster.node_mut(id).start());
    await_secret(&cluster, &[1, 3], 2);
    traffic.await_acknowledged(20);
    cluster.node_mut(2).start();
    await_secret(&cluster, &[2], 2);

    // All replay a log that names two retired secrets, and one has only a retired one.
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::write(keyring(&cluster, 3), &old).unwrap();
    cluster.nodes.iter_mut().for_each(Node::start);
    traffic.await_acknowledged(20);
    eventually("the status names the reason", || {
        let third = cluster.node(1).status()?["nodes"][2].to_string();
        if third.contains("secret was replaced") { Ok(()) } else { Err(third) }
    });
    cluster.node(3).await_log("copy that file from the data directory of another member");
    cluster.node_mut(3).kill();
    assert_ne!(secret_of(cluster.node(3)), secret_of(cluster.node(1)));
    fs::copy(keyring(&cluster, 1), keyring(&cluster, 3)).unwrap();
    cluster.node_mut(3).start();
    cluster.await_ready();
    cluster.await_company();
    let reset = cluster.follower();
    assert_eq!(done(cluster.node(reset), &["reset"]), format!("n{reset} has its data again\n"));
    let ledger = traffic.stop();
    cluster.await_agreement();
    ledger.check(&mut cluster.clients());
    await_secret(&cluster, &[1, 2, 3], 2);
}

#[test]
fn a_removed_master_ends_although_the_secret_is_replaced_and_a_lone_member_replaces_lost_keys() {
    let mut cluster = Cluster::start();
    init(&cluster);
    done(cluster.node(1), &["transfer-master", "n3"]);
    done(cluster.node(1), &["remove", "n3"]);
    secure(cluster.node(1), &["ROTATE"]);
    await_secret(&cluster, &[1, 2], 2);
    cluster.node(3).await_log("was removed from the cluster and is exiting");
    cluster.node_mut(3).kill();
    let again = cluster.node(3).run_another(&[]);
    assert!(again.code == Some(3) && !again.log.contains("`keyring`"), "{}", again.log);

    done(cluster.node(1), &["remove", "n2"]);
    let authority = |node: &Node| security(node).map(|status| status["authority"].clone());
    let old = authority(cluster.node(1)).unwrap();
    cluster.node_mut(1).kill();
    fs::remove_file(cluster.node(1).data.join("keyring")).unwrap();
    cluster.node_mut(1).start();
    cluster.node(1).await_log("has lost the cluster's keys, and makes new ones");
    eventually("there is a new authority", || match authority(cluster.node(1))? {
        new if new.is_string() && new != old => Ok(()),
        same => Err(same.to_string()),
    });
    done(cluster.node(1), &["cert", "issue", "admin"]);
}

#[test]
fn a_secured_cluster_is_ended_by_a_recovered_member_and_not_by_a_backup() {
    const ENDED: &str = "the cluster of this data directory has ended";
    let mut cluster = Cluster::start();
    init(&cluster);
    let path = cluster.directory().join("backup");
    let file = path.to_str().unwrap();
    done(cluster.node(1), &["backup", file]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(&cluster.node(1).data).unwrap();
    let restored = cluster.node(1).run_another(&["restore", file, "--force"]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    cluster.node_mut(1).start();
    cluster.await_ready();
    cluster.node_mut(2).start();
    // It hears the claim as a listener, and as a dialer.
    cluster.node(2).await_log("is not believed: it was restored from a backup");
    cluster.node(2).await_log("wrong cluster: it was restored from a backup");
    assert!(!cluster.node(2).log_text().contains(ENDED));

    cluster.node_mut(1).kill();
    let needless = cluster.node(3).run_another(&["recover", "--yes"]);
    assert!(needless.log.contains("with n2 there is a majority"), "{}", needless.log);
    cluster.node_mut(2).kill();
    let recovered = cluster.node(3).run_another(&["recover", "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    cluster.node_mut(3).start();
    cluster.await_ready();
    cluster.node_mut(2).start();
    cluster.node(2).await_log(ENDED);
}
