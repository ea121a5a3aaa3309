//! `POST /v1/command`.

use serde_json::{Value as Json, json};
use warlock_gateway::routes::Treatment;
use warlock_node::client::command_table;
use warlock_store::{Class, Flag};
use warlock_tests::{Http, Node, Response, eventually};

use super::{open_session, send, user};

const PATH: &str = "/v1/command";

pub(super) fn replies_keep_their_values(node: &Node) {
    let mut http = node.gateway();
    let body = br#"[["SET", "n", 9007199254740992], ["INCR", "n"], ["ECHO", 1.10]]"#;
    let expected = json!({"results": ["OK", 9_007_199_254_740_993_u64, "1.10"]});
    assert_eq!(http.request("POST", PATH, &[], body).json(), expected);
    for (command, result) in [
        (json!({"command": ["GET", "missing"]}), json!(null)),
        (json!(["HSET", "h", "base64", {"base64": "/w=="}]), json!(1)),
        (json!(["HGETALL", "h"]), json!({"map": [["base64", {"base64": "/w=="}]]})),
        (json!(["ZINCRBY", "z", "inf", "a"]), json!("inf")),
        (json!(["ZINCRBY", "z", 0.5, "b"]), json!(0.5)),
    ] {
        assert_eq!(run(&mut http, command).json(), json!({"result": result}));
    }
    assert_eq!(run(&mut http, json!({"commands": []})).json(), json!({"results": []}));
}

pub(super) fn a_pipeline_runs_in_order_and_once(node: &Node) {
    let mut http = node.gateway();
    let session = open_session(&mut http).to_string();
    let incr = json!(["INCR", "piped"]);
    let calls = json!({"pipeline": [incr, ["LPOP", "piped"], [incr, incr], ["GET"], incr]});
    for _ in 0..2 {
        let headers = [("Warlock-Session", &*session), ("Warlock-Serial", "1")];
        let all = http.request("POST", PATH, &headers, calls.to_string().as_bytes()).json();
        let [first, failed, list, refused, late] =
            &all["outcomes"].as_array().expect("it is a list")[..]
        else {
            panic!("{all}");
        };
        assert_eq!([first, list], [&json!({"result": 1}), &json!({"results": [2, 3]})]);
        assert!(failed["error"]["code"] == "WRONGTYPE" && refused["problem"]["status"] == 400);
        assert_eq!(late["problem"]["expected"], 4, "{all}");
    }
    let reads = run(&mut http, json!({"pipeline": [["GET"], ["GET", "piped"]]})).json();
    assert_eq!(reads["outcomes"][1], json!({"result": "3"}));
}

pub(super) fn renewals_pass_a_pause_in_each_wrapper(node: &Node) {
    let (mut http, mut client) = (node.gateway(), node.connect());
    let session = open_session(&mut http);
    let token = client.text(&["LOCK.ACQUIRE", "blocklist", "me", "PX", "600000"]);
    client.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    for command in [
        json!(["SESSION.RENEW", session]),
        json!(["SESSION.ONCE", session, 1, "LOCK.EXTEND", "blocklist", token, 600_000]),
        json!(["LOCK.GUARD", "blocklist", token, "SESSION.RENEW", session]),
        json!([["SESSION.RENEW", session], ["LOCK.EXTEND", "blocklist", token, 600_000]]),
    ] {
        let reply = run(&mut http, command).assert_status(200).json();
        assert_eq!(reply.get("error"), None);
    }
    client.ok(&["CLIENT", "UNPAUSE"]);
}

pub(super) fn the_status_tells_whether_it_was_executed(node: &Node) {
    let (mut http, mut client) = (node.gateway(), node.connect());
    let script = |end: &str| json!(["EVAL", format!("redis.call('INCR', 'runs') {end}"), 0]);
    let stored =
        client.text(&["SCRIPT", "LOAD", "redis.call('INCR', 'runs') error({err='OOM x'})"]);
    let executed = [
        (script("error('boom')"), "ERR"),
        (script("return redis.pcall('LOCK.CHECK', 'l', 1)"), "FENCED"),
        (script("return redis.error_reply('CLUSTERDOWN made up')"), "CLUSTERDOWN"),
        (json!(["EVALSHA", stored, 0]), "OOM"),
        (json!([["LPUSH", "n", 1], ["INCR", "runs"]]), "WRONGTYPE"),
    ];
    let runs = executed.len().to_string();
    for (command, code) in executed {
        assert_eq!(run(&mut http, command).assert_status(500).json()["error"]["code"], code);
    }
    for (command, status, code) in [
        (json!(["LPUSH", "n", 1]), 409, "WRONGTYPE"),
        (json!(["NONSENSE"]), 400, "ERR"),
        (script("is no Lua"), 400, "ERR"),
        (json!(["EVAL", "return 1", 2]), 400, "ERR"),
        (json!(["EVAL", "return 1"]), 400, "ERR"),
        (json!(["FCALL", "missing", 0]), 400, "ERR"),
        (json!(["EVALSHA", "0".repeat(40), 0]), 404, "NOSCRIPT"),
        (json!(["LOCK.GUARD", "l", 1, "EVALSHA", stored, 0]), 409, "FENCED"),
        (json!([["INCR", "runs"], ["GET"]]), 400, "ERR"),
    ] {
        run(&mut http, command).assert_problem(status, code);
    }
    assert_eq!(run(&mut http, json!([["INCR", "runs"], ["GET"]])).json()["index"], 1);
    assert_eq!(client.text(&["GET", "runs"]), runs);
}

