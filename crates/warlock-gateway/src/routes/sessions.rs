//! Sessions.

use axum::http::header::LOCATION;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Serialize;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::{Command, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::ErrorCode;

use super::keys::TTL;
use super::locks::Claim;
use super::{invalid, respond};
use crate::limits::LEASE_TTL_MS;
use crate::parameters::{Given, ID_MAX, Kind, Parameter, number};
use crate::text::{Text, from_url, shown};

const OPEN: &[Parameter] = &[
    Parameter {
        name: "ttl",
        kind: TTL,
        help: "End the session this long after its last renewal. The default is 30s.",
    },
    Parameter { name: "name", kind: Kind::Text, help: "A label for operators." },
];

#[cfg(test)]
#[derive(utoipa::IntoParams)]
#[expect(dead_code, reason = "it only describes the routes")]
struct Target {
    /// The `id` of the session.
    #[param(minimum = 1)]
    id: i64,
}

/// A session that was opened.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct NewSession {
    id: i64,
    /// Its time to live in milliseconds.
    ttl_ms: u64,
}

/// A session that has not ended.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Session {
    id: u64,
    name: Text,
    /// The time to live that each renewal gives it, in milliseconds.
    timeout_ms: i64,
    age_ms: i64,
    /// The milliseconds that are left.
    ttl_ms: i64,
    /// The locks that it holds or waits for.
    locks: Vec<Claim>,
}

routes! {
    "/v1/sessions" post(open_session) => OPEN;
    "/v1/sessions/{id}" get(inspect_session), put(renew_session), delete(close_session);
}

/// Open a session
#[cfg_attr(test, utoipa::path(post, path = "/v1/sessions", tag = "sessions", responses(
    (status = 201, description = "The session is open.", body = NewSession,
        headers(("Location" = String))),
)))]
async fn open_session(caller: Caller, uri: Uri, body: Bytes) -> Result<Response, Problem> {
    let given = Given::parse(OPEN, &uri, &body)?;
    let ttl_ms = given.number("ttl").unwrap_or(LEASE_TTL_MS);
    let name = given.text("name").unwrap_or_default();
    let reply = caller.write(Command::new("SESSION.OPEN").number(ttl_ms).arg("NAME").arg(name));
    let id = reply.await?.as_integer().ok_or_else(|| Problem::unexpected("SESSION.OPEN"))?;
    let response = respond(StatusCode::CREATED, &NewSession { id, ttl_ms });
    Ok(([(LOCATION, format!("/v1/sessions/{id}"))], response).into_response())
}

/// Inspect a session
#[cfg_attr(test, utoipa::path(get, path = "/v1/sessions/{id}", tag = "sessions",
    params(Target), responses(
        (status = 200, description = "The session and its locks.", body = Session),
        (status = 404, description = "The session has ended."),
    )))]
async fn inspect_session(caller: Caller, uri: Uri, body: Bytes) -> Result<Response, Problem> {
    let id = named(&uri, &body)?;
    let reply = caller.read(Command::new("SESSION.INFO").number(id)).await?;
    let session = Session::parse(id, &reply).ok_or_else(|| Problem::unexpected("SESSION.INFO"))?;
    super::respond_at_length(&caller, warlock_bridge::link::Access::Read, &session)
}

/// Renew a session
#[cfg_attr(test, utoipa::path(put, path = "/v1/sessions/{id}", tag = "sessions",
    params(Target), responses(
        (status = 204, description = "The session has its whole time to live again."),
        (status = 404, description = "The session has ended, and its locks are lost."),
    )))]
async fn renew_session(caller: Caller, uri: Uri, body: Bytes) -> Result<StatusCode, Problem> {
    caller.write(Command::new("SESSION.RENEW").number(named(&uri, &body)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Close a session
#[cfg_attr(test, utoipa::path(delete, path = "/v1/sessions/{id}", tag = "sessions",
    params(Target), responses(
        (status = 204, description = "Its keys are deleted, and its locks are released."),
        (status = 404, description = "The session had ended before."),
    )))]
async fn close_session(caller: Caller, uri: Uri, body: Bytes) -> Result<StatusCode, Problem> {
    let reply = caller.write(Command::new("SESSION.CLOSE").number(named(&uri, &body)?)).await?;
    if reply == Reply::Integer(0) {
        return Err(Problem::new(ErrorCode::NoSession, "the session is over, or never was"));
    }
    Ok(StatusCode::NO_CONTENT)
}

impl Session {
    fn parse(id: u64, reply: &Reply) -> Option<Self> {
        let number = |name| reply.field(name)?.as_integer();
        Some(Self {
            id,
            name: Text::new(reply.field("name")?.as_bytes()?),
            timeout_ms: number("timeout")?,
            age_ms: number("age")?,
            ttl_ms: number("ttl")?,
            locks: Claim::list(reply, "locks")?,
        })
    }
}

/// The session in the path of a request that takes no parameters.
fn named(uri: &Uri, body: &[u8]) -> Result<u64, Problem> {
    Given::parse(&[], uri, body)?;
    session_in(uri)
}

/// The session in a path such as `/v1/sessions/7` or `/v1/sessions/7/stream`.
///
/// # Errors
/// The segment of the path is not the ID of a session.
pub fn session_in(uri: &Uri) -> Result<u64, Problem> {
    let id = from_url(uri.path().split('/').nth(3).unwrap_or_default().as_bytes())?;
    number(&id, ID_MAX).map_err(|fault| invalid(format!("the session {} {fault}", shown(&id))))
}
