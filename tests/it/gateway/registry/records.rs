//! What becomes of records: unusual content, limits, and their end.

use std::fs;
use std::process::Command;

use serde_json::json;
use warlock_tests::{Client, Cluster, Http, Process, done, eventually, warlockd};

use super::{assert_message, data_object, encoded, hyperty, ids, registry};

#[test]
fn any_id_and_any_field_is_kept_exactly() {
    let cluster = registry(1).set("registry.expires_max", "60").start();
    let mut http = cluster.node(1).gateway();
    for id in ["hy", "hyperty", "url", "a/b?c#d%2F+ e", "\"\\\t\n\0", "\u{e9}\u{1f600}", "*"] {
        let (at, user) = (encoded(id), format!("/hyperty/user/{}", encoded(id)));
        http.json("PUT", &format!("{user}/{at}"), &hyperty(json!({"guid": id}))).assert_status(200);
        http.json("PUT", &format!("/hyperty/url/{at}"), &json!({})).assert_status(200);
        let found = http.get(&format!("{user}/{at}")).json();
        assert_eq!([&found["hypertyID"], &found["userID"], &found["guid"]], [id; 3]);
        assert_eq!(found["expires"], 60);
        for path in [format!("{user}/hy?resources=chat"), format!("/hyperty/guid/{at}"), user] {
            assert_eq!(http.get(&path).json(), json!({id: found}), "{path}");
        }
        assert_eq!(http.get("/registry/updated").json(), json!({id: found}));
    }

    let path = "/hyperty/user/user%3A%2F%2Fexample.org%2Fana/a";
    http.json("PUT", path, &hyperty(json!({"guid": "old"}))).assert_status(200);
    let first = http.get(path).json();
    let unknown = r#""x":[[],{},null,123456789012345678901234567890,0.10,"\u00e9\n"]"#;
    let body = format!(r#"{{{unknown}, "guid": "new", "userID": "eve", "startingTime": 1}}"#);
    http.request("PUT", "/hyperty/url/a", &[], body.as_bytes()).assert_status(200);
    http.json("PUT", "/hyperty/url/a", &json!({})).assert_status(200);
    assert!(http.get(path).assert_status(200).text().contains(unknown));
    http.get("/hyperty/guid/old").assert_status(404);
    for path in ["/hyperty/guid/new", "/hyperty/email/ana@example.org"] {
        assert_eq!(ids(&http.get(path)), ["a"]);
    }
    let replaced = eventually("a second has passed", || {
        http.json("PUT", path, &hyperty(json!({}))).assert_status(200);
        let now = http.get(path).json();
        if now["lastModified"] == first["lastModified"] { Err(now.to_string()) } else { Ok(now) }
    });
    assert_eq!((&replaced["startingTime"], replaced.get("x")), (&first["startingTime"], None));
    http.get("/hyperty/guid/new").assert_status(404);

    http.get("/registry/updated");
    http.json("PUT", "/hyperty/dataobject/a", &data_object(json!({}))).assert_status(200);
    for path in ["/hyperty/url/a", "/dataobject/url/a"] {
        http.json("PUT", path, &json!({})).assert_status(200);
    }
    for (field, more) in [("hypertyID", Some("true")), ("url", None)] {
        let response = http.get("/registry/updated");
        assert_eq!(response.json()["a"][field], "a");
        assert_eq!(response.header("warlock-more"), more);
    }
}

#[test]
fn a_full_node_takes_keep_alives_and_a_large_record_stays_out_of_the_log() {
    let cluster = registry(1).start();
    let (node, path) = (cluster.node(1), "/hyperty/user/u/a");
    let (mut http, mut resp) = (node.gateway(), node.connect());
    let large = hyperty(json!({"photo": "A".repeat(5_000_000)}));
    assert_message(&http.json("PUT", path, &large), 413, "at most");
    assert!(node.metric("warlock_wal_written_bytes_total").unwrap() < 1e6);
    http.json("PUT", path, &hyperty(json!({}))).assert_status(200);
    http.json("PUT", "/hyperty/url/a", &json!({"runtime": null, "guid": "g"})).assert_status(200);
    resp.ok(&["SETRANGE", "other", "6000000", "x"]);
    resp.ok(&["CONFIG", "SET", "maxmemory", "5mb"]);
    assert_ne!(http.json("PUT", "/hyperty/user/u/b", &hyperty(json!({}))).status, 200);
    http.request("PUT", "/hyperty/url/a", &[], b"").assert_status(200);
    let found = http.get(path).json();
    assert_eq!([&found["status"], &found["runtime"], &found["guid"]], ["live", "r", "g"]);
}

#[test]
fn the_consumer_of_changes_is_told_of_a_restore_once() {
    let mut cluster = registry(1).start();
    let missed = |cluster: &Cluster, key| {
        let headers = [("Idempotency-Key", key)];
        let response = cluster.node(1).gateway().request("GET", "/registry/updated", &headers, b"");
        response.assert_status(200).header("warlock-missed").is_some()
    };
    assert!(!missed(&cluster, "first"));
    let backup = cluster.directory().join("backup").display().to_string();
    let node = cluster.node_mut(1);
    done(node, &["backup", &backup]);
    node.terminate();
    fs::remove_dir_all(&node.data).unwrap();
    let mut restore = Command::new(warlockd());
    let restored = Process::run(restore.args(["restore", &backup, "--config"]).arg(&node.settings));
    assert_eq!(restored.code, Some(0), "{}", restored.log);
    node.start();
    cluster.await_ready();
    assert_eq!(["a", "a", "b"].map(|key| missed(&cluster, key)), [true, true, false]);
}

#[test]
fn what_exceeds_a_limit_is_refused_with_a_message() {
    let cluster = registry(1).start();
    let node = cluster.node(1);
    let (mut http, mut resp) = (node.gateway(), node.connect());
    let (path, plain) = ("/hyperty/user/u/a", hyperty(json!({})));
    for body in ["", "[]", "{", &format!("{{\"x\":{}{}}}", "[".repeat(70), "]".repeat(70))] {
        assert_message(&http.request("PUT", path, &[], body.as_bytes()), 400, "the body");
    }
    assert_message(&http.get("/hyperty/url/%FF"), 400, "UTF-8");
    assert_message(&http.request("POST", path, &[], b""), 405, "POST");
    assert_message(&node.gateway().request("PUT", path, &[], &vec![b' '; 9 << 20]), 413, "body");
    assert_message(&node.gateway().request("GET", path, &[("Host", "a.test")], b""), 421, "a.test");

    http.json("PUT", path, &hyperty(json!({"x": ""}))).assert_status(200);
    let stored = resp.text(&["GET", "registry:hyperty:a"]);
    let room = (64 << 10) - stored.split_once('\n').unwrap().1.len();
    http.json("PUT", "/hyperty/url/a", &json!({"x": "x".repeat(room)})).assert_status(200);
    let response = http.json("PUT", "/hyperty/url/a", &json!({"x": "x".repeat(room + 1)}));
    assert_message(&response, 413, "65536 bytes");

    pad(&mut resp, "registry:user:u", 9998);
    http.json("PUT", "/hyperty/user/u/b", &plain).assert_status(200);
    assert_message(&http.json("PUT", "/hyperty/user/u/c", &plain), 409, "10000 hyperties");
    http.json("PUT", "/hyperty/user/u/b", &plain).assert_status(200);
    assert_eq!(ids(&http.get("/hyperty/user/u")), ["a", "b"]);
    pad(&mut resp, "registry:user:u", 9999);
    assert_message(&http.get("/hyperty/user/u"), 422, "10000 records");
    let copy = "for i = 1, ARGV[1] do redis.call('COPY', KEYS[1], 'registry:hyperty:' .. i) end";
    pad(&mut resp, "registry:guid:g", 300);
    for (copies, status) in [("255", 408), ("256", 422)] {
        resp.ok(&["EVAL", copy, "1", "registry:hyperty:a", copies]);
        http.get("/hyperty/guid/g").assert_status(status);
    }

    resp.ok(&["CONFIG", "SET", "maxmemory-policy", "volatile-lru"]);
    assert_message(&http.json("PUT", "/hyperty/user/v/d", &plain), 503, "noeviction");
    resp.ok(&["CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", "2mb"]);
    assert_message(&http.json("PUT", "/hyperty/user/v/d", &plain), 503, "memory");
    assert_eq!(resp.text(&["EXISTS", "registry:user:v", "registry:hyperty:d"]), "0");
    http.request("DELETE", path, &[], b"").assert_status(200);
}

/// Lists the ids from 1 to `count` in an index.
fn pad(resp: &mut Client, index: &str, count: usize) {
    let script = "for i = 1, ARGV[1] do redis.call('HSET', KEYS[1], i, '') end";
    resp.ok(&["EVAL", script, "1", index, &count.to_string()]);
}

#[test]
fn many_changes_are_read_in_steps_and_come_in_one_reply() {
    let cluster = registry(1).start();
    let (node, count) = (cluster.node(1), 600);
    let mut http = node.gateway();
    for id in 0..count {
        let record = hyperty(json!({}));
        http.json("PUT", &format!("/hyperty/user/u{id}/h{id}"), &record).assert_status(200);
        http.json("PUT", &format!("/hyperty/url/h{id}"), &json!({})).assert_status(200);
    }
    node.connect().ok(&["CONFIG", "RESETSTAT"]);
    for _ in 0..2 {
        let response = http.request("GET", "/registry/updated", &[("Idempotency-Key", "k")], b"");
        assert_eq!((ids(&response).len(), response.header("warlock-more")), (count, None));
    }
    assert_eq!(ids(&http.get("/registry/updated")).len(), 0);
    let info = node.connect().text(&["INFO", "commandstats"]);
    let calls = info.split("cmdstat_evalsha:calls=").nth(1).and_then(|it| it.split(',').next());
    assert!(calls.unwrap().parse::<u32>().unwrap() > 6, "{info}");
}

#[test]
fn changes_that_the_feed_has_dropped_are_reported_as_missed() {
    let cluster = registry(1).start();
    let (mut http, mut resp) = (cluster.node(1).gateway(), cluster.node(1).connect());
    let feed = "FEED.CREATE registry:changes PREFIX registry:status: VALUES MAXLEN 10";
    resp.ok(&Vec::from_iter(feed.split(' ')));
    let updated = |http: &mut Http, key: &str| {
        let response = http.request("GET", "/registry/updated", &[("Idempotency-Key", key)], b"");
        (ids(response.assert_status(200)).concat(), response.header("warlock-missed").is_some())
    };
    let keep_alive = |http: &mut Http, id: &str, times: usize| {
        for _ in 0..times {
            http.json("PUT", &format!("/hyperty/url/{id}"), &json!({})).assert_status(200);
        }
    };
    assert_eq!(updated(&mut http, "0"), (String::new(), false));
    for id in ["a", "b", "c"] {
        http.json("PUT", &format!("/hyperty/user/u/{id}"), &hyperty(json!({}))).assert_status(200);
    }
    keep_alive(&mut http, "a", 1);
    assert_eq!(updated(&mut http, "1"), ("a".to_owned(), false));
    keep_alive(&mut http, "b", 1);
    assert_eq!(updated(&mut http, "1"), ("a".to_owned(), false));
    assert_eq!(updated(&mut http, "0"), (String::new(), false));
    keep_alive(&mut http, "b", 20);
    keep_alive(&mut http, "c", 1);
    assert_eq!(updated(&mut http, "2"), ("c".to_owned(), true));
    assert_eq!(updated(&mut http, "3"), (String::new(), false));
    resp.ok(&["FLUSHALL"]);
    assert_eq!(updated(&mut http, "4"), (String::new(), true));
    assert_eq!(updated(&mut http, "5"), (String::new(), false));
    // This registration leaves no entry, so the next one is a change.
    let silent = hyperty(json!({"status": "disconnected"}));
    http.json("PUT", "/hyperty/user/u/d", &silent).assert_status(200);
    keep_alive(&mut http, "d", 1);
    assert_eq!(updated(&mut http, "6"), ("d".to_owned(), false));
}

#[test]
fn a_hyperty_that_returns_after_its_deletion_is_reported_and_found_without_its_port() {
    const PATH: &str = "/hyperty/user/user%3A%2F%2Fex.org%3A8443%2Fjo/a";
    let cluster = registry(1).start();
    let mut http = cluster.node(1).gateway();
    let updated = |http: &mut Http, key: &str| {
        let response = http.request("GET", "/registry/updated", &[("Idempotency-Key", key)], b"");
        response.assert_status(200).json()["a"]["status"].take()
    };
    let live = hyperty(json!({"status": "live"}));
    http.json("PUT", PATH, &live).assert_status(200);
    assert!(updated(&mut http, "0").is_null());
    http.request("DELETE", PATH, &[], b"").assert_status(200);
    assert_eq!(updated(&mut http, "1"), "disconnected");
    http.json("PUT", PATH, &live).assert_status(200);
    assert_eq!([updated(&mut http, "2"), updated(&mut http, "2")], ["live"; 2]);
    assert!(updated(&mut http, "3").is_null());
    assert_eq!(ids(http.get("/hyperty/email/jo@ex.org").assert_status(200)), ["a"]);
}

/// The test calls the registry's script itself, to shorten the day.
#[test]
fn a_record_and_its_index_entries_go_without_a_request() {
    let script = include_str!("../../../../crates/warlock-apps/src/registry/scripts/write.lua");
    let cluster = registry(1).start();
    let (mut http, mut resp) = (cluster.node(1).gateway(), cluster.node(1).connect());
    let register = |resp: &mut Client, id: &str, user: &str| {
        let [record, status] = ["", "status:"].map(|it| format!("registry:{it}hyperty:{id}"));
        let owner = format!("\"{user}\"");
        let fields = format!("\"expires\"\t1\n\"userID\"\t{owner}\n\"guid\"\t\"g\"\n");
        let keys = ["EVAL", script, "3", &record, &status, "registry:changes"];
        let arguments = ["replace", "hyperty", id, &owner, "live", &fields, "200", "999", "9"];
        assert_eq!(resp.text(&[keys.as_slice(), &arguments].concat()), "changed");
    };
    register(&mut resp, "a", "ana@mail.org");
    let lasting = hyperty(json!({"guid": "g", "expires": 100}));
    http.json("PUT", "/hyperty/user/ana@mail.org/b", &lasting).assert_status(200);
    register(&mut resp, "c", "ana@mail.org");
    register(&mut resp, "d", "bob@mail.org");
    let left: i64 = resp.text(&["PTTL", "registry:hyperty:b"]).parse().unwrap();
    assert!((86_400_000..=86_500_000).contains(&left), "{left}");

    let indexes = ["hyperties", "user:ana@mail.org", "email:ana@mail.org", "guid:g"];
    eventually("only the lasting hyperty is left, and the feed", || {
        let lengths = indexes.map(|it| resp.text(&["HLEN", &format!("registry:{it}")]));
        let keys = resp.text(&["DBSIZE"]);
        if lengths == ["1"; 4] && keys == "7" { Ok(()) } else { Err(format!("{lengths:?} {keys}")) }
    });
    assert_eq!(http.get("/live").json()["Hyperties_stored"], "1");
    http.request("DELETE", "/hyperty/user/ana@mail.org/b", &[], b"").assert_status(200);
    assert_eq!(resp.text(&["DBSIZE"]), "1");
}

#[test]
fn look_ups_take_no_slot_of_the_log() {
    let cluster = registry(1).start();
    let (node, mut http) = (cluster.node(1), cluster.node(1).gateway());
    http.json("PUT", "/hyperty/user/u/a", &hyperty(json!({"guid": "g"}))).assert_status(200);
    let before = node.digest().unwrap().0;
    for path in ["/hyperty/user/u", "/hyperty/guid/g", "/hyperty/url/a", "/live"].repeat(100) {
        http.get(path).assert_status(200);
    }
    let slots = node.digest().unwrap().0 - before;
    assert!(slots < 50, "{slots} slots for 400 look-ups");
}
