//! Moving in from a real Redis.

mod killed;
mod secured;
mod sources;

use std::fs;
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value as Json;
use warlock_support::needs;
use warlock_tests::{Cluster, Process, Redis, admin, eventually, operate, refused};

/// Small and large values of every type.
fn fill(redis: &mut Redis) {
    redis.run(
        "SET text hello; SET number -70000 EX 1000; SETRANGE long 300000 x; PFADD count a b; \
             RPUSH list a 1 -5000; SADD numbers 1 -2 70000; SADD set a b; HSET hash f v n 1; \
             EXPIRE hash 1000; ZADD sorted 1.5 a -inf b 1e300 c; XADD stream 1-1 f v; \
             XADD stream 2-0 g w; XADD stream 3-0 f x; XGROUP CREATE stream readers 0; \
             XREADGROUP GROUP readers me COUNT 2 STREAMS stream >; XDEL stream 1-1; \
             XGROUP CREATE empty readers $ MKSTREAM; SELECT 15; SET far away; SELECT 0",
    );
    let large = "for i = 1, 20000 do local name = 'element-' .. i \
                     redis.call('RPUSH', 'l', name) redis.call('SADD', 's', name) \
                     redis.call('HSET', 'h', name, i) redis.call('ZADD', 'z', i / 7, name) \
                     redis.call('XADD', 'x', '*', 'f', name) end";
    redis.client.ok(&["EVAL", large, "0"]);
}

/// Exit status and summary of an import.
fn import(cluster: &Cluster, words: &[&str]) -> (i32, Json) {
    let output = operate(cluster.node(1), &[&["--json", "import"], words].concat());
    let complaint = || String::from_utf8_lossy(&output.stderr).into_owned();
    let summary = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| complaint().into());
    (output.status.code().expect("no signal ends it"), summary)
}

/// `reason count key` of each entry of a tally, in the order of the alphabet.
fn reasons(tally: &Json) -> Vec<String> {
    let line = |it: &Json| format!("{} {} {}", it["reason"], it["count"], it["examples"][0]["key"]);
    let lines =
        tally.as_array().expect("a tally is a list").iter().map(|it| line(it).replace('"', ""));
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    lines
}

#[test]
fn every_type_arrives_by_every_way_and_differences_are_found() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    let (url, mut client) = (redis.url.clone(), cluster.node(2).connect());
    fill(&mut redis);
    let ways = [
        ("CONFIG SET repl-diskless-sync yes", "replication"),
        ("CONFIG SET repl-diskless-sync no", "replication"),
        ("ACL SETUSER default -psync", "scan"),
    ];
    for (setting, method) in ways {
        redis.run(setting);
        client.ok(&["FLUSHALL"]);
        let (code, summary) = import(&cluster, &[&url, "--verify"]);
        assert_eq!((code, &summary["method"]), (9, &method.into()), "{summary}");
        assert_eq!(reasons(&summary["skipped"]), ["pending_deleted 1 stream"]);
        assert!(summary["keys"] == 17 && summary["verified"]["equal"] == true, "{summary}");
    }
    assert!(refused(cluster.node(1), &["import", &url]).contains("not empty"));
    assert!(refused(cluster.node(1), &["import", &url, "--replace", "--follow"]).contains("PSYNC"));
    let itself = format!("redis://{}", cluster.addresses()[1]);
    assert!(refused(cluster.node(1), &["import", &itself, "--replace"]).contains("is a node of"));
    assert!(refused(cluster.node(1), &["import", "no-such.rdb"]).contains("cannot read no-such"));
    for change in ["DEL text", "SET more 1", "SET set 1", "LSET l 19999 x", "PERSIST hash"] {
        client.ok(&change.split(' ').collect::<Vec<_>>());
    }
    let (code, summary) = import(&cluster, &[&url, "--verify-only"]);
    let expected = [
        "extra 1 more",
        "missing 1 text",
        "other_contents 1 l",
        "other_ttl 1 hash",
        "other_type 1 set",
    ];
    assert_eq!(reasons(&summary["verified"]["differences"]), expected);
    assert_eq!(code, 10);
    let (code, summary) = import(&cluster, &[&url, "--replace", "--verify"]);
    assert_eq!(reasons(&summary["verified"]["differences"]), ["extra 1 more"]);
    assert_eq!(code, 9);
}

