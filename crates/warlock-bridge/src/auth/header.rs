//! The header `Authorization`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use warlock_errors::{ErrorCode, HttpError};

use crate::limits::CREDENTIAL_BYTES_MAX;
use crate::link::{Password, Peer};
use crate::problem::Problem;

/// The secret in a request.
pub(super) enum Shown<'a> {
    Nothing,
    Password(Password),
    Token(&'a [u8]),
}

impl<'a> Shown<'a> {
    /// A header that cannot be understood is refused, so that it never acts as user 0.
    pub(super) fn parse(headers: &'a HeaderMap, peer: &Peer) -> Result<Self, Problem> {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        let Some(value) = values.next() else { return Ok(Self::Nothing) };
        require_privacy(peer)?;
        let malformed = |detail: &str| Problem::new(ErrorCode::NoAuth, detail);
        if values.next().is_some() {
            return Err(malformed("send only one Authorization header"));
        }
        let (scheme, secret) = split(value.as_bytes().trim_ascii(), b' ').unwrap_or_default();
        let secret = secret.trim_ascii();
        if scheme.eq_ignore_ascii_case(b"bearer") {
            return Ok(Self::Token(secret));
        }
        if !scheme.eq_ignore_ascii_case(b"basic") {
            return Err(malformed("Authorization must be `Basic CREDENTIALS` or `Bearer TOKEN`"));
        }
        let unpadded = secret.strip_suffix(b"==").or(secret.strip_suffix(b"=")).unwrap_or(secret);
        let pair = STANDARD_NO_PAD.decode(unpadded).unwrap_or_default();
        let (name, secret) = split(&pair, b':')
            .ok_or_else(|| malformed("Basic credentials must be USER:PASSWORD in base64"))?;
        password(name, secret).map(Self::Password)
    }
}

/// A password as the node takes it. Without a name it is that of `default`, as in a Redis URL.
pub(super) fn password(name: &[u8], secret: &[u8]) -> Result<Password, Problem> {
    if name.len() + secret.len() > CREDENTIAL_BYTES_MAX {
        let detail = format!("the name and the password exceed {CREDENTIAL_BYTES_MAX} bytes");
        return Err(Problem::new(ErrorCode::WrongPass, detail));
    }
    Ok(Password::new(if name.is_empty() { b"default" } else { name }, secret))
}

/// Refuses a secret that others on the network could have read.
pub(super) fn require_privacy(peer: &Peer) -> Result<(), Problem> {
    let detail = "passwords, tokens and tickets need TLS, except over loopback: use https://";
    if peer.is_private() { Ok(()) } else { Err(Problem::new(HttpError::TlsRequired, detail)) }
}

fn split(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == separator)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}
