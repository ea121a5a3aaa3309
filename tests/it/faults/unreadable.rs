//! Reads of a sector fail with `EIO`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use warlock_support::needs;
use warlock_tests::{Cluster, Node, run_ok};

/// Fails each read that includes a marked sector.
const LIBRARY: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int file, void *buffer, size_t length, off64_t offset) {
    ssize_t count = syscall(SYS_pread64, file, buffer, length, offset);
    if (count <= 0 || !memmem(buffer, count, "<unreadable>", 12)) return count;
    errno = EIO;
    return -1;
}
"#;

/// Breaks the first sector of the small files of a stopped node, and one within `value` in its log.
fn break_sectors(node: &mut Node, value: &str) {
    const LOG: &str = "wal-0000000000000001.log";
    let log = fs::read(node.data.join(LOG)).expect("the log has one segment");
    let start = log.windows(value.len()).position(|it| it == value.as_bytes());
    let record = start.expect("the log has the value").next_multiple_of(512) as u64;
    for (name, at) in [(LOG, record), (LOG, 0), ("identity", 0), ("membership", 0), ("log-end", 0)]
    {
        let file = File::options().write(true).open(node.data.join(name));
        file.and_then(|it| it.write_all_at(b"<unreadable>", at)).expect("the file is there");
    }
    let [source, library] =
        ["eio.c", "eio.so"].map(|it| node.data.with_file_name(it).display().to_string());
    fs::write(&source, LIBRARY).expect("a file can be written");
    run_ok("cc", &["-shared", "-fPIC", "-o", &library, &source]);
    node.wrap(vec!["env".to_owned(), format!("LD_PRELOAD={library}")]);
}

#[test]
fn a_node_fetches_an_unreadable_record_from_its_peers() {
    needs!("cc");
    let (mut cluster, value) = (Cluster::start(), "order ".repeat(300));
    cluster.node(1).connect().ok(&["SET", "order", &value]);
    cluster.node_mut(1).terminate();
    break_sectors(cluster.node_mut(1), &value);
    cluster.node_mut(1).start();
    cluster.node(1).await_log("is damaged, abstaining for its slots");
    cluster.await_ready();
    cluster.await_agreement();
    assert_eq!(cluster.node(1).connect().text(&["GET", "order"]), value);
}

#[test]
fn log_and_recover_reach_what_precedes_an_unreadable_record() {
    needs!("cc");
    let (mut cluster, value) = (Cluster::builder().founders(0).start(), "order ".repeat(300));
    let node = cluster.node_mut(1);
    for command in [&["SET", "kept", "v"][..], &["DEL", "kept"], &["SET", "order", &value]] {
        node.connect().ok(command);
    }
    node.terminate();
    break_sectors(node, &value);
    let listing = node.run_another(&["log"]).log;
    let line = listing.lines().find(|line| line.contains(" DEL ")).expect(&listing);
    let slot = line.split_whitespace().next().unwrap();
    let recovered = node.run_another(&["recover", "--before", slot, "--yes"]);
    assert_eq!(recovered.code, Some(0), "{}", recovered.log);
    node.start();
    cluster.await_ready();
    assert_eq!(cluster.node(1).connect().text(&["GET", "kept"]), "v");
}
