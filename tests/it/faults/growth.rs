//! Logs that grow faster than snapshots are written, restarts that replay long logs, and heaps that
//! grow beyond their data.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;
use std::{fs, thread};

use warlock_support::process::memory_kib;
use warlock_support::{Root, needs};
use warlock_tests::{Client, Cluster, HeldThread, eventually, text};

const MIB: u64 = 1024 * 1024;

/// Overwrites 32 keys with a mebibyte in all.
fn write_round(client: &mut Client, round: u32) {
    let value = format!("{round:04}").repeat(8 * 1024);
    let command = |key| vec!["SET".to_owned(), format!("k{key}"), value.clone()];
    for reply in client.pipeline(&Vec::from_iter((0..32).map(command))).expect("the node lives") {
        assert_eq!(text(&reply), "OK");
    }
}

#[test]
fn a_restart_does_not_hold_the_log_in_memory() {
    needs!("redis-server");
    for backend in ["memory", "redis"] {
        let builder = Cluster::builder().nodes(1).set("backend.kind", &format!("\"{backend}\""));
        let mut cluster = builder.start();
        let (empty, mut client) = (cluster.node(1).peak_kib(), cluster.node(1).connect());
        (0..128).for_each(|round| write_round(&mut client, round));
        cluster.node_mut(1).kill();
        cluster.node_mut(1).start();
        cluster.await_ready();
        assert!(cluster.node(1).connect().text(&["GET", "k31"]).starts_with("0127"));
        let more = cluster.node(1).peak_kib().saturating_sub(empty);
        assert!(more < 64 * 1024, "{backend}: {more} KiB for a log of 128 MiB");
    }
}

#[test]
fn writes_wait_for_a_stalled_snapshot_and_renewals_do_not() {
    needs!(Root, "python3");
    let cluster = Cluster::builder()
        .nodes(1)
        .set("wal.segment_bytes", &MIB.to_string())
        .set("wal.snapshot_after_bytes", &(2 * MIB).to_string())
        .start();
    let (node, is_over, rounds) = (cluster.node(1), AtomicBool::new(false), AtomicU32::new(0));
    let mut holder = node.connect();
    let held = HeldThread::hold(node.thread("snapshots"));
    let (written, ticks) = thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = node.connect();
            for round in (0..500).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                write_round(&mut client, round);
                rounds.fetch_add(1, Ordering::Relaxed);
            }
        });
        node.await_log("writes are delayed");
        let (began, before) = (Instant::now(), rounds.load(Ordering::Relaxed));
        for _ in 0..200 {
            assert_eq!(holder.text(&["SET", "lock", "mine", "PX", "60000"]), "OK");
        }
        let written = rounds.load(Ordering::Relaxed) - before;
        is_over.store(true, Ordering::Relaxed);
        drop(held);
        (written, began.elapsed().as_millis() / 100)
    });
    // One write passes at each tick. Two rounds may have been under way.
    assert!(u128::from(written) <= 3 + ticks / 32, "{written} rounds in {ticks} ticks");
    eventually("the snapshot ends", || match node.metric("warlock_snapshots_total") {
        Ok(1.0..) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

/// Random eviction leaves a few old values in most pages.
#[test]
fn a_cache_whose_value_sizes_change_stays_within_its_machine() {
    needs!(Root, "unshare");
    const MACHINE: u64 = 128 * MIB;
    let mut cluster = Cluster::builder().nodes(1).prepare();
    let facts = cluster.directory().join("meminfo");
    fs::write(&facts, format!("MemTotal: {} kB\n", MACHINE / 1024)).unwrap();
    let script = "mount --bind \"$0\" /proc/meminfo && exec \"$@\"";
    let wrapper = ["unshare", "--mount", "sh", "-c", script, facts.to_str().unwrap()];
    cluster.node_mut(1).wrap(wrapper.map(str::to_owned).into());
    cluster.node_mut(1).start();
    cluster.await_ready();
    let (node, mut largest) = (cluster.node(1), 0);
    let mut client = node.connect();
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-random"]);
    for length in [700, 1400, 2800, 5600] {
        let value = "v".repeat(usize::try_from(length).unwrap());
        for round in 0..MACHINE / 2 / length / 100 {
            let set =
                |key| vec!["SET".to_owned(), format!("{length}:{round}:{key}"), value.clone()];
            for reply in client.pipeline(&Vec::from_iter((0..100).map(set))).unwrap() {
                assert!(text(&reply) == "OK" || text(&reply).contains("OOM "), "{reply:?}");
            }
            largest = largest.max(memory_kib(node.process_id(), "RssAnon:").unwrap() * 1024);
        }
    }
    assert!(largest < MACHINE, "the node took {largest} bytes");
    node.await_log("near the memory limit of its machine");
    eventually("the cache takes writes", || client.fate(&["SET", "page", "new"]).done());
    // The limit falls to a quarter at most, and eviction ends within one value of it.
    let used = node.metric("warlock_used_bytes").unwrap();
    assert!(used >= (MACHINE / 8 - 6000) as f64, "the cache has kept {used} bytes");
}
