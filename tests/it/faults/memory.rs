//! More data than the nodes have memory for.

use serde_json::Value as Json;
use warlock_resp::Value;
use warlock_support::needs;
use warlock_tests::{Cluster, Fate, done, eventually};

const MEMORY_MAX: u64 = 4_000_000;

#[test]
fn what_grows_is_refused_and_the_rest_goes_on() {
    let mut cluster = Cluster::builder().set("backend.memory_max", &MEMORY_MAX.to_string()).start();
    let mut client = cluster.node(2).connect();
    let value = "x".repeat(50_000);
    let mut stored = 0;
    let refused = loop {
        match client.fate(&["SET", &format!("upload:{stored}"), &value]) {
            Fate::Done(_) => stored += 1,
            other @ (Fate::NotExecuted(_) | Fate::Unknown(_)) => break other,
        }
        assert!(stored < 1000, "nothing is refused");
    };
    let Fate::NotExecuted(text) = refused else { panic!("{refused:?}") };
    assert!(text.starts_with("OOM memory (backend.memory_max) full"), "{text}");
    // The log may refuse before this node has the others' reports. Only a node can name them.
    let named = "OOM memory (backend.memory_max) full on n1, n2, n3: ";
    eventually("the refusal names the nodes", || match client.fate(&["SET", "more", &value]) {
        Fate::NotExecuted(text) if text.starts_with(named) => Ok(()),
        other @ (Fate::Done(_) | Fate::NotExecuted(_) | Fate::Unknown(_)) => {
            Err(format!("{other:?}"))
        }
    });
    // A long value takes up to a fifth more than its bytes.
    let fitting = MEMORY_MAX / 60_000..=MEMORY_MAX / 50_000;
    assert!(fitting.contains(&stored), "{stored} were stored");
    let status = cluster.node(1).status().unwrap();
    assert_eq!(status["nodes"][0]["memory_full"].as_bool(), Some(true), "{status}");

    // Together they have to start with what they held together.
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    cluster.await_ready();
    let mut client = cluster.node(3).connect();
    eventually("it is still full", || match client.fate(&["APPEND", "upload:0", "more"]) {
        Fate::NotExecuted(text) if text.starts_with("OOM ") => Ok(()),
        other @ (Fate::Done(_) | Fate::NotExecuted(_) | Fate::Unknown(_)) => {
            Err(format!("{other:?}"))
        }
    });
    assert_eq!(client.ok(&["STRLEN", "upload:1"]), Value::Integer(50_000));
    assert_eq!(client.ok(&["EXPIRE", "upload:1", "1000"]), Value::Integer(1));
    for number in 2..5 {
        assert_eq!(client.ok(&["DEL", &format!("upload:{number}")]), Value::Integer(1));
    }
    eventually("there is memory again", || client.fate(&["SET", "upload:2", &value]).done());
    cluster.await_agreement();
}

#[test]
fn a_feed_gives_way_to_data_and_status_shows_both() {
    let builder = Cluster::builder().nodes(1);
    let cluster = builder.set("backend.memory_max", &MEMORY_MAX.to_string()).start();
    let node = cluster.node(1);
    let mut client = node.connect();
    client.ok(&["FEED.CREATE", "carts\x1b", "PREFIX", "cart:", "VALUES"]);
    let value = "x".repeat(30_000);
    for number in 0..110 {
        client.ok(&["SET", &format!("cart:{number}"), &value]);
    }
    client.ok(&["LOCK.ACQUIRE", "report", "me", "PX", "600000"]);

    let status: Json = serde_json::from_str(&done(node, &["--json", "status"])).unwrap();
    let bytes = |part: &str| status["memory"][format!("{part}_bytes")].as_u64().unwrap();
    let parts = ["keys", "feeds", "object_history", "locks", "other"].map(bytes);
    assert_eq!(parts.iter().sum::<u64>(), bytes("used"));
    assert_eq!(bytes("max"), MEMORY_MAX);
    assert!(bytes("keys") > 3_300_000 && bytes("feeds") > 0 && bytes("locks") > 0, "{status}");
    assert_eq!(status["memory"]["largest_feeds"][0]["bytes"], bytes("feeds"));
    let text = done(node, &["status"]);
    assert!(text.contains(" of 3.8 MiB: keys 3."), "{text}");
    assert!(text.contains(r"feed 'carts\x1b' in database 0"), "{text}");
}

