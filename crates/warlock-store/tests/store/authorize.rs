//! Which commands the rules of a user allow.

mod fuzzed;

use warlock_store::access::{Account, CommandKind, Denial, Selector, Users, UsersChange};
use warlock_store::conformance::{Draw, internals, with_request};
use warlock_store::{
    COMMANDS, Class, CommandSpec, acl_categories, authorize, authorize_name, lookup,
};
use warlock_support::seeds::seed;

fn account(rules: &str) -> Account {
    let (mut users, name) = (Users::default(), "u".to_owned());
    let rules = rules.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    users.apply(UsersChange::Set { name, rules }).unwrap();
    users.named(b"u").unwrap().clone()
}

/// `ok`, or what is denied.
fn verdict_for(account: &Account, spec: Option<&CommandSpec>, line: &str, db: u8) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let spec = spec.or_else(|| lookup(words[0])).expect(line);
    match with_request(&words, |request| authorize(account, spec, request, db)) {
        Ok(()) => "ok".to_owned(),
        Err(Denial::NoLogin) => "login".to_owned(),
        Err(Denial::Command(name)) => name.to_owned(),
        Err(Denial::Key(key)) => format!("~{}", key.escape_ascii()),
        Err(Denial::Channel(name)) => format!("&{}", name.escape_ascii()),
        Err(Denial::Database(db)) => format!("db={db}"),
    }
}

/// Each case is `command => verdict`.
#[track_caller]
fn expect(rules: &str, cases: &[&str]) {
    let account = account(rules);
    for (line, expected) in cases.iter().map(|case| case.split_once(" => ").unwrap()) {
        assert_eq!(verdict_for(&account, None, line, 0), expected, "{rules}: {line}");
    }
}

#[test]
fn the_last_rule_that_names_a_command_decides() {
    expect("~* +@read -get", &["GET k => get", "MGET k => ok", "SET k v => set", "HELLO => ok"]);
    expect("~* -get +@read -@hash", &["GET k => ok", "HGET k f => hget", "DBSIZE => ok"]);
    expect("+config -config|set", &["CONFIG GET a => ok", "CONFIG SET a b => config|set"]);
    expect("+select|1 +echo|Hi", &["SELECT 1 => ok", "SELECT 2 => select", "ECHO hI => ok"]);
    expect("+select|1 -@fast", &["SELECT 1 => select"]);
    expect("~* +set", &["SETEX k 1 v => setex"]);
    expect("+@all -@dangerous", &["PING => ok", "INFO => info", "CLIENT KILL x => client|kill"]);
}

#[test]
fn a_command_must_fit_one_selector_entirely() {
    let rules = "+mget ~a (+mget +set ~b)";
    expect(rules, &["MGET a => ok", "MGET b => ok", "MGET a b => ~b", "SET a v => ~a"]);
}

#[test]
fn each_key_needs_the_rights_that_the_command_uses() {
    let cases = [
        "SET w v => ok",
        "SET w v GET => ~w",
        "SET w v get\0x => ~w",
        "SET r v => ~r",
        "STRLEN w => ok",
        "LPOP w => ~w",
        "MSET w x r x => ~r",
        "BLPOP b x 0 => ~x",
        "BITFIELD r GET u8 0 => ok",
        "BITFIELD r GET u8 0 INCRBY u8 0 1 => ~r",
        "ZUNIONSTORE w 2 r b WEIGHTS 1 2 => ok",
        "ZUNIONSTORE w 2 r w => ~w",
        "ZUNIONSTORE w 9223372036854775807 x => ~x",
        "EVAL x 1 b x => ok",
        "EVAL x 1 r => ~r",
        "XREAD COUNT 1 STREAMS r b 0 0 => ok",
        "XREADGROUP GROUP STREAMS b STREAMS r b b x > > > > => ~x",
        "XINFO STREAM x => ~x",
        "GEORADIUS r 0 0 1 m STORE w STOREDIST x => ~x",
        "GEORADIUSBYMEMBER r STORE 1 m => ok",
        "SORT r BY nosort GET # STORE w => ok",
        "SORT r BY STORE STORE x => ~x",
        "SORT r STORE x STORE w => ~x",
        "WATCH r w x => ~x",
    ];
    expect("+@all %R~r %W~w ~b", &cases);
    expect("+@all ~a:* ~*:z ~b\\*", &["DEL a: y:z b* => ok", "DEL a => ~a", "DEL bb => ~bb"]);
}

#[test]
fn what_reaches_any_key_needs_all_keys() {
    let reading = ["SORT a BY w*", "SORT_RO a GET o", "MONITOR", "SLOWLOG GET", "WARLOCK BACKUP"];
    for line in reading {
        expect("+@all ~a %W~*", &[&format!("{line} => ~*")]);
        expect("+@all %R~*", &[&format!("{line} => ok")]);
    }
    for line in ["FLUSHALL", "FLUSHDB", "SWAPDB 0 1"] {
        expect("+@all ~a %R~*", &[&format!("{line} => ~*")]);
        expect("+@all ~*", &[&format!("{line} => ok")]);
    }
    expect("+@all ~* -acl|list", &["WARLOCK BACKUP => acl|list"]);
}

#[test]
fn channels_match_patterns_and_patterns_are_compared() {
    let cases = [
        "PUBLISH a:1 x => ok",
        "SPUBLISH b x => &b",
        "SUBSCRIBE a:1 b => &b",
        "SSUBSCRIBE a:1 => ok",
        "PSUBSCRIBE a:* => ok",
        "PSUBSCRIBE a:1* => &a:1*",
        "SUNSUBSCRIBE b => ok",
    ];
    expect("+@all &a:*", &cases);
}

