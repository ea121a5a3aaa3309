//! A client learns the other nodes from the one that it was given.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::task::yield_now;
use tokio::time::timeout;
use warlock_client::{Client, Command, Error, Options};

use crate::node::{Act, Node, PATIENCE, client, nobody, reply};

/// The addresses that nodes name. Each change adds one, and begins a view.
type Voters = Arc<Mutex<Vec<String>>>;

/// A node that names `voters`, closes on `CLOSE`, and denies all rights to `WARLOCK`. After `HANG`
/// it closes, and greets nobody.
async fn node(cluster: &'static str, voters: &Voters) -> Node {
    let (voters, hangs) = (Arc::clone(voters), AtomicBool::new(false));
    let node = Node::start_raw(move |arguments| match arguments[0].as_slice() {
        b"HELLO" if hangs.load(Ordering::Relaxed) => Act::Silence,
        b"HELLO" => {
            let voters = voters.lock().unwrap();
            let named = (1..).zip(voters.iter()).map(|(id, it)| format!(":{id}\r\n+{it}\r\n"));
            let (count, named) = (voters.len(), String::from_iter(named));
            reply(&format!(
                "%4\r\n$4\r\nnode\r\n:1\r\n$10\r\ncluster_id\r\n+{cluster}\r\n\
                 $4\r\nview\r\n:{count}\r\n$6\r\nvoters\r\n%{count}\r\n{named}"
            ))
        }
        b"WARLOCK" => reply("-NOPERM no\r\n"),
        b"CLOSE" => Act::Close,
        b"HANG" => {
            hangs.store(true, Ordering::Relaxed);
            Act::Close
        }
        _ => reply("+OK\r\n"),
    });
    node.await
}

async fn send(client: &Client, name: &str) -> Result<(), Error> {
    client.call_within(&Command::new(name), PATIENCE).await.map(drop)
}

#[tokio::test]
async fn failover_goes_to_a_learned_node_of_the_same_cluster_unless_that_is_off() {
    for is_on in [true, false] {
        let voters = Voters::default();
        let nodes = [node("a", &voters).await, node("b", &voters).await, node("a", &voters).await];
        *voters.lock().unwrap() = nodes.iter().map(|it| it.address.clone()).collect();
        let client = client(&[&nodes[0]]).with_discovery(is_on);
        send(&client, "GET").await.unwrap();
        assert_eq!(client.addresses().len(), if is_on { 3 } else { 1 });
        // A given node that still answers may be faster than a learned one.
        send(&client, if is_on { "HANG" } else { "CLOSE" }).await.unwrap_err();
        send(&client, "SET").await.unwrap();
        assert_eq!(nodes.each_ref().map(|it| it.count("SET") > 0), [!is_on, false, is_on]);
        assert_eq!(client.with_options(Options::new(["other:1"])).addresses(), ["other:1"]);
    }
}

#[tokio::test]
async fn learned_addresses_that_hang_do_not_keep_a_client_from_the_given_one() {
    let mute = Node::start_raw(|_| Act::Silence).await;
    let proxy = node("a", &Arc::new(Mutex::new(vec![mute.address.clone()]))).await;
    let options = Options { connect_timeout: 2 * PATIENCE, ..Options::new([&proxy.address]) };
    let client = Client::new(options);
    send(&client, "GET").await.unwrap();
    send(&client, "CLOSE").await.unwrap_err();
    send(&client, "GET").await.unwrap();
    assert_eq!(client.addresses(), [proxy.address, mute.address]);
}

#[tokio::test]
async fn an_idle_client_learns_of_a_new_member_but_asks_nothing_in_a_transaction() {
    let voters = Voters::default();
    let node = node("a", &voters).await;
    let (in_transaction, idle) = (client(&[&node]), client(&[&node]));
    send(&in_transaction, "MULTI").await.unwrap();
    send(&idle, "GET").await.unwrap();
    voters.lock().unwrap().push(nobody());
    let learning = async {
        while idle.addresses().len() < 2 {
            yield_now().await;
        }
    };
    timeout(PATIENCE, learning).await.unwrap();
    send(&in_transaction, "EXEC").await.unwrap();
    assert_eq!(in_transaction.addresses().len(), 1);
}
