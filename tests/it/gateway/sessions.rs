//! The stream of a session, as a WebSocket and as server-sent events, and the longest hold.
#![expect(clippy::wildcard_enum_match_arm, reason = "any other message is reported")]

use serde_json::{Value as Json, json};
use tokio_tungstenite::tungstenite::{Message, WebSocket};
use warlock_tests::{Cluster, Events, Http, Transport};

struct Socket(WebSocket<Box<dyn Transport>>);

impl Socket {
    fn open(http: Http, session: &str, query: &str) -> Self {
        Self(http.socket(&format!("/v1/sessions/{session}/stream{query}")).expect("a WebSocket"))
    }

    fn send(&mut self, message: &Json) {
        self.0.send(message.to_string().into()).unwrap();
    }

    /// The next message. A close is its code.
    fn receive(&mut self) -> Json {
        match self.0.read().unwrap() {
            Message::Text(text) => serde_json::from_str(&text).unwrap(),
            Message::Close(frame) => u16::from(frame.unwrap().code).into(),
            _ => self.receive(),
        }
    }

    /// The next event, without its time.
    #[track_caller]
    fn event(&mut self) -> Json {
        let mut event = self.receive();
        if ["snapshot", "granted", "renewed"].iter().any(|it| event["kind"] == *it) {
            let time = event.as_object_mut().unwrap().remove("time");
            assert!(time.and_then(|it| it.as_u64()) > Some(0), "{event}");
        }
        event
    }

    #[track_caller]
    fn assert_ends(mut self, status: u16, code: &str) {
        let error = self.receive();
        assert!(error["kind"] == "error" && error["code"] == code, "{error}");
        assert_eq!(self.receive(), 4000 + status);
    }
}

/// The next server-sent event, whose name must be its kind.
fn next(events: &mut Events) -> Option<Json> {
    let mut all = std::iter::from_fn(|| events.receive().expect("no broken stream"));
    let event = all.find(|it| !it.data.is_empty())?;
    assert_eq!(event.json()["kind"], event.event);
    Some(event.json())
}

#[test]
fn a_socket_on_a_follower_has_the_snapshot_and_each_change() {
    let mut cluster = Cluster::builder().with_gateway().start();
    let (follower, master) = (cluster.follower(), cluster.master());
    let mut resp = cluster.node(master).connect();
    let session = resp.text(&["SESSION.OPEN", "600000"]);
    let held: u64 =
        resp.text(&["LOCK.ACQUIRE", "a", "holder", "SESSION", &session]).parse().unwrap();
    let other: u64 = resp.text(&["LOCK.ACQUIRE", "b", "other", "PX", "600000"]).parse().unwrap();
    resp.ok(&["LOCK.ACQUIRE", "b", "waiter", "SESSION", &session, "QUEUE", "0"]);

    let mut socket = Socket::open(cluster.node(follower).gateway(), &session, "");
    let snapshot = socket.event();
    assert_eq!(snapshot["kind"], "snapshot");
    assert!(snapshot["last_token"].as_u64() >= Some(other), "{snapshot}");
    let requests = snapshot["requests"].as_array().unwrap();
    let holder = requests.iter().find(|it| it["owner"] == "holder").expect("the holder");
    assert!(holder["token"] == held && holder["time"].is_u64(), "{holder}");
    assert!(requests.contains(&json!({"owner": "waiter", "token": null, "time": null})));

    resp.ok(&["LOCK.ACQUIRE", "b", "late", "SESSION", &session, "QUEUE", "1"]);
    assert_eq!(socket.event(), json!({"kind": "withdrawn", "owner": "late", "cause": "timeout"}));
    resp.ok(&["LOCK.RELEASE", "b", &other.to_string()]);
    let granted = socket.event();
    assert!(granted["kind"] == "granted" && granted["owner"] == "waiter", "{granted}");
    resp.ok(&["LOCK.FORCE", "a", "it hangs"]);
    socket.send(&json!({"kind": "renew"}));
    let forced = json!({
        "kind": "ended", "owner": "holder", "token": held,
        "cause": "forced", "by": "default", "reason": "it hangs",
    });
    assert_eq!([socket.event(), socket.event()], [forced, json!({"kind": "renewed"})]);

    resp.ok(&["SESSION.CLOSE", &session]);
    let ended = socket.event();
    assert!(ended["token"] == granted["token"] && ended["cause"] == "session-closed", "{ended}");
    assert_eq!(socket.event(), json!({"kind": "over", "cause": "session-closed"}));
    socket.assert_ends(404, "NOSESSION");
    Socket::open(cluster.node(follower).gateway(), &session, "").assert_ends(404, "NOSESSION");
}

