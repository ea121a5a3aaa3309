//! Replies as JSON.
//!
//! An object whose only member is `base64`, `error` or `map` is never a map of the reply. A map
//! that would look like one is written as its pairs.

use std::collections::HashSet;

use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::value::RawValue;
use warlock_bridge::link::Reply;
use warlock_bridge::problem::Problem;

use super::Answer;
use super::call::Call;
use crate::text::Text;

const RESERVED: [&str; 3] = ["base64", "error", "map"];

/// What an executed request has replied.
#[derive(Default, serde::Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct Outcome<'a> {
    /// The reply to one command, unless that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Value>))]
    result: Option<Json<'a>>,
    /// The replies to a list. That of a command that has failed is `{"error": ...}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Vec<Value>>))]
    results: Option<Vec<Json<'a>>>,
    /// The error of the command, or the first error of a list. Beside the `result` of a list that
    /// ends with `SESSION.CALL`, the first command that was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Failure>,
    /// For each call of a pipeline, an object with the members above, or with `problem`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Vec<Object>>))]
    outcomes: Option<Vec<Self>>,
    /// Why a call of a pipeline was not executed, or has an unknown outcome.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<Object>))]
    problem: Option<Box<RawValue>>,
}

/// The error of a command that was executed.
#[derive(serde::Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Failure {
    /// The stable error code.
    code: String,
    /// What is at fault. The text may change.
    detail: String,
    /// The place of the command in its list, counted from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<usize>,
}

struct Json<'a>(&'a Reply);

impl<'a> Outcome<'a> {
    pub(super) fn of(call: &Call<'_>, Answer { reply, queued }: &'a Answer) -> Self {
        match (call, reply.as_array()) {
            (Call::List(_), Some(replies)) => Self::of_list(replies),
            (Call::ListInSession(..), Some(_)) => {
                // The first reply is that to `MULTI`, which has no index.
                let mut queued = queued.iter().enumerate();
                let error = queued.find_map(|(index, it)| Failure::of(it, index.checked_sub(1)));
                Self { result: Some(Json(reply)), error, ..Self::default() }
            }
            _ => Self::of_one(reply),
        }
    }

    pub(super) fn of_pipeline(outcomes: Vec<Self>) -> Self {
        Self { outcomes: Some(outcomes), ..Self::default() }
    }

    pub(super) fn of_problem(problem: &Problem) -> Self {
        let problem = RawValue::from_string(problem.to_json()).expect("it is JSON");
        Self { problem: Some(problem), ..Self::default() }
    }

    fn of_one(reply: &'a Reply) -> Self {
        let error = Failure::of(reply, None);
        Self { result: error.is_none().then_some(Json(reply)), error, ..Self::default() }
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    fn of_list(replies: &'a [Reply]) -> Self {
        let error = replies.iter().enumerate().find_map(|(index, it)| Failure::of(it, Some(index)));
        Self { results: Some(replies.iter().map(Json).collect()), error, ..Self::default() }
    }
}

impl Failure {
    fn of(reply: &Reply, index: Option<usize>) -> Option<Self> {
        let Reply::Error(text) = reply else { return None };
        let problem = Problem::from_reply(text);
        Some(Self { code: problem.code().to_owned(), detail: problem.detail().to_owned(), index })
    }
}

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Reply::Null => out.serialize_none(),
            Reply::Simple(text) | Reply::BigNumber(text) => out.serialize_str(text),
            Reply::Error(_) => tagged("error", &Failure::of(self.0, None), out),
            Reply::Integer(number) => out.serialize_i64(*number),
            Reply::Double(number) if number.is_finite() => out.serialize_f64(*number),
            Reply::Double(number) => out.serialize_str(&number.to_string().to_lowercase()),
            Reply::Boolean(truth) => out.serialize_bool(*truth),
            Reply::Bulk(bytes) | Reply::Verbatim { text: bytes, .. } => match str::from_utf8(bytes)
            {
                Ok(text) => out.serialize_str(text),
                Err(_) => Text::new(bytes).serialize(out),
            },
            Reply::Array(elements) | Reply::Set(elements) | Reply::Push(elements) => {
                out.collect_seq(elements.iter().map(Self))
            }
            Reply::Map(pairs) if is_object(pairs) => {
                out.collect_map(pairs.iter().map(|(key, value)| (Self(key), Self(value))))
            }
            Reply::Map(pairs) => {
                let pairs = pairs.iter().map(|(key, value)| (Self(key), Self(value)));
                tagged("map", &pairs.collect::<Vec<_>>(), out)
            }
        }
    }
}

/// Whether a JSON object can stand for a map without loss or ambiguity.
fn is_object(pairs: &[(Reply, Reply)]) -> bool {
    let names: HashSet<_> = pairs.iter().filter_map(|(key, _)| key.as_str()).collect();
    let is_tagged = names.len() == 1 && RESERVED.iter().any(|it| names.contains(it));
    names.len() == pairs.len() && !is_tagged
}

fn tagged<S: Serializer>(tag: &str, value: &impl Serialize, out: S) -> Result<S::Ok, S::Error> {
    let mut object = out.serialize_map(Some(1))?;
    object.serialize_entry(tag, value)?;
    object.end()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(bytes: &'static [u8]) -> Reply {
        Reply::Bulk(bytes.into())
    }

    #[test]
    fn every_reply_has_its_own_json() {
        let map = |keys: &[&'static [u8]]| {
            Reply::Map(keys.iter().map(|key| (bulk(key), Reply::Boolean(true))).collect())
        };
        for (reply, json) in [
            (Reply::Integer(i64::MAX), "9223372036854775807"),
            (Reply::Double(0.1), "0.1"),
            (Reply::Double(f64::NEG_INFINITY), r#""-inf""#),
            (Reply::Double(f64::NAN), r#""nan""#),
            (Reply::Array(vec![Reply::Null, bulk(b"\xff")]), r#"[null,{"base64":"/w=="}]"#),
            (Reply::Error("ERR no".into()), r#"{"error":{"code":"ERR","detail":"no"}}"#),
            (map(&[]), "{}"),
            (map(&[b"map", b"a"]), r#"{"map":true,"a":true}"#),
            (map(&[b"base64"]), r#"{"map":[["base64",true]]}"#),
            (map(&[b"a", b"a"]), r#"{"map":[["a",true],["a",true]]}"#),
            (map(&[b"\xff"]), r#"{"map":[[{"base64":"/w=="},true]]}"#),
        ] {
            assert_eq!(serde_json::to_string(&Json(&reply)).unwrap(), json);
        }
    }
}
