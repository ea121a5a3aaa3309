use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::version::TLS13;
use sha2::{Digest as _, Sha256};
use warlock_node::access::opening::{Closure, Until};
use warlock_node::status::{
    ArchiveStatus, NodePlacement, NodeStatus, Role, SnapshotProgress, SnapshotStage,
    State as NodeState, Status, Trouble,
};
use warlock_paxos::{Instant, NodeId};
use warlock_store::Applier;
use warlock_store::access::{Change, UsersChange};
use warlock_support::ports::free_address;
use warlock_support::{in_own_process, reference};

use super::*;
use crate::gateway::tables::EtcdTables;
use crate::keyring::{Keyring, Standing};
use crate::process::files::HTTP_MAX;
use crate::tls::testing::{Fixture, client, connect};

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
        round_trip_ms: None,
        snapshot: None,
        trouble: None,
        disk_full: false,
        memory_full: false,
        feature_version_max: None,
        upgrade_manual: false,
        placement: NodePlacement::default(),
        lacks_certificate: false,
        encrypted: None,
        backend: "ordered".into(),
        version: "0.1.0".into(),
    };
    Status {
        feature_version: 1,
        lease: warlock_node::status::LeaseStatus::default(),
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
        at: Instant::from_nanos(u64::MAX),
    }
}

/// A server for a node whose replicated state a test can change.
struct Node {
    server: HttpServer,
    address: SocketAddr,
    shared: Arc<Shared>,
    applier: Applier,
    tls: Fixture,
}

impl Node {
    fn starting() -> Self {
        let (applier, store) = warlock_store::new(1);
        let shared = Arc::new(Shared { store, ..crate::process::readiness::tests::shared() });
        *shared.status.lock() = Arc::new(status());
        shared.counters.commands_total.store(41, Ordering::Relaxed);
        shared.counters.elections.store(2, Ordering::Relaxed);
        let listener = TcpListener::bind(free_address().unwrap()).unwrap();
        let (address, tls) = (listener.local_addr().unwrap(), Fixture::new(&shared, &[]));
        let server = start(listener, Arc::clone(&tls.certificates)).unwrap();
        Self { server, address, shared, applier, tls }
    }

    fn running() -> Self {
        let node = Self::starting();
        node.show(tempfile::tempdir().unwrap().path(), false);
        node
    }

    /// Ends the start, and returns the keyring.
    fn show(&self, directory: &std::path::Path, has_token: bool) -> Arc<Keyring> {
        let keyring = Keyring::open(&warlock_wal::AnchoredPath::plain(directory), None).unwrap();
        let hints = SecurityHints { has_token, keyring: Arc::clone(&keyring) };
        let metrics = Arc::new(Metrics::new([NodeId::new(2)]));
        self.server.show_node(Arc::clone(&self.shared), metrics, hints);
        keyring
    }

    fn require(&mut self, name: &str) {
        let (name, value) = (name.to_owned(), "required".to_owned());
        self.tls.change(&mut self.applier, Change::Policy { name, value });
    }

    /// The whole response to a GET of `path` over TLS, with further `headers`.
    fn fetch_by_tls(&self, path: &str, headers: &str) -> String {
        let bundle = self.shared.store.access().trust.bundle();
        get_over(connect(self.address, client(&bundle, None, &TLS13)), path, headers)
    }
}

fn serve() -> (HttpServer, SocketAddr, Arc<Shared>) {
    let Node { server, address, shared, .. } = Node::running();
    (server, address, shared)
}

/// The whole response to a GET of `path`.
fn fetch(address: SocketAddr, path: &str) -> String {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    get_over(stream, path, "")
}

