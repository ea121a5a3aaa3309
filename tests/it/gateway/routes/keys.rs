//! Keys, their conditions and their listing.

use std::thread;

use serde_json::{Value as Json, json};
use warlock_tests::{Http, Node, Response, eventually};

use super::{open_session, send, user};

pub(super) fn listings_have_each_key_once(node: &Node) {
    let (mut http, mut client) = (node.gateway(), node.connect());
    let wanted: Vec<_> = (0..25).map(|it| format!("[a]*?\\ {it:02}")).collect();
    let others = (0..2000).map(|it| format!("a{it}? {it}"));
    let pairs = wanted.iter().cloned().chain(others).flat_map(|key| [key, "v".to_owned()]);
    let words: Vec<_> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
    client.ok(&words.iter().map(String::as_str).collect::<Vec<_>>());
    let (mut listed, mut cursor, mut pages) = (Vec::new(), json!(""), 0);
    while let Json::String(start) = cursor {
        let path = format!("/v1/keys?prefix=%5Ba%5D*?%5C+&limit=10&cursor={start}");
        let mut page = http.get(&path).assert_status(200).json();
        let keys: Vec<String> = serde_json::from_value(page["keys"].take()).expect("strings");
        assert!(keys.len() <= 10 && keys.is_sorted(), "{keys:?}");
        listed.extend(keys);
        (cursor, pages) = (page["cursor"].take(), pages + 1);
    }
    listed.sort();
    assert_eq!((listed, pages), (wanted, 3));
    assert_eq!(http.get("/v1/keys?prefix=z").json(), json!({"keys": [], "cursor": null}));
    for query in ["cursor=null", "limit=0", "limit=10001", "prefix=a&prefix=b", "suffix=a"] {
        http.get(&format!("/v1/keys?{query}")).assert_problem(400, "invalid-request");
    }
}

pub(super) fn names_and_values_are_any_bytes(node: &Node) {
    let (mut http, mut client) = (node.gateway(), node.connect());
    let html = [("Content-Type", "text/html")];
    for (path, value) in [("/v1/keys/b/%FF%00", &b"<html>\xff\r\n"[..]), ("/v1/keys/b//+%2F/", b"")]
    {
        let written = http.request("PUT", path, &html, value);
        let (read, head) = (http.get(path), send(&mut http, "HEAD", path));
        assert_eq!((written.status, read.status, &read.body[..]), (204, 200, value));
        assert_eq!(read.header("content-type"), Some("application/octet-stream"));
        assert_eq!(head.header("content-length"), Some(&*value.len().to_string()));
        assert_eq!([tag(&written), tag(&head)], [tag(&read), tag(&read)]);
    }
    assert_eq!(
        http.get("/v1/keys?prefix=b/").json()["keys"],
        json!(["b//+//", {"base64": "Yi//AA=="}])
    );
    assert_eq!(client.text(&["EXISTS", "b//+//"]), "1");
    send(&mut http, "DELETE", "/v1/keys/b/%ff%00").assert_status(204);
    send(&mut http, "DELETE", "/v1/keys/b/%ff%00").assert_problem(404, "not-found");
    client.ok(&["RPUSH", "list", "a"]);
    http.get("/v1/keys/list").assert_problem(409, "WRONGTYPE");
    for path in ["/v1/keys/", "/v1/keys/100%", "/v1/keys/list?raw"] {
        http.get(path).assert_problem(400, "invalid-request");
    }
}

pub(super) fn a_key_has_a_ttl_or_a_session(node: &Node) {
    let (mut http, mut client) = (node.gateway(), node.connect());
    send(&mut http, "PUT", "/v1/keys/timed?ttl=1000").assert_status(204);
    let left: u64 = client.text(&["TTL", "timed"]).parse().expect("a number");
    assert!((500..=1000).contains(&left), "{left}");
    send(&mut http, "PUT", "/v1/keys/timed?ttl=1ms").assert_status(204);
    eventually("the key expires", || {
        (http.get("/v1/keys/timed").status == 404).then_some(()).ok_or_else(String::new)
    });
    let session = open_session(&mut http);
    let path = format!("/v1/keys/attached?session={session}");
    for faulty in [&format!("{path}&ttl=1s"), "/v1/keys/attached?tll=1s", "/v1/keys/attached?ttl=0"]
    {
        send(&mut http, "PUT", faulty).assert_problem(400, "invalid-request");
    }
    let once = [("Warlock-Session", &*session.to_string()), ("Warlock-Serial", "1")];
    http.request("PUT", "/v1/keys/attached", &once, b"").assert_problem(400, "invalid-request");
    http.get("/v1/keys/attached").assert_status(404);
    let first = tag(&send(&mut http, "PUT", "/v1/keys/attached"));
    http.request("PUT", &path, &[("If-Match", &first)], b"").assert_status(204);
    send(&mut http, "DELETE", &format!("/v1/sessions/{session}")).assert_status(204);
    http.get("/v1/keys/attached").assert_status(404);
    send(&mut http, "PUT", &path).assert_problem(404, "NOSESSION");
}

