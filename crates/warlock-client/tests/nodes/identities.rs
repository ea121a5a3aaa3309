//! Addresses that lead to another cluster or node, and nodes that lack a majority.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use warlock_client::{Client, Command, Error, Options};

use crate::node::{Act, Node, client, one_attempt, reply};

/// The cluster and the node that answer at an address. An empty cluster is none.
type Occupant = Arc<Mutex<(&'static str, u64)>>;

/// A node that answers `GET`, enters the cluster `a` on `ENTER`, closes on `CLOSE`, and lacks a
/// majority for a session.
async fn node(cluster: &'static str, id: u64) -> (Node, Occupant) {
    let occupant = Arc::new(Mutex::new((cluster, id)));
    let shared = Arc::clone(&occupant);
    let node = Node::start_raw(move |arguments| match arguments[0].as_slice() {
        b"WARLOCK" => {
            let (cluster, id) = *shared.lock().unwrap();
            let cluster = if cluster.is_empty() { "null".into() } else { format!("{cluster:?}") };
            let text = format!(r#"{{"node":{id},"cluster_id":{cluster},"members":[]}}"#);
            reply(&format!("${}\r\n{text}\r\n", text.len()))
        }
        b"ENTER" => {
            shared.lock().unwrap().0 = "a";
            reply("+OK\r\n")
        }
        b"CLOSE" => Act::Close,
        b"SESSION.OPEN" => reply("-CLUSTERDOWN no master\r\n"),
        _ => reply("+OK\r\n"),
    });
    (node.await, occupant)
}

async fn send(client: &Client, name: &str) -> Result<(), Error> {
    client.call(&Command::new(name)).await.map(drop)
}

async fn assert_refused(client: &Client, reason: &str) {
    let error = send(client, "GET").await.unwrap_err();
    assert!(
        matches!(error, Error::Connect { .. }) && error.to_string().contains(reason),
        "{error}"
    );
}

#[tokio::test]
async fn failover_skips_the_node_of_another_cluster() {
    let nodes = [node("a", 1).await.0, node("b", 2).await.0, node("a", 3).await.0];
    let client = client(&nodes.each_ref());
    send(&client, "CLOSE").await.unwrap_err();
    send(&client, "GET").await.unwrap();
    assert_eq!(nodes.each_ref().map(|it| it.requests().join(" ")), ["CLOSE", "", "GET"]);
    let learned = client.with_options(one_attempt([&nodes[1].address]));
    assert_refused(&learned, "another cluster").await;
}

#[tokio::test]
async fn a_cluster_that_began_during_a_call_is_not_exchanged_for_another() {
    let (node, occupant) = node("", 1).await;
    let client = Client::new(one_attempt([&node.address]));
    send(&client, "ENTER").await.unwrap();
    *occupant.lock().unwrap() = ("b", 1);
    assert_refused(&client, "another cluster").await;
    assert_eq!(node.requests(), ["ENTER"]);
}

#[tokio::test]
async fn a_client_of_one_node_uses_no_other() {
    let ((first, occupant), (second, _)) = (node("a", 1).await, node("a", 2).await);
    let both = Client::new(one_attempt([&first.address, &second.address]));
    let client = both.current_node().await.unwrap();
    send(&client, "CLOSE").await.unwrap_err();
    *occupant.lock().unwrap() = ("a", 3);
    assert_refused(&client, "it is n3, and not n1").await;
    *occupant.lock().unwrap() = ("a", 1);
    send(&client, "GET").await.unwrap();
    assert_eq!(first.requests(), ["CLOSE", "GET"]);
    assert_eq!(second.requests(), [""; 0]);
}

#[tokio::test]
async fn a_missing_majority_is_called_that_although_other_nodes_hang() {
    let (mute, (lonely, _)) = (Node::start_raw(|_| Act::Silence).await, node("a", 1).await);
    let options = Options::new([&lonely.address, &mute.address, &mute.address]);
    let error = Client::new(options).session(Duration::from_secs(10)).await.unwrap_err();
    assert!(error.to_string().starts_with("no majority can be reached: "), "{error}");
}