#[test]
fn every_database_that_a_command_uses_must_be_allowed() {
    let cases = [
        "SELECT 1 => ok",
        "SELECT 2 => db=2",
        "MOVE k 2 => db=2",
        "COPY a b DB 1 DB 2 => db=2",
        "SWAPDB 1 2 => db=2",
        "FLUSHDB => ok",
        "FLUSHALL => db=2",
        "MONITOR => db=2",
    ];
    expect("+@all ~* db=0,1", &cases);
    let cases = ["GET k", "MOVE k 1", "KEYS *", "DBSIZE", "EVAL x 0", "WATCH k", "FLUSHDB"];
    cases.iter().for_each(|line| expect("+@all ~* db=1", &[&format!("{line} => db=0")]));
    expect("+@all ~* &* db=1", &["PING => ok", "PUBLISH a b => ok", "LOCK.INFO a => ok"]);
}

#[test]
fn the_names_of_locks_match_key_patterns() {
    let cases = [
        "LOCK.ACQUIRE a x PX 1 NOTIFY c ALSO a => ok",
        "LOCK.ACQUIRE r x PX 1 => ~r",
        "LOCK.ACQUIRE a ALSO PX 1 ALSO a x => ~x",
        "LOCK.ACQUIRE a o PX 1 NOTIFY x => &x",
        "LOCK.RELEASE r 1 => ~r",
        "LOCK.CHECK r 1 => ok",
        "LOCK.INFO x => ~x",
        "LOCK.LIST x => ok",
        "LOCK.GUARD r 1 SET a v => ok",
        "LOCK.GUARD x 1 SET a v => ~x",
        "LOCK.GUARD a 1 SET x v => ~x",
        "LOCK.GUARD a 1 GET a => get",
        "LOCK.FORCE a why => lock.force",
        "SESSION.OPEN 1000 => ok",
    ];
    expect("+@lock +set ~a %R~r &c", &cases);
    expect("+@write ~a", &["LOCK.FORCE a why => lock.force", "LOCK.RELEASE a 1 => ok"]);
    expect("+@lock ~a", &["LOCK.GUARD a 1 LOCK.FORCE a why => lock.force"]);
    expect("+@admin ~a", &["LOCK.FORCE a why => ok", "LOCK.FORCE x why => ~x"]);
    let categories = Vec::from_iter(acl_categories(lookup(b"lock.force").unwrap()));
    assert_eq!(categories, ["admin", "slow", "dangerous"]);
    let cases = ["WARLOCK READY => ok", "WARLOCK VERSION => ok", "WARLOCK RESET => warlock|reset"];
    expect("+@all -@admin", &cases);
}

#[test]
fn a_command_of_a_module_needs_all_keys_unless_it_names_its_own() {
    let module = |name, only_reads, flags| internals::module_command(name, only_reads, flags, true);
    let account = account("+@all -json.del %R~r ~b");
    for (spec, line, expected) in [
        (module("json.get", true, ""), "JSON.GET r", "ok"),
        (module("json.set", false, ""), "JSON.SET r", "~r"),
        (module("json.set", false, ""), "JSON.SET b", "ok"),
        (module("json.del", false, ""), "JSON.DEL b", "json.del"),
        (module("x.move", true, "movablekeys"), "X.MOVE b", "~*"),
        (module("ft.search", true, ""), "FT.SEARCH b", "~*"),
        (internals::module_command("x.all", true, "", false), "X.ALL", "~*"),
    ] {
        assert_eq!(verdict_for(&account, Some(&spec), line, 0), expected, "{line}");
    }
}

#[test]
fn an_act_is_judged_by_its_name() {
    assert_eq!(authorize_name(&account("+@admin"), "warlock|new"), Ok(()));
    assert_eq!(authorize_name(&account("(+acl)"), "acl|setuser"), Ok(()));
    let denied = authorize_name(&account("+@all -@dangerous"), "acl|setuser");
    assert_eq!(denied, Err(Denial::Command("acl|setuser")));
}

#[test]
fn a_request_of_any_length_gets_a_verdict() {
    let account = account("+@all ~2 &2");
    for spec in COMMANDS.iter().filter(|it| !matches!(it.class, Class::Connection(_))) {
        for length in 0..8 {
            let line = spec.name.to_owned() + &" 2".repeat(length);
            let verdict = verdict_for(&account, Some(spec), &line, 0);
            assert!(matches!(&*verdict, "ok" | "~*"), "{line}: {verdict}");
        }
    }
}

#[test]
fn an_allowed_command_allocates_nothing() {
    let account = account("+@all -@dangerous ~a:* ~*:z");
    for line in ["SET a:1 v PX 1", "MGET a:1 b:z", "EVAL x 1 a:1", "PING", "XINFO STREAM a:1"] {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        with_request(&words, |request| {
            let run = || authorize(&account, lookup(words[0]).unwrap(), request, 0).unwrap();
            run();
            assert_eq!(allocation_counter::measure(run).count_total, 0, "{line}");
        });
    }
}

#[test]
fn the_seeds_of_the_fuzzer_and_their_mutations_pass() {
    let seeds: [&[u8]; 2] = [
        include_bytes!("../../../../tests/fuzz/corpus-seed/acl/file"),
        include_bytes!("../../../../tests/fuzz/corpus-seed/acl/rules"),
    ];
    assert_eq!(seeds.map(fuzzed::check), [3, 3]);
    let mut draw = Draw(seed(1));
    for _ in 0..3000 {
        let mut data = draw.one(&seeds).to_vec();
        for _ in 0..=draw.below(4) {
            let place = draw.below(data.len());
            match draw.below(3) {
                0 => _ = data.remove(place),
                _ => data.insert(place, draw.one(b" ()|~%*&+-@[\\#>=,\0\r\n\t\xff")),
            }
        }
        fuzzed::check(&data);
    }
}
