//! Header fields that change the meaning of a request. A route that would ignore one refuses it.

use axum::http::{Method, Request};
use warlock_bridge::problem::{Problem, invalid};

use super::command::{PATH, SERIAL, SESSION};

pub(crate) fn refuse_unheeded_headers<B>(request: &Request<B>) -> Result<(), Problem> {
    let (path, method) = (request.uri().path(), request.method());
    for (name, value) in request.headers() {
        let advice = match name.as_str() {
            SESSION | SERIAL if path != PATH => {
                "only POST /v1/command takes Warlock-Session and Warlock-Serial; to attach a key \
                 or a lock to a session, use ?session="
            }
            "x-http-method-override" | "x-http-method" | "x-method-override" => {
                "the method cannot be overridden by a header: send the request with that method"
            }
            // To ignore the rest in a read only gives a longer response.
            _ if method.is_safe() => continue,
            "content-encoding" if !value.as_bytes().eq_ignore_ascii_case(b"identity") => {
                "Content-Encoding is not supported: send the body as it is to be stored or run"
            }
            "content-range" => "Content-Range is not supported: send the whole body",
            "if-match" | "if-none-match" if !path.starts_with("/v1/keys/") => {
                "only /v1/keys/KEY takes If-Match and If-None-Match"
            }
            "if-unmodified-since" => "keys have no date of change: use If-Match",
            "idempotency-key" if method == Method::POST && path.starts_with("/v1/") => {
                "Idempotency-Key is not supported here: send Warlock-Session and Warlock-Serial \
                 with a command, or name the owner of a lock"
            }
            _ => continue,
        };
        return Err(invalid(advice));
    }
    Ok(())
}
