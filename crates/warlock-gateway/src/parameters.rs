//! The parameters of a request, from its query and its body.
//!
//! A route declares them in one table, which both reads a request and describes the route.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use axum::http::Uri;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;
use warlock_bridge::problem::{Problem, invalid};
use warlock_resp::units::{UnitError, parse_count, parse_duration};

use crate::json;
use crate::limits::PARAMETERS_BYTES_MAX;
use crate::text::{self, shown};

/// The largest integer that every JSON parser keeps exact.
pub const ID_MAX: u64 = (1 << 53) - 1;

/// The login of a request that can send no header.
pub const TICKET: Parameter = Parameter {
    name: "ticket",
    kind: Kind::Text,
    help: "A ticket from POST /v1/tickets, in place of Authorization",
};

pub(crate) const DATABASE: Parameter = Parameter {
    name: "db",
    kind: Kind::Index(15),
    help: "The number of the database. The default is 0.",
};

/// A parameter of a route.
#[derive(Debug)]
pub struct Parameter {
    /// Its name in a query or a body.
    pub name: &'static str,
    /// The values that it takes.
    pub kind: Kind,
    /// Its description.
    pub help: &'static str,
}

/// What a parameter takes.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// Any bytes.
    Text,
    /// A text that only the body may have, and that no error repeats.
    Credential,
    /// True or false.
    Flag,
    /// A whole number from 1 to this.
    Number(u64),
    /// The same from 0 on.
    Index(u64),
    /// A time from the first to the second. A number without a unit is in seconds.
    Time(Duration, Duration),
}

/// The parameters that a request has, each valid for its kind.
#[derive(Debug)]
pub struct Given {
    known: &'static [Parameter],
    values: Vec<(&'static str, Value)>,
}

#[derive(Debug, PartialEq)]
enum Value {
    Text(Vec<u8>),
    Flag(bool),
    /// A count, or a time in milliseconds.
    Number(u64),
}

const MALFORMED_FORM: &str = "the form has an unknown parameter, or an & or % that is not encoded";

/// The members of a JSON object, repeated ones included.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl Given {
    /// Reads the query, and a body that is a JSON object or a form. Its content tells which,
    /// because `curl --data` calls everything a form.
    pub fn parse(known: &'static [Parameter], uri: &Uri, body: &[u8]) -> Result<Self, Problem> {
        let mut given = Self { known, values: Vec::new() };
        given.add_form(uri.query().unwrap_or_default().as_bytes(), false)?;
        let mut credentials = known.iter().filter(|it| matches!(it.kind, Kind::Credential));
        let is_private = credentials.clone().next().is_some();
        if let Some(Parameter { name, .. }) = credentials.find(|it| given.value(it.name).is_some())
        {
            return Err(invalid(format!("send {name} in the body, because URLs end up in logs")));
        }
        if body.len() > PARAMETERS_BYTES_MAX {
            let limit = PARAMETERS_BYTES_MAX;
            return Err(invalid(format!("a body with parameters has at most {limit} bytes")));
        }
        match json::without_mark(body).trim_ascii() {
            [b'{' | b'[' | b'"', ..] => given.add_json(body)?,
            form => given.add_form(form, is_private)?,
        }
        Ok(given)
    }

    /// Reads the query, and skips the parameters that are not `known`.
    pub fn among_others(known: &'static [Parameter], uri: &Uri) -> Result<Self, Problem> {
        let mut given = Self { known, values: Vec::new() };
        let is_known = |pair: &&str| known.iter().any(|it| pair.split('=').next() == Some(it.name));
        let mut pairs = uri.query().unwrap_or_default().split('&').filter(is_known);
        pairs.try_for_each(|pair| given.add_form(pair.as_bytes(), false)).map(|()| given)
    }

    /// The error for a form that `is_private` repeats no part of it. If the form is not encoded,
    /// any part may belong to a password.
    fn add_form(&mut self, form: &[u8], is_private: bool) -> Result<(), Problem> {
        for pair in form.split(|it| *it == b'&').filter(|it| !it.is_empty()) {
            let pair: Vec<_> = pair.iter().map(|it| if *it == b'+' { b' ' } else { *it }).collect();
            let mut parts = pair.splitn(2, |it| *it == b'=');
            let discreet =
                |problem| if is_private { self.refusal(MALFORMED_FORM) } else { problem };
            let name = text::from_url(parts.next().unwrap_or_default()).map_err(discreet)?;
            let parameter = self.find(&name).map_err(discreet)?;
            let bare: &[u8] = if matches!(parameter.kind, Kind::Flag) { b"true" } else { b"" };
            let value = text::from_url(parts.next().unwrap_or(bare)).map_err(discreet)?;
            self.add(parameter, &value)?;
        }
        Ok(())
    }

