//! The domain registry with real nodes.

mod failover;
mod records;
mod routes;
mod security;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};
use warlock_tests::{Builder, Cluster, Response};

fn registry(nodes: u16) -> Builder {
    Cluster::builder().nodes(nodes).with_gateway().set("registry.enabled", "true")
}

/// A hyperty with the required fields, and these.
fn hyperty(fields: Json) -> Json {
    let required = json!({
        "resources": ["chat", "voice"], "dataSchemes": ["comm"], "descriptor": "d",
        "expires": 3600, "status": "created", "runtime": "r",
    });
    merged(required, fields)
}

/// A data object with the required fields, and these.
fn data_object(fields: Json) -> Json {
    let required = json!({
        "resources": ["chat"], "dataSchemes": ["comm"], "schema": "s", "name": "n",
        "reporter": "h", "expires": 3600, "status": "created", "runtime": "r",
    });
    merged(required, fields)
}

fn merged(mut object: Json, fields: Json) -> Json {
    for (name, value) in fields.as_object().into_iter().flatten() {
        object[name] = value.clone();
    }
    object
}

fn encoded(id: &str) -> String {
    utf8_percent_encode(id, NON_ALPHANUMERIC).to_string()
}

/// The keys of the map in a response, in order.
fn ids(response: &Response) -> Vec<String> {
    let mut ids = Vec::from_iter(response.json().as_object().expect("a map").keys().cloned());
    ids.sort();
    ids
}

/// Checks that the body is a message that contains `text`.
#[track_caller]
fn assert_message(response: &Response, status: u16, text: &str) {
    assert_eq!(response.assert_status(status).header("content-type"), Some("application/json"));
    assert_eq!(ids(response), ["message"]);
    assert!(
        response.json()["message"].as_str().is_some_and(|it| it.contains(text)),
        "{response:?}"
    );
}
