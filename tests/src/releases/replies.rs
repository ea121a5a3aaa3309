//! Records the replies of a release to `tests/releases/conversation.list`, and replays them.
//!
//! A recorded line is a step of the conversation, its reply in RESP2 and its reply in RESP3,
//! separated by tabs. A reply is JSON in which each value starts with its RESP type character.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use warlock_resp::{Value, encode_request};

use super::manual::Manual;
use super::server::elements;
use super::{read_list, records};
use crate::{Client, Cluster, Node, Programs, text};

/// One line of the conversation. The head of that file explains the marks.
#[derive(Debug, Default)]
struct Step<'a> {
    connection: usize,
    is_shape_only: bool,
    error: Option<&'a str>,
    variable: Option<&'a str>,
    words: Vec<&'a str>,
}

/// Two connections to a node that go through the conversation.
struct Talk {
    clients: [Client; 2],
    variables: BTreeMap<String, Vec<u8>>,
}

/// Records the steps that `programs` support.
///
/// # Panics
/// If the conversation leaves out a command that the manual promises.
pub(super) fn record(programs: &Programs, manual: &Manual) -> Vec<String> {
    let lines = read_list(&records().join("conversation.list"));
    let cluster = Cluster::builder().nodes(1).programs(programs).start();
    let mut unmentioned = unmentioned_commands(cluster.node(1), &lines);
    unmentioned.retain(|name| manual.promises(&format!("command {name}")));
    assert!(unmentioned.is_empty(), "add these to conversation.list: {unmentioned:?}");
    let mut recorded: Vec<String> =
        lines.into_iter().filter(|it| !it.starts_with("skip ")).collect();
    for protocol in ["2", "3"] {
        let mut talk = Talk::begin(cluster.node(1), protocol);
        let mut is_supported = true;
        recorded.retain_mut(|line| {
            let step = Step::parse(line.split('\t').next().unwrap_or_default());
            // A step that only receives depends on the step before it.
            if step.words == ["<"] && !is_supported {
                return false;
            }
            let reply = talk.take(&step);
            is_supported = step.expects(&reply);
            let rendered = render(&reply, step.is_shape_only);
            if is_supported {
                line.push_str(&format!("\t{rendered}"));
            } else {
                eprintln!("left out: {line}: {}", text(&reply));
            }
            is_supported
        });
    }
    recorded
}

/// Sends the recorded steps to `programs`, and describes each reply that differs.
///
/// # Panics
/// If a recorded line is malformed.
#[must_use]
pub fn replay(programs: &Programs, recorded: &[String]) -> Vec<String> {
    let cluster = Cluster::builder().nodes(1).programs(programs).start();
    let mut differences = Vec::new();
    for (column, protocol) in [(1, "2"), (2, "3")] {
        let mut talk = Talk::begin(cluster.node(1), protocol);
        for line in recorded {
            let columns: Vec<&str> = line.split('\t').collect();
            let step = Step::parse(columns[0]);
            let released: Json = serde_json::from_str(columns[column]).expect("a recorded reply");
            let current = render(&talk.take(&step), step.is_shape_only);
            if !covers(&current, &released, step.is_shape_only) {
                let name = step.words.join(" ");
                differences
                    .push(format!("reply {name}: RESP{protocol} was {released}, is {current}"));
            }
        }
    }
    differences
}

fn unmentioned_commands(node: &Node, lines: &[String]) -> Vec<String> {
    let mut mentioned = BTreeSet::new();
    for line in lines {
        let words = Step::parse(line.trim_start_matches("skip ")).words;
        mentioned.insert(words[0].to_lowercase());
        mentioned.insert(words[..words.len().min(2)].join("|").to_lowercase());
    }
    let commands = node.connect().ok(&["COMMAND"]);
    let commands = elements(&commands).iter().flat_map(|command| {
        [command].into_iter().chain(elements(command).get(9).map_or(&[][..], elements))
    });
    let names = commands.map(|command| text(&elements(command)[0]));
    names.filter(|name| !mentioned.contains(name) && !name.ends_with("|help")).collect()
}

