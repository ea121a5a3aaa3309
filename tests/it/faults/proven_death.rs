//! The end of a master's process ends its lease at once, and nothing else does (L6).

use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use warlock_tests::{Cluster, Node, eventually};

const RELEASED: &str = "the master's process has ended";

fn watcher_of(node: &Node) -> Pid {
    let id = node.process_id();
    let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children"));
    let child = children.expect("the node runs").trim().parse().expect("it has one child");
    Pid::from_raw(child).expect("no process has the number 0")
}

/// Waits until the others go on without a node, and says how often they have ended a lease early.
fn releases_without(cluster: &Cluster, gone: u16) -> usize {
    let others = cluster.others(gone);
    eventually("the others take a write", || {
        cluster.node(others[0]).connect().fate(&["INCR", "writes"]).done()
    });
    others.iter().map(|id| cluster.node(*id).log_text().matches(RELEASED).count()).sum()
}

#[test]
fn the_peers_of_a_killed_master_hear_of_it_and_its_watcher_ends() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    // Also one that has taken the place of another.
    kill_process(watcher_of(cluster.node(master)), Signal::KILL).unwrap();
    cluster.node(master).await_log("the watcher was killed");
    let watcher = watcher_of(cluster.node(master)).as_raw_pid();
    eventually("it is at work", || match fs::read_to_string(format!("/proc/{watcher}/comm")) {
        Ok(name) if name == "warlock-watcher\n" => Ok(()),
        name => Err(format!("{name:?}")),
    });
    cluster.node_mut(master).kill();
    assert!(releases_without(&cluster, master) > 0);
    eventually("the watcher ends", || match fs::read_to_string(format!("/proc/{watcher}/stat")) {
        Ok(state) if !state.contains(") Z ") => Err(state),
        Ok(_) | Err(_) => Ok(()),
    });
}

/// The kernel takes up to 20 ms to close an inotify instance, and the process is there until then.
#[test]
fn a_dying_node_is_not_the_last_to_have_what_is_slow_to_close() {
    let cluster = Cluster::start();
    let watcher = watcher_of(cluster.node(1)).as_raw_pid();
    let kept = fs::read_link(format!("/proc/{watcher}/fd/1")).unwrap();
    assert_eq!(kept.to_str(), Some("anon_inode:inotify"));
}

#[test]
fn a_paused_master_keeps_its_lease_whatever_its_watcher_is_sent() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    let watcher = watcher_of(cluster.node(master));
    cluster.node_mut(master).pause();
    for signal in [Signal::TERM, Signal::HUP, Signal::INT, Signal::KILL] {
        kill_process(watcher, signal).unwrap();
    }
    assert_eq!(releases_without(&cluster, master), 0);
}

#[test]
fn a_master_that_dies_without_a_watcher_is_replaced_after_its_lease() {
    let mut cluster = Cluster::start();
    let master = cluster.master();
    let watcher = watcher_of(cluster.node(master));
    kill_process(watcher, Signal::STOP).unwrap();
    cluster.node_mut(master).kill();
    let _gone = kill_process(watcher, Signal::KILL);
    assert_eq!(releases_without(&cluster, master), 0);
}