    fn add_json(&mut self, body: &[u8]) -> Result<(), Problem> {
        for (name, value) in json::parse::<Members<'_>>(body)?.0 {
            let parameter = self.find(name.as_bytes())?;
            let bytes = match (value.get(), parameter.kind) {
                ("null", _) => continue,
                (flag @ ("true" | "false"), Kind::Flag) => Ok(Cow::from(flag.as_bytes())),
                _ => text::from_json(value),
            };
            self.add(parameter, &bytes.map_err(|fault| invalid(format!("{name} {fault}")))?)?;
        }
        Ok(())
    }

    fn add(&mut self, parameter: &'static Parameter, text: &[u8]) -> Result<(), Problem> {
        let name = parameter.name;
        if self.value(name).is_some() {
            return Err(self.refusal(&format!("the parameter {name} is given twice")));
        }
        let value = parameter.kind.parse(text);
        let value = value.map_err(|fault| invalid(format!("{name} {} {fault}", shown(text))))?;
        self.values.push((name, value));
        Ok(())
    }

    /// The bytes of a parameter, if it was given.
    pub fn text(&self, name: &str) -> Option<&[u8]> {
        if let Some(Value::Text(text)) = self.value(name) { Some(text) } else { None }
    }

    /// Whether a flag was given as true.
    pub fn flag(&self, name: &str) -> bool {
        self.value(name) == Some(&Value::Flag(true))
    }

    /// A count, or a time in milliseconds.
    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        if let Some(Value::Number(number)) = self.value(name) { Some(*number) } else { None }
    }

    fn value(&self, name: &str) -> Option<&Value> {
        assert!(self.known.iter().any(|it| it.name == name), "the route declares {name}");
        self.values.iter().find(|(it, _)| *it == name).map(|(_, value)| value)
    }

    fn find(&self, name: &[u8]) -> Result<&'static Parameter, Problem> {
        let is_user = name == b"username" || name == b"name";
        let is_meant =
            |it: &&Parameter| it.name.as_bytes() == name || (is_user && it.name == "user");
        let found = self.known.iter().find(is_meant);
        found.ok_or_else(|| self.refusal(&format!("{} is no parameter here", shown(name))))
    }

    fn refusal(&self, fault: &str) -> Problem {
        let names: Vec<_> = self.known.iter().map(|it| it.name).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        invalid(format!("{fault}; this route takes {names}"))
    }
}

impl Kind {
    /// # Errors
    /// What is wrong, as the end of a sentence about the value.
    fn parse(self, text: &[u8]) -> Result<Value, String> {
        match self {
            Self::Text | Self::Credential => Ok(Value::Text(text.to_vec())),
            Self::Flag => match &*text.to_ascii_lowercase() {
                b"true" | b"1" | b"yes" => Ok(Value::Flag(true)),
                b"false" | b"0" | b"no" => Ok(Value::Flag(false)),
                _ => Err("is neither true nor false".to_owned()),
            },
            Self::Number(most) => number(text, most).map(Value::Number),
            Self::Index(most) => (parse_count(text).ok().filter(|it| *it <= most))
                .map(Value::Number)
                .ok_or_else(|| format!("is not a whole number from 0 to {most}")),
            Self::Time(least, most) => {
                let is_fraction = text.iter().all(|it| it.is_ascii_digit() || *it == b'.');
                let text = [text, if is_fraction { b"s" } else { b"" }].concat();
                let time = parse_duration(&text, Duration::from_secs(1)).map_err(|error| {
                    if error == UnitError::TimeUnit && text.last().is_some_and(u8::is_ascii_digit) {
                        return "has no unit after its last number, as in 1m30s".to_owned();
                    }
                    error.to_string()
                })?;
                if !(least..=most).contains(&time) {
                    return Err(format!("is not from {least:?} to {most:?}"));
                }
                // A time to live is a lower bound.
                let ms = time.as_nanos().div_ceil(1_000_000);
                Ok(Value::Number(u64::try_from(ms).unwrap_or(u64::MAX)))
            }
        }
    }
}

