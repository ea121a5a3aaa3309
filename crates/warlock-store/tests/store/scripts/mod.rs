//! Scripts that go wrong, by accident or on purpose: each ends, alike on all replicas.

mod editions;
mod server;

use warlock_resp::{Protocol, ReplyWriter, Value};
use warlock_store::conformance::{Replica, with_request};
use warlock_store::entry::{Head, Kind};
use warlock_store::limits::SCRIPT_FUEL;
use warlock_store::{Directive, Transaction};

use crate::oracle::parsed;
use crate::trio::Trio;

fn evaluate(replica: &mut Replica, script: &str) -> Value {
    parsed(&replica.apply(&[b"EVAL", script.as_bytes(), b"0"]))
}

fn error_of(script: &str) -> String {
    match evaluate(&mut Replica::new(crate::small()), script) {
        Value::Error(text) => text,
        other => panic!("{script} gives {other:?}"),
    }
}

/// The script is stopped, and what it did before is taken back.
fn assert_stopped(scripts: &[&str]) {
    let mut replica = Replica::new(crate::small());
    replica.apply(&[b"RPUSH", b"list", b"kept"]);
    for script in scripts {
        let whole = format!("redis.call('lpop', 'list') redis.call('set', 'half', 1) {script}");
        let reply = evaluate(&mut replica, &whole);
        assert!(
            matches!(&reply, Value::Error(text) if text.contains("no effect")),
            "{script}: {reply:?}"
        );
        assert_eq!(replica.apply(&[b"KEYS", b"*"]), b"*1\r\n$4\r\nlist\r\n", "{script}");
    }
}

#[test]
fn no_loop_is_endless_whoever_catches_its_end() {
    assert_stopped(&[
        "while true do pcall(function() while true do end end) end",
        "local function f() return f() end coroutine.resume(coroutine.create(f))",
        "while true do redis.pcall('get', 'half') end",
    ]);
}

#[test]
fn one_instruction_is_paid_for_by_what_it_does() {
    assert_stopped(&[
        "local a, b = ('x'):rep(1e7), ('x'):rep(1e7) while a <= b do end",
        "local a = ('0'):rep(1e6) while a + 0 do end",
        "return ('a'):rep(99):find(('a*'):rep(30) .. 'b')",
        "local a = ('x'):rep(1e6) while redis.sha1hex(a) do end",
    ]);
}

#[test]
fn memory_has_an_end() {
    assert_stopped(&[
        "pcall(string.rep, 'x', 2^31 - 1)",
        "local a = 'x' while true do a = a .. a end",
        "local t = {} for i = 1, 1e9 do t[i] = {} end",
        "local t = {('x'):rep(1e6)} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
        "local t = {('x'):rep(1e6)} for i = 1, 40 do t = {t, t} end return t",
    ]);
}

/// A few words ask for megabytes, which the node has to hold until the client reads them.
#[test]
fn at_version_3_the_scripts_of_a_batch_reply_no_more_than_they_have_fuel_for() {
    let mut replica = Replica::new(crate::small());
    replica.applier.request_feature_version(3);
    for reply in ["a", "{ok = a}", "{verbatim_string = {format = 'txt', string = a}}"] {
        let script = format!("local a = ('x'):rep(8e6) return {reply}");
        let mut lengths = Vec::new();
        replica.batch(|applier| {
            for _ in 0..50 {
                let mut out = Vec::new();
                with_request(&[b"EVAL", script.as_bytes(), b"0"], |request| {
                    let mut reply = ReplyWriter::new(&mut out, Protocol::Resp3);
                    applier.apply(Head::command(0), request, &mut reply);
                });
                lengths.push(out.len());
            }
        });
        assert!(lengths[0] > 8_000_000, "{reply}: the first has room");
        assert!((lengths.iter().sum::<usize>() as u64) < 3 * SCRIPT_FUEL / 2, "{reply}");
    }
}

#[test]
fn nothing_leads_out_of_the_sandbox() {
    let names = "package io os require module dofile loadfile debug print newproxy";
    for name in names.split(' ') {
        assert!(error_of(&format!("return {name}.execute()")).starts_with("ERR"), "{name}");
    }
    // What one script could leave for the next, who may be another user.
    for script in [
        "leak = 1",
        "rawset(_G, 'leak', 1)",
        "redis.call = nil",
        "setmetatable(_G, nil)",
        "getmetatable('').__index = {}",
        "table.insert(math, 1)",
    ] {
        assert!(error_of(script).contains("readonly"), "{script}: {}", error_of(script));
    }
    assert!(error_of("return loadstring('\\27Lua')()").contains("nil value"));
    assert!(error_of("redis.call('eval', 'return 1', 0)").contains("not allowed"));
}

/// Each has crashed a Redis, or worse.
#[test]
fn what_overflows_elsewhere_is_an_error_or_a_reply() {
    let deep =
        |open: &str, close: &str| format!("return {}1{}", open.repeat(9999), close.repeat(9999));
    let scripts = [
        "return bit.tohex(65535, -2147483648)",
        "return {unpack({1, 2, 3}, -2147483648, 2147483647)}",
        "return {unpack({}, 0, 2147483647)}",
        "return struct.pack('>I2147483648', '10')",
        "return struct.unpack('bc0', '\\255', 2^31)",
        "return cmsgpack.unpack('\\221\\255\\255\\255\\255')",
        "return cmsgpack.unpack(('\\145'):rep(1e5))",
        "return cjson.decode(('['):rep(1e5))",
        "local t = {} t[1] = t return t",
        "local t = {} t[1] = t return {cmsgpack.pack(t), cjson.encode(t)}",
        "local function f() return 1 + f() end return f()",
        "local function f() return pcall(f) end return f()",
        "local function f() return coroutine.wrap(f)() end return f()",
        "local function f() return ('x'):gsub('.', f) end return f()",
        "local t = {} setmetatable(t, {__index = t}) return t.x",
        "table.sort({3, 1, 2, 5, 4, 6}, function() collectgarbage() return true end)",
        "return loadstring(('[=' .. ('='):rep(1e6)))",
        "error({})",
        &deep("(", ")"),
        &deep("{", "}"),
        &deep("- ", ""),
    ];
    let mut replica = Replica::new(crate::small());
    for script in scripts {
        assert!(replica.apply(&[b"EVAL", script.as_bytes(), b"0"]).ends_with(b"\r\n"), "{script}");
        assert_eq!(evaluate(&mut replica, "return 1"), Value::Integer(1), "{script}");
    }
}

