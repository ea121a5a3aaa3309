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
    assert!(!spec.docs.summary.is_empty() && !spec.docs.summary.ends_with('.'), "{name}");
    assert!(!spec.docs.since.is_empty(), "{name}");
    assert!(!spec.docs.complexity.is_empty(), "{name}");
    if spec.subcommands.is_empty() {
        let words =
            usage::parse(spec.docs.usage).iter().map(usage::Argument::length_min).sum::<usize>();
        let least = usize::from(spec.arity.unsigned_abs());
        assert_eq!(name_words + words, least, "{name} {}", spec.docs.usage);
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
        warlock_data::log::entry::encode(
            warlock_data::log::entry::Head::command(0),
            words,
            &mut commands,
        );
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

/// Calls `check` with the request in `line`, alone and in each wrapper.
fn in_each_wrapper(line: &str, check: impl Fn(&CommandSpec, &Request<'_>) -> bool) {
    for wrapper in
        ["", "LOCK.GUARD block 1 ", "session.once 1 2 ", "SESSION.ONCE 1 2 LOCK.GUARD g 1 "]
    {
        let line = format!("{wrapper}{line}");
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let spec = lookup(words[0]).unwrap();
        assert!(with_request(&words, |request| check(spec, request)), "{line}");
    }
}

#[test]
fn every_row_is_found_in_each_wrapper() {
    for row in COMMANDS.iter().filter(|row| row.wrapper.is_none()) {
        in_each_wrapper(&format!("{} a b c", row.name), |spec, request| {
            let (inner, words) = spec.innermost(request).unwrap_or((spec, *request));
            std::ptr::eq(inner, row)
                && words.len() == 4
                && (spec.moves_value() || !row.moves_value())
        });
    }
}

#[test]
fn a_renewal_is_known_by_its_syntax_in_each_wrapper() {
    for (line, expected) in [
        ("SESSION.RENEW 1", Renewal::Only),
        ("lock.extend block 1 100", Renewal::Only),
        ("ETCD.LEASE renew 1", Renewal::Only),
        ("ETCD.LEASE REVOKE 1", Renewal::Never),
        ("ETCD.LEASE", Renewal::Never),
        ("LOCK.ACQUIRE blocklist me PX 100", Renewal::Possible),
        ("LOCK.ACQUIRE block block PX 100 NOTIFY block", Renewal::Possible),
        ("LOCK.ACQUIRE job me PX 100 BLOCK 5", Renewal::OrWait),
        ("LOCK.ACQUIRE", Renewal::Never),
        ("EVAL x 0", Renewal::Possible),
        ("EVALSHA x 0", Renewal::Possible),
        ("FCALL f 0", Renewal::Possible),
        ("FCALL_RO f 0", Renewal::Never),
        ("EXEC", Renewal::Possible),
        ("LOCK.CHECK job 1", Renewal::Never),
        ("LOCK.GUARD job", Renewal::Never),
        ("GET session.renew", Renewal::Never),
    ] {
        in_each_wrapper(line, |spec, request| spec.renewal(request) == expected);
    }
}

#[test]
fn a_row_declares_what_its_syntax_implies() {
    use crate::commands::spec::{Flag, Group, Property, Rewrite};
    for spec in COMMANDS {
        let (name, is_rewritten) = (spec.name, spec.execution.backing.rewrite != Rewrite::None);
        let names_lock = spec.group == Group::Lock && spec.docs.usage.starts_with("name");
        assert_eq!(spec.names_lock(), names_lock, "{name}");
        let runs_script = spec.group == Group::Scripting && spec.subcommands.is_empty();
        assert_eq!(spec.runs_script(), runs_script, "{name}");
        assert_eq!(spec.is_flush(), name.starts_with("flush") || name == "swapdb", "{name}");
        assert!(!spec.is_flush() || spec.has(Property::Audited), "{name}");
        if spec.is_on_values() {
            assert!(!spec.has_flag(Flag::Blocking) || is_rewritten, "{name} would block Redis");
            assert!(
                !spec.docs.usage.contains("cursor") || (spec.is_listing() && is_rewritten),
                "{name}"
            );
        }
        if matches!(spec.execution.backing.rewrite, Rewrite::Expiry | Rewrite::TimeAndValue) {
            assert_eq!(spec.has(Property::Dated), spec.docs.usage.contains("unix-time"), "{name}");
            assert_eq!(
                spec.has(Property::InMilliseconds),
                spec.docs.usage.contains("milli"),
                "{name}"
            );
        }
    }
}
