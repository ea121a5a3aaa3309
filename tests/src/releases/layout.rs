//! Has a release or the current programs write the same state into the same directory, so that
//! their files can be compared.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::state::{self, Kinds};
use super::{Release, data};
use crate::{Cluster, Process, Programs, run_ok};

/// The archive of what the release has written: the directory `data` and the file `backup`.
pub const WRITTEN: &str = "layout";
/// The archive of the directory with which the writing starts.
const START: &str = "layout-start";
/// Some records hold a slot as text. After so many slots, its length no longer depends on timing.
const SLOTS_BEFORE: usize = 1000;

/// Opens the recorded start with `programs`, and writes every kind of state. Returns the directory
/// with the result, as in [`WRITTEN`]. It exists as long as the cluster.
///
/// # Panics
/// If the programs fail.
#[must_use]
pub fn write(
    release: &Release,
    programs: &Programs,
    environment: &[(&str, &str)],
) -> (Cluster, PathBuf) {
    let mut cluster = data::cluster(release, "memory").nodes(1).prepare();
    data::unpack(release, START, data::home(cluster.node(1)));
    cluster.node_mut(1).install(programs, environment);
    cluster.node_mut(1).start();
    cluster.await_ready();
    state::fill(cluster.node(1), "part", Kinds::of(release, "memory"));
    let _attached = state::attach_clients(cluster.node(1), "part");

    let written = cluster.directory().join("written");
    fs::create_dir(&written).expect("a directory can be made");
    let node = cluster.node_mut(1);
    let mut backup = Command::new(&programs.admin);
    backup.args(["--addr", &node.client.to_string(), "backup"]).arg(written.join("backup"));
    let finished = Process::run(&mut backup);
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    node.kill();
    // The backup has the state, so the snapshot would only make the record larger.
    run_ok("find", &[&node.data, Path::new("-name"), Path::new("*.snap"), Path::new("-delete")]);
    fs::rename(&node.data, written.join("data")).expect("a directory can be moved");
    (cluster, written)
}

/// Writes both archives with the programs of the release.
///
/// # Panics
/// If they fail.
pub fn record(release: &Release) {
    let programs = release.programs();
    let mut cluster = data::cluster(release, "memory").nodes(1).programs(&programs).start();
    let mut client = cluster.node(1).connect();
    for _ in 0..SLOTS_BEFORE {
        client.ok(&["INCR", "slots"]);
    }
    cluster.node_mut(1).terminate();
    data::pack(release, START, data::home(cluster.node(1)), &["data"]);
    drop(cluster);
    let (_cluster, written) = write(release, &programs, &[]);
    data::pack(release, WRITTEN, &written, &["data", "backup"]);
}
