//! Who may see the status page and the metrics: `tls-http` and `http-auth`.
//!
//! The verdict rests on the node's local state, so that it can be monitored without a master (A2).

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use warlock_bridge::link::Peer;
use warlock_node::access::openness::{Openness, Port};
use warlock_node::{LoginVerdict, Patience, Shared};
use warlock_store::authorize_name;

use crate::keyring::Keyring;
use crate::process::clock;
use crate::tls::certificate_of;

/// Bytes of an `Authorization` header.
const AUTHORIZATION_LENGTH_MAX: usize = 8 * 1024;

/// Why a request is not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    PolicyUnknown,
    NoTls,
    NoLogin,
    TooManyFailures,
    NoRight,
}

/// What tells a node that its cluster is secured, before its state does.
#[derive(Clone)]
pub struct SecurityHints {
    /// `cluster.token_file` is set.
    pub has_token: bool,
    pub keyring: Arc<Keyring>,
}

impl SecurityHints {
    /// Whether the state may lack the policy. Read the policy only after this call.
    fn are_ahead(&self, shared: &Shared) -> bool {
        (self.has_token && shared.closure().is_some())
            || self.keyring.keys().standing().version > shared.store.security().version()
            || shared.replays_http_policy()
    }
}

/// Judges a request for the status page or the metrics.
pub(super) fn admit(
    shared: &Shared,
    hints: &SecurityHints,
    visitor: &Peer,
    headers: &HeaderMap,
) -> Result<(), Refusal> {
    let is_behind = hints.are_ahead(shared);
    let access = shared.store.access();
    // Before the login, so that a browser is not asked to send a password in clear.
    let openness = Openness(&access);
    if openness.tls_setting(Port::Status).is_some() && !visitor.is_tls {
        return Err(Refusal::NoTls);
    }
    if openness.demand(Port::Status, false).is_none() {
        return if is_behind { Err(Refusal::PolicyUnknown) } else { Ok(()) };
    }
    let Some((name, password)) = credentials(headers) else {
        // Only the etcd port asks for a certificate.
        let account = certificate_of(visitor).and_then(|it| it.account(&access));
        return authorize_name(account.ok_or(Refusal::NoLogin)?, "info").or(Err(Refusal::NoRight));
    };
    let (address, login) = (visitor.address.ip(), (&name[..], &password[..]));
    match shared.logins.check(&access, address, login, Patience::None, clock::now()) {
        // Anybody can be a user without a password, and `default` is one at first.
        LoginVerdict::Accepted(account) if !account.has_no_password() => {
            authorize_name(account, "info").map_err(|_| Refusal::NoRight)
        }
        LoginVerdict::Accepted(_) | LoginVerdict::Refused => Err(Refusal::NoLogin),
        LoginVerdict::Withheld(_) => Err(Refusal::TooManyFailures),
    }
}

/// The name and the password of a Basic login (RFC 7617).
fn credentials(headers: &HeaderMap) -> Option<(Vec<u8>, Vec<u8>)> {
    let value =
        headers.get(header::AUTHORIZATION).filter(|it| it.len() <= AUTHORIZATION_LENGTH_MAX);
    let (scheme, encoded) = value?.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let (name, password) = (decoded[..colon].to_vec(), decoded[colon + 1..].to_vec());
    scheme.eq_ignore_ascii_case("basic").then_some((name, password))
}

impl Refusal {
    pub(super) fn page(self) -> Response<String> {
        let (status, header, text) = match self {
            Self::PolicyUnknown => {
                let text = "this node does not know yet whether its cluster requires a login\n";
                (StatusCode::SERVICE_UNAVAILABLE, None, text)
            }
            Self::NoTls => {
                let text = "tls-http is required: use https:// on the same port\n";
                (StatusCode::FORBIDDEN, None, text)
            }
            Self::NoLogin => {
                let challenge = (header::WWW_AUTHENTICATE, "Basic realm=\"Warlock\"");
                let text = "http-auth is required: log in as a user who has a password\n";
                (StatusCode::UNAUTHORIZED, Some(challenge), text)
            }
            Self::TooManyFailures => {
                let text = "too many failed logins: try again in a second\n";
                (StatusCode::TOO_MANY_REQUESTS, Some((header::RETRY_AFTER, "1")), text)
            }
            Self::NoRight => {
                let text = "this user may not run INFO: ACL SETUSER NAME +info\n";
                (StatusCode::FORBIDDEN, None, text)
            }
        };
        let mut page = Response::new(text.to_owned());
        let headers =
            header.into_iter().chain([(header::CONTENT_TYPE, "text/plain; charset=utf-8")]);
        page.headers_mut().extend(headers.map(|(name, it)| (name, HeaderValue::from_static(it))));
        *page.status_mut() = status;
        page
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        self.page().into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(value: &str) -> Option<(Vec<u8>, Vec<u8>)> {
        credentials(&HeaderMap::from_iter([(header::AUTHORIZATION, value.parse().unwrap())]))
    }

    #[test]
    fn only_a_whole_basic_login_of_limited_length_is_taken() {
        let good = STANDARD.encode("app:a:b");
        assert_eq!(parsed(&format!("basic {good}")), Some((b"app".to_vec(), b"a:b".to_vec())));
        for bad in ["Basic", "Basic !", "Basic YXBw", &format!("Bearer {good}")] {
            assert_eq!(parsed(bad), None, "{bad}");
        }
        let longest = format!("{:AUTHORIZATION_LENGTH_MAX$}", format!("Basic {good}"));
        assert!(parsed(&longest).is_some() && parsed(&format!("{longest} ")).is_none());
    }
}
