//! Sends the same random requests to Warlock and to etcd, and compares responses, errors and
//! events. `docs/reference/etcd.md` lists each difference that is allowed for.
//!
//! `WARLOCK_SEED` sets the first seed, and `WARLOCK_DIFFERENTIAL_RUNS` how many seeds are run.

use std::time::Duration;

use serde_json::{Value as Json, json};
use warlock_support::needs;
use warlock_support::seeds::{number, seeds};
use warlock_tests::{PATIENCE, eventually, within};

use super::client::{Etcd, Reply, Stream, is_unavailable};
use super::real::RealEtcd;
use super::requests::Requests;
use super::{builder, command, list, revision};

const ROUNDS: usize = 8;
const WATCHES_PER_ROUND: usize = 6;
const REQUESTS_PER_WATCH: usize = 15;

#[test]
fn memory_ordered_and_disk_answer_as_etcd_does() {
    needs!(RealEtcd::program());
    run_seeds(["memory", "ordered", "disk"], 1);
}

#[test]
fn the_redis_back_end_answers_as_etcd_does() {
    needs!(RealEtcd::program(), "redis-server");
    run_seeds(["redis"; 3], 1001);
}

fn run_seeds(backends: [&str; 3], usual_seed: u64) {
    for seed in seeds(usual_seed..usual_seed + number("WARLOCK_DIFFERENTIAL_RUNS", 1)) {
        println!("WARLOCK_SEED={seed}");
        // A request that has timed out is "perhaps" executed, says `docs/reference/etcd.md`.
        within(3 * PATIENCE, "a run has no timeout", || run(backends, seed));
    }
}

/// Returns an error if a request has timed out, because the two states may then differ.
fn run(backends: [&str; 3], seed: u64) -> Result<(), String> {
    let mut cluster = builder().prepare();
    for (node, backend) in cluster.nodes.iter_mut().zip(backends) {
        node.start_with(&["--backend.kind", backend]);
    }
    let real = RealEtcd::start(&cluster);
    cluster.await_ready();
    let nodes = cluster.nodes.iter().map(Etcd::of).collect();
    let mut both = Comparison { real, nodes, requests: Requests::new(seed), differences: 0 };
    for round in 0..ROUNDS {
        for id in (1..=3).filter(|_| round == ROUNDS / 2) {
            command(cluster.node(1), &format!("WARLOCK LOCAL-READS ADD {id}"));
        }
        both.round().inspect_err(|_| assert_eq!(both.differences, 0))?;
    }
    assert_eq!(both.differences, 0);
    cluster.await_agreement();
    Ok(())
}

struct Comparison {
    real: RealEtcd,
    nodes: Vec<Etcd>,
    requests: Requests,
    differences: usize,
}

impl Comparison {
    fn round(&mut self) -> Result<(), String> {
        let mut watches = Vec::new();
        for _ in 0..WATCHES_PER_ROUND {
            let request = self.requests.watch();
            let streams = [&self.any_node(), &self.real.client].map(|it| it.try_watch(&request));
            watches.push((request, streams));
            for _ in 0..REQUESTS_PER_WATCH {
                let (method, request) = self.requests.unary();
                self.send(method, &request)?;
            }
        }
        // A watch reports no progress before the revision at which it starts.
        self.send("Put", &json!({"key": "b"}))?;
        for (request, streams) in watches {
            let [own, expected] = streams.map(|it| Ok(transcript(it, self.requests.newest)));
            self.compare("Watch", &request, own, expected);
        }
        let floor = self.requests.any_revision();
        if self.send("Compact", &json!({"revision": floor, "physical": true}))? {
            self.requests.floor = floor;
        }
        Ok(())
    }

    /// Returns whether the request has succeeded.
    fn send(&mut self, method: &str, request: &Json) -> Result<bool, String> {
        let (node, text) = (self.any_node(), request.to_string());
        let send = if self.requests.one_in(5) { Etcd::post } else { Etcd::call };
        let ask = |client| match send(client, method, request.clone()) {
            Err(error) if is_unavailable(&error) => Err(error),
            reply => Ok(reply),
        };
        if text.contains("\"serializable\":true") || method == "Txn" {
            // The node may answer from its own state, so it has to catch up.
            node.get("any");
        }
        let own = ask(&node)?;
        if own.as_ref().is_err_and(|it| it.contains("duplicate key")) && hides_deletion(request) {
            return Ok(false);
        }
        let expected = ask(&self.real.client)?;
        let newest = expected.as_ref().ok().and_then(|it| it["header"]["revision"].as_i64());
        self.requests.newest = newest.unwrap_or(self.requests.newest);
        self.compare(method, request, own, expected);
        Ok(newest.is_some())
    }

    fn compare(&mut self, method: &str, request: &Json, mut own: Reply, mut expected: Reply) {
        own.iter_mut().chain(&mut expected).for_each(normalize);
        if own != expected {
            let [own, etcd] = [own, expected].map(|it| it.unwrap_or_else(Json::from));
            self.differences += 1;
            println!("{method} {request}\n  Warlock: {own}\n  etcd:    {etcd}");
        }
    }

    fn any_node(&mut self) -> Etcd {
        self.nodes[self.requests.draw.below(self.nodes.len())].clone()
    }
}

/// Whether a transaction has a deletion whose overlap with a put etcd may miss: one that is nested,
/// or whose end is not above its start.
fn hides_deletion(request: &Json) -> bool {
    list(&request["success"]).iter().chain(list(&request["failure"])).any(|operation| {
        let [key, end] =
            ["key", "range_end"].map(|it| operation["request_delete_range"][it].as_str());
        (end > Some("") && end <= key)
            || operation["request_txn"].to_string().contains("request_delete_range")
    })
}

/// All that a watch gets up to a revision, however its events are grouped, and its cancellation.
fn transcript((mut stream, first): (Stream, Json), newest: i64) -> Json {
    let (id, mut all) = (first["watch_id"].clone(), vec![first]);
    eventually("the watch ends", || {
        while all[all.len() - 1]["canceled"].is_null() {
            let Some(reply) = stream.receive_within(Duration::from_millis(2)) else {
                // etcd ignores this request while the watch is behind.
                stream.send(json!({"progress_request": {}}));
                return Err(format!("{} responses and events", all.len()));
            };
            let response = reply?;
            all.extend(
                list(&response["events"]).iter().map(|it| json!([response["watch_id"], it])),
            );
            if response["canceled"] == true {
                all.push(response);
            } else if response["watch_id"] == -1 && revision(&response) >= newest {
                stream.send(json!({"cancel_request": {"watch_id": id}}));
            }
        }
        Ok(())
    });
    all.last_mut().unwrap()["header"].take();
    all.into()
}

/// Takes out what depends on the cluster, on the clock, or on the order of a hash map.
fn normalize(value: &mut Json) {
    let has_time_left = value.get("grantedTTL").is_some();
    value.as_array_mut().into_iter().flatten().for_each(normalize);
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "cluster_id" | "member_id" | "raft_term" => *field = true.into(),
            "TTL" if has_time_left => *field = field.as_u64().map(|it| it.div_ceil(600)).into(),
            "keys" | "leases" => field.as_array_mut().unwrap().sort_by_key(Json::to_string),
            _ => normalize(field),
        }
    }
}
