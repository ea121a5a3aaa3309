//! What a node tells its service manager: readiness, state, signs of life, the end.

use std::fs;

use serde_json::Value as Json;
use warlock_support::{Root, needs};
use warlock_tests::{Builder, Cluster, HeldThread, Redis, ServiceManager, done, eventually};

/// Patience of the watchdog in microseconds; the node is to be heard twice in it.
const PATIENCE_USEC: u64 = 400_000;
/// Signs of life of one node that are long enough for another one to have given some.
const SOME: usize = 10;
const ALIVE: &str = "WATCHDOG=1";
const READY: &str = "READY=1";
const STOPPING: &str = "STOPPING=1";

/// Three nodes that are not started, each with a manager.
fn prepare(builder: Builder) -> (Cluster, [ServiceManager; 3]) {
    let mut cluster = builder.prepare();
    let managers =
        [ServiceManager::at_path(), ServiceManager::in_the_abstract(), ServiceManager::at_path()];
    for (node, manager) in cluster.nodes.iter_mut().zip(&managers) {
        node.wrap(manager.wrapper(PATIENCE_USEC));
    }
    (cluster, managers)
}

fn start(builder: Builder) -> (Cluster, [ServiceManager; 3]) {
    let (mut cluster, mut managers) = prepare(builder);
    for node in &mut cluster.nodes {
        node.start();
    }
    for manager in &mut managers {
        manager.await_line(READY, 1);
    }
    (cluster, managers)
}

#[test]
fn ready_is_told_when_the_node_serves_and_not_before() {
    let (mut cluster, [mut first, mut second, unread]) = prepare(Cluster::builder());
    cluster.node_mut(1).start();
    first.await_line(ALIVE, SOME);
    assert_eq!(first.count(READY), 0, "a node without a quorum serves nobody");
    let status = first.status().unwrap().to_owned();
    assert!(status.starts_with("n1 waits: the cluster waits for its founder n2"), "{status}");
    let heard = first.heard();
    assert!(heard.iter().any(|line| line == "EXTEND_TIMEOUT_USEC=30000000"), "{heard:?}");
    cluster.node_mut(2).start();
    // A manager that never listens must not hold up its node.
    cluster.node_mut(3).start();
    for (id, manager) in [(1, &mut first), (2, &mut second)] {
        manager.await_line(READY, 1);
        cluster.node(id).connect().ok(&["SET", "k", "v"]);
    }
    cluster.await_ready();
    first.forget();
    first.await_line(ALIVE, 3 * SOME);
    cluster.node(3).connect().ok(&["SET", "k", "v"]);
    drop(unread);
    cluster.node(3).connect().ok(&["SET", "k", "w"]);
    assert_eq!(first.count(READY), 0, "ready is told once");
}

#[test]
fn status_follows_role_master_and_applied_slot() {
    let (mut cluster, mut managers) = start(Cluster::builder().steady());
    for _ in 0..2 {
        let master = cluster.master();
        cluster.node(master).connect().ok(&["SET", "k", "v"]);
        cluster.await_agreement();
        for (node, manager) in cluster.nodes.iter_mut().zip(&mut managers) {
            if !node.is_live() {
                continue;
            }
            let place = match node.id == master {
                true => "is the master".to_owned(),
                false => format!("follows the master n{master}"),
            };
            eventually("the manager knows the state", || {
                let status: Json = node.status()?;
                let applied = &status["nodes"][usize::from(node.id) - 1]["applied"];
                let expected = format!("n{} {place}, applied s{applied}", node.id);
                let told = manager.status().unwrap_or_default();
                if told == expected { Ok(()) } else { Err(format!("{told}, not {expected}")) }
            });
        }
        cluster.node_mut(master).terminate();
    }
}

#[test]
fn stopping_is_told_before_another_node_leads() {
    let (mut cluster, mut managers) = start(Cluster::builder());
    let master = cluster.master();
    let manager = &mut managers[usize::from(master) - 1];
    manager.forget();
    let finished = cluster.node_mut(master).terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
    assert_eq!(manager.count(STOPPING), 1);
    assert_ne!(cluster.master(), master);
    // The reason of a failure is what the manager shows of the node from then on.
    let (node, manager) = (cluster.node_mut(master), &mut managers[usize::from(master) - 1]);
    fs::write(node.data.join("identity"), "spoilt").unwrap();
    manager.forget();
    let finished = node.start_and_fail();
    assert_eq!(finished.code, Some(1), "{}", finished.log);
    let told = manager.status().unwrap();
    assert!(told.starts_with("failed: cannot use data_dir = "), "{told}");
}

