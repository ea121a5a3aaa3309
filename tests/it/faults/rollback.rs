//! The procedures of `docs/operating/recovery.md`, on every backend.

use std::process::Command;
use std::{fs, thread};

use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_tests::{
    Client, Cluster, Node, Process, Programs, admin, done, eventually, operate, refused,
};

/// A deadline in the year 2100.
const DEADLINE: &str = "4102444800000";

/// Runs `procedure` for each backend, with a node that bootstraps a cluster and one that joins it.
/// A recovery mostly waits for other nodes, so the four clusters run at the same time.
fn on_every_backend(procedure: fn(&mut Node, &mut Node)) {
    let builder = Cluster::builder().nodes(8).set("client.workers", "1");
    let mut machines = builder.set("wal.segment_bytes", "1048576").prepare();
    let (pairs, _) = machines.nodes.as_chunks_mut();
    thread::scope(|scope| {
        for ([node, peer], kind) in pairs.iter_mut().zip(["memory", "ordered", "disk", "redis"]) {
            let settings = fs::read_to_string(&node.settings).expect("the settings are there");
            let (common, _) = settings.split_once("[cluster.initial_members]").expect("a founder");
            fs::write(&node.settings, format!("{common}start = \"bootstrap\"\n"))
                .expect("a file can be written");
            peer.become_newcomer(peer.id, &node.peer.to_string());
            let environment = [("WARLOCK_BACKEND_KIND", kind), ("RUST_BACKTRACE", "0")];
            node.install(&Programs::current(), &environment);
            peer.install(&Programs::current(), &environment);
            let thread = thread::Builder::new().name(kind.to_owned());
            thread.spawn_scoped(scope, move || procedure(node, peer)).expect("a thread starts");
        }
    });
}

/// Starts the node, and returns a connection once it serves.
#[track_caller]
fn start(node: &mut Node) -> Client {
    node.start();
    eventually("the node serves", || {
        let mut client = node.try_connect().map_err(|error| error.to_string())?;
        client.fate(&["DBSIZE"]).done().map(|_| client)
    })
}

/// The output of a command that ends with `code`.
#[track_caller]
fn run(node: &Node, words: &[&str], code: i32) -> String {
    let finished = node.run_another(words);
    assert_eq!(finished.code, Some(code), "{}", finished.log);
    assert!(!finished.log.contains("secret"), "{}", finished.log);
    finished.log
}

/// The first line of `warlockd log --json` that has this command.
#[track_caller]
fn find(listing: &str, command: &str) -> Json {
    let mut lines = listing.lines().filter_map(|line| serde_json::from_str::<Json>(line).ok());
    lines.find(|line| line["command"] == command).unwrap_or_else(|| panic!("{listing}"))
}

#[track_caller]
fn assert_says(output: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(output.contains(phrase), "no {phrase:?} in {output}");
    }
}

/// What `warlock-admin undo` prints, as an error if it fails.
fn undo(node: &Node, slot: u64, flags: &[&str]) -> Result<String, String> {
    let mut command = Command::new(admin());
    command.args(["--addr", &node.client.to_string(), "undo", &slot.to_string(), "--yes"]);
    command.env("WARLOCK_BACKEND_KIND", thread::current().name().expect("it names the backend"));
    let finished = Process::run(command.arg("--config").arg(&node.settings).args(flags));
    if finished.code == Some(0) { Ok(finished.log) } else { Err(finished.log) }
}

fn token(node: &Node, owner: &str) -> u64 {
    let reply = node.connect().text(&["LOCK.ACQUIRE", "job", owner, "PX", "600000"]);
    reply.parse().expect("the lock is free")
}

