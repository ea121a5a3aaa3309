//! Records, from the JSON of a request to their stored form and back.
//!
//! A stored record has a line with its two dates and the place of its registration in the feed, and
//! then one line `name<tab>value` for each field. Names and values are JSON text. A script can
//! therefore merge fields without parsing them, and a reply is little more than a copy.

use std::collections::BTreeMap;
use std::io::Write as _;

use bytes::Bytes;
use serde_json::Value;
use serde_json::value::RawValue;
use time::UtcDateTime;

use super::limits::ID_BYTES;

const LIVE: &str = "live";
const DISCONNECTED: &str = "disconnected";
const STATUSES: [&str; 3] = ["created", LIVE, DISCONNECTED];

/// The members of a JSON object, with their values as the client wrote them.
pub(crate) type Members = BTreeMap<String, Box<RawValue>>;

/// What a record describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Hyperty,
    DataObject,
}

impl Kind {
    /// Its name in keys.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Hyperty => "hyperty",
            Self::DataObject => "dataobject",
        }
    }

    /// The field that holds the id.
    pub(crate) const fn id_field(self) -> &'static str {
        match self {
            Self::Hyperty => "hypertyID",
            Self::DataObject => "url",
        }
    }

    /// The required fields that hold text, besides `status`.
    const fn texts(self) -> &'static [&'static str] {
        match self {
            Self::Hyperty => &["descriptor", "runtime"],
            Self::DataObject => &["schema", "name", "reporter", "runtime"],
        }
    }

    /// The fields that a record must have. In a change, null leaves one as it is.
    fn required(self) -> impl Iterator<Item = &'static str> {
        ["resources", "dataSchemes", "expires", "status"].iter().chain(self.texts()).copied()
    }

    /// Whether only the registry sets this field.
    fn adds(self, name: &str) -> bool {
        ["startingTime", "lastModified", self.id_field()].contains(&name)
            || (self == Self::Hyperty && name == "userID")
    }
}

/// The checked fields of a request.
#[derive(Default, Debug)]
pub(crate) struct Fields {
    /// In stored form.
    pub(crate) lines: String,
    /// It is stored apart from the record, because it expires earlier.
    pub(crate) status: Option<&'static str>,
}

impl Fields {
    /// Checks a whole record, and adds the `ids` from its path. An error says what is wrong.
    pub(crate) fn of_record<const N: usize>(
        kind: Kind,
        ids: [(&str, &str); N],
        members: &Members,
        expires_max: u64,
    ) -> Result<Self, String> {
        let is_missing = |name: &&str| members.get(*name).is_none_or(|it| it.get() == "null");
        let missing = Vec::from_iter(kind.required().filter(is_missing));
        if !missing.is_empty() {
            return Err(format!("Required fields are missing: {}", missing.join(", ")));
        }
        let mut fields = Self::of_change(kind, members, expires_max)?;
        for (name, id) in ids {
            if id.is_empty() {
                return Err(format!("{name} in the path must not be empty"));
            }
            fields.push_id(name, id)?;
        }
        Ok(fields)
    }

    /// Checks the fields that are to be changed. None at all are a keep-alive.
    pub(crate) fn of_change(
        kind: Kind,
        members: &Members,
        expires_max: u64,
    ) -> Result<Self, String> {
        let mut fields = Self { lines: String::new(), status: members.is_empty().then_some(LIVE) };
        for (name, value) in members.iter().filter(|(name, _)| !kind.adds(name)) {
            let (name, json) = (name.as_str(), value.get());
            let wrong = |expected: &str| format!("{name} must be {expected}");
            let text = || serde_json::from_str::<String>(json).map_err(|_| wrong("a string"));
            match (name, kind) {
                _ if json == "null" && kind.required().any(|it| it == name) => {}
                ("status", _) => {
                    let status = STATUSES.into_iter().find(|it| text().is_ok_and(|is| is == *it));
                    fields.status =
                        Some(status.ok_or_else(|| wrong("created, live or disconnected"))?);
                }
                ("expires", _) => {
                    let sent = seconds(json).ok_or_else(|| wrong("whole seconds, 0 or more"))?;
                    fields.push(name, &sent.min(expires_max).to_string());
                }
                ("resources" | "dataSchemes", _) => {
                    let list = serde_json::from_str::<Vec<String>>(json);
                    let list = list.map_err(|_| wrong("an array of strings"))?;
                    fields.push(name, &Value::from(list).to_string());
                }
                ("guid" | "p2pRequester" | "p2pHandler", _) if json == "null" => {
                    fields.push(name, json);
                }
                ("guid", Kind::Hyperty) | ("name" | "reporter", Kind::DataObject) => {
                    fields.push_id(name, &text()?)?;
                }
                _ if kind.texts().contains(&name)
                    || ["p2pRequester", "p2pHandler"].contains(&name) =>
                {
                    fields.push(name, &quoted(&text()?));
                }
                // JSON has these two characters only between its tokens.
                _ => fields.push(name, &json.replace(['\t', '\n'], " ")),
            }
        }
        Ok(fields)
    }

