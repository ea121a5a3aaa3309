//! `/openapi.json`. The tests of this module and of each application generate its parts from the
//! handlers.

#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeMap;

use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::{Extension, Router};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use warlock_bridge::auth::Gateway;

const OWN: &str = include_str!("../../openapi.json");

/// Stands for the version in [`OWN`], so that a release does not change the file.
const VERSION: &str = "{version}";

/// Further routes of the gateway.
#[derive(Debug)]
pub struct Application {
    /// Their handlers.
    pub router: Router<Gateway>,
    /// An OpenAPI document, whose paths and schemas join those of the gateway.
    pub description: &'static str,
    /// Whether the pages of apps may use them too.
    pub is_for_apps: bool,
}

type Members<'a> = BTreeMap<&'a str, &'a RawValue>;

#[derive(Deserialize, Serialize)]
struct Document<'a> {
    openapi: &'a str,
    info: &'a RawValue,
    paths: Members<'a>,
    components: BTreeMap<&'a str, Members<'a>>,
    security: Option<&'a RawValue>,
}

routes! {
    "/openapi.json" get(describe_api);
}

/// Adds the applications to the gateway's `own` routes, and the route that describes them all.
pub(crate) fn with_description(
    own: Router<Gateway>,
    applications: Vec<Application>,
) -> Router<Gateway> {
    let json = Bytes::from(join(applications.iter().map(|it| it.description)));
    let all = applications.into_iter().fold(own, |all, it| all.merge(it.router));
    all.merge(routes().layer(Extension(json)))
}

/// Describe the API
#[cfg_attr(test, utoipa::path(get, path = "/openapi.json", tag = "description", security(()),
    responses((status = 200, description = "This description, in OpenAPI 3.1.", body = Object))))]
async fn describe_api(Extension(json): Extension<Bytes>) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], json)
}

fn join(others: impl Iterator<Item = &'static str>) -> String {
    let parse = |json| serde_json::from_str::<Document<'_>>(json).expect("a test generates it");
    let mut all = parse(OWN);
    for Document { paths, components, .. } in others.map(parse) {
        all.paths.extend(paths);
        for (kind, members) in components {
            all.components.entry(kind).or_default().extend(members);
        }
    }
    let json = serde_json::to_string_pretty(&all).expect("all names are strings") + "\n";
    json.replacen(VERSION, env!("CARGO_PKG_VERSION"), 1)
}
