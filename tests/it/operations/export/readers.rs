//! Clients of `SYNC` that are slow, that leave, or that want to be replicas.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use warlock_support::needs;
use warlock_tests::{Cluster, Node, PATIENCE, Redis, done, eventually};

use super::{load, path};

/// Sends a plain `SYNC`, and returns the first line of the reply and the stream behind it.
fn sync(node: &Node) -> (String, BufReader<TcpStream>) {
    let mut stream = TcpStream::connect(node.client).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(b"SYNC\r\n").unwrap();
    let (mut stream, mut line) = (BufReader::new(stream), String::new());
    stream.read_line(&mut line).unwrap();
    (line, stream)
}

#[test]
fn readers_that_stall_hold_up_no_write_and_free_their_place_when_they_leave() {
    let cluster = Cluster::start();
    let (node, mut client) = (cluster.node(2), cluster.node(2).connect());
    // More than the buffers of a socket take.
    client.ok(&["SETRANGE", "long", "20000000", "x"]);
    let [(line, mut slow), gone] = [sync(node), sync(node)];
    assert!(sync(node).0.starts_with("-TRYAGAIN"));
    client.ok(&["SET", "later", "v"]);
    drop(gone);
    eventually("there is room again", || {
        Some(sync(node).0).filter(|it| it.starts_with('$')).ok_or("no room".to_owned())
    });
    let mut file = Vec::new();
    slow.read_to_end(&mut file).unwrap();
    assert_eq!(line, format!("${}\r\n", file.len()));
    assert!(file.starts_with(b"REDIS") && !file.windows(5).any(|it| it == b"later"));
}

#[test]
fn an_export_is_one_point_of_the_log_and_no_older_than_its_request() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let (mut redis, file) = (Redis::start(&cluster, &[]), path(&cluster, "export.rdb"));
    let keys = Vec::from_iter((0..200).map(|it| format!("k{it}")));
    let step = "for i = 0, 199 do redis.call('INCR', 'k' .. i) end";
    let (is_over, mut client) = (AtomicBool::new(false), cluster.node(1).connect());
    let exported = thread::scope(|scope| {
        scope.spawn(|| {
            let mut writer = cluster.node(3).connect();
            // Bounded, so that a failure below ends the test.
            for _ in (0..20_000).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                writer.ok(&["EVAL", step, "0"]);
            }
        });
        client.ok(&["EVAL", step, "0"]);
        let before: u64 = client.text(&["GET", "k0"]).parse().unwrap();
        done(cluster.node(2), &["export", &file, "--for", "redis-7.0"]);
        is_over.store(true, Ordering::Relaxed);
        before
    });
    load(&mut redis, &file);
    let mut values = Vec::from_iter(keys.iter().map(|key| redis.client.text(&["GET", key])));
    values.dedup();
    assert!(values.len() == 1 && values[0].parse::<u64>().unwrap() >= exported, "{values:?}");
}

#[test]
fn a_replica_is_refused_with_the_reason_and_keeps_its_data() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let address = cluster.node(1).client;
    for (number, server) in (1..).zip(super::Server::all()) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        redis.run(&format!("SET own 1; REPLICAOF {} {}", address.ip(), address.port()));
        eventually("its fallback to SYNC is refused too", || {
            let log = fs::read_to_string(redis.directory.join("redis.log")).unwrap();
            let is_refusal =
                |line: &str| line.contains("aborted") && line.contains("never be updated");
            log.lines().any(is_refusal).then_some(()).ok_or(log)
        });
        assert!(redis.client.text(&["INFO", "replication"]).contains("master_link_status:down"));
        assert_eq!(redis.client.text(&["GET", "own"]), "1");
    }
}
