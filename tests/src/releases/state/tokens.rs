//! Tokens of the gateway and of the etcd API. The cluster stores only their hashes, so the tokens
//! themselves are kept in keys.

use serde_json::json;

use crate::releases::etcd;
use crate::{Node, Response};

pub(in crate::releases) fn fill(node: &Node, part: &str) {
    let (mut client, user) = (node.connect(), format!("{part}-bearer"));
    client.ok(&["ACL", "SETUSER", &user, "on", ">secret", "~*", "+@read", "+@etcd"]);
    let mut keep = |name: &str, response: Response| {
        let body = response.assert_status(200).json();
        let token = body["token"].as_str().expect("a login returns a token");
        client.ok(&["SET", &format!("{part}:token:{name}"), token]);
        format!("Bearer {token}")
    };
    let login = json!({"name": user, "password": "secret"});
    keep("etcd", etcd::connect(node).json("POST", "/v3/auth/authenticate", &login));
    let login = json!({"user": user, "password": "secret"});
    keep("http", node.gateway().json("POST", "/v1/login?ttl=24h", &login));
    let ended = keep("ended", node.gateway().json("POST", "/v1/login?ttl=24h", &login));
    let headers = [("Authorization", ended.as_str())];
    node.gateway().request("DELETE", "/v1/login", &headers, b"").assert_status(204);
}

/// The HTTP statuses of reads with the etcd token, the bearer token, and the one that was ended.
#[must_use]
pub fn statuses(node: &Node, part: &str) -> [u16; 3] {
    let token = |name: &str| node.connect().text(&["GET", &format!("{part}:token:{name}")]);
    let [kept, ended] = ["http", "ended"].map(|name| {
        let bearer = format!("Bearer {}", token(name));
        node.gateway().with_header("Authorization", &bearer).get(&format!("/v1/keys/{part}:string"))
    });
    let mut etcd = etcd::connect(node).with_header("Authorization", &token("etcd"));
    [etcd.json("POST", "/v3/kv/range", &json!({"key": "aw=="})), kept, ended].map(|it| it.status)
}
