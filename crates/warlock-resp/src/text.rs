//! How a text of a user is shown to people, in tables, messages, logs and JSON.
//!
//! Names and values are any bytes. [`is_hidden`] alone decides which characters are escaped, so
//! that a text can neither control a terminal nor pose as another, and a search finds its letters.
//! The escapes are plain ASCII, so an output may [`escape`] a text that is escaped already.
//!
//! The replies of the state machine do not use this module, because they must never change.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Whether a screen would hide or obey the character: controls, line and paragraph separators,
/// Unicode's format characters, and the blank Hangul fillers. Letters and marks are not hidden.
#[must_use]
pub const fn is_hidden(character: char) -> bool {
    matches!(
        character,
        '\0'..='\x1f'
            | '\x7f'..='\u{9f}'
            | '\u{ad}'
            | '\u{600}'..='\u{605}'
            | '\u{61c}'
            | '\u{6dd}'
            | '\u{70f}'
            | '\u{890}'..='\u{891}'
            | '\u{8e2}'
            | '\u{115f}'..='\u{1160}'
            | '\u{180e}'
            | '\u{200b}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{3164}'
            | '\u{feff}'
            | '\u{ffa0}'
            | '\u{fff0}'..='\u{fffb}'
            | '\u{110bd}'
            | '\u{110cd}'
            | '\u{13430}'..='\u{1343f}'
            | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}'
            | '\u{e0000}'..='\u{e00ff}'
    )
}

/// The bytes as a string, with `\xff` for each byte that is not UTF-8. All characters stay, so this
/// is for a value that an output escapes later.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// The text as one line, with escapes such as `\n`, `\x1b` and `\u{202e}` for hidden characters.
#[must_use]
pub fn escape(text: impl AsRef<[u8]>) -> String {
    let mut shown = String::new();
    for character in decode(text.as_ref()).chars() {
        match u8::try_from(character) {
            _ if !is_hidden(character) => shown.push(character),
            Ok(byte @ ..0x80) => shown.extend(byte.escape_ascii().map(char::from)),
            Ok(_) | Err(_) => shown.extend(character.escape_unicode()),
        }
    }
    shown
}

/// Applies [`escape`] to each line of a message.
#[must_use]
pub fn escape_lines(message: &str) -> String {
    Vec::from_iter(message.split('\n').map(escape)).join("\n")
}

/// Serialized JSON with escapes such as `\u202e`, so that a parser gets the same value.
#[must_use]
pub fn escape_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for character in json.chars() {
        // JSON has the controls below the space only between its tokens.
        if character > ' ' && is_hidden(character) {
            let mut units = [0; 2];
            shown
                .extend(character.encode_utf16(&mut units).iter().map(|it| format!("\\u{it:04x}")));
        } else {
            shown.push(character);
        }
    }
    shown
}

/// The text in double quotes. Its own quotes and backslashes are escaped too.
#[must_use]
pub fn quote(text: impl AsRef<[u8]>) -> String {
    let mut bytes = Vec::new();
    for &byte in text.as_ref() {
        bytes.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
        bytes.push(byte);
    }
    format!("\"{}\"", escape(bytes))
}

/// The text as one field of a line: in quotes only if it is empty, or has spaces or escapes.
#[must_use]
pub fn quote_if_needed(text: impl AsRef<[u8]>) -> String {
    let shown = escape(&text);
    let needs_quotes = |it: char| it.is_whitespace() || matches!(it, '"' | '\\');
    if shown.is_empty() || shown.contains(needs_quotes) { quote(text) } else { shown }
}
