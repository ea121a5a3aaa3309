//! Every route of `/openapi.json` against foreign names, a revocation and a logout (A4, A5, G3).
#![expect(clippy::wildcard_enum_match_arm, reason = "any other message is reported")]

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use tokio_tungstenite::tungstenite::Message;
use warlock_tests::{Client, Cluster, Http, eventually};

use crate::gateway::logins::{app, bearer, close, token};

/// They reach nothing by a name in their path.
const WITHOUT_NAMES: [&str; 11] = [
    "/openapi.json",
    "/v1/command",
    "/v1/history",
    "/v1/keys",
    "/v1/login",
    "/v1/nodes",
    "/v1/objects",
    "/v1/sessions",
    "/v1/signal",
    "/v1/tickets",
    "/v1/watch",
];

/// Asks for a whole document.
const YJS_REQUEST: &str = "\0\0\x01\0";

/// The routes that stay open: a request of the user `app`, and its first message on a WebSocket.
const LASTING: [(&str, &str, Option<&str>); 8] = [
    ("/v1/feeds/{stream}", "/v1/feeds/app:feed", None),
    ("/v1/objects", "/v1/objects", Some(r#"{"kind": "hello", "since": {"app:set": null}}"#)),
    ("/v1/rooms/{channel}", "/v1/rooms/app:room", Some("32 bytes of the key of the room, and tab")),
    ("/v1/sessions/{id}/stream", "/v1/sessions/{id}/stream", Some(r#"{"kind": "renew"}"#)),
    ("/v1/signal", "/v1/signal", Some(r#"{"type": "subscribe", "topics": ["app:topic"]}"#)),
    ("/v1/streams/{key}", "/v1/streams/app:stream", Some(r#"{"kind": "ping"}"#)),
    ("/v1/watch", "/v1/watch?match=app:*", None),
    ("/v1/yjs/{doc}", "/v1/yjs/app:doc", Some(YJS_REQUEST)),
];

fn start() -> (Cluster, Client) {
    let cluster = Cluster::builder().with_gateway().set("gateway.rooms_max", "2").start();
    let mut admin = close(cluster.node(1));
    for line in [
        "ACL SETUSER app &app:* &__*",
        "FEED.CREATE app:feed PREFIX app:k",
        "XADD app:stream * f v",
        "FEED.CREATE secret:stream PREFIX secret:k",
        "SET secret:key hidden",
        "LOCK.ACQUIRE secret:name hidden PX 600000",
    ] {
        admin.ok(&Vec::from_iter(line.split(' ')));
    }
    // A node that has just started answers 503 to a token until it has heard the log's clock.
    let token = token(&mut app(cluster.node(1)), "");
    for node in &cluster.nodes {
        eventually("it takes a token", || {
            let response = bearer(node, &token).get("/v1/keys");
            (response.status == 200).then_some(()).ok_or(response.text())
        });
    }
    (cluster, admin)
}

/// The method, the path and the description of each route.
fn routes(cluster: &Cluster) -> Vec<(String, String, Json)> {
    let (api, mut all) = (cluster.node(1).gateway().get("/openapi.json").json(), Vec::new());
    for (path, item) in api["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            all.push((method.to_uppercase(), path.clone(), operation.clone()));
        }
    }
    all
}

/// The status of a request for a foreign name, also if it comes in the close code of a WebSocket.
fn status(http: Http, (method, path, operation): &(String, String, Json), session: &str) -> u16 {
    let is_socket = operation["responses"].get("101").is_some();
    let path = path.replace("{id}", session).replace('{', "secret:").replace('}', "");
    let query = match (&method[..], path.contains("/locks/") || path == "/v1/sessions") {
        ("POST", true) => "?ttl=1m",
        ("PUT" | "PATCH", true) => "?ttl=1m&token=1",
        ("DELETE", true) => "?token=1",
        _ => "",
    };
    if !is_socket {
        return { http }.request(method, &format!("{path}{query}"), &[], b"").status;
    }
    match http.socket(&path) {
        Err(response) => response.status,
        Ok(mut socket) => {
            if path.contains("/yjs/") {
                socket.send(YJS_REQUEST.as_bytes().into()).unwrap();
            }
            eventually(&path, || match socket.read().unwrap() {
                Message::Close(frame) => Ok(u16::from(frame.unwrap().code) - 4000),
                other => Err(format!("{other:?}")),
            })
        }
    }
}

#[test]
fn no_route_reaches_a_foreign_name_or_takes_a_token_that_has_ended() {
    let (cluster, mut admin) = start();
    let session = admin.text(&["SESSION.OPEN", "600000"]);
    let [valid, ended] = [(); 2].map(|()| token(&mut app(cluster.node(1)), ""));
    bearer(cluster.node(3), &ended).request("DELETE", "/v1/login", &[], b"").assert_status(204);
    for route in routes(&cluster).iter().filter(|it| it.1 != "/openapi.json") {
        let ask = |token| status(bearer(cluster.node(2), token), route, &session);
        let (method, path, _) = route;
        assert_eq!(ask(&ended), 401, "{method} {path}");
        if !WITHOUT_NAMES.contains(&&path[..]) {
            assert_eq!(ask(&valid), 403, "{method} {path}");
        }
    }
    let mut http = bearer(cluster.node(2), &valid);
    let commands = ["KEYS *", "LOCK.LIST", "FEED.LIST", "PUBSUB CHANNELS"]
        .map(|line| http.json("POST", "/v1/command", &json!(Vec::from_iter(line.split(' ')))));
    let held = admin.text(&["LOCK.ACQUIRE", "secret:past", "hidden", "PX", "600000"]);
    admin.ok(&["LOCK.RELEASE", "secret:past", &held]);
    http.get("/v1/history?name=secret:name").assert_status(403);
    for response in commands.iter().chain(&["/v1/keys", "/v1/history"].map(|it| http.get(it))) {
        assert!(!response.assert_status(200).text().contains("secret"), "{response:?}");
    }
}

/// Opens a route, and waits until it has answered. The result waits for its end.
fn open(
    mut http: Http,
    (_, path, greeting): (&str, &'static str, Option<&str>),
) -> Box<dyn FnOnce()> {
    let Some(greeting) = greeting else {
        let mut events = http.events(path, &[]).unwrap();
        events.response.assert_status(200);
        return Box::new(move || while events.receive().expect(path).is_some() {});
    };
    let session = http.json("POST", "/v1/sessions", &json!({"ttl": "10m"})).json()["id"].take();
    let socket = http.socket(&path.replace("{id}", &session.to_string()));
    let mut socket = socket.unwrap_or_else(|response| panic!("{path}: {response:?}"));
    let is_json = greeting.starts_with('{');
    socket.send(if is_json { greeting.into() } else { greeting.as_bytes().into() }).unwrap();
    if path == "/v1/signal" {
        socket.send(r#"{"type": "ping"}"#.into()).unwrap();
    }
    loop {
        match socket.read().unwrap() {
            Message::Text(text) if text.contains("welcome") => {}
            Message::Text(text) if !text.contains("\"code\"") => break,
            Message::Binary(_) => break,
            other => panic!("{path}: {other:?}"),
        }
    }
    Box::new(move || {
        eventually(path, || match socket.read().expect(path) {
            Message::Close(_) => Ok(()),
            Message::Text(text) if text.contains("refused") => Ok(()),
            other => Err(format!("{other:?}")),
        });
    })
}

#[test]
fn every_stream_and_socket_ends_with_its_token_and_with_its_right() {
    let (cluster, mut admin) = start();
    let takes_ticket = |it: &Json| it["parameters"].to_string().contains("\"ticket\"");
    let lasting = routes(&cluster).into_iter().filter(|it| takes_ticket(&it.2)).map(|it| it.1);
    assert_eq!(BTreeSet::from_iter(lasting), LASTING.map(|it| it.0.to_owned()).into());
    for is_logout in [true, false] {
        let token = token(&mut app(cluster.node(1)), "");
        let ends = LASTING.map(|route| open(bearer(cluster.node(2), &token), route));
        if is_logout {
            bearer(cluster.node(3), &token).request("DELETE", "/v1/login", &[], b"");
        } else {
            admin.ok(&["ACL", "SETUSER", "app", "resetkeys", "resetchannels", "-session.watch"]);
        }
        ends.into_iter().for_each(|end| end());
    }
}