pub(super) fn no_command_changes_or_holds_up_a_shared_connection(node: &Node) {
    let (mut http, mut waiter) = (node.gateway(), node.gateway());
    for command in [
        json!(["select", 1]),
        json!(["POST", "/"]),
        json!([["SET", "queue", 1], ["EXEC"], ["MULTI"]]),
        json!(["SESSION.ONCE", 1, 1, "LOCK.GUARD", "l", 1, "SUBSCRIBE", "c"]),
    ] {
        run(&mut http, command).assert_problem(400, "command-refused");
    }
    waiter.send("POST", PATH, &[], br#"["BLPOP", "queue", 0]"#).expect("it is connected");
    eventually("the request waits", || {
        let info = run(&mut http, json!(["INFO", "clients"])).text();
        info.contains("blocked_clients:1").then_some(()).ok_or(info)
    });
    run(&mut http, json!(["RPUSH", "queue", "a"])).assert_status(200);
    assert_eq!(waiter.receive().expect("it is served").json(), json!({"result": ["queue", "a"]}));
}

pub(super) fn a_serial_is_used_exactly_by_a_200(node: &Node) {
    let mut http = node.gateway();
    let session = open_session(&mut http).to_string();
    let mut call = |serial: u64, command: &Json| {
        let headers = [("Warlock-Session", &*session), ("Warlock-Serial", &*serial.to_string())];
        http.request("POST", PATH, &headers, command.to_string().as_bytes())
    };
    let (mut serial, increment) = (1, json!(["INCR", "once"]));
    for (command, status) in [
        (increment.clone(), 200),
        (json!(["NONSENSE"]), 400),
        (json!(["INCR"]), 400),
        (json!(["PING"]), 400),
        (json!(["EVALSHA", "0".repeat(40), 0]), 404),
        (json!([increment, increment]), 200),
        (json!([increment, ["INFO"]]), 400),
        (json!([increment, ["GET"]]), 400),
        (json!(["LPUSH", "once", 1]), 200),
        (json!(["EVAL", "redis.call('INCR', 'once') error('boom')", 0]), 200),
        (increment.clone(), 200),
    ] {
        let (first, second) = (call(serial, &command), call(serial, &command));
        assert_eq!(first.assert_status(status).json(), second.json(), "{command}");
        serial += u64::from(status == 200);
        assert_eq!(call(99, &increment).assert_status(409).json()["expected"], serial, "{command}");
    }
    call(serial - 1, &json!(["DECR", "once"])).assert_problem(409, "MISMATCH");
    let repeated = ["SESSION.ONCE", &session, &(serial - 1).to_string(), "INCR", "once"];
    assert_eq!(node.connect().text(&repeated), "5");
    assert_eq!(run(&mut http, json!(repeated)).json(), json!({"result": 5}));
    let half = http.request("POST", PATH, &[("Warlock-Serial", "1")], br#"["INCR", "once"]"#);
    half.assert_problem(400, "invalid-request");
    send(&mut http, "DELETE", &format!("/v1/sessions/{session}")).assert_status(204);
    assert_eq!(run(&mut http, json!(repeated)).assert_status(504).json()["final"], true);
    assert_eq!(http.get("/v1/keys/once").text(), "5");
}

pub(super) fn a_list_without_the_right_to_multi_executes_nothing(node: &Node) {
    for (name, rules) in [("a", "~* +incr"), ("b", "~* +incr +exec"), ("c", "~* +incr +multi")] {
        let mut http = user(node, name, rules);
        run(&mut http, json!([["INCR", name], ["INCR", name]])).assert_problem(403, "NOPERM");
        assert_eq!(run(&mut http, json!(["INCR", name])).json(), json!({"result": 1}));
    }
}

/// A new command that fails here needs its name in the gateway's `treatment.rs`.
#[test]
fn only_commands_on_data_that_never_wait_share_a_connection() {
    for spec in command_table().iter().flat_map(|it| [it].into_iter().chain(it.subcommands)) {
        let words: Vec<_> = spec.name.split('|').chain(["BLOCK"]).collect();
        let is_on_data = !matches!(spec.class, Class::Connection(_));
        let treatment = Treatment::of(&words);
        if spec.is_subscription() {
            assert_eq!(treatment, Treatment::Refused, "{}", spec.name);
        } else if spec.has_flag(Flag::Blocking) || !is_on_data {
            let harmless = ["echo", "lock.commit", "lock.getkeys", "lock.readcommands", "ping"];
            let is_harmless = harmless.contains(&spec.name);
            assert!(treatment != Treatment::Shared || is_harmless, "{}", spec.name);
        }
    }
}

#[track_caller]
fn run(http: &mut Http, command: Json) -> Response {
    http.json("POST", PATH, &command)
}
