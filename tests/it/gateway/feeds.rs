//! Feeds as server-sent events.

use serde_json::json;
use warlock_tests::{Client, Cluster, Event, Events, Http, Node, eventually};

use super::logins::{add_app, app, bearer, close, token};

const FEED: &str = "/v1/feeds/app:feed";

fn create(resp: &mut Client, length: &str) {
    resp.ok(&["FEED.CREATE", "app:feed", "PREFIX", "app:", "VALUES", "MAXLEN", length]);
}

fn one_node() -> Cluster {
    Cluster::builder().nodes(1).with_gateway().start()
}

#[track_caller]
fn follow(http: Http, query: &str) -> Events {
    let events = http.events(&format!("{FEED}{query}"), &[]).expect("a response");
    assert_eq!(
        events.response.assert_status(200).header("content-type"),
        Some("text/event-stream")
    );
    events
}

fn resume(node: &Node, id: &str) -> Events {
    follow(node.gateway().with_header("Last-Event-ID", id), "?after=0")
}

/// The next change or reset, or `None` at the end of the stream.
#[track_caller]
fn change(events: &mut Events) -> Option<Event> {
    std::iter::from_fn(|| events.receive().expect("no broken stream"))
        .find(|it| !it.data.is_empty() && it.event != "position")
}

#[track_caller]
fn key(events: &mut Events) -> String {
    let event = change(events).expect("the stream goes on");
    if event.event == "reset" {
        event.event
    } else {
        event.json()["key"].as_str().expect("a key").into()
    }
}

fn await_readers(resp: &mut Client, count: usize) {
    eventually("the readers wait", || {
        let info = resp.text(&["INFO", "clients"]);
        if info.contains(&format!("blocked_clients:{count}\r")) { Ok(()) } else { Err(info) }
    });
}

#[test]
fn the_first_position_comes_as_an_event_and_text_as_ascii() {
    let cluster = one_node();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    create(&mut resp, "100");
    let first = follow(node.gateway(), "").receive().unwrap().unwrap();
    let of_package = node.gateway().with_header("X-Requested-With", "warlock-web");
    let silent = follow(of_package, "").receive().unwrap().unwrap();
    assert_eq!((&silent.id, &*silent.data), (&first.id, ""));
    assert_eq!((&*first.event, &first.json()["position"]), ("position", &json!(first.id)));
    let text = "Z\u{fc}rich\u{2028}";
    resp.ok(&["SET", "app:city", text]);
    let missed = change(&mut resume(node, &first.id)).unwrap();
    assert!(missed.data.is_ascii() && missed.json()["value"] == text, "{missed:?}");
}

#[test]
fn an_event_source_is_not_told_to_give_up_by_a_node_that_will_serve_later() {
    let mut cluster = Cluster::builder().with_gateway().prepare();
    cluster.node_mut(1).start();
    let connect = || Http::connect(cluster.node(1).gateway_address()).map_err(|it| it.to_string());
    eventually("the gateway listens", connect).get(FEED).assert_status(503);
    let response = connect().unwrap().with_header("Accept", "text/event-stream").get(FEED);
    assert_eq!(response.assert_status(200).header("content-type"), Some("text/event-stream"));
    assert!(response.text().starts_with("retry: 1000\n\n: {"), "{response:?}");
}

