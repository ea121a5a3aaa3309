//! Leases on a node whose only worker is busy with the slow reads of other clients.

use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use warlock_resp::Value;
use warlock_tests::{Client, Cluster, Node, eventually};

const TTL_MS: &str = "1000";
const READ: &[&str] = &["SINTERCARD", "2", "visitors", "visitors"];

/// How long one wave of reads keeps the worker busy. A renewal waits for several.
const WAVE: Duration = Duration::from_millis(600);

/// Two groups of clients, each large enough for a wave on this machine.
fn readers(node: &Node) -> [Vec<Client>; 2] {
    let mut client = node.connect();
    let members: Vec<String> = (0..50_000).map(|number| format!("v{number}")).collect();
    let words = ["SADD", "visitors"].into_iter().chain(members.iter().map(String::as_str));
    client.ok(&words.collect::<Vec<_>>());
    let began = Instant::now();
    let mut count = 0;
    while began.elapsed() < WAVE && count < 200 {
        client.ok(READ);
        count += 1;
    }
    [(); 2].map(|()| (0..count).map(|_| node.connect()).collect())
}

/// Sends waves of reads, and reports each, until nobody listens.
fn read_in_waves(mut clients: Vec<Client>, waves: &Sender<()>) {
    while waves.send(()).is_ok() {
        for client in &mut clients {
            client.send(READ).expect("the read is sent");
        }
        for client in &mut clients {
            client.receive().expect("a reply comes");
        }
    }
}

#[test]
fn renewals_count_and_other_leases_end_under_sustained_slow_reads() {
    let mut cluster = Cluster::builder().with_gateway().set("client.workers", "1").start();
    let master = cluster.master();
    let busy = cluster.node(cluster.others(master)[0]);
    let mut idle = cluster.node(master).connect();
    thread::scope(|scope| {
        let (tx, waves) = mpsc::channel();
        for clients in readers(busy) {
            let tx = tx.clone();
            scope.spawn(move || read_in_waves(clients, &tx));
            waves.recv().unwrap();
        }
        idle.ok(&["SESSION.OPEN", TTL_MS]);
        let session = idle.text(&["SESSION.OPEN", TTL_MS]);
        let by_resp = scope.spawn(move || busy.connect().text(&["SESSION.RENEW", &session]));
        let token = idle.text(&["LOCK.ACQUIRE", "job", "me", "PX", TTL_MS]);
        let path = format!("/v1/locks/job?token={token}");
        busy.gateway().json("PATCH", &path, &json!({"ttl": "1h"})).assert_status(204);
        assert_eq!(by_resp.join().unwrap(), "OK");
        eventually("the sessions end while the reads go on", || {
            let sessions = idle.ok(&["SESSION.LIST"]);
            let are_over = sessions == Value::Array(Vec::new());
            if are_over { Ok(()) } else { Err(format!("{sessions:?}")) }
        });
    });
}
