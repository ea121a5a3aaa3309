//! Records the data directories and backups of a release, and unpacks them for tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use super::server::elements;
use super::state::{self, Kinds, etcd, history, tokens, web};
use super::{Release, flush};
use crate::machine::run_ok;
use crate::{Builder, Cluster, Finished, Node, Process, Programs, WallClock, eventually, text};

/// The back ends that have a data directory and a backup each.
pub const BACKENDS: [&str; 4] = ["memory", "ordered", "disk", "redis"];
/// The part of the state that is in the snapshot, and the part that is only in the log.
pub const PARTS: [&str; 2] = ["snapshot", "log"];

/// The `client.request_timeout_ms` of nodes that get the large values, whatever their speed.
pub const REQUEST_TIMEOUT_MS: &str = "60000";

/// The recording nodes have clocks this far ahead. A lock lasts ten years at most, and would
/// otherwise expire while the record is in use.
pub(super) const CLOCK_AHEAD_S: i64 = 70 * 365 * 24 * 60 * 60;
/// The `backend.program` of those nodes. It runs on the real clock, because its allocator does not
/// start under libfaketime.
pub(super) const SIDE_SERVER: &str = "\"env -u LD_PRELOAD redis-server\"";

/// What the operator does for each part, from feature version 2 on. The second part leaves the
/// replacement of the certificate authority unfinished, so that the cluster has two.
const ADMINISTRATION: [&[&str]; 2] = [
    &[
        "secure init --out admin.credentials",
        "exec CONFIG SET tls-auth-clients-user CN",
        "cert issue snapshot-user --out snapshot.credentials",
        "token create --ttl 365d --uses 2",
        "local-reads add n1",
    ],
    &[
        "secure rotate",
        "cert rotate-ca",
        "exec CONFIG SET tls-peers required",
        "cert issue log-user --out log.credentials",
        "token create --ttl 300d",
        "exec WARLOCK PRIORITY 1 7",
    ],
];

/// What the operator does for each part after that, from feature version 6 on. `%` stands for the
/// name of the part. The user comes back, and its first certificate stays revoked.
const REVOCATION: [&str; 4] = [
    "exec ACL SETUSER %-returned on +@connection +acl|whoami",
    "cert issue %-returned --out %-revoked.credentials",
    "exec ACL DELUSER %-returned",
    "exec ACL SETUSER %-returned on +@connection +acl|whoami",
];

/// The settings of a cluster that writes or opens a recorded directory.
#[must_use]
pub fn cluster(release: &Release, backend: &str) -> Builder {
    let kinds = Kinds::of(release, backend);
    let mut builder = Cluster::builder();
    if kinds.has_version_2() {
        builder = builder.with_gateway();
    }
    if kinds.has_version_3() {
        builder = builder.with_etcd();
    }
    if kinds.has_feeds() {
        builder = builder
            .set("registry.enabled", "true")
            .set("registry.expires_max", &web::REGISTRATION_S.to_string());
    }
    builder
        .name("released")
        .set("backend.kind", &format!("\"{backend}\""))
        .set("client.request_timeout_ms", REQUEST_TIMEOUT_MS)
        .set("backend.memory_max", "268435456")
        // So small that the back end `disk` writes to its engine.
        .set("backend.cache_max", "1048576")
        .set("wal.segment_bytes", "1048576")
        .set("wal.snapshot_after_bytes", "8388608")
}

/// Unpacks the archive `data/NAME.tar.gz` of a release. It has the directory `data`, and may have
/// the file `backup` and the directory `operator`. Returns the path of the backup.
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

/// Describes the state that both a data directory and a backup hold, as in `BACKEND.list`.
#[must_use]
pub fn contents(node: &Node, kinds: Kinds) -> Vec<String> {
    let mut lines = state::contents(node, &PARTS, kinds);
    if kinds.has_version_2() {
        lines.extend(PARTS.iter().flat_map(|part| web::contents(node, part, kinds)));
    }
    lines
}

/// Describes the state that a restore drops, as in `BACKEND-cluster.list`.
#[must_use]
pub fn cluster_contents(node: &Node, kinds: Kinds) -> Vec<String> {
    let mut client = node.connect();
    let describe = |question: &str| {
        let reply = client.text(&Vec::from_iter(question.split(' ')));
        format!("{question}: {}", reply.replace('\n', " ").trim_end())
    };
    let questions =
        ["WARLOCK CERT CA", "WARLOCK TOKEN LIST", "WARLOCK PRIORITY", "WARLOCK LOCAL-READS LIST"];
    let mut lines = Vec::from(questions.map(describe));
    for part in PARTS.into_iter().filter(|_| kinds.has_version_3()) {
        lines.push(etcd::history(&mut client, part));
        lines.push(format!("reads with the tokens of {part}: {:?}", tokens::statuses(node, part)));
    }
    for part in PARTS.into_iter().filter(|_| kinds.has_version_6()) {
        lines.push(history::describe(&mut client, part));
    }
    lines
}

/// Sets the clock of a node to the date at which its unpacked directory was recorded. The recorded
/// certificates are valid only around that date.
///
/// # Panics
/// If the archive had no date.
pub fn return_to_recording(node: &mut Node) -> WallClock {
    let date = fs::read_to_string(home(node).join("operator/date")).expect("it has a date");
    let now = UNIX_EPOCH.elapsed().expect("the clock is set").as_secs().cast_signed();
    set_clock(node, date.parse::<i64>().expect("the date is a number") - now)
}

