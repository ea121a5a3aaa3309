//! The routes of keys, locks, sessions and commands, and the description of the whole API.

mod command;
mod conditions;
mod description;
mod headers;
mod history;
mod keys;
mod listing;
mod locks;
mod nodes;
mod renewals;
mod sessions;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use warlock_bridge::auth::{Caller, Gateway};
use warlock_bridge::link::Access;
use warlock_bridge::problem::{Problem, invalid};

pub use command::Treatment;
pub use description::Application;
pub(crate) use description::with_description;
pub(crate) use headers::refuse_unheeded_headers;
pub(crate) use renewals::may_renew;
pub use sessions::session_in;

/// All routes of this module but the description.
pub fn router() -> Router<Gateway> {
    let parts = [
        keys::router,
        listing::routes,
        locks::routes,
        history::routes,
        sessions::routes,
        command::routes,
        nodes::routes,
    ];
    parts.into_iter().fold(Router::new(), |all, part| all.merge(part()))
}

/// A response with a short line of JSON.
fn respond(status: StatusCode, body: &impl Serialize) -> Response {
    line_of(status, serde_json::to_vec(body).expect("all names are strings"))
}

/// A 200 with JSON of any length, about commands that had this `access`.
fn respond_at_length(
    caller: &Caller,
    access: Access,
    body: &impl Serialize,
) -> Result<Response, Problem> {
    let json = caller.pool().budget().encode(body, access.purpose());
    let json = json.map_err(|it| Problem::no_memory_for_reply(it, access.purpose()))?;
    Ok(line_of(StatusCode::OK, json))
}

fn line_of(status: StatusCode, mut body: Vec<u8>) -> Response {
    body.push(b'\n');
    (status, [(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response()
}
