//! One user's connections, waits and scripts keep no other out (T4 to T6), and an operator sees
//! whose they are.

use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_tests::{Builder, Client, Cluster, Node, done, eventually, text};

use super::reply;

const FULL: &str = "max number of clients reached";

fn one_node() -> Builder {
    Cluster::builder().nodes(1).set("client.request_timeout_ms", "30000")
}

/// Creates `reports` and `billing`, and returns an administrator's connection.
pub(crate) fn add_teams(node: &Node) -> Client {
    let mut admin = node.connect();
    for name in ["reports", "billing"] {
        admin.ok(&["ACL", "SETUSER", name, "on", ">secret", "~*", "&*", "+@all", "-@admin"]);
    }
    admin
}

fn login(node: &Node, user: &str) -> Client {
    let mut client = node.connect();
    client.ok(&["AUTH", user, "secret"]);
    client
}

fn usage(admin: &mut Client) -> Json {
    serde_json::from_str(&reply(admin, "WARLOCK USAGE")).unwrap()
}

/// The element of a list that has this value in a field, or null.
fn find(list: &Json, field: &str, value: &str) -> Json {
    list.as_array().unwrap().iter().find(|it| it[field] == value).cloned().unwrap_or_default()
}

#[track_caller]
pub(crate) fn await_figure(admin: &mut Client, user: &str, figure: &str, wanted: u64) {
    eventually(figure, || match find(&usage(admin)["users"], "user", user) {
        found if found[figure].as_u64().unwrap_or(0) == wanted => Ok(()),
        found => Err(found.to_string()),
    });
}

