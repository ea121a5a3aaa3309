//! Completes the description of routes. The tests of `warlock-apps` include this file too.
//!
//! A handler declares the statuses that are its own. Those of every request are added here.

use std::mem;

use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{AdditionalProperties, ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{Content, KnownFormat, Paths, Ref, RefOr, Required, Response, SchemaFormat};
use utoipa_axum::router::UtoipaMethodRouter;
use warlock_bridge::problem::MEDIA_TYPE;

use crate::parameters::{Kind, Parameter};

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

/// Adds the errors that any request can get.
pub(crate) fn complete_paths(described: &mut Paths) {
    // OpenAPI has no parameter that spans slashes.
    let paths = mem::take(&mut described.paths).into_iter();
    described.paths = paths.map(|(path, item)| (path.replace("{*", "{"), item)).collect();
    for (method, operation) in operations(described) {
        add_errors(method, operation);
    }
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
            let problem = Content::new(Some(Ref::from_schema_name("Problem")));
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
