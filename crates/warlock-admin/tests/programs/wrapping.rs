//! The line breaks of help texts, which both programs share.

use warlock_terminal::wrap::{columns, wrap};

#[test]
fn lines_continue_under_their_description() {
    let wrapped = |text, width| wrap(text, Some(width));
    assert_eq!(wrapped("  one two three\n\nfour\n", 10), "  one two\n  three\n\nfour\n");
    assert_eq!(wrapped("  -x  one two three", 14), "  -x  one two\n      three");
    assert_eq!(wrapped("  --long-flag  one two", 16), "  --long-flag\n      one two");
    assert_eq!(wrapped("    a 10.0.0.1:6379", 14), "    a\n 10.0.0.1:6379");
    assert_eq!(wrapped("\x1b[1mone\x1b[0m two", 7), "\x1b[1mone\x1b[0m two");
}

#[test]
fn no_word_is_lost_or_broken_at_any_width() {
    let text = "  --addr <HOST:PORT>   ask node-1.example.org:6379, or  \u{9396}\u{524d}\nend";
    for width in 1..80 {
        let wrapped = wrap(text, Some(width));
        assert!(wrapped.split_whitespace().eq(text.split_whitespace()), "{wrapped}");
        let fits = |line: &str| columns(line) <= width || !line.contains(' ');
        assert!(wrapped.lines().all(fits), "{width}:\n{wrapped}");
    }
}
