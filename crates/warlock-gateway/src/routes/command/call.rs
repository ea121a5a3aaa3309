//! The body of `POST /v1/command`.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, Error, SeqAccess, Visitor};
use serde_json::value::RawValue;
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use super::treatment::{SESSION_CALL_LENGTH, is_among};
use crate::json;
use crate::limits::COMMAND_WORDS_MAX;
use crate::text;

const FORMS: &str = r#"send a command as ["GET", "key"], or a list as [["GET", "key"], ...]"#;

/// The name of a command, and its arguments.
pub(crate) type Words<'a> = Vec<Cow<'a, [u8]>>;

/// What a client asks for. No command is empty.
#[derive(Debug, PartialEq)]
pub(crate) enum Call<'a> {
    One(Words<'a>),
    /// A transaction.
    List(Vec<Words<'a>>),
    /// A transaction, and the `SESSION.CALL ... EXEC` that the client has ended it with.
    ListInSession(Vec<Words<'a>>, Words<'a>),
}

/// The calls of a request.
#[derive(Debug, PartialEq)]
pub(crate) enum Body<'a> {
    Call(Call<'a>),
    Pipeline(Vec<Call<'a>>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Object<'a> {
    #[serde(borrow)]
    command: Option<&'a RawValue>,
    #[serde(borrow, alias = "arguments")]
    args: Option<Elements<'a>>,
    #[serde(borrow)]
    commands: Option<Elements<'a>>,
    #[serde(borrow)]
    pipeline: Option<Elements<'a>>,
}

/// An array whose elements are not parsed yet, so that numbers keep their digits.
struct Elements<'a>(Vec<&'a RawValue>);

impl<'a> Body<'a> {
    pub(crate) fn parse(body: &'a [u8]) -> Result<Self, Problem> {
        let count = &mut 0;
        let call = match json::without_mark(body).trim_ascii_start().first() {
            Some(b'[') => Call::of(&json::parse::<Elements<'_>>(body)?.0, count),
            Some(b'{') => match json::parse::<Object<'_>>(body)? {
                Object { command: Some(command), args, commands: None, pipeline: None } => {
                    let mut one =
                        if is_array(command) { elements(command)? } else { vec![command] };
                    one.extend(args.into_iter().flat_map(|it| it.0));
                    words(&one).map(Call::One)
                }
                Object { command: None, args: None, commands: Some(list), pipeline: None } => {
                    Call::of_list(&list.0, count)
                }
                Object { command: None, args: None, commands: None, pipeline: Some(calls) } => {
                    let calls = calls.0.iter().map(|it| Call::of(&elements(it)?, count));
                    return calls.collect::<Result<_, _>>().map(Self::Pipeline);
                }
                _ => Err(malformed("the body needs one of command, commands and pipeline")),
            },
            _ => Err(malformed("the body is no JSON array or object")),
        };
        call.map(Self::Call)
    }

    pub(crate) fn calls(&self) -> &[Call<'a>] {
        match self {
            Self::Call(call) => std::slice::from_ref(call),
            Self::Pipeline(calls) => calls,
        }
    }
}

impl<'a> Call<'a> {
    /// `count` is the number of words that the request has so far.
    fn of(array: &[&'a RawValue], count: &mut usize) -> Result<Self, Problem> {
        match array.first().is_some_and(|it| is_array(it)) {
            true => Self::of_list(array, count),
            false => counted_words(array, count).map(Self::One),
        }
    }

    fn of_list(list: &[&'a RawValue], count: &mut usize) -> Result<Self, Problem> {
        let commands = list.iter().map(|it| counted_words(&elements(it)?, count));
        let mut commands = commands.collect::<Result<Vec<_>, _>>()?;
        Ok(match commands.pop_if(|it| is_exec_in_session(it)) {
            Some(exec) => Self::ListInSession(commands, exec),
            None => Self::List(commands),
        })
    }

    /// Whether the call is a `SESSION.CALL` or a `LOCK.COMMIT`. The reply to such a call is an
    /// array if the call is decided, and an error if it is not.
    pub(crate) fn has_own_serial(&self) -> bool {
        match self {
            Self::One(words) => is_among(&words[0], "session.call lock.commit"),
            Self::List(_) => false,
            Self::ListInSession(..) => true,
        }
    }

    pub(crate) fn commands(&self) -> &[Words<'a>] {
        match self {
            Self::One(words) => std::slice::from_ref(words),
            Self::List(commands) | Self::ListInSession(commands, _) => commands,
        }
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Elements<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(Vec::new()))
    }
}

impl<'de: 'a, 'a> Visitor<'de> for Elements<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut array: A) -> Result<Self, A::Error> {
        while let Some(element) = array.next_element::<&'de RawValue>()? {
            if self.0.len() == COMMAND_WORDS_MAX {
                return Err(A::Error::custom(too_many()));
            }
            self.0.push(element);
        }
        Ok(self)
    }
}

