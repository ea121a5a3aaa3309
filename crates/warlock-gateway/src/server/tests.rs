//! The limits (G5) and the stop, with small limits and routes that need no node.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};

use axum::body::{Body, Bytes};
use axum::extract::{Path, Request};
use axum::http::StatusCode;
use axum::routing::get;
use futures_util::{StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpSocket;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use warlock_bridge::listener::Handshake;
use warlock_support::ports::free_address;

use super::*;

const PATIENCE: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(50);
const KIB: usize = 1024;

/// More than the buffers of two sockets hold.
const LARGE: usize = 32 * KIB * KIB;

/// A node that has an app for every name under `.local`.
pub(super) struct Plain(Mutex<Standing>);

impl Plain {
    pub(super) const fn open() -> Self {
        Self(Mutex::new(Standing::Open))
    }
}

struct NoTls;

impl Encryption for NoTls {
    fn shake_hands(&self, _: TcpStream, _: SocketAddr) -> Handshake<'_> {
        Box::pin(async { None })
    }
}

impl Site for Plain {
    fn standing(&self, _: bool) -> Standing {
        *self.0.lock()
    }

    fn app(&self, host: &str) -> Option<Arc<App>> {
        let [name, user, prefix, files] = [host.strip_suffix(".local")?; 4].map(String::from);
        Some(Arc::new(App { name, user, prefix, files }))
    }
}

struct Server {
    address: SocketAddr,
    /// Where its clients connect from.
    hosts: [IpAddr; 4],
    site: Arc<Plain>,
    statistics: Arc<Statistics>,
    stage: watch::Sender<Stage>,
    task: JoinHandle<()>,
}

struct Client(BufReader<TcpStream>);

async fn echo_after_upgrade(request: Request) -> StatusCode {
    tokio::spawn(async move {
        let stream = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
        let (mut reader, mut writer) = tokio::io::split(stream);
        tokio::io::copy(&mut reader, &mut writer).await
    });
    StatusCode::SWITCHING_PROTOCOLS
}

impl Server {
    async fn start(limits: Limits) -> Self {
        Self::with_budget(limits, 8 * LARGE).await
    }

    async fn with_budget(limits: Limits, bytes: usize) -> Self {
        let events = || stream::iter([Ok::<_, Infallible>("first\n")]).chain(stream::pending());
        let router = Router::new()
            .route("/", get(async || "ok").put(async |body: Bytes| body.len().to_string()))
            .route("/zeros/{length}", get(async |Path(length): Path<usize>| vec![0_u8; length]))
            .route("/stream", get(move || async move { Body::from_stream(events()) }))
            .route("/upgrade", get(echo_after_upgrade));
        let listener = TcpListener::bind(free_address().unwrap()).await.unwrap();
        let (address, statistics) =
            (listener.local_addr().unwrap(), Arc::new(Statistics::new(crate::Budget::new(bytes))));
        let (hosts, origins) = (Vec::new(), vec!["https://app.test".to_owned()]);
        let options = Options {
            node: 1,
            hosts,
            origins,
            wordings: Vec::new(),
            limits,
            statistics: Arc::clone(&statistics),
        };
        let site = Arc::new(Plain::open());
        let (stage, stages) = watch::channel(Stage::Serving);
        let routers = Routers { own: router, ..Routers::default() };
        let task = tokio::spawn(serve(
            listener,
            None,
            Arc::clone(&site),
            Arc::new(NoTls),
            routers,
            options,
            stages,
        ));
        let hosts = [(); 4].map(|()| free_address().unwrap().ip());
        Self { address, hosts, site, statistics, stage, task }
    }

    /// Connects from one of the hosts 1 to 4.
    async fn connect_from(&self, host: usize) -> Client {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((self.hosts[host - 1], 0).into()).unwrap();
        Client(BufReader::new(socket.connect(self.address).await.unwrap()))
    }

    async fn open(&self, target: &str, rest: &str) -> Client {
        self.connect_from(1).await.ask(target, rest).await
    }

