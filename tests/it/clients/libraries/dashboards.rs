//! What dashboards and monitors see: the counters of `INFO`, the Redis exporter, and `/metrics`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use warlock_support::needs;
use warlock_support::redis::oracle;
use warlock_tests::{Client, Cluster, Process, Redis, eventually, run_ok, text};

/// Commands, with semicolons between them. A script has `~` for each space.
const DATA: &str = "SET s 1;SET t abc EX 1000;HSET h f v;RPUSH l 1 2;SADD e 1 2;ZADD z 1 a;\
                    XADD x 1-1 f v;XGROUP CREATE x g 0;PFADD p a;GEOADD g 1 1 a";

const COUNTED: &[&str] = &[
    "GET s;GET none;GET h;MGET s none s h;EXISTS s s none;TOUCH s none;TYPE none;TTL t;STRLEN s",
    "HGET h f;HGET h none;HGET none f;HGETALL none;HMGET h f g;HSCAN h 0;LRANGE l 0 -1;LLEN s",
    "SMEMBERS e;SINTER none e;SINTERSTORE d e none;SUNION e none;ZSCORE z b;ZRANGE none 0 -1",
    "ZUNIONSTORE d 2 z none;ZRANGESTORE d z 0 -1;SORT l;SORT l STORE d;COPY s d REPLACE;DUMP none",
    "SET s 2;SET s 3 GET;SET s 4 NX;GETSET s 5;GETEX s;GETDEL none;INCR s;APPEND t d;DEL none",
    "BITOP AND d s none;BITFIELD s GET u8 0;BITFIELD d SET u8 0 1;PFCOUNT p none;PFMERGE q p",
    "XLEN x;XREAD STREAMS x none 0 0;XREADGROUP GROUP g c STREAMS x >;XACK x g 1-1;XINFO GROUPS x",
    "GEOPOS g a;GEORADIUS g 1 1 1 km;OBJECT ENCODING none;MEMORY USAGE s;KEYS *;SCAN 0;DBSIZE",
    "MULTI;GET s;GET none;INCR t;SET s 6;PING;EXEC;MULTI;GET s;DISCARD;MULTI;GET s;GET;EXEC",
    "WATCH s;SET s 7;MULTI;GET s;EXEC;BLPOP l 1;XGROUP CREATE x g 0;CLIENT SETNAME a;NOSUCH",
    "EVAL redis.call('get','s')~return~redis.call('mget','s','none') 0",
    "EVAL redis.pcall('llen','s')~redis.pcall('nosuch')~redis.pcall('get') 0",
    "EVAL redis.call('llen','s') 0;EVAL return~redis.error_reply('MINE~x') 0;EVALSHA 0 0",
];

fn run(client: &mut Client, commands: &str) {
    for command in commands.split(';') {
        let words: Vec<String> = command.split(' ').map(|word| word.replace('~', " ")).collect();
        client.call(&words.iter().map(String::as_str).collect::<Vec<_>>()).expect("it answers");
    }
}

