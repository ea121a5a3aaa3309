//! Replies that together exceed the memory of a node's clients are all delivered.

use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use warlock_resp::Value;
use warlock_support::needs;
use warlock_support::seeds::size;
use warlock_tests::{Client, Cluster, Node, PATIENCE, eventually, let_time_pass, text};

use super::patient;

const VALUE_BYTES: usize = 2_000_000;

/// How many large values a node is asked for. They exceed its memory for clients.
fn values() -> usize {
    size(50, 150)
}

/// With the least memory for clients.
fn cluster(backend: &str) -> Cluster {
    patient(backend).set("client.memory_max", &(64 << 20).to_string()).start()
}

fn connect(node: &Node) -> Client {
    let mut client = node.connect();
    client.set_timeout(PATIENCE);
    client
}

/// Makes so many large strings, each of which begins with its key.
fn fill(client: &mut Client, count: usize) -> Vec<String> {
    client.ok(&["SETRANGE", "zeros", &(VALUE_BYTES - 1).to_string(), "x"]);
    let keys = Vec::from_iter((0..count).map(|number| format!("result:{number:03}")));
    for key in &keys {
        client.ok(&["COPY", "zeros", key]);
        client.ok(&["SETRANGE", key, "0", key]);
    }
    client.ok(&["DEL", "zeros"]);
    keys
}

fn receive(client: &mut Client, key: &str) -> Value {
    client.receive().unwrap_or_else(|lost| panic!("{key}: {lost}"))
}

fn expect_value(client: &mut Client, key: &str) {
    let reply = receive(client, key);
    let is_whole = |it: &[u8]| it.len() == VALUE_BYTES && it.starts_with(key.as_bytes());
    assert!(matches!(&reply, Value::Bulk(it) if is_whole(it)), "{key}: {:.200}", text(&reply));
}

#[test]
fn a_client_that_reads_late_gets_every_value_that_it_deletes() {
    let mut cluster = cluster("memory");
    for node in [cluster.master(), cluster.follower()] {
        let mut client = connect(cluster.node(node));
        let keys = fill(&mut client, values());
        for key in &keys {
            client.queue(&["GET", key]);
            client.queue(&["DEL", key]);
        }
        client.flush().expect("the node takes the pipeline");
        let_time_pass("the client is busy", Instant::now() + Duration::from_secs(1));
        for key in &keys {
            expect_value(&mut client, key);
            assert_eq!(receive(&mut client, key), Value::Integer(1), "{key}");
        }
    }
}

#[test]
fn a_paused_pipeline_is_completed_after_its_client_has_closed() {
    let cluster = cluster("memory");
    let mut client = connect(cluster.node(1));
    let keys = fill(&mut client, 1);
    for _ in 0..10 {
        client.queue(&["INCR", "n"]);
        client.queue(&["GET", &keys[0]]);
    }
    client.flush().expect("the node takes the pipeline");
    drop(client);
    let mut other = connect(cluster.node(2));
    eventually("all increments are executed", || {
        let count = text(&other.ok(&["GET", "n"]));
        if count == "10" { Ok(()) } else { Err(count) }
    });
}

#[test]
fn many_clients_take_a_large_value_each() {
    take_at_once("memory");
}

#[test]
fn many_clients_take_a_large_value_each_from_redis() {
    needs!("redis-server");
    take_at_once("redis");
}

fn take_at_once(backend: &str) {
    let mut cluster = cluster(backend);
    for node in [cluster.master(), cluster.follower()] {
        let keys = fill(&mut connect(cluster.node(node)), values());
        let clients = Vec::from_iter(keys.iter().map(|_| connect(cluster.node(node))));
        let start = &Barrier::new(keys.len());
        thread::scope(|scope| {
            for (key, mut client) in keys.iter().zip(clients) {
                scope.spawn(move || {
                    start.wait();
                    client.send(&["GETDEL", key]).expect("the request is sent");
                    expect_value(&mut client, key);
                });
            }
        });
        assert_eq!(connect(cluster.node(node)).text(&["DBSIZE"]), "0");
    }
}

#[test]
fn pipelined_pops_on_redis_deliver_every_job() {
    needs!("redis-server");
    let mut cluster = cluster("redis");
    let job = "j".repeat(100_000);
    let jobs = Value::Array(vec![Value::Bulk(job.clone().into_bytes()); 10]);
    let queues = Vec::from_iter((0..90).map(|number| format!("queue:{number}")));
    for node in [cluster.master(), cluster.follower()] {
        let mut client = connect(cluster.node(node));
        (0..10).for_each(|_| drop(client.ok(&["RPUSH", &queues[0], &job])));
        queues[1..].iter().for_each(|queue| drop(client.ok(&["COPY", &queues[0], queue])));
        queues.iter().for_each(|queue| client.queue(&["LPOP", queue, "10"]));
        client.flush().expect("the node takes the pipeline");
        for queue in &queues {
            let reply = receive(&mut client, queue);
            assert!(reply == jobs, "{queue}: {:.200}", text(&reply));
        }
        assert_eq!(client.text(&["DBSIZE"]), "0");
    }
}

#[test]
fn pipelined_reads_on_redis_deliver_every_value() {
    needs!("redis-server");
    let mut cluster = cluster("redis");
    let keys = fill(&mut connect(cluster.node(1)), 10);
    for node in [cluster.master(), cluster.follower()] {
        let (mut client, keys) = (connect(cluster.node(node)), keys.iter().cycle().take(values()));
        keys.clone().for_each(|key| client.queue(&["GET", key]));
        client.flush().expect("the node takes the pipeline");
        keys.for_each(|key| expect_value(&mut client, key));
    }
}

#[test]
fn writes_that_return_small_values_share_their_slots() {
    let mut cluster = cluster("memory");
    let value = |number: usize| format!("{number:02048}");
    let set = |number| ["SET", "key", &value(number), "GET"].map(str::to_owned).to_vec();
    for node in [cluster.master(), cluster.follower()] {
        let slot = || cluster.node(node).digest().expect("the node answers").0;
        let mut client = connect(cluster.node(node));
        client.ok(&["SET", "key", &value(0)]);
        let before = slot();
        let replies = client.pipeline(&Vec::from_iter((1..=500).map(set))).expect("replies come");
        let slots = slot() - before;
        assert!(replies.iter().map(text).eq((0..500).map(value)), "each gets the value before it");
        assert!(slots <= 40, "500 commands on n{node} took {slots} slots");
    }
}
