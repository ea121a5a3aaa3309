//! The registry under concurrent requests and while nodes are killed (D2, D3, D4, D6, D8).

use std::net::SocketAddr;
use std::sync::Barrier;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};
use std::{env, thread};

use serde_json::{Value as Json, json};
use warlock_support::seeds::size;
use warlock_tests::{Cluster, Http, Response, eventually};

use super::{hyperty, ids, registry};

/// A client that knows all nodes, and goes on to the next when one fails.
struct Roamer {
    addresses: Vec<SocketAddr>,
    connections: Vec<Option<Http>>,
    /// The index of the node in use.
    at: usize,
}

impl Roamer {
    fn new(cluster: &Cluster, at: usize) -> Self {
        let addresses = Vec::from_iter(cluster.nodes.iter().map(|node| node.gateway_address()));
        Self { connections: addresses.iter().map(|_| None).collect(), addresses, at }
    }

    /// One attempt. After a failure, the next goes to another node.
    fn attempt(&mut self, method: &str, path: &str, extra: Extra<'_>) -> Result<Response, String> {
        let place = self.at % self.addresses.len();
        let known = self.connections[place].take();
        let result = known.map_or_else(|| Http::connect(self.addresses[place]), Ok);
        let result = result.and_then(|mut http| {
            let body = extra.body.map(Json::to_string).unwrap_or_default();
            let response = http.try_request(method, path, extra.headers, body.as_bytes())?;
            self.connections[place] = Some(http);
            Ok(response)
        });
        self.at += usize::from(!result.as_ref().is_ok_and(|it| it.status < 500));
        result.map_err(|error| error.to_string())
    }

    /// Repeats a request until it has an answer.
    fn request(&mut self, method: &str, path: &str, extra: Extra<'_>) -> Response {
        eventually("a node answers", || {
            let response = self.attempt(method, path, extra)?;
            if [503, 504].contains(&response.status) { Err(response.text()) } else { Ok(response) }
        })
    }

    fn get(&mut self, path: &str) -> Response {
        self.request("GET", path, Extra::default())
    }

    #[track_caller]
    fn put(&mut self, path: &str, body: &Json) {
        self.request("PUT", path, Extra { body: Some(body), headers: &[] }).assert_status(200);
    }
}

/// What a request has besides its method and path.
#[derive(Clone, Copy, Default)]
struct Extra<'a> {
    body: Option<&'a Json>,
    headers: &'a [(&'a str, &'a str)],
}

/// Kills the master, and starts it again when there is another.
fn fail_over(cluster: &mut Cluster) {
    let master = cluster.master();
    cluster.node_mut(master).kill();
    cluster.master();
    cluster.node_mut(master).start();
    cluster.await_ready();
}

fn await_count(counter: &AtomicUsize, least: usize) {
    eventually("the clients make progress", || match counter.load(SeqCst) {
        count if count >= least => Ok(()),
        count => Err(format!("{count} of {least}")),
    });
}

/// Tells the clients to stop, also when the test fails.
struct Finish<'a>(&'a AtomicBool);

impl Drop for Finish<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// `WARLOCK_REGISTRY_ROUNDS=100000` makes it the full check.
#[test]
fn a_read_through_another_node_is_never_stale() {
    let rounds: usize = env::var("WARLOCK_REGISTRY_ROUNDS").map_or(600, |it| it.parse().unwrap());
    let mut cluster = registry(3).start();
    let (done, is_over) = (&AtomicUsize::new(0), &AtomicBool::new(false));
    thread::scope(|scope| {
        let _finish = Finish(is_over);
        for client in 0..6 {
            let mut roamer = Roamer::new(&cluster, client);
            scope.spawn(move || {
                let (user, id) = (format!("/hyperty/user/u{client}"), format!("h{client}"));
                for version in (0_usize..).take_while(|_| !is_over.load(SeqCst)) {
                    roamer.put(&format!("{user}/{id}"), &hyperty(json!({"version": version})));
                    roamer.at += 1;
                    let found = match version % 2 {
                        0 => roamer.get(&user).json()[&id].clone(),
                        _ => roamer.get(&format!("/hyperty/url/{id}")).json(),
                    };
                    assert_eq!(found["version"], version);
                    done.fetch_add(1, SeqCst);
                }
            });
        }
        let mut kills = 0;
        while kills < 2 || done.load(SeqCst) < rounds {
            await_count(done, done.load(SeqCst) + (rounds / 3).min(1000));
            fail_over(&mut cluster);
            kills += 1;
        }
        println!("{} rounds, {kills} masters killed", done.load(SeqCst));
    });
}