    /// Adds a field whose value becomes a part of keys.
    fn push_id(&mut self, name: &str, id: &str) -> Result<(), String> {
        if id.len() > ID_BYTES {
            return Err(format!("{name} must have at most {ID_BYTES} bytes"));
        }
        self.push(name, &quoted(id));
        Ok(())
    }

    fn push(&mut self, name: &str, json: &str) {
        self.lines.extend([quoted(name).as_str(), "\t", json, "\n"]);
    }
}

/// A record as it is stored.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) kind: Kind,
    pub(crate) id: String,
    /// `None` if it was deleted.
    pub(crate) stored: Option<Bytes>,
    /// `None` while it is disconnected.
    pub(crate) status: Option<Bytes>,
}

impl Record {
    /// Whether the array in the field `name` has all that is `wanted`.
    pub(crate) fn lists(&self, name: &str, wanted: &[&str]) -> bool {
        let list = self.field(name).and_then(|it| serde_json::from_slice::<Vec<String>>(it).ok());
        list.is_some_and(|list| wanted.iter().all(|wanted| list.iter().any(|it| it == wanted)))
    }

    pub(crate) fn belongs_to(&self, user: &str) -> bool {
        self.field("userID") == Some(quoted(user).as_bytes())
    }

    /// Appends it as a JSON object.
    pub(crate) fn write(&self, json: &mut Vec<u8>) {
        json.push(b'{');
        if let Some(stored) = &self.stored {
            let mut parts = stored.splitn(2, |byte| *byte == b'\n');
            let dates = parts.next().unwrap_or_default().split(|byte| *byte == b' ');
            json.extend(parts.next().unwrap_or_default().iter().map(|byte| match byte {
                b'\t' => b':',
                b'\n' => b',',
                other => *other,
            }));
            for (name, seconds) in ["startingTime", "lastModified"].into_iter().zip(dates) {
                write!(json, r#""{name}":"{}","#, date(seconds)).expect(IN_MEMORY);
            }
        } else {
            write!(json, r#""{}":{},"#, self.kind.id_field(), quoted(&self.id)).expect(IN_MEMORY);
        }
        json.extend_from_slice(br#""status":""#);
        json.extend_from_slice(self.status.as_deref().unwrap_or(DISCONNECTED.as_bytes()));
        json.extend_from_slice(br#""}"#);
    }

    fn field(&self, name: &str) -> Option<&[u8]> {
        let start = format!("\"{name}\"\t");
        let mut lines = self.stored.as_ref()?.split(|byte| *byte == b'\n');
        lines.find_map(|line| line.strip_prefix(start.as_bytes()))
    }
}

/// A JSON object from id to record.
pub(crate) fn map(records: &[Record]) -> Vec<u8> {
    let mut json = Vec::with_capacity(1024);
    json.push(b'{');
    for (index, record) in records.iter().enumerate() {
        json.extend((index > 0).then_some(b','));
        serde_json::to_writer(&mut json, &record.id).expect(IN_MEMORY);
        json.push(b':');
        record.write(&mut json);
    }
    json.push(b'}');
    json
}

const IN_MEMORY: &str = "writing to memory does not fail";

/// `text` as a JSON string. Equal texts give equal strings, however a client escaped them.
pub(crate) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// Reads a whole number that is not negative, such as `60`, `6e1` or `"60"`.
#[expect(clippy::cast_possible_truncation, reason = "a huge number is lowered anyway")]
fn seconds(json: &str) -> Option<u64> {
    let number = json.trim_matches('"');
    let number = number.parse::<f64>().ok().filter(|_| number.starts_with(char::is_numeric))?;
    (number.floor() == number).then_some(number as u64)
}

/// The date so many seconds after the start of 1970, in ISO 8601.
fn date(seconds: &[u8]) -> String {
    let time = |text: &str| UtcDateTime::from_unix_timestamp(text.parse().ok()?).ok();
    let time = str::from_utf8(seconds).ok().and_then(time).unwrap_or(UtcDateTime::UNIX_EPOCH);
    format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_in_iso_8601() {
        assert_eq!(date(b"951786123"), "2000-02-29T01:02:03Z");
        assert_eq!(date(b"1798761599"), "2026-12-31T23:59:59Z");
        assert_eq!(date(b"soon"), "1970-01-01T00:00:00Z");
    }

    fn checked(json: &str) -> Result<Fields, String> {
        let members = serde_json::from_str(json).map_err(|error| error.to_string())?;
        Fields::of_change(Kind::Hyperty, &members, 3600)
    }

    fn shown(json: &str) -> String {
        let stored = Some(format!("0 86400 0\n{}", checked(json).unwrap().lines).into());
        let record = Record { kind: Kind::Hyperty, id: "a".into(), stored, status: None };
        String::from_utf8(map(&[record])).unwrap()
    }

    #[test]
    fn unknown_fields_are_kept_as_they_were_written() {
        assert_eq!(
            shown("{\"a\\t\": [],\n\"b\": {\n\t\"c\": 123456789012345678901.10}, \"d\": null}"),
            "{\"a\":{\"a\\t\":[],\"b\":{  \"c\": 123456789012345678901.10},\"d\":null,\
             \"startingTime\":\"1970-01-01T00:00:00Z\",\"lastModified\":\"1970-01-02T00:00:00Z\",\
             \"status\":\"disconnected\"}}"
        );
    }

    #[test]
    fn fields_of_the_registry_are_ignored() {
        let forged =
            r#"{"user\u0049D": "a", "hypertyID": 1, "startingTime": 1, "lastModified": 1}"#;
        assert_eq!(checked(forged).unwrap().lines, "");
    }

    #[test]
    fn expires_is_whole_seconds_up_to_the_maximum() {
        let kept = [("0", 0), ("60.0", 60), ("6e1", 60), ("\"60\"", 60), ("3600", 3600)];
        for (sent, kept) in kept.into_iter().chain([("3601", 3600), ("1e999", 3600)]) {
            let fields = checked(&format!(r#"{{"expires": {sent}}}"#)).unwrap();
            assert_eq!(fields.lines, format!("\"expires\"\t{kept}\n"));
        }
        for sent in ["-1", "1.5", "true", "[1]", "\"\"", "\"inf\"", "\"soon\""] {
            let error = checked(&format!(r#"{{"expires": {sent}}}"#)).unwrap_err();
            assert_eq!(error, "expires must be whole seconds, 0 or more");
        }
    }

    #[test]
    fn a_wrong_type_is_named() {
        for (json, error) in [
            (r#"{"resources": "chat"}"#, "resources must be an array of strings"),
            (r#"{"dataSchemes": [1]}"#, "dataSchemes must be an array of strings"),
            (r#"{"runtime": 7}"#, "runtime must be a string"),
            (r#"{"guid": 7}"#, "guid must be a string"),
            (r#"{"status": "away"}"#, "status must be created, live or disconnected"),
        ] {
            assert_eq!(checked(json).unwrap_err(), error);
        }
    }

    #[test]
    fn an_id_has_a_limit() {
        let mut fields = Fields::default();
        assert_eq!(fields.push_id("guid", &"x".repeat(ID_BYTES)), Ok(()));
        assert!(fields.push_id("guid", &"x".repeat(ID_BYTES + 1)).is_err());
    }
}
