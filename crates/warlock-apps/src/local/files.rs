//! Serves the files of an app under its host names.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, REFRESH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use warlock_bridge::auth::{Caller, Gateway, peer};
use warlock_bridge::link::Command;
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;
use xxhash_rust::xxh3::xxh3_64;

use warlock_gateway::text::{from_url, shown};

const INDEX: &[u8] = b"index.html";

/// Every path that the API does not have.
pub fn files() -> Router<Gateway> {
    let files = Router::new().route("/", get(serve_file)).route("/{*path}", get(serve_file));
    files.route_layer(map_response(async |response| reload_if_unavailable(response)))
}

/// A page that was opened without a majority loads by itself once there is one.
fn reload_if_unavailable(mut response: Response) -> Response {
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(REFRESH, HeaderValue::from_static("2"));
    }
    response
}

async fn serve_file(caller: Caller, parts: Parts) -> Result<Response, Problem> {
    let missing = || Problem::new(HttpError::Internal, "the request has no app");
    let app = peer(&parts)?.app.as_ref().ok_or_else(missing)?;
    let read = async |path: &[u8]| {
        let reply = caller.read(Command::new("HGET").arg(&app.files).arg(path)).await?;
        Ok::<_, Problem>(reply.into_bytes())
    };
    let mut path = from_url(parts.uri.path().trim_start_matches('/').as_bytes())?.into_owned();
    if path.is_empty() || path.ends_with(b"/") {
        path.extend_from_slice(INDEX);
    }
    if let Some(content) = read(&path).await? {
        return Ok(respond(&path, content, &parts.headers));
    }
    if read(&[&path[..], b"/", INDEX].concat()).await?.is_some() {
        // Relative links of that page need the slash. The target is relative too.
        let folder = parts.uri.path().rsplit('/').next().unwrap_or_default();
        let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        return Ok(Redirect::temporary(&format!("./{folder}/{query}")).into_response());
    }
    let detail = format!("the app {} has no file {}", app.name, shown(&path));
    Err(Problem::new(HttpError::NotFound, detail))
}

/// A browser asks before each use of its copy, so it sees a new deployment at once.
fn respond(path: &[u8], content: Bytes, asked: &HeaderMap) -> Response {
    let tag = format!("\"{:016x}\"", xxh3_64(&content));
    let mut known = asked.get_all(IF_NONE_MATCH).iter().filter_map(|it| it.to_str().ok());
    let is_known = known.any(|tags| tags.contains(&tag));
    let headers = [(ETAG, tag), (CACHE_CONTROL, "no-cache".to_owned())];
    if is_known {
        return (StatusCode::NOT_MODIFIED, headers).into_response();
    }
    let media = mime_guess::from_path(&*String::from_utf8_lossy(path)).first_or_octet_stream();
    let is_text = media.type_() == "text" && str::from_utf8(&content).is_ok();
    let media = format!("{media}{}", if is_text { "; charset=utf-8" } else { "" });
    (headers, [(CONTENT_TYPE, media)], content).into_response()
}
