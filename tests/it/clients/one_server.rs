//! With `client.role = "master"`, the `CLIENT` commands cover the connections of all nodes.

use warlock_resp::Value;
use warlock_tests::{Client, Cluster, eventually, text};

use super::conversations::await_parked;

fn start() -> Cluster {
    let mut cluster =
        Cluster::builder().set("client.role", "\"master\"").set("client.workers", "2").start();
    cluster.await_company();
    cluster
}

fn workers(client: &mut Client) -> usize {
    client.text(&["CLIENT", "LIST", "NAME", "worker"]).lines().count()
}

/// Sends a command that has to wait, and returns the id of its connection.
fn block(client: &mut Client, cluster: &Cluster, words: &[&str]) -> String {
    let id = client.text(&["CLIENT", "ID"]);
    client.send(words).expect("the request is sent");
    await_parked(cluster.node(1).client, &id);
    id
}

#[test]
fn one_node_lists_unblocks_kills_and_pauses_the_clients_of_another() {
    let cluster = start();
    let (mut admin, mut worker) = (cluster.node(1).connect(), cluster.node(2).connect());
    worker.ok(&["CLIENT", "SETNAME", "worker"]);
    assert_eq!(workers(&mut admin), 1);
    admin.ok(&["MULTI"]);
    admin.ok(&["CLIENT", "LIST"]);
    let Value::Array(replies) = admin.ok(&["EXEC"]) else { panic!("EXEC gives an array") };
    assert!(text(&replies[0]).contains(" name=worker "), "{replies:?}");

    let id = block(&mut worker, &cluster, &["BLPOP", "q", "0"]);
    assert_eq!(admin.text(&["CLIENT", "UNBLOCK", &id, "ERROR"]), "1");
    assert!(matches!(worker.receive(), Ok(Value::Error(_))));
    assert_eq!(admin.text(&["CLIENT", "UNBLOCK", &id]), "0");

    let session = worker.text(&["SESSION.OPEN", "600000"]);
    admin.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    worker.ok(&["SESSION.RENEW", &session]);
    block(&mut worker, &cluster, &["INCR", "n"]);
    assert_eq!(cluster.node(2).connect().text(&["EXISTS", "n"]), "0");
    cluster.node(3).connect().ok(&["CLIENT", "UNPAUSE"]);
    assert_eq!(text(&worker.receive().unwrap()), "1");

    block(&mut worker, &cluster, &["BLPOP", "q", "0"]);
    admin.send_raw(b"CLIENT KILL NAME worker\r\nLPUSH q a\r\nLPOP q\r\n").unwrap();
    assert_eq!([(); 3].map(|()| text(&admin.receive().unwrap())), ["1", "1", "a"]);
    assert!(worker.receive().is_err());
}

#[test]
fn a_node_that_hangs_is_left_out_and_joins_the_pause_when_it_resumes() {
    let mut cluster = start();
    cluster.make_master(1);
    let mut clients = [1, 2, 3].map(|id| cluster.node(id).connect());
    for client in &mut clients {
        client.ok(&["CLIENT", "SETNAME", "worker"]);
    }
    let [admin, _, late] = &mut clients;
    cluster.node_mut(3).pause();
    assert_eq!(workers(admin), 2);
    let refusal = admin.call(&["CLIENT", "KILL", "NAME", "nobody"]).unwrap();
    assert!(text(&refusal).contains("no answer from n3"), "{refusal:?}");
    admin.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    cluster.node_mut(3).resume();
    cluster.node(3).await_log("CLIENT PAUSE");
    eventually("the node is heard again", || {
        (workers(admin) == 3).then_some(()).ok_or_else(String::new)
    });
    block(late, &cluster, &["INCR", "n"]);
}
