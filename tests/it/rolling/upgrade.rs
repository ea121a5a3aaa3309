//! A cluster is upgraded node by node, and nodes of both versions catch up from each other.

use warlock_support::needs;
use warlock_tests::releases::state::{self, Kinds};
use warlock_tests::{Cluster, Traffic, eventually};

use super::Version::{New, Old};
use super::clients::{HeldLock, Waiters};
use super::contenders::Contenders;
use super::workers::Workers;
use super::{
    NEWEST, await_feature_version, feature_version, old_cluster, old_feature_version, old_release,
    restart_as, start_as,
};

/// Writes that are acknowledged between two steps.
const SOME: u64 = 100;

/// The kinds of state that `state::fill` may write. Release 0.1.0 cannot start on `disk` from a
/// snapshot with field expiry, so it gets the state of `redis` there, which has none.
pub(super) fn fillable(backend: &str) -> Kinds {
    let would_crash = backend == "disk" && old_feature_version() == 1;
    Kinds::of(&old_release(), if would_crash { "redis" } else { backend })
}

/// Checks that all nodes have the same digest and show the same state.
#[track_caller]
pub(super) fn assert_same_state(
    cluster: &mut Cluster,
    parts: &[&str],
    kinds: Kinds,
) -> Vec<String> {
    cluster.await_agreement();
    let contents = state::contents(cluster.node(1), parts, kinds);
    for node in &cluster.nodes[1..] {
        assert_eq!(state::contents(node, parts, kinds), contents, "n{} and n1", node.id);
    }
    contents
}

fn upgrade_under_load(backend: &str) {
    let mut cluster = old_cluster(backend).start();
    let kind = fillable(backend);
    state::fill(cluster.node(1), "before", kind);
    let lock = HeldLock::acquire(cluster.node(1));
    let traffic = Traffic::start(3, &cluster.addresses());

    // Node 2 is rolled back before the last node is upgraded.
    let steps = [(1, New), (2, New), (2, Old), (2, New), (3, New)];
    for (step, (id, version)) in steps.into_iter().enumerate() {
        traffic.await_acknowledged(SOME);
        let others = cluster.others(id);
        let waiters: Vec<_> = others.iter().map(|id| Waiters::attach(cluster.node(*id))).collect();
        restart_as(&mut cluster, id, version);
        cluster.make_master(id);
        traffic.await_acknowledged(SOME);
        waiters.into_iter().for_each(|waiters| waiters.serve_through(cluster.node(id)));
        cluster.nodes.iter().for_each(|node| lock.assert_held(node));
        state::fill(cluster.node(id), &format!("step{step}"), kind);
        cluster.node(id).connect().ok(&["SAVE"]);
        if id != 3 {
            assert_eq!(
                feature_version(cluster.node(1)),
                old_feature_version(),
                "node 3 runs the old release"
            );
        }
    }
    await_feature_version(&cluster, &[1, 2, 3], NEWEST);
    traffic.await_acknowledged(SOME);
    traffic.stop().check(&mut cluster.clients());
    lock.hand_over(cluster.node(2));
    assert_same_state(&mut cluster, &["before", "step0", "step1", "step2", "step3", "step4"], kind);
}

#[test]
fn a_memory_cluster_is_upgraded_under_load_with_a_rollback() {
    upgrade_under_load("memory");
}

#[test]
fn a_disk_cluster_is_upgraded_under_load_with_a_rollback() {
    upgrade_under_load("disk");
}

#[test]
fn a_redis_cluster_is_upgraded_under_load_with_a_rollback() {
    needs!("redis-server");
    upgrade_under_load("redis");
}

#[test]
fn redis_cli_clients_contend_for_a_lock_and_block_on_queues_throughout_an_upgrade() {
    needs!("redis-cli");
    let mut cluster = old_cluster("memory").start();
    let contenders = Contenders::start(&cluster, &[]);
    let workers = Workers::start(&cluster);
    let await_progress = |nodes: &[u16]| {
        contenders.await_grants(nodes);
        workers.await_jobs(nodes);
    };
    await_progress(&[1, 2, 3]);
    for id in 1..=3 {
        // The clients meet an old master, a missing node, and a new master.
        cluster.make_master(id);
        await_progress(&[1, 2, 3]);
        let finished = workers.between_pops(|| cluster.node_mut(id).terminate());
        assert_eq!(finished.code, Some(0), "{}", finished.log);
        await_progress(&cluster.others(id));
        start_as(&mut cluster, id, New);
        cluster.make_master(id);
        await_progress(&[1, 2, 3]);
    }
    await_feature_version(&cluster, &[1, 2, 3], NEWEST);
    await_progress(&[1, 2, 3]);
    contenders.finish();
    workers.finish();
    cluster.await_agreement();
}

#[test]
fn each_version_catches_up_by_snapshot_from_the_other() {
    for backend in ["memory", "disk"] {
        for (ahead, behind) in [(New, Old), (Old, New)] {
            let mut cluster = old_cluster(backend).start();
            for (id, version) in [(1, ahead), (2, ahead), (3, behind)] {
                if version != Old {
                    restart_as(&mut cluster, id, version);
                }
            }
            cluster.node_mut(3).terminate();
            cluster.await_ready();
            state::fill(cluster.node(1), "missed", fillable(backend));
            // Nodes keep up to four times `wal.snapshot_after_bytes` of log for a peer.
            for _ in 0..5 {
                for (_, client) in &mut cluster.clients() {
                    client.ok(&["SET", "padding", &"x".repeat(2_000_000)]);
                    client.ok(&["SAVE"]);
                }
            }
            let seen = cluster.node(3).log_text().len();
            cluster.node_mut(3).start();
            eventually("node 3 installs a snapshot", || {
                match &cluster.node(3).log_text()[seen..] {
                    log if log.contains("installed a snapshot") => Ok(()),
                    log => Err(format!("{behind:?} on {backend}: {log}")),
                }
            });
            cluster.await_ready();
            let contents = assert_same_state(&mut cluster, &["missed"], fillable(backend));

            restart_as(&mut cluster, 3, behind);
            assert_eq!(assert_same_state(&mut cluster, &["missed"], fillable(backend)), contents);
        }
    }
}
