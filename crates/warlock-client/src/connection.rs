//! A connection from nothing to the first command.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use warlock_resp::{ReplyParser, Value};

use crate::command::Command;
use crate::error::{Error, NO_MAJORITY, is_denial};
use crate::identity::{Admission, Home, Identity, LIBRARY};
use crate::limits::INPUT_BYTES_STEP;
use crate::login::Login;
use crate::login::tls::Tls;
use crate::options::Options;
use crate::subscriber::Subscriber;

/// After many failed logins from an address, a node delays its verdicts by up to a second.
const LOGIN_DELAY_MAX: Duration = Duration::from_millis(1500);

/// How long a step of connecting goes on after it is overdue, while other nodes are tried.
const OVERDUE_MAX: Duration = Duration::from_secs(15);

/// A socket, with or without TLS.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// A connection that was greeted and can take commands.
pub(crate) struct Connection {
    pub(crate) stream: Box<dyn Transport>,
    pub(crate) is_tls: bool,
    pub(crate) parser: ReplyParser,
    /// What arrived behind the answers to the greeting.
    pub(crate) input: BytesMut,
    /// The command with which the connection has subscribed, if any.
    pub(crate) subscription: Option<Command>,
    /// How long the node took to answer the greeting.
    pub(crate) round_trip: Duration,
}

/// Who may answer at an address.
#[derive(Clone, Default)]
pub(crate) struct Expected {
    pub(crate) home: Arc<Home>,
    /// Any node of the cluster if `None`.
    pub(crate) node: Option<u64>,
}

/// Reports that connecting takes longer than the connect timeout, with the likely reason.
#[derive(Clone)]
pub(crate) struct Alarm(mpsc::Sender<String>);

impl Alarm {
    pub(crate) fn new() -> (Self, mpsc::Receiver<String>) {
        let (sender, receiver) = mpsc::channel(1);
        (Self(sender), receiver)
    }

    /// Runs a step, also beyond the time when it is `due`: the node may only be far away.
    pub(crate) async fn watch<T>(
        &self,
        due: Instant,
        step: impl Future<Output = T>,
        reason: &str,
    ) -> Result<T, String> {
        let mut step = pin!(step);
        if let Ok(done) = timeout_at(due, &mut step).await {
            return Ok(done);
        }
        let _nobody_waits = self.0.try_send(reason.to_owned());
        timeout_at(due + OVERDUE_MAX, step).await.map_err(|_| reason.to_owned())
    }
}

impl Connection {
    /// Connects to one node, logs in and subscribes. The error is the reason of a `ConnectFailure`.
    /// `address` is what the name of the node was resolved to.
    pub(crate) async fn open(
        (node, address): (&str, Option<SocketAddr>),
        (options, login): (&Options, &Login),
        expected: &Expected,
        subscriber: Option<&dyn Subscriber>,
        alarm: Alarm,
    ) -> Result<(Self, Admission), String> {
        let patience = options.connect_timeout;
        let due = Instant::now() + patience;
        let silence = format!("no answer within {patience:?}");
        let socket = alarm.watch(due, dial(node, address), &silence).await?;
        let socket = socket.map_err(|error| error.to_string())?;
        let stream: Box<dyn Transport> = match login.tls_for(node) {
            Some(tls) => {
                let hangs =
                    format!("no TLS handshake within {patience:?}: it hangs, or has no TLS");
                let stream = alarm.watch(due, tls.connect(node, socket), &hangs).await?;
                Box::new(stream.map_err(|error| Tls::reason(&error))?)
            }
            None => socket,
        };
        let (parser, input) = (ReplyParser::new(options.reply_limits), BytesMut::new());
        let (is_tls, began) = (login.tls_for(node).is_some(), Instant::now());
        let round_trip = Duration::ZERO;
        let mut connection = Self { stream, is_tls, parser, input, subscription: None, round_trip };
        let delay = if login.auth().is_some() { LOGIN_DELAY_MAX } else { Duration::ZERO };
        let greeted =
            alarm.watch(due + delay, connection.greet(options, login), &silence).await??;
        connection.round_trip = began.elapsed();
        let admission = expected.home.admit(&greeted, expected.node)?;
        if let Some(subscriber) = subscriber {
            // A subscription is an entry of the log, so it needs a majority.
            let due = if delay.is_zero() { due } else { Instant::now() + patience };
            let alone =
                format!("{NO_MAJORITY} it runs, but reaches no majority within {patience:?}");
            alarm.watch(due, connection.subscribe(subscriber), &alone).await??;
        }
        Ok((connection, admission))
    }

