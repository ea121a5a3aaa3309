//! The routes that hand out and end tokens.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use warlock_errors::{ErrorCode, HttpError};
use warlock_resp::units::parse_duration;

use super::caller::{Caller, peer, pin, verify};
use super::gateway::Gateway;
use super::header::{Shown, password, require_privacy};
use crate::json;
use crate::limits::{TICKET_TTL, TOKEN_TTL, TOKEN_TTL_MAX};
use crate::link::Login;
use crate::problem::Problem;

/// A password in the body of a login.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Credentials {
    /// The user's name. Without it, the user is `default`.
    #[serde(default, alias = "username", alias = "name")]
    user: String,
    /// One of the user's passwords.
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Options {
    ttl: Option<String>,
}

/// A bearer token.
#[derive(Serialize, ToSchema)]
struct Token {
    /// Send it as `Authorization: Bearer TOKEN`, to the node that has issued it.
    token: String,
    /// The user that it stands for.
    user: String,
    /// Seconds until it expires.
    expires_in: u64,
}

/// A ticket for one event stream.
#[derive(Serialize, ToSchema)]
struct Ticket {
    /// Send it as `?ticket=TICKET`, to the node that has issued it.
    ticket: String,
    /// Seconds within which it must be used.
    expires_in: u64,
}

/// The routes `/v1/login` and `/v1/tickets`.
pub fn router() -> OpenApiRouter<Gateway> {
    OpenApiRouter::new().routes(routes!(log_in, log_out)).routes(routes!(issue_ticket))
}

/// Get a bearer token
///
/// Takes a password by Basic or in the body, or a client certificate. A token cannot get another.
#[utoipa::path(post, path = "/v1/login", tag = "logins",
    params(("ttl" = Option<String>, Query, example = "15m",
        description = "The life of the token, from 1s to 24h. The default is 1h.")),
    request_body = Option<Credentials>,
    responses((status = OK, description = "The token", body = Token)))]
async fn log_in(
    State(gateway): State<Gateway>,
    options: Result<Query<Options>, QueryRejection>,
    parts: Parts,
    body: Bytes,
) -> Result<Response, Problem> {
    let options = options.map_err(|it| Problem::new(HttpError::InvalidRequest, it.body_text()))?;
    let ttl = options.ttl.as_deref().map_or(Ok(TOKEN_TTL), parse_ttl)?;
    let (peer, body) = (peer(&parts)?, body.trim_ascii());
    let password = match Shown::parse(&parts.headers, peer)? {
        _ if !body.is_empty() && body != b"{}" && body != b"null" => {
            require_privacy(peer)?;
            // The parser's message may quote the password.
            let credentials: Credentials = json::parse(body).map_err(|_| {
                let detail = r#"the body must be {"user": "NAME", "password": "PASSWORD"}"#;
                Problem::new(HttpError::InvalidJson, detail)
            })?;
            Some(password(credentials.user.as_bytes(), credentials.password.as_bytes())?)
        }
        Shown::Password(password) => Some(password),
        Shown::Nothing if peer.certificate.is_some() => None,
        Shown::Nothing | Shown::Token(_) => {
            let detail = "a token needs a password or a client certificate";
            return Err(Problem::new(ErrorCode::NoAuth, detail));
        }
    };
    let login = Arc::new(Login { password, certificate: peer.certificate.clone(), user: None });
    let user = verify(&gateway, peer, &login).await?;
    let (name, now) = (user.name.clone(), Instant::now());
    let token = gateway.0.tokens.issue(pin(&login, user), None, (now, now + ttl))?;
    Ok(secret(Token { token, user: name, expires_in: ttl.as_secs() }))
}

/// End the bearer token of this request
#[utoipa::path(delete, path = "/v1/login", tag = "logins",
    responses((status = NO_CONTENT, description = "The token has ended")))]
async fn log_out(State(gateway): State<Gateway>, caller: Caller) -> Result<StatusCode, Problem> {
    let detail = "send the token to end, as `Authorization: Bearer TOKEN`";
    let token = caller.token.ok_or_else(|| Problem::new(HttpError::InvalidToken, detail))?;
    gateway.0.tokens.end(&token);
    Ok(StatusCode::NO_CONTENT)
}

/// Get a ticket for one event stream
///
/// A browser's `EventSource` cannot send a header. The ticket works once, and only for a feed.
#[utoipa::path(post, path = "/v1/tickets", tag = "logins",
    responses((status = OK, description = "The ticket", body = Ticket)))]
async fn issue_ticket(State(gateway): State<Gateway>, caller: Caller) -> Result<Response, Problem> {
    let (login, now) = (caller.pinned().await?, Instant::now());
    let ticket = gateway.0.tickets.issue(login, caller.token, (now, now + TICKET_TTL))?;
    Ok(secret(Ticket { ticket, expires_in: TICKET_TTL.as_secs() }))
}

fn secret(body: impl Serialize) -> Response {
    ([(CACHE_CONTROL, "no-store")], Json(body)).into_response()
}

fn parse_ttl(text: &str) -> Result<Duration, Problem> {
    let second = Duration::from_secs(1);
    let ttl = parse_duration(text, second).ok().filter(|it| (second..=TOKEN_TTL_MAX).contains(it));
    ttl.ok_or_else(|| Problem::new(HttpError::InvalidRequest, "ttl must be a time from 1s to 24h"))
}