/// Waits until the node is ready again, and checks what the manager was told on the way.
#[track_caller]
fn expect_restart(manager: &mut ServiceManager) {
    manager.await_line(READY, 1);
    let heard = manager.heard();
    assert!(!heard.iter().any(|line| line == STOPPING), "systemd would kill it: {heard:?}");
    assert!(!heard.iter().any(|line| line.starts_with("STATUS=failed")), "{heard:?}");
    assert!(heard.iter().any(|line| line.starts_with("STATUS=restarting: ")), "{heard:?}");
}

#[test]
fn a_reset_does_not_report_stopping() {
    let (mut cluster, mut managers) = start(Cluster::builder().patient());
    cluster.await_company();
    let follower = cluster.follower();
    let manager = &mut managers[usize::from(follower) - 1];
    manager.forget();
    cluster.node(follower).connect().ok(&["SET", "k", "v"]);
    std::thread::scope(|scope| {
        // The socket of the manager holds few messages, so it is read meanwhile.
        scope.spawn(|| expect_restart(manager));
        done(cluster.node(follower), &["reset"]);
    });
}

#[test]
fn a_rename_does_not_report_stopping() {
    let mut cluster = Cluster::start();
    let (renamed, master) = (cluster.follower(), cluster.master());
    cluster.node_mut(renamed).kill();
    done(cluster.node(master), &["remove", &renamed.to_string()]);
    let (mut manager, by) = (ServiceManager::at_path(), cluster.node(master).peer.to_string());
    let node = cluster.node_mut(renamed);
    fs::remove_dir_all(&node.data).unwrap();
    node.wrap(manager.wrapper(PATIENCE_USEC));
    node.start_with(&["--join", &by]);
    expect_restart(&mut manager);
}

#[test]
fn refilling_the_backing_redis_does_not_report_stopping() {
    needs!("redis-server");
    let mut cluster = Cluster::builder().founders(0).set("backend.kind", "\"redis\"").prepare();
    let mut manager = ServiceManager::at_path();
    let mut redis = Redis::start(&cluster, &["--databases", "17"]);
    let node = cluster.node_mut(1);
    node.wrap(manager.wrapper(PATIENCE_USEC));
    node.start_with(&["--backend.address", &redis.address.to_string()]);
    manager.await_line(READY, 1);
    manager.forget();
    redis.run("SET foreign write");
    expect_restart(&mut manager);
}

#[test]
fn sigterm_during_a_restart_ends_the_process() {
    let mut cluster = Cluster::builder().with_gateway().start();
    let follower = cluster.follower();
    let node = cluster.node_mut(follower);
    // An unfinished request keeps the old program running for two seconds.
    let (mut upload, headers) =
        (node.gateway(), [("Expect", "100-continue"), ("Content-Length", "1")]);
    upload.send("PUT", "/v1/keys/k", &headers, b"").unwrap();
    upload.receive().unwrap().assert_status(100);
    eventually("the reset is accepted", || node.ask("RESET"));
    node.await_log("stopping: transferring leadership");
    let finished = node.terminate();
    assert_eq!(finished.code, Some(0), "{}", finished.log);
}

#[test]
fn a_node_whose_apply_loop_hangs_gives_no_sign_of_life() {
    needs!(Root, "python3");
    let (cluster, [mut held, mut other, _]) = start(Cluster::builder());
    let node = cluster.node(1);
    // The core is the first thread of the process: its id is that of the process.
    let thread = HeldThread::hold(node.process_id());
    held.forget();
    other.forget();
    other.await_line(ALIVE, SOME);
    assert_eq!(node.page("/healthz").unwrap().status, 200, "the other threads run");
    eventually("the core does not answer", || {
        let page = node.page("/readyz").map_err(|error| error.to_string())?;
        if page.body.contains("core of this node") { Ok(()) } else { Err(page.body) }
    });
    assert_eq!(held.heard(), [""; 0], "whoever hangs is silent");
    drop(thread);
    held.await_line(ALIVE, SOME);
}

#[test]
fn a_node_that_stands_still_gives_no_sign_of_life() {
    let (mut cluster, [mut held, mut other, _]) = start(Cluster::builder());
    cluster.node_mut(1).pause();
    held.forget();
    other.forget();
    other.await_line(ALIVE, SOME);
    assert_eq!(held.heard(), [""; 0]);
    cluster.node_mut(1).resume();
    held.await_line(ALIVE, SOME);
}

#[test]
fn the_template_is_the_unit_but_for_names() {
    let keys = |text: &str| -> Vec<String> {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.map(str::to_owned).collect()
    };
    let named = |line: &str| line.replace(" %i", "").replace("-%i", "").replace("%i", "warlock");
    let unit = keys(include_str!("../../../config/warlockd.service"));
    let template = keys(include_str!("../../../config/warlock@.service"));
    let template: Vec<String> = template
        .iter()
        .map(|line| named(line).replace(" --data_dir ${STATE_DIRECTORY}", ""))
        .collect();
    assert_eq!(unit, template);
}
