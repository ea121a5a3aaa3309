//! A node made for a test: a real socket, a real request parser, and answers from a closure.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use warlock_client::{Client, Options};
use warlock_resp::{Progress, RequestLimits, RequestParser, RequestSpans};
use warlock_support::ports::free_address;

/// Nothing in these tests takes longer, unless it never happens.
pub(crate) const PATIENCE: Duration = Duration::from_secs(40);

/// The reply to `HELLO` of a node that names no cluster.
pub(crate) const HELLO: &str = "%1\r\n$15\r\nfeature_version\r\n:7\r\n";

/// What the node does with one request.
pub(crate) enum Act {
    /// Sends these bytes.
    Reply(Vec<u8>),
    /// Sends these bytes one by one.
    Drip(Vec<u8>),
    /// Sends these bytes and closes.
    ReplyAndClose(Vec<u8>),
    /// Closes.
    Close,
    /// Says nothing and goes on reading.
    Silence,
    /// Does this once the semaphore has a permit, which stays.
    Held(Arc<Semaphore>, Box<Self>),
}

/// Arguments of a request.
type Arguments = Vec<Vec<u8>>;

type Answers = dyn Fn(&[Vec<u8>]) -> Act + Send + Sync;

/// A listening node. It stops with the runtime of the test.
pub(crate) struct Node {
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<Arguments>>>,
}

impl Node {
    /// A node that answers the greeting properly, and everything else as `answers` says.
    pub(crate) async fn start(answers: impl Fn(&[Vec<u8>]) -> Act + Send + Sync + 'static) -> Self {
        Self::start_raw(move |arguments| match arguments[0].as_slice() {
            b"HELLO" => reply(HELLO),
            b"CLIENT" | b"WARLOCK" => reply("+OK\r\n"),
            _ => answers(arguments),
        })
        .await
    }

    /// A node that answers everything as `answers` says, `HELLO` as well.
    pub(crate) async fn start_raw(
        answers: impl Fn(&[Vec<u8>]) -> Act + Send + Sync + 'static,
    ) -> Self {
        Self::listen(free_address().unwrap(), None, answers).await
    }

    /// The same at this address, with TLS if that is given.
    pub(crate) async fn listen(
        address: SocketAddr,
        tls: Option<TlsAcceptor>,
        answers: impl Fn(&[Vec<u8>]) -> Act + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (answers, log): (Arc<Answers>, _) = (Arc::new(answers), Arc::clone(&requests));
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let (tls, answers, log) = (tls.clone(), Arc::clone(&answers), Arc::clone(&log));
                tokio::spawn(async move {
                    stream.set_nodelay(true).ok()?;
                    match tls {
                        Some(tls) => serve(tls.accept(stream).await.ok()?, answers, log).await,
                        None => serve(stream, answers, log).await,
                    }
                });
            }
        });
        Self { address: address.to_string(), requests }
    }

    /// How often it got the request with these words.
    pub(crate) fn count(&self, request: &str) -> usize {
        let requests = self.requests.lock().unwrap();
        requests.iter().filter(|it| it.join(&b' ') == request.as_bytes()).count()
    }

    /// Waits for a request that begins with this text.
    pub(crate) async fn await_request(&self, wanted: &str) {
        let seen = timeout(PATIENCE, async {
            while !self.requests().iter().any(|request| request.starts_with(wanted)) {
                yield_now().await;
            }
        });
        assert!(seen.await.is_ok(), "no {wanted} in {:?}", self.requests());
    }

    /// Every request so far but the greetings, as words.
    pub(crate) fn requests(&self) -> Vec<String> {
        let requests = self.requests.lock().unwrap();
        let words = |it: &Arguments| String::from_utf8_lossy(&it.join(&b' ')).into_owned();
        requests
            .iter()
            .map(words)
            .filter(|it| !["HELLO", "CLIENT", "WARLOCK"].iter().any(|name| it.starts_with(name)))
            .collect()
    }
}

/// An address where nobody listens.
pub(crate) fn nobody() -> String {
    free_address().unwrap().to_string()
}

/// Options with which no timeout passes on a slow machine.
pub(crate) fn patient<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Options {
    Options { connect_timeout: PATIENCE, call_timeout: PATIENCE, ..Options::new(addresses) }
}

/// The same, but the pause before a second attempt would end after the deadline.
pub(crate) fn one_attempt<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Options {
    Options { backoff_min: 4 * PATIENCE, ..patient(addresses) }
}

/// A client of these nodes in this order.
pub(crate) fn client(nodes: &[&Node]) -> Client {
    Client::new(patient(nodes.iter().map(|node| &node.address)))
}

pub(crate) fn reply(text: &str) -> Act {
    Act::Reply(text.as_bytes().to_vec())
}

async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    answers: Arc<Answers>,
    log: Arc<Mutex<Vec<Arguments>>>,
) -> Option<()> {
    let mut parser = RequestParser::new(RequestLimits::AUTHENTICATED);
    let mut spans = RequestSpans::default();
    let mut input = Vec::new();
    loop {
        let consumed = match parser.parse(&input, &mut spans).unwrap() {
            Progress::Incomplete => {
                if stream.read_buf(&mut input).await.ok()? == 0 {
                    return None;
                }
                continue;
            }
            Progress::Empty { consumed } => {
                input.drain(..consumed);
                continue;
            }
            Progress::Complete { consumed } => consumed,
        };
        let arguments: Arguments = spans.request(&input).args().map(<[u8]>::to_vec).collect();
        input.drain(..consumed);
        log.lock().unwrap().push(arguments.clone());
        let mut act = answers(&arguments);
        if let Act::Held(gate, then) = act {
            drop(gate.acquire().await);
            act = *then;
        }
        match act {
            Act::Reply(bytes) => stream.write_all(&bytes).await.ok()?,
            Act::Drip(bytes) => {
                for byte in bytes {
                    stream.write_all(&[byte]).await.ok()?;
                    yield_now().await;
                }
            }
            Act::ReplyAndClose(bytes) => {
                stream.write_all(&bytes).await.ok()?;
                return None;
            }
            Act::Close => return None,
            Act::Silence | Act::Held(..) => {}
        }
        stream.flush().await.ok()?;
    }
}
