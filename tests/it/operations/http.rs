//! Metrics, health and the status page of a running cluster.

use std::fs::{self, File};
use std::io::Write as _;

use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};
use warlock_support::{Root, needs};
use warlock_tests::{Cluster, Http, Node, eventually};

/// Checks every route of a node that is still starting.
#[track_caller]
fn expect_starting(node: &Node, reason: &str) {
    let get = |path| node.page(path).expect("a starting node serves HTTP");
    assert_eq!(get("/healthz").status, 200);
    let ready = get("/readyz");
    assert_eq!((ready.status, ready.body), (503, format!("not ready: {reason}\n")));
    let page = get("/");
    assert!(page.status == 200 && page.body.contains(reason), "{}", page.body);
    let metrics = get("/metrics").body;
    assert!(metrics.contains("\nwarlock_recovered 0\n") && metrics.ends_with("# EOF\n"));
    assert!(!metrics.contains("warlock_keys"), "the number of keys is unknown: {metrics}");
}

#[track_caller]
fn await_readiness(node: &Node) {
    eventually("the node is ready", || {
        let page = node.page("/readyz").map_err(|error| error.to_string())?;
        if page.status == 200 { Ok(()) } else { Err(page.body) }
    });
}

#[test]
fn a_node_that_reads_its_disk_is_alive_and_not_ready() {
    let mut cluster =
        Cluster::builder().patient().founders(0).set("backend.kind", "\"disk\"").start();
    let node = cluster.node_mut(1);
    node.connect().ok(&["SET", "k", "v"]);
    node.terminate();
    // A named pipe in the place of a data file blocks the start until the test writes to it.
    let (file, saved) = (node.data.join("engine/current"), node.data.with_file_name("saved"));
    fs::rename(&file, &saved).unwrap();
    mkfifoat(CWD, &file, Mode::RUSR | Mode::WUSR).unwrap();
    node.start();
    let pipe = eventually("the node reads the pipe", || {
        open(&file, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).map_err(|it| it.to_string())
    });
    expect_starting(node, "this node recovers from its disk");
    fs::rename(&saved, &file).unwrap();
    File::from(pipe).write_all(&fs::read(&file).unwrap()).unwrap();
    cluster.await_ready();
    assert_eq!(cluster.node(1).connect().text(&["GET", "k"]), "v");
    assert!(cluster.node(1).page("/metrics").unwrap().body.contains("\nwarlock_keys 1\n"));
}

#[test]
fn a_node_that_waits_for_its_backing_redis_is_alive_and_not_ready() {
    let mut cluster = Cluster::builder().founders(0).set("backend.kind", "\"redis\"").prepare();
    let unused = cluster.node(2).client.to_string();
    let node = cluster.node_mut(1);
    node.start_with(&["--backend.address", &unused]);
    node.await_log("backend.address");
    expect_starting(node, "this node waits for the Redis at backend.address");
}

#[test]
fn health_readiness_and_status_follow_the_cluster() {
    let mut cluster = Cluster::start();
    for node in &cluster.nodes {
        assert_eq!(node.page("/healthz").unwrap().status, 200);
        await_readiness(node);
        let page = node.page("/").unwrap();
        assert_eq!(page.status, 200);
        assert!(page.body.contains("<html") && page.body.contains("n3"), "{}", page.body);
        assert_eq!(node.page("/nothing").unwrap().status, 404);
    }
    // One node alone is healthy, and not ready.
    let follower = cluster.follower();
    for id in cluster.others(follower) {
        cluster.node_mut(id).kill();
    }
    let node = cluster.node(follower);
    eventually("the last node is not ready", || {
        let status = node.page("/readyz").map_err(|error| error.to_string())?.status;
        if status == 503 { Ok(()) } else { Err(status.to_string()) }
    });
    assert_eq!(node.page("/healthz").unwrap().status, 200);
    for id in cluster.others(follower) {
        cluster.node_mut(id).start();
    }
    cluster.await_ready();
    await_readiness(cluster.node(follower));
}

#[test]
fn a_started_node_has_arrived_only_when_all_voters_reach_it() {
    needs!(Root, "ip");
    let mut cluster = Cluster::builder().with_network().start();
    cluster.make_master(1);
    cluster.node_mut(3).terminate();
    cluster.network().refuse(2, 3);
    cluster.node_mut(3).start();
    let await_status = |path, status| {
        eventually(path, || {
            let page = cluster.node(3).page(path).map_err(|error| error.to_string())?;
            if page.status == status { Ok(page.body) } else { Err(page.body) }
        })
    };
    await_status("/readyz", 200);
    assert!(await_status("/readyz/peers", 503).contains("n2"));
    cluster.network().admit(2, 3);
    await_status("/readyz/peers", 200);
}

#[test]
fn only_the_status_page_needs_a_known_host_name() {
    let cluster = Cluster::builder().steady().nodes(1).set("tls.names", "\"db.test\"").start();
    let get = |host, path| {
        Http::connect(cluster.node(1).http).unwrap().with_header("Host", host).get(path).status
    };
    assert_eq!(["/", "/metrics", "/readyz"].map(|path| get("page.test", path)), [403, 200, 200]);
    assert_eq!(["DB.test:9379", "localhost", "10.0.0.1"].map(|host| get(host, "/")), [200; 3]);
}

#[test]
fn metrics_count_what_happens() {
    let mut cluster = Cluster::steady();
    let master = cluster.master();
    let (_, mut client) = cluster.clients().remove(0);
    let before = cluster.node(master).metric("warlock_commands_applied_total").unwrap();
    for number in 0..100 {
        client.ok(&["SET", &format!("k{number}"), "v"]);
    }
    cluster.await_agreement();
    for node in &cluster.nodes {
        let page = node.page("/metrics").unwrap();
        assert_eq!(page.status, 200);
        assert!(page.body.ends_with("# EOF\n"), "it is OpenMetrics");
        assert!(page.head.to_lowercase().contains("openmetrics-text"), "{}", page.head);
        let metric = |name: &str| node.metric(name).unwrap();
        assert!(metric("warlock_commands_applied_total") >= before.min(1.0) + 99.0);
        assert!((metric("warlock_is_master") > 0.5) == (node.id == master));
        eventually("all keys are counted", || {
            let keys = node.metric("warlock_keys")?;
            if keys > 99.5 { Ok(()) } else { Err(keys.to_string()) }
        });
        assert!(metric("warlock_wal_fsync_seconds_count") >= 1.0);
        assert!(metric("warlock_wal_written_bytes_total") >= 100.0);
        assert!(!page.body.contains("k42"), "no key of a client is ever in a label");
    }
}
