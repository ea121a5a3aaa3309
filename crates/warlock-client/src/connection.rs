//! A connection from nothing to the first command.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use warlock_resp::{ReplyParser, Value};

use crate::command::Command;
use crate::error::NO_MAJORITY;
use crate::identity::{Admission, Home, Identity};
use crate::limits::INPUT_BYTES_STEP;
use crate::options::Options;

/// A connection that was greeted and can take commands.
pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    pub(crate) parser: ReplyParser,
    /// What arrived behind the answers to the greeting.
    pub(crate) input: BytesMut,
}

/// Who may answer at an address.
#[derive(Clone, Default)]
pub(crate) struct Expected {
    pub(crate) home: Arc<Home>,
    /// Any node of the cluster if `None`.
    pub(crate) node: Option<u64>,
}

impl Connection {
    /// Connects to one node within the connect timeout. The error is a text for people.
    /// With a `channel`, it is subscribed to that.
    pub(crate) async fn open(
        address: &str,
        options: &Options,
        expected: &Expected,
        channel: Option<&[u8]>,
    ) -> Result<(Self, Admission), String> {
        let patience = options.connect_timeout;
        let deadline = Instant::now() + patience;
        let greeted = timeout_at(deadline, Self::greet(address, options, channel)).await;
        let (mut connection, identity) =
            greeted.map_err(|_| format!("no answer within {patience:?}"))??;
        let admission = expected.home.admit(&identity, expected.node)?;
        if channel.is_some() {
            // A subscription is an entry of the log, so it needs a majority.
            match timeout_at(deadline, connection.reply()).await {
                Ok(Ok(Value::Error(text))) if text.starts_with("UNKNOWN") => {
                    return Err(format!("{NO_MAJORITY} it runs, but has lost the master"));
                }
                Ok(Ok(Value::Error(text)) | Err(text)) => return Err(text),
                Ok(Ok(_)) => {}
                Err(_) => {
                    let reason = format!("it runs, but reaches no majority within {patience:?}");
                    return Err(format!("{NO_MAJORITY} {reason}"));
                }
            }
        }
        Ok((connection, admission))
    }

    /// Sends the greeting and the subscription, and waits for the replies to the former. Returns
    /// what the server says of its identity.
    async fn greet(
        address: &str,
        options: &Options,
        channel: Option<&[u8]>,
    ) -> Result<(Self, Value), String> {
        let stream = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let mut connection =
            Self { stream, parser: ReplyParser::new(options.reply_limits), input: BytesMut::new() };
        let greeting = greeting(options);
        let mut output = Vec::new();
        greeting.iter().for_each(|command| command.encode(&mut output));
        Identity::question().encode(&mut output);
        if let Some(channel) = channel {
            // A subscription is confirmed by a push. The reply behind it says that it is in force.
            Command::new("SUBSCRIBE").arg(channel).encode(&mut output);
            Command::new("PING").encode(&mut output);
        }
        connection.stream.write_all(&output).await.map_err(|error| error.to_string())?;
        for _ in &greeting {
            if let Value::Error(text) = connection.reply().await? {
                return Err(text);
            }
        }
        let identity = connection.reply().await?;
        Ok((connection, identity))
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
            read.map_err(|error| error.to_string())?;
        }
    }
}

/// What every connection says first.
fn greeting(options: &Options) -> Vec<Command> {
    let mut hello = Command::new("HELLO").arg("3");
    if let Some(name) = &options.name {
        hello = hello.arg("SETNAME").arg(name);
    }
    let mut greeting =
        vec![hello, Command::new("CLIENT").arg("SETINFO").arg("LIB-NAME").arg("warlock-client")];
    if options.database != 0 {
        greeting.push(Command::new("SELECT").arg(options.database.to_string()));
    }
    greeting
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
    match stream.read_buf(input).await? {
        0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the node closed the connection")),
        _ => Ok(()),
    }
}
