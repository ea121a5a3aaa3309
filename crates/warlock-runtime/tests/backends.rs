//! The conformance suite against the real engine and real servers, opened as a node opens them.
//! `WARLOCK_SIDE_PROGRAM` names another server than `redis-server`.

use std::cell::Cell;
use std::env;

use tempfile::TempDir;
use warlock_runtime::backend::{lsm, redis};
use warlock_settings::{BackendKind, Layers};
use warlock_store::{Backend, conformance};
use warlock_support::needs;
use warlock_wal::FsDisk;

/// Runs the suite on back ends that each get a data directory of their own.
fn check(open: impl Fn(&FsDisk) -> Backend) {
    let (directory, count) = (TempDir::new().expect("a directory can be made"), Cell::new(0));
    conformance::check_all(|| {
        let path = directory.path().join(count.replace(count.get() + 1).to_string());
        open(&FsDisk::open(&path).expect("a directory can be made"))
    });
}

#[test]
fn the_engine_conforms() {
    check(|disk| Backend::Disk(lsm::open(disk, 4 * 1024 * 1024).unwrap()));
}

#[test]
fn a_side_server_conforms() {
    needs!("redis-server");
    let mut layers = Layers::default();
    layers.stand_alone();
    let mut settings = layers.settings().unwrap();
    settings.backend.kind = BackendKind::Redis;
    if let Ok(program) = env::var("WARLOCK_SIDE_PROGRAM") {
        settings.backend.program = program;
    }
    check(|disk| Backend::Redis(redis::open(&settings, disk.path()).unwrap().unwrap()));
}
