//! The largest that is accepted of each kind, on every way that data goes, and one byte more.

use std::fs;
use std::time::Duration;

use warlock_resp::{Value, encode_request};
use warlock_support::seeds::size;
use warlock_tests::{Client, Cluster, Node, done, eventually, text};

const VALUE_MAX: usize = 128 << 20;
/// Room for the longest value and a shorter one.
const REPLY_MAX: usize = VALUE_MAX + (1 << 20);

/// The setting `client.request_bytes_max`. In the long form, it is as high as it may be.
fn request_max() -> usize {
    size(20 << 20, 128 << 20)
}

fn length(words: &[&str]) -> usize {
    let mut request = Vec::new();
    encode_request(words.iter().map(|word| word.as_bytes()), &mut request);
    request.len()
}

/// A client that waits longer than the node's `client.request_timeout_ms`.
fn connect(node: &Node) -> Client {
    let mut client = node.connect();
    client.set_timeout(Duration::from_secs(90));
    client
}

/// Sends a request of its own connection, which may end because of it.
fn refusal(node: &Node, words: &[&str]) -> String {
    text(&connect(node).call(words).expect("the reason comes before the end"))
}

/// Stores the longest value and says what makes a reply with it as long as it may be.
fn store_value_and_rest(node: &Node) -> String {
    let mut client = connect(node);
    let part = "v".repeat(VALUE_MAX / 8);
    (0..8).for_each(|_| drop(client.ok(&["APPEND", "value", &part])));
    let refused = refusal(node, &["APPEND", "value", "v"]);
    assert!(refused.contains("exceeds maximum allowed size"), "{refused}");

    let heads = "*2\r\n$134217728\r\n\r\n$1048576\r\n\r\n".len();
    let rest = "r".repeat(REPLY_MAX - VALUE_MAX - heads);
    client.ok(&["SET", "rest", &rest]);
    rest
}

/// Stores the longest key that a request can name.
fn store_key(node: &Node) -> String {
    let about = request_max() - 100;
    let around = length(&["SET", &"k".repeat(about), ""]) - about;
    let key = "k".repeat(request_max() - around);
    assert_eq!(length(&["SET", &key, ""]), request_max());
    connect(node).ok(&["SET", &key, ""]);
    let refused = refusal(node, &["SET", &key, "x"]);
    assert!(refused.contains("client.request_bytes_max"), "{refused}");
    key
}

fn check(node: &Node, key: &str, rest: &str) {
    let mut client = connect(node);
    // A node that is busy with such values may lag for seconds, longer than a request waits.
    let mut read = |words: &[&str]| eventually("the node serves", || client.fate(words).done());
    let Value::Array(both) = read(&["MGET", "value", "rest"]) else { panic!("no array") };
    assert!(matches!(&both[0], Value::Bulk(value) if value.len() == VALUE_MAX));
    assert!(matches!(&both[1], Value::Bulk(value) if value == rest.as_bytes()));
    assert_eq!(read(&["EXISTS", key]), Value::Integer(1));
}

#[test]
fn the_largest_of_each_kind_goes_every_way_and_one_byte_more_is_refused() {
    let mut cluster = Cluster::builder()
        .set("client.request_bytes_max", &request_max().to_string())
        .set("client.output_bytes_max", &REPLY_MAX.to_string())
        // A busy machine takes its time, and a node refuses what would take too long.
        .set("client.request_timeout_ms", "60000")
        .start();
    let rest = store_value_and_rest(cluster.node(1));
    let key = store_key(cluster.node(2));
    check(cluster.node(3), &key, &rest);
    connect(cluster.node(1)).ok(&["APPEND", "rest", "x"]);
    let refused = refusal(cluster.node(1), &["MGET", "value", "rest"]);
    assert!(refused.contains("client.output_bytes_max"), "{refused}");
    connect(cluster.node(1)).ok(&["SET", "rest", &rest]);

    // Through the log and snapshots of all, and then from the others to one that has nothing.
    for node in &cluster.nodes {
        node.ask("SNAPSHOT").expect("the node lives");
        node.await_log("took a snapshot");
    }
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.await_ready();
    let follower = cluster.follower();
    eventually("it is reset", || cluster.node(follower).ask("RESET").map(drop));
    // Until it has stopped, the node still shows the digest of its old state.
    cluster.node(follower).await_log("discarding the state of this node");
    cluster.await_agreement();
    check(cluster.node(follower), &key, &rest);

    let backup = cluster.directory().join("backup");
    let backup = backup.to_str().expect("a path in UTF-8");
    done(cluster.node(1), &["backup", backup]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(&cluster.node(1).data).expect("the directory is there");
    let restored = cluster.node(1).run_another(&["restore", backup]);
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    cluster.node_mut(1).start();
    eventually("the restored node serves", || cluster.node(1).ask("READY").map(drop));
    check(cluster.node(1), &key, &rest);
}
