//! Separates code from comments and literals.

/// Replaces what is inside comments, strings and character literals by blanks.
/// Line breaks stay.
pub(super) fn blank_comments_and_strings(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let length = token_to_blank(rest, out.chars().next_back());
        let blanked = if length == 0 { first.len_utf8() } else { length };
        if length == 0 {
            out.push(first);
        } else {
            out.extend(rest[..length].chars().map(|it| if it == '\n' { '\n' } else { ' ' }));
        }
        rest = &rest[blanked..];
    }
    out
}

/// Length of the comment or literal that `rest` starts with, 0 when it starts with code.
fn token_to_blank(rest: &str, before: Option<char>) -> usize {
    if rest.starts_with("//") {
        return rest.find('\n').unwrap_or(rest.len());
    }
    if rest.starts_with("/*") {
        return block_comment_length(rest);
    }
    if rest.starts_with('"') {
        return quoted_length(rest, '"').unwrap_or(rest.len());
    }
    let inside_word = before.is_some_and(|it| it.is_alphanumeric() || it == '_');
    if !inside_word && let Some(hashes) = raw_string_hashes(rest) {
        let start = rest.find('"').expect("a raw string has a quote") + 1;
        let close = format!("\"{}", "#".repeat(hashes));
        return rest[start..].find(&close).map_or(rest.len(), |at| start + at + close.len());
    }
    if rest.starts_with('\'') {
        // A lifetime has no closing quote two characters later; an escape always has one.
        let mut characters = rest.chars().skip(1);
        let escape = characters.next() == Some('\\');
        if escape || characters.next() == Some('\'') {
            return quoted_length(rest, '\'').unwrap_or(0);
        }
    }
    0
}

/// Number of hashes when `rest` starts a raw string.
fn raw_string_hashes(rest: &str) -> Option<usize> {
    let prefix = ["br", "cr", "r"].into_iter().find(|prefix| rest.starts_with(prefix))?;
    let behind = &rest[prefix.len()..];
    let hashes = behind.chars().take_while(|it| *it == '#').count();
    behind[hashes..].starts_with('"').then_some(hashes)
}

fn block_comment_length(rest: &str) -> usize {
    let mut depth = 0_usize;
    let mut position = 0;
    while position < rest.len() {
        let here = &rest.as_bytes()[position..];
        if here.starts_with(b"/*") {
            depth += 1;
            position += 2;
        } else if here.starts_with(b"*/") {
            depth -= 1;
            position += 2;
            if depth == 0 {
                return position;
            }
        } else {
            position += 1;
        }
    }
    rest.len()
}

/// Length of a literal that starts and ends with `quote`, escapes passed over.
fn quoted_length(rest: &str, quote: char) -> Option<usize> {
    let mut escaped = false;
    for (position, character) in rest.char_indices().skip(1) {
        match character {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            _ if character == quote => return Some(position + quote.len_utf8()),
            _ => {}
        }
    }
    None
}

#[test]
fn only_code_is_left() {
    let text = r####"fn a<'a>(x: &'a str) {
        // } one
        /* } /* } */ } */
        ("}", '}', '\'', r#"}" "#, b"\"}", '{')
    }"####;
    let code: String = blank_comments_and_strings(text).split_whitespace().collect();
    assert_eq!(code, "fna<'a>(x:&'astr){(,,,,b,)}");
}
