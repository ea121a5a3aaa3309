//! The procedures of `docs/operating/rollback.md`, on every backend.

use std::thread;

use serde_json::{Value as Json, json};
use warlock_tests::{Cluster, Node, Programs, eventually};

/// Runs `procedure` on a cluster of each backend. They mostly wait, so they run together.
fn on_every_backend(nodes: u16, procedure: fn(Cluster)) {
    thread::scope(|scope| {
        for kind in ["memory", "ordered", "disk", "redis"] {
            let builder = Cluster::builder()
                .nodes(nodes)
                .set("client.workers", "1")
                .set("backend.kind", &format!("{kind:?}"))
                .set("wal.segment_bytes", "1048576");
            let cluster = builder.prepare();
            let thread = thread::Builder::new().name(kind.to_owned());
            thread.spawn_scoped(scope, move || procedure(cluster)).expect("a thread starts");
        }
    });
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

fn token(node: &Node, owner: &str) -> u64 {
    let reply = node.connect().text(&["LOCK.ACQUIRE", "job", owner, "PX", "600000"]);
    reply.parse().expect("the lock is free")
}

#[test]
fn a_mistaken_flushall_is_undone() {
    on_every_backend(2, |mut cluster| {
        cluster.nodes.iter_mut().for_each(Node::start);
        cluster.await_ready();
        let mut client = cluster.node(1).connect();
        client.ok(&["SET", "page\x1b", "secret"]);
        client.ok(&["SAVE"]);
        client.ok(&["ACL", "SETUSER", "alice", "on", ">secret", "~*", "+@all"]);
        client.ok(&["AUTH", "alice", "secret"]);
        client.ok(&["INCR", "counter"]);
        client.ok(&["FLUSHALL"]);
        client.ok(&["ACL", "SETUSER", "bob", "on", ">secret"]);
        let dropped = token(cluster.node(1), "web1");
        client.ok(&["SAVE"]);
        assert_says(&run(cluster.node(1), &["log"], 1), &["stop the node first"]);
        cluster.node_mut(1).terminate();

        let node = cluster.node(1);
        let listing = run(node, &["log", "--json"], 0);
        assert_eq!(find(&listing, "INCR")["keys"], json!(["counter"]));
        let mistake = find(&listing, "FLUSHALL");
        assert_eq!(mistake["user"], "alice");
        let slot = mistake["slot"].to_string();
        let recover = ["recover", "--before", &slot, "--yes"];
        assert_says(&run(node, &recover, 1), &["n2 still runs"]);
        cluster.node_mut(2).kill();
        let report = run(cluster.node(1), &recover, 0);
        assert_says(&report, &["1 FLUSHALL", "LOCK.ACQUIRE job (for web1", "SETUSER (for bob"]);
        assert_says(&run(cluster.node(1), &recover, 1), &["reaches from slot"]);

        cluster.node_mut(1).start();
        cluster.node(2).become_newcomer(2, &cluster.node(1).peer.to_string());
        cluster.node_mut(2).start();
        cluster.await_ready();
        let mut client = cluster.node(2).connect();
        assert_eq!(client.text(&["GET", "page\x1b"]), "secret");
        assert_eq!(client.text(&["GET", "counter"]), "1");
        assert_eq!(client.text(&["ACL", "DELUSER", "alice", "bob"]), "1");
        assert!(token(cluster.node(2), "web2") > dropped);
        cluster.await_agreement();
        let old = cluster.node(1).data.join("pre-recovery-1");
        let old = old.to_str().expect("a path in UTF-8");
        assert_eq!(run(cluster.node(1), &["log", "--json", "--data_dir", old], 0), listing);
    });
}

/// The command needs more memory than the node, or its backing Redis, may allocate.
#[test]
fn a_command_that_stops_every_start_is_named_and_dropped() {
    on_every_backend(1, |mut cluster| {
        let node = cluster.node_mut(1);
        node.install(&Programs::current(), &[("RUST_BACKTRACE", "0")]);
        node.wrap(["prlimit", "--core=0", "--data=75000000"].map(str::to_owned).into());
        node.start();
        cluster.await_ready();
        let node = cluster.node_mut(1);
        let mut client = node.connect();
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
        node.start();
        cluster.await_ready();
        let mut client = cluster.node(1).connect();
        assert_eq!(client.text(&["GET", "page\x1b"]), "secret");
        assert_eq!(client.text(&["DBSIZE"]), "1");
    });
}