    /// The status and the text of the response to a request on a new connection.
    async fn answer(&self, target: &str, rest: &str) -> (u16, String) {
        self.open(target, rest).await.response().await
    }

    async fn await_count(&self, count: fn(&Statistics) -> &AtomicU64, expected: u64) {
        let reached = async {
            while count(&self.statistics).load(Ordering::Relaxed) != expected {
                tokio::task::yield_now().await;
            }
        };
        assert!(timeout(PATIENCE, reached).await.is_ok(), "{:?}", self.statistics);
    }
}

impl Client {
    async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
    }

    /// Sends a request line, `Host`, and `rest`, which may end the head.
    async fn ask(mut self, target: &str, rest: &str) -> Self {
        self.send(&format!("{target} HTTP/1.1\r\nHost: localhost\r\n{rest}")).await;
        self
    }

    /// The status, and the head followed by a body of known length.
    async fn response(&mut self) -> (u16, String) {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") {
            let read = timeout(PATIENCE, self.0.read_line(&mut text)).await.unwrap().unwrap();
            assert!(read > 0, "closed after {text:?}");
        }
        let length = text.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
        self.0.read_exact(&mut body).await.unwrap();
        (text[9..12].parse().unwrap(), text + &String::from_utf8(body).unwrap())
    }

    /// What comes until the connection ends.
    async fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        // A reset ends it too.
        let _ = timeout(PATIENCE, self.0.read_to_end(&mut rest)).await.unwrap();
        rest
    }
}

#[track_caller]
fn assert_problem((status, text): (u16, String), expected: u16, code: &str) {
    assert_eq!(status, expected, "{text}");
    for part in ["application/problem+json", "nosniff", "no-store", &format!("\"code\":\"{code}\"")]
    {
        assert!(text.contains(part), "no {part} in {text}");
    }
}

fn body(length: usize) -> String {
    format!("Content-Length: {length}\r\n\r\n{}", "x".repeat(length))
}

fn chunks(lengths: &[usize]) -> String {
    let chunks = lengths.iter().map(|length| format!("{length:x}\r\n{}\r\n", "x".repeat(*length)));
    chunks.fold("Transfer-Encoding: chunked\r\n\r\n".to_owned(), |all, chunk| all + &chunk)
}

