//! What all backing Redis servers are known to agree on.

use warlock_keyspace::keyspace::settings::ModuleCommands;
use warlock_store::COMMANDS;
use warlock_store::conformance::{internals, with_request};

const UNKNOWN: &str = "it is not known to be deterministic";

/// Why a script may not send the command; empty if it may.
fn refusal(line: &str, modules: Option<&ModuleCommands>) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    with_request(&words, |request| internals::backing_refusal(request, modules)).unwrap_or_default()
}

fn in_script(line: &str) -> String {
    refusal(line, None)
}

#[test]
fn only_these_commands_of_the_table_are_not_known() {
    let proxied =
        COMMANDS.iter().filter(|spec| internals::is_on_values(spec)).map(|spec| spec.name);
    let mut unknown: Vec<_> = proxied.filter(|name| in_script(name) == UNKNOWN).collect();
    unknown.sort_unstable();
    let expected = "dump feed.create feed.drop feed.list hexpire hexpireat hgetex hpexpire \
                    hpexpireat hrandfield hscan hsetex key.prefix key.range memory object \
                    randomkey scan shared.apply shared.hello shared.read shared.tag spop \
                    srandmember sscan xinfo xpending zrandmember zscan";
    assert_eq!(unknown.join(" "), expected);
}

#[test]
fn an_unknown_option_is_found_wherever_options_stand() {
    for line in [
        "XADD s NEW p i * f v",
        "XADD s MAXLEN ~ 5 LIMIT 9 NEW p * f v",
        "XADD s nomkstream minid\0 =\0 5 NEW * f v",
        "XTRIM s MINID = 5 NEW",
        "XREADGROUP GROUP g c NEW 5 STREAMS s >",
        "XCLAIM s g c 0 1-1 2-2 NEW",
        "XGROUP CREATE s g $ MKSTREAM NEW",
        "SET k v IFEQ NX NEW",
        "ZADD z NX NEW 1 m",
        "ZUNIONSTORE to 2 a b WEIGHTS 1 inf AGGREGATE NEW",
        "BITOP NEW to a",
        "MSETEX 2 a 1 b 2 NX NEW",
        "XACKDEL s g IDS 1 1-1 NEW",
        "LPOP list 1 NEW",
        "BLMPOP 0 1 list LEFT NEW",
    ] {
        assert!(in_script(line).starts_with("'NEW' is a syntax error"), "{line}");
    }
}

#[test]
fn data_is_not_taken_for_an_option() {
    for line in [
        "XADD IDMP MAXLEN ~ 5 * IDMP p f v",
        "XADD s 5-* IDMP p f v",
        "XADD s no-id f v",
        "XREADGROUP GROUP CLAIM CLAIM STREAMS CLAIM >",
        "SET NEW NEW IFEQ NEW px abc",
        "ZADD z inf NEW 2 NEW",
        "GEOADD g 1 2 NEW 3 4 NEW",
        "ZINTERSTORE NEW 2 NEW NEW",
        "ZINTERSTORE to 9223372036854775807 NEW",
        "BITOP xor NEW NEW",
        "MSETEX 2 NEW NEW NEW NEW EX 5",
        "HGETDEL h FIELDS 1 NEW",
        "SORT set GET BY GET ALPHA",
    ] {
        assert_eq!(in_script(line), "", "{line}");
    }
    assert_eq!(in_script("SORT set BY nosort GET STORE"), internals::NO_ORDER);
}

#[test]
fn a_command_of_a_module_is_named_or_inherited() {
    let named = ModuleCommands::Named(["vsim", "ts.add"].map(str::to_owned).into());
    let with = |allowed: &ModuleCommands, line| refusal(line, Some(allowed));
    assert_eq!(with(&named, "VSIM v"), "");
    assert!(with(&named, "VADD v").contains("module-commands"));
    assert_eq!(with(&ModuleCommands::Loaded, "VADD v"), "");
    assert_eq!(with(&ModuleCommands::Loaded, "VSIM v"), internals::BY_CHANCE);
    for line in ["TS.ADD t * 1", "TS.MADD t 1 1 t * 2", "TS.INCRBY t 1"] {
        assert!(with(&ModuleCommands::Loaded, line).ends_with("give a timestamp"), "{line}");
    }
    for line in ["TS.ADD t 5 1", "TS.MADD * 1 1 t 2 2", "TS.INCRBY t 1 TIMESTAMP 5"] {
        assert_eq!(with(&ModuleCommands::Loaded, line), "", "{line}");
    }
}

#[test]
fn only_the_contents_of_a_reply_count() {
    let of = |reply: &str| internals::fingerprint(reply.as_bytes());
    let pair = of("*2\r\n$1\r\na\r\n$19\r\n0.10000000000000001\r\n");
    assert_eq!(pair, of("*1\r\n*3\r\n,0.1\r\n_\r\n$1\r\na\r\n"));
    assert_ne!(pair, of("*2\r\n$1\r\nb\r\n,0.1\r\n"));
    assert_ne!(pair, of("*2\r\n$1\r\na\r\n,0.2\r\n"));
    assert_ne!(of("$15\r\n1798481711000-0\r\n"), of("$15\r\n1798481711001-0\r\n"));
    assert_eq!([of("-ERR one\r\n"), of("$-1\r\n"), of("*-1\r\n"), of("*0\r\n")], [0; 4]);
}
