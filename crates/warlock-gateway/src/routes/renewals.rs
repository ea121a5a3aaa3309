//! Recognizes the requests that renew a lease, before their client is logged in.

use axum::http::{Method, Uri};

/// Bytes at the start of a body that are searched for the name of a command.
const SEARCHED_LENGTH: usize = 4096;

/// Whether a request may renew a session or extend a lock. A false positive is harmless, because a
/// TTL is a lower bound.
pub(crate) fn may_renew(method: &Method, uri: &Uri, body: &[u8]) -> bool {
    let path = uri.path();
    let start = &body[..body.len().min(SEARCHED_LENGTH)];
    let names = |command: &str| {
        start.windows(command.len()).any(|word| word.eq_ignore_ascii_case(command.as_bytes()))
    };
    match *method {
        Method::PUT => path.starts_with("/v1/sessions/"),
        Method::PATCH => path.starts_with("/v1/locks/"),
        // A holder may renew by repeating its request. A waiter would delay expiry for its wait.
        Method::POST if path.starts_with("/v1/locks/") => {
            !names("\"wait\"") && !uri.query().is_some_and(|query| query.contains("wait="))
        }
        Method::POST if path == "/v1/command" => {
            ["SESSION.RENEW", "LOCK.EXTEND", "EVALSHA\"", "FCALL\""].into_iter().any(names)
                || (names("LOCK.ACQUIRE") && !names("BLOCK"))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_are_told_from_reads_and_waits() {
        for (method, path, body, expected) in [
            (Method::PUT, "/v1/sessions/7", "", true),
            (Method::PATCH, "/v1/locks/job", "", true),
            (Method::POST, "/v1/command", r#"[["PING"], ["session.renew", 7]]"#, true),
            (Method::POST, "/v1/command", r#"["FCALL", "renew", 0]"#, true),
            (Method::POST, "/v1/command", r#"["FCALL_RO", "count", 0]"#, false),
            (Method::POST, "/v1/locks/job", r#"{"wait": "1h"}"#, false),
            (Method::POST, "/v1/locks/job?wait=1h", "", false),
            (Method::POST, "/v1/locks/job?owner=me", "", true),
            (Method::GET, "/v1/sessions/7", "", false),
        ] {
            assert_eq!(
                may_renew(&method, &Uri::from_static(path), body.as_bytes()),
                expected,
                "{path} {body}"
            );
        }
    }
}
