//! The command table: its rows, its look-up, and what it derives from a request.

use warlock_resp::Request;
use warlock_store::conformance::{Replica, internals, with_request};
use warlock_store::entry::{self, Head};
use warlock_store::usage::{Argument, Shape, parse};
use warlock_store::{COMMANDS, Class, CommandSpec, Renewal, check, lookup};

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
        let words = parse(spec.docs.usage).iter().map(Argument::length_min).sum::<usize>();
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
    for count in 1..=internals::MANY_COMMANDS {
        entry::encode(Head::command(0), [&b"INCR"[..], b"key"].into_iter(), &mut commands);
        assert_eq!(internals::is_heavy(&commands), count == internals::MANY_COMMANDS, "{count}");
    }
}

#[test]
fn only_capital_letters_are_made_lower_case() {
    for name in ["lock.acquire", "sort_ro", "zadd"] {
        for (index, byte) in (0..name.len()).flat_map(|it| (0..=u8::MAX).map(move |to| (it, to))) {
            let mut changed = name.as_bytes().to_vec();
            changed[index] = byte;
            let is_found = lookup(&changed).is_some_and(|spec| spec.name == name);
            assert_eq!(is_found, changed.eq_ignore_ascii_case(name.as_bytes()), "{changed:?}");
        }
    }
}

#[test]
fn the_previous_entry_never_changes_the_verdict_on_the_next() {
    let lines = "SET k v,set k v,SET k,GET k,SETT k v,HSET k f v,HSETHSET k f v,\
                 OBJECT FREQ k,OBJECT NONE k,ZREVRANGE k 0 1,ZREVRANGX k 0 1";
    for pair in lines.split(',').flat_map(|one| lines.split(',').map(move |two| [one, two])) {
        let [first, second] = pair.map(|line| Vec::from_iter(line.split(' ').map(str::as_bytes)));
        let [directly, separated] = [false, true].map(|is_separated| {
            let mut replica = Replica::new(warlock_store::new(1));
            replica.apply(&first);
            if is_separated {
                replica.apply(&[b"DBSIZE"]);
            }
            replica.apply(&second)
        });
        assert_eq!(directly, separated, "{pair:?}");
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
    COMMANDS.iter().for_each(internals::check_declarations);
}

/// Writes arguments in brackets, so that one sees what belongs together.
fn shown(arguments: &[Argument]) -> String {
    let each = arguments.iter().map(|argument| {
        let members = match argument.shape {
            Shape::Value | Shape::Token => String::new(),
            Shape::Block | Shape::OneOf => format!("({})", shown(&argument.members)),
        };
        let name = if members.is_empty() { argument.name.as_str() } else { "" };
        let token = argument.token.map_or(String::new(), |token| format!("{token}:"));
        let optional = if argument.is_optional { "?" } else { "" };
        let multiple = if argument.is_multiple { "*" } else { "" };
        let kind = argument.kind();
        format!("{token}{name}{members}/{kind}{optional}{multiple}")
    });
    each.collect::<Vec<_>>().join(" ")
}

#[test]
fn usages_are_understood() {
    for (usage, expected) in [
        ("", ""),
        ("key", "key/key"),
        ("key [key ...]", "key/key*"),
        ("key field value [field value ...]", "key/key (field/string value/string)/block*"),
        (
            "key [NX | XX] [GET]",
            "key/key (NX:nx/pure-token XX:xx/pure-token)/oneof? \
                                 GET:get/pure-token?",
        ),
        ("key [LIMIT offset count]", "key/key LIMIT:(offset/integer count/integer)/block?"),
        ("key [GET pattern [GET pattern ...]]", "key/key GET:pattern/pattern?*"),
        (
            "<BYRADIUS radius <M | KM> | x>",
            "(BYRADIUS:(radius/double (M:m/pure-token \
                                            KM:km/pure-token)/oneof)/block x/string)/oneof",
        ),
    ] {
        assert_eq!(shown(&parse(usage)), expected, "{usage}");
    }
}
