//! The routes that hand out and end tokens.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Serialize;
use warlock_bridge::auth::{Caller, Gateway, peer};
use warlock_bridge::limits::{TICKET_TTL, TOKEN_TTL, TOKEN_TTL_MAX};
use warlock_bridge::problem::Problem;

use crate::parameters::{Given, Kind, Parameter};

const LOGIN: &[Parameter] = &[
    Parameter {
        name: "user",
        kind: Kind::Credential,
        help: "The user's name. Without it, the user is `default`.",
    },
    Parameter { name: "password", kind: Kind::Credential, help: "One of the user's passwords." },
    Parameter {
        name: "ttl",
        kind: Kind::Time(Duration::from_secs(1), TOKEN_TTL_MAX),
        help: "The life of the token, from 1s to 24h. The default is 1h.",
    },
];

/// A bearer token.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Token {
    /// Send it as `Authorization: Bearer TOKEN`.
    token: String,
    /// The user that it stands for.
    user: String,
    /// Seconds until it expires.
    expires_in: u64,
}

/// A ticket for one event stream.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Ticket {
    /// Send it as `?ticket=TICKET`.
    ticket: String,
    /// Seconds within which it must be used.
    expires_in: u64,
}

routes! {
    "/v1/login" post(log_in) => LOGIN;
    "/v1/login" delete(log_out);
    "/v1/tickets" post(issue_ticket);
}

/// Get a bearer token
///
/// Takes a password by Basic or in the body, or a client certificate. A token cannot get another.
#[cfg_attr(test, utoipa::path(post, path = "/v1/login", tag = "logins",
    responses((status = OK, description = "The token", body = Token))))]
async fn log_in(
    State(gateway): State<Gateway>,
    parts: Parts,
    body: Bytes,
) -> Result<Response, Problem> {
    let given = Given::parse(LOGIN, &parts.uri, &body)?;
    let ttl = given.number("ttl").map_or(TOKEN_TTL, Duration::from_millis);
    let (name, password) = (given.text("user"), given.text("password"));
    let (token, user) = gateway.log_in(&parts, name, password, ttl).await?;
    Ok(secret(Token { token, user, expires_in: ttl.as_secs() }))
}

/// End the bearer token of this request
#[cfg_attr(test, utoipa::path(delete, path = "/v1/login", tag = "logins",
    responses((status = NO_CONTENT, description = "The token has ended"))))]
async fn log_out(caller: Caller, parts: Parts) -> Result<StatusCode, Problem> {
    caller.log_out(peer(&parts)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get a ticket for one event stream or WebSocket
///
/// A browser's `EventSource` cannot send a header. The ticket works once, and for no other request.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tickets", tag = "logins",
    responses((status = OK, description = "The ticket", body = Ticket))))]
async fn issue_ticket(caller: Caller, parts: Parts) -> Result<Response, Problem> {
    let ticket = caller.issue_ticket(peer(&parts)?).await?;
    Ok(secret(Ticket { ticket, expires_in: TICKET_TTL.as_secs() }))
}

fn secret(body: impl Serialize) -> Response {
    ([(CACHE_CONTROL, "no-store")], Json(body)).into_response()
}