#[tokio::test]
async fn whatever_is_wrong_with_a_request_is_a_problem() {
    let server = Server::start(Limits::DEFAULT).await;
    for (target, rest, status, code) in [
        ("GET /nothing", "\r\n", 404, "no-route"),
        ("POST /", "\r\n", 405, "method-not-allowed"),
        ("GET /zeros/many", "\r\n", 400, "invalid-request"),
        ("GET / /", "\r\n", 400, "invalid-request"),
        ("GET /", "no colon\r\n\r\n", 400, "invalid-request"),
        ("GET /", "Host: localhost\r\n\r\n", 400, "invalid-request"),
        ("GET http://other.test/", "\r\n", 421, "unknown-host"),
        ("GET /", "Origin: https://other.test\r\n\r\n", 403, "foreign-origin"),
        ("PUT /", "Content-Length: 1\r\nContent-Length: 2\r\n\r\n", 400, "invalid-request"),
        ("PUT /", "Transfer-Encoding: chunked\r\n\r\nzz\r\n", 400, "invalid-request"),
        ("PUT /", "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 400, "invalid-request"),
    ] {
        assert_problem(server.answer(target, rest).await, status, code);
    }
    assert!(server.answer("POST /", "\r\n").await.1.contains("allow: GET,HEAD,PUT"));
    for bytes in ["*1\r\n$4\r\nPING\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let mut client = server.open("GET /", &format!("\r\n{bytes}")).await;
        assert_eq!(client.response().await.0, 200);
        assert_problem(client.response().await, 400, "invalid-request");
        assert!(client.rest().await.is_empty());
    }
    assert_eq!(server.statistics.responses[3].load(Ordering::Relaxed), 14);
}

#[tokio::test]
async fn a_head_has_a_limit() {
    let server = Server::start(Limits::DEFAULT).await;
    let room =
        Limits::DEFAULT.head_bytes - "GET / HTTP/1.1\r\nHost: localhost\r\na: \r\n\r\n".len();
    let field = |length| format!("a: {}\r\n\r\n", "x".repeat(length));
    let fields = |count: usize| "a: b\r\n".repeat(count - 1) + "\r\n";
    for rest in [field(room), fields(limits::HEADERS_MAX)] {
        assert_eq!(server.answer("GET /", &rest).await.0, 200);
    }
    for rest in [field(room + 1), field(LARGE), fields(limits::HEADERS_MAX + 1)] {
        assert_problem(server.answer("GET /", &rest).await, 431, "head-too-large");
    }
}

#[tokio::test]
async fn a_body_has_a_limit_however_it_is_sent() {
    let (server, most) = (Server::start(Limits::DEFAULT).await, Limits::DEFAULT.body_bytes);
    for rest in [body(most), chunks(&[1, most - 1, 0])] {
        assert!(server.answer("PUT /", &rest).await.1.ends_with(&format!("\r\n{most}")));
    }
    // The client sends everything before it reads.
    for rest in [body(most + 1), chunks(&[1, most, 0]), body(LARGE)] {
        assert_problem(server.answer("PUT /", &rest).await, 413, "body-too-large");
    }
    let expect = |length| format!("Expect: 100-continue\r\nContent-Length: {length}\r\n\r\n");
    assert_problem(server.answer("PUT /", &expect(most + 1)).await, 413, "body-too-large");
    assert_eq!(server.answer("PUT /", &expect(most)).await.0, 100);
}

#[tokio::test]
async fn no_client_is_waited_for_without_end() {
    let limits = Limits { head_time: 20 * SHORT, idle_time: SHORT, ..Limits::DEFAULT };
    let server = Server::start(Limits { body_pause: SHORT, unread_time: SHORT, ..limits }).await;
    let mut silent = server.connect_from(1).await;
    let mut stream = server.open("GET /stream", "\r\n").await;
    let mut idle = server.open("GET /", "\r\n").await;
    assert_eq!((idle.response().await.0, stream.response().await.0), (200, 200));
    let mut deaf = server.open(&format!("GET /zeros/{LARGE}"), "\r\n").await;
    assert_problem(server.answer("GET /", "a: b").await, 408, "request-too-slow");
    assert_problem(server.answer("PUT /", &chunks(&[1])).await, 408, "request-too-slow");
    // A stream is not idle.
    server.await_count(|it| &it.connections, 1).await;
    assert!(silent.rest().await.is_empty() && idle.rest().await.is_empty());
    assert!(deaf.rest().await.len() < LARGE);
    drop(stream);
    server.await_count(|it| &it.connections, 0).await;

    let limits = Limits { body_time: SHORT, body_pause: 2 * PATIENCE, ..Limits::DEFAULT };
    let server = Server::start(limits).await;
    assert_problem(server.answer("PUT /", &chunks(&[1])).await, 408, "request-too-slow");
}

#[tokio::test]
async fn only_connections_in_use_keep_others_out() {
    let server = Server::start(Limits { connections: 8, ..Limits::DEFAULT }).await;
    let mut resting = vec![server.connect_from(2).await, server.connect_from(1).await];
    for rest in ["a: b", "\r\n", "Content-Length: 9\r\n\r\nx"] {
        resting.push(server.open("PUT /", rest).await);
    }
    let mut streams = Vec::new();
    for _ in 0..7 {
        let mut stream = server.open("GET /stream", "\r\n").await;
        assert_eq!(stream.response().await.0, 200);
        streams.push(stream);
    }
    assert_problem(server.answer("GET /", "\r\n").await, 429, "too-many-connections");
    let mut last = server.connect_from(3).await.ask("GET /stream", "\r\n").await;
    assert_eq!(last.response().await.0, 200);
    for client in &mut resting {
        client.rest().await;
    }
    let mut late = server.connect_from(4).await.ask("GET /", "\r\n").await;
    assert_problem(late.response().await, 503, "gateway-busy");
    assert!(late.rest().await.is_empty());
    drop(last);
    server.await_count(|it| &it.connections, 7).await;
    assert_eq!(server.connect_from(4).await.ask("GET /", "\r\n").await.response().await.0, 200);
    assert_eq!(server.statistics.evictions.load(Ordering::Relaxed), 5);
}

#[tokio::test]
async fn bodies_and_unread_responses_share_their_memory() {
    let limits = Limits { unread_time: PATIENCE, ..Limits::DEFAULT };
    for (download_stall_time, gives_way) in [(PATIENCE, false), (Duration::ZERO, true)] {
        let limits = Limits { download_stall_time, ..limits };
        let server = Server::with_budget(limits, LARGE + 64 * KIB).await;
        let mut deaf = server.open(&format!("GET /zeros/{LARGE}"), "\r\n").await;
        deaf.0.fill_buf().await.unwrap();
        assert_eq!(server.answer("PUT /", &body(64 * KIB)).await.0, 200);
        let answer = server.answer("PUT /", &body(64 * KIB + 1)).await;
        if gives_way {
            assert_eq!(answer.0, 200);
            assert!(deaf.rest().await.len() < LARGE);
        } else {
            assert_problem(answer, 503, "gateway-busy");
            assert_eq!(deaf.response().await.0, 200);
            assert_eq!(server.answer("PUT /", &body(KIB * KIB)).await.0, 200);
        }
    }
    let server = Server::with_budget(Limits::DEFAULT, 0).await;
    assert_eq!(server.answer("PUT /", &body(limits::SMALL_BODY)).await.0, 200);
    assert_eq!(server.answer("PUT /", &body(limits::SMALL_BODY + 1)).await.0, 503);
}

#[tokio::test]
async fn a_node_that_takes_no_request_asks_for_no_body() {
    let server = Server::start(Limits::DEFAULT).await;
    let rest = "Origin: https://app.test\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n";
    for (standing, status, code) in [
        (Standing::Starting, 503, "LOADING"),
        (Standing::NeedsTls("tls-http"), 403, "tls-required"),
    ] {
        *server.site.0.lock() = standing;
        let answer = server.answer("PUT /", rest).await;
        assert!(answer.1.contains("access-control-allow-origin: https://app.test\r\n"));
        assert_problem(answer, status, code);
    }
}

#[tokio::test]
async fn a_stop_ends_streams_and_waits_for_running_requests() {
    let server = Server::start(Limits::DEFAULT).await;
    let mut resting = [server.connect_from(1).await, server.open("GET /", "a: b").await];
    let mut stream = server.open("GET /stream", "\r\n").await;
    let mut upload =
        server.open("PUT /", "Expect: 100-continue\r\nContent-Length: 2\r\n\r\n").await;
    assert_eq!((stream.response().await.0, upload.response().await.0), (200, 100));
    server.stage.send_replace(Stage::Stopping);
    assert!(stream.rest().await.ends_with(b"first\n\r\n0\r\n\r\n"));
    for client in &mut resting {
        assert!(client.rest().await.is_empty());
    }
    assert!(!server.task.is_finished());
    upload.send("xx").await;
    let (status, text) = upload.response().await;
    assert!(status == 200 && text.contains("connection: close"), "{text}");
    timeout(PATIENCE, server.task).await.unwrap().unwrap();
}

#[tokio::test]
async fn an_upgraded_connection_keeps_its_place() {
    let server = Server::start(Limits { connections: 1, ..Limits::DEFAULT }).await;
    let mut client = server.open("GET /upgrade", "Connection: upgrade\r\nUpgrade: e\r\n\r\n").await;
    assert_eq!(client.response().await.0, 101);
    client.send("x").await;
    assert_eq!(client.0.read_u8().await.unwrap(), b'x');
    assert_problem(server.answer("GET /", "\r\n").await, 429, "too-many-connections");
    drop(client);
    server.await_count(|it| &it.connections, 0).await;
}