fn get_over(mut stream: impl Read + Write, path: &str, headers: &str) -> String {
    write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\n{headers}Connection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn tls_shares_the_port_and_an_unfinished_handshake_delays_nobody() {
    let mut node = Node::running();
    let mut early = connect(node.address, client("", None, &TLS13));
    assert!(early.write_all(b"GET").unwrap_err().to_string().contains("alert"));
    assert!(!fetch(node.address, "/metrics").contains("certificate"));
    node.tls.add_authority(&mut node.applier);
    let mut unfinished = TcpStream::connect(node.address).unwrap();
    unfinished.write_all(&[0x16, 3]).unwrap();
    for response in [node.fetch_by_tls("/metrics", ""), fetch(node.address, "/metrics")] {
        let metric = "\nwarlock_certificate_expiry_seconds{certificate=\"node\"} 777";
        assert!(response.contains(metric), "{response}");
    }
}

#[test]
fn where_tls_is_required_plain_requests_learn_only_the_health() {
    let mut node = Node::running();
    node.tls.add_authority(&mut node.applier);
    node.require("tls-http");
    for path in ["/", "/metrics"] {
        let response = fetch(node.address, path);
        assert!(
            response.starts_with("HTTP/1.1 403 ") && response.contains("https://"),
            "{response}"
        );
        assert!(node.fetch_by_tls(path, "").starts_with("HTTP/1.1 200 "));
    }
    assert!(fetch(node.address, "/healthz").starts_with("HTTP/1.1 200 "));
    let response = fetch(node.address, "/readyz");
    assert!(
        response.starts_with("HTTP/1.1 200 ") && response.ends_with("\r\nready\n"),
        "{response}"
    );
    assert!(node.fetch_by_tls("/readyz", "").ends_with("master n2 v1.b3.n2\n"));
    node.shared.stopping.store(true, Ordering::Release);
    let response = fetch(node.address, "/readyz");
    assert!(response.starts_with("HTTP/1.1 503 ") && response.ends_with("\r\nnot ready\n"));
}

#[test]
fn where_a_login_is_required_it_needs_a_password_and_the_right_to_info() {
    let mut node = Node::running();
    node.tls.add_authority(&mut node.applier);
    let hash = format!("#{}", hex::encode(Sha256::digest("secret")));
    for (name, rules) in [("watch", ["on", &hash, "+info"]), ("app", ["on", &hash, "+get"])] {
        let (name, rules) = (name.to_owned(), rules.map(Vec::from).to_vec());
        node.tls.change(&mut node.applier, Change::Users(UsersChange::Set { name, rules }));
    }
    node.require("http-auth");
    let ask = |path, login: &str| {
        let header = format!("Authorization: Basic {}\r\n", STANDARD.encode(login));
        node.fetch_by_tls(path, &header)
    };
    let code = |path, login: &str| ask(path, login)[9..12].to_owned();
    for path in ["/", "/metrics"] {
        let response = fetch(node.address, path);
        assert!(response.starts_with("HTTP/1.1 401 "), "{response}");
        assert!(response.contains("www-authenticate: Basic") && !response.contains("warlock_"));
        let logins = ["watch:secret", "app:secret", "watch:wrong", "nobody:secret", "default:any"];
        assert_eq!(logins.map(|it| code(path, it)), ["200", "403", "401", "401", "401"]);
    }
    assert!(fetch(node.address, "/readyz").ends_with("\r\nready\n"));
    assert!(ask("/readyz", "watch:secret").contains("master n2"));
    assert!((0..100).any(|_| code("/", "app:guess") == "429"));
    assert_eq!(code("/", "watch:secret"), "200");
}

#[test]
fn a_node_that_expects_a_policy_shows_nothing_until_it_has_one() {
    for (has_token, while_closed) in [(true, "503"), (false, "200")] {
        let (mut node, directory) = (Node::starting(), tempfile::tempdir().unwrap());
        let (keyring, address) = (node.show(directory.path(), has_token), node.address);
        let codes = || ["/", "/metrics"].map(|path| fetch(address, path)[9..12].to_owned());
        node.shared.opening.set(Some(Closure { is_total: false, until: Until::Member }));
        assert_eq!(codes(), [while_closed; 2]);
        node.shared.opening.set(None);
        keyring.follow(&Standing { version: 1, is_required: true, ..Standing::default() }).unwrap();
        assert_eq!(codes(), ["503"; 2]);
        node.require("tls-peers");
        assert_eq!(codes(), ["200"; 2]);
    }
}

#[test]
fn a_stranger_learns_which_pods_can_stop() {
    let mut node = Node::running();
    node.tls.add_authority(&mut node.applier);
    node.require("tls-http");
    // Each letter is a member: up, down, with a full disk, with full memory, or an observer.
    let member = |(id, letter)| NodeStatus {
        id,
        peer: format!("pod-{id}.nodes:7379"),
        role: if letter == 'o' { Role::Observer } else { Role::Follower },
        state: if letter == 'd' { NodeState::Down } else { NodeState::Up },
        disk_full: letter == 'f',
        memory_full: letter == 'm',
        ..status().nodes.remove(0)
    };
    let answer = |pod| match &fetch(node.address, &format!("/can-stop/pod-{pod}"))[9..12] {
        "200" => 'y',
        "503" => 'n',
        other => panic!("{other}"),
    };
    // The last answer is about a pod that is no member.
    for (letters, expected) in [
        ("uuu", "yyyy"),
        ("uud", "nnyn"),
        ("ufu", "nynn"),
        ("ufd", "nnyn"),
        ("mmu", "yyyy"),
        ("mmd", "nnyn"),
        ("uudo", "nnyyn"),
        ("uuuuf", "yyyyyy"),
        ("uuumd", "nnnyyn"),
        ("uu", "yyy"),
    ] {
        let nodes = (0..).zip(letters.chars()).map(member).collect();
        *node.shared.status.lock() = Arc::new(Status { nodes, ..status() });
        assert_eq!(String::from_iter((0..=letters.len()).map(answer)), expected, "{letters}");
    }
    node.shared.stopping.store(true, Ordering::Release);
    assert_eq!(answer(0), 'n');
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
    *facts.status.lock() = Arc::new(Status { at: Instant::from_nanos(0), ..status() });
    unready("the core of this node does not answer");
    facts.recovered.store(false, Ordering::Release);
    unready("this node recovers from its disk");
    facts.stopping.store(true, Ordering::Release);
    unready("this node is stopping");
}

#[test]
fn page_shows_every_node_and_escapes_what_others_said() {
    let (_server, address, _) = serve();
    let page = fetch(address, "/");
    assert!(page.contains("content-type: text/html; charset=utf-8"), "{page}");
    assert!(page.contains("<h1>Cluster blue &lt;script&gt;&quot;&amp;'</h1>"), "{page}");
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
        "warlock_keys 0",
        "warlock_log_clock_seconds 0.0",
        "warlock_wal_fsync_seconds_count 0",
        "warlock_wal_fsync_seconds_bucket{le=\"0.000016\"} 0",
        "warlock_peer_up{peer=\"2\"} 0",
    ] {
        assert!(response.lines().any(|seen| seen == line), "{line} is not in:\n{response}");
    }
    assert!(response.ends_with("# EOF\n"), "{response}");
    assert_eq!(response.matches("# EOF").count(), 1);
}

