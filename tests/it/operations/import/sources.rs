//! Sources whose data is not all in the place that is named: AOFs, Sentinels and Redis Clusters.

use std::fs::{self, File};
use std::process::Command;

use rustix::process::Signal;
use warlock_support::needs;
use warlock_tests::{Cluster, Redis, admin, eventually, refused};

use super::{import, level, reasons};

const LIBRARY: &str = "#!lua name=mine\nredis.register_function('f', function() return 1 end)";

pub(super) fn await_reply(redis: &mut Redis, command: &str, part: &str) {
    eventually(&format!("{command} shows {part}"), || {
        let text = redis.client.text(&command.split(' ').collect::<Vec<_>>());
        if text.contains(part) { Ok(()) } else { Err(text) }
    });
}

#[test]
fn an_aof_arrives_whole_and_is_not_added_to_what_the_cluster_holds() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let flags = ["--appendonly", "yes", "--appendfsync", "always"];
    let mut redis = Redis::start(&cluster, &flags);
    redis.client.ok(&["FUNCTION", "LOAD", LIBRARY]);
    redis.run("CONFIG SET aof-timestamp-enabled yes; SET balance old; BGREWRITEAOF");
    await_reply(&mut redis, "INFO persistence", "aof_rewrite_in_progress:0");
    redis.run(
        "SET balance new; MULTI; INCR n; RPUSH queue a; SET kept 1 PX 1; PERSIST kept; EXEC; \
         PFADD visitors a; PFCOUNT visitors; \
         COPY queue copy DB 2; SELECT 3; RPUSH moved a; MOVE moved 4; SELECT 0",
    );
    let directory = redis.directory.join("appendonlydir");
    let base = directory.join("appendonly.aof.2.base.rdb");
    let mut command = Command::new(admin());
    command.args(["--addr", &cluster.node(1).client.to_string(), "import", "-"]);
    let output = command.stdin(File::open(&base).unwrap()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(import(&cluster, &[&redis.url, "--verify-only"]).0, 0);
    let (mut client, name) = (cluster.node(1).connect(), directory.to_str().unwrap());
    assert!(refused(cluster.node(1), &["import", name]).contains("not empty"));
    client.ok(&["SET", "unrelated", "1"]);
    assert_eq!(import(&cluster, &[name, "--replace"]).0, 0);
    let (_, summary) = import(&cluster, &[&redis.url, "--verify-only"]);
    assert_eq!(reasons(&summary["verified"]["differences"]), ["extra 1 unrelated"]);
    redis.run("FLUSHALL");
    assert!(refused(cluster.node(1), &["import", name, "--replace"]).contains("unrelated keys"));

    // The deadlines of these fields passed long ago; two were renewed in time.
    let commands = "HSET h kept 1 gone 1 later 1; HPEXPIREAT h 1000 FIELDS 3 kept gone later; \
                    HPERSIST h FIELDS 1 kept; HINCRBY h gone 1; \
                    HPEXPIREAT h 9000000000000 GT FIELDS 1 later; \
                    HSETEX h FIELDS 1 last 1 PXAT 1000; HPERSIST h FIELDS 1 last; \
                    MSETEX 1 several 1 PXAT 1000; PERSIST several";
    let mut bytes = Vec::new();
    for command in commands.split("; ") {
        let words: Vec<_> = command.split(' ').map(str::as_bytes).collect();
        warlock_resp::encode_request(words.into_iter(), &mut bytes);
    }
    let single = redis.directory.join("single.aof");
    fs::write(&single, bytes).unwrap();
    assert_eq!(import(&cluster, &[single.to_str().unwrap(), "--replace"]).0, 0);
    let date = |field| ["HPEXPIRETIME", "h", "FIELDS", "1", field];
    assert_eq!(client.text(&["TTL", "several"]), "-1");
    let dates = [("kept", -1), ("last", -1), ("gone", -2), ("later", 9_000_000_000_000)];
    for (field, expected) in dates {
        let expected = warlock_resp::Value::Array(vec![warlock_resp::Value::Integer(expected)]);
        assert_eq!(client.ok(&date(field)), expected, "{field}");
    }
}

#[test]
fn verification_sees_field_deadlines_libraries_and_idle_consumers_of_one_side() {
    needs!("redis-server");
    let cluster = Cluster::builder().nodes(1).start();
    let (mut redis, mut client) = (Redis::start(&cluster, &[]), cluster.node(1).connect());
    redis.run("HSET h f v; XGROUP CREATE s g $ MKSTREAM; XGROUP CREATECONSUMER s g idle");
    client.ok(&["FUNCTION", "LOAD", LIBRARY]);
    let (code, summary) = import(&cluster, &[&redis.url, "--scan", "--verify"]);
    assert_eq!(code, 0, "{summary}");
    assert_eq!(import(&cluster, &[&redis.url, "--verify-only"]).0, 10);
    client.ok(&["HEXPIRE", "h", "1000", "FIELDS", "1", "f"]);
    client.ok(&["XGROUP", "DELCONSUMER", "s", "g", "idle"]);
    let (_, summary) = import(&cluster, &[&redis.url, "--verify-only"]);
    let expected = ["extra 1 mine", "other_consumers 1 s", "other_contents 1 h"];
    assert_eq!(reasons(&summary["verified"]["differences"]), expected);
}