/// Runs a `warlock-admin` that sees `clock`, in the directory `operator` of the node's home.
/// Returns what it prints.
///
/// # Panics
/// If it fails.
#[track_caller]
pub fn admin(programs: &Programs, clock: &WallClock, node: &Node, line: &str) -> String {
    let finished = run_admin(programs, clock, node, line);
    assert_eq!(finished.code, Some(0), "{line}: {}", finished.log);
    finished.log
}

/// Runs `warlock-admin` like [`admin`], for a command that may fail.
#[must_use]
pub fn run_admin(programs: &Programs, clock: &WallClock, node: &Node, line: &str) -> Finished {
    let wrapper = clock.environment();
    let mut command = Command::new(&wrapper[0]);
    command.args(&wrapper[1..]).arg(&programs.admin).args(["--addr", &node.client.to_string()]);
    let directory = home(node).join("operator");
    Process::run(command.args(line.split(' ')).current_dir(directory))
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
    if release.feature_version() == Some(1) {
        record_field_expiry(release);
    }
    if release.feature_version() >= Some(4) {
        flush::record(release);
    }
}

fn record_field_expiry(release: &Release) {
    let (mut cluster, _) = start(release, "disk", 1);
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
    let (mut cluster, clock) = start(release, backend, 3);
    let kinds = Kinds::of(release, backend);
    let operator = home(cluster.node(1)).join("operator");
    fs::create_dir(&operator).expect("a directory can be made");
    let mut attached = Vec::new();
    for ((part, removed), administration) in PARTS.into_iter().zip([3, 2]).zip(ADMINISTRATION) {
        admin(programs, &clock, cluster.node(1), &format!("remove {removed} --yes"));
        cluster.node_mut(removed).kill();
        cluster.await_ready();
        let node = cluster.node(1);
        if kinds.has_version_2() {
            web::write_app(&operator.join(part), part);
            let deploy = format!("app deploy {part} {part} --serve-as {part}.example.org");
            admin(programs, &clock, node, &deploy);
            web::fill(node, part, kinds);
        }
        if kinds.has_version_6() {
            edit_and_restore_setting(node);
        }
        state::fill(node, part, kinds);
        for line in administration.iter().filter(|_| kinds.has_version_2()) {
            admin(programs, &clock, node, line);
        }
        for line in REVOCATION.iter().filter(|_| kinds.has_version_6()) {
            admin(programs, &clock, node, &line.replace('%', part));
        }
        if kinds.has_version_3() {
            tokens::fill(node, part);
        }
        attached.extend(state::attach_clients(node, part));
        if part == PARTS[0] {
            node.connect().ok(&["SAVE"]);
        }
    }
    release.write_list(&format!("data/{backend}.list"), contents(cluster.node(1), kinds));
    if kinds.has_version_2() {
        let contents = cluster_contents(cluster.node(1), kinds);
        release.write_list(&format!("data/{backend}-cluster.list"), contents);
    }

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
    admin(programs, &clock, cluster.node(1), "backup ../../staged/backup");
    let date = text(&elements(&cluster.node(1).connect().ok(&["TIME"]))[0]);
    fs::write(operator.join("date"), date).expect("a file can be written");
    fs::rename(operator, staged.join("operator")).expect("a directory can be moved");
    pack(release, backend, &staged, &["data", "backup", "operator"]);
}

/// Leaves the marks of two edits in the state, and the settings file as it was.
fn edit_and_restore_setting(node: &Node) {
    let original = fs::read_to_string(&node.settings).expect("the node has settings");
    let edited = original.replace("[cluster]\n", "[cluster]\nkeyspace_events = \"Kg\"\n");
    for (text, events) in [(edited, "gK"), (original, "")] {
        fs::write(&node.settings, text).expect("a file can be written");
        node.reload();
        eventually("the edit is applied", || {
            let reply = node.connect().text(&["CONFIG", "GET", "notify-keyspace-events"]);
            (reply == format!("[notify-keyspace-events {events}]")).then_some(()).ok_or(reply)
        });
    }
}

/// Returns the cluster, and the clock of its first node.
pub(super) fn start(release: &Release, backend: &str, nodes: u16) -> (Cluster, WallClock) {
    let builder = cluster(release, backend).set("backend.program", SIDE_SERVER);
    let mut cluster = builder.nodes(nodes).programs(&release.programs()).prepare();
    let mut clocks = Vec::new();
    for node in &mut cluster.nodes {
        clocks.push(set_clock(node, CLOCK_AHEAD_S));
        node.start();
    }
    cluster.await_ready();
    cluster.await_company();
    (cluster, clocks.swap_remove(0))
}

pub(super) fn set_clock(node: &mut Node, ahead_s: i64) -> WallClock {
    let clock = WallClock::of(node);
    clock.set(ahead_s);
    node.wrap(clock.environment());
    clock
}

pub(super) fn pack(release: &Release, name: &str, directory: &Path, files: &[&str]) {
    let archive = release.path(&format!("data/{name}.tar.gz"));
    let [archive, directory] = [&archive, directory].map(Path::to_string_lossy);
    let flags = ["--create", "--gzip", "--sort=name", "--numeric-owner", "--owner=0", "--group=0"];
    // The log of the side server has paths of the recording machine.
    let places = ["--exclude=side/log*", "--file", &archive, "--directory", &directory];
    run_ok("tar", &[&flags[..], &places, files].concat());
}
