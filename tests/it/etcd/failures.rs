//! What clients see while nodes fail, restart and join (E9, E11).

use serde_json::{Value as Json, json};
use warlock_tests::{Cluster, Http, Node, eventually};

use super::client::{Etcd, NO_LEADER};
use super::{builder, command, list};

#[test]
fn a_node_without_a_majority_ends_only_the_streams_that_need_a_leader() {
    let mut cluster = Cluster::builder().with_etcd().start();
    let id = cluster.master();
    let (client, address) = (Etcd::of(cluster.node(id)), cluster.node(id).etcd_address());
    let demanding = client.with("hasleader", "true");
    client.put("key", "before");
    let [mut patient, mut ended] = [&client, &demanding].map(|it| it.watch(json!({"key": "key"})));
    cluster.others(id).into_iter().for_each(|other| cluster.node_mut(other).pause());
    let mut undecided = client.begin("Put", json!({"key": "undecided"}));

    assert_eq!(ended.receive().unwrap_err(), NO_LEADER);
    assert_eq!(demanding.begin("Put", json!({"key": "refused"})).receive().unwrap_err(), NO_LEADER);
    let stale = client.ok("Range", json!({"key": "key", "serializable": true}));
    assert_eq!(stale["kvs"][0]["value"], "before");
    assert_eq!(client.ok("Status", json!({}))["errors"], json!(["etcdserver: no leader"]));
    Http::connect(address).unwrap().get("/health").assert_status(503);
    let error = undecided.receive().unwrap_err();
    assert!([NO_LEADER, "14 etcdserver: request timed out"].contains(&&*error), "{error}");

    cluster.others(id).into_iter().for_each(|other| cluster.node_mut(other).resume());
    assert_eq!(patient.events_until(demanding.put("key", "after"))[0]["kv"]["value"], "after");
    assert_eq!(client.get("refused"), Json::Null);
    let executions = client.get("undecided")["version"].as_u64().unwrap_or(0);
    assert!(executions <= u64::from(error != NO_LEADER), "{executions} after {error}");
}

/// The simulator stops clocks (L7).
#[test]
fn clock_free_reads_are_confirmed_without_the_log_on_every_port() {
    const READS: i32 = 20;
    let mut cluster = builder().with_gateway().start();
    let master = cluster.master();
    command(cluster.node(master), &format!("WARLOCK LOCAL-READS ADD {}", master % 3 + 1));
    command(cluster.node(master), "CONFIG SET clock-free-reads yes");
    // This node gets the setting from a snapshot.
    let restarted = cluster.node_mut((master + 1) % 3 + 1);
    command(restarted, "SET key earlier");
    command(restarted, "SAVE");
    restarted.kill();
    restarted.start();
    cluster.await_ready();
    for node in &cluster.nodes {
        let (etcd, mut redis) = (Etcd::of(node), node.connect());
        assert_eq!(command(node, "SET key value"), "OK");
        redis.ok(&["READONLY"]);
        let reads: [&mut dyn FnMut(); 3] = [
            &mut || assert_eq!(redis.text(&["GET", "key"]), "value"),
            &mut || assert_eq!(etcd.get("absent"), Json::Null),
            &mut || _ = node.gateway().get("/v1/keys/key").assert_status(200),
        ];
        for (port, read) in reads.into_iter().enumerate() {
            let confirmed = || node.metric("warlock_reads_confirmed_total").unwrap();
            let (slot, before) = (node.digest().unwrap().0, confirmed());
            (0..READS).for_each(|_| read());
            assert!(confirmed() >= before + f64::from(READS), "port {port} of n{}", node.id);
            let slots = node.digest().unwrap().0 - slot;
            assert!(slots < READS.into(), "port {port} of n{}: {slots} slots", node.id);
        }
    }
    let mut client = cluster.node(master).connect();
    cluster.others(master).into_iter().for_each(|other| cluster.node_mut(other).pause());
    client.ok(&["READONLY", "ANY"]);
    assert_eq!(client.text(&["GET", "key"]), "value");
}

#[test]
fn the_term_never_falls_and_watches_and_leases_outlast_the_master() {
    let mut cluster = Cluster::builder().with_etcd().nodes(4).founders(3).start();
    let master = cluster.master();
    let client = Etcd::of(cluster.node(master % 3 + 1));
    let (lease, mut watch) = (client.grant(), client.watch(json!({"key": "key"})));
    let mut header = client.ok("Put", json!({"key": "leased", "lease": lease}))["header"].take();
    follow_term(&mut cluster, &mut header);

    cluster.node_mut(master).kill();
    assert_eq!(watch.events_until(client.put("key", "new"))[0]["kv"]["version"], 1);
    follow_term(&mut cluster, &mut header);
    cluster.node_mut(master).start();
    follow_term(&mut cluster, &mut header);

    // The rounds of ballots start again with the new membership.
    let before = header["raft_term"].as_u64();
    cluster.node_mut(4).start();
    let urls = cluster.nodes.iter().map(|it| json!([format!("http://{}", it.etcd_address())]));
    eventually("all nodes are listed as voters", || {
        let response = client.call("MemberList", json!({}))?;
        let voters = list(&response["members"]).iter().filter(|it| it["isLearner"].is_null());
        let is_complete = voters.map(|it| it["clientURLs"].clone()).eq(urls.clone());
        is_complete.then_some(()).ok_or(response.to_string())
    });
    follow_term(&mut cluster, &mut header);

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    follow_term(&mut cluster, &mut header);
    assert!(header["raft_term"].as_u64() > before);
    let client = Etcd::of(cluster.node(4));
    assert_eq!(client.ok("LeaseKeepAlive", json!({"ID": lease}))["TTL"], 3600);
    assert_eq!(client.get("leased")["lease"], lease);
}

/// Checks that the first read on each node has at least the term of `last`, and replaces that.
#[track_caller]
fn follow_term(cluster: &mut Cluster, last: &mut Json) {
    let known = last.clone();
    for node in cluster.nodes.iter_mut().filter_map(|it| it.is_live().then_some(it)) {
        let header = Etcd::of(node).ok("Range", json!({"key": "key"}))["header"].take();
        assert!(header["raft_term"].as_u64() >= known["raft_term"].as_u64(), "{known} {header}");
        assert_eq!(header["cluster_id"], known["cluster_id"]);
        assert_eq!(header["member_id"], node.id);
        *last = header;
    }
}
