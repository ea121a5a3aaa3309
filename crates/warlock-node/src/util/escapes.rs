//! Makes the texts of the state machine readable.

use warlock_resp::text::escape;

/// Shows the non-ASCII characters and apostrophes in a text as [`escape`] does. The state machine
/// escapes every byte beyond ASCII, and the audit trail stores its texts.
pub(crate) fn readable(mut text: &str) -> String {
    let byte = |text: &str, index: usize| {
        u8::from_str_radix(text.get(4 * index..4 * index + 4)?.strip_prefix("\\x")?, 16).ok()
    };
    let mut out = String::new();
    while let Some(start) = text.find('\\') {
        out.push_str(&text[..start]);
        text = &text[start..];
        let bytes = Vec::from_iter((0..4).map_while(|index| byte(text, index)));
        let first = bytes.utf8_chunks().next().and_then(|it| it.valid().chars().next());
        if let Some(length) = first.filter(|it| !it.is_ascii()).map(char::len_utf8) {
            out.push_str(&escape(&bytes[..length]));
            text = &text[4 * length..];
        } else {
            let length = if text.starts_with("\\\\") { 2 } else { 1 };
            out.push_str(if text.starts_with("\\'") { "" } else { &text[..length] });
            text = &text[length..];
        }
    }
    out + text
}

#[cfg(test)]
#[test]
fn only_the_escapes_of_visible_characters_are_undone() {
    let shown = |text: &[u8]| readable(&text.escape_ascii().to_string());
    for text in ["\u{417}\u{430}'s \u{4e2d} e\u{301}.", "\u{202e}\u{9b}\x1b[2J\n"] {
        assert_eq!(shown(text.as_bytes()), escape(text));
    }
    assert_eq!(shown(b"\\xd0\\x97\xff\\"), r"\\xd0\\x97\xff\\");
}