#[test]
fn leaked_connections_give_way_to_another_user() {
    let cluster = one_node().set("client.connections_max", "20").start();
    let (node, mut admin) = (cluster.node(1), add_teams(cluster.node(1)));
    await_figure(&mut admin, "default", "connections", 1);
    let [mut blocked, mut subscribed] = [(); 2].map(|()| login(node, "reports"));
    blocked.send(&["BLPOP", "jobs", "0"]).unwrap();
    subscribed.ok(&["SUBSCRIBE", "news"]);
    await_figure(&mut admin, "reports", "waits", 1);
    let mut leaked = Vec::from_iter((0..17).map(|_| login(node, "reports")));
    for _ in 0..30 {
        let mut refused = node.connect();
        assert!(reply(&mut refused, "AUTH reports secret").contains(FULL));
        leaked.push(refused);
    }
    await_figure(&mut admin, "reports", "refusals", 30);

    let status = done(node, &["status"]);
    assert!(status.starts_with("degraded") && status.contains("connections of n1"), "{status}");
    assert!(status.contains("20 of 20, and the user reports has 19"), "{status}");
    let metrics = node.page("/metrics").unwrap().body;
    assert!(
        metrics.contains(r#"warlock_limit_largest_user{limit="connections",user="reports"} 19"#)
    );

    // They come until `reports` has only half. One without a login counts as `default`.
    let mut others = Vec::from_iter((0..8).map(|_| login(node, "billing")));
    others.push(node.connect());
    others.iter_mut().for_each(|it| drop(it.ok(&["INCR", "n"])));
    assert!(reply(&mut login(node, "billing"), "INCR n").contains(FULL));
    leaked[..9].iter_mut().for_each(|it| assert_eq!(it.read_to_close().unwrap(), 0));
    assert_eq!(reply(&mut leaked[9], "PUBLISH news hello"), "1");
    admin.ok(&["RPUSH", "jobs", "job"]);
    assert!(text(&blocked.receive().unwrap()).contains("jobs"));

    drop(leaked);
    await_figure(&mut admin, "reports", "connections", 2);
    assert!(done(node, &["status"]).starts_with("healthy"));
}

#[test]
fn a_queued_request_is_one_wait_and_no_lock() {
    let mut cluster = one_node().start();
    let mut admin = add_teams(cluster.node(1));
    let [mut queued, mut blocked] = [(); 2].map(|()| login(cluster.node(1), "reports"));
    let token = admin.text(&["LOCK.ACQUIRE", "job", "holder", "PX", "600000"]);
    queued.ok(&["LOCK.ACQUIRE", "job", "one", "PX", "600000", "QUEUE", "600000"]);
    blocked.send(&["LOCK.ACQUIRE", "job", "two", "PX", "600000", "BLOCK", "600000"]).unwrap();
    await_figure(&mut admin, "reports", "queued", 2);
    let table = done(cluster.node(1), &["usage"]);
    let row = table.lines().find(|it| it.starts_with("reports")).unwrap();
    assert_eq!(Vec::from_iter(row.split_whitespace())[1..5], ["2", "0", "0", "2"], "{table}");

    admin.ok(&["LOCK.RELEASE", "job", &token]);
    await_figure(&mut admin, "reports", "queued", 1);
    admin.ok(&["SAVE"]);
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready();
    await_figure(&mut cluster.node(1).connect(), "reports", "locks", 1);
}

#[test]
fn the_gateway_has_a_wait_and_a_connection_for_another_user() {
    needs!("prlimit");
    let mut cluster = one_node().with_gateway().prepare();
    cluster.node_mut(1).wrap(["prlimit", "--nofile=1400:1400"].map(String::from).into());
    cluster.node_mut(1).start();
    cluster.await_ready();
    let (node, mut admin) = (cluster.node(1), add_teams(cluster.node(1)));
    let http = |user| node.gateway().with_login(user, "secret");
    let most = find(&usage(&mut admin)["limits"], "name", "gateway_waits")["max"].as_u64().unwrap();
    let (pop, mut waiting) = (json!(["BLPOP", "jobs", 0]), Vec::new());
    for count in 1..=most {
        let client = waiting.push_mut(http("reports"));
        client.send("POST", "/v1/command", &[], pop.to_string().as_bytes()).unwrap();
        await_figure(&mut admin, "reports", "waits", count);
    }
    http("reports").json("POST", "/v1/command", &pop).assert_problem(503, "gateway-busy");
    let acquire = |name: &str| {
        let request = json!({"owner": "web", "ttl": 300, "wait": 5});
        let response = http("billing").json("POST", &format!("/v1/locks/{name}"), &request);
        assert!(response.status < 300, "{}", response.text());
    };
    acquire("first");

    let _sockets =
        Vec::from_iter((0..1400).map_while(|_| http("reports").socket("/v1/signal").ok()));
    http("reports").get("/v1/keys/k").assert_problem(429, "too-many-connections");
    let limit = find(&usage(&mut admin)["limits"], "name", "gateway_connections");
    assert!(limit["full"] == true && limit["user"] == "reports", "{limit}");
    acquire("second");
}

#[test]
fn scripts_are_paced_once_another_user_is_active_on_any_node() {
    let cluster = one_node().nodes(3).start();
    let mut admin = add_teams(cluster.node(1));
    let mut reports = login(cluster.node(1), "reports");
    let mut run_scripts = |count: usize| {
        reports.ok(&["SET", "n", "0"]);
        // A script that has not been measured counts as costly, however fast the machine is.
        let script =
            |it| format!("for i = {count}, 100000 + {it} do end return redis.call('INCR', 'n')");
        let call = |it| vec!["EVAL".to_owned(), script(it), "0".to_owned()];
        let scripts = Vec::from_iter((0..count).map(call));
        let replies = reports.pipeline(&scripts).unwrap();
        assert!(replies.iter().map(text).eq((1..=count).map(|it| it.to_string())));
        find(&usage(&mut admin)["users"], "user", "reports")["paced"].as_u64().unwrap()
    };
    assert_eq!([run_scripts(1), run_scripts(32)], [0, 0], "it is alone");
    let mut billing = [2, 3].map(|id| login(cluster.node(id), "billing"));
    billing[0].ok(&["LOCK.ACQUIRE", "run", "web", "PX", "600000"]);
    login(cluster.node(1), "billing").ok(&["EXISTS", "n"]);
    assert!(run_scripts(8) > 0);

    await_figure(&mut admin, "billing", "connections", 0);
    let all: Json = serde_json::from_str(&done(cluster.node(2), &["usage", "--json"])).unwrap();
    let [reports, billing] = ["reports", "billing"].map(|it| find(&all["users"], "user", it));
    assert!(reports["log_time_ms"] != 0 && reports["paced"] != 0, "{all}");
    assert!(
        billing["connections"] == 2 && billing["locks"] == 1 && all["missing"] == json!([]),
        "{all}"
    );
}

#[test]
fn a_full_quota_is_named_with_the_refusals_of_its_user() {
    let cluster = one_node().start();
    let (node, mut admin) = (cluster.node(1), add_teams(cluster.node(1)));
    admin.ok(&["WARLOCK", "QUOTA", "SET", "\"q\":", "2000"]);
    let (mut reports, push) = (login(node, "reports"), format!("RPUSH \"q\":1 {:0500}", 0));
    eventually("the quota is full", || match reply(&mut reports, &push) {
        refusal if refusal.contains("OOM") => Ok(()),
        length => Err(length),
    });
    await_figure(&mut admin, "reports", "refusals", 1);
    for subcommand in ["status", "usage"] {
        let output = done(node, &[subcommand]);
        assert!(output.contains("warning: the quota of \"q\": is reached"), "{output}");
    }
    let metrics = node.page("/metrics").unwrap().body;
    assert!(metrics.contains(r#"warlock_limit_max{limit="quota",prefix="\"q\":"} 2000"#));
}

#[test]
fn status_names_full_patterns_and_nearly_full_memory() {
    let cluster = one_node().start();
    let (node, mut admin) = (cluster.node(1), add_teams(cluster.node(1)));
    let mut reports = login(node, "reports");
    let mut subscribe = |it: u32| reply(&mut reports, &format!("PSUBSCRIBE {it:016000}*"));
    assert!((0..70).any(|it| subscribe(it).contains("all patterns")));
    await_figure(&mut admin, "reports", "refusals", 1);
    let used = find(&usage(&mut admin)["limits"], "name", "memory")["used"].as_u64().unwrap();
    admin.ok(&["CONFIG", "SET", "maxmemory", &(used + used / 20).to_string()]);
    eventually("status names both", || {
        let status = done(node, &["status"]);
        let parts = ["degraded", "pattern bytes is reached", "memory is nearly reached"];
        parts.iter().all(|it| status.contains(it)).then_some(()).ok_or(status)
    });
}
