//! `warlock-archive`, by the rules V1 to V9 of `docs/internals/archive.md`. The seeded test of all
//! rules together is `lifecycle::archive`.

mod bad_input;
mod clusters;
mod import;
mod keys;
mod reading;
mod stores;
mod writing;

use serde_json::Value as Json;
use warlock_support::bucket::Bucket;
use warlock_tests::{Cluster, Node, eventually, text};

const MIB: usize = 1024 * 1024;

/// Settings with which a node keeps a few MiB of log.
const SMALL_LOG: [(&str, &str); 2] =
    [("wal.snapshot_after_bytes", "1048576"), ("wal.segment_bytes", "1048576")];

fn single_node(settings: &[(&str, &str)]) -> Cluster {
    let builder = Cluster::builder().nodes(1).founders(0).patient();
    settings.iter().fold(builder, |builder, (key, value)| builder.set(key, value)).start()
}

/// Makes the log longer, and leaves the data as it is.
fn pad_log(node: &Node, mebibytes: usize) {
    let (mut client, padding) = (node.connect(), "x".repeat(MIB / 2));
    (0..2 * mebibytes).for_each(|_| drop(client.ok(&["SET", "absent", &padding, "XX"])));
}

/// Sets a key in a slot of its own, and returns the time of that slot for `--at`.
fn write_dated(node: &Node, key: &str, value: &str) -> String {
    let script = "redis.call('SET', KEYS[1], ARGV[1]) local now = redis.call('TIME') \
                  return now[1] .. string.format('%06d', now[2])";
    let micros = text(&node.connect().ok(&["EVAL", script, "1", key, value]));
    time_text(micros.parse().unwrap())
}

/// Microseconds since the Unix epoch, as `--at` takes them.
pub(crate) fn time_text(micros: u64) -> String {
    let seconds = warlock_node::Date(micros).to_string();
    format!("{}.{:06}Z", seconds.trim_end_matches('Z'), micros % 1_000_000)
}

/// The time that a failure of `get` names as the nearest that works.
pub(crate) fn nearest_time(failure: &Json) -> Option<&str> {
    Some(failure["message"].as_str()?.split_once("time that can be restored is ")?.1)
}

/// The keys in a bucket that contain `part`.
fn keys_with(bucket: &Bucket, part: &str) -> Vec<String> {
    bucket.state().objects.keys().filter(|key| key.contains(part)).cloned().collect()
}

/// Waits until what a node knows of the first archive passes the `test`.
#[track_caller]
fn await_status(node: &Node, what: &str, test: impl Fn(&Json) -> bool) -> Json {
    eventually(what, || {
        let archive = node.status()?["archives"][0].clone();
        if test(&archive) { Ok(archive) } else { Err(archive.to_string()) }
    })
}

/// The slot and the digest of what `get` or `verify` has computed.
#[track_caller]
fn state_of(result: Result<Json, (i32, Json)>) -> (i64, String) {
    let result = result.unwrap();
    (result["applied"].as_i64().unwrap(), result["digest"].as_str().unwrap().to_owned())
}

/// The exit status and the code of a failure.
#[track_caller]
fn refusal(result: Result<Json, (i32, Json)>) -> (i32, String) {
    let (status, failure) = result.unwrap_err();
    (status, failure["code"].as_str().unwrap().to_owned())
}