#[test]
fn followers_share_a_reader_and_start_where_they_ask() {
    let cluster = one_node();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    resp.ok(&["XADD", "plain", "*", "a", "b"]);
    resp.ok(&["SET", "text", "x"]);
    for name in ["app:feed", "plain", "text"] {
        node.gateway().get(&format!("/v1/feeds/{name}")).assert_problem(404, "not-found");
    }
    create(&mut resp, "100");
    for query in ["?after=x", "?events=", "?since=0", "?events=set,delete", "?after=0&after=0"] {
        node.gateway().get(&format!("{FEED}{query}")).assert_problem(400, "invalid-request");
    }
    resp.ok(&["SET", "app:old", "1"]);
    let mut all: Vec<_> = (0..50).map(|_| follow(node.gateway(), "")).collect();
    let start = all[0].receive().unwrap().unwrap();
    let mut oldest = follow(node.gateway(), "?after=0");
    let mut deletions = follow(node.gateway(), "?after=0&events=del,expired");
    await_readers(&mut resp, 1);

    let forged = "app:\n\nevent: reset\ndata: x";
    resp.ok(&["SET", forged, "line\r\n"]);
    resp.ok(&["DEL", "app:old"]);
    resp.ok(&["FLUSHALL"]);
    assert_eq!(change(&mut oldest).unwrap().id, start.id);
    all.extend([oldest, resume(node, &start.id)]);
    for events in &mut all {
        let event = change(events).unwrap();
        let slot = event.json()["slot"].as_u64().unwrap();
        assert_eq!(
            event.json(),
            json!({"key": forged, "event": "set", "slot": slot, "value": "line\r\n"})
        );
        assert_eq!([event.event, key(events), key(events)], ["", "app:old", "reset"]);
    }
    assert_eq!([key(&mut deletions), key(&mut deletions)], ["app:old", "reset"]);
    drop((all, deletions));
    await_readers(&mut resp, 0);

    resp.ok(&["FEED.CREATE", "a/b c", "PREFIX", ""]);
    node.gateway().events("/v1/feeds/a/b%20c", &[]).unwrap().response.assert_status(200);
}

#[test]
fn a_position_that_is_gone_gives_a_reset_and_the_stream_goes_on() {
    let mut cluster = one_node();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    create(&mut resp, "2");
    let mut live = follow(node.gateway(), "");
    let start = live.receive().unwrap().unwrap().id;
    resp.ok(&["MSET", "app:1", "1", "app:2", "2", "app:3", "3"]);
    assert_eq!(key(&mut live), "reset");
    let mut all = [live, resume(node, &start), resume(node, "99999999999999-0")];
    assert_eq!([key(&mut all[1]), key(&mut all[2])], ["reset"; 2]);
    assert_eq!(key(&mut follow(node.gateway(), "?after=0")), "app:2");
    resp.ok(&["SET", "app:4", "4"]);
    assert_eq!(all.each_mut().map(key), ["app:4"; 3]);
    // After a restore, a position of the lost history lies between two entries.
    let mut kept = follow(node.gateway(), "?after=0");
    let [third, fourth] = [(); 2].map(|()| change(&mut kept).unwrap().id);
    let [(_, number), (ms, _)] = [&third, &fourth].map(|id| id.split_once('-').unwrap());
    let lost = format!("{ms}-{number}");
    assert_eq!(key(&mut resume(node, &lost)), if lost == third { "app:4" } else { "reset" });
    assert_eq!(key(&mut resume(node, &format!("{third}99"))), "reset");

    resp.ok(&["MULTI"]);
    resp.ok(&["FEED.DROP", "app:feed"]);
    create(&mut resp, "2");
    resp.ok(&["EXEC"]);
    assert_eq!(all.each_mut().map(key), ["reset"; 3]);
    resp.ok(&["SET", "app:5", "5"]);
    assert_eq!(all.each_mut().map(key), ["app:5"; 3]);
    resp.ok(&["FEED.DROP", "app:feed"]);
    assert_eq!(all.each_mut().map(change), [None, None, None]);

    create(&mut resp, "2");
    let mut last = follow(node.gateway(), "");
    assert_eq!(cluster.node_mut(1).terminate().code, Some(0));
    assert_eq!(change(&mut last), None);
}

#[test]
fn a_follower_that_does_not_read_delays_nobody_and_catches_up() {
    let cluster = one_node();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    create(&mut resp, "1000");
    let [mut quick, mut slow] = [(); 2].map(|()| follow(node.gateway(), ""));
    // This is more than the sockets and the reader's tail hold.
    let (keys, value) =
        (Vec::from_iter((0..120).map(|it| format!("app:{it}"))), "x".repeat(60_000));
    for name in &keys {
        resp.ok(&["SET", name, &value]);
        assert_eq!(key(&mut quick), *name);
    }
    keys.iter().for_each(|name| assert_eq!(key(&mut slow), *name));
    resp.ok(&["SET", "app:last", "1"]);
    assert_eq!([key(&mut quick), key(&mut slow)], ["app:last"; 2]);
}

