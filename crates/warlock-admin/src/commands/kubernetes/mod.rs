//! `kubernetes`: what the setup pod of the chart does.
//!
//! It founds the cluster by listing the data directories of the pods in a `ConfigMap`, which they
//! read as `cluster.founders_file`. It writes that record once, and only the API server can, so
//! neither a stranger nor a later run founds a second cluster.
//!
//! It also replaces outdated pods. With the policy `Parallel`, a rolling update would do that even
//! while another pod is down. It never writes the `StatefulSet`, whose fields belong to Helm or to
//! whoever applies it.

mod api;
mod pod;
mod turn;

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use warlock_resp::text::escape;

use self::api::Api;
use self::pod::Pod;
use crate::output::Output;
use crate::output::failure::Failure;

const CORE: &str = "api/v1";
const APPS: &str = "apis/apps/v1";

/// The record of a cluster that was there before the setup pod.
const EARLIER: &str = "# The cluster was founded earlier.\n";

const PAUSE: Duration = Duration::from_secs(1);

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
    let set = api.get(APPS, &format!("statefulsets/{name}"))?;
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
    if replaces && let Some(pod) = turn::next_to_replace(&pods, &Pod::page)? {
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
    // The server refuses it if another run has written the record since it was read.
    api.call("PUT", CORE, &resource, &record).map(drop)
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
