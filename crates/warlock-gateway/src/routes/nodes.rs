//! `GET /v1/nodes`: where a page can go on when its node fails.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use warlock_bridge::auth::{Caller, Gateway, peer};
use warlock_bridge::link::{AppPort, Command};
use warlock_bridge::problem::Problem;

use super::respond;
use crate::limits::NODES_WAIT_MAX;
use crate::parameters::Given;

const PAUSE: Duration = Duration::from_millis(20);

/// The gateways of a cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Nodes<'a> {
    /// The URLs of those that are up. The one that answers comes last.
    gateways: Vec<String>,
    /// How the keys of the app begin, if the request is one of an app. Otherwise it is empty.
    prefix: &'a str,
    /// The feature version that is in force on this node. The stream of a session needs 7.
    feature_version: u32,
}

routes! {
    "/v1/nodes" get(list_nodes);
}

/// List the gateways of the cluster
#[cfg_attr(test, utoipa::path(get, path = "/v1/nodes", tag = "description", responses(
    (status = 200, description = "The gateways that this node knows of.", body = Nodes),
)))]
async fn list_nodes(
    State(gateway): State<Gateway>,
    caller: Caller,
    parts: Parts,
) -> Result<Response, Problem> {
    Given::parse(&[], &parts.uri, &[])?;
    // The node judges the login only when it gets a command.
    caller.read(Command::new("PING")).await?;
    let (peer, end) = (peer(&parts)?, Instant::now() + NODES_WAIT_MAX);
    let addresses = loop {
        match gateway.node().gateways(peer) {
            (_, false) if Instant::now() < end => sleep(PAUSE).await,
            (addresses, _) => break addresses,
        }
    };
    let scheme = if peer.is_tls { "https" } else { "http" };
    let url = |address: &String| match parts.extensions.get().zip(address.rsplit_once(':')) {
        Some((AppPort { number, .. }, (host, _))) => format!("{scheme}://{host}:{number}"),
        None => format!("{scheme}://{address}"),
    };
    let gateways = addresses.iter().map(url).collect();
    let prefix = peer.app.as_ref().map_or("", |app| &app.prefix);
    let feature_version = gateway.node().feature_version();
    Ok(respond(StatusCode::OK, &Nodes { gateways, prefix, feature_version }))
}
