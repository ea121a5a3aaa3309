//! The gateway in a running node: whom it serves (G1, G4), its limits (G5), its start and its stop.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;

use tempfile::TempDir;
use warlock_support::ports::reserve_base_port;
use warlock_support::{Root, needs};
use warlock_tests::{Builder, Cluster, Http, Machine, Process, Secured, eventually, warlockd};

const KEY: &str = "/v1/keys/k";

fn one_node() -> Builder {
    Cluster::builder().nodes(1).with_gateway()
}

#[test]
fn foreign_pages_and_names_are_refused() {
    let cluster = one_node()
        .steady()
        .set("client.advertise", "\"db.test:6379\"")
        .set("gateway.hosts", "\"api.test\"")
        .set("gateway.origins", "\"https://app.test\"")
        .start();
    let (node, mut http) = (cluster.node(1), cluster.node(1).gateway());
    for (header, status, code) in [
        (("Origin", "https://other.test"), 403, "foreign-origin"),
        (("Host", "other.test"), 421, "unknown-host"),
    ] {
        let response = node.gateway().request("PUT", KEY, &[header], b"v");
        response.assert_problem(status, code);
        assert_eq!(response.header("access-control-allow-origin"), None);
    }
    assert_eq!(node.connect().text(&["EXISTS", "k"]), "0");
    let own = format!("http://{}", node.gateway_address());
    for header in [("Host", "DB.test:80"), ("Host", "api.test"), ("Origin", &own)] {
        assert!(http.request("PUT", KEY, &[header], b"<html>").status < 300, "{header:?}");
    }

    let origin = ("Origin", "https://app.test");
    let asked = [
        origin,
        ("Access-Control-Request-Method", "PUT"),
        ("Access-Control-Request-Headers", "authorization,if-match"),
    ];
    let preflight = http.request("OPTIONS", KEY, &asked, b"");
    assert_eq!(
        preflight.assert_status(204).header("access-control-allow-headers"),
        Some(asked[2].1)
    );
    let response = http.request("GET", KEY, &[origin], b"");
    for response in [&preflight, response.assert_status(200)] {
        assert_eq!(response.header("access-control-allow-origin"), Some(origin.1));
    }
    assert!(response.header("access-control-expose-headers").unwrap().contains("ETag"));
    assert_eq!(response.header("x-content-type-options"), Some("nosniff"));
    assert_eq!(response.header("cache-control"), Some("no-store"));
    assert_eq!(node.metric("warlock_gateway_requests_total{status=\"4xx\"}"), Ok(2.0));
}

