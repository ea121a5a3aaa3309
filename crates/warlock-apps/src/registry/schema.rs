//! The bodies and parameters, as the OpenAPI description shows them. The routes do not decode into
//! these types, because they keep unknown fields as text.

#![expect(dead_code, reason = "the types only describe the routes")]

use std::collections::BTreeMap;
use std::{env, fs};

use serde::Serialize;
use utoipa::{IntoParams, IntoResponses, ToSchema};

use super::{Options, hyperties, objects, router, service};

/// The fields of both kinds of records. Unknown fields are kept.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Registration {
    /// What it offers, such as `chat` or `voice`.
    resources: Vec<String>,
    /// The schemes of its data, such as `comm`.
    data_schemes: Vec<String>,
    /// Seconds without a keep-alive after which it is disconnected.
    expires: u64,
    /// `created`, `live` or `disconnected`.
    #[schema(pattern = "^(created|live|disconnected)$")]
    status: String,
    /// The URL of its runtime.
    runtime: String,
    /// The URL of the stub that opens direct connections.
    p2p_requester: Option<String>,
    /// The URL of the stub that accepts them.
    p2p_handler: Option<String>,
    /// The date of its first registration, in ISO 8601.
    #[schema(read_only)]
    starting_time: Option<String>,
    /// The date of its last change or keep-alive.
    #[schema(read_only)]
    last_modified: Option<String>,
}

/// A program on a user's device that can be called.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Hyperty {
    /// What it has in common with a data object.
    #[serde(flatten)]
    registration: Registration,
    /// The URL of its description.
    descriptor: String,
    /// The global id of its user.
    guid: Option<String>,
    /// Its id.
    #[serde(rename = "hypertyID")]
    #[schema(read_only)]
    hyperty_id: Option<String>,
    /// The id of its user.
    #[serde(rename = "userID")]
    #[schema(read_only)]
    user_id: Option<String>,
}

/// Data that a hyperty shares.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DataObject {
    /// What it has in common with a hyperty.
    #[serde(flatten)]
    registration: Registration,
    /// The URL of its schema.
    schema: String,
    /// Its name, which need not be unique.
    name: String,
    /// The id of the hyperty that writes it.
    reporter: String,
    /// Its id.
    #[schema(read_only)]
    url: Option<String>,
}

/// The result of a write, or an error.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RegistryMessage)]
pub(crate) struct Message {
    /// What has happened.
    message: String,
    /// `true` or `false`, after a keep-alive or a change of fields.
    status_changed: Option<String>,
}

/// The parameters of a search.
#[derive(Debug, Serialize, IntoParams)]
#[serde(rename_all = "camelCase")]
#[into_params(parameter_in = Query)]
pub(crate) struct Filter {
    /// Resources that a record must all have, separated by commas.
    resources: Option<String>,
    /// The same for data schemes.
    data_schemes: Option<String>,
}

/// The responses to a look-up of several hyperties.
#[derive(Debug, IntoResponses)]
pub(crate) enum Hyperties {
    /// A map from id to hyperty.
    #[response(status = 200)]
    Found(BTreeMap<String, Hyperty>),
    /// The same, if all of them are disconnected.
    #[response(status = 408)]
    Disconnected(BTreeMap<String, Hyperty>),
    /// Nothing was found (404), or another error.
    #[response(status = "default")]
    Failed(Message),
}

/// The responses to a write.
#[derive(Debug, IntoResponses)]
pub(crate) enum Written {
    /// It was made.
    #[response(status = 200)]
    Done(Message),
    /// A field is missing or wrong (400), the id is unknown or belongs to another user (404), or
    /// another error. After 504, the outcome is unknown.
    #[response(status = "default")]
    Failed(Message),
}

#[test]
fn the_file_describes_the_handlers() {
    let api = hyperties::description().merge(objects::description()).merge(service::description());
    let (api, registry) = (api.into_openapi(), router(Options { expires_max: 1 }));
    let json = api.to_pretty_json().unwrap() + "\n";
    if env::var_os("UPDATE").is_some() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/registry/openapi.json");
        return fs::write(path, json).unwrap();
    }
    assert!(
        json == registry.description,
        "openapi.json is out of date: regenerate it with UPDATE=1"
    );
    // axum lists the paths of a router only in its `Debug` form.
    let served = format!("{:?}", registry.router);
    let served = served.split('"').filter(|it| it.starts_with('/') && !it.contains("axum"));
    let mut served = Vec::from_iter(served.filter(|it| *it != "/"));
    served.sort_unstable();
    assert_eq!(served, Vec::from_iter(api.paths.paths.keys()));
}
