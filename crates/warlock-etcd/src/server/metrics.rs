//! Counts the calls by their outcome, and serves `/metrics`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use hyper::{HeaderMap, Response};
use parking_lot::Mutex;

use crate::host::Cluster;
use crate::services::Client;
use crate::status::Code;

const NAME: &str = "grpc_server_handled_total";

/// The calls that have ended, by the number of their method and their error.
static HANDLED: Mutex<BTreeMap<(usize, Option<Code>), u64>> = Mutex::new(BTreeMap::new());

/// Counts a call when it is dropped.
pub(super) struct Handled {
    method: usize,
    error: Option<Code>,
}

impl Handled {
    /// Unless it gets an outcome, its client has left.
    pub(super) const fn new(method: usize) -> Self {
        Self { method, error: Some(Code::Canceled) }
    }

    pub(super) fn end(mut self, error: Option<Code>) {
        self.error = error;
    }
}

impl Drop for Handled {
    fn drop(&mut self) {
        *HANDLED.lock().entry((self.method, self.error)).or_default() += 1;
    }
}

/// The page, if the client may see it. `paths` are those of the methods in gRPC.
pub(super) fn page(client: &Client, headers: &HeaderMap, paths: &[&str]) -> Response<String> {
    let mut page = client.api.cluster.metrics(&client.peer, headers);
    if !page.status().is_success() {
        return page;
    }
    // A rate misses the first calls of a series that was absent.
    let mut counts = BTreeMap::from_iter((0..paths.len()).map(|method| ((method, None), 0)));
    counts.extend(HANDLED.lock().iter());
    *page.body_mut() += &format!("# HELP {NAME} Calls that have ended\n# TYPE {NAME} counter\n");
    for ((method, error), count) in counts {
        let (service, method) = paths[method][1..].split_once('/').unwrap_or_default();
        let kind = match (service, method) {
            ("etcdserverpb.Watch", _) | (_, "LeaseKeepAlive") => "bidi_stream",
            (_, "Observe" | "Snapshot" | "Watch") => "server_stream",
            _ => "unary",
        };
        let code = error.map_or("OK".to_owned(), |code| format!("{code:?}"));
        *page.body_mut() += &format!(
            "{NAME}{{grpc_code={code:?},grpc_method={method:?},grpc_service={service:?},\
             grpc_type={kind:?}}} {count}\n"
        );
    }
    page
}

pub(super) async fn sample_peers(cluster: &dyn Cluster) -> Infallible {
    loop {
        cluster.sample_peers();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
