//! Bytes in JSON and in URLs.

use std::borrow::Cow;

use axum::http::Uri;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use percent_encoding::percent_decode;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use warlock_bridge::problem::{Problem, invalid};

/// Characters of a client's input that an error repeats.
const SHOWN_LENGTH: usize = 64;

/// Bytes: a string if they are UTF-8, and else an object with their base64.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(untagged)]
#[expect(missing_docs, reason = "comments would enter openapi.json")]
pub enum Text {
    Utf8(String),
    Binary(Binary),
}

/// Any bytes.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Binary {
    /// The bytes in the standard alphabet of RFC 4648.
    #[cfg_attr(
        test,
        schema(pattern = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{3}=)?$")
    )]
    base64: String,
}

impl Text {
    /// Chooses the form for these bytes.
    pub fn new(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Utf8(text.to_owned()),
            Err(_) => Self::Binary(Binary { base64: STANDARD.encode(bytes) }),
        }
    }
}

/// The bytes that a string, a number or a [`Binary`] stands for. A number keeps its digits.
///
/// # Errors
/// What is wrong, as the end of a sentence about the value.
pub(crate) fn from_json(value: &RawValue) -> Result<Cow<'_, [u8]>, &'static str> {
    const OTHER: &str = r#"must be a string, a number or {"base64": "..."}"#;
    let json = value.get();
    match json.as_bytes() {
        [b'-' | b'0'..=b'9', ..] => Ok(json.as_bytes().into()),
        [b'"', plain @ .., b'"'] if !plain.contains(&b'\\') => Ok(plain.into()),
        [b'"', ..] => match serde_json::from_str::<String>(json) {
            Ok(text) => Ok(text.into_bytes().into()),
            Err(_) => Err(r#"has half of a surrogate pair: send bytes as {"base64": "..."}"#),
        },
        [b'{', ..] => {
            let Binary { mut base64 } = serde_json::from_str(json).map_err(|_| OTHER)?;
            // The program `base64` breaks its lines.
            base64.retain(|it| !it.is_ascii_whitespace());
            let bytes = STANDARD_NO_PAD.decode(base64.trim_end_matches('='));
            bytes.map(Cow::Owned).map_err(|_| "is not base64 in the standard alphabet")
        }
        _ => Err(OTHER),
    }
}

/// Decodes a part of a URL.
pub fn from_url(encoded: &[u8]) -> Result<Cow<'_, [u8]>, Problem> {
    let is_escape =
        |rest: &[u8]| rest.get(..2).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
    if !encoded.split(|it| *it == b'%').skip(1).all(is_escape) {
        let text = shown(encoded);
        return Err(invalid(format!("{text} has a % without two hex digits: write %25 for a %")));
    }
    Ok(percent_decode(encoded).into())
}

/// The key or name in a path such as `/v1/keys/a/b`. It may be any bytes, which axum would refuse.
pub fn name_in(uri: &Uri) -> Result<Cow<'_, [u8]>, Problem> {
    from_url(uri.path().splitn(4, '/').nth(3).unwrap_or_default().as_bytes())
}

/// The start of a client's input, in quotes.
pub fn shown(input: &[u8]) -> String {
    let start = &input[..input.len().min(SHOWN_LENGTH)];
    format!("'{}{}'", start.escape_ascii(), if start.len() < input.len() { "..." } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_of(json: &str) -> Option<Vec<u8>> {
        from_json(serde_json::from_str(json).ok()?).ok().map(Cow::into_owned)
    }

    #[test]
    fn json_values_keep_their_bytes() {
        for (json, bytes) in [
            (r#""a b""#, &b"a b"[..]),
            (r#""""#, b""),
            (r#""\u00e9\n\"""#, b"\xc3\xa9\n\""),
            ("18446744073709551616123", b"18446744073709551616123"),
            ("-1.10e+400", b"-1.10e+400"),
            (r#"{"base64": "/w=="}"#, b"\xff"),
            (r#"{"base64": "/w\nA"}"#, b"\xff\0"),
        ] {
            assert_eq!(bytes_of(json).as_deref(), Some(bytes), "{json}");
        }
        for json in ["null", "true", "[]", "{}", r#""\ud800""#, r#"{"base64": "!"}"#] {
            assert_eq!(bytes_of(json), None, "{json}");
        }
        let binary = serde_json::to_string(&Text::new(b"\xff\0")).unwrap();
        assert_eq!(bytes_of(&binary).unwrap(), b"\xff\0");
    }

    #[test]
    fn a_name_is_the_rest_of_the_path() {
        let name = |path: &str| name_in(&path.parse().unwrap()).ok().map(Cow::into_owned);
        assert_eq!(name("/v1/keys//a+b/%2f%FF/?x").unwrap(), b"/a+b//\xff/");
        assert_eq!(name("/v1/keys/%2525").unwrap(), b"%25");
        assert_eq!((name("/v1/keys/100%"), name("/v1/keys/%%41")), (None, None));
    }
}
