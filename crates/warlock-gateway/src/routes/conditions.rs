//! Entity tags, and the headers `If-Match` and `If-None-Match` (RFC 9110, section 13).

use std::fmt;

use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;
use xxhash_rust::xxh3::xxh3_64;

use super::invalid;

/// The tag of a value. It is what `DIGEST` replies, so the store can compare it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tag(u64);

/// The conditions of a request.
#[derive(Debug)]
pub(super) struct Conditions {
    required: Option<Tags>,
    forbidden: Option<Tags>,
}

/// A condition that the store can check in the same step as a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    Absent,
    Present,
    Tagged(Tag),
}

/// The values that a header matches. Tags that no value can have are left out.
#[derive(Debug)]
enum Tags {
    Any,
    OneOf(Vec<Tag>),
}

impl Tag {
    pub(super) fn of(value: &[u8]) -> Self {
        Self(xxh3_64(value))
    }

    fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self).filter(|tag| tag.to_string() == text)
    }

    /// The value of the header `ETag`.
    pub(super) fn header(self) -> HeaderValue {
        HeaderValue::try_from(format!("\"{self}\"")).expect("hex digits fit into a header")
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Conditions {
    pub(super) fn parse(headers: &HeaderMap) -> Result<Self, Problem> {
        let required = Tags::parse(headers, &IF_MATCH)?;
        Ok(Self { required, forbidden: Tags::parse(headers, &IF_NONE_MATCH)? })
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.required.is_none() && self.forbidden.is_none()
    }

    /// The one condition that is the same as these, if there is one.
    pub(super) fn as_one(&self) -> Option<Expected> {
        match (&self.required, &self.forbidden) {
            (None, Some(Tags::Any)) => Some(Expected::Absent),
            (Some(Tags::Any), None) => Some(Expected::Present),
            (Some(Tags::OneOf(tags)), None) if tags.len() == 1 => Some(Expected::Tagged(tags[0])),
            _ => None,
        }
    }

    /// Whether `If-Match` allows a key with this tag, or a missing key.
    pub(super) fn is_required(&self, tag: Option<Tag>) -> bool {
        self.required.as_ref().is_none_or(|tags| tags.matches(tag))
    }

    /// Whether `If-None-Match` rules it out.
    pub(super) fn is_forbidden(&self, tag: Option<Tag>) -> bool {
        self.forbidden.as_ref().is_some_and(|tags| tags.matches(tag))
    }

    /// The response to a request whose conditions do not hold.
    pub(super) fn failure(&self) -> Problem {
        let detail = match self.as_one() {
            Some(Expected::Absent) => "the key exists",
            Some(Expected::Present) => "the key does not exist",
            Some(Expected::Tagged(_)) => "the key has another value, or does not exist",
            None => "the key is not as If-Match or If-None-Match asks",
        };
        Problem::new(HttpError::PreconditionFailed, detail)
    }
}

impl Tags {
    /// Also takes tags without quotes, which a shell easily removes.
    fn parse(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, Problem> {
        let malformed = || invalid(format!("{name} takes *, or tags as ETag gives them"));
        let (mut tags, mut count, mut is_any) = (Vec::new(), 0, false);
        for line in headers.get_all(name) {
            let mut rest = line.to_str().map_err(|_| malformed())?;
            loop {
                rest = rest.trim_start_matches([' ', '\t', ',']);
                if rest.is_empty() {
                    break;
                }
                let (text, is_weak, after) = split_tag(rest).ok_or_else(malformed)?;
                // A weak tag never matches in `If-Match`.
                tags.extend(Tag::parse(text).filter(|_| !is_weak || *name != IF_MATCH));
                (rest, count, is_any) = (after, count + 1, is_any || text == "*");
            }
            if count == 0 || (is_any && count > 1) {
                return Err(malformed());
            }
        }
        Ok((count > 0).then_some(if is_any { Self::Any } else { Self::OneOf(tags) }))
    }

    fn matches(&self, tag: Option<Tag>) -> bool {
        tag.is_some_and(|tag| match self {
            Self::Any => true,
            Self::OneOf(tags) => tags.contains(&tag),
        })
    }
}

/// The first tag of a list, whether it is weak, and what follows it.
fn split_tag(list: &str) -> Option<(&str, bool, &str)> {
    let strong = list.strip_prefix("W/").unwrap_or(list);
    let (text, rest) = match strong.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => strong.split_at(strong.find([' ', '\t', ',', '"']).unwrap_or(strong.len())),
    };
    let is_whole = rest.trim_start().is_empty() || rest.trim_start().starts_with(',');
    is_whole.then_some((text, strong.len() < list.len(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAG: Option<Tag> = Some(Tag(0xab));

    fn parse(name: &HeaderName, lines: &[&'static str]) -> Result<Conditions, Problem> {
        let fields = lines.iter().copied().map(|it| (name.clone(), HeaderValue::from_static(it)));
        Conditions::parse(&fields.collect())
    }

    #[test]
    fn if_match_compares_strongly_and_if_none_match_weakly() {
        for (lines, is_required, is_forbidden) in [
            (&["*"][..], true, true),
            (&[r#""00000000000000ab""#], true, true),
            (&["00000000000000ab"], true, true),
            (&[r#"W/"00000000000000ab""#], false, true),
            (&[r#""a,b" , ,"00000000000000ab""#], true, true),
            (&[r#""x""#, r#""00000000000000ab""#], true, true),
            (&[r#""ab", "00000000000000AB", "+0000000000000ab", """#], false, false),
        ] {
            let required = parse(&IF_MATCH, lines).unwrap();
            let forbidden = parse(&IF_NONE_MATCH, lines).unwrap();
            assert_eq!(required.is_required(TAG), is_required, "{lines:?}");
            assert_eq!(forbidden.is_forbidden(TAG), is_forbidden, "{lines:?}");
            assert!(!required.is_required(None) && !forbidden.is_forbidden(None), "{lines:?}");
        }
    }

    #[test]
    fn a_malformed_condition_is_refused() {
        for line in ["", ",", "\"open", "a b", r#""a""b""#, r#"a"b""#, r#"*, "a""#] {
            assert!(parse(&IF_NONE_MATCH, &[line]).is_err(), "{line}");
        }
    }
}