#[test]
fn a_file_names_what_it_skips_and_a_damaged_one_changes_nothing() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &["--databases", "20"]);
    let library = "#!lua name=mine\nredis.register_function('f', function() return 1 end)";
    redis.client.ok(&["FUNCTION", "LOAD", library]);
    redis.run("DEBUG SET-ACTIVE-EXPIRE 0; DEBUG POPULATE 20000; SET old 1 PX 1; SET n 1");
    redis.run(&format!("XGROUP CREATE odd {} $ MKSTREAM", "g".repeat(1025)));
    redis.run("SELECT 16; SET beyond 1; SAVE");
    let path = redis.directory.join("dump.rdb");
    let (name, bytes) = (path.to_str().unwrap(), fs::read(&path).unwrap());
    let mut client = cluster.node(2).connect();
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    assert!(refused(cluster.node(1), &["import", name]).contains("ends too early"));
    assert_eq!(client.text(&["DBSIZE"]), "0");
    fs::write(&path, &bytes).unwrap();
    let (code, summary) = import(&cluster, &[name]);
    let expected = ["database 1 beyond", "expired 1 old", "key_refused 1 odd"];
    assert_eq!(reasons(&summary["skipped"]), expected);
    assert!(code == 9 && summary["keys"] == 20_001, "{summary}");
    assert_eq!(client.text(&["DBSIZE"]), "20001");
    assert_eq!(client.text(&["FCALL", "f", "0"]), "1");
    // An append-only file goes on with commands; this one renews a key whose time is over.
    let tail = "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n*2\r\n$7\r\nPERSIST\r\n$3\r\nold\r\n\
                *1\r\n$4\r\nNOPE\r\n*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
    fs::write(&path, [&bytes, tail.as_bytes()].concat()).unwrap();
    let (_, summary) = import(&cluster, &[name, "--replace"]);
    assert!(reasons(&summary["skipped"]).contains(&"write_refused 1 ".to_owned()), "{summary}");
    assert_eq!([client.text(&["GET", "n"]), client.text(&["TTL", "old"])], ["2", "-1"]);
}

#[test]
fn passwords_are_used_and_never_shown() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("SET k v; ACL SETUSER mover on >se@cret +@all ~*; CONFIG SET requirepass other");
    assert!(refused(cluster.node(1), &["import", &redis.url]).contains("wants a password"));
    let login = |login: &str| redis.url.replace("//", &format!("//{login}@"));
    assert!(!refused(cluster.node(1), &["import", &login(":secret")]).contains("cret"));
    let (code, summary) = import(&cluster, &[&login("mover:se%40cret"), "--verify"]);
    assert!(code == 0 && !summary.to_string().contains("cret"), "{summary}");
}

#[test]
fn what_is_meant_for_the_cluster_does_not_reach_the_source() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("SET precious 1");
    let words = ["--addr", &redis.address.to_string(), "exec", "FLUSHALL"];
    assert_eq!(Command::new(admin()).args(words).output().unwrap().status.code(), Some(3));
    assert_eq!(redis.client.text(&["DBSIZE"]), "1");
}

#[test]
fn each_write_is_followed_once_while_nodes_are_killed() {
    needs!("redis-server");
    let mut cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("DEBUG POPULATE 200000; SET session me EX 600");
    let first = cluster.master();
    let mut command = Command::new(admin());
    command.args(["--addr", &cluster.node(first).client.to_string(), "import", &redis.url]);
    command.args(["--follow", "--verify"]);
    let follower = Process::start(&mut command, &redis.directory.join("import.log"));
    let write = "for i = 1, 200 do redis.call('INCR', 'n') redis.call('RPUSH', 'queue', i) end \
                 redis.call('LPOP', 'queue', 150) redis.call('EXPIRE', 'session', 600) \
                 redis.call('PUBLISH', 'news', 'x')";
    let mut write_until = |what: &str, is_so: &mut dyn FnMut() -> bool| {
        // A writer without an end would outrun a slow cluster.
        let mut writes = std::iter::repeat_n(["EVAL", write, "0"], 150);
        eventually(what, || {
            if let Some(words) = writes.next() {
                redis.client.ok(&words);
            }
            if is_so() { Ok(()) } else { Err(follower.log_text()) }
        });
    };
    let mut client = cluster.node(first).connect();
    write_until("the copy has begun", &mut || client.text(&["DBSIZE"]) != "0");
    cluster.node_mut(first).kill();
    cluster.node_mut(first).start();
    write_until("it is level", &mut || follower.log_text().contains("level: "));
    cluster.await_ready();
    let second = cluster.master();
    let another = refused(cluster.node(second), &["import", &redis.url, "--replace"]);
    assert!(another.contains("another import is under way"), "{another}");
    write_until("there is more to follow", &mut || true);
    cluster.node_mut(second).kill();
    write_until("there is more to follow", &mut || true);
    follower.signal(Signal::INT);
    let finished = follower.finish();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    assert!(finished.log.contains("both sides are equal"), "{}", finished.log);
    let mut client = cluster.node(cluster.others(second)[0]).connect();
    assert_eq!(client.text(&["GET", "n"]), redis.client.text(&["GET", "n"]));
    let ttl = client.text(&["TTL", "session"]);
    assert!(ttl.parse::<u64>().unwrap() <= 601, "{ttl}");
}

