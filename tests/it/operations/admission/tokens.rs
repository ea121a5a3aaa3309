//! Join tokens (A11).

use serde_json::Value as Json;
use warlock_tests::{Cluster, done, eventually, operate, refused};

use super::{put, refusal};

const TOKEN_FILE: &str = "--cluster.token_file";

/// Three members after `secure init`, and two nodes that have not started.
fn secured() -> Cluster {
    let cluster = Cluster::builder().nodes(5).founders(3).start();
    assert!(refused(cluster.node(1), &["token", "create"]).contains("secure init"));
    let credentials = cluster.directory().join("credentials").display().to_string();
    done(cluster.node(1), &["secure", "init", "--out", &credentials]);
    cluster
}

fn json(cluster: &Cluster, arguments: &[&str]) -> Json {
    let text = done(cluster.node(1), &[&["--json", "token"], arguments].concat());
    serde_json::from_str(&text).expect("it is JSON")
}

fn members(cluster: &Cluster) -> usize {
    cluster.node(1).membership().unwrap()["members"].as_array().unwrap().len()
}

#[test]
fn missing_revoked_expired_and_foreign_tokens_add_no_member() {
    let mut cluster = secured();
    let home = cluster.directory().to_owned();
    let [expired, revoked] = ["1s", "1h"].map(|ttl| json(&cluster, &["create", "--ttl", ttl]));
    done(cluster.node(2), &["token", "revoke", revoked["id"].as_str().unwrap()]);
    let said = refusal(cluster.node_mut(4), &[]);
    assert!(said.contains("only with a join token: run `warlock-admin token create`"), "{said}");
    eventually("the token has expired", || match json(&cluster, &["list"]) {
        list if list["tokens"][0]["state"] == "expired" => Ok(()),
        list => Err(list.to_string()),
    });
    for (token, why) in [(&revoked, "was revoked"), (&expired, "expired at")] {
        let file = put(&home, "token", &token.to_string());
        let said = refusal(cluster.node_mut(4), &[TOKEN_FILE, &file]);
        assert!(said.contains(why) && said.contains("token create"), "{said}");
    }

    // A node that waits for the operator reads its token when it is told to join.
    let file = put(&home, "token", &revoked.to_string());
    cluster.node_mut(5).start_with(&[TOKEN_FILE, &file, "--cluster.join", ""]);
    cluster.node(5).await_log("belongs to no cluster yet");
    let join = ["join", &cluster.node(2).peer.to_string(), "--timeout", "30s"];
    assert!(refused(cluster.node(5), &join).contains("was revoked"));
    let token = done(cluster.node(3), &["token", "create"]);
    let (secret, pin) = token.split('+').next().unwrap().rsplit_once('.').unwrap();
    let foreign = put(&home, "foreign", &token.replace(pin, &"0".repeat(64)));
    cluster.node_mut(4).start_with(&[TOKEN_FILE, &foreign]);
    cluster.node(4).await_log("does not show a certificate of the CA");
    assert_eq!(members(&cluster), 3);
    put(&home, "token", &token);
    done(cluster.node(5), &join);
    assert_eq!(json(&cluster, &["list"])["tokens"][1]["node"], 5);
    let secret = secret.rsplit('.').next().unwrap();
    assert!(cluster.nodes.iter().all(|node| !node.log_text().contains(secret)));
}

#[test]
fn one_token_admits_one_of_two_nodes_across_a_rotation_and_a_failover() {
    let mut cluster = secured();
    done(cluster.node(1), &["cert", "rotate-ca"]);
    let file = put(cluster.directory(), "token", &done(cluster.node(1), &["token", "create"]));
    done(cluster.node(1), &["cert", "rotate-ca", "--finish"]);
    cluster.node(1).connect().ok(&["SET", "key", "value"]);
    cluster.make_master(2);
    for id in [4, 5] {
        cluster.node_mut(id).start_with(&[TOKEN_FILE, &file]);
    }
    eventually("a node has shown the token", || {
        let mut logs = [4, 5].map(|id| cluster.node(id).log_text()).into_iter();
        logs.find(|log| log.contains("is being recorded")).ok_or_else(String::new)
    });
    cluster.node_mut(2).kill();
    cluster.node_mut(2).start();
    let loser = eventually("one of them is refused", || {
        [4, 5].into_iter().find(|id| !cluster.node_mut(*id).is_live()).ok_or_else(String::new)
    });
    let said = cluster.node_mut(loser).finish().log;
    assert!(said.contains("was used by another data directory"), "{said}");
    let winner = 9 - loser;
    cluster.node(winner).await_log("joined the cluster");
    assert_eq!(members(&cluster), 4);

    // It has the keys, and needs its token no more.
    cluster.node_mut(winner).kill();
    cluster.node_mut(winner).start();
    cluster.await_ready();
    assert_eq!(cluster.node(winner).connect().text(&["GET", "key"]), "value");
    let removed = operate(cluster.node(1), &["remove", &winner.to_string(), "--yes"]);
    let advice = String::from_utf8_lossy(&removed.stderr);
    assert!(advice.contains("secure rotate") && advice.contains("cert rotate-ca"), "{advice}");
}
