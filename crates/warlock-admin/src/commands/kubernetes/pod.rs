//! A pod of the `StatefulSet`: what the API server says of it, and what its node answers.

use std::net::{IpAddr, SocketAddr};

use serde_json::Value;

use super::api;

/// The port of `http.listen` in the chart.
const HTTP_PORT: u16 = 9379;

/// The status and the body of a page, or why there is none.
pub(super) type Page = Result<(u16, String), String>;

#[derive(Debug, Default)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) ip: Option<IpAddr>,
    /// Whether the kubelet last reported the pod as ready. The value stays true for a while after
    /// the machine has died.
    pub(super) is_ready: bool,
    pub(super) is_ending: bool,
    pub(super) is_outdated: bool,
}

impl Pod {
    pub(super) fn of(object: &Value, revision: &Value) -> Self {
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

    pub(super) fn page(&self, path: &str) -> Page {
        let ip = self.ip.ok_or_else(|| self.silence("it has no address"))?;
        api::page(SocketAddr::new(ip, HTTP_PORT), path).map_err(|it| self.silence(&it.to_string()))
    }

    /// The pod's line for the record of founders, or `None` if its node already knows a cluster.
    pub(super) fn founder(&self) -> Result<Option<String>, String> {
        if self.is_ready {
            return Ok(None);
        }
        match self.page("/founder")? {
            (200, line) => Ok(Some(line)),
            (409, _) => Ok(None),
            (_, text) => Err(self.silence(text.trim())),
        }
    }

    fn silence(&self, why: &str) -> String {
        format!("waiting for the pod {} to answer: {why}", self.name)
    }
}
