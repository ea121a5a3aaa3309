//! Locks and sessions.

use serde_json::json;
use warlock_tests::{Cluster, Http, Node, eventually};

use super::{open_session, send};

pub(super) fn a_token_extends_and_releases(node: &Node) {
    const PATH: &str = "/v1/locks/jobs/%FF";
    let mut http = node.gateway();
    let grant = send(&mut http, "POST", PATH).assert_status(200).json();
    let token = grant["token"].as_u64().expect("a number");
    assert!(token < 1 << 53 && grant["ttl_ms"] == 30_000, "{grant}");
    assert_eq!(http.json("POST", PATH, &json!({"owner": grant["owner"]})).json(), grant);
    for query in ["", "?wait=0", "?wait=10ms", "?shared"] {
        let refusal = send(&mut http, "POST", &format!("{PATH}{query}"));
        refusal.assert_problem(409, "lock-held");
        assert_eq!(refusal.json()["holder"]["owner"], grant["owner"]);
    }
    http.json("PATCH", PATH, &json!({"token": token, "ttl": "1h"})).assert_status(204);
    let holder = http.get(&format!("{PATH}?token={token}")).json()["holders"][0].take();
    assert!(holder["ttl_ms"].as_u64() > Some(30_000) && holder["token"] == token, "{holder}");
    for method in ["GET", "PATCH", "DELETE"] {
        send(&mut http, method, &format!("{PATH}?token=7")).assert_problem(409, "FENCED");
    }
    for (method, query) in
        [("PATCH", ""), ("DELETE", ""), ("POST", "shared&permits=2"), ("POST", "wait=25h")]
    {
        send(&mut http, method, &format!("{PATH}?{query}")).assert_problem(400, "invalid-request");
    }
    let by_owner = send(&mut http, "DELETE", &format!("{PATH}?owner=other"));
    assert_eq!(by_owner.json(), json!({"released": false}));
    send(&mut http, "DELETE", &format!("{PATH}?token={token}")).assert_status(204);
    assert_eq!(http.get(PATH).json(), json!({"holders": [], "waiters": []}));
    for (path, statuses) in [("s?shared=true", [200; 3]), ("p?permits=2", [200, 200, 409])] {
        let path = format!("/v1/locks/{path}");
        assert_eq!(statuses.map(|_| send(&mut http, "POST", &path).status), statuses);
    }
    send(&mut http, "POST", "/v1/locks/longest?ttl=3650d").assert_status(200);
    send(&mut http, "POST", "/v1/locks/longer?ttl=3650d1ms").assert_status(400);
}

pub(super) fn waiters_are_served_or_leave(node: &Node) {
    const PATH: &str = "/v1/locks/contended";
    let mut http = node.gateway();
    let first = send(&mut http, "POST", &format!("{PATH}?ttl=5m&owner=first")).json();
    let [leaving, mut staying] = [1, 2].map(|place| {
        let mut waiter = node.gateway();
        waiter.send("POST", &format!("{PATH}?wait=24h"), &[], b"").expect("it is connected");
        await_waiters(&mut http, PATH, place);
        waiter
    });
    let mut cancelled = node.gateway();
    cancelled.send("POST", &format!("{PATH}?wait=24h&owner=w"), &[], b"").expect("it is connected");
    await_waiters(&mut http, PATH, 3);
    send(&mut http, "DELETE", &format!("{PATH}?owner=w")).assert_status(200);
    cancelled.receive().expect("the wait ends").assert_problem(409, "UNBLOCKED");
    drop(leaving);
    await_waiters(&mut http, PATH, 1);
    let release = send(&mut http, "DELETE", &format!("{PATH}?owner=first"));
    assert_eq!(release.json(), json!({"released": true}));
    let second = staying.receive().expect("the wait ends").assert_status(200).json();
    assert!(second["token"].as_u64() > first["token"].as_u64(), "{first} {second}");
}

pub(super) fn a_session_holds_its_locks(node: &Node) {
    let mut http = node.gateway();
    let opened = http.request("POST", "/v1/sessions", &[], b"name=web+3");
    let (path, id) = (opened.header("location").expect("it is open"), opened.json()["id"].take());
    let grant = http.json("POST", "/v1/locks/leader", &json!({"session": id})).json();
    assert!(grant["token"].is_u64() && grant["ttl_ms"].is_null(), "{grant}");
    send(&mut http, "PUT", path).assert_status(204);
    send(&mut http, "PUT", &format!("{path}?ttl=1h")).assert_problem(400, "invalid-request");
    let session = http.get(path).json();
    assert_eq!([&session["name"], &session["timeout_ms"]], [&json!("web 3"), &json!(30_000)]);
    assert_eq!(session["locks"][0]["names"], json!(["leader"]));
    send(&mut http, "DELETE", path).assert_status(204);
    for method in ["GET", "PUT", "DELETE"] {
        send(&mut http, method, path).assert_problem(404, "NOSESSION");
    }
    let path = format!("/v1/locks/leader?session={}", open_session(&mut http));
    send(&mut http, "POST", &path).assert_status(200);
}

#[test]
fn an_unknown_outcome_tells_the_owner_to_repeat_with() {
    let mut cluster =
        Cluster::builder().with_gateway().set("client.request_timeout_ms", "1000").start();
    let master = cluster.master();
    let (mut http, others) = (cluster.node(master).gateway(), cluster.others(master));
    send(&mut http, "POST", "/v1/locks/first").assert_status(200);
    others.iter().for_each(|id| cluster.node_mut(*id).pause());
    let unknown = send(&mut http, "POST", "/v1/locks/l?ttl=5m");
    others.iter().for_each(|id| cluster.node_mut(*id).resume());
    // On a slow machine the master may have lost its lease before the request.
    assert!([503, 504].contains(&unknown.status), "{unknown:?}");
    let owner = unknown.json()["owner"].take();
    let grant = eventually("the repeated request is granted", || {
        let body = json!({"owner": owner, "ttl": "5m"});
        let response = cluster.node(others[0]).gateway().json("POST", "/v1/locks/l", &body);
        assert_ne!(response.status, 409, "{response:?}");
        if response.status == 200 { Ok(response.json()) } else { Err(response.text()) }
    });
    assert_eq!(grant["owner"], owner);
}

#[track_caller]
fn await_waiters(http: &mut Http, path: &str, count: usize) {
    eventually("the queue has its length", || {
        let lock = http.get(path).json();
        (lock["waiters"].as_array().map(Vec::len) == Some(count))
            .then_some(())
            .ok_or(lock.to_string())
    });
}
