//! The store as its users see it.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::wildcard_enum_match_arm, reason = "a test names what it expects")]

mod arithmetic;
mod authorize;
mod blocked;
mod charges;
mod counting;
mod determinism;
mod differential;
mod directives;
mod dumps;
mod etcd;
mod eviction;
mod expiry;
mod feeds;
mod generated;
mod legacy;
mod lifetimes;
mod locks;
mod lua;
mod messages;
mod model;
mod objects;
mod offers;
mod oracle;
mod outages;
mod postponed;
mod readers;
mod replay;
mod rights;
mod scans;
mod scripts;
mod snapshots;
mod table;
mod tenants;
mod transactions;
mod transcripts;
mod trio;

use warlock_store::conformance::{self, MapEngine};
use warlock_store::{Applier, Backend, Reader};

/// Few shards, so that keys meet in them, but more than one.
const SHARDS: usize = 4;

fn small() -> (Applier, Reader) {
    small_on(0)
}

/// The same on each back end in turn.
fn small_on(turn: usize) -> (Applier, Reader) {
    let backends = [Backend::Memory, Backend::Ordered, MapEngine::backend(1000)];
    warlock_store::with_backend(SHARDS, backends[turn % backends.len()].clone())
}

#[test]
fn the_back_end_memory_conforms() {
    conformance::check_all(|| Backend::Memory);
}

#[test]
fn the_back_end_ordered_conforms() {
    conformance::check_all(|| Backend::Ordered);
}

#[test]
fn the_back_end_disk_conforms() {
    conformance::check_all(|| MapEngine::backend(20_000));
}

#[test]
fn back_ends_agree_with_one_shard_and_with_many() {
    for shards in [1, 64] {
        for backend in [|| Backend::Ordered, || MapEngine::backend(2000)] {
            let other = || warlock_store::with_backend(shards, backend());
            conformance::agree(|| warlock_store::new(shards), other);
        }
    }
}