#[test]
fn a_mistaken_flushall_is_undone() {
    needs!("redis-server");
    on_every_backend(|node, peer| {
        let mut client = start(node);
        start(peer);
        client.ok(&["SET", "page\x1b", "secret"]);
        client.ok(&["SAVE"]);
        client.ok(&["ACL", "SETUSER", "alice", "on", ">secret", "~*", "+@all"]);
        client.ok(&["AUTH", "alice", "secret"]);
        client.ok(&["INCR", "counter"]);
        client.ok(&["FLUSHALL"]);
        client.ok(&["ACL", "SETUSER", "bob", "on", ">secret"]);
        let dropped = token(node, "web1");
        client.ok(&["SAVE"]);
        assert_says(&run(node, &["log"], 1), &["stop the node first"]);
        node.terminate();

        let listing = run(node, &["log", "--json"], 0);
        assert_eq!(find(&listing, "INCR")["keys"], json!(["counter"]));
        let mistake = find(&listing, "FLUSHALL");
        assert_eq!(mistake["user"], "alice");
        let slot = mistake["slot"].to_string();
        let recover = ["recover", "--before", &slot, "--yes"];
        assert_says(&run(node, &recover, 1), &["still runs"]);
        peer.kill();
        let report = run(node, &recover, 0);
        assert_says(&report, &["1 FLUSHALL", "LOCK.ACQUIRE job (for web1", "SETUSER (for bob"]);
        assert_says(&run(node, &recover, 1), &["reaches from slot", "already rolled back"]);

        start(node);
        peer.become_newcomer(peer.id, &node.peer.to_string());
        let mut client = start(peer);
        assert_eq!(client.text(&["GET", "page\x1b"]), "secret");
        assert_eq!(client.text(&["GET", "counter"]), "1");
        assert_eq!(client.text(&["ACL", "DELUSER", "alice", "bob"]), "1");
        assert!(token(peer, "web2") > dropped);

        let old = node.data.join("pre-recovery-1");
        assert_says(&fs::read_to_string(old.join("report.txt")).unwrap(), &["1 FLUSHALL"]);
        let old = old.to_str().expect("a path in UTF-8");
        assert_eq!(run(node, &["log", "--json", "--data_dir", old], 0), listing);
    });
}

#[test]
fn a_flush_is_undone_after_writes_snapshots_and_a_restart() {
    needs!("redis-server");
    on_every_backend(|node, _| {
        let mut client = start(node);
        let large = "x".repeat(600_000);
        let write_on = |client: &mut Client| {
            // This also makes the `disk` backend write back.
            for key in ["a", "b", "c"] {
                client.ok(&["SET", key, &large]);
            }
            client.ok(&["SAVE"]);
            client.ok(&["DEL", "a", "b", "c"]);
        };
        client.ok(&["MSET", "page", "secret", "taken", "earlier"]);
        client.ok(&["SET", "mutex", "token", "PXAT", DEADLINE]);
        client.ok(&["RPUSH", "queue", "first", "second"]);
        write_on(&mut client);
        client.ok(&["FLUSHDB"]);
        client.ok(&["ACL", "SETUSER", "bob", "on", ">secret"]);
        let dropped = token(node, "web1");
        client.ok(&["SAVE"]);
        node.kill();
        let mut client = start(node);
        let slot = eventually("the log begins after the flush", || {
            write_on(&mut client);
            let reach = node.status()?["rollback"].take();
            let slot = reach["flushes"][0]["slot"].as_u64();
            slot.filter(|_| slot < reach["oldest_slot"].as_u64()).ok_or_else(|| reach.to_string())
        });
        client.ok(&["SET", "taken", "later"]);
        let report = undo(node, slot, &["--prefix", "old:"]).expect("the flush is within reach");
        assert_says(&report, &["3 keys copied back", "1 key existed", "Redis locks: 1."]);
        let values = ["page", "taken", "old:taken"].map(|key| client.text(&["GET", key]));
        assert_eq!(values, ["secret", "later", "earlier"]);
        assert_eq!(client.text(&["PEXPIRETIME", "mutex"]), DEADLINE);
        assert_eq!(client.text(&["LINDEX", "queue", "1"]), "second");
        client.ok(&["DEL", "page"]);
        assert_says(&undo(node, slot, &[]).unwrap_err(), &["has run before", "--again"]);
        assert_eq!(client.text(&["EXISTS", "page"]), "0");
        let report = undo(node, slot, &["--again", "--match", "p*"]).expect("it is repeated");
        assert_says(&report, &["1 key copied back"]);
        client.ok(&["SELECT", "1"]);
        for keys in [&["a", "1", "b", "2"][..], &["c", "3"]] {
            client.ok(&[&["MSET"], keys].concat());
            client.ok(&["FLUSHDB"]);
        }
        let acts: Json = serde_json::from_str(&client.text(&["WARLOCK", "AUDIT", "1"])).unwrap();
        let smaller = acts[0]["slot"].as_u64().expect("a flush is audited");
        eventually("the smaller flush is undone", || undo(node, smaller, &[]));
        assert_eq!(["a", "c"].map(|key| client.text(&["EXISTS", key])), ["0", "1"]);
        node.terminate();

        assert_eq!(find(&run(node, &["log", "--json"], 0), "FLUSHDB")["slot"], slot);
        let report = run(node, &["recover", "--before", &slot.to_string(), "--yes"], 0);
        assert_says(&report, &["3 FLUSHDB", "Repeat them"]);
        assert_eq!(start(node).text(&["GET", "page"]), "secret");
        assert!(token(node, "web2") > dropped);
    });
}

