//! A cluster is upgraded node by node, and nodes of both versions catch up from each other.

use warlock_support::needs;
use warlock_support::relay::Relay;
use warlock_tests::releases::Release;
use warlock_tests::releases::state::{self, Kinds};
use warlock_tests::{Cluster, PATIENCE, Traffic, eventually};

use super::Version::{self, New, Old};
use super::clients::{HeldLock, Waiters};
use super::contenders::Contenders;
use super::workers::Workers;
use super::{
    NEWEST, OLD, PACE, await_feature_version, feature_version, mixed_cluster, mixed_kinds,
    old_cluster, restart_as, start_as,
};

/// Writes that are acknowledged between two steps.
const SOME: u64 = 30;

/// Checks that all nodes have the same digest and show the same state.
#[track_caller]
pub(super) fn assert_same_state(
    cluster: &mut Cluster,
    parts: &[&str],
    kinds: Kinds,
) -> Vec<String> {
    // Under the last feature version, this setting makes each digest request advance the log.
    cluster.node(1).connect().ok(&["CONFIG", "SET", "clock-free-reads", "no"]);
    cluster.await_agreement();
    let contents = state::contents(cluster.node(1), parts, kinds);
    for node in &cluster.nodes[1..] {
        assert_eq!(state::contents(node, parts, kinds), contents, "n{} and n1", node.id);
    }
    contents
}

fn upgrade_under_load(mut cluster: Cluster, kinds: Kinds) {
    state::fill(cluster.node(1), "before", kinds);
    let lock = HeldLock::acquire(cluster.node(1));
    // The delay paces the writers.
    let relay = |address| Relay::start(address, PACE / 2).expect("a port is free");
    let relays = Vec::from_iter(cluster.addresses().into_iter().map(relay));
    let traffic = Traffic::start(3, &Vec::from_iter(relays.iter().map(|relay| relay.address)));

    // Node 2 is rolled back before the last node is upgraded. State is written through a new master
    // and an old one in a mixed cluster, and after the upgrade.
    let steps = [
        (1, New, None),
        (2, New, Some("new")),
        (2, Old, Some("old")),
        (2, New, None),
        (3, New, Some("after")),
    ];
    for (id, version, part) in steps {
        traffic.await_acknowledged(SOME);
        let others = cluster.others(id);
        let waiters: Vec<_> = others.iter().map(|id| Waiters::attach(cluster.node(*id))).collect();
        restart_as(&mut cluster, id, version);
        cluster.make_master(id);
        traffic.await_acknowledged(SOME);
        waiters.into_iter().for_each(|waiters| waiters.serve_through(cluster.node(id)));
        cluster.nodes.iter().for_each(|node| lock.assert_held(node));
        if let Some(part) = part {
            state::fill(cluster.node(id), part, kinds);
        }
        let mut client = cluster.node(id).connect();
        client.set_timeout(PATIENCE);
        client.ok(&["SAVE"]);
        if id != 3 {
            assert_eq!(feature_version(cluster.node(1)), OLD, "node 3 runs the old release");
        }
    }
    await_feature_version(&cluster, &[1, 2, 3], NEWEST);
    traffic.await_acknowledged(SOME);
    traffic.stop().check(&mut cluster.clients());
    lock.hand_over(cluster.node(2));
    assert_same_state(&mut cluster, &["before", "new", "old", "after"], kinds);
}

#[test]
fn a_cluster_of_mixed_back_ends_is_upgraded_under_load_with_a_rollback() {
    upgrade_under_load(mixed_cluster(), mixed_kinds());
}

#[test]
fn a_redis_cluster_is_upgraded_under_load_with_a_rollback() {
    needs!("redis-server");
    upgrade_under_load(old_cluster("redis").start(), Kinds::of(&Release::last(), "redis"));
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

/// Node `laggard` runs the version `behind`, and needs a snapshot from nodes with the other one.
fn catch_up_by_snapshot(laggard: u16, behind: Version) {
    let mut cluster = mixed_cluster();
    let upgraded = if behind == New { vec![laggard] } else { cluster.others(laggard) };
    upgraded.into_iter().for_each(|id| restart_as(&mut cluster, id, New));
    cluster.node_mut(laggard).terminate();
    cluster.await_ready();
    state::fill(cluster.node(3), "missed", mixed_kinds());
    // Nodes keep up to four times `wal.snapshot_after_bytes` of log for a peer.
    for _ in 0..5 {
        for (_, client) in &mut cluster.clients() {
            client.ok(&["SET", "padding", &"x".repeat(2_000_000)]);
            client.ok(&["SAVE"]);
        }
    }
    let seen = cluster.node(laggard).log_text().len();
    cluster.node_mut(laggard).start();
    eventually("the node installs a snapshot", || {
        match &cluster.node(laggard).log_text()[seen..] {
            log if log.contains("installed a snapshot") => Ok(()),
            log => Err(log.to_owned()),
        }
    });
    cluster.await_ready();
    let contents = assert_same_state(&mut cluster, &["missed"], mixed_kinds());

    restart_as(&mut cluster, laggard, behind);
    assert_eq!(assert_same_state(&mut cluster, &["missed"], mixed_kinds()), contents);
}

#[test]
fn an_old_node_catches_up_by_snapshot_from_new_ones() {
    catch_up_by_snapshot(1, Old);
}

#[test]
fn a_new_node_catches_up_by_snapshot_from_old_ones() {
    catch_up_by_snapshot(2, New);
}