#[test]
fn locks_and_leases_are_granted_beside_a_full_queue() {
    needs!("redis-server");
    for backend in ["memory", "redis"] {
        let builder = Cluster::builder().set("backend.kind", &format!("{backend:?}"));
        let mut cluster = builder.set("backend.memory_max", &MEMORY_MAX.to_string()).start();
        let (mut client, job) = (cluster.node(2).connect(), "x".repeat(500_000));
        eventually("the queue is full", || {
            let fate = client.fate(&["EVAL", "redis.call('rpush', 'jobs', ARGV[1])", "0", &job]);
            let is_full =
                |it: &Fate| matches!(it, Fate::NotExecuted(text) if text.starts_with("OOM"));
            let are_both = is_full(&fate) && is_full(&client.fate(&["RPUSH", "jobs", "1"]));
            are_both.then_some(()).ok_or_else(|| format!("{fate:?}"))
        });
        for line in [
            "LOCK.ACQUIRE native web PX 60000",
            "SESSION.OPEN 60000",
            "SET lock token NX PX 60000",
            "SET lock token XX PX 60000",
            "ETCD.LEASE GRANT 7 60",
            "ETCD.TXN PUT leader pg1 LEASE 7",
        ] {
            assert_ne!(
                client.ok(&Vec::from_iter(line.split(' '))),
                Value::Null,
                "{backend}: {line}"
            );
        }
        cluster.await_agreement();
    }
}

#[test]
fn a_burst_stays_near_the_limit_of_a_backing_redis_and_overwrites_pass() {
    const VALUE_BYTES: usize = 100_000;
    needs!("redis-server");
    let builder = Cluster::builder().set("backend.kind", "\"redis\"");
    let mut cluster = builder.set("backend.memory_max", &MEMORY_MAX.to_string()).start();
    let (mut client, value) = (cluster.node(2).connect(), "x".repeat(VALUE_BYTES));
    // Sends these lines 150 times, with a number for each `@`. Returns how many rounds were taken.
    let mut burst = |lines: &[&str]| {
        client.ok(&["FLUSHALL"]);
        eventually("there is room", || client.fate(&["SET", "source", &value]).done());
        let command = |line: &str, number: usize| {
            Vec::from_iter(line.split(' ').map(|word| word.replace('@', &number.to_string())))
        };
        let commands = (0..150).flat_map(|it| lines.iter().map(move |line| command(line, it)));
        let replies = client.pipeline(&Vec::from_iter(commands)).unwrap();
        let errors = replies.chunks(lines.len()).filter_map(|round| {
            round.iter().find_map(|it| if let Value::Error(text) = it { Some(text) } else { None })
        });
        150 - errors.inspect(|text| assert!(text.starts_with("OOM "), "{text}")).count()
    };
    assert_eq!(burst(&[&format!("SET same {value}")]), 150);
    let set = format!("SET key@ {value}");
    let script = format!("EVAL redis.call('set',KEYS[1],('x'):rep({VALUE_BYTES})) 1 key@");
    let range = format!("SETRANGE key@ {VALUE_BYTES} x");
    for lines in
        [&[&*set][..], &["MULTI", &set, "EXEC"], &[&script], &[&range], &["COPY source key@"]]
    {
        let stored = (burst(lines) * VALUE_BYTES) as u64;
        assert!((MEMORY_MAX / 8..=MEMORY_MAX).contains(&stored), "{:.20}: {stored}", lines[0]);
    }
    cluster.await_agreement();
}