fn info(client: &mut Client) -> BTreeMap<String, String> {
    let page = client.text(&["INFO", "all"]);
    let fields = page.lines().filter_map(|line| line.split_once(':'));
    fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The counts that some commands cause, without their times.
fn counts(client: &mut Client, commands: &str) -> BTreeMap<String, String> {
    run(client, &format!("CONFIG RESETSTAT;{commands}"));
    let mut fields = info(client);
    let counted =
        ["keyspace_", "total_commands", "total_error", "errorstat_", "cmdstat_", "latency_"];
    fields.retain(|name, _| counted.iter().any(|start| name.starts_with(start)));
    for value in fields.values_mut() {
        let parts = value.split(',').filter(|it| !it.starts_with("usec") && !it.starts_with('p'));
        *value = parts.collect::<Vec<_>>().join(",");
    }
    fields
}

#[test]
fn info_counts_as_redis_does_on_every_back_end() {
    needs!(oracle(), "redis-server");
    for backend in ["memory", "ordered", "disk", "redis"] {
        let kind = format!("\"{backend}\"");
        let cluster = Cluster::builder().nodes(1).set("backend.kind", &kind).start();
        let (mut redis, mut client) = (Redis::oracle(&cluster, &[]), cluster.node(1).connect());
        for commands in [DATA].iter().chain(COUNTED) {
            let expected = counts(&mut redis.client, commands);
            assert_eq!(counts(&mut client, commands), expected, "{backend}: {commands}");
        }
        run(&mut client, "FLUSHALL;SET a 1 EX 1000;SET b 1 EX 3000;SET c 1;SET gone 1 PX 1");
        let fields = eventually("a key has expired", || {
            let fields = info(&mut client);
            let is_gone = fields.get("db0").is_some_and(|it| it.starts_with("keys=3,expires=2,"));
            if is_gone && fields["expired_keys"] == "1" {
                Ok(fields)
            } else {
                Err(format!("{fields:?}"))
            }
        });
        let ttl: u64 = fields["db0"].rsplit('=').next().unwrap().parse().unwrap();
        assert!((1_500_000..=2_000_001).contains(&ttl), "{backend}: {ttl}");
        assert_eq!(fields["number_of_cached_scripts"], "4", "{backend}");
    }
}

#[test]
fn a_command_counts_at_the_node_of_its_client_and_an_expiry_on_all() {
    let mut cluster = Cluster::start();
    let mut client = cluster.node(1).connect();
    run(&mut client, "CONFIG SET slowlog-log-slower-than 0;SET k v;SET gone v PX 1;HSET h a 1 b 2");
    run(&mut client, "HPEXPIRE h 1 FIELDS 1 a;EVAL redis.call('get','k') 0");
    let mut waiter = cluster.node(2).connect();
    waiter.send(&["BLPOP", "one", "two", "1000"]).unwrap();
    let names = ["expired_keys", "expired_subkeys", "total_blocking_keys", "keyspace_hits"];
    let names = [&names[..], &["clients_in_timeout_table", "cmdstat_set", "cmdstat_get"]].concat();
    let shown = |client: &mut Client| {
        let fields = info(client);
        let first = |name: &&str| fields.get(*name).and_then(|it| it.split(',').next());
        names.iter().map(|name| first(name).unwrap_or("-")).collect::<Vec<_>>().join(" ")
    };
    for (id, expected) in
        [(1, "1 1 2 1 0 calls=2 calls=1"), (2, "1 1 2 0 1 - -"), (3, "1 1 2 0 0 - -")]
    {
        let mut client = cluster.node(id).connect();
        eventually(expected, || {
            Some(shown(&mut client)).filter(|it| it != expected).map_or(Ok(()), Err)
        });
    }
    let slow = client.text(&["SLOWLOG", "GET", "-1"]);
    assert!(slow.contains("[SET k v] 127.") && slow.contains("[get k] 127."), "{slow}");
    let histogram = client.text(&["LATENCY", "HISTOGRAM", "SET", "nosuch"]);
    assert!(histogram.starts_with("[set [calls 2 histogram_usec ["), "{histogram}");

    // These make sure that n1 has on its disk that the expiries are decided.
    run(&mut client, "RPUSH one a;SET k w;SET k x");
    cluster.node_mut(1).terminate();
    cluster.node_mut(1).start();
    cluster.await_ready();
    cluster.await_agreement();
    assert_eq!(shown(&mut cluster.node(1).connect()), "0 0 0 0 0 - -", "a replay counts nothing");
    let mut other = cluster.node(3).connect();
    other.ok(&["CONFIG", "RESETSTAT"]);
    assert_eq!(shown(&mut other), "0 0 0 0 0 - -");
}

#[test]
fn a_monitor_sees_scripts_transactions_and_the_writes_of_other_nodes() {
    let cluster = Cluster::builder().set("client.workers", "2").start();
    let mut monitor = cluster.node(1).connect();
    monitor.ok(&["MONITOR"]);
    for (id, source) in [(1, "127."), (2, "n2:0]")] {
        let commands = "MULTI;GET no;DISCARD;MULTI;SET k v;EVAL redis.call('del','k') 0;EXEC";
        run(&mut cluster.node(id).connect(), commands);
        let expected = ["MULTI", "DISCARD", "MULTI", "SET", "EVAL", "del", "EXEC"];
        for name in &expected[if id == 1 { 0 } else { 2 }..] {
            let line = text(&monitor.receive().unwrap());
            let source = if *name == "del" { "lua]" } else { source };
            assert!(line.contains(&format!(" [0 {source}")), "{source}: {line}");
            assert!(line.contains(&format!("] \"{name}\"")), "{name}: {line}");
        }
    }
}

/// The beginnings of the names that the exporter finds only on Redis, and why.
const ABSENT: &[(&[&str], &str)] = &[
    (&["active_defrag_running", "defrag_"], "nothing is defragmented"),
    (
        &["aof_last_cow_size", "latest_fork", "module_fork_", "rdb_last_cow_size"],
        "a snapshot needs no fork",
    ),
    (
        &["repl_backlog_", "replica_partial_resync_", "replication_backlog", "second_repl_offset"],
        "peers catch up from the log on disk, and there is only one history",
    ),
    (&["mem_clients_slaves", "unexpected_error_replies"], "peers are no clients"),
    (&["slave_expires_tracked_keys"], "no node has keys of its own"),
    (&["expired_stale_percentage"], "keys expire in the order of their deadlines, not by samples"),
    (&["lazyfree_pending_objects"], "only whole databases are freed in the background"),
    (&["memory_used_lua", "memory_used_startup"], "used_memory is the data alone"),
    (&["migrate_cached_sockets"], "MIGRATE keeps no connection open"),
    (&["dump_payload_sanitizations"], "every payload is checked in full: see cmdstat_restore"),
];

/// The names that Debian's exporter, which listens on `port`, finds on a server.
fn exported(cluster: &Cluster, server: SocketAddr, port: u16) -> BTreeSet<String> {
    run(&mut Client::connect(server).expect("it listens"), &format!("{DATA};GET s;NOSUCH"));
    run_ok("prometheus-redis-exporter", &["-version"]);
    let own = SocketAddr::new(server.ip(), port);
    let mut command = Command::new("prometheus-redis-exporter");
    command.args(["-redis-only-metrics", "-web.listen-address", &own.to_string()]);
    command.args(["-redis.addr", &format!("redis://{server}")]);
    let exporter = Process::start(&mut command, &cluster.directory().join(format!("{port}.log")));
    eventually("the exporter listens", || TcpStream::connect(own).map_err(|it| it.to_string()));
    // It sends its page in chunks.
    let url = format!("http://{own}/metrics");
    let page = run_ok("curl", &["--silent", "--fail", "--noproxy", "*", url.as_str()]);
    assert!(page.contains("\nredis_up 1\n"), "{page}");
    assert!(!exporter.log_text().contains("level=error"), "{}", exporter.log_text());
    let samples = page.lines().filter_map(|line| line.strip_prefix("redis_"));
    samples.filter_map(|line| line.split(['{', ' ']).next()).map(str::to_owned).collect()
}

#[test]
fn the_redis_exporter_finds_all_that_has_a_meaning() {
    needs!("curl", "prometheus-redis-exporter", oracle());
    let cluster = Cluster::builder().nodes(1).start();
    let redis = Redis::oracle(&cluster, &[]);
    let on_redis = exported(&cluster, redis.address, 7670);
    let found = exported(&cluster, cluster.node(1).client, 7671);
    assert!(found.len() > 90, "{found:?}");
    let starts = || ABSENT.iter().flat_map(|(starts, _)| starts.iter());
    let is_excused = |name: &&String| starts().any(|start| name.starts_with(start));
    let missing: Vec<_> = on_redis.difference(&found).filter(|name| !is_excused(name)).collect();
    assert!(missing.is_empty(), "add these to INFO, or give a reason in ABSENT: {missing:?}");
    let stale: Vec<_> = found.iter().filter(is_excused).collect();
    assert!(stale.is_empty(), "remove these from ABSENT: {stale:?}");
}

#[test]
fn promtool_accepts_the_metrics() {
    needs!("curl", "promtool");
    run_ok("promtool", &["--version"]);
    let cluster = Cluster::start();
    for node in &cluster.nodes {
        let fetch = format!("curl --silent --fail --noproxy '*' http://{}/metrics", node.http);
        run_ok("bash", &["-o", "pipefail", "-c", &format!("{fetch} | promtool check metrics")]);
    }
}
