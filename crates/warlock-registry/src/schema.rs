//! The bodies and parameters, as the OpenAPI description shows them. The routes do not decode into
//! these types, because they keep unknown fields as text.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::{IntoParams, IntoResponses, ToSchema};

/// The fields of both kinds of records. Unknown fields are kept.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Registration {
    /// What it offers, such as `chat` or `voice`.
    pub resources: Vec<String>,
    /// The schemes of its data, such as `comm`.
    pub data_schemes: Vec<String>,
    /// Seconds without a keep-alive after which it is disconnected.
    pub expires: u64,
    /// `created`, `live` or `disconnected`.
    #[schema(pattern = "^(created|live|disconnected)$")]
    pub status: String,
    /// The URL of its runtime.
    pub runtime: String,
    /// The URL of the stub that opens direct connections.
    pub p2p_requester: Option<String>,
    /// The URL of the stub that accepts them.
    pub p2p_handler: Option<String>,
    /// The date of its first registration, in ISO 8601.
    #[schema(read_only)]
    pub starting_time: Option<String>,
    /// The date of its last change or keep-alive.
    #[schema(read_only)]
    pub last_modified: Option<String>,
}

/// A program on a user's device that can be called.
#[derive(Debug, Serialize, ToSchema)]
pub struct Hyperty {
    /// What it has in common with a data object.
    #[serde(flatten)]
    pub registration: Registration,
    /// The URL of its description.
    pub descriptor: String,
    /// The global id of its user.
    pub guid: Option<String>,
    /// Its id.
    #[serde(rename = "hypertyID")]
    #[schema(read_only)]
    pub hyperty_id: Option<String>,
    /// The id of its user.
    #[serde(rename = "userID")]
    #[schema(read_only)]
    pub user_id: Option<String>,
}

/// Data that a hyperty shares.
#[derive(Debug, Serialize, ToSchema)]
pub struct DataObject {
    /// What it has in common with a hyperty.
    #[serde(flatten)]
    pub registration: Registration,
    /// The URL of its schema.
    pub schema: String,
    /// Its name, which need not be unique.
    pub name: String,
    /// The id of the hyperty that writes it.
    pub reporter: String,
    /// Its id.
    #[schema(read_only)]
    pub url: Option<String>,
}

/// The result of a write, or an error.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RegistryMessage)]
pub struct Message {
    /// What has happened.
    pub message: String,
    /// `true` or `false`, after a keep-alive or a change of fields.
    pub status_changed: Option<String>,
}

/// The parameters of a search.
#[derive(Debug, Serialize, IntoParams)]
#[serde(rename_all = "camelCase")]
#[into_params(parameter_in = Query)]
pub struct Filter {
    /// Resources that a record must all have, separated by commas.
    pub resources: Option<String>,
    /// The same for data schemes.
    pub data_schemes: Option<String>,
}

/// The responses to a look-up of several hyperties.
#[derive(Debug, IntoResponses)]
pub enum Hyperties {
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
pub enum Written {
    /// It was made.
    #[response(status = 200)]
    Done(Message),
    /// A field is missing or wrong (400), the id is unknown or belongs to another user (404), or
    /// another error. After 504, the outcome is unknown.
    #[response(status = "default")]
    Failed(Message),
}