/// A slow machine makes neither bound false: one counts from before the write to after the read,
/// and the other from after the write to before the read.
#[test]
fn a_silent_hyperty_is_disconnected_on_all_nodes_also_across_a_failover() {
    let mut cluster = registry(3).start();
    let mut roamer = Roamer::new(&cluster, 0);
    let writes = [
        ("/hyperty/user/u/a", hyperty(json!({"expires": 2})), false),
        ("/hyperty/url/a", json!({}), true),
    ];
    for (path, body, kills) in writes {
        let sent = Instant::now();
        roamer.put(path, &body);
        let acknowledged = Instant::now();
        let master = cluster.master();
        if kills {
            cluster.node_mut(master).kill();
        }
        let mut has_ended = false;
        eventually("the hyperty is disconnected", || {
            let statuses =
                ["/hyperty/user/u", "/hyperty/url/a"].repeat(3).into_iter().map(|path| {
                    let silence = acknowledged.elapsed();
                    roamer.at += 1;
                    let status = roamer.get(path).status;
                    if status == 408 {
                        has_ended = true;
                        assert!(sent.elapsed() > Duration::from_secs(1), "disconnected early");
                    } else {
                        assert!(status == 200 && !has_ended && silence < Duration::from_secs(3));
                    }
                    status
                });
            let statuses = Vec::from_iter(statuses);
            if statuses == [408; 6] { Ok(()) } else { Err(format!("{statuses:?}")) }
        });
    }
    roamer.put("/hyperty/url/a", &json!({"expires": 60}));
    roamer.get("/hyperty/url/a").assert_status(408);
    roamer.put("/hyperty/url/a", &json!({}));
    for at in 0..3 {
        roamer.at = at;
        assert_eq!(roamer.get("/hyperty/url/a").assert_status(200).json()["status"], "live");
    }
}

#[test]
fn of_two_users_who_claim_an_id_exactly_one_gets_it() {
    let rounds = size(200, 1000);
    let mut cluster = registry(3).start();
    let (master, barrier) = (cluster.master(), &Barrier::new(2));
    // Two followers are equally far from the master, so either can win.
    let claims = thread::scope(|scope| {
        let threads = Vec::from_iter(cluster.others(master).into_iter().map(|node| {
            let (mut http, body) = (cluster.node(node).gateway(), hyperty(json!({})).to_string());
            scope.spawn(move || {
                let statuses = Vec::from_iter((0..rounds).map(|round| {
                    barrier.wait();
                    let path = format!("/hyperty/user/u{node}/{round:04}");
                    http.try_request("PUT", &path, &[], body.as_bytes()).map_or(0, |it| it.status)
                }));
                (statuses, http.get(&format!("/hyperty/user/u{node}")))
            })
        }));
        Vec::from_iter(threads.into_iter().map(|thread| thread.join().unwrap()))
    });
    for pair in claims[0].0.iter().zip(&claims[1].0) {
        assert!(matches!(pair, (200, 404) | (404, 200)), "{pair:?}");
    }
    for (statuses, listed) in &claims {
        let won = (0..rounds).filter(|round| statuses[*round] == 200);
        let listed = if listed.status == 404 { Vec::new() } else { ids(listed) };
        assert_eq!(listed, Vec::from_iter(won.map(|round| format!("{round:04}"))));
    }
}

/// A reader and a writer send 250 requests a second each. They start on the node that is killed.
#[test]
fn no_read_fails_when_any_node_is_killed() {
    let mut cluster = registry(3).start();
    Roamer::new(&cluster, 0).put("/hyperty/user/u/a", &hyperty(json!({})));
    for kills_master in [false, true] {
        let victim = if kills_master { cluster.master() } else { cluster.follower() };
        let [mut reader, mut writer] = [0; 2].map(|_| Roamer::new(&cluster, (victim - 1).into()));
        let ([reads, writes], is_over) = (&[0; 2].map(AtomicUsize::new), &AtomicBool::new(false));
        let [read_pause, write_pause] = thread::scope(|scope| {
            let finish = Finish(is_over);
            let read = move || {
                let mut attempt = || reader.attempt("GET", "/hyperty/user/u", Extra::default());
                attempt().or_else(|_| attempt()).expect("one of two answers").assert_status(200);
            };
            let write = move || writer.put("/hyperty/url/a", &json!({}));
            let threads = [
                scope.spawn(move || paced(reads, is_over, read)),
                scope.spawn(move || paced(writes, is_over, write)),
            ];
            let progress = || [reads, writes].map(|it| await_count(it, it.load(SeqCst) + 50));
            progress();
            cluster.node_mut(victim).kill();
            progress();
            drop(finish);
            threads.map(|thread| thread.join().unwrap())
        });
        println!("master: {kills_master}, longest read {read_pause:?}, write {write_pause:?}");
        cluster.node_mut(victim).start();
        cluster.await_ready();
    }
}

/// Makes a request every 4 ms, and returns the longest time that one took.
fn paced(count: &AtomicUsize, is_over: &AtomicBool, mut request: impl FnMut()) -> Duration {
    let mut longest = Duration::ZERO;
    while !is_over.load(SeqCst) {
        let began = Instant::now();
        request();
        longest = longest.max(began.elapsed());
        count.fetch_add(1, SeqCst);
        thread::park_timeout(Duration::from_millis(4).saturating_sub(began.elapsed()));
    }
    longest
}