#[test]
fn the_classic_format_has_the_same_series_under_its_own_types() {
    let (_server, address, _) = serve();
    let classic = get_over(TcpStream::connect(address).unwrap(), "/metrics", "Accept: */*\r\n");
    let open = fetch(address, "/metrics");
    let samples = |page: &str| {
        let lines = page.lines().filter(|line| line.starts_with("warlock_"));
        // The memory of the process changes between two requests.
        let varies = |name: &str| name.contains("_resident_") || name.contains("_allocator_");
        Vec::from_iter(
            lines.map(|it| it.split(' ').next().filter(|it| varies(it)).unwrap_or(it).to_owned()),
        )
    };
    assert_eq!(samples(&classic), samples(&open));
    for part in [
        "content-type: text/plain; version=0.0.4",
        "\n# HELP warlock_commands_total Client commands answered",
        "\n# TYPE warlock_commands_total counter\n",
        "\n# TYPE warlock_build_info gauge\n",
    ] {
        assert!(classic.contains(part), "{part} is not in:\n{classic}");
    }
    assert!(open.contains("# UNIT") && !classic.contains("# UNIT"));
}

#[test]
fn unknown_paths_and_garbage_are_refused() {
    let (_server, address, _) = serve();
    assert!(fetch(address, "/etc/passwd").starts_with("HTTP/1.1 404 Not Found\r\n"));
    assert!(fetch(address, "/v1/keys/a").contains("gateway.listen"));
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
    let mut slow: Vec<TcpStream> = (1..HTTP_MAX)
        .map(|_| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(b"GET /healthz HTTP/1.1\r\nX: ").unwrap();
            stream
        })
        .collect();
    // Answered more lately than the slow ones came.
    let mut scraper = TcpStream::connect(address).unwrap();
    ask(&mut scraper);
    for _ in 0..HTTP_MAX - 1 {
        ask(&mut TcpStream::connect(address).unwrap());
        ask(&mut scraper);
    }
    slow[0].set_nonblocking(true).unwrap();
    let read = slow[0].read(&mut [0; 512]).map_err(|error| error.kind());
    assert!(
        matches!(read, Ok(0) | Err(io::ErrorKind::ConnectionReset)),
        "the first stays: {read:?}"
    );
}

