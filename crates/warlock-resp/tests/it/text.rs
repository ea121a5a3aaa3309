//! The forms in which a text of a user is shown.

use warlock_resp::text::{
    decode, escape, escape_json, escape_lines, is_hidden, quote, quote_if_needed,
};

#[test]
fn all_controls_are_hidden_and_no_letter_but_the_blank_ones() {
    let hidden = || (char::MIN..=char::MAX).filter(|it| is_hidden(*it));
    assert_eq!(hidden().filter(|it| it.is_control()).count(), 65);
    let letters = String::from_iter(hidden().filter(|it| it.is_alphanumeric()));
    assert_eq!(letters, "\u{115f}\u{1160}\u{3164}\u{ffa0}");
}

#[test]
fn a_second_escaping_changes_nothing() {
    let text = b"a\"\\ \t\x1b\xc2\x9b\xe2\x80\xae\xff";
    assert_eq!(escape(text), r#"a"\ \t\x1b\u{9b}\u{202e}\xff"#);
    assert_eq!(quote(text), r#""a\"\\ \t\x1b\u{9b}\u{202e}\xff""#);
    for shown in [escape(text), quote(text)] {
        assert_eq!(escape(&shown), shown);
    }
    assert_eq!(escape(decode(text)), escape(text));
}

#[test]
fn a_field_has_quotes_only_if_it_needs_them() {
    for (text, shown) in [
        ("caf\u{e9}'s", "caf\u{e9}'s"),
        ("", r#""""#),
        ("a b", r#""a b""#),
        ("a\n", r#""a\n""#),
        (r"a\n", r#""a\\n""#),
    ] {
        assert_eq!(quote_if_needed(text), shown);
    }
}

#[test]
fn messages_and_json_keep_their_own_line_ends() {
    assert_eq!(escape_lines("a\r\n\nb\u{2028}\n"), "a\\r\n\nb\\u{2028}\n");
    let json = escape_json("[\n\"\x7f\u{e9}\u{e0041}\"]");
    assert_eq!(json, "[\n\"\\u007f\u{e9}\\udb40\\udc41\"]");
}
