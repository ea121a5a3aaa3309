//! A blocking client of the etcd API, over gRPC and JSON.

use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use std::{future, thread};

use bytes::{Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use percent_encoding::percent_decode;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::{self, Handle};
use tokio_rustls::TlsConnector;
use warlock_tests::{Http, Node, PATIENCE, eventually};

use super::methods::{Method, from_wire, to_wire};
use super::{list, revision};

/// A response, or the status code and the text of an error.
pub(crate) type Reply = Result<Json, String>;

pub(super) const NO_LEADER: &str = "14 etcdserver: no leader";

/// Its thread drives all connections, so a request goes out while its test does something else.
static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let handle = runtime.handle().clone();
    thread::spawn(move || runtime.block_on(future::pending::<()>()));
    handle
});

/// One HTTP/2 connection.
#[derive(Clone)]
pub(crate) struct Etcd {
    address: SocketAddr,
    sender: SendRequest<Bytes>,
    headers: HeaderMap,
}

/// One call. The server can send it 64 KiB more than it has read.
pub(super) struct Stream {
    method: &'static Method,
    requests: SendStream<Bytes>,
    response: ResponseFuture,
    body: Option<http::Response<RecvStream>>,
    buffer: BytesMut,
}

impl Etcd {
    pub(crate) fn of(node: &Node) -> Self {
        Self::connect(node.etcd_address(), None)
    }

    pub(super) fn connect(address: SocketAddr, tls: Option<rustls::ClientConfig>) -> Self {
        let connect = || TcpStream::connect(address).map_err(|error| error.to_string());
        let socket = eventually("the port is open", connect);
        socket.set_nodelay(true).and_then(|()| socket.set_nonblocking(true)).unwrap();
        let sender = RUNTIME.block_on(async {
            let socket = tokio::net::TcpStream::from_std(socket).unwrap();
            let Some(config) = tls else { return handshake(socket).await };
            let connector = TlsConnector::from(Arc::new(config));
            let socket = connector.connect(address.ip().into(), socket).await.unwrap();
            assert_eq!(socket.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
            handshake(socket).await
        });
        Self { address, sender, headers: HeaderMap::new() }
    }

    /// A plain connection from another address of the loopback network.
    pub(super) fn elsewhere(&self) -> Self {
        let sender = RUNTIME.block_on(async {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 77], 0).into()).unwrap();
            handshake(socket.connect(self.address).await.unwrap()).await
        });
        Self { sender, ..self.clone() }
    }

    /// The same connection, with a new token of a user whose password is `secret`.
    #[track_caller]
    pub(super) fn log_in(&self, name: &str) -> Self {
        let response = self.ok("Authenticate", json!({"name": name, "password": "secret"}));
        self.with("token", response["token"].as_str().unwrap())
    }

    /// The same connection, with a further header in each gRPC call.
    pub(super) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.insert(name, value.parse().unwrap());
        client
    }

    pub(super) fn open(&self, name: &str) -> Stream {
        let method = Method::named(name);
        let request = Request::post(format!("http://{}/{}", self.address, method.path));
        let request = request.header("content-type", "application/grpc").header("te", "trailers");
        let mut request = request.body(()).unwrap();
        request.headers_mut().extend(self.headers.clone());
        let mut sender = RUNTIME.block_on(self.sender.clone().ready()).unwrap();
        let (response, requests) = sender.send_request(request, false).unwrap();
        Stream { method, requests, response, body: None, buffer: BytesMut::new() }
    }

    /// Sends the only request of a call, and does not wait.
    pub(super) fn begin(&self, name: &str, request: Json) -> Stream {
        let mut stream = self.open(name);
        stream.send_raw(stream.frame(request), true);
        stream
    }

    /// Calls a method, and again while the lack of a master keeps it from being executed.
    #[track_caller]
    pub(crate) fn call(&self, name: &str, request: Json) -> Reply {
        with_master(|| self.begin(name, request.clone()).receive())
    }

    /// The same in JSON. An error is followed by its HTTP status.
    pub(super) fn post(&self, name: &str, request: Json) -> Reply {
        let (path, request) = (format!("/v3/{}", Method::named(name).route), to_wire(request));
        with_master(|| {
            let response = Http::connect(self.address).unwrap().json("POST", &path, &request);
            let (status, body) = (response.status, response.json());
            let text = body["message"].as_str().unwrap_or_default();
            let error = format!("{} {text}: {status}", body["code"]);
            if status == 200 { Ok(from_wire(body)) } else { Err(error) }
        })
    }

    /// Calls a method that must succeed, and again after a timeout.
    #[track_caller]
    pub(crate) fn ok(&self, name: &str, request: Json) -> Json {
        let reply = eventually(name, || match self.call(name, request.clone()) {
            Err(error) if is_unavailable(&error) => Err(error),
            reply => Ok(reply),
        });
        reply.expect(name)
    }

    /// Returns the new revision.
    #[track_caller]
    pub(super) fn put(&self, key: &str, value: &str) -> i64 {
        revision(&self.ok("Put", json!({"key": key, "value": value})))
    }

    /// The pair of a key, or null.
    #[track_caller]
    pub(super) fn get(&self, key: &str) -> Json {
        self.ok("Range", json!({"key": key}))["kvs"][0].clone()
    }

    /// Returns the id of a lease that outlasts the test.
    #[track_caller]
    pub(super) fn grant(&self) -> i64 {
        self.ok("LeaseGrant", json!({"TTL": 3600}))["ID"].as_i64().unwrap()
    }

    /// Opens a stream with one watch, and returns it with its first response.
    pub(super) fn try_watch(&self, request: &Json) -> (Stream, Json) {
        eventually("the request for a watch is answered", || {
            // Without a master, a watch starts at whatever revision its node has.
            drop(self.call("Range", json!({"key": "any"})));
            let mut stream = self.open("Watch");
            stream.send(json!({"create_request": request}));
            stream.receive().map(|first| (stream, first))
        })
    }

    #[track_caller]
    pub(super) fn watch(&self, request: Json) -> Stream {
        let (stream, first) = self.try_watch(&request);
        assert!(first["created"] == true && first["canceled"].is_null(), "{first}");
        stream
    }
}

