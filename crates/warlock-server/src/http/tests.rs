use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use parking_lot::Mutex;
use warlock_paxos::{Instant, NodeId};

use super::facts::Totals;
use super::limited::CONNECTIONS_MAX;
use super::*;
use warlock_node::api::status::{NodeStatus, Role, State as NodeState, Status};

/// When everything is asked.
const NOW: Instant = Instant::from_nanos(5_000_000_000);

struct Node {
    status: Mutex<Arc<Status>>,
    flags: Mutex<(bool, bool)>,
}

impl Facts for Node {
    fn status(&self) -> Arc<Status> {
        Arc::clone(&self.status.lock())
    }

    fn recovered(&self) -> bool {
        self.flags.lock().0
    }

    fn stopping(&self) -> bool {
        self.flags.lock().1
    }

    fn now(&self) -> Instant {
        NOW
    }

    fn totals(&self) -> Totals {
        Totals { commands: 41, elections: 2, keys: 3, date_us: 1_500_000, ..Totals::default() }
    }
}

fn status() -> Status {
    let node = |id: u16, role, state, lease_ms_left| NodeStatus {
        id,
        addr: format!("127.0.0.1:700{id}"),
        peer: format!("127.0.0.1:710{id}"),
        role,
        state,
        applied: 100 + u64::from(id),
        lag: 0,
        lease_ms_left,
        clock_ahead_ms: None,
        snapshot: None,
        trouble: None,
        disk_full: false,
        memory_full: false,
        feature_version_max: None,
        upgrade_manual: false,
        backend: "ordered".into(),
        version: "0.1.0".into(),
    };
    Status {
        feature_version: 1,
        unready: None,
        cluster: "blue <script>\"&'".into(),
        view: 1,
        master: Some(2),
        nodes: vec![
            node(1, Role::Follower, NodeState::Up, None),
            node(2, Role::Master, NodeState::Up, Some(431)),
            node(3, Role::Follower, NodeState::Down, None),
        ],
        local: 1,
        ballot: "v1.b3.n2".into(),
        at: NOW,
    }
}

fn serve() -> (HttpServer, SocketAddr, Arc<Node>) {
    let facts =
        Arc::new(Node { status: Mutex::new(Arc::new(status())), flags: Mutex::new((true, false)) });
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let metrics = Arc::new(Metrics::new([NodeId::new(2)]));
    let server = start(listener).unwrap();
    server.show_node(Arc::clone(&facts), metrics);
    (server, address, facts)
}

/// The whole response to a GET of `path`.
fn fetch(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn ready_node_names_the_master() {
    let (_server, address, _) = serve();
    let response = fetch(address, "/readyz");
    assert!(response.starts_with("HTTP/1.1 200 OK\r\n"), "{response}");
    assert!(response.ends_with("\r\n\r\nready\nmaster n2 v1.b3.n2\n"), "{response}");
}

#[test]
fn node_that_cannot_serve_says_why() {
    let (_server, address, facts) = serve();
    let unready = |reason: &str| {
        let response = fetch(address, "/readyz");
        assert!(response.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{response}");
        assert!(response.ends_with(&format!("\r\n\r\nnot ready: {reason}\n")), "{response}");
        assert!(fetch(address, "/").contains(reason));
        assert!(fetch(address, "/healthz").starts_with("HTTP/1.1 200 OK\r\n"));
    };
    let reason = "no master: electing one";
    let unready_status = Status { master: None, unready: Some(reason.to_owned()), ..status() };
    *facts.status.lock() = Arc::new(unready_status);
    unready(reason);
    *facts.status.lock() = Arc::new(Status { at: Instant::from_nanos(3_999_999_999), ..status() });
    unready("the core of this node does not answer");
    *facts.flags.lock() = (false, false);
    unready("this node recovers from its disk");
    *facts.flags.lock() = (true, true);
    unready("this node is stopping");
}

#[test]
fn page_shows_every_node_and_escapes_what_others_said() {
    let (_server, address, _) = serve();
    let page = fetch(address, "/");
    assert!(page.contains("content-type: text/html; charset=utf-8"), "{page}");
    assert!(page.contains("<h1>Cluster blue &lt;script&gt;&quot;&amp;&#39;</h1>"), "{page}");
    assert!(page.contains("<tr class=\"master\"><td>n2</td><td>master</td>"), "{page}");
    assert!(page.contains("<td class=\"down\">down</td>"), "{page}");
    assert!(page.contains(">Degraded, survives "), "{page}");
    assert!(page.contains(">431 ms<"), "{page}");
    assert!(!page.contains("<script"), "{page}");
}

#[test]
fn metrics_join_counters_and_facts() {
    let (_server, address, _) = serve();
    let response = fetch(address, "/metrics");
    assert!(response.contains("content-type: application/openmetrics-text"), "{response}");
    for line in [
        "warlock_is_master 0",
        "warlock_has_master 1",
        "warlock_view 1",
        "warlock_members 3",
        "warlock_members_up 2",
        "warlock_applied_slot 101",
        "warlock_commands_total 41",
        "warlock_elections_total 2",
        "warlock_keys 3",
        "warlock_log_clock_seconds 1.5",
        "warlock_wal_fsync_seconds_count 0",
        "warlock_peer_up{peer=\"2\"} 0",
    ] {
        assert!(response.lines().any(|seen| seen == line), "{line} is not in:\n{response}");
    }
    assert!(response.ends_with("# EOF\n"), "{response}");
    assert_eq!(response.matches("# EOF").count(), 1);
}

#[test]
fn unknown_paths_and_garbage_are_refused() {
    let (_server, address, _) = serve();
    assert!(fetch(address, "/etc/passwd").starts_with("HTTP/1.1 404 Not Found\r\n"));
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(b"*1\r\n$4\r\nPING\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{response}");
}

#[test]
fn whoever_finishes_no_request_makes_room_for_others() {
    let (_server, address, _) = serve();
    let ask = |stream: &mut TcpStream| {
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"ok\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            answer.extend(byte);
        }
        assert!(answer.starts_with(b"HTTP/1.1 200 OK"), "{answer:?}");
    };
    let mut first = TcpStream::connect(address).unwrap();
    ask(&mut first);
    let mut slow: Vec<TcpStream> = (1..CONNECTIONS_MAX)
        .map(|_| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(b"GET /healthz HTTP/1.1\r\nX: ").unwrap();
            stream
        })
        .collect();
    // Answered more lately than the slow ones came.
    let mut scraper = TcpStream::connect(address).unwrap();
    ask(&mut scraper);
    for _ in 0..CONNECTIONS_MAX - 1 {
        ask(&mut TcpStream::connect(address).unwrap());
        ask(&mut scraper);
    }
    let ended = |stream: &mut TcpStream| matches!(stream.read(&mut [0; 512]), Ok(0) | Err(_));
    assert!(ended(&mut slow[0]), "the first of them had to go");
}

#[test]
fn stopping_ends_the_thread_and_frees_the_port() {
    let (server, address, _) = serve();
    drop(server);
    assert!(TcpListener::bind(address).is_ok());
}
