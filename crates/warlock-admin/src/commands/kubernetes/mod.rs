//! `kubernetes`: what the Job of the chart does after each installation and upgrade.
//!
//! It founds the cluster by listing the data directories of the pods in a `ConfigMap`, which they
//! read as `cluster.founders_file`. It writes that record once, and only the API server can, so
//! neither a stranger nor a later Job founds a second cluster.
//!
//! It also replaces outdated pods. With the policy `Parallel`, the controller would do that even
//! while another pod is down.

mod api;

use std::net::{IpAddr, SocketAddr};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use warlock_resp::text::escape;

use self::api::Api;
use crate::output::Output;
use crate::output::failure::Failure;

const CORE: &str = "api/v1";
const APPS: &str = "apis/apps/v1";

/// The port of `http.listen` in the chart.
const HTTP_PORT: u16 = 9379;

/// The record of a cluster that was there before the Job.
const EARLIER: &str = "# The cluster was founded earlier.\n";

const PAUSE: Duration = Duration::from_secs(1);

/// A pod of the `StatefulSet`.
#[derive(Debug)]
struct Pod {
    name: String,
    uid: String,
    ip: Option<IpAddr>,
    is_ready: bool,
    is_ending: bool,
    is_outdated: bool,
}

/// Returns when the cluster is founded, and all its pods are ready. With `replaces`, they are also
/// up to date.
pub(super) fn run(name: &str, replaces: bool, output: &Output) -> Result<(), Failure> {
    let (api, mut told) = (Api::of_this_pod()?, String::new());
    while let Err(state) = step(&api, name, replaces) {
        if state != told {
            output.remark(&escape(&state), &json!({ "progress": state }));
            told = state;
        }
        thread::sleep(PAUSE);
    }
    output.show(&json!({ "ready": name }), &format!("all pods of {name} are ready\n"));
    Ok(())
}

/// Does what is due. The error says what is not done yet.
fn step(api: &Api, name: &str, replaces: bool) -> Result<(), String> {
    let resource = format!("statefulsets/{name}");
    let mut set = api.get(APPS, &resource)?;
    if replaces && set["spec"]["updateStrategy"]["type"] != "OnDelete" {
        set["spec"]["updateStrategy"] = json!({ "type": "OnDelete" });
        set = api.call("PUT", APPS, &resource, &set)?;
    }
    if set["status"]["observedGeneration"] != set["metadata"]["generation"] {
        return Err("waiting for the controller of the StatefulSet".to_owned());
    }
    let listed = api.get(CORE, &format!("pods?labelSelector=app%3D{name}"))?;
    let listed = listed["items"].as_array().into_iter().flatten();
    let listed = Vec::from_iter(listed.map(|it| Pod::of(it, &set["status"]["updateRevision"])));
    let pod = |number| {
        let own = format!("{name}-{number}");
        let found = listed.iter().find(|it| it.name == own && !it.is_ending);
        found.ok_or_else(|| format!("waiting for the pod {own}"))
    };
    let pods = (0..set["spec"]["replicas"].as_u64().unwrap_or(0)).map(pod);
    let pods = pods.collect::<Result<Vec<_>, _>>()?;
    // A pod that cannot start may need the upgrade in order to answer.
    let founded = found(api, name, &pods);
    if let Some(pod) = next_to_replace(&pods).filter(|_| replaces) {
        replace(api, pod)?;
        return Err(format!("replacing the pod {}", pod.name));
    }
    founded?;
    let unready = pods.iter().find(|it| !it.is_ready);
    unready.map_or(Ok(()), |pod| Err(format!("waiting until the pod {} is ready", pod.name)))
}