impl Stream {
    pub(super) fn send(&mut self, request: Json) {
        self.send_raw(self.frame(request), false);
    }

    pub(super) fn send_raw(&mut self, bytes: Vec<u8>, is_last: bool) {
        // If the server has ended the call, its response says why.
        drop(self.requests.send_data(bytes.into(), is_last));
    }

    /// The next response, or the status with which the call has ended.
    #[track_caller]
    pub(super) fn receive(&mut self) -> Reply {
        self.receive_within(PATIENCE).expect("a response comes")
    }

    pub(super) fn receive_within(&mut self, limit: Duration) -> Option<Reply> {
        RUNTIME.block_on(async { tokio::time::timeout(limit, self.read()).await.ok() })
    }

    /// The events of a watch up to the response that has one of this revision.
    #[track_caller]
    pub(super) fn events_until(&mut self, last: i64) -> Vec<Json> {
        let mut events: Vec<Json> = Vec::new();
        while events.last().and_then(|it| it["kv"]["mod_revision"].as_i64()) < Some(last) {
            let response = self.receive().unwrap();
            assert!(response["canceled"].is_null(), "{response}");
            events.extend_from_slice(list(&response["events"]));
        }
        events
    }

    async fn read(&mut self) -> Reply {
        let broken = |error: h2::Error| error.to_string();
        let response = match &mut self.body {
            Some(response) => response,
            none => none.insert((&mut self.response).await.map_err(broken)?),
        };
        loop {
            if let Some(&[_, length @ ..]) = self.buffer.first_chunk::<5>()
                && let end = 5 + u32::from_be_bytes(length) as usize
                && end <= self.buffer.len()
            {
                return Ok((self.method.decode)(&self.buffer.split_to(end)[5..]));
            }
            status(response.headers()).map_or(Ok(()), Err)?;
            let body = response.body_mut();
            let Some(data) = body.data().await.transpose().map_err(broken)? else {
                let trailers = body.trailers().await.map_err(broken)?;
                return Err(trailers.as_ref().and_then(status).ok_or("no status")?);
            };
            body.flow_control().release_capacity(data.len()).map_err(broken)?;
            self.buffer.extend_from_slice(&data);
        }
    }

    pub(super) fn frame(&self, request: Json) -> Vec<u8> {
        let message = (self.method.encode)(request);
        [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message].concat()
    }
}

/// Whether an error is one that a stall may cause.
pub(super) fn is_unavailable(error: &str) -> bool {
    error.starts_with("14 ")
}

#[track_caller]
fn with_master(call: impl Fn() -> Reply) -> Reply {
    eventually("the node has a master", || match call() {
        Err(error) if error.starts_with(NO_LEADER) => Err(error),
        reply => Ok(reply),
    })
}

async fn handshake(
    socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> SendRequest<Bytes> {
    let mut builder = h2::client::Builder::new();
    let (sender, connection) =
        builder.initial_connection_window_size(1 << 30).handshake(socket).await.unwrap();
    tokio::spawn(connection);
    sender
}

fn status(headers: &HeaderMap) -> Option<String> {
    let field = |name| Some(percent_decode(headers.get(name)?.as_bytes()).decode_utf8_lossy());
    Some(format!("{} {}", field("grpc-status")?, field("grpc-message").unwrap_or_default()))
}
