//! `/openapi.json`, generated from the handlers.
//!
//! A handler declares the statuses that are its own. Those of every request are added here.

use std::mem;
use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::{Extension, Router};
use utoipa::openapi::path::Operation;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, InfoBuilder, OpenApi, Ref, RefOr, Response};
use utoipa::{PartialSchema, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::auth::Gateway;
use crate::parameters::operations;
use crate::problem::{MEDIA_TYPE, Problem};

const SUMMARY: &str = "Keys, locks, sessions, commands and feeds of a Warlock cluster. Any node \
    takes any request. 2xx means that the request was executed, 4xx and 503 that it was not, and \
    504 that the outcome is unknown. A time is written as `500ms`, `30s` or `1h30m`; a number \
    without a unit is in seconds.";

/// The errors that any request can get.
const COMMON: &[(&str, &str)] = &[
    ("400", "The request is malformed."),
    ("401", "The login is missing or wrong."),
    ("403", "The user lacks a right, the origin is foreign, or TLS is required."),
    ("404", "There is no such route or resource."),
    ("408", "The request came too slowly."),
    ("409", "The request conflicts with the state of the cluster."),
    ("413", "The request is too large."),
    ("421", "The `Host` is not one of the gateway's."),
    ("422", "The reply is too large."),
    ("429", "Too many logins have failed."),
    ("431", "The header fields are too large."),
    ("500", "The gateway has a bug. The outcome is unknown."),
    ("503", "The request was not executed. Repeat it, on any node."),
];

/// The same for requests that change something.
const UNKNOWN: (&str, &str) = ("504", "The request may or may not take effect.");

/// The description as JSON.
#[derive(Clone)]
struct Document(Arc<str>);

/// Adds the route that describes all of `routes`.
pub fn description(routes: OpenApiRouter<Gateway>) -> Router<Gateway> {
    let (own, mut api) = OpenApiRouter::default().routes(routes!(describe_api)).split_for_parts();
    let (router, others) = routes.split_for_parts();
    api.merge(others);
    complete(&mut api);
    let json = api.to_pretty_json().expect("all names are strings") + "\n";
    router.merge(own.layer(Extension(Document(json.into()))))
}

/// Describe the API
#[utoipa::path(get, path = "/openapi.json", tag = "description", security(()), responses(
    (status = 200, description = "This description, in OpenAPI 3.1.", body = Object),
))]
async fn describe_api(Extension(Document(json)): Extension<Document>) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], json.to_string())
}

fn complete(api: &mut OpenApi) {
    let info = InfoBuilder::new().title("Warlock").version(env!("CARGO_PKG_VERSION"));
    api.info = info.description(Some(SUMMARY)).build();
    // OpenAPI has no parameter that spans slashes.
    let paths = mem::take(&mut api.paths.paths).into_iter();
    api.paths.paths = paths.map(|(path, item)| (path.replace("{*", "{"), item)).collect();
    for (method, operation) in operations(&mut api.paths) {
        add_errors(method, operation);
    }
    let components = api.components.get_or_insert_default();
    components.schemas.insert(Problem::name().into_owned(), Problem::schema());
    let schemes = [
        ("basic", SecurityScheme::Http(Http::new(HttpAuthScheme::Basic))),
        ("bearer", SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer))),
        (
            "certificate",
            SecurityScheme::MutualTls { description: None, deprecated: None, extensions: None },
        ),
    ];
    // The empty requirement stands for a cluster whose user `default` needs no password.
    let logins = schemes.iter().map(|(name, _)| SecurityRequirement::new(*name, [""; 0]));
    api.security = Some(logins.chain([SecurityRequirement::default()]).collect());
    components.add_security_schemes_from_iter(schemes);
}

fn add_errors(method: &str, operation: &mut Operation) {
    let responses = &mut operation.responses.responses;
    if responses.contains_key("default") {
        // An application has described its own format for errors.
        return;
    }
    let may_write = !["GET", "HEAD"].contains(&method);
    for (status, meaning) in COMMON.iter().copied().chain(may_write.then_some(UNKNOWN)) {
        responses.entry(status.to_owned()).or_insert_with(|| Response::new(meaning).into());
    }
    for (_, response) in responses.range_mut("400".to_owned()..) {
        if let RefOr::T(Response { content, .. }) = response
            && method != "HEAD"
        {
            let problem = Content::new(Some(Ref::from_schema_name(Problem::name())));
            *content = [(MEDIA_TYPE.to_owned(), problem.into())].into();
        }
    }
}
