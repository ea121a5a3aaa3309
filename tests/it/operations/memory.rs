//! The memory of a node's process, compared with its data and its limit.

use std::fs;

use warlock_support::needs;
use warlock_tests::{Client, Cluster, Node, eventually, text};

const MIB: u64 = 1024 * 1024;
const LIMIT: u64 = 64 * MIB;

/// Writes a megabyte. The loop moves it from the core to the thread `applier`.
const FILL: &str = "for i = 1, ARGV[2] do end \
                    for i = 1, 128 do redis.call('SETRANGE', ARGV[1] .. ':' .. i, 8000, 'x') end";

/// A cache whose process may allocate 150 MB.
fn cache() -> Cluster {
    let builder = Cluster::builder().nodes(1).set("backend.memory_max", &LIMIT.to_string());
    let builder = builder.set("client.workers", "1");
    let mut cluster = builder.set("backend.kind", "'memory'").prepare();
    cluster.node_mut(1).wrap(["prlimit", "--data=150000000"].map(String::from).into());
    cluster.node_mut(1).start();
    cluster.await_ready();
    cluster.node(1).connect().ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    cluster
}

fn number_after(page: &str, name: &str) -> u64 {
    let rest = page.split_once(&format!("{name}:")).map(|(_, rest)| rest.trim_start());
    let number = rest.and_then(|it| it.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok());
    number.unwrap_or_else(|| panic!("no {name} in {page}"))
}

fn info(client: &mut Client, name: &str) -> u64 {
    number_after(&client.text(&["INFO", "memory"]), name)
}

/// Waits until the process has at most so many bytes beside its program, without any request.
fn await_at_most(node: &Node, bytes: u64) {
    eventually(&format!("the node has at most {bytes} bytes"), || {
        let status = fs::read_to_string(format!("/proc/{}/status", node.process_id()));
        let resident = number_after(&status.map_err(|it| it.to_string())?, "RssAnon") * 1024;
        (resident <= bytes).then_some(()).ok_or(resident.to_string())
    });
}

fn fill(client: &mut Client, parts: std::ops::Range<u32>, delay: &str) {
    parts.for_each(|part| drop(client.ok(&["EVAL", FILL, "0", &part.to_string(), delay])));
}

#[test]
fn a_cache_stays_near_its_limit_whichever_thread_fills_it() {
    needs!("prlimit");
    let mut cluster = cache();
    let mut client = cluster.node(1).connect();
    fill(&mut client, 0..70, "0");
    client.ok(&["SAVE"]);
    cluster.node_mut(1).terminate();
    cluster.node_mut(1).start();
    cluster.await_ready();
    let mut client = cluster.node(1).connect();
    fill(&mut client, 70..140, "100000");
    for part in 0..400 {
        let set =
            |key| ["SETRANGE", &format!("{part}.{key}"), "8000", "x"].map(String::from).into();
        let replies = client.pipeline(&Vec::from_iter((0..20).map(set))).unwrap();
        assert!(replies.iter().all(|reply| text(reply).ends_with("8001")), "{replies:?}");
    }
    assert!(info(&mut client, "used_memory") > LIMIT * 9 / 10);
    await_at_most(cluster.node(1), LIMIT * 13 / 10);
}

#[test]
fn an_idle_node_returns_the_memory_of_deleted_and_expired_keys() {
    needs!("prlimit");
    let cluster = cache();
    let (node, mut client) = (cluster.node(1), cluster.node(1).connect());
    for removal in ["'DEL', key", "'PEXPIRE', key, 500"] {
        fill(&mut client, 0..56, "0");
        let page = client.text(&["INFO", "memory"]);
        let sizes = ["allocator_allocated", "allocator_active", "allocator_resident"]
            .map(|name| number_after(&page, name));
        assert!(sizes[0] > 56 * MIB && sizes.is_sorted(), "{page}");
        assert!(node.metric("warlock_allocator_allocated_bytes").unwrap() > 56e6);
        assert!(node.metric("warlock_resident_bytes").unwrap() > 56e6);
        let script = format!(
            "for i = 1, 128 do local key = ARGV[1] .. ':' .. i \
             if i % 20 > 0 then redis.call({removal}) end end"
        );
        (0..56).for_each(|part| drop(client.ok(&["EVAL", &script, "0", &part.to_string()])));
        await_at_most(node, sizes[0] / 2);
    }
}

#[test]
fn compiled_scripts_are_counted_and_bounded_and_all_still_run() {
    needs!("prlimit");
    let cluster = cache();
    let mut client = cluster.node(1).connect();
    // Each takes about 300 KB when it is compiled.
    let source =
        |number| format!("local a=0 if a>0 then {} end return '{number}'", "a=a+a ".repeat(1200));
    let names = Vec::from_iter((0..30).map(|it| client.text(&["SCRIPT", "LOAD", &source(it)])));
    for (command, most) in [("EVALSHA", 4 * MIB), ("EVALSHA_RO", 5 * MIB + MIB / 2)] {
        for (number, name) in names.iter().enumerate() {
            assert_eq!(client.text(&[command, name, "0"]), number.to_string());
        }
        let bytes = info(&mut client, "used_memory_vm_total");
        assert!((most - 3 * MIB / 2..=most).contains(&bytes), "{command}: {bytes}");
    }
    client.ok(&["SCRIPT", "FLUSH"]);
    assert!(info(&mut client, "used_memory_vm_total") <= 3 * MIB / 2);
}
