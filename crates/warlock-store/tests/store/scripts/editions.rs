//! What Lua has from feature version 6 on.

use warlock_resp::Value;
use warlock_store::FEATURE_VERSION;
use warlock_store::conformance::Replica;

use super::evaluate;
use crate::trio::Trio;

/// The strings that scripts return, one after the other. An error is `-`.
fn results(version: u32, scripts: &[&str]) -> Vec<String> {
    let mut replica = Replica::new(crate::small());
    replica.applier.request_feature_version(version);
    let text = |script: &&str| match evaluate(&mut replica, script) {
        Value::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
        Value::Error(_) => "-".to_owned(),
        other => panic!("{script} gives {other:?}"),
    };
    scripts.iter().map(text).collect()
}

#[test]
fn whole_numbers_keep_their_digits() {
    let scripts = [
        "return tostring(T)",
        "return '' .. T",
        "return table.concat{T}",
        "return string.format('%s', T)",
        "return cjson.encode(cjson.decode('T'))",
        "return cjson.encode{[T] = 1, a = 1}:match('[%d.e+]+')",
    ];
    let scripts = scripts.map(|it| it.replace('T', "1798250000000123"));
    let scripts = scripts.each_ref().map(String::as_str);
    assert_eq!(results(FEATURE_VERSION, &scripts), ["1798250000000123"; 6]);
    assert_eq!(results(5, &scripts), ["1.7982500000001e+15"; 6]);
    let edges = ["return table.concat({-2^53, 2^53 + 2, 1e14 + 0.5, 1e14 - 1}, ' ')"];
    let shown = "-9007199254740992 9.007199254741e+15 1e+14 99999999999999";
    assert_eq!(results(FEATURE_VERSION, &edges), [shown]);
}

#[test]
fn cjson_keeps_empty_arrays_for_the_script_that_asks() {
    let again = "return cjson.encode(cjson.decode('[[],{},[1]]'))";
    let scripts = [
        &format!("cjson.decode_array_with_array_mt(true) {again}"),
        again,
        "return tostring(cjson.decode_array_with_array_mt())",
        "return cjson.encode(setmetatable({a = 1}, {__is_cjson_array = true}))",
        "cjson.decode_array_with_array_mt(true) getmetatable(cjson.decode('[]')).a = 1",
    ];
    assert_eq!(
        results(FEATURE_VERSION, &scripts),
        ["[[],{},[1]]", "[{},{},[1]]", "false", "[]", "-"]
    );
    assert_eq!(results(5, &scripts), ["-", "[{},{},[1]]", "-", r#"{"a":1}"#, "-"]);
}

#[test]
fn the_clock_advances_alike_on_all_replicas() {
    assert_eq!(results(5, &[WAIT]), ["-"]);
    let mut trio = Trio::new();
    let [first, second] = [(); 2].map(|()| trio.ask(11, &format!("EVAL {WAIT} 0")));
    assert!(first == second && first.starts_with("0.001"), "{first} {second}");
}

const WAIT: &str = "repeat\tuntil(os.clock()>0.001)redis.call('set','at',os.clock())\
                    return(redis.call('get','at'))";
