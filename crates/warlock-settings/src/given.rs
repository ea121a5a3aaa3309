//! A value as somebody wrote it, in a file, a variable or a flag.

use toml::de::DeValue;
use warlock_resp::text::{escape, quote};

/// Stands for a secret in messages.
pub(crate) const HIDDEN: &str = "(hidden)";

/// A value that is not checked yet.
#[derive(Clone, Debug)]
pub(crate) enum Given {
    /// A TOML string, a flag or a variable.
    Text(String),
    /// A TOML integer, as written; `None` if it is negative or beyond 64 bits.
    Integer(String, Option<u64>),
    /// A TOML float or boolean, as written.
    Literal(String),
    /// A TOML table.
    Table(Vec<(String, Self)>),
    /// A TOML array.
    List(Vec<Self>),
    /// A TOML date, which no key takes.
    Date,
}

impl Given {
    pub(crate) fn from_toml(value: &DeValue<'_>) -> Self {
        match value {
            DeValue::String(text) => Self::Text(text.to_string()),
            DeValue::Integer(integer) => {
                let number = u64::from_str_radix(integer.as_str(), integer.radix()).ok();
                Self::Integer(integer.to_string(), number)
            }
            DeValue::Float(float) => Self::Literal(float.as_str().to_owned()),
            DeValue::Boolean(is_true) => Self::Literal(is_true.to_string()),
            DeValue::Table(table) => Self::Table(
                table
                    .iter()
                    .map(|(key, value)| {
                        (key.get_ref().to_string(), Self::from_toml(value.get_ref()))
                    })
                    .collect(),
            ),
            DeValue::Datetime(_) => Self::Date,
            DeValue::Array(items) => {
                Self::List(items.iter().map(|item| Self::from_toml(item.get_ref())).collect())
            }
        }
    }

    /// The value of `name` as it is repeated in messages: without any password.
    pub(crate) fn shown(&self, name: &str) -> String {
        match self {
            _ if is_secret(name) => HIDDEN.to_owned(),
            Self::Text(text) => quote(without_login(text)),
            // The parser calls `1_a` and a control character an integer.
            Self::Integer(text, _) | Self::Literal(text) => escape(text),
            Self::Table(pairs) => {
                let shown: Vec<String> = pairs
                    .iter()
                    .map(|(key, given)| format!("{} = {}", escape(key), given.shown(key)))
                    .collect();
                format!("{{{}}}", shown.join(", "))
            }
            Self::List(_) => "an array".to_owned(),
            Self::Date => "a date".to_owned(),
        }
    }

    /// The exact text, for values in which every character counts.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Integer(..) | Self::Literal(_) | Self::Table(_) | Self::List(_) | Self::Date => {
                None
            }
        }
    }

    /// A word, number or address, with or without quotes.
    pub(crate) fn word(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::Integer(text, _) | Self::Literal(text) => Some(bare(text)),
            Self::Table(_) | Self::List(_) | Self::Date => None,
        }
    }

    /// The items of an array, or the parts of a text between commas or blanks.
    pub(crate) fn words(&self) -> Option<Vec<&str>> {
        if let Self::List(items) = self {
            return items.iter().map(Self::word).collect();
        }
        let parts = self.word()?.split(|it: char| it == ',' || it.is_whitespace());
        Some(parts.filter(|part| !part.is_empty()).collect())
    }
}

/// The text without surrounding blanks, and without the quotes that `docker --env-file` leaves in.
pub(crate) fn bare(text: &str) -> &str {
    let text = text.trim();
    let inner = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(text).trim()
}

/// Whether a key, variable or flag of this name may hold a password, even if it is misspelled.
pub(crate) fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let letters = || name.rsplit(['.', '_', '-']).next().unwrap_or_default();
    !name.ends_with("file")
        && (name.contains("pass") || strsim::levenshtein(letters(), "password") < 4)
}

/// The text without the user, password and query of a URL.
pub(crate) fn without_login(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let (login, rest) = match rest.rsplit_once('@') {
        Some((_, rest)) => (format!("{HIDDEN}@"), rest),
        None => (String::new(), rest),
    };
    match rest.split_once('?') {
        Some((rest, _)) => format!("{scheme}://{login}{rest}?{HIDDEN}"),
        None => format!("{scheme}://{login}{rest}"),
    }
}
