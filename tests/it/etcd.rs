//! The etcd API. `ETCD_SERVER` names the real etcd that it is compared with.

mod capacity;
pub(crate) mod client;
mod differential;
mod failures;
mod import;
mod logins;
mod methods;
mod real;
mod recipes;
mod refusals;
mod renewals;
mod requests;
mod runbooks;
mod sharing;
mod sizes;
mod watches;

use serde_json::Value as Json;
use warlock_tests::{Builder, Cluster, Node, eventually, text};

/// A cluster whose requests outlast a stall, so that no write has an unknown outcome.
fn builder() -> Builder {
    Cluster::builder()
        .with_etcd()
        .set("client.request_timeout_ms", "30000")
        .set("client.polling_us", "0")
        .set("etcd.threads", "3")
}

/// Sends a Redis command until it succeeds.
#[track_caller]
fn command(node: &Node, line: &str) -> String {
    let words = Vec::from_iter(line.split(' '));
    text(&eventually(line, || node.connect().fate(&words).done()))
}

/// The elements of a list, which a response omits if it is empty.
fn list(field: &Json) -> &[Json] {
    field.as_array().map_or(&[], Vec::as_slice)
}

#[track_caller]
fn revision(response: &Json) -> i64 {
    response["header"]["revision"].as_i64().unwrap_or_else(|| panic!("no revision: {response}"))
}

#[track_caller]
fn await_metric(node: &Node, name: &str, wanted: u32) {
    eventually(name, || match node.metric(name)? {
        value if value == f64::from(wanted) => Ok(()),
        value => Err(value.to_string()),
    });
}
