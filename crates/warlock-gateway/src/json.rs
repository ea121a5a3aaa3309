//! The one parser of JSON from clients.

use serde::Deserialize;
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use crate::limits::JSON_DEPTH_MAX;

/// Parses the body of a request.
///
/// # Errors
/// It is no JSON, is nested more deeply than [`JSON_DEPTH_MAX`], or is no `T`.
pub fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    let body = without_mark(body);
    if is_too_deep(body) {
        let detail = format!("the body is nested more than {JSON_DEPTH_MAX} levels deep");
        return Err(Problem::new(HttpError::InvalidJson, detail));
    }
    serde_json::from_slice(body).map_err(|error| {
        Problem::new(HttpError::InvalidJson, format!("the body is not the expected JSON: {error}"))
    })
}

/// Editors and PowerShell on Windows write a byte order mark.
pub(crate) fn without_mark(body: &[u8]) -> &[u8] {
    body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)
}

/// The parser's own limit does not cover members that are ignored or kept as text.
fn is_too_deep(body: &[u8]) -> bool {
    let (mut depth, mut is_in_string, mut is_escaped) = (0_usize, false, false);
    body.iter().any(|byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => is_escaped = *byte == b'\\',
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth > JSON_DEPTH_MAX
    })
}

#[cfg(test)]
mod tests {
    use serde::de::IgnoredAny;

    use super::*;

    #[test]
    fn depth_is_limited_and_strings_do_not_count() {
        let nested = |depth| format!(r#"{}"\"[{{\\"{}"#, "[".repeat(depth), "]".repeat(depth));
        assert!(parse::<IgnoredAny>(nested(JSON_DEPTH_MAX).as_bytes()).is_ok());
        let problem = parse::<IgnoredAny>(nested(JSON_DEPTH_MAX + 1).as_bytes()).unwrap_err();
        assert!(problem.is(HttpError::InvalidJson) && problem.detail().contains("64 levels"));
        assert!(parse::<IgnoredAny>(b"]{").unwrap_err().is(HttpError::InvalidJson));
    }
}