/// Writes the record of the founding, unless there is one.
fn found(api: &Api, name: &str, pods: &[&Pod]) -> Result<(), String> {
    let resource = format!("configmaps/{name}-founders");
    let mut record = api.get(CORE, &resource)?;
    if record["data"].as_object().is_some_and(|it| !it.is_empty()) || pods.is_empty() {
        return Ok(());
    }
    let answers = Vec::from_iter(pods.iter().map(|pod| pod.founder()));
    record["data"]["founders"] = match answers.contains(&Ok(None)) {
        true => EARLIER.into(),
        false => {
            answers.into_iter().filter_map(Result::transpose).collect::<Result<String, _>>()?.into()
        }
    };
    // The server refuses it if another Job has written the record since it was read.
    api.call("PUT", CORE, &resource, &record).map(drop)
}

/// An outdated pod that the cluster can spare. A ready one goes only while all are ready. Any other
/// goes if a majority is ready without it, or if nothing serves anyway.
fn next_to_replace<'a>(pods: &[&'a Pod]) -> Option<&'a Pod> {
    let ready = pods.iter().filter(|it| it.is_ready).count();
    let is_spare = |pod: &Pod| match pod.is_ready {
        true => ready == pods.len(),
        false => ready == 0 || 2 * ready > pods.len(),
    };
    pods.iter().rev().copied().find(|pod| pod.is_outdated && is_spare(pod))
}

/// An eviction also respects the disruption budget, as while a machine is drained.
fn replace(api: &Api, pod: &Pod) -> Result<Value, String> {
    let (resource, only) =
        (format!("pods/{}", pod.name), json!({ "preconditions": { "uid": pod.uid } }));
    if !pod.is_ready {
        return api.call("DELETE", CORE, &resource, &only);
    }
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "name": pod.name },
        "deleteOptions": only,
    });
    api.call("POST", CORE, &format!("{resource}/eviction"), &eviction)
}

impl Pod {
    fn of(object: &Value, revision: &Value) -> Self {
        let (metadata, status) = (&object["metadata"], &object["status"]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        Self {
            name: text(&metadata["name"]),
            uid: text(&metadata["uid"]),
            ip: text(&status["podIP"]).parse().ok(),
            is_ready: conditions.any(|it| it["type"] == "Ready" && it["status"] == "True"),
            is_ending: !metadata["deletionTimestamp"].is_null(),
            is_outdated: metadata["labels"]["controller-revision-hash"] != *revision,
        }
    }

    /// Its line for the record, or `None` if it knows a cluster.
    fn founder(&self) -> Result<Option<String>, String> {
        if self.is_ready {
            return Ok(None);
        }
        let waiting = |why: &str| format!("waiting for the pod {} to answer: {why}", self.name);
        let address =
            SocketAddr::new(self.ip.ok_or_else(|| waiting("it has no address"))?, HTTP_PORT);
        match api::page(address, "/founder").map_err(|error| waiting(&error.to_string()))? {
            (200, line) => Ok(Some(line)),
            (409, _) => Ok(None),
            (_, text) => Err(waiting(text.trim())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a pod: `o` is outdated and `n` new, and a capital is ready.
    fn next(letters: &str) -> Option<usize> {
        let pods = Vec::from_iter(letters.chars().enumerate().map(|(number, letter)| Pod {
            name: number.to_string(),
            uid: String::new(),
            ip: None,
            is_ready: letter.is_uppercase(),
            is_ending: false,
            is_outdated: letter.eq_ignore_ascii_case(&'o'),
        }));
        next_to_replace(&Vec::from_iter(&pods)).map(|pod| pod.name.parse().unwrap())
    }

    #[test]
    fn no_replacement_takes_the_majority_away() {
        for (letters, expected) in [
            ("OOO", Some(2)),
            ("OON", Some(1)),
            ("OOn", None),
            ("oOO", Some(0)),
            ("nOO", None),
            ("ooO", None),
            ("ooo", Some(2)),
            ("noOOO", Some(1)),
            ("NNN", None),
            ("O", Some(0)),
        ] {
            assert_eq!(next(letters), expected, "{letters}");
        }
    }
}
