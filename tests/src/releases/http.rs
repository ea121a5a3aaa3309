//! Records the responses of a release to `tests/releases/requests.list`, and replays them.
//!
//! In the record, each request is followed by indented facts about its response: the status, the
//! header fields, and the path and type of each JSON member. A later version may add facts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use serde_json::Value as Json;

use super::names::add_json;
use super::{read_list, records};
use crate::{Cluster, Process, Programs, Response};

pub(super) const INDENT: &str = "  ";
const DESCRIPTION: &str = "/openapi.json";

/// Header fields that depend on how the response is transferred.
const TRANSFER_FIELDS: [&str; 4] = ["connection", "content-length", "date", "transfer-encoding"];

/// JSON members whose values programs decide by. Of other members only the type counts.
const EXACT_MEMBERS: [&str; 11] = [
    "code",
    "event",
    "key",
    "keys",
    "kind",
    "prefix",
    "result",
    "results",
    "status",
    "statusChanged",
    "value",
];

/// One line of `requests.list`. The head of that file explains the syntax.
struct Request<'a> {
    method: &'a str,
    path: &'a str,
    headers: Vec<(&'a str, &'a str)>,
    body: &'a str,
    /// A variable, and the JSON member or header field of the response that it is set to.
    variable: Option<(&'a str, &'a str)>,
}

/// A node with the registry and an app, which is sent the requests in order.
struct Gateway {
    cluster: Cluster,
    variables: BTreeMap<String, String>,
}

/// Records the responses of `programs`.
///
/// # Panics
/// If they describe a route that no request uses.
pub(super) fn record(programs: &Programs) -> Vec<String> {
    let requests = read_list(&records().join("requests.list"));
    let mut gateway = Gateway::start(programs);
    let description = gateway.cluster.node(1).gateway().get(DESCRIPTION).json();
    let unused: Vec<String> = operations(&description)
        .map(|(route, _)| route)
        .filter(|route| !requests.iter().any(|line| Request::parse(line).uses(route)))
        .collect();
    assert!(unused.is_empty(), "add these to requests.list: {unused:?}");
    let mut recorded = Vec::new();
    for request in requests {
        let facts = gateway.send(&request);
        recorded.push(request);
        recorded.extend(facts.iter().map(|fact| format!("{INDENT}{fact}")));
    }
    recorded
}

/// Sends the recorded requests to `programs`, and names each fact that no longer holds.
#[must_use]
pub fn replay(programs: &Programs, recorded: &[String]) -> Vec<String> {
    let mut gateway = Gateway::start(programs);
    let mut lost = Vec::new();
    for exchange in recorded.chunk_by(|_, next| next.starts_with(INDENT)) {
        let Request { method, path, .. } = Request::parse(&exchange[0]);
        let current = gateway.send(&exchange[0]);
        let released = exchange[1..].iter().map(|fact| fact.trim_start());
        let missing = released.filter(|fact| !current.contains(*fact));
        lost.extend(missing.map(|fact| format!("http {method} {path}: {fact}")));
    }
    lost
}

impl<'a> Request<'a> {
    fn parse(line: &'a str) -> Self {
        let mut parts = line.split(" | ");
        let (method, path) =
            parts.next().and_then(|it| it.split_once(' ')).expect("a method and a path");
        let mut request = Self { method, path, headers: Vec::new(), body: "", variable: None };
        for part in parts {
            match part.split_once(' ').expect("a part has a name and a value") {
                ("body", body) => request.body = body,
                ("set", assignment) => request.variable = assignment.split_once('='),
                (name, value) => request.headers.push((name.trim_end_matches(':'), value)),
            }
        }
        request
    }

    /// Whether it matches a route such as `GET /v1/keys/{key}`.
    fn uses(&self, route: &str) -> bool {
        let own = format!("{} {}", self.method, self.path.split('?').next().unwrap_or_default());
        let mut segments = own.split('/').zip(route.split('/'));
        own.split('/').count() == route.split('/').count()
            && segments.all(|(segment, pattern)| segment == pattern || pattern.starts_with('{'))
    }
}

