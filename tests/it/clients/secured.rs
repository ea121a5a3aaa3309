//! Real clients over TLS and with a user, against a cluster that requires both.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use warlock_support::needs;
use warlock_tests::{Cluster, Secured, clients_directory, run_ok};

/// A secured cluster with the user that the manual gives an application.
fn secured(role: &str) -> (Secured, u16) {
    let mut cluster = Cluster::builder().set("client.role", &format!("\"{role}\"")).start();
    let follower = cluster.follower();
    let secured = Secured::new(cluster);
    let file = secured.cluster.directory().join("app.credentials");
    secured.done(&["user", "add", "app", "--prefix", "app:", "--out", file.to_str().unwrap()]);
    secured.exec("ACL SETUSER app >secret");
    (secured, follower)
}

/// Runs the libraries side by side in these modes, each first asking `node`.
fn libraries(secured: &Secured, node: u16, modes: &[&str], certificate: &str) {
    let (clients, scripts) = (clients_directory(), PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    let order = [node].into_iter().chain(secured.cluster.others(node));
    let addresses = Vec::from_iter(order.map(|id| secured.cluster.node(id).client.to_string()));
    let programs = [(clients.join("python/bin/python"), "tls.py"), ("node".into(), "tls.js")];
    let children = programs.map(|(interpreter, script)| {
        let mut command = Command::new(interpreter);
        command.arg(scripts.join("clients").join(script));
        command.args([&modes.join(","), &addresses.join(","), &secured.ca, certificate]);
        command.env("NODE_PATH", clients.join("node_modules"));
        std::thread::spawn(move || command.output().expect("run scripts/setup"))
    });
    for output in children.map(|child| child.join().unwrap()) {
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && output.stdout.ends_with(b"ok\n"), "{errors}");
    }
}

fn redis_cli(secured: &Secured, node: u16, words: &str) -> String {
    let address = secured.cluster.node(node).client;
    let (host, port) = (address.ip().to_string(), address.port().to_string());
    let mut arguments = vec!["-h", &host, "-p", &port, "--tls", "--cacert", &secured.ca];
    arguments.extend(words.split(' '));
    run_ok("redis-cli", &arguments).trim_end().to_owned()
}

const LOGIN: &str = "--no-auth-warning --user app --pass secret";

#[test]
fn clients_log_in_over_tls_directly_and_through_sentinels() {
    needs!(
        "node",
        "redis-cli",
        clients_directory().join("python"),
        clients_directory().join("node_modules")
    );
    let (secured, follower) = secured("own");
    let certificate = secured.cluster.directory().join("app.pem").display().to_string();
    fs::write(&certificate, secured.done(&["cert", "issue", "app"])).unwrap();
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    libraries(&secured, follower, &["plain", "certificate", "sentinel", "cluster"], &certificate);
    let cli = |words: &str| redis_cli(&secured, follower, words);
    assert_eq!(cli(&format!("{LOGIN} SET app:cli 1")), "OK");
    assert_eq!(cli(&format!("--cert {certificate} --key {certificate} -3 GET app:cli")), "1");
    assert!(cli(&format!("{LOGIN} GET other")).starts_with("NOPERM"));
    assert!(cli("GET app:cli").starts_with("NOAUTH"));
    let master = cli(&format!("{LOGIN} SENTINEL get-master-addr-by-name mymaster"));
    assert!(secured.cluster.addresses().contains(&master.replace('\n', ":").parse().unwrap()));
}

#[test]
fn cluster_clients_are_redirected_over_tls() {
    needs!(
        "node",
        "redis-cli",
        clients_directory().join("python"),
        clients_directory().join("node_modules")
    );
    let (secured, follower) = secured("cluster");
    libraries(&secured, follower, &["cluster"], "");
    let cli = |words: &str| redis_cli(&secured, follower, &format!("{LOGIN} {words}"));
    assert_eq!(cli("-c SET app:cli 1"), "OK");
    let port = secured.cluster.node(follower).client.port();
    assert!(cli("CLUSTER SHARDS").contains(&format!("tls-port\n{port}")));
}