pub(super) fn conditions_follow_the_standard(node: &Node) {
    const PATH: &str = "/v1/keys/conditional";
    let mut http = node.gateway();
    let other = tag(&http.request("PUT", PATH, &[], b"other"));
    let own = tag(&http.request("PUT", PATH, &[], b"old"));
    let (both, weak) = (format!("{other}, {own}"), format!("W/{own}"));
    let (required, forbidden) = ("If-Match", "If-None-Match");
    // The statuses of GET, PUT and DELETE if the key exists, and if it does not.
    for (headers, present, absent) in [
        (&[(required, "*")][..], [200, 204, 204], [404, 412, 412]),
        (&[(required, &own)], [200, 204, 204], [404, 412, 412]),
        (&[(required, &both)], [200, 204, 204], [404, 412, 412]),
        (&[(required, &other)], [412, 412, 412], [404, 412, 412]),
        (&[(required, &weak)], [412, 412, 412], [404, 412, 412]),
        (&[(required, "\"nonsense\"")], [412, 412, 412], [404, 412, 412]),
        (&[(forbidden, "*")], [304, 412, 412], [404, 201, 404]),
        (&[(forbidden, &weak)], [304, 412, 412], [404, 204, 404]),
        (&[(forbidden, &other)], [200, 204, 204], [404, 204, 404]),
        (&[(required, "*"), (forbidden, &both)], [304, 412, 412], [404, 412, 412]),
    ] {
        for (before, statuses) in [(Some("old"), present), (None, absent)] {
            for (method, status) in ["GET", "PUT", "DELETE"].into_iter().zip(statuses) {
                let prepare = if before.is_some() { "PUT" } else { "DELETE" };
                http.request(prepare, PATH, &[], before.unwrap_or_default().as_bytes());
                let value = (method == "PUT").then_some("new");
                let response = http.request(method, PATH, headers, value.unwrap_or("").as_bytes());
                let after = if method != "GET" && status < 300 { value } else { before };
                let found = Some(http.get(PATH)).filter(|it| it.status == 200).map(|it| it.text());
                let case = format!("{method} {headers:?} on {before:?}: {response:?}");
                assert_eq!((response.status, found.as_deref()), (status, after), "{case}");
            }
        }
    }
}

/// Half of the writers name two tags, which the gateway judges itself.
pub(super) fn concurrent_conditional_writes_lose_nothing(node: &Node) {
    const PATH: &str = "/v1/keys/counter";
    let add_five = |mut http: Http, further: &str| {
        let mut added = 0;
        while added < 5 {
            let old = http.get(PATH);
            let new = (old.text().parse::<u32>().expect("a number") + 1).to_string();
            let condition = tag(&old) + further;
            let response = http.request("PUT", PATH, &[("If-Match", &condition)], new.as_bytes());
            assert!([204, 412].contains(&response.status), "{response:?}");
            added += u32::from(response.status == 204);
        }
    };
    node.gateway().request("PUT", PATH, &[], b"0").assert_status(204);
    thread::scope(|scope| {
        for further in ["", ", \"0123456789abcdef\""].repeat(2) {
            let http = node.gateway();
            scope.spawn(move || add_five(http, further));
        }
    });
    assert_eq!(node.gateway().get(PATH).text(), "20");
}

pub(super) fn conditions_need_no_further_rights(node: &Node) {
    const PATH: &str = "/v1/keys/own:k";
    let mut http = user(node, "plain", "~own:* +set +del");
    let first = tag(&http.request("PUT", PATH, &[("If-None-Match", "*")], b"1"));
    let second = tag(&http.request("PUT", PATH, &[("If-Match", &first)], b"2"));
    assert_eq!(second, format!("\"{}\"", node.connect().text(&["DIGEST", "own:k"])));
    http.request("DELETE", PATH, &[("If-Match", &first)], b"").assert_status(412);
    http.request("DELETE", PATH, &[("If-Match", &second)], b"").assert_status(204);
    node.gateway().get(PATH).assert_status(404);
    let foreign = http.request("DELETE", "/v1/keys/counter", &[("If-Match", &second)], b"");
    foreign.assert_problem(403, "NOPERM");
}

#[track_caller]
fn tag(response: &Response) -> String {
    response.header("etag").unwrap_or_else(|| panic!("no tag: {response:?}")).to_owned()
}
