//! Generates `openapi.json` from the handlers. `UPDATE=1` rewrites the file.
//!
//! A handler declares the statuses that are its own. Those of every request are added here.

use std::sync::Arc;
use std::{env, fs, io, mem};

use serde_json::Value;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{AdditionalProperties, ObjectBuilder, SchemaType, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Content, InfoBuilder, KnownFormat, OpenApi, Paths, Ref, RefOr, Required, Response, Schema,
    SchemaFormat,
};
use utoipa::{OpenApi as _, PartialSchema, ToSchema};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};
use warlock_bridge::problem::{MEDIA_TYPE, invalid};

use super::{OWN, VERSION, join};
use crate::parameters::{Kind, Parameter};
use crate::routes::{command, keys, listing, locks, nodes, sessions};
use crate::sockets::{Merger, Voters};
use crate::{Budget, Gateway, Node, Peer, feeds, logins, server, sockets};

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
        sessions::description(),
        command::description(),
        nodes::description(),
        feeds::description(),
        sockets::description(),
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
    let (merger, voters) =
        (Merger::new(|| unreachable!(), false), Voters::new(|| unreachable!(), 0));
    let router = format!("{:?}", server::routers(gateway, Vec::new(), merger, voters).own);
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
            content.insert(MEDIA_TYPE.to_owned(), problem.into());
        }
    }
}

/// Adds parameters to the description of one route. `POST` and `PATCH` show them as a body too,
/// unless they have another.
pub(crate) fn taking<S>(
    known: &[Parameter],
    mut route: UtoipaMethodRouter<S>,
) -> UtoipaMethodRouter<S> {
    for (method, operation) in operations(&mut route.1) {
        let mut body =
            ObjectBuilder::new().additional_properties(Some(AdditionalProperties::FreeForm(false)));
        for Parameter { name, kind, help } in known {
            let parameter = ParameterBuilder::new()
                .name(*name)
                .parameter_in(ParameterIn::Query)
                .required(Required::False)
                .description(Some(*help))
                .schema(Some(schema_of(*kind, false)));
            if !matches!(kind, Kind::Credential) {
                operation.parameters.get_or_insert_default().push(parameter.build().into());
            }
            body = body.property(*name, schema_of(*kind, true).description(Some(*help)));
        }
        if ["POST", "PATCH"].contains(&method) && operation.request_body.is_none() {
            let body = RequestBodyBuilder::new()
                .description(Some("The parameters that are not in the query."))
                .content("application/json", Content::new(Some(body)));
            operation.request_body = Some(body.build().into());
        }
    }
    route
}

/// All operations, each with its method.
fn operations(paths: &mut Paths) -> impl Iterator<Item = (&'static str, &mut Operation)> {
    paths.paths.values_mut().flat_map(|item| {
        let all = [
            ("GET", &mut item.get),
            ("HEAD", &mut item.head),
            ("POST", &mut item.post),
            ("PUT", &mut item.put),
            ("PATCH", &mut item.patch),
            ("DELETE", &mut item.delete),
        ];
        all.into_iter().filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
    })
}

fn schema_of(kind: Kind, is_json: bool) -> ObjectBuilder {
    let of = |types: &[Type]| {
        let all = types.iter().cloned().chain([Type::Null]);
        let types = if is_json { all.collect() } else { SchemaType::new(types[0].clone()) };
        ObjectBuilder::new().schema_type(types)
    };
    match kind {
        Kind::Text | Kind::Credential => of(&[Type::String]),
        Kind::Flag => of(&[Type::Boolean]),
        // Without a format, generated clients have 32 bits for a token.
        Kind::Number(most) => of(&[Type::Integer])
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)))
            .minimum(Some(1))
            .maximum(Some(most)),
        Kind::Index(most) => of(&[Type::Integer]).minimum(Some(0)).maximum(Some(most)),
        Kind::Time(..) => of(&[Type::String, Type::Number])
            .pattern(Some("^([0-9]+([.][0-9]+)?(ms|s|m|h|d)?)+$"))
            .examples(["1s"]),
    }
}
