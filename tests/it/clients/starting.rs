//! Clients of a node that starts. Its peers hang meanwhile, so the node cannot have heard of them.

use std::process::Command;

use warlock_support::needs;
use warlock_tests::{Client, Cluster, Node, Process, clients_directory, eventually, text};

use super::conversations::await_parked;

/// Starts n3 with these flags while the others hang, and waits until it has replayed its log.
fn start_alone(cluster: &mut Cluster, flags: &[&str]) {
    let starts = |node: &Node| node.log_text().matches("recovered from disk").count();
    let before = starts(cluster.node(3));
    (1..=2).for_each(|id| cluster.node_mut(id).pause());
    cluster.node_mut(3).start_with(flags);
    eventually("the node has replayed its log", || {
        (starts(cluster.node(3)) > before).then_some(()).ok_or_else(|| cluster.node(3).log_text())
    });
}

/// Waits until n3 has read what was sent to it, and lets the others continue.
fn resume_others(cluster: &mut Cluster) {
    cluster.node(3).connect().call(&["PING"]).expect("the node answers");
    (1..=2).for_each(|id| cluster.node_mut(id).resume());
}

/// A cluster whose n3 has been stopped after a write, and a client of its master.
fn without_n3(first_write: &[&str]) -> (Cluster, Client) {
    let mut cluster = Cluster::builder().patient().set("client.workers", "1").start();
    cluster.make_master(1);
    let mut admin = cluster.node(1).connect();
    admin.ok(first_write);
    cluster.node(3).connect().call(&["GET", "k"]).expect("the node answers");
    cluster.node_mut(3).terminate();
    (cluster, admin)
}

#[test]
fn a_node_that_starts_during_a_pause_takes_no_write_until_the_pause_ends() {
    let (mut cluster, mut admin) = without_n3(&["SET", "n", "0"]);
    admin.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    start_alone(&mut cluster, &[]);
    let mut writer = cluster.node(3).connect();
    let id = writer.text(&["CLIENT", "ID"]);
    writer.send(&["INCR", "n"]).unwrap();
    resume_others(&mut cluster);
    await_parked(cluster.node(3).client, &id);
    assert_eq!(cluster.node(3).connect().text(&["GET", "n"]), "0");
    eventually("the pause ends", || admin.fate(&["CLIENT", "UNPAUSE"]).done());
    assert_eq!(text(&writer.receive().unwrap()), "1");
}

#[test]
fn a_node_that_starts_judges_a_login_by_the_password_that_was_set_without_it() {
    let (mut cluster, mut admin) = without_n3(&["CONFIG", "SET", "requirepass", "old"]);
    admin.ok(&["CONFIG", "SET", "requirepass", "new"]);
    start_alone(&mut cluster, &[]);
    let mut clients = ["old", "new"].map(|password| {
        let mut client = cluster.node(3).connect();
        client.send(&["HELLO", "3", "AUTH", "default", password]).unwrap();
        client
    });
    resume_others(&mut cluster);
    let [old, new] = clients.each_mut().map(|client| text(&client.receive().unwrap()));
    assert!(old.starts_with("-WRONGPASS"), "{old}");
    assert!(new.contains("proto"), "{new}");
}

#[test]
fn ioredis_waits_for_a_node_that_starts_closed() {
    needs!("node", clients_directory().join("node_modules"));
    const PASSWORD: &str = "a password of the settings";
    const SCRIPT: &str = "
        const [host, port, password] = process.argv.slice(1);
        const client = new (require('ioredis').Redis)({ host, port, password });
        client.on('connect', () => setImmediate(() => console.log('connected')));
        client.incr('n').then((sum) => process.exit(sum));";
    let (mut cluster, _) = without_n3(&["SET", "n", "41"]);
    start_alone(&mut cluster, &["--security.password", PASSWORD]);
    let (address, log) = (cluster.node(3).client, cluster.directory().join("ioredis.log"));
    let mut node = Command::new("node");
    node.args(["-e", SCRIPT, &address.ip().to_string(), &address.port().to_string(), PASSWORD]);
    node.env("NODE_PATH", clients_directory().join("node_modules"));
    let application = Process::start(&mut node, &log);
    eventually("the application has sent its handshake", || {
        let log = application.log_text();
        if log.contains("connected") { Ok(()) } else { Err(log) }
    });
    resume_others(&mut cluster);
    let finished = application.finish();
    assert_eq!(finished.code, Some(42), "{}", finished.log);
}
