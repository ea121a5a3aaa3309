//! Large transfers on a node whose memory is capped.

use std::thread;

use serde_json::json;
use warlock_support::needs;
use warlock_tests::{Cluster, Node, eventually};

const CLIENTS: usize = 24;

fn small_node() -> Cluster {
    let builder = Cluster::builder().nodes(1).with_gateway();
    let mut cluster =
        builder.set("backend.memory_max", "'100mb'").set("client.memory_max", "'64mb'").prepare();
    cluster.node_mut(1).wrap(["prlimit", "--data=600000000"].map(String::from).into());
    cluster.node_mut(1).start();
    cluster.await_ready();
    cluster
}

fn await_release(node: &Node) {
    eventually("all memory is given back", || {
        match node.metric("warlock_gateway_memory_bytes")? {
            0.0 => Ok(()),
            bytes => Err(bytes.to_string()),
        }
    });
}

#[test]
fn each_reader_gets_a_whole_reply_or_a_refusal_and_locks_go_on() {
    needs!("prlimit");
    let cluster = small_node();
    let node = cluster.node(1);
    for (key, bytes) in [("bitmap", 20_000_000), ("smaller", 2_000_000)] {
        node.connect().text(&["SETRANGE", key, &(bytes - 1).to_string(), "\0"]);
    }
    for (method, path, body, length) in [
        ("GET", "/v1/keys/bitmap", "", 20_000_000),
        ("POST", "/v1/command", r#"["GET", "smaller"]"#, 12_000_014),
        ("POST", "/v1/command", r#"[["GET", "smaller"]]"#, 12_000_017),
    ] {
        // Nobody reads before all have asked.
        let mut readers = Vec::from_iter((0..CLIENTS).map(|_| node.gateway()));
        readers.iter_mut().for_each(|it| it.send(method, path, &[], body.as_bytes()).unwrap());
        node.gateway().request("POST", "/v1/locks/l?owner=o", &[], b"").assert_status(200);
        let responses = thread::scope(|scope| {
            let threads = readers.iter_mut().map(|it| scope.spawn(|| it.receive().unwrap()));
            Vec::from_iter(Vec::from_iter(threads).into_iter().map(|it| it.join().unwrap()))
        });
        let (served, refused): (Vec<_>, Vec<_>) = responses.iter().partition(|it| it.status == 200);
        assert!(!served.is_empty() && served.iter().all(|it| it.body.len() == length), "{path}");
        assert!(refused.iter().all(|it| it.status == 503), "{path} {body}");
        await_release(node);
    }
    let too_long = node.gateway().json("POST", "/v1/command", &json!(["GET", "bitmap"]));
    too_long.assert_problem(422, "reply-too-large");
}

#[test]
fn each_upload_is_stored_or_refused_and_a_socket_ends_at_an_oversized_entry() {
    needs!("prlimit");
    let cluster = small_node();
    let (node, value) = (cluster.node(1), vec![0; 8_000_000]);
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let response = node.gateway().try_request("PUT", "/v1/keys/k", &[], &value);
                // One that the machine leaves no time for may give way to another.
                assert!(response.map_or(true, |it| [204, 503, 504].contains(&it.status)));
            });
        }
    });
    await_release(node);
    node.gateway().request("PUT", "/v1/keys/k", &[], &value).assert_status(204);
    node.connect().text(&["XADD", "stream", "*", "zeros", &"\0".repeat(20_000_000)]);
    let mut socket = node.gateway().socket("/v1/streams/stream").unwrap();
    assert!(socket.read().unwrap().to_string().contains("reply-too-large"));
    drop(socket);
    await_release(node);
}
