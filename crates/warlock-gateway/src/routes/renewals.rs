//! Recognizes the requests that renew a lease, before their client is logged in.

use std::borrow::Cow;

use axum::http::{Method, Uri};

use super::command::call::{Body, Call};
use super::{command, locks};
use crate::limits::RENEWAL_PARSED_BYTES_MAX;

/// Whether a request may renew a session or extend a lock. `renews` tells that of a command. A
/// false positive is harmless, because a TTL is a lower bound.
pub(crate) fn may_renew(
    method: &Method,
    uri: &Uri,
    body: &[u8],
    renews: impl Fn(&[Cow<'_, [u8]>]) -> bool,
) -> bool {
    let path = uri.path();
    match *method {
        Method::PUT => path.starts_with("/v1/sessions/"),
        Method::PATCH => path.starts_with("/v1/locks/"),
        // A holder may renew by repeating its request. A waiter would delay expiry for its wait.
        Method::POST if path.starts_with("/v1/locks/") => locks::acquires_at_once(uri, body),
        Method::POST if path == command::PATH => {
            body.len() > RENEWAL_PARSED_BYTES_MAX
                || Body::parse(body)
                    .is_ok_and(|it| it.calls().iter().flat_map(Call::commands).any(|it| renews(it)))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_are_told_from_reads_and_waits() {
        let padded = |length| format!("{:length$}", r#"["PING"]"#);
        let [longest, too_long] = [0, 1].map(|more| padded(RENEWAL_PARSED_BYTES_MAX + more));
        for (method, path, body, expected) in [
            (Method::PUT, "/v1/sessions/7", "", true),
            (Method::PATCH, "/v1/locks/job", "", true),
            (Method::POST, "/v1/command", r#"[["PING"], ["session.renew", 7]]"#, true),
            (Method::POST, "/v1/command", r#"{"command": "session\u002erenew"}"#, true),
            (Method::POST, "/v1/command", r#"["GET", "session.renew"]"#, false),
            (Method::POST, "/v1/command", longest.as_str(), false),
            (Method::POST, "/v1/command", too_long.as_str(), true),
            (Method::POST, "/v1/locks/job", r#"{"wait": "1h"}"#, false),
            (Method::POST, "/v1/locks/job", "wait=1h", false),
            (Method::POST, "/v1/locks/job", r#"{"owner": "wait"}"#, true),
            (Method::POST, "/v1/locks/job?wait=1h", "", false),
            (Method::POST, "/v1/locks/job?wait=0s", "", true),
            (Method::POST, "/v1/locks/job?owner=await=", "", true),
            (Method::GET, "/v1/sessions/7", "", false),
        ] {
            let uri = Uri::from_static(path);
            let found = may_renew(&method, &uri, body.as_bytes(), |it| *it[0] == *b"session.renew");
            assert_eq!(found, expected, "{path} {body}");
        }
    }
}
