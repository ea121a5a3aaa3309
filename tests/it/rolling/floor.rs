//! A cluster of the last release that is held at an older feature version upgrades node by node.

use warlock_support::{Root, needs};
use warlock_tests::releases::crash::{self, Backends};
use warlock_tests::releases::{MANUAL_UPGRADE, Release};
use warlock_tests::{Node, eventually};

use super::Version::{Manual, New, Old};
use super::{NEWEST, OLD, restart_as};

#[track_caller]
fn await_version(node: &Node, version: u32) {
    eventually("the feature version is in force", || {
        let info = node.connect().text(&["INFO", "server"]);
        let expected = format!("warlock_feature_version:{version}\r");
        if info.contains(&expected) { Ok(()) } else { Err(info) }
    });
}

#[test]
fn the_first_upgraded_voter_raises_an_older_version_to_the_floor() {
    needs!(Root, "ip");
    // The last release raises older data to its own floor.
    for commit in ["beb6d3f", "4dc6109c"] {
        let (mut cluster, _) = crash::unpack(&Release::at(commit), Backends::Mixed);
        for node in &mut cluster.nodes {
            node.install(&Old.programs(), MANUAL_UPGRADE);
            node.start();
        }
        cluster.await_ready();
        cluster.await_company();
        cluster.nodes.iter().for_each(|node| await_version(node, OLD - 1));
        let token = cluster.node(1).connect().text(&["LOCK.ACQUIRE", "job", "a", "PX", "3600000"]);

        let first = cluster.follower();
        restart_as(&mut cluster, first, Manual);
        cluster.node(first).await_log("no node can go back to a release before 0.6.0");
        cluster.nodes.iter().for_each(|node| await_version(node, OLD));
        cluster.node(first).connect().ok(&["LOCK.CHECK", "job", &token]);

        // The way back to the last release stays open.
        restart_as(&mut cluster, first, Old);
        (1..=3).for_each(|id| restart_as(&mut cluster, id, New));
        cluster.nodes.iter().for_each(|node| await_version(node, NEWEST));
        cluster.node(first).connect().ok(&["LOCK.CHECK", "job", &token]);
        cluster.await_agreement();
    }
}