impl Gateway {
    fn start(programs: &Programs) -> Self {
        let cluster = Cluster::builder()
            .nodes(1)
            .programs(programs)
            .with_gateway()
            .set("registry.enabled", "true")
            .set("gateway.origins", "\"https://allowed.example\"")
            .start();
        let site = cluster.directory().join("site");
        fs::create_dir(&site)
            .and_then(|()| fs::write(site.join("index.html"), "poll"))
            .expect("a file can be written");
        let mut admin = Command::new(&programs.admin);
        admin.args(["--addr", &cluster.node(1).client.to_string()]);
        let deployed = Process::run(admin.args(["app", "deploy", "poll"]).arg(site));
        assert_eq!(deployed.code, Some(0), "{}", deployed.log);
        Self { cluster, variables: BTreeMap::new() }
    }

    /// Sends a request, and returns the facts about its response.
    fn send(&mut self, line: &str) -> BTreeSet<String> {
        let line = self
            .variables
            .iter()
            .fold(line.to_owned(), |line, (name, value)| line.replace(&format!("${name}"), value));
        let request = Request::parse(&line);
        if request.headers.contains(&("Accept", "text/event-stream")) {
            return self.follow(&request);
        }
        let Request { method, path, headers, body, variable } = request;
        let response =
            self.cluster.node(1).gateway().request(method, path, &headers, body.as_bytes());
        let json: Json = serde_json::from_slice(&response.body).unwrap_or_default();
        if let Some((name, source)) = variable {
            let text = response.header(source).or_else(|| json[source].as_str());
            let value = text.map_or_else(|| json[source].to_string(), str::to_owned);
            self.variables.insert(name.to_owned(), value);
        }
        let mut facts = head_facts(&response);
        if path == DESCRIPTION {
            add_description(&json, &mut facts);
        } else if json.is_object() {
            add_members(&json, &mut facts);
            // Clients of the registry compare these texts. Those of other errors are for people.
            if matches!(response.status, 200 | 404) {
                facts.extend(json.get("message").map(|text| format!("$.message = {text}")));
            }
        } else if !response.body.is_empty() && !path.starts_with("/ui") {
            facts.insert(format!("body {}", response.body.escape_ascii()));
        }
        facts
    }

    /// Opens an event stream, changes a key, and returns the facts about the first event with data.
    fn follow(&self, request: &Request<'_>) -> BTreeSet<String> {
        let node = self.cluster.node(1);
        let mut events =
            node.gateway().events(request.path, &request.headers).expect("the gateway answers");
        node.connect().ok(&["SET", "app:mode", "on"]);
        let mut facts = head_facts(&events.response);
        while let Ok(Some(event)) = events.receive() {
            if !event.data.is_empty() && event.event != "position" {
                facts.insert(format!("event {:?}", event.event));
                facts.extend((!event.id.is_empty()).then(|| "event has an id".to_owned()));
                add_members(&event.json(), &mut facts);
                break;
            }
        }
        facts
    }
}

fn head_facts(response: &Response) -> BTreeSet<String> {
    let mut facts = BTreeSet::from([format!("status {}", response.status)]);
    for (name, value) in &response.headers {
        if matches!(name.as_str(), "content-type" | "etag") {
            facts.insert(format!("header {name}: {value}"));
        } else if !TRANSFER_FIELDS.contains(&name.as_str()) {
            facts.insert(format!("header {name}"));
        }
    }
    facts
}

fn add_members(json: &Json, facts: &mut BTreeSet<String>) {
    add_json("$", json, facts);
    for name in EXACT_MEMBERS {
        // The result of a failed command contains a message for people.
        let value = json.get(name).filter(|_| json.get("error").is_none());
        facts.extend(value.map(|value| format!("$.{name} = {value}")));
    }
}

/// Adds the parameters and statuses that the description lists for each route.
fn add_description(description: &Json, facts: &mut BTreeSet<String>) {
    for (route, operation) in operations(description) {
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            facts.insert(format!("{route} takes {} in {}", parameter["name"], parameter["in"]));
        }
        for (status, _) in members(&operation["responses"]) {
            facts.insert(format!("{route} may answer {status}"));
        }
    }
}

fn operations(description: &Json) -> impl Iterator<Item = (String, &Json)> {
    members(&description["paths"]).flat_map(|(path, item)| {
        members(item).map(move |(method, it)| (format!("{} {path}", method.to_uppercase()), it))
    })
}

fn members(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}
