//! The way back to a real Redis or Valkey.
//!
//! `REDIS7_SERVER`, `REDIS8_SERVER` and `VALKEY_SERVER` name further servers to try, and
//! `WARLOCK_SIDE_PROGRAM` another backing Redis.

mod boundaries;
mod keys;
mod readers;
mod servers;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{env, fs};

use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Client, Cluster, Node, Redis, Secured, done, eventually, operate, refused};

/// A program, and the value of `--for` that keeps all that it can hold.
struct Server {
    program: PathBuf,
    dialect: &'static str,
}

impl Server {
    /// Debian's Redis 7.0 comes first.
    fn all() -> Vec<Self> {
        let newer = [
            ("REDIS7_SERVER", "redis-7.2"),
            ("REDIS8_SERVER", "redis-8.8"),
            ("VALKEY_SERVER", "valkey-9.1"),
        ];
        let newer = newer.into_iter().filter_map(|(variable, dialect)| {
            Some(Self { program: env::var_os(variable)?.into(), dialect })
        });
        [Self { program: "redis-server".into(), dialect: "redis-7.0" }]
            .into_iter()
            .chain(newer)
            .collect()
    }

    fn has_field_deadlines(&self) -> bool {
        !self.dialect.starts_with("redis-7")
    }

    /// Runs its command-line client against a node.
    fn cli(&self, node: &Node, words: &[&str]) -> Output {
        let name = self.program.file_name().unwrap().to_str().unwrap().replace("server", "cli");
        let mut command = Command::new(self.program.with_file_name(name));
        command.args(["-h", &node.client.ip().to_string(), "-p", &node.client.port().to_string()]);
        command.args(words).output().unwrap()
    }
}

fn cluster(kind: &str) -> Cluster {
    let mut builder = Cluster::builder().set("backend.kind", &format!("{kind:?}"));
    if let (Ok(program), "redis") = (env::var("WARLOCK_SIDE_PROGRAM"), kind) {
        builder = builder.set("backend.program", &format!("{program:?}"));
    }
    builder.start()
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.directory().join(name).display().to_string()
}

/// Replaces the data of `redis` with that of a file, which is read as at a start.
fn load(redis: &mut Redis, file: &str) {
    fs::copy(file, redis.directory.join("dump.rdb")).unwrap();
    redis.run("FUNCTION FLUSH; DEBUG RELOAD NOSAVE");
}

/// Small and large values of every type.
fn fill(redis: &mut Redis) {
    redis.run(
        "SET text hello; SET number -70000 EX 1000; SETRANGE long 1200000 x; PFADD count a b; \
         SET date v PXAT 4102444800123; RPUSH list a 1 -5000; SADD numbers 1 -2 70000; \
         SADD set a b; HSET hash f v n 1; EXPIRE hash 1000; ZADD sorted 1.5 a -inf b 1e300 c; \
         XADD stream 1-5 f v; XADD stream 2-0 g w f 7; XADD stream 3-0 f x; XADD stream 4-0 f y; \
         XGROUP CREATE stream readers 0; XREADGROUP GROUP readers me COUNT 2 STREAMS stream >; \
         XREADGROUP GROUP readers you COUNT 1 STREAMS stream >; XDEL stream 4-0; \
         XGROUP CREATECONSUMER stream readers idle; XGROUP CREATE stream late $; \
         XGROUP CREATE empty readers $ MKSTREAM; GEOADD places 13.4 52.5 berlin; \
         SELECT 15; SET far away; SELECT 0",
    );
    let large = "for i = 1, 700 do local name = 'element-\\0\\255' .. i \
                 redis.call('RPUSH', 'l', name) redis.call('SADD', 's', name) \
                 redis.call('HSET', 'h', name, i) redis.call('ZADD', 'z', i / 7, name) \
                 redis.call('XADD', 'x', '*', 'f', name) redis.call('PFADD', 'p', name) end \
                 redis.call('SET', 'binary\\0\\255\\r\\n', '') redis.call('SET', '', 'no name')";
    redis.client.ok(&["EVAL", large, "0"]);
    let library = "#!lua name=mine\nredis.register_function('f', function() return 1 end)";
    redis.client.ok(&["FUNCTION", "LOAD", library]);
}

