//! Breaks lines between words. A terminal would break them anywhere, also within an address or a
//! name that somebody wants to copy.

use std::os::fd::AsFd;

/// The columns of the terminal behind a stream, if it is one and knows its size.
pub fn terminal_width(stream: impl AsFd) -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(stream).ok()?;
    (size.ws_col > 0).then(|| size.ws_col.into())
}

/// The text with no line wider than `width`, except for a single word that is wider itself.
pub fn wrap(text: &str, width: Option<usize>) -> String {
    let Some(width) = width else { return text.to_owned() };
    Vec::from_iter(text.split('\n').map(|line| wrap_line(line, width))).join("\n")
}

/// A line of two columns, such as a flag and its description, continues under the second. If that
/// leaves too little room, the second column begins a line of its own.
fn wrap_line(line: &str, width: usize) -> String {
    if columns(line) <= width {
        return line.to_owned();
    }
    let text = line.trim_start_matches(' ');
    let margin = line.len() - text.len();
    let Some((first, second)) = text.split_once("  ") else {
        return fill(&line[..margin], text, margin, width);
    };
    let second = second.trim_start_matches(' ');
    let lead = &line[..line.len() - second.len()];
    if columns(lead) <= width / 2 {
        return fill(lead, second, columns(lead), width);
    }
    let (first, indent) = (fill(&line[..margin], first, margin + 2, width), margin + 4);
    format!("{first}\n{}", fill(&" ".repeat(indent), second, indent, width))
}

/// Writes the words behind `lead`, and on further lines behind `indent` blanks. A long word takes
/// room from the blanks.
fn fill(lead: &str, words: &str, indent: usize, width: usize) -> String {
    let (mut text, mut used, mut gap) = (lead.to_owned(), columns(lead), "");
    for word in words.split(' ').filter(|word| !word.is_empty()) {
        let length = columns(word);
        if used + gap.len() + length > width {
            text.truncate(text.trim_end_matches(' ').len());
            text.extend((!text.is_empty()).then_some('\n'));
            (used, gap) = (indent.min(width.saturating_sub(length)), "");
            text.push_str(&" ".repeat(used));
        }
        text.extend([gap, word]);
        (used, gap) = (used + gap.len() + length, " ");
    }
    text
}

/// The most columns that a text takes. Its colours take none, and wide scripts two a character.
pub fn columns(text: &str) -> usize {
    let mut pieces = text.split('\x1b');
    let first = pieces.next();
    let others = pieces.map(|piece| piece.split_once('m').map_or("", |(_, rest)| rest));
    let characters = first.into_iter().chain(others).flat_map(str::chars);
    characters.map(|it| if it < '\u{1100}' { 1 } else { 2 }).sum()
}
