//! Records the responses of a release to `tests/releases/calls.list`, and replays them.
//!
//! In the record, each call of the etcd API is followed by indented facts about its response: the
//! status, and the path and value of each JSON member. A later version may add facts.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use super::http::INDENT;
use super::{read_list, records};
use crate::{Cluster, Http, Node, Programs};

/// The members of every header whose values differ between clusters.
const VARYING: [&str; 3] = ["cluster_id", "member_id", "raft_term"];

/// Records the responses of `programs`.
///
/// # Panics
/// If no call uses one of these `routes`.
pub(super) fn record(programs: &Programs, mut routes: BTreeSet<String>) -> Vec<String> {
    let calls = read_list(&records().join("calls.list"));
    routes.retain(|route| !calls.iter().any(|call| call.starts_with(&format!("/v3/{route} "))));
    assert!(routes.is_empty(), "add these to calls.list: {routes:?}");
    let cluster = start(programs);
    let mut recorded = Vec::new();
    for call in calls {
        let facts = send(cluster.node(1), &call);
        recorded.push(call);
        recorded.extend(facts.iter().map(|fact| format!("{INDENT}{fact}")));
    }
    recorded
}

/// Sends the recorded calls to `programs`, and names each fact that no longer holds.
#[must_use]
pub fn replay(programs: &Programs, recorded: &[String]) -> Vec<String> {
    let cluster = start(programs);
    let mut lost = Vec::new();
    for exchange in recorded.chunk_by(|_, next| next.starts_with(INDENT)) {
        let current = send(cluster.node(1), &exchange[0]);
        let call = exchange[0].split(" | ").next().unwrap_or_default();
        let released = exchange[1..].iter().map(|fact| fact.trim_start());
        let missing = released.filter(|fact| !current.contains(*fact));
        lost.extend(missing.map(|fact| format!("etcd {call}: {fact}")));
    }
    lost
}

/// A connection to the etcd API of a node.
pub(super) fn connect(node: &Node) -> Http {
    Http::connect(node.etcd_address()).expect("the node serves the etcd API")
}

fn start(programs: &Programs) -> Cluster {
    let cluster = Cluster::builder().nodes(1).programs(programs).with_etcd().start();
    cluster.node(1).connect().ok(&["ACL", "SETUSER", "ana", "on", ">secret", "~*", "+@etcd"]);
    cluster
}

/// Sends a line of `calls.list`, whose head explains the syntax. Returns the facts of the response.
fn send(node: &Node, line: &str) -> BTreeSet<String> {
    let option = |name: &str| line.split(" | ").find_map(|part| part.strip_prefix(name));
    let call = line.split(" | ").next().unwrap_or_default();
    let (path, body) = call.split_once(' ').unwrap_or((call, ""));
    let mut http = connect(node);
    let method = if body.is_empty() { "GET" } else { "POST" };
    http.send(method, path, &[], with_base64(body).as_bytes()).expect("the node takes a request");
    let response = match option("messages ") {
        Some(count) => http.receive_lines(count.parse().expect("a number of messages")),
        None => http.receive(),
    };
    let response = response.unwrap_or_else(|error| panic!("{call}: {error}"));
    let varying = Vec::from_iter(option("varying ").unwrap_or_default().split(' ').chain(VARYING));
    let mut facts = BTreeSet::from([format!("status {}", response.status)]);
    let messages = serde_json::Deserializer::from_slice(&response.body).into_iter::<Json>();
    for (number, message) in (1..).zip(messages) {
        add_values(&format!("${number}"), &message.expect("it is JSON"), &varying, &mut facts);
    }
    facts
}

fn with_base64(body: &str) -> String {
    let encode = |(index, text): (usize, &str)| match index % 2 {
        0 => text.to_owned(),
        _ => format!("\"{}\"", STANDARD.encode(text)),
    };
    body.split('\'').enumerate().map(encode).collect()
}

fn add_values(path: &str, json: &Json, varying: &[&str], facts: &mut BTreeSet<String>) {
    if path.rsplit_once('.').is_some_and(|(_, name)| varying.contains(&name)) {
        facts.insert(path.to_owned());
    } else if let Json::Object(members) = json {
        for (name, member) in members {
            add_values(&format!("{path}.{name}"), member, varying, facts);
        }
    } else if let Json::Array(elements) = json {
        facts.insert(format!("{path} has {}", elements.len()));
        for (index, element) in elements.iter().enumerate() {
            add_values(&format!("{path}[{index}]"), element, varying, facts);
        }
    } else {
        facts.insert(format!("{path} = {json}"));
    }
}