/// What a real server says of all its data.
fn contents(client: &mut Client) -> Vec<String> {
    let deadlines = ["number", "date", "hash", "text"].map(|key| format!("PEXPIRETIME {key}"));
    let questions = "DBSIZE; DEBUG DIGEST; DEBUG DIGEST-VALUE long l s h z x stream count p; \
                     XINFO STREAM stream FULL; XINFO STREAM empty FULL; XINFO GROUPS stream; \
                     FUNCTION LIST WITHCODE";
    let questions = questions.split(';').chain(deadlines.iter().map(String::as_str));
    // An import cannot set the times of consumers, and nodes are the server's own business.
    let unstable = ["radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time"];
    let answer = |question: &str| {
        let answer = client.text(&Vec::from_iter(question.split_whitespace()));
        let mut last = "";
        let words =
            answer.split(' ').filter(|it| !unstable.contains(&std::mem::replace(&mut last, it)));
        format!("{question}: {}", Vec::from_iter(words).join(" "))
    };
    questions.map(answer).collect()
}

fn there_and_back(kind: &str) {
    let cluster = cluster(kind);
    let (file, mut client) = (path(&cluster, "export.rdb"), cluster.node(1).connect());
    for (number, server) in (1..).zip(Server::all()) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        fill(&mut redis);
        let expected = contents(&mut redis.client);
        client.ok(&["FLUSHALL"]);
        client.ok(&["FUNCTION", "FLUSH"]);
        done(cluster.node(1), &["import", &redis.url]);
        let summary =
            done(cluster.node(2), &["export", &file, "--overwrite", "--for", server.dialect]);
        assert!(summary.contains("22 keys, 1 function library"), "{summary}");
        load(&mut redis, &file);
        assert_eq!(contents(&mut redis.client), expected, "{}", server.dialect);
        fs::remove_file(&file).unwrap();
        let fetched = server.cli(cluster.node(1 + number % 3), &["--rdb", &file]);
        assert!(fetched.status.success(), "{fetched:?}");
        if server.dialect == "redis-7.0" {
            assert!(fs::read(&file).unwrap().starts_with(b"REDIS0011"));
            continue;
        }
        load(&mut redis, &file);
        assert_eq!(contents(&mut redis.client), expected, "{}", server.dialect);
        assert!(server.cli(cluster.node(3), &["--functions-rdb", &file]).status.success());
        load(&mut redis, &file);
        assert_eq!(
            [&["DBSIZE"][..], &["FCALL", "f", "0"]].map(|it| redis.client.text(it)),
            ["0", "1"]
        );
    }
}

#[test]
fn every_type_comes_back_unchanged_from_memory() {
    needs!("redis-cli", "redis-server");
    there_and_back("memory");
}

#[test]
fn every_type_comes_back_unchanged_from_ordered() {
    needs!("redis-cli", "redis-server");
    there_and_back("ordered");
}

#[test]
fn every_type_comes_back_unchanged_from_disk() {
    needs!("redis-cli", "redis-server");
    there_and_back("disk");
}

#[test]
fn every_type_comes_back_unchanged_from_a_backing_redis() {
    needs!("redis-cli", "redis-server");
    there_and_back("redis");
}

/// `kind count` of all that a summary calls left out.
fn left_out(summary: &str) -> Vec<String> {
    let summary: Json = serde_json::from_str(summary).unwrap();
    let all = summary["left_out"].as_array().unwrap().iter();
    all.map(|it| format!("{} {}", it["kind"].as_str().unwrap(), it["count"])).collect()
}