#[test]
fn a_commit_follows_each_transaction_and_never_divides_one() {
    let cluster = one_node();
    let (node, mut resp) = (cluster.node(1), cluster.node(1).connect());
    create(&mut resp, "10000");
    let live = follow(node.gateway(), "?commits=1&events=set");
    let sizes = [1, 15, 16, 700, 2];
    for size in sizes {
        let script = "for i = 1, ARGV[1] do redis.call('SET', 'app:' .. i, 'v', 'EX', 99) end";
        resp.text(&["EVAL", script, "0", &size.to_string()]);
    }
    for mut events in [live, follow(node.gateway(), "?commits=1&events=set&after=0")] {
        for size in sizes {
            let all = std::iter::from_fn(|| change(&mut events));
            assert_eq!(all.take_while(|it| it.event != "commit").count(), size);
        }
    }
}

#[test]
fn a_stream_ends_with_its_login_and_a_ticket_works_once() {
    let cluster = one_node();
    let node = cluster.node(1);
    let mut admin = close(node);
    create(&mut admin, "100");
    admin.ok(&["FEED.CREATE", "app:all", "PREFIX", ""]);
    node.gateway().get(FEED).assert_problem(401, "NOAUTH");
    app(node).get("/v1/feeds/app:all").assert_problem(403, "NOPERM");

    let mut holder = bearer(node, &token(&mut app(node), ""));
    let ticket = holder.request("POST", "/v1/tickets", &[], b"").assert_status(200).json();
    let ticket = ticket["ticket"].as_str().unwrap();
    bearer(node, &format!("Bearer {ticket}")).get(FEED).assert_problem(401, "invalid-token");
    let mut ticketed = follow(node.gateway(), &format!("?ticket={ticket}"));
    node.gateway().get(&format!("{FEED}?ticket={ticket}")).assert_problem(401, "invalid-token");
    let mut brief = follow(bearer(node, &token(&mut app(node), "?ttl=2s")), "");
    let mut lasting = follow(bearer(node, &token(&mut app(node), "")), "");
    admin.ok(&["SET", "app:1", "1"]);
    assert_eq!(key(&mut ticketed), "app:1");
    holder.request("DELETE", "/v1/login", &[], b"").assert_status(204);
    assert_eq!(change(&mut ticketed), None);
    while change(&mut brief).is_some() {}
    admin.ok(&["SET", "app:2", "2"]);
    assert_eq!([key(&mut lasting), key(&mut lasting)], ["app:1", "app:2"]);
    drop(lasting);

    for rule in ["resetkeys", "<secret", "off"] {
        let mut all =
            [app(node), bearer(node, &token(&mut app(node), ""))].map(|it| follow(it, ""));
        admin.ok(&["ACL", "SETUSER", "app", rule]);
        admin.ok(&["SET", "app:hidden", "1"]);
        assert_eq!(all.each_mut().map(change), [None, None], "{rule}");
        add_app(&mut admin);
    }
}

#[test]
fn no_change_is_missed_or_doubled_through_a_kill_of_the_master() {
    let mut cluster = Cluster::builder().with_gateway().start();
    let master = cluster.master();
    let [second, third] = cluster.others(master)[..] else { panic!("there are three nodes") };
    let mut resp = cluster.node(second).connect();
    create(&mut resp, "10000");
    let [mut doomed, mut survivor] =
        [master, second].map(|it| follow(cluster.node(it).gateway(), ""));
    let mut count = |to: usize| {
        let has_reached = |reply: String| reply.parse().is_ok_and(|it: usize| it >= to);
        while !has_reached(
            resp.call(&["INCR", "app:n"]).map(|it| warlock_tests::text(&it)).unwrap(),
        ) {}
    };
    count(50);
    let seen: Vec<_> = (0..20).map(|_| change(&mut doomed).unwrap()).collect();
    cluster.node_mut(master).kill();
    count(100);
    let mut resumed = resume(cluster.node(third), &seen[19].id);
    count(150);
    let whole: Vec<_> = (0..150).map(|_| change(&mut survivor).unwrap()).collect();
    let pieced: Vec<_> =
        seen.into_iter().chain((20..150).map(|_| change(&mut resumed).unwrap())).collect();
    assert_eq!(pieced, whole);
    for (number, event) in (1_u32..).zip(&whole) {
        assert_eq!(event.json()["value"], number.to_string());
    }
}