    /// Logs in, and returns what the server says of its identity. What the user is not allowed is
    /// done without, except for `SELECT`.
    async fn greet(&mut self, options: &Options, login: &Login) -> Result<Value, String> {
        let mut hello = Command::new("HELLO").arg("3");
        if let Some(auth) = login.auth() {
            hello = hello.arg("AUTH").args(auth);
        }
        if let Some(name) = &options.name {
            hello = hello.arg("SETNAME").arg(name);
        }
        let mut needed = vec![hello];
        if let database @ 1.. = login.database().unwrap_or(options.database) {
            needed.push(Command::new("SELECT").arg(database.to_string()));
        }
        // A user needs no right for the first way. Nodes without users know only the second.
        let own = [Identity::open_question()];
        let usual =
            [Command::new("CLIENT").args(["SETINFO", "LIB-NAME", LIBRARY]), Identity::question()];
        let ways: [&[Command]; 2] =
            if login.names_user() { [&own, &usual] } else { [&usual, &own] };
        self.send(&[&needed, ways[0]].concat()).await?;
        for _ in &needed {
            if let Value::Error(text) = self.reply().await? {
                return Err(login.censor(&text));
            }
        }
        let mut identity = self.last_reply(ways[0].len()).await?;
        if matches!(&identity, Value::Error(text) if login.names_user() || is_denial(text)) {
            self.send(ways[1]).await?;
            identity = self.last_reply(ways[1].len()).await?;
        }
        Identity::user_of(&identity).map_or(Ok(()), |user| login.confirm(&user))?;
        Ok(identity)
    }

    async fn subscribe(&mut self, subscriber: &dyn Subscriber) -> Result<(), String> {
        let mut commands = vec![subscriber.command()];
        // A push confirms a channel. The reply behind it says that the subscription is in force.
        if commands[0].starts_with(&["SUBSCRIBE"]) {
            commands.push(Command::new("HELLO").arg("3"));
        }
        self.send(&commands).await?;
        let reply = self.reply().await?;
        let reply =
            if let Value::Error(text) = reply { Err(Error::from_reply(text)) } else { Ok(reply) };
        let unread = if reply.is_err() { commands.len() - 1 } else { 0 };
        subscriber.begin(&commands[0], reply).map_err(|error| match error.is_passing() {
            true => format!("{NO_MAJORITY} it runs, but has no master"),
            false => error.to_string(),
        })?;
        for _ in 0..unread {
            self.reply().await?;
        }
        self.subscription = commands.into_iter().next();
        Ok(())
    }

    async fn send(&mut self, commands: &[Command]) -> Result<(), String> {
        let mut output = Vec::new();
        commands.iter().for_each(|command| command.encode(&mut output));
        let sent = async { self.stream.write_all(&output).await.and(self.stream.flush().await) };
        match sent.await {
            Ok(()) => Ok(()),
            // A server that has hung up may have said why.
            Err(error) => Err(match self.reply().await {
                Ok(Value::Error(reason)) | Err(reason) => reason,
                Ok(_) => error.to_string(),
            }),
        }
    }

    /// The last of the next `count` replies.
    async fn last_reply(&mut self, count: usize) -> Result<Value, String> {
        for _ in 1..count {
            self.reply().await?;
        }
        self.reply().await
    }

    async fn reply(&mut self) -> Result<Value, String> {
        loop {
            if let Some(value) = next_reply(&mut self.parser, &mut self.input)? {
                if !matches!(value, Value::Push(_)) {
                    return Ok(value);
                }
                continue;
            }
            let read = read_some(&mut self.stream, &mut self.input).await;
            read.map_err(|error| Tls::reason(&error))?;
        }
    }
}

async fn dial(node: &str, address: Option<SocketAddr>) -> io::Result<Box<dyn Transport>> {
    #[cfg(unix)]
    if crate::login::address::is_socket_path(node) {
        return Ok(Box::new(tokio::net::UnixStream::connect(node).await?));
    }
    let socket = match address {
        Some(address) => TcpStream::connect(address).await?,
        None => TcpStream::connect(node).await?,
    };
    socket.set_nodelay(true)?;
    Ok(Box::new(socket))
}

/// Takes the next complete reply off the front of `input`.
pub(crate) fn next_reply(
    parser: &mut ReplyParser,
    input: &mut BytesMut,
) -> Result<Option<Value>, String> {
    let parsed = parser.parse(input).map_err(|error| error.to_string())?;
    Ok(parsed.map(|(value, consumed)| {
        let _parsed = input.split_to(consumed);
        value
    }))
}

/// Reads what is there, at least one byte. Safe to cancel: nothing is lost.
pub(crate) async fn read_some(
    stream: &mut (impl AsyncReadExt + Unpin),
    input: &mut BytesMut,
) -> io::Result<()> {
    input.reserve(INPUT_BYTES_STEP);
    match stream.read_buf(input).await {
        Ok(1..) => Ok(()),
        // TLS reports an end without its closing message as an error.
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the node closed the connection")),
    }
}
