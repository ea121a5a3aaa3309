//! Generates `openapi.json` from the handlers. `UPDATE=1` rewrites the file.

use std::sync::Arc;
use std::{env, fs, io};

use serde_json::Value;
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{InfoBuilder, KnownFormat, OpenApi, RefOr, Schema, SchemaFormat};
use utoipa::{OpenApi as _, PartialSchema, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use warlock_bridge::problem::invalid;

use super::{OWN, VERSION, join};
use crate::description::complete_paths;
use crate::routes::{command, history, keys, listing, locks, nodes, sessions};
use crate::{Budget, Gateway, Node, Peer, feeds, logins, server};

const SUMMARY: &str = "Keys, locks, sessions, commands and feeds of a Warlock cluster. Any node \
    takes any request. 2xx means that the request was executed, 4xx and 503 that it was not, and \
    504 that the outcome is unknown. A time is written as `500ms`, `30s` or `1h30m`; a number \
    without a unit is in seconds.";

/// Routes that only catch mistakes, or lead to the console.
const UNDESCRIBED: &[&str] = &["/", "/v1/keys/", "/v1/feeds/{stream}/{rest}"];

/// Why a request has failed.
#[derive(ToSchema)]
#[expect(dead_code, reason = "it only describes the routes")]
struct Problem {
    /// Always `about:blank`.
    r#type: String,
    /// The name of the status.
    title: String,
    /// The HTTP status. 4xx and 503: the request was not executed. 504: the outcome is unknown.
    status: u16,
    /// The stable error code.
    code: String,
    /// What is at fault. The text may change.
    detail: String,
}

/// Describes a value. utoipa would take a type with the name `Value` for any JSON.
pub(crate) struct Stored;

impl ToSchema for Stored {}

impl PartialSchema for Stored {
    fn schema() -> RefOr<Schema> {
        let format = SchemaFormat::KnownFormat(KnownFormat::Binary);
        ObjectBuilder::new().schema_type(Type::String).format(Some(format)).into()
    }
}

struct Absent;

impl Node for Absent {
    fn connect(&self, _: &Peer) -> io::Result<std::os::unix::net::UnixStream> {
        Err(io::ErrorKind::NotConnected.into())
    }
}

#[test]
fn the_file_describes_the_handlers() {
    let parts = [
        super::description(),
        keys::description(),
        listing::description(),
        locks::description(),
        history::description(),
        sessions::description(),
        command::description(),
        nodes::description(),
        feeds::description(),
        logins::description(),
    ];
    let events =
        OpenApiRouter::default().merge(OpenApiRouter::with_openapi(feeds::Events::openapi()));
    let mut api = parts.into_iter().fold(events, OpenApiRouter::merge).into_openapi();
    complete(&mut api);
    let json = api.to_pretty_json().unwrap() + "\n";
    if env::var_os("UPDATE").is_some() {
        return fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json"), json).unwrap();
    }
    assert!(json == OWN, "openapi.json is out of date: regenerate it with UPDATE=1");
    assert!(join([].into_iter()) == json.replace(VERSION, env!("CARGO_PKG_VERSION")));
}

/// axum lists the paths of a router only in its `Debug` form.
#[test]
fn the_file_has_every_path_that_is_served() {
    let gateway = Gateway::new(Arc::new(Absent), 1, Budget::new(0));
    let router = format!("{:?}", server::routers(gateway, Vec::new(), axum::Router::new()).own);
    let router = router.replace("{*", "{");
    let is_of_api =
        |it: &&str| it.starts_with('/') && !it.starts_with("/ui") && !it.contains("axum");
    let paths = router.split('"').filter(is_of_api).filter(|it| !UNDESCRIBED.contains(it));
    let mut paths = Vec::from_iter(paths);
    paths.sort_unstable();
    assert_eq!(paths, names(&serde_json::from_str::<Value>(OWN).unwrap()["paths"]));
}

#[test]
fn a_problem_has_the_described_members() {
    let schema = serde_json::to_value(Problem::schema()).unwrap();
    assert_eq!(names(&schema["properties"]), names(&serde_json::to_value(invalid("")).unwrap()));
}

#[test]
fn an_application_adds_its_paths_and_schemas() {
    let other = r#"{"openapi": "", "info": {}, "paths": {"/a": 1},
        "components": {"schemas": {"A": 2}}}"#;
    let mut expected: Value = serde_json::from_str(&join([].into_iter())).unwrap();
    expected["paths"]["/a"] = 1.into();
    expected["components"]["schemas"]["A"] = 2.into();
    assert!(serde_json::from_str::<Value>(&join([other].into_iter())).unwrap() == expected);
}

fn names(object: &Value) -> Vec<&str> {
    object.as_object().unwrap().keys().map(String::as_str).collect()
}

fn complete(api: &mut OpenApi) {
    let info = InfoBuilder::new().title("Warlock").version(VERSION);
    api.info = info.description(Some(SUMMARY)).build();
    complete_paths(&mut api.paths);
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
