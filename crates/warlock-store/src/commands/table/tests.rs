use warlock_resp::{Progress, Request, RequestLimits, RequestParser, RequestSpans};

use super::*;
use crate::commands::spec::{Class, usage};

fn with_request<T>(words: &[&[u8]], run: impl FnOnce(&Request<'_>) -> T) -> T {
    let mut bytes = Vec::new();
    warlock_resp::encode_request(words.iter().copied(), &mut bytes);
    let mut spans = RequestSpans::default();
    let progress = RequestParser::new(RequestLimits::CEILING).parse(&bytes, &mut spans);
    assert!(matches!(progress, Ok(Progress::Complete { .. })));
    run(&spans.request(&bytes))
}

fn error(words: &[&[u8]]) -> String {
    with_request(words, |request| check(request).expect_err("refused"))
}

#[test]
fn every_command_is_found_in_any_case() {
    for spec in COMMANDS {
        let upper = spec.name.to_ascii_uppercase();
        assert_eq!(lookup(spec.name.as_bytes()).unwrap().name, spec.name);
        assert_eq!(lookup(upper.as_bytes()).unwrap().name, spec.name);
    }
    assert!(lookup(b"").is_none());
    assert!(lookup(b"gett").is_none());
    assert!(lookup(&[b'x'; 100_000]).is_none());
}

#[test]
fn the_table_agrees_with_itself() {
    for (index, spec) in COMMANDS.iter().enumerate() {
        let name = spec.name;
        assert!(COMMANDS[..index].iter().all(|other| other.name != name), "{name} twice");
        check_row(spec, 1);
        for sub in spec.subcommands {
            assert!(sub.name.starts_with(&format!("{name}|")), "{}", sub.name);
            check_row(sub, 2);
        }
    }
}

/// Checks what is said of a command whose name has so many words.
fn check_row(spec: &CommandSpec, name_words: usize) {
    let name = spec.name;
    if matches!(spec.class, Class::Connection(_)) {
        return;
    }
    assert!(!spec.summary.is_empty() && !spec.summary.ends_with('.'), "{name}");
    assert!(!spec.since.is_empty() && !spec.group.is_empty(), "{name}");
    assert!(!spec.complexity.is_empty(), "{name}");
    if spec.subcommands.is_empty() {
        let words = usage::parse(spec.usage).iter().map(usage::Argument::length_min).sum::<usize>();
        let least = usize::from(spec.arity.unsigned_abs());
        assert_eq!(name_words + words, least, "{name} {}", spec.usage);
    }
}

#[test]
fn unknown_commands_are_refused_in_the_words_of_redis() {
    assert_eq!(
        error(&[b"foo", b"a", b"b"]),
        "ERR unknown command 'foo', with args beginning with: 'a' 'b' "
    );
    assert_eq!(error(&[b"foo"]), "ERR unknown command 'foo', with args beginning with: ");
    assert_eq!(
        error(&[b"a\r\nb", b"c\nd"]),
        "ERR unknown command 'a  b', with args beginning with: 'c d' "
    );
    let long = [b'x'; 200];
    let shown = "x".repeat(128);
    assert_eq!(
        error(&[&long, &long, b"more"]),
        format!("ERR unknown command '{shown}', with args beginning with: '{shown}' ")
    );
}

#[test]
fn wrong_numbers_of_words_are_refused_in_the_words_of_redis() {
    let text = |name: &str| format!("ERR wrong number of arguments for '{name}' command");
    assert_eq!(error(&[b"GET"]), text("get"));
    assert_eq!(error(&[b"GET", b"a", b"b"]), text("get"));
    assert_eq!(error(&[b"DEL"]), text("del"));
    assert_eq!(error(&[b"client"]), text("client"));
    assert_eq!(error(&[b"CLIENT", b"SETNAME"]), text("client|setname"));
    assert_eq!(error(&[b"client", b"Foo", b"x"]), "ERR unknown subcommand 'Foo'. Try CLIENT HELP.");
    with_request(&[b"CLIENT", b"SetName", b"x"], |request| {
        assert_eq!(check(request).unwrap().name, "client");
    });
    with_request(&[b"COMMAND"], |request| assert!(check(request).is_ok()));
}

#[test]
fn many_light_commands_are_heavy_together() {
    let mut commands = Vec::new();
    for count in 1..=MANY_COMMANDS {
        let words = [&b"INCR"[..], b"key"].into_iter();
        crate::log::entry::encode(crate::log::entry::Head::command(0), words, &mut commands);
        let is_heavy = is_heavy(&commands, false, &mut RequestSpans::default());
        assert_eq!(is_heavy, count == MANY_COMMANDS, "{count}");
    }
}

#[test]
fn only_capital_letters_are_made_lower_case() {
    for byte in 0..=u8::MAX {
        let word = [byte, b'Z', byte, b'@', 0xff, byte, b'[', byte];
        assert_eq!(start_of(&word).to_le_bytes(), *word.to_ascii_lowercase(), "{byte}");
    }
}
