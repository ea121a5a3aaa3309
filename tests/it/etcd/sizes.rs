//! Large requests and replies.

use serde_json::json;

use super::client::Etcd;
use super::{builder, list};

#[test]
fn the_limit_of_a_request_is_a_setting() {
    let cluster = builder().nodes(1).set("etcd.request_max", "3000000").start();
    let client = Etcd::of(cluster.node(1));
    // The key and the two field headers take eight bytes.
    let put = |length: usize| json!({"key": "k", "value": "x".repeat(length - 8)});
    client.ok("Put", put(3_000_000));
    let refusal = client.call("Put", put(3_000_001)).unwrap_err();
    assert_eq!(refusal, "3 etcdserver: request is too large");
}

#[test]
fn a_range_that_is_too_long_to_keep_is_sent_in_pages() {
    let cluster = builder().nodes(1).start();
    let (client, value) = (Etcd::of(cluster.node(1)), "x".repeat(1_100_000));
    (10..42).for_each(|key| _ = client.put(&format!("k{key}"), &value));
    let request = json!({"key": "k", "range_end": "l", "limit": 31});
    let response = client.ok("Range", request.clone());
    assert!(response["count"] == 32 && response["more"] == true);
    let whole = list(&response["kvs"]).iter().filter(|it| it["value"] == value);
    assert!(whole.map(|it| it["key"].clone()).eq((10..41).map(|key| json!(format!("k{key}")))));
    let in_json = client.post("Range", request).unwrap();
    assert!(["kvs", "count", "more"].iter().all(|field| in_json[field] == response[field]));
}
