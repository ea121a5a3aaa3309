//! Requests that are malformed, too large, or from a browser.

use serde_json::json;
use warlock_tests::{Http, Node};

use super::builder;
use super::client::Etcd;

#[test]
fn bad_requests_get_an_error_and_change_nothing() {
    let cluster = builder().nodes(1).start();
    let client = Etcd::of(cluster.node(1));
    let mut unfinished = client.open("Put");
    unfinished.send_raw(vec![0, 0, 0, 0, 9], false);
    for (bytes, expected) in [
        (&b""[..], "13 unexpected EOF"),
        (b"\0\0\0\0\x09\x0a\x01k", "13 unexpected EOF"),
        (b"\0\0\0\0\x03\x0a\x09k", "13 grpc: error unmarshalling request"),
        (b"\x01\0\0\0\x03\x0a\x01k", "12 grpc: compressed"),
        (b"\0\xff\xff\xff\xff", "8 grpc: received message larger than max"),
    ] {
        let mut stream = client.open("Put");
        stream.send_raw(bytes.to_vec(), true);
        let error = stream.receive().unwrap_err();
        assert!(error.starts_with(expected), "{bytes:?}: {error}");
    }
    let error = client.with("origin", "null").call("Put", json!({"key": "k"})).unwrap_err();
    assert!(error.starts_with("7 ") && error.contains("Origin"), "{error}");
    let error = client.call("MemberAdd", json!({})).unwrap_err();
    assert!(error.starts_with("12 ") && error.contains("warlock-admin join"), "{error}");
    bad_json_is_refused(cluster.node(1));
    assert_eq!(client.put("first", ""), 2);
    each_limit_is_exact(&client);
}

fn bad_json_is_refused(node: &Node) {
    let connect = || Http::connect(node.etcd_address()).unwrap();
    let (deep, valid) = ("[".repeat(10_000) + &"]".repeat(10_000), br#"{"key": "aw=="}"#);
    let long = format!("{{\"key\": \"{}\"}}", "a".repeat(3 << 20));
    for body in ["{", "7", r#"{"key": "?"}"#, r#"{"key": "aw==", "lease": "x"}"#, &deep, &long] {
        let response = connect().request("POST", "/v3/kv/put", &[], body.as_bytes());
        let error = response.assert_status(400).json();
        assert_eq!(error, json!({"code": 3, "error": error["message"], "message": error["error"]}));
    }
    connect().request("POST", "/v3/kv/put", &[("Origin", "null")], valid).assert_status(403);
    connect().request("GET", "/v3/kv/put", &[], valid).assert_status(405);
    connect().get("/v2/keys").assert_status(404);
}

fn each_limit_is_exact(client: &Etcd) {
    let requests = |excess: usize| {
        let nest = |inner, _| json!({"success": [{"request_txn": inner}]});
        let reads = vec![json!({"request_range": {"key": "absent"}}); 1024 + excess];
        [
            // The key and the two field headers take seven bytes.
            ("Put", json!({"key": "k", "value": "x".repeat(1536 * 1024 - 7 + excess)})),
            ("Txn", json!({"success": reads})),
            ("Txn", (1..16 + excess).fold(json!({}), nest)),
        ]
    };
    requests(0).into_iter().for_each(|(method, request)| drop(client.ok(method, request)));
    let errors = requests(1).map(|(method, request)| client.call(method, request).unwrap_err());
    let too_many = "3 etcdserver: too many operations in txn request";
    assert_eq!(errors, ["3 etcdserver: request is too large", too_many, too_many]);
}
