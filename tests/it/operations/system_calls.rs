//! The system calls of a node, as strace records them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use warlock_support::needs;
use warlock_tests::{Cluster, Node, done, eventually, run_ok};

/// Starts a single node of the back end `disk` under strace. Returns the file of the trace too.
fn traced(calls: &str) -> (Cluster, PathBuf) {
    let cluster = Cluster::builder().founders(0).set("backend.kind", "\"disk\"");
    let mut cluster = cluster.set("backend.cache_max", "8388608").prepare();
    let trace = cluster.directory().join("trace");
    let strace = ["strace", "--daemonize", "--follow-forks", "--decode-fds=path", "--quiet=all"];
    let options = [format!("--trace={calls}"), format!("--output={}", trace.display())];
    cluster.node_mut(1).wrap(strace.map(str::to_owned).into_iter().chain(options).collect());
    cluster.node_mut(1).start();
    cluster.await_ready();
    (cluster, trace)
}

/// The thread, the name and the arguments of each call in a trace.
fn calls(trace: &str) -> impl Iterator<Item = (u32, &str, &str)> {
    trace.lines().filter_map(|line| {
        let (thread, call) = line.split_once(' ')?;
        let (name, arguments) = call.trim_start().split_once('(')?;
        let is_name = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        is_name.then_some((thread.parse().ok()?, name, arguments))
    })
}

fn creates_blob_file(name: &str, arguments: &str) -> bool {
    name.starts_with("open") && arguments.contains("/blobs/") && arguments.contains("O_CREAT")
}

/// Overwrites values until a compaction has moved some of them to a new blob file.
fn write_until_blobs_are_compacted(node: &Node, trace: &Path) {
    let (merger, mut client, mut round) = (node.thread("merger"), node.connect(), 0);
    eventually("a compaction creates a blob file", || {
        round += 1;
        // One key in eight keeps its value, so that old files are stale but not empty.
        let keys = (0..256).filter(|key| key % 8 != round % 8);
        let set = |key| vec!["SET".to_owned(), format!("k{key}"), format!("{round:4000}")];
        client.pipeline(&keys.map(set).collect::<Vec<_>>()).expect("the node answers");
        let trace = fs::read_to_string(trace).expect("strace has created it");
        let mut of_merger = calls(&trace).filter(|(thread, ..)| *thread == merger);
        let has_created = of_merger.any(|(_, name, arguments)| creates_blob_file(name, arguments));
        let has_committed = of_merger.any(|(_, name, _)| name.starts_with("rename"));
        (has_created && has_committed).then_some(()).ok_or_else(|| format!("{round} rounds"))
    });
}

#[test]
fn the_blob_directory_is_synced_before_a_version_names_its_files() {
    needs!("strace");
    let (cluster, trace) = traced("/^open,/^rename,fsync");
    write_until_blobs_are_compacted(cluster.node(1), &trace);
    let (mut unsynced, mut creators) = (BTreeSet::new(), BTreeSet::new());
    for (thread, name, arguments) in calls(&fs::read_to_string(trace).unwrap()) {
        if creates_blob_file(name, arguments) {
            unsynced.insert(thread);
            creators.insert(thread);
        } else if name == "fsync" && arguments.contains("/blobs>") {
            unsynced.remove(&thread);
        } else if name.starts_with("rename") && arguments.contains("/current") {
            assert!(!unsynced.contains(&thread), "thread {thread} commits too early: {arguments}");
        }
    }
    assert!(creators.len() > 1, "writes and compactions were both traced");
}

/// The calls that a name in `SystemCallFilter=` stands for.
fn expand(name: &str) -> Vec<String> {
    if !name.starts_with('@') {
        return vec![name.to_owned()];
    }
    let listing = run_ok("systemd-analyze", &["syscall-filter", name]);
    let members = listing.lines().skip(1).map(str::trim);
    members.filter(|line| !line.is_empty() && !line.starts_with('#')).flat_map(expand).collect()
}

#[test]
fn the_unit_allows_every_system_call_of_a_node() {
    needs!("strace", "systemd-analyze");
    let mut allowed = BTreeSet::new();
    let unit = include_str!("../../../config/warlockd.service").lines();
    for filter in unit.filter_map(|line| line.strip_prefix("SystemCallFilter=")) {
        for call in filter.trim_start_matches('~').split(' ').flat_map(expand) {
            match filter.starts_with('~') {
                true => allowed.remove(&call),
                false => allowed.insert(call),
            };
        }
    }
    let (mut cluster, trace) = traced("all");
    write_until_blobs_are_compacted(cluster.node(1), &trace);
    done(cluster.node(1), &["snapshot"]);
    cluster.node_mut(1).terminate();
    let trace = fs::read_to_string(trace).unwrap();
    let made: BTreeSet<String> = calls(&trace).map(|(_, name, _)| name.to_owned()).collect();
    assert!(made.contains("setpriority"), "background threads were traced: {made:?}");
    assert_eq!(made.difference(&allowed).collect::<Vec<_>>(), [""; 0], "the unit forbids them");
}