#[test]
fn a_subscriber_that_changes_nodes_gets_each_change_once_and_in_order() {
    const STATUSES: [&str; 5] = ["created", "live", "disconnected", "live", "disconnected"];
    let mut cluster = registry(3).start();
    let (mut writer, seen) = (Roamer::new(&cluster, 0), &AtomicUsize::new(0));
    writer.get("/registry/updated").assert_status(200);
    let expected = (0..20).flat_map(|id| STATUSES.map(|status| format!("{id} {status}")));
    let expected = Vec::from_iter(expected.chain(["z live".into(), "z disconnected".into()]));
    let (addresses, count) = (writer.addresses.clone(), expected.len());
    let changes = thread::scope(|scope| {
        scope.spawn(move || {
            for id in 0..20 {
                let (own, url) = (format!("/hyperty/user/u/{id}"), format!("/hyperty/url/{id}"));
                writer.put(&own, &hyperty(json!({})));
                writer.put(&own, &hyperty(json!({"descriptor": "e"})));
                let off = json!({"status": "disconnected"});
                for body in [&json!({}), &json!({}), &json!({"x": 1}), &off, &off, &json!({})] {
                    writer.put(&url, body);
                }
                writer.request("DELETE", &own, Extra::default());
                writer.at += 1;
            }
            writer.put("/hyperty/user/u/z", &hyperty(json!({"expires": 1, "status": "live"})));
        });
        let subscriber = scope.spawn(move || subscribe(&addresses, count, seen));
        await_count(seen, 10);
        fail_over(&mut cluster);
        subscriber.join().unwrap()
    });
    assert_eq!(changes, expected);
}

/// Reads `count` changes, and goes to the next node after every seventh.
fn subscribe(addresses: &[SocketAddr], count: usize, seen: &AtomicUsize) -> Vec<String> {
    let (mut changes, mut position) = (Vec::new(), "0".to_owned());
    let mut addresses = addresses.iter().cycle();
    while changes.len() < count {
        let mut events = eventually("a node serves the feed", || {
            let path = "/v1/feeds/registry:changes?events=set,del,expired";
            let http = Http::connect(*addresses.next().expect("a cycle has no end"));
            let events = http.and_then(|http| http.events(path, &[("Last-Event-ID", &position)]));
            let events = events.map_err(|error| error.to_string())?;
            if events.response.status == 200 { Ok(events) } else { Err(events.response.text()) }
        });
        while let Ok(Some(event)) = events.receive() {
            assert_ne!(event.event, "reset");
            let entry = event.json();
            let key = entry["key"].as_str().unwrap_or_default();
            let Some(id) = key.strip_prefix("registry:status:hyperty:") else { continue };
            let status = if entry["event"] == "set" { entry["value"].as_str() } else { None };
            changes.push(format!("{id} {}", status.unwrap_or("disconnected")));
            position = event.id;
            seen.fetch_add(1, SeqCst);
            if changes.len() % 7 == 0 || changes.len() == count {
                break;
            }
        }
    }
    changes
}

#[test]
fn concurrent_callers_are_told_of_each_change_once_through_a_failover() {
    const COUNT: usize = 80;
    let mut cluster = registry(3).start();
    let (told, is_over) = (&AtomicUsize::new(0), &AtomicBool::new(false));
    let mut reported = thread::scope(|scope| {
        let finish = Finish(is_over);
        let callers = [0, 1, 2].map(|caller| {
            let mut roamer = Roamer::new(&cluster, caller);
            scope.spawn(move || {
                let mut reported = Vec::new();
                for call in (0_usize..).take_while(|_| !is_over.load(SeqCst)) {
                    let key = format!("{caller}-{call}");
                    let extra = Extra { body: None, headers: &[("Idempotency-Key", &key)] };
                    let response = roamer.request("GET", "/registry/updated", extra);
                    let new = ids(response.assert_status(200));
                    told.fetch_add(new.len(), SeqCst);
                    reported.extend(new);
                }
                reported
            })
        });
        let mut writer = Roamer::new(&cluster, 0);
        scope.spawn(move || {
            for id in 0..COUNT {
                writer.put(&format!("/hyperty/user/u/{id:03}"), &hyperty(json!({})));
                let change = if id % 2 == 0 { json!({}) } else { json!({"expires": 1}) };
                writer.put(&format!("/hyperty/url/{id:03}"), &change);
            }
        });
        await_count(told, 5);
        fail_over(&mut cluster);
        await_count(told, COUNT);
        drop(finish);
        callers.map(|caller| caller.join().unwrap()).concat()
    });
    reported.extend(ids(&cluster.node(1).gateway().get("/registry/updated")));
    reported.sort();
    assert_eq!(reported, Vec::from_iter((0..COUNT).map(|id| format!("{id:03}"))));
}