fn is_exec_in_session(words: &Words<'_>) -> bool {
    matches!(words.get(SESSION_CALL_LENGTH..), Some([last]) if is_among(last, "exec"))
        && is_among(&words[0], "session.call")
}

fn is_array(value: &RawValue) -> bool {
    value.get().starts_with('[')
}

fn elements(command: &RawValue) -> Result<Vec<&RawValue>, Problem> {
    if !is_array(command) {
        return Err(malformed("a command of the list is no array"));
    }
    Ok(json::parse::<Elements<'_>>(command.get().as_bytes())?.0)
}

fn words<'a>(elements: &[&'a RawValue]) -> Result<Words<'a>, Problem> {
    let word = |(place, element): (usize, &&'a RawValue)| {
        text::from_json(element).map_err(|fault| {
            Problem::new(HttpError::InvalidJson, format!("word {} of a command {fault}", place + 1))
        })
    };
    let words = elements.iter().enumerate().map(word).collect::<Result<Words<'a>, _>>()?;
    match words.first() {
        None => Err(malformed("a command is empty")),
        Some(name) if name.contains(&b' ') => Err(malformed("a command's name has a space")),
        Some(_) => Ok(words),
    }
}

fn counted_words<'a>(elements: &[&'a RawValue], count: &mut usize) -> Result<Words<'a>, Problem> {
    *count += elements.len();
    if *count > COMMAND_WORDS_MAX {
        return Err(Problem::new(HttpError::InvalidJson, too_many()));
    }
    words(elements)
}

fn too_many() -> String {
    format!("a request has at most {COMMAND_WORDS_MAX} words")
}

fn malformed(fault: &str) -> Problem {
    Problem::new(HttpError::InvalidJson, format!("{fault}: {FORMS}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_mean_the_same() {
        let words = || ["SET", "k", "1.50"].map(|it| Cow::from(it.as_bytes())).to_vec();
        for body in [
            r#" [ "SET", "k", 1.50 ]"#,
            r#"{"command": ["SET", {"base64": "aw=="}, "1.50"]}"#,
            r#"{"command": "SET", "args": ["k", 1.50]}"#,
        ] {
            assert_eq!(Body::parse(body.as_bytes()), Ok(Body::Call(Call::One(words()))), "{body}");
        }
        for body in [r#"[ ["SET", "k", 1.50]]"#, r#"{"commands": [["SET", "k", 1.50]]}"#] {
            assert_eq!(Body::parse(body.as_bytes()), Ok(Body::Call(Call::List(vec![words()]))));
        }
        let both = Body::parse(br#"{"pipeline": [["SET", "k", 1.50], [["SET", "k", 1.50]]]}"#);
        assert_eq!(both, Ok(Body::Pipeline(vec![Call::One(words()), Call::List(vec![words()])])));
    }

    #[test]
    fn what_is_no_command_is_refused() {
        for body in [
            "",
            "GET k",
            "[]",
            "[[]]",
            "{}",
            r#"["GET k"]"#,
            r#"["GET", null]"#,
            r#"["GET", ["k"]]"#,
            r#"[["GET", "k"], "GET"]"#,
            r#"["PING"] x"#,
            r#"{"command": ["PING"], "commands": []}"#,
            r#"{"command": ["PING"], "command": ["PING"]}"#,
            r#"{"command": ["PING"], "serial": 1}"#,
        ] {
            assert!(Body::parse(body.as_bytes()).unwrap_err().is(HttpError::InvalidJson), "{body}");
        }
    }

    #[test]
    fn any_body_is_a_call_or_a_mistake_of_the_client() {
        let seeds = [
            r#"["SET", {"base64": "aw=="}, "\u00e9\ud83d\ude00", -1.5e3]"#,
            r#"{"commands": [["SET", "k", 1], ["GET", "k"]]}"#,
            r#"{"command": "SET", "args": ["k", 1.50]}"#,
        ];
        crate::fuzzing::mutate(&seeds, |body| match Body::parse(body) {
            Ok(it) => assert!(it.calls().iter().flat_map(Call::commands).all(|it| !it.is_empty())),
            Err(problem) => assert!(problem.is(HttpError::InvalidJson)),
        });
    }

    #[test]
    fn words_are_limited_in_a_command_and_in_a_list() {
        for element in ["1", "[1]", "[1,1]"] {
            let is_taken = |count| {
                Body::parse(format!("[{}]", vec![element; count].join(",")).as_bytes()).is_ok()
            };
            let most = COMMAND_WORDS_MAX / element.matches('1').count();
            assert!(is_taken(most) && !is_taken(most + 1), "{element}");
        }
    }
}