/// Reads a whole number from 1 to `most`.
///
/// # Errors
/// What is wrong, as the end of a sentence about the value.
pub(crate) fn number(text: &[u8], most: u64) -> Result<u64, String> {
    let number = parse_count(text).ok().filter(|it| (1..=most).contains(it));
    number.ok_or_else(|| format!("is not a whole number from 1 to {most}"))
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with parameters")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Self, E> {
        Err(E::custom("it is a string, not an object with parameters"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const KNOWN: &[Parameter] = &[
        Parameter { name: "ttl", kind: Kind::Time(Duration::from_millis(1), HOUR), help: "" },
        Parameter { name: "owner", kind: Kind::Text, help: "" },
        Parameter { name: "shared", kind: Kind::Flag, help: "" },
        Parameter { name: "permits", kind: Kind::Number(9), help: "" },
    ];

    fn parse(query: &str, body: &str) -> Result<Given, Problem> {
        let uri = format!("/?{query}").parse().map_err(|_| invalid("the test has no URI"))?;
        Given::parse(KNOWN, &uri, body.as_bytes())
    }

    #[test]
    fn query_form_and_json_mean_the_same() {
        for (query, body) in [
            ("ttl=1.5s&owner=a+b%26&shared&permits=9", ""),
            ("ttl=1.5&&shared=TRUE", "owner=a%20b%26&permits=9\n"),
            ("", r#" {"ttl": 1.5, "owner": "a b&", "shared": true, "permits": 9}"#),
            ("owner=a+b%26", r#"{"ttl": "1499.1ms", "owner": null, "shared": 1, "permits": "9"}"#),
        ] {
            let given = parse(query, body).unwrap();
            assert_eq!((given.number("ttl"), given.number("permits")), (Some(1500), Some(9)));
            assert_eq!((given.text("owner"), given.flag("shared")), (Some(&b"a b&"[..]), true));
        }
        assert_eq!(parse("ttl=3600", "").unwrap().number("ttl"), Some(3_600_000));
    }

    #[test]
    fn any_query_or_body_is_within_its_limits_or_a_mistake_of_the_client() {
        let seeds = [
            "ttl=1h0m0.5s&owner=a+b%26&shared&permits=9",
            "ttl=18446744073709551615d&permits=18446744073709551616",
            r#"{"ttl": 1.5e3, "owner": {"base64": "aw=="}, "shared": true, "permits": "9"}"#,
        ];
        crate::fuzzing::mutate(&seeds, |bytes| {
            let text = String::from_utf8_lossy(bytes);
            for given in [parse(&text, ""), Given::parse(KNOWN, &Uri::default(), bytes)] {
                match given.map(|it| (it.number("ttl"), it.number("permits"))) {
                    Ok((ttl, permits)) => {
                        assert!(ttl.is_none_or(|it| (1..=3_600_000).contains(&it)));
                        assert!(permits.is_none_or(|it| (1..=9).contains(&it)));
                    }
                    Err(problem) => assert_eq!(problem.status(), 400),
                }
            }
        });
    }

    #[test]
    fn nothing_is_ignored() {
        for (query, body, fault) in [
            ("tll=1", "", "'tll' is no parameter here; this route takes ttl, owner, shared"),
            ("", r#"{"x": null}"#, "'x' is no parameter"),
            ("ttl=1&ttl=1", "", "ttl is given twice"),
            ("ttl=1", r#"{"ttl": 1}"#, "ttl is given twice"),
            ("", r#"{"ttl": 1, "ttl": 2}"#, "ttl is given twice"),
            ("ttl", "", "is not a number"),
            ("ttl=0", "", "is not from 1ms to 3600s"),
            ("ttl=3601", "", "is not from 1ms to 3600s"),
            ("ttl=1m30", "", "has no unit after its last number"),
            ("ttl=1y", "", "has an unknown unit"),
            ("ttl=-1s", "", "is negative"),
            ("permits=10", "", "from 1 to 9"),
            ("shared=", "", "neither true nor false"),
            ("", r#"{"owner": true}"#, "must be a string"),
            ("", "[]", "an object with parameters"),
            ("", "{ttl: 1}", "not the expected JSON"),
        ] {
            let problem = parse(query, body).unwrap_err();
            assert!(problem.detail().contains(fault), "{query} {body}: {problem:?}");
        }
    }

    #[test]
    fn the_body_is_limited() {
        assert!(parse("", &" ".repeat(PARAMETERS_BYTES_MAX)).is_ok());
        assert!(parse("", &" ".repeat(PARAMETERS_BYTES_MAX + 1)).is_err());
    }
}
