//! `SESSION.CALL` and `LOCK.COMMIT` through `POST /v1/command`.

use serde_json::{Value as Json, json};
use warlock_tests::{Http, Node, Response};

use super::open_session;

const PATH: &str = "/v1/command";

pub(super) fn a_decided_call_has_a_result(node: &Node) {
    let mut http = node.gateway();
    let id = open_session(&mut http);
    let script = "return redis.error_reply('CLUSTERDOWN says the script')";
    for _ in 0..2 {
        let call = json!(["SESSION.CALL", id, 9, 1, 0, "INCR", "calls:n"]);
        assert_eq!(result(&mut http, call), json!([1]));
        let failed = result(&mut http, json!(["SESSION.CALL", id, 4, 1, 0, "LPOP", "calls:n"]));
        assert_eq!(failed[0]["error"]["code"], "WRONGTYPE");
        let own = result(&mut http, json!(["SESSION.CALL", id, 5, 1, 0, "EVAL", script, 0]));
        assert_eq!(own[0]["error"]["code"], "CLUSTERDOWN");
    }
    let pipeline = json!({"pipeline": [
        ["SESSION.CALL", id, 10, 1, 0, "INCR", "calls:n"],
        ["SESSION.CALL", id, 12, 1, 11, "INCR", "calls:n"],
        [["INCR", "calls:n"], ["SESSION.CALL", id, 13, 1, 10, "EXEC"]],
    ]});
    let outcomes = run(&mut http, pipeline).assert_status(200).json()["outcomes"].take();
    assert_eq!([&outcomes[0], &outcomes[2]], [&json!({"result": [2]}), &json!({"result": [[3]]})]);
    assert_eq!(outcomes[1]["problem"]["code"], "SERIAL");
}

pub(super) fn an_undecided_call_is_a_problem(node: &Node) {
    let mut http = node.gateway();
    let id = open_session(&mut http);
    let call = |serial, lowest, key| json!(["SESSION.CALL", id, serial, lowest, 0, "INCR", key]);
    assert_eq!(result(&mut http, call(5, 5, "calls:m")), json!([1]));
    run(&mut http, call(5, 5, "calls:other")).assert_problem(409, "MISMATCH");
    let late = run(&mut http, call(2, 2, "calls:m"));
    late.assert_problem(504, "NOREPLY");
    assert_eq!(late.json()["final"], true);
    let headers = [("Warlock-Session", &*id.to_string()), ("Warlock-Serial", "1")];
    let body = call(6, 5, "calls:m").to_string();
    http.request("POST", PATH, &headers, body.as_bytes()).assert_problem(400, "invalid-request");
    for refused in [
        json!(["SESSION.WATCH", id]),
        json!(["SESSION.CALL", id, 6, 5, 0, "EXEC"]),
        json!(["SESSION.CALL", id, 6, 5, 0, "SELECT", 1]),
        json!([["SESSION.CALL", id, 6, 5, 0, "EXEC"], ["INCR", "calls:m"]]),
    ] {
        run(&mut http, refused).assert_problem(400, "command-refused");
    }
    result(&mut http, json!(["SESSION.CLOSE", id]));
    run(&mut http, call(6, 5, "calls:m")).assert_problem(404, "NOSESSION");
    assert_eq!(result(&mut http, json!(["GET", "calls:m"])), "1");
}

pub(super) fn a_transaction_is_executed_once(node: &Node) {
    let mut http = node.gateway();
    let id = open_session(&mut http);
    let (incr, exec) = (["INCR", "calls:t"], |it| json!(["SESSION.CALL", id, it, 1, 0, "EXEC"]));
    for _ in 0..2 {
        let replies = result(&mut http, json!([incr, ["LPOP", "calls:t"], exec(1)]));
        assert!(replies[0][0] == 1 && replies[0][1]["error"]["code"] == "WRONGTYPE", "{replies}");
        let aborted = run(&mut http, json!([incr, ["GET"], exec(2)])).assert_status(200).json();
        assert_eq!(aborted["result"][0]["error"]["code"], "EXECABORT");
        assert!(aborted["error"]["code"] == "ERR" && aborted["error"]["index"] == 1, "{aborted}");
    }
    let mut other = super::user(node, "no-multi", "~* +@all -multi");
    let id = open_session(&mut other);
    let refused = run(&mut other, json!([incr, ["SESSION.CALL", id, 1, 1, 0, "EXEC"]]));
    assert!(refused.text().contains("NOPERM"), "{refused:?}");
    assert_eq!(result(&mut http, json!(["GET", "calls:t"])), "1");
}

pub(super) fn a_commit_tells_what_was_written(node: &Node, backend: &str) {
    let mut http = node.gateway();
    let id = open_session(&mut http);
    let acquire = json!(["LOCK.ACQUIRE", "calls:lock", "me", "SESSION", id]);
    let commit = |serial, token: &Json, second| {
        json!([
            "LOCK.COMMIT",
            id,
            serial,
            1,
            "calls:lock",
            token,
            "WRITE",
            2,
            "INCR",
            "calls:c",
            "WRITE",
            2,
            second,
            "calls:c"
        ])
    };
    let token = result(&mut http, acquire.clone());
    for _ in 0..2 {
        assert_eq!(result(&mut http, commit(1, &token, "INCR")), json!(["COMMITTED", [1, 2]]));
    }
    assert_eq!(result(&mut http, commit(2, &token, "INCR")), json!(["FENCED"]));
    let token = result(&mut http, acquire);
    let failed = result(&mut http, commit(3, &token, "LPOP"));
    let (outcome, error, value) = match backend {
        "redis" => ("PARTIAL", &failed[2][1], "3"),
        _ => ("ABORTED", &failed[2], "2"),
    };
    assert!(failed[0] == outcome && failed[1] == 2, "{failed}");
    assert_eq!(error["error"]["code"], "WRONGTYPE");
    assert_eq!(result(&mut http, json!(["GET", "calls:c"])), value);
}

pub(super) fn the_node_describes_commands(node: &Node) {
    let mut http = super::user(node, "locker", "~* +@lock +ping");
    assert_eq!(http.get("/v1/nodes").json()["feature_version"], warlock_store::FEATURE_VERSION);
    let reads = result(&mut http, json!(["LOCK.READCOMMANDS"]));
    let is_read = |name: &str| reads.as_array().expect("a list").contains(&name.into());
    assert!(is_read("get") && !is_read("set"));
    let keys = result(&mut http, json!(["LOCK.GETKEYS", "MSET", "a", 1, "b", 2]));
    assert_eq!(keys, json!(["a", "b"]));
    assert_eq!(
        run(&mut http, json!(["LOCK.GETKEYS", "KEYS", "*"])).json(),
        json!({"result": null})
    );
}

#[track_caller]
fn run(http: &mut Http, body: Json) -> Response {
    http.json("POST", PATH, &body)
}

#[track_caller]
fn result(http: &mut Http, body: Json) -> Json {
    run(http, body).assert_status(200).json()["result"].take()
}
