//! The text of an event stream. All data is one line of JSON, so no key can forge a field.
//! It is ASCII, because some clients take a stream for Latin-1, or end lines at U+2028.

use std::fmt::Write as _;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;
use warlock_bridge::link::Reply;
use warlock_bridge::problem::Problem;

use super::position::Position;

const RESET: &str = "reset";

/// An entry of a feed, encoded once for all its followers.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) position: Position,
    name: Box<str>,
    pub(super) slot: u64,
    /// The next entry, if there is one, is not of the same transaction or script.
    pub(super) is_last_of_step: bool,
    pub(super) text: Bytes,
}

/// The data of an event.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct Change<'a> {
    /// The key, if it is UTF-8. It is empty in a `reset`.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    /// Any other key.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// The name of the keyspace notification, or `reset`.
    event: &'a str,
    /// The log slot of the change. A `reset` for a position that is gone has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<u64>,
    /// The new value, if the feed has it and it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    /// Any other value.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl Event {
    /// An entry as `XREAD` gives it.
    pub(super) fn of_entry(entry: &Reply) -> Option<Self> {
        let [id, fields] = entry.as_array()? else { return None };
        let position = Position::parse(id.as_str()?)?;
        let (key, key_base64) = text_or_base64(fields.field("key")?.as_bytes()?);
        let value = fields.field("value").and_then(Reply::as_bytes);
        let (value, value_base64) = value.map(text_or_base64).unwrap_or_default();
        let event = fields.field("event")?.as_str()?;
        let slot = fields.field("slot")?.as_str()?.parse().ok()?;
        let change = Change { key, key_base64, event, slot: Some(slot), value, value_base64 };
        let text = encode(position, &change);
        Some(Self { position, name: event.into(), slot, is_last_of_step: false, text })
    }

    /// Whether it stands for entries that the feed has lost.
    pub(super) const fn is_gap(&self) -> bool {
        self.slot == 0
    }

    /// Whether a follower that has asked for `names` gets it. Nobody may miss a reset.
    pub(super) fn passes(&self, names: Option<&[String]>) -> bool {
        &*self.name == RESET || names.is_none_or(|all| all.iter().any(|it| **it == *self.name))
    }
}

/// Says that entries up to `position` were missed.
pub(super) fn reset(position: Position) -> Bytes {
    encode(position, &Change { key: Some(""), event: RESET, ..Change::default() })
}

/// Says that the changes so far leave no transaction or script unfinished.
pub(super) fn commit(slot: u64) -> Bytes {
    format!("event: commit\ndata: {}\n\n", json!({ "slot": slot })).into()
}

/// How a stream moves the position from which its client resumes, when there is no change to send.
#[derive(Clone, Copy)]
pub(super) enum Bookmarks {
    /// By a message without data, which a script does not see and some clients drop.
    Silent,
    /// By the event `position`.
    Events,
}

impl Bookmarks {
    pub(super) fn at(self, position: Position) -> Bytes {
        match self {
            Self::Silent => format!("id: {position}\n\n").into(),
            Self::Events => {
                let data = json!({ "position": position.to_string() });
                format!("event: position\nid: {position}\ndata: {data}\n\n").into()
            }
        }
    }
}

/// The JSON of an event.
pub(super) fn data(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("all names are strings");
    if json.is_ascii() {
        return json;
    }
    let mut ascii = String::with_capacity(2 * json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x80) => ascii.push(byte.into()),
            Ok(_) | Err(_) => write!(ascii, "\\u{unit:04x}").expect("a string takes any text"),
        }
    }
    ascii
}

/// A comment that says why the stream ends.
pub(super) fn farewell(problem: &Problem) -> Bytes {
    format!(": {}\n\n", problem.to_json()).into()
}

fn encode(position: Position, change: &Change<'_>) -> Bytes {
    let kind = if change.event == RESET { "event: reset\n" } else { "" };
    format!("{kind}id: {position}\ndata: {}\n\n", data(change)).into()
}

fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    let text = str::from_utf8(bytes).ok();
    (text, text.is_none().then(|| STANDARD.encode(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(fields: &[&'static [u8]]) -> Event {
        let fields = fields.iter().map(|it| Reply::Bulk(it.to_vec())).collect();
        Event::of_entry(&Reply::Array(vec![Reply::Bulk("5-1".into()), Reply::Array(fields)]))
            .unwrap()
    }

    #[test]
    fn any_bytes_stay_data() {
        let event =
            event(&[b"key", b"\r\nid: 9", b"event", b"set", b"slot", b"7", b"value", b"\xff"]);
        let data = r#"{"key":"\r\nid: 9","event":"set","slot":7,"value_base64":"/w=="}"#;
        assert_eq!(event.text, format!("id: 5-1\ndata: {data}\n\n"));
        assert!(
            event.passes(Some(&["set".to_owned()])) && !event.passes(Some(&["del".to_owned()]))
        );
    }

    #[test]
    fn any_text_is_sent_as_ascii() {
        let text = "Z\u{fc}rich\u{85}\u{2028}\u{1f600}\\";
        let json = data(&text);
        assert!(
            json.is_ascii() && serde_json::from_str::<String>(&json).unwrap() == text,
            "{json}"
        );
    }

    #[test]
    fn a_flush_is_a_reset_that_passes_every_filter() {
        let event = event(&[b"key", b"", b"event", b"reset", b"slot", b"7"]);
        assert!(event.text.starts_with(b"event: reset\nid: 5-1\n"));
        assert!(event.passes(Some(&["del".to_owned()])));
    }
}