#[test]
fn stopping_ends_the_thread_and_frees_the_port() {
    // A process that another test starts has copies of all sockets for a moment.
    in_own_process(|| {
        let (server, address, _) = serve();
        drop(server);
        assert!(TcpListener::bind(address).is_ok());
    });
}

#[test]
fn starting_node_reports_only_what_is_known() {
    let node = Node::starting();
    let response = fetch(node.address, "/metrics");
    let samples: Vec<&str> = response.lines().filter(|it| it.starts_with("warlock_")).collect();
    let names = ["is_master", "has_master", "recovered", "stopping", "self_restarts_total"];
    assert_eq!(samples, names.map(|name| format!("warlock_{name} 0")));
}

const REFERENCE_HEAD: &str = "\
# Metrics

Each node serves these metrics at `/metrics` on `http.listen`, in the OpenMetrics or the classic
text format, [by the `Accept` header](../operating/monitoring.md#formats-of-the-metrics).
Counters start at 0 when the node starts; only `warlock_self_restarts_total` continues when it
restarts itself. While a node reads its disk, it reports only the first five metrics.
[Monitoring](../operating/monitoring.md#metrics-to-alert-on) says which ones to alert on.

This page is generated from the program. Do not edit it; run
`UPDATE=1 cargo test --package warlock-runtime reference`.
";

/// The headings of the reference, each with the first metric under it.
const SECTIONS: &[(&str, &str)] = &[
    ("warlock_is_master", "Node and cluster"),
    ("warlock_masterships", "Consensus"),
    ("warlock_snapshots", "Snapshots and catching up"),
    ("warlock_commands", "Clients and data"),
    ("warlock_resident_bytes", "Memory of the process"),
    ("warlock_command_latency_seconds", "Latency and locks"),
    ("warlock_user_connections", "Users and shared limits"),
    ("warlock_certificate_expiry_seconds", "Security"),
    ("warlock_gateway_requests", "Gateway"),
    ("warlock_build", "Program"),
    ("warlock_peer_up", "Peer connections"),
    ("warlock_wal_written_bytes", "Write-ahead log"),
];

#[test]
fn metrics_reference_is_current() {
    let Node { server, address, shared, mut applier, tls } = Node::running();
    server.show_gateway(Arc::new(Statistics::new(warlock_gateway::Budget::new(0))));
    tls.add_authority(&mut applier);
    let mut status = status();
    let own = &mut status.nodes[0];
    (own.lease_ms_left, own.clock_ahead_ms) = (Some(1), Some(1));
    own.round_trip_ms = Some(1);
    own.snapshot =
        Some(SnapshotProgress { slot: 1, bytes: 1, total: 2, stage: SnapshotStage::Receiving });
    own.trouble =
        Some(Trouble { reason: "why".into(), is_refused: false, remedy: "", lasts_ms: None });
    *shared.status.lock() = Arc::new(status);
    shared.counters.activity.last_backup_us.store(1, Ordering::Relaxed);
    shared.counters.activity.archives.lock().merge(clock::now(), ArchiveStatus::default());
    let watches = warlock_bridge::places::Places::new("watches", 1);
    let _watch = watches.take(&"app".into(), 1);
    shared.counters.activity.users.show(Box::new(EtcdTables(vec![watches])));
    let mut page = REFERENCE_HEAD.to_owned();
    for family in fetch(address, "/metrics").split("# HELP ").skip(1) {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
        if let Some((_, title)) = SECTIONS.iter().find(|(first, _)| *first == name) {
            page += &format!(
                "\n## {title}\n\n| metric | type | labels | description |\n|---|---|---|---|\n"
            );
        }
        let sample = lines.find(|line| !line.starts_with('#')).unwrap();
        let labels = sample.split(['{', ',']).skip(1).filter_map(|it| it.split_once('='));
        let labels: Vec<String> = labels.map(|(label, _)| format!("`{label}`")).collect();
        let name = sample.split(['{', ' ']).next().filter(|_| kind != "histogram").unwrap_or(name);
        page +=
            &format!("| `{name}` | {kind} | {} | {} |\n", labels.join(", "), reference::cell(help));
    }
    reference::check("metrics.md", &page);
}