impl<'a> Step<'a> {
    fn parse(line: &'a str) -> Self {
        let mut step = Self::default();
        for (position, part) in line.split('`').enumerate() {
            if position % 2 == 1 {
                step.words.push(part);
                continue;
            }
            for word in part.split_whitespace() {
                match word.split_at(1) {
                    _ if !step.words.is_empty() => step.words.push(word),
                    ("@", "") => step.connection = 1,
                    ("~", "") => step.is_shape_only = true,
                    ("!", prefix) => step.error = Some(prefix),
                    ("=", name) => (step.variable, step.is_shape_only) = (Some(name), true),
                    _ => step.words.push(word),
                }
            }
        }
        step
    }

    /// Whether the reply shows that the program supports this step.
    fn expects(&self, reply: &Value) -> bool {
        let Value::Error(text) = reply else { return self.error.is_none() };
        let is_unknown = text.starts_with("ERR unknown") && !self.words.contains(&"NOSUCH");
        self.error == text.split(' ').next() && !is_unknown
    }
}

impl Talk {
    fn begin(node: &Node, protocol: &str) -> Self {
        let mut clients = [node.connect(), node.connect()];
        clients[0].ok(&["FLUSHALL"]);
        if protocol == "3" {
            clients.iter_mut().for_each(|client| drop(client.ok(&["HELLO", "3"])));
        }
        Self { clients, variables: BTreeMap::new() }
    }

    fn take(&mut self, step: &Step<'_>) -> Value {
        let client = &mut self.clients[step.connection];
        if step.words != ["<"] {
            let words = step.words.iter().map(|word| {
                let value = word.strip_prefix('$').and_then(|name| self.variables.get(name));
                value.map_or(word.as_bytes(), Vec::as_slice)
            });
            let mut request = Vec::new();
            encode_request(words, &mut request);
            client.send_raw(&request).expect("the connection is open");
        }
        let reply = client.receive().unwrap_or_else(|lost| panic!("{:?}: {lost}", step.words));
        if let Some(name) = step.variable {
            let bytes =
                if let Value::Bulk(bytes) = &reply { bytes.clone() } else { text(&reply).into() };
            self.variables.insert(name.to_owned(), bytes);
        }
        reply
    }
}

/// A reply as JSON. Of an error only the prefix counts.
fn render(value: &Value, is_shape_only: bool) -> Json {
    let leaf = |kind: &str| match is_shape_only {
        true => json!(kind),
        false => json!(format!("{kind}{}", text(value))),
    };
    let list = |kind: &str, values: &[Value]| -> Json {
        [json!(kind)].into_iter().chain(values.iter().map(|it| render(it, is_shape_only))).collect()
    };
    match value {
        Value::Simple(_) => leaf("+"),
        Value::Error(text) => json!(format!("-{}", text.split(' ').next().unwrap_or_default())),
        Value::Integer(_) => leaf(":"),
        Value::Bulk(_) => leaf("$"),
        Value::Null => Json::Null,
        Value::Array(values) => list("*", values),
        Value::Set(values) => list("~", values),
        Value::Push(values) => list(">", values),
        Value::Map(pairs) => {
            pairs.iter().map(|(key, value)| (text(key), render(value, is_shape_only))).collect()
        }
        Value::Double(_) => leaf(","),
        Value::Boolean(_) => leaf("#"),
        Value::BigNumber(_) => leaf("("),
        Value::Verbatim { .. } => leaf("="),
    }
}

/// Whether a program that expects `released` can read `current`. A reply of which only the shape
/// counts may have more keys, and more elements at its end.
fn covers(current: &Json, released: &Json, is_shape_only: bool) -> bool {
    match (current, released) {
        (Json::Array(current), Json::Array(released)) if is_shape_only => {
            current.len() >= released.len()
                && current.iter().zip(released).all(|(now, then)| covers(now, then, true))
        }
        (Json::Object(current), Json::Object(released)) if is_shape_only => released
            .iter()
            .all(|(key, then)| current.get(key).is_some_and(|now| covers(now, then, true))),
        _ => current == released,
    }
}