#[test]
fn an_undo_evicts_only_with_consent() {
    let cluster = Cluster::builder().nodes(1).set("backend.memory_max", "8000000").start();
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    let fill = "for i = 1, 500 do redis.call('SET', ARGV[1] .. i, string.rep('x', 10000)) end";
    client.ok(&["EVAL", fill, "0", "old:"]);
    client.ok(&["FLUSHALL"]);
    client.ok(&["EVAL", fill, "0", "new:"]);
    let slot = eventually("the flush is kept", || {
        let reach = node.status()?["rollback"].take();
        reach["flushes"][0]["slot"].as_u64().ok_or_else(|| reach.to_string())
    });
    let (slot, settings) = (slot.to_string(), node.settings.to_str().unwrap());
    let words = ["undo", &slot, "--yes", "--config", settings];
    assert_says(&refused(node, &words), &["the keys need about", "--evict"]);
    assert_eq!(client.text(&["DBSIZE"]), "500");
    assert_says(&done(node, &[&words[..], &["--evict"]].concat()), &["500 keys copied back"]);
    client.ok(&["FLUSHDB"]);
    // An undo finds later flushes by this text.
    assert_says(&client.text(&["WARLOCK", "AUDIT", "1"]), &["\"FLUSHDB", "database 0 "]);
}

#[test]
fn an_undo_names_the_writes_of_a_transaction_that_has_flushed() {
    let cluster = Cluster::builder().nodes(1).start();
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    for line in ["SET a 1", "MULTI", "SWAPDB 0 1", "FLUSHALL", "EXEC"] {
        client.ok(&Vec::from_iter(line.split(' ')));
    }
    let slot = eventually("the flush is listed", || {
        let list: Json = serde_json::from_str(&done(node, &["--json", "undo"])).unwrap();
        list["flushes"][0]["slot"].as_u64().ok_or_else(|| list.to_string())
    });
    let settings = node.settings.to_str().unwrap();
    let output = operate(node, &["undo", &slot.to_string(), "--yes", "--config", settings]);
    assert_says(&String::from_utf8_lossy(&output.stdout), &["left out: whatever was written"]);
    assert_eq!(output.status.code(), Some(9));
}

/// The command needs more memory than the node, or its backing Redis, may allocate.
#[test]
fn a_command_that_stops_every_start_is_named_and_dropped() {
    needs!("redis-server");
    on_every_backend(|node, _| {
        node.wrap(["prlimit", "--core=0", "--data=75000000"].map(str::to_owned).into());
        let mut client = start(node);
        client.ok(&["SET", "page\x1b", "secret"]);
        let fatal = match node.data.join("side").exists() {
            true => ["SETRANGE", "large", "134000000", "secret"],
            false => ["EVAL", "return #string.rep(ARGV[1], 10000000)", "0", "secret"],
        };
        client.send(&fatal).expect("the node lives");
        eventually("the node names the command", || {
            if !node.is_live() {
                node.finish();
                node.start();
            }
            let log = node.log_text();
            log.contains(fatal[0]).then_some(()).ok_or(log)
        });
        node.kill();
        let slot = find(&run(node, &["log", "--json"], 0), fatal[0])["slot"].to_string();
        let named = [&*format!("while applying slot {slot}, "), fatal[0]];
        assert_says(&node.log_text(), &named);
        assert!(!node.log_text().contains("secret"));
        assert_says(&run(node, &["log"], 0), &["default SET \"page\\x1b\""]);
        let attempts = [(); 2].map(|()| node.run_another(&["recover", "--yes"]).log);
        assert_says(&attempts[1], &named);

        assert_says(&run(node, &["recover", "--before", &slot, "--yes"], 0), &[fatal[0]]);
        // The threads that read from an engine do not fit into the limit.
        node.wrap(Vec::new());
        let mut client = start(node);
        assert_eq!(client.text(&["GET", "page\x1b"]), "secret");
        assert_eq!(client.text(&["DBSIZE"]), "1");
    });
}

#[test]
fn a_rollback_past_the_first_password_does_not_open_the_cluster() {
    let mut cluster = Cluster::builder().nodes(1).set("security.protected", "\"off\"").start();
    let node = cluster.node_mut(1);
    let mut client = node.connect();
    client.ok(&["SET", "k", "v"]);
    client.ok(&["INCR", "mistake"]);
    client.ok(&["CONFIG", "SET", "requirepass", "horse"]);
    node.terminate();
    let slot = find(&run(node, &["log", "--json"], 0), "INCR")["slot"].to_string();
    assert_says(&run(node, &["recover", "--before", &slot, "--yes"], 0), &["protected mode"]);
    assert!(start(node).text(&["CONFIG", "GET", "protected-mode"]).contains("yes"));
}
