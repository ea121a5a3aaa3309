//! How a cluster is founded, joined and restored without letting a stranger in.

mod founding;
mod presets;
mod tokens;

use std::fs;
use std::path::Path;

use warlock_tests::{Client, Node, eventually, text};

/// Writes a file into `directory`, and returns its path.
fn put(directory: &Path, name: &str, content: &str) -> String {
    let path = directory.join(name);
    fs::write(&path, content).expect("a file can be written");
    path.display().to_string()
}

/// Whether a file has these bytes.
fn holds(path: &Path, needle: &[u8]) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes.windows(needle.len()).any(|it| it == needle))
}

/// Starts a node that the cluster must refuse, and returns its last words.
#[track_caller]
fn refusal(node: &mut Node, flags: &[&str]) -> String {
    node.start_with(flags);
    let finished = node.finish();
    assert_eq!(finished.code, Some(1), "{}", finished.log);
    finished.log.lines().last().unwrap_or_default().to_owned()
}

/// Writes as a stranger from the node's first reply on, and returns the first lasting answer.
#[track_caller]
fn first_answer(node: &Node) -> String {
    eventually("the node answers", || {
        let mut client = Client::connect(node.client).map_err(|error| error.to_string())?;
        let reply = text(&client.call(&["SET", "stranger", "1"]).map_err(|it| it.to_string())?);
        let is_early = ["LOADING", "CLUSTERDOWN"].iter().any(|it| reply.contains(it));
        if is_early { Err(reply) } else { Ok(reply) }
    })
}
