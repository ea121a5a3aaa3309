//! Records the data directories and backups of a release, and unpacks them for tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Release, state};
use crate::machine::run_ok;
use crate::{Builder, Cluster, Node, Process, Programs, WallClock, eventually};

/// The back ends that have a data directory and a backup each.
pub const BACKENDS: [&str; 4] = ["memory", "ordered", "disk", "redis"];
/// The part of the state that is in the snapshot, and the part that is only in the log.
pub const PARTS: [&str; 2] = ["snapshot", "log"];

/// The recording nodes have clocks this far ahead. A lock lasts ten years at most, and would
/// otherwise expire while the record is in use.
const CLOCK_AHEAD_S: i64 = 70 * 365 * 24 * 60 * 60;

/// The settings of a cluster that writes or opens a recorded directory.
#[must_use]
pub fn cluster(backend: &str) -> Builder {
    Cluster::builder()
        .name("released")
        .set("backend.kind", &format!("\"{backend}\""))
        .set("backend.memory_max", "268435456")
        // So small that the back end `disk` writes to its engine.
        .set("backend.cache_max", "1048576")
        .set("wal.segment_bytes", "1048576")
        .set("wal.snapshot_after_bytes", "8388608")
}

/// Unpacks the archive `data/NAME.tar.gz` of a release. It has the directory `data`, and may have
/// the file `backup`. Returns the path of the backup.
///
/// # Panics
/// If there is no such archive.
pub fn unpack(release: &Release, name: &str, into: &Path) -> PathBuf {
    let archive = release.path(&format!("data/{name}.tar.gz"));
    fs::create_dir_all(into).expect("a directory can be made");
    let flags = ["--extract", "--gzip", "--no-same-owner", "--file"].map(Path::new);
    run_ok("tar", &[&flags[..], &[&archive, Path::new("--directory"), into]].concat());
    into.join("backup")
}

/// The directory that holds the data directory of a node.
///
/// # Panics
/// If the data directory is the root of the file system.
#[must_use]
pub fn home(node: &Node) -> &Path {
    node.data.parent().expect("a data directory has a parent")
}

/// Writes `data/` of a release with its own programs.
///
/// # Panics
/// If they fail.
pub fn record(release: &Release) {
    let programs = release.programs();
    for backend in BACKENDS {
        record_backend(release, &programs, backend);
    }
    let mut cluster = start(&programs, "disk", 1);
    let mut client = cluster.node(1).connect();
    client.ok(&["HSET", "h", "a", "1"]);
    client.ok(&["HEXPIRE", "h", "9000", "FIELDS", "1", "a"]);
    client.ok(&["SAVE"]);
    cluster.node_mut(1).terminate();
    // Release beb6d3f panics here. The archive has what that start leaves behind.
    cluster.node_mut(1).start();
    let node = cluster.node_mut(1);
    eventually("the node serves or ends", || match node.is_live() {
        true => node.ask("READY").map(drop),
        false => Ok(()),
    });
    node.kill();
    pack(release, "disk-field-expiry", home(node), &["data"]);
}

/// Three nodes begin. Node 3 is removed before the snapshot and node 2 after it, so node 1 opens
/// its directory alone and contacts no recorded address.
fn record_backend(release: &Release, programs: &Programs, backend: &str) {
    let mut cluster = start(programs, backend, 3);
    let mut attached = Vec::new();
    for (part, removed) in PARTS.into_iter().zip([3, 2]) {
        admin(programs, cluster.node(1), &["remove", &removed.to_string(), "--yes"]);
        cluster.node_mut(removed).kill();
        cluster.await_ready();
        let mut client = cluster.node(1).connect();
        state::fill(&mut client, part, backend);
        attached.extend(state::attach_clients(cluster.node(1), part));
        if part == PARTS[0] {
            client.ok(&["SAVE"]);
        }
    }
    let contents = state::contents(cluster.node(1), &PARTS, backend);
    release.write_list(&format!("data/{backend}.list"), contents);

    // The copy is what a crash leaves. It comes first, because a backup takes a snapshot.
    let staged = cluster.directory().join("staged");
    fs::create_dir(&staged).expect("a directory can be made");
    cluster.node_mut(1).pause();
    run_ok("cp", &[Path::new("--archive"), &cluster.node(1).data, &staged]);
    cluster.node_mut(1).resume();
    for files in ["tables", "blobs"].into_iter().filter(|_| backend == "disk") {
        let entries = fs::read_dir(staged.join("data/engine").join(files));
        assert!(entries.is_ok_and(|entries| entries.count() > 0), "the engine has no {files}");
    }
    cluster.await_ready();
    admin(programs, cluster.node(1), &["backup", &staged.join("backup").to_string_lossy()]);
    pack(release, backend, &staged, &["data", "backup"]);
}

fn start(programs: &Programs, backend: &str, nodes: u16) -> Cluster {
    // The side server runs on the real clock: its allocator does not start under libfaketime.
    let builder = cluster(backend).set("backend.program", "\"env -u LD_PRELOAD redis-server\"");
    let mut cluster = builder.nodes(nodes).programs(programs).prepare();
    for node in &mut cluster.nodes {
        let clock = WallClock::of(node);
        clock.set(CLOCK_AHEAD_S);
        node.wrap(clock.environment());
        node.start();
    }
    cluster.await_ready();
    cluster.await_company();
    cluster
}

fn admin(programs: &Programs, node: &Node, arguments: &[&str]) {
    let mut command = Command::new(&programs.admin);
    let finished = Process::run(command.args(["--addr", &node.client.to_string()]).args(arguments));
    assert_eq!(finished.code, Some(0), "{arguments:?}: {}", finished.log);
}

fn pack(release: &Release, name: &str, directory: &Path, files: &[&str]) {
    let archive = release.path(&format!("data/{name}.tar.gz"));
    let [archive, directory] = [&archive, directory].map(Path::to_string_lossy);
    let flags = ["--create", "--gzip", "--sort=name", "--numeric-owner", "--owner=0", "--group=0"];
    // The log of the side server has paths of the recording machine.
    let places = ["--exclude=side/log*", "--file", &archive, "--directory", &directory];
    run_ok("tar", &[&flags[..], &places, files].concat());
}