#[test]
fn no_text_of_a_script_passes_for_a_second_reply() {
    let mut replica = Replica::new(crate::small());
    for script in
        ["error('a\\r\\n+OK')", "return {err = 'a\\r\\n+OK'}", "return {ok = 'a\\r\\n+OK'}"]
    {
        let reply = replica.apply(&[b"EVAL", script.as_bytes(), b"0"]);
        assert_eq!(reply.iter().position(|byte| *byte == b'\n'), Some(reply.len() - 1), "{script}");
    }
}

#[test]
fn what_a_replica_has_run_before_does_not_show() {
    let script = "local t, out = {}, {tostring({}), tostring(pcall), math.random(1e9)} \
                  out[4] = collectgarbage('count') \
                  for i = 1, 20 do t[{}] = i end for _, i in pairs(t) do out[#out + 1] = i end \
                  return table.concat(out, ' ')";
    let (mut old, mut new) = (Replica::new(crate::small()), Replica::new(crate::small()));
    evaluate(&mut old, "math.randomseed(7) local t = {} for i = 1, 1e5 do t[i % 99] = {i} end");
    new.restore(&old.applier.snapshot().collect::<Vec<_>>()).unwrap();
    new.log_time_us = old.log_time_us;
    assert_eq!(evaluate(&mut old, script), evaluate(&mut new, script));
}

#[test]
fn a_script_that_is_tried_in_vain_leaves_nothing() {
    let script = "redis.call('incr', 'n') redis.call('publish', 'c', 'm') for i = 1, 1e4 do end \
                  return redis.call('incrby', 'n', math.random(1e6))";
    let words: [&[u8]; 3] = [b"EVAL", script.as_bytes(), b"0"];
    let (mut tried, mut plain, mut out) =
        (Replica::new(crate::small()), Replica::new(crate::small()), Vec::new());
    tried.batch(|applier| {
        let mut reply = ReplyWriter::new(&mut out, Protocol::Resp2);
        with_request(&words, |request| {
            assert!(!applier.try_apply(Head::command(0), request, &mut reply, &mut 9000));
            applier.apply(Head::command(0), request, &mut reply);
        });
    });
    assert_eq!(out, plain.apply(&words));
    assert_eq!(tried.reader.checkpoint(), plain.reader.checkpoint());
}

#[test]
fn a_transaction_is_taken_back_with_its_script_and_scripts_outlast_a_snapshot() {
    let mut trio = Trio::new();
    let sha = trio.ask(11, "SCRIPT LOAD return#string.rep('x',ARGV[1])");
    trio.restore();
    assert_eq!(trio.transact(21, &["INCR n", &format!("EVALSHA {sha} 0 3")]), "[1 3]");
    assert!(trio.transact(21, &["INCR n", &format!("EVALSHA {sha} 0 2e9")]).starts_with('-'));
    assert_eq!(trio.ask(31, "GET n"), "1");
}

/// The error of a transaction that runs a script on each of several keys, if it has no effect.
fn refusal_of_several(version: u32, script: &str, argument: &[u8]) -> Option<String> {
    let mut replica = Replica::new(crate::small());
    replica.applier.request_feature_version(version);
    // Scripts then have their smallest budget, 32 MiB.
    let limit = (1_u64 << 29).to_le_bytes();
    replica.apply_entry(Head::of(Kind::Directive), &Directive::Limit(&limit).words());
    let mut transaction = Transaction::default();
    for key in 0..10 {
        let words: [&[u8]; 5] = [b"EVAL", script.as_bytes(), b"1", &[key], argument];
        with_request(&words, |request| transaction.push(0, request));
    }
    let words: Vec<_> = transaction.words().collect();
    let reply = replica.apply_entry(Head::of(Kind::Transaction), &words);
    let is_refused = reply.starts_with(b"-");
    assert!(!is_refused || replica.reader.keys(0) == 0, "{script} is taken back");
    is_refused.then(|| String::from_utf8(reply).unwrap())
}

#[test]
fn the_scripts_of_a_transaction_share_one_memory_budget() {
    for leaving in ["return a", "error(a)", "redis.call('set', KEYS[1], a)"] {
        let script = format!("local a = ('x'):rep(5e6) {leaving}");
        let refusal = refusal_of_several(2, &script, b"");
        assert!(refusal.is_some_and(|it| it.contains("too much memory together")), "{leaving}");
        assert_eq!(refusal_of_several(1, &script, b""), None, "{leaving}");
    }
    assert_eq!(refusal_of_several(2, "local garbage = ('x'):rep(5e6)", b""), None);
    let sent = vec![b'x'; 5_000_000];
    assert_eq!(refusal_of_several(2, "redis.call('set', KEYS[1], ARGV[1])", &sent), None);
}