#[test]
fn each_renewal_is_answered_in_order_and_raises_the_lowest_serial() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    let session = resp.text(&["SESSION.OPEN", "600000"]);
    let mut socket = Socket::open(node.gateway(), &session, "?noloop=true");
    (1..=100).for_each(|lowest| socket.send(&json!({"kind": "renew", "lowest": lowest})));
    assert_eq!(socket.event()["kind"], "snapshot");
    // The reply tells of this grant, so the stream leaves it out.
    resp.ok(&["LOCK.ACQUIRE", "a", "me", "SESSION", &session]);
    socket.send(&json!({"kind": "renew"}));
    let answers = Vec::from_iter((0..=100).map(|_| socket.receive()));
    assert!(answers.iter().all(|it| it["kind"] == "renewed"), "{answers:?}");
    assert!(answers.is_sorted_by_key(|it| it["time"].as_u64()));
    let call = json!(["SESSION.CALL", session, 99, 99, 0, "INCR", "n"]);
    node.gateway().json("POST", "/v1/command", &call).assert_problem(504, "NOREPLY");
}

#[test]
fn a_socket_says_why_it_ends() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    let session = resp.text(&["SESSION.OPEN", "600000"]);
    let open = || {
        let mut socket = Socket::open(node.gateway(), &session, "");
        assert_eq!(socket.event()["kind"], "snapshot");
        socket
    };
    for (message, status, code) in [
        (json!({"kind": "other"}), 400, "invalid-message"),
        (json!({"kind": "renew", "lowest": -1}), 400, "invalid-message"),
        (json!({"kind": "x".repeat(1024)}), 413, "message-too-large"),
    ] {
        let mut socket = open();
        socket.send(&message);
        socket.assert_ends(status, code);
    }
    // The ninth stream of a session makes the node close the oldest.
    let [oldest, _others @ ..] = [(); 9].map(|()| open());
    oldest.assert_ends(503, "node-unavailable");
    for user in ["app", "other"] {
        resp.ok(&["ACL", "SETUSER", user, "on", ">secret", "~app:*", "+@lock"]);
    }
    resp.ok(&["AUTH", "other", "secret"]);
    let foreign = resp.text(&["SESSION.OPEN", "600000"]);
    let app = node.gateway().with_login("app", "secret");
    Socket::open(app, &foreign, "").assert_ends(403, "NOPERM");
    node.gateway().get("/v1/sessions/x/stream").assert_problem(400, "invalid-request");
}

#[test]
fn server_sent_events_tell_of_a_hold_that_is_overdue() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let (node, mut http) = (cluster.node(1), cluster.node(1).gateway());
    let session = http.json("POST", "/v1/sessions", &json!({"ttl": "30s"})).json()["id"].take();
    let path = format!("/v1/sessions/{session}/stream");
    let mut events = node.gateway().events(&path, &[]).expect("a response");
    assert_eq!(next(&mut events).unwrap()["requests"], json!([]));
    for invalid in [
        json!({"hold": "1s"}),
        json!({"hold": "1s", "session": session, "ttl": "1s"}),
        json!({"hold": "1s", "session": session, "wait": "1s"}),
    ] {
        http.json("POST", "/v1/locks/job", &invalid).assert_problem(400, "invalid-request");
    }
    let request = json!({"hold": "10ms", "session": session, "owner": "me"});
    let grant = http.json("POST", "/v1/locks/job", &request).assert_status(200).json();
    let (token, time) = (&grant["token"], &grant["time"]);
    let granted = json!({"kind": "granted", "owner": "me", "token": token, "time": time});
    assert_eq!(next(&mut events), Some(granted));
    let ended = next(&mut events).unwrap();
    assert!(ended["token"] == *token && ended["cause"] == "overdue", "{ended}");
    assert_eq!(http.get("/v1/history?name=job&lost=true").json()["holds"][0]["ended"], "overdue");

    http.request("DELETE", &format!("/v1/sessions/{session}"), &[], b"").assert_status(204);
    assert_eq!(next(&mut events).unwrap()["kind"], "over");
    assert_eq!(next(&mut events), None);
    http.get(&path).assert_problem(404, "NOSESSION");
}