#[test]
fn an_import_into_the_back_end_redis_leaves_no_marker() {
    needs!("redis-server");
    let cluster = Cluster::builder().set("backend.kind", "\"redis\"").start();
    let path = cluster.directory().join("single.aof");
    fs::write(&path, "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n").unwrap();
    for _ in 0..2 {
        let (code, summary) = import(&cluster, &[path.to_str().unwrap(), "--replace"]);
        assert_eq!(code, 0, "{summary}");
        assert_eq!(cluster.node(1).connect().text(&["GET", "n"]), "1");
    }
    // The backing server may lack the command that reads the deadlines of fields.
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("HSET h f v");
    let (code, summary) = import(&cluster, &[&redis.url, "--scan", "--replace", "--verify"]);
    assert_eq!(code, 0, "{summary}");
}

#[test]
fn a_sentinel_leads_to_its_master_and_a_scan_brings_libraries_and_dates() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    let mut sentinel = Redis::numbered(&cluster, 1, &["--sentinel"]);
    redis.client.ok(&["FUNCTION", "LOAD", LIBRARY]);
    redis.run("SET k v PXAT 9000000000000; SET far v PXAT 9223372036854775807");
    let (ip, port) = (redis.address.ip(), redis.address.port());
    sentinel.run(&format!("SENTINEL MONITOR shop {ip} {port} 1"));
    let mut client = cluster.node(1).connect();
    client.ok(&["FUNCTION", "LOAD", &LIBRARY.replace('1', "2")]);
    let (code, summary) = import(&cluster, &[&sentinel.url, "--scan"]);
    assert_eq!((code, reasons(&summary["skipped"])), (9, vec!["library_kept 1 mine".to_owned()]));
    assert_eq!(client.text(&["FCALL", "f", "0"]), "2");
    assert_eq!(client.text(&["PEXPIRETIME", "k"]), "9000000000000");
    assert_eq!(import(&cluster, &[&sentinel.url, "--verify-only"]).0, 10);
    sentinel.run(&format!("SENTINEL MONITOR other {ip} 7659 1"));
    assert!(refused(cluster.node(1), &["import", &sentinel.url]).contains("other, shop"));
    let words = [&sentinel.url, "--master", "shop", "--scan", "--replace"];
    assert_eq!(import(&cluster, &words).0, 0);
    assert_eq!(client.text(&["FCALL", "f", "0"]), "1");
    redis.run("ACL SETUSER default -function");
    let (code, summary) = import(&cluster, &words);
    assert!(code == 9 && summary["skipped"][0]["reason"] == "libraries_hidden", "{summary}");
}

#[test]
fn a_replica_of_a_redis_cluster_leads_to_all_shards() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let ip = cluster.node(1).client.ip().to_string();
    let flags = ["--cluster-enabled", "yes", "--cluster-announce-ip", &ip];
    let [mut low, mut high, mut replica] =
        [1, 2, 3].map(|it| Redis::numbered(&cluster, it, &flags));
    low.run("CLUSTER SET-CONFIG-EPOCH 1; CLUSTER ADDSLOTSRANGE 0 8191");
    high.run("CLUSTER SET-CONFIG-EPOCH 2; CLUSTER ADDSLOTSRANGE 8192 16383");
    high.run(&format!("CLUSTER MEET {ip} 7651"));
    replica.run(&format!("CLUSTER MEET {ip} 7651; CLUSTER MEET {ip} 7652"));
    for node in [&mut low, &mut high, &mut replica] {
        await_reply(node, "CLUSTER INFO", "cluster_state:ok");
    }
    high.run("SET a 1");
    for shard in [&mut low, &mut high] {
        shard.client.ok(&["FUNCTION", "LOAD", LIBRARY]);
    }
    let [low_id, high_id] = [&mut low, &mut high].map(|it| it.client.text(&["CLUSTER", "MYID"]));
    replica.run(&format!("CLUSTER REPLICATE {low_id}"));
    await_reply(&mut replica, "INFO replication", "master_link_status:up");
    // The master sends nothing until the new replica's first acknowledgement, so this lags.
    low.run("SET b 1");
    let mut client = cluster.node(1).connect();
    for (options, keys) in [(&[][..], 2), (&["--scan"], 2), (&["--scan", "--shard"], 1)] {
        let (code, summary) = import(&cluster, &[&[&replica.url, "--verify"], options].concat());
        assert!(code == 0 && summary["keys"] == keys, "{summary}");
        assert_eq!(summary["verified"]["keys"], keys);
        client.ok(&["FLUSHALL"]);
        client.ok(&["FUNCTION", "FLUSH"]);
    }
    let follower = level(&cluster, &replica, &["--verify"]);
    low.run("INCR b; FUNCTION DELETE mine");
    high.run("INCR a; FUNCTION DELETE mine");
    follower.signal(Signal::INT);
    assert_eq!(follower.finish().code, Some(0));
    assert_eq!([client.text(&["GET", "a"]), client.text(&["GET", "b"])], ["2", "2"]);
    low.client.ok(&["FUNCTION", "LOAD", LIBRARY]);
    high.client.ok(&["FUNCTION", "LOAD", &LIBRARY.replace('1', "2")]);
    let (code, summary) = import(&cluster, &[&low.url, "--replace"]);
    assert_eq!(
        (code, reasons(&summary["skipped"])),
        (9, vec!["library_differs 1 mine".to_owned()])
    );
    low.run(&format!("CLUSTER SETSLOT 7 MIGRATING {high_id}"));
    assert!(refused(cluster.node(1), &["import", &high.url, "--replace"]).contains("slots"));
}
