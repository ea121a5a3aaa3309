//! The routes about the registry as a whole.

use axum::http::header::{ACCEPT_LANGUAGE, ALLOW, ORIGIN, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::IntoResponse as _;
use serde_json::json;
use warlock_gateway::{Caller, routes};

use super::answer::{self, Answer, Refusal};
use super::limits::ID_BYTES;
#[cfg(test)]
use super::schema::Message;
use super::{changes, record, store};

routes! {
    "/registry/updated" get(registry_updated);
    "/live" get(registry_live);
}

/// Take the records whose status has changed since the last such request to any node.
#[cfg_attr(test, utoipa::path(get, path = "/registry/updated", tag = "registry",
    params(("Idempotency-Key" = Option<String>, Header, nullable = false,
        description = "A request that repeats it gets the same changes again")),
    responses(
        (status = 200, description = "A map from id to record", body = Object, headers(
            ("Warlock-More" = bool, description = "The reply is full: ask again"),
            ("Warlock-Missed" = bool, description = "Older changes were dropped unread"))),
        (status = "default", description = "An error", body = Message))))]
async fn registry_updated(caller: Caller, method: Method, headers: HeaderMap) -> Answer {
    if method == Method::HEAD {
        // It would take the changes and show them to nobody.
        return Ok((StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")]).into_response());
    }
    if is_embedded(&headers) {
        let message = "a web page must call this with fetch(), because it takes the changes";
        return Err(Refusal::invalid(message.to_owned()));
    }
    let receipt = headers.get("idempotency-key").map(|it| it.to_str().unwrap_or_default());
    if receipt.is_some_and(|it| it.is_empty() || it.len() > ID_BYTES) {
        let message = format!("Idempotency-Key must have 1 to {ID_BYTES} ASCII characters");
        return Err(Refusal::invalid(message));
    }
    let updated = changes::take(&caller, receipt).await?;
    let mut response = answer::ok(record::map(&updated.records));
    for (name, is) in [("warlock-more", updated.has_more), ("warlock-missed", updated.has_missed)] {
        if is {
            response.headers_mut().insert(name, HeaderValue::from_static("true"));
        }
    }
    Ok(response)
}

/// Whether a browser sends the request for an element or a link of some page. Such a request has
/// no `Origin`, so the gateway has not judged that page.
fn is_embedded(headers: &HeaderMap) -> bool {
    let is_of_browser = || {
        headers.get(USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"))
            && headers.contains_key(ACCEPT_LANGUAGE)
    };
    // Browsers name the site only over TLS and loopback.
    let site = headers.get("sec-fetch-site");
    !headers.contains_key(ORIGIN)
        && site.map_or_else(is_of_browser, |site| site != "same-origin" && site != "none")
}

/// Show the state of the cluster and the number of hyperties.
#[cfg_attr(test, utoipa::path(get, path = "/live", tag = "registry",
    responses(
        (status = 200, description = "The registry serves", body = BTreeMap<String, String>),
        (status = "default", description = "It does not", body = Message))))]
async fn registry_live(caller: Caller) -> Answer {
    let (hyperties, nodes) = store::census(&caller).await?;
    let live = nodes.lines().filter(|line| line.split(' ').any(|word| word == "connected"));
    let state = json!({
        "status": "up",
        "Storage_type": "Warlock",
        "Database connection": "up",
        "Database cluster size": nodes.lines().count().to_string(),
        "Database up nodes": live.count().to_string(),
        "Hyperties_stored": hyperties.to_string(),
    });
    Ok(answer::ok(state.to_string().into()))
}