#[test]
fn a_header_that_changes_the_meaning_is_refused_where_it_is_not_honoured() {
    let cluster = one_node().start();
    let (mut http, command) = (cluster.node(1).gateway(), br#"["INCR", "k"]"#);
    for (method, path, header) in [
        ("POST", "/v1/command", ("Idempotency-Key", "1")),
        ("POST", "/v1/command", ("If-Match", "*")),
        ("POST", "/v1/command", ("X-HTTP-Method-Override", "GET")),
        ("PUT", KEY, ("Content-Encoding", "gzip")),
        ("PUT", KEY, ("Content-Range", "bytes 0-12/99")),
        ("PUT", KEY, ("If-Unmodified-Since", "Thu, 01 Jan 2026 00:00:00 GMT")),
    ] {
        http.request(method, path, &[header], command).assert_problem(400, "invalid-request");
    }
    let marked = ["\u{feff}".as_bytes(), command].concat();
    let response =
        http.request("POST", "/v1/command", &[("Content-Encoding", "identity")], &marked);
    assert_eq!(response.json()["result"], 1, "{response:?}");
}

#[test]
fn a_client_that_has_stopped_sending_gets_its_response() {
    let cluster = one_node().start();
    for _ in 0..20 {
        let stream = TcpStream::connect(cluster.node(1).gateway_address()).unwrap();
        let mut http = Http::new(stream.try_clone().unwrap()).unwrap();
        http.send("PUT", KEY, &[], b"v").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        assert!(http.receive().unwrap().status < 300);
    }
}

#[test]
fn malformed_oversized_and_slow_requests_cost_other_clients_nothing() {
    let mut cluster = one_node().set("client.connections_max", "2").prepare();
    // With the fewest files that a node takes, the gateway has room for some 30 connections.
    cluster.node_mut(1).wrap(["prlimit", "--nofile=1024:1024"].map(String::from).into());
    cluster.node_mut(1).start();
    cluster.await_ready();
    let node = cluster.node(1);
    let mut resp = node.connect();
    resp.ok(&["SET", "large", &"x".repeat(1 << 20)]);
    let mut stalled = Vec::new();
    let mut deaf = node.gateway();
    (0..30).for_each(|_| deaf.send("GET", "/v1/keys/large", &[], b"").unwrap());
    deaf.receive().unwrap().assert_status(200);
    let upload = "PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nx";
    for start in ["", "GET /v1/ke", upload].repeat(60) {
        let mut http = node.gateway();
        http.send_raw(start.as_bytes()).unwrap();
        stalled.push(http);
    }
    let mut malformed = node.gateway();
    malformed.send_raw(b"*1\r\n$4\r\nPING\r\n").unwrap();
    malformed.receive().unwrap().assert_problem(400, "invalid-request");
    let oversized = node.gateway().request("PUT", KEY, &[], &vec![0; (8 << 20) + 1]);
    oversized.assert_problem(413, "body-too-large");

    node.gateway().get(KEY).assert_status(404);
    assert!(node.gateway().request("PUT", KEY, &[], &vec![b'v'; 3 << 20]).status < 300);
    assert_eq!(node.page("/readyz").unwrap().status, 200);
    assert!(node.metric("warlock_gateway_evictions_total").unwrap() > 100.0);
    // The gateway's connections have taken none of the two places.
    assert_eq!(node.connect().text(&["STRLEN", "k"]), resp.text(&["STRLEN", "k"]));
    (1..30).for_each(|_| assert_eq!(deaf.receive().unwrap().body.len(), 1 << 20));
}

#[test]
fn the_clusters_certificates_and_tls_policy_apply() {
    let secured = Secured::new(one_node().start());
    let node = secured.cluster.node(1);
    secured.exec("ACL SETUSER app on >secret ~* +@all");
    secured.exec("CONFIG SET tls-auth-clients-user CN");
    let identity = secured.done(&["cert", "issue", "app"]);
    let mut certified = secured.gateway(1, Some(&identity));
    assert!(certified.request("PUT", KEY, &[], b"v").status < 300);
    secured.gateway(1, None).get(KEY).assert_problem(401, "NOAUTH");
    assert_eq!(secured.gateway(1, None).with_login("app", "secret").get(KEY).text(), "v");

    let mut plain = node.gateway().with_login("app", "secret");
    for (clients, http) in [("required", "optional"), ("optional", "required")] {
        secured.exec(&format!("CONFIG SET tls-clients {clients} tls-http {http}"));
        plain.get(KEY).assert_problem(403, "tls-required");
    }
    secured.exec("CONFIG SET tls-http optional");
    assert_eq!(plain.get(KEY).text(), "v");
}

#[test]
fn protected_mode_goes_by_the_address_of_the_http_client() {
    needs!(Root, "ip");
    let mut cluster = one_node().with_network().set("security.protected", "\"on\"").prepare();
    let (client, outer) = (cluster.node(1).client, cluster.node(1).gateway_address());
    let everywhere = |address: SocketAddr| format!("0.0.0.0:{}", address.port());
    let flags = ["--client.listen", &everywhere(client), "--gateway.listen", &everywhere(outer)];
    cluster.node_mut(1).start_with(&flags);
    let node = cluster.node(1);
    let inside = |address: SocketAddr| node.try_stream(([127, 0, 0, 1], address.port()).into());
    let mut local = eventually("the gateway serves", || {
        let mut http = inside(outer).and_then(Http::new).map_err(|error| error.to_string())?;
        let response = http.request("PUT", KEY, &[], b"v");
        if response.status < 300 { Ok(http) } else { Err(format!("{response:?}")) }
    });
    // What a client says of its address does not count.
    let mut remote = Http::connect(outer).unwrap().with_header("X-Forwarded-For", "127.0.0.1");
    let refusal = eventually("the node has the settings of its new cluster", || {
        Some(remote.get(KEY)).filter(|it| it.status != 503).ok_or_else(|| "503".to_owned())
    });
    refusal.assert_problem(403, "DENIED");
    assert_eq!(local.get(KEY).text(), "v");

    let mut resp = warlock_tests::Client::new(inside(client).unwrap()).unwrap();
    resp.ok(&["CONFIG", "SET", "protected-mode", "no"]);
    assert_eq!(remote.get(KEY).text(), "v");
    let listed = resp.text(&["CLIENT", "LIST"]);
    assert!(listed.contains(&format!(" addr={}:", cluster.network().address(254))), "{listed}");
}

#[test]
fn a_starting_node_says_so() {
    let mut cluster = one_node().prepare();
    // The node waits for a backing Redis that never comes.
    let absent = cluster.directory().join("absent.sock").display().to_string();
    cluster.node_mut(1).start_with(&["--backend.kind", "redis", "--backend.address", &absent]);
    cluster.node(1).await_log("the gateway listens");
    cluster.node(1).gateway().get(KEY).assert_problem(503, "LOADING");
}

#[test]
fn a_stopping_node_answers_the_requests_that_run() {
    let mut cluster = one_node().start();
    let node = cluster.node_mut(1);
    let (mut idle, mut upload, mut waiter) = (node.gateway(), node.gateway(), node.gateway());
    assert!(idle.request("POST", "/v1/locks/l?ttl=1m", &[], b"").status < 300);
    waiter.send("POST", "/v1/locks/l?ttl=1m&wait=30s", &[], b"").unwrap();
    let mut resp = node.connect();
    eventually("the request waits", || {
        let info = resp.text(&["INFO", "clients"]);
        if info.contains("blocked_clients:1") { Ok(()) } else { Err(info) }
    });
    upload.send("PUT", KEY, &[("Expect", "100-continue"), ("Content-Length", "1")], b"").unwrap();
    upload.receive().unwrap().assert_status(100);
    std::thread::scope(|scope| {
        let stopped = scope.spawn(|| node.terminate());
        assert!(idle.receive().is_err());
        upload.send_raw(b"v").unwrap();
        assert!(upload.receive().unwrap().status < 300);
        // Which of them depends on whether a master confirms the end of the wait in time.
        assert!([503, 504].contains(&waiter.receive().unwrap().status));
        assert_eq!(stopped.join().unwrap().code, Some(0));
    });
}

#[test]
fn dev_serves_the_gateway_where_its_port_is_free() {
    let (_machine, directory) = (Machine::reserve(), TempDir::new().unwrap());
    let ports = reserve_base_port().unwrap();
    let base = ports.number;
    let _taken = TcpListener::bind(("127.0.0.1", base + 301)).unwrap();
    let mut command = Command::new(warlockd());
    command.args(["dev", "--nodes", "2", "--base-port", &base.to_string(), "--data-dir"]);
    let dev = Process::start(command.arg(directory.path()), &directory.path().join("output"));
    let address = SocketAddr::from(([127, 0, 0, 1], base + 300));
    let output = eventually("it names the gateways", || {
        let output = dev.log_text();
        if output.contains(&format!("\ngateway http://{address},off\n")) {
            Ok(output)
        } else {
            Err(output)
        }
    });
    assert!(output.contains("node 2 has no gateway, because port"), "{output}");
    Http::connect(address).unwrap().get(KEY).assert_status(404);
    dev.signal(rustix::process::Signal::INT);
    assert_eq!(dev.finish().code, Some(0));
}

#[test]
fn a_request_names_its_database_and_needs_the_right_to_it() {
    let cluster = Cluster::builder().nodes(1).with_gateway().start();
    let (node, mut http) = (cluster.node(1), cluster.node(1).gateway());
    http.request("PUT", "/v1/keys/a:1?db=2", &[], b"second").assert_status(204);
    http.get("/v1/keys/a:1").assert_problem(404, "not-found");
    assert_eq!(
        http.request("POST", "/v1/command?db=2", &[], br#"["GET","a:1"]"#).json()["result"],
        "second"
    );
    assert_eq!(http.get("/v1/keys?db=2&match=?:1").json()["keys"][0], "a:1");
    http.get("/v1/keys?match=a&prefix=a").assert_problem(400, "invalid-request");
    http.get("/v1/keys/a:1?db=16").assert_problem(400, "invalid-request");
    node.connect().ok(&["ACL", "SETUSER", "first", "on", ">secret", "~*", "+@all", "db=0"]);
    let mut first = node.gateway().with_login("first", "secret");
    first.request("DELETE", "/v1/keys/a:1?db=2", &[], b"").assert_problem(403, "NOPERM");
    assert_eq!(node.metric(r#"warlock_gateway_latency_seconds_count{route="keys"}"#), Ok(6.0));
}

#[test]
fn a_follower_passes_a_change_of_the_membership_to_the_master() {
    let mut cluster = Cluster::builder().nodes(4).with_gateway().start();
    cluster.await_company();
    let master = cluster.master();
    let [asked, other, _] = cluster.others(master)[..] else { panic!("there are four nodes") };
    let mut http = cluster.node(asked).gateway();
    let mut remove = |node: u16, view: u64| {
        let command = serde_json::json!(["WARLOCK", "REMOVE", node, "VIEW", view]);
        http.json("POST", "/v1/command", &command)
    };
    remove(other, 99).assert_problem(409, "view-changed");
    let mut resp = cluster.node(asked).connect();
    let redirect = warlock_tests::text(&resp.call(&["WARLOCK", "TRANSFER"]).unwrap());
    assert!(redirect.contains("NOTMASTER"), "{redirect}");
    remove(other, 1).assert_status(200);
    // The new view begins with an election.
    eventually("the audit trail has it", || {
        let trail = warlock_tests::text(&resp.call(&["WARLOCK", "AUDIT"]).unwrap());
        trail.to_uppercase().contains("REMOVE").then_some(()).ok_or(trail)
    });
}