#[test]
fn keys_outlive_their_time_until_the_writes_that_use_them_have_arrived() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    let mut client = cluster.node(1).connect();
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-random"]);
    assert!(refused(cluster.node(1), &["import", &redis.url]).contains("evicts"));
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    redis.run("SET month 1 EX 2600000");
    let follower = level(&cluster, &redis, &[]);
    let held: u64 = client.text(&["TTL", "month"]).parse().unwrap();
    assert!(held > 100 * 2_600_000, "an import may take a month");
    follower.signal(Signal::STOP);
    redis.run(
        "MULTI; RPUSH in job more; PEXPIRE in 50; LMOVE in out LEFT LEFT; SET beat 1 PX 50; \
         INCR beat; PERSIST beat; EXEC",
    );
    eventually("the time is up", || match &redis.client.text(&["EXISTS", "in"])[..] {
        "0" => Ok(()),
        other => Err(other.to_owned()),
    });
    follower.signal(Signal::CONT);
    follower.signal(Signal::INT);
    assert_eq!(follower.finish().code, Some(0));
    let found = [["LPOP", "out"], ["GET", "beat"], ["EXISTS", "in"]].map(|it| client.text(&it));
    assert_eq!(found, ["job", "2", "0"]);
    assert!((2_500_000..=2_600_001).contains(&client.text(&["TTL", "month"]).parse().unwrap()));
}

/// An import that has followed until it is level.
fn level(cluster: &Cluster, redis: &Redis, options: &[&str]) -> Process {
    let mut command = Command::new(admin());
    command.args(["--addr", &cluster.node(1).client.to_string(), "import", &redis.url, "--follow"]);
    let log = redis.directory.join("import.log");
    fs::write(&log, "").expect("the log of the last import is emptied");
    let follower = Process::start(command.args(options), &log);
    eventually("it is level", || {
        if follower.log_text().contains("level: ") { Ok(()) } else { Err(follower.log_text()) }
    });
    follower
}

#[test]
fn no_import_ends_well_after_either_side_has_become_unfit() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    let mut client = cluster.node(1).connect();
    let end = |follower: Process, code, words| {
        follower.signal(Signal::INT);
        let finished = follower.finish();
        assert!(finished.code == Some(code) && finished.log.contains(words), "{}", finished.log);
        assert!(!finished.log.contains("nothing was skipped"), "{}", finished.log);
    };
    redis.run("SET k v");
    let follower = level(&cluster, &redis, &[]);
    client.ok(&["FLUSHALL"]);
    end(follower, 4, "another client has changed");
    client.ok(&["SET", "lock", "me", "NX"]);
    let follower = level(&cluster, &redis, &["--replace"]);
    redis.run("FLUSHALL");
    end(follower, 9, "unrelated keys");
    assert_eq!(client.text(&["GET", "lock"]), "me");
    let follower = level(&cluster, &redis, &["--replace"]);
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-random"]);
    end(follower, 4, "evicts keys");
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    redis.run("REPLICAOF 127.0.0.1 1");
    assert!(refused(cluster.node(1), &["import", &redis.url, "--replace"]).contains("cut off"));
}

#[test]
fn a_scan_beside_a_writer_says_that_the_source_has_changed() {
    needs!("redis-server");
    let cluster = Cluster::start();
    let mut redis = Redis::start(&cluster, &[]);
    redis.run("DEBUG POPULATE 30000");
    let mut command = Command::new(admin());
    command.args(["--addr", &cluster.node(1).client.to_string(), "import", &redis.url, "--scan"]);
    let mut scan = Process::start(&mut command, &redis.directory.join("import.log"));
    while scan.is_running() {
        redis.run("RENAME key:0 moved; RENAME moved key:0");
    }
    let finished = scan.finish();
    assert!(finished.code == Some(10) && finished.log.contains("has changed"), "{}", finished.log);
}