#[test]
fn the_summary_names_what_redis_cannot_hold() {
    needs!("redis-cli", "redis-server");
    let cluster = Cluster::start();
    let (node, file) = (cluster.node(1), path(&cluster, "export.rdb"));
    let mut client = node.connect();
    let session = client.text(&["SESSION.OPEN", "600000"]);
    client.ok(&["SET", "bound", "v", "SESSION", &session]);
    client.ok(&["LOCK.ACQUIRE", "lock", "me", "PX", "600000"]);
    client.ok(&["HSET", "h", "a", "1", "b", "2"]);
    client.ok(&["HPEXPIREAT", "h", "4102444800123", "FIELDS", "1", "a"]);
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]);
    let lost = ["locks 1", "sessions 1", "session_keys 1", "field_deadlines 1", "settings 1"];
    assert!(refused(node, &["export", &file]).contains("1 hash field deadline"));
    let partial = operate(node, &["--json", "export", &file, "--for", "redis-7.2"]);
    assert_eq!(left_out(&String::from_utf8_lossy(&partial.stdout)), lost);
    assert_eq!(partial.status.code(), Some(9));
    assert!(refused(node, &["export", &file]).contains("already exists"));
    let fetched = path(&cluster, "fetched.rdb");
    assert!(Server::all()[0].cli(node, &["--rdb", &fetched]).status.success());
    assert!(fs::read(&fetched).unwrap().starts_with(b"REDIS0012"), "it keeps field deadlines");
    let backup = path(&cluster, "all.backup");
    done(node, &["backup", &backup]);
    for (number, server) in (1..).zip(Server::all()) {
        let mut redis = Redis::of_program(&server.program, &cluster, number, &[]);
        let piped = operate(node, &["export", "-", "--from", &backup, "--for", server.dialect]);
        let summary = String::from_utf8_lossy(&piped.stderr);
        assert_eq!(summary.contains("--for redis-8"), !server.has_field_deadlines(), "{summary}");
        fs::write(&file, &piped.stdout).unwrap();
        load(&mut redis, &file);
        assert_eq!(redis.client.text(&["KEYS", "*"]), "[h]");
        if server.has_field_deadlines() {
            let deadlines = redis.client.text(&["HPEXPIRETIME", "h", "FIELDS", "2", "a", "b"]);
            assert_eq!(deadlines, "[4102444800123 -1]");
        }
        let log = fs::read_to_string(redis.directory.join("redis.log")).unwrap();
        assert!(log.contains("left out: 1 native lock"), "{log}");
    }
    let (bytes, other) = (fs::read(&backup).unwrap(), path(&cluster, "other.rdb"));
    fs::write(&backup, &bytes[..bytes.len() - 1]).unwrap();
    assert!(refused(node, &["export", &other, "--from", &backup]).contains("backup-damaged"));
    assert!(!Path::new(&other).exists() && !Path::new(&format!("{other}.partial")).exists());
}

#[test]
fn a_secured_cluster_exports_over_tls_and_records_it() {
    needs!("redis-cli");
    let secured = Secured::new(Cluster::start());
    let (node, file) = (secured.cluster.node(2), path(&secured.cluster, "export.rdb"));
    secured.exec("SETRANGE k 500000 v");
    secured.exec("ACL SETUSER saver on >sesame %R~* +sync +replconf +acl|list");
    assert!(left_out(&secured.done(&["--json", "export", &file])).contains(&"users 1".to_owned()));
    let login = ["--tls", "--cacert", &secured.ca, "--user", "saver", "--pass", "sesame"];
    let fetched = Server::all()[0].cli(node, &[&login[..], &["--rdb", &file]].concat());
    assert!(fetched.status.success() && fs::read(&file).unwrap().len() > 500_000, "{fetched:?}");
    eventually("the audit trail has it", || {
        let trail = secured.done(&["audit"]);
        trail
            .lines()
            .any(|it| it.contains("saver") && it.contains("SYNC"))
            .then_some(())
            .ok_or(trail)
    });
}
