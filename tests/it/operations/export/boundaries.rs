//! Values with the sizes at which an encoding changes go into each real server and back.
//!
//! A server loads a wrong encoding without an error, so each value is also read there.
//! `WARLOCK_SEED` sets the seed.

use std::fs;

use warlock_resp::Value;
use warlock_store::conformance::Draw;
use warlock_support::needs;
use warlock_support::seeds::seed;
use warlock_tests::{Client, Cluster, Redis, done, refused};

use super::{Server, load, path};

/// Where a length in an RDB file, the head of a listpack element or its back-length grows.
const LENGTHS: [usize; 10] = [1, 20, 63, 125, 254, 4095, 8192, 16_378, 16_383, 2_097_146];

/// Where a collection changes its encoding, or begins another node.
const COUNTS: [usize; 4] = [63, 100, 128, 512];

/// The widths of integers, in bits.
const WIDTHS: [u32; 8] = [7, 12, 15, 23, 31, 32, 53, 63];

/// For each type: its key, how an element `@` is added, and how all are read.
const TYPES: [[&str; 3]; 6] = [
    ["string", "SET @", "GET"],
    ["list", "RPUSH @", "LRANGE 0 -1"],
    ["set", "SADD @", "SORT ALPHA"],
    ["hash", "HSET @ @", "HGETALL"],
    ["sorted", "ZADD 1.5 @", "ZRANGE 0 -1 WITHSCORES"],
    ["stream", "XADD * @ @", "XREVRANGE + -"],
];

/// Groups of elements. Each becomes one key of each type.
fn groups(draw: &mut Draw) -> Vec<Vec<String>> {
    let mut word = |length: usize| {
        let piece = String::from_iter((0..1 + draw.below(300)).map(|_| draw.one(&['a', 'B', '7'])));
        piece.repeat(length / piece.len() + 1)[..length].to_owned()
    };
    let around = |size: usize| size - 1..=size + 1;
    let mut groups = Vec::from_iter(LENGTHS.map(|it| around(it).map(&mut word).collect()));
    for count in COUNTS.into_iter().flat_map(around) {
        groups.push((0..count).map(|place| format!("{place}{}", word(count % 2))).collect());
    }
    let limits = WIDTHS.iter().flat_map(|bits| [1_i128 << bits, -1 << bits]);
    groups.push(limits.flat_map(|it| it - 1..=it + 1).map(|it| it.to_string()).collect());
    groups
}

fn words<'a>(template: &'a str, key: &'a str, element: &'a str) -> Vec<&'a str> {
    let mut words =
        Vec::from_iter(template.split(' ').map(|it| if it == "@" { element } else { it }));
    words.insert(1, key);
    words
}

/// Writes the values, and returns the names of their keys with the command that reads each.
fn fill(client: &mut Client, draw: &mut Draw) -> Vec<(String, &'static str)> {
    let mut keys = Vec::new();
    for (number, group) in groups(draw).iter().enumerate() {
        for [name, add, read] in TYPES {
            // Only a stream keeps so large an element in a listpack.
            if group[0].len() > 1 << 20 && !["string", "stream"].contains(&name) {
                continue;
            }
            let key = format!("{name}:{number}");
            let owned = |it| words(add, &key, it).into_iter().map(str::to_owned).collect();
            client.pipeline(&Vec::from_iter(group.iter().map(|it| owned(it)))).unwrap();
            keys.push((key, read));
        }
    }
    keys
}

fn read(client: &mut Client, (key, command): &(String, &str)) -> Vec<Value> {
    let reply =
        client.call(&words(command, key, "")).unwrap_or_else(|lost| panic!("{key}: {lost}"));
    let (Value::Array(all), "HGETALL") = (&reply, *command) else { return vec![reply] };
    let mut pairs = Vec::from_iter(all.chunks(2).map(|it| Value::Array(it.to_vec())));
    pairs.sort_by_cached_key(warlock_tests::text);
    pairs
}

#[test]
fn values_at_each_boundary_of_the_encodings_come_back_from_each_server() {
    needs!("redis-server");
    let seed = seed(1);
    let cluster = Cluster::builder().nodes(1).set("client.request_timeout_ms", "30000").start();
    let (node, file) = (cluster.node(1), path(&cluster, "export.rdb"));
    let mut client = node.connect();
    let keys = fill(&mut client, &mut Draw(seed));
    let expected = Vec::from_iter(keys.iter().map(|key| read(&mut client, key)));
    let check = |client: &mut Client, way: &str| {
        for (key, expected) in keys.iter().zip(&expected) {
            assert!(read(client, key) == *expected, "{} after {way}, seed {seed}", key.0);
        }
    };
    let migrate = |client: &mut Client, to: std::net::SocketAddr| {
        let (ip, port) = (to.ip().to_string(), to.port().to_string());
        for (key, _) in &keys {
            assert_eq!(client.text(&["MIGRATE", &ip, &port, key, "0", "30000"]), "OK", "{key}");
        }
    };
    for (number, server) in (1..).zip(Server::all()) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        let way = |name: &str| format!("{name} with {}", server.dialect);
        done(node, &["export", &file, "--overwrite", "--for", server.dialect]);
        load(&mut redis, &file);
        check(&mut redis.client, &way("a file"));
        redis.run("FLUSHALL");
        done(node, &["export", &redis.url]);
        check(&mut redis.client, &way("an export"));
        client.ok(&["FLUSHALL"]);
        done(node, &["import", &redis.url]);
        check(&mut client, &way("an import"));
        redis.run("FLUSHALL");
        migrate(&mut client, redis.address);
        check(&mut redis.client, &way("MIGRATE"));
        migrate(&mut redis.client, node.client);
        check(&mut client, &way("RESTORE"));
    }
    let summary = refused(node, &["export", &file, "--overwrite"]);
    assert!(summary.contains("ABORT") && summary.contains("\"stream:7\""), "{summary}");
}

#[test]
fn each_server_reads_or_refuses_a_stream_whose_encoding_depends_on_it() {
    needs!("redis-server");
    let cluster = Cluster::builder().nodes(1).start();
    let (node, file) = (cluster.node(1), path(&cluster, "fetched.rdb"));
    let mut client = node.connect();
    client.ok(&["XADD", "s", "1-1", "f", &"v".repeat(16_378), "g", "w"]);
    let entries = |client: &mut Client| client.text(&["XRANGE", "s", "-", "+"]);
    let expected = entries(&mut client);
    let Ok(Value::Bulk(payload)) = client.call(&["DUMP", "s"]) else { panic!("no payload") };
    let restore = |client: &mut Client| {
        client.queue_bytes(&[b"RESTORE", b"s", b"0", &payload, b"REPLACE"]);
        client.flush().unwrap();
        warlock_tests::text(&client.receive().unwrap())
    };
    assert!(restore(&mut client) == "OK" && entries(&mut client) == expected);
    assert!(Server::all()[0].cli(node, &["--rdb", &file]).status.success());
    assert!(fs::read(&file).unwrap().starts_with(b"REDIS0014"));
    for (number, server) in (1..).zip(Server::all()) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        let reply = restore(&mut redis.client);
        if server.dialect != "redis-8.8" {
            assert!(reply.contains("version"), "{}: {reply}", server.dialect);
            continue;
        }
        assert!(entries(&mut redis.client) == expected, "{reply}");
        load(&mut redis, &file);
        assert!(entries(&mut redis.client) == expected);
    }
    drop(cluster);
    assert!(restore(&mut super::cluster("redis").node(1).connect()).contains("XADD"));
}
