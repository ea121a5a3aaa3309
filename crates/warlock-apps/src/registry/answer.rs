//! Responses. They keep the statuses and bodies of the reTHINK interface.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use warlock_gateway::Problem;

use super::record::{self, Kind, Record};

/// What a route returns.
pub(crate) type Answer<T = Response> = Result<T, Refusal>;

/// Why a request has failed.
#[derive(Debug)]
pub(crate) enum Refusal {
    NotFound,
    Registry(StatusCode, String),
    /// The gateway gives it the body of [`reworded`].
    Gateway(Problem),
}

impl Refusal {
    pub(crate) const fn invalid(message: String) -> Self {
        Self::Registry(StatusCode::BAD_REQUEST, message)
    }
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        Self::Gateway(problem)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        match self {
            Self::NotFound => (StatusCode::NOT_FOUND, message(NOT_FOUND)).into_response(),
            Self::Registry(status, text) => (status, message(&text)).into_response(),
            Self::Gateway(problem) => problem.into_response(),
        }
    }
}

const NOT_FOUND: &str = "Not Found";

/// The body for an error of the gateway.
pub(crate) fn reworded(problem: &Problem) -> String {
    let is_absent = problem.status() == StatusCode::NOT_FOUND;
    json!({"message": if is_absent { NOT_FOUND } else { problem.detail() }}).to_string()
}

pub(crate) fn message(text: &str) -> Response {
    ok(json!({"message": text}).to_string().into())
}

/// The answer to a keep-alive or a change of fields.
pub(crate) fn changed(text: &str, has_status_changed: bool) -> Response {
    ok(json!({"message": text, "statusChanged": has_status_changed.to_string()}).to_string().into())
}

pub(crate) fn one(record: &Record) -> Response {
    let mut json = Vec::with_capacity(512);
    record.write(&mut json);
    found(std::slice::from_ref(record), json)
}

pub(crate) fn several(records: &[Record]) -> Answer {
    if records.is_empty() {
        return Err(Refusal::NotFound);
    }
    Ok(found(records, record::map(records)))
}

pub(crate) fn ok(json: Vec<u8>) -> Response {
    ([(CONTENT_TYPE, const { HeaderValue::from_static("application/json") })], json).into_response()
}

/// The status is 408 for hyperties of which none can be reached.
fn found(records: &[Record], json: Vec<u8>) -> Response {
    let is_silent = records.iter().all(|it| it.kind == Kind::Hyperty && it.status.is_none());
    let status = if is_silent { StatusCode::REQUEST_TIMEOUT } else { StatusCode::OK };
    (status, ok(json)).into_response()
}
