//! One WebSocket: its messages, its time limits, and a close that says why.

pub(crate) mod handshake;
mod metered;
pub(crate) mod sessions;
pub(crate) mod signal;
pub(crate) mod streams;
pub(crate) mod tail;

use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::upgrade::Upgraded;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use warlock_bridge::auth::Caller;
use warlock_bridge::budget::{Purpose, Reservation, Shortage};
use warlock_bridge::link::{Interest, News};
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use self::metered::Metered;
use crate::limits::{FRAME_BYTES_MAX, SOCKET_PULSE, SOCKET_SILENCE_MAX};
use warlock_gateway::json;

/// The code of a close is this plus an HTTP status. y-websocket does not reconnect after 44xx.
const CLOSE_CODES: u16 = 4000;

/// Bytes of the reason that a close frame has room for.
const REASON_BYTES: usize = 123;

/// Time for the last words, and for the rest of a message that was refused.
const LINGER: Duration = Duration::from_secs(5);

/// Each socket has a buffer of this size for as long as it is open.
const READ_BYTES: usize = 8 * 1024;

pub(crate) struct Socket {
    stream: WebSocketStream<Metered>,
    pub(crate) caller: Caller,
    bytes_max: usize,
    pulse: Interval,
    /// Pulses since the last message of the client.
    silent_pulses: u32,
    /// The memory of the messages that are being handled.
    held: Vec<Reservation>,
}

/// Why a socket ends.
pub(crate) enum End {
    /// The client has closed it, or is gone.
    Left,
    Refused(Problem),
}

/// What a socket has to handle next.
pub(crate) enum Turn<T = News> {
    Message(Bytes),
    News(T),
    /// [`SOCKET_PULSE`] has passed.
    Pulse,
}

impl From<Problem> for End {
    fn from(problem: Problem) -> Self {
        Self::Refused(problem)
    }
}

impl Socket {
    pub(crate) async fn new(stream: Upgraded, caller: Caller, bytes_max: usize) -> Self {
        let config = WebSocketConfig::default().read_buffer_size(READ_BYTES);
        let config = config.max_message_size(Some(bytes_max)).max_frame_size(Some(bytes_max));
        let stream = Metered::new(stream, caller.pool().budget().reservation());
        let stream = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
        let mut pulse = interval_at(Instant::now() + SOCKET_PULSE, SOCKET_PULSE);
        pulse.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { stream, caller, bytes_max, pulse, silent_pulses: 0, held: Vec::new() }
    }

    /// Sends what was queued, and waits for the next thing to handle.
    pub(crate) async fn next(&mut self, interest: &Interest) -> Result<Turn, End> {
        self.next_or(interest.news()).await
    }

    /// Waits like [`Self::next`], with any source of `news`. Dropping that future must lose
    /// nothing.
    pub(crate) async fn next_or<T>(
        &mut self,
        news: impl Future<Output = Result<T, Problem>>,
    ) -> Result<Turn<T>, End> {
        let mut news = pin!(news);
        self.held.clear();
        loop {
            patiently(self.stream.flush()).await?;
            let frame = tokio::select! {
                problem = self.caller.dismissed() => return Err(problem.into()),
                news = &mut news => return Ok(Turn::News(news?)),
                _ = self.pulse.tick() => break,
                frame = self.stream.next() => frame,
            };
            if let Some(message) = self.take(frame)? {
                return Ok(Turn::Message(message));
            }
        }
        self.silent_pulses += 1;
        if SOCKET_PULSE * self.silent_pulses > SOCKET_SILENCE_MAX {
            let detail = format!("no message was completed for {SOCKET_SILENCE_MAX:?}");
            return Err(Problem::new(HttpError::NodeUnavailable, detail).into());
        }
        patiently(self.stream.feed(Message::Ping(Bytes::new()))).await?;
        Ok(Turn::Pulse)
    }

    /// A further message, if it has arrived already.
    pub(crate) fn arrived(&mut self) -> Result<Option<Bytes>, End> {
        match futures_util::FutureExt::now_or_never(self.stream.next()) {
            Some(frame) => self.take(frame),
            None => Ok(None),
        }
    }

    /// Queues a text message.
    pub(crate) async fn send_json(&mut self, message: &impl Serialize) -> Result<(), End> {
        let text = self.caller.pool().budget().encode(message, Purpose::Read).map_err(no_memory)?;
        self.send(Data::Text, text.into()).await
    }

    /// Queues a message. A large one goes in parts, because the buffer of a socket never shrinks.
    pub(crate) async fn send(&mut self, mut kind: Data, mut message: Bytes) -> Result<(), End> {
        let memory = self.caller.pool().budget().reserve(message.len(), Purpose::Read);
        let _memory = memory.map_err(no_memory)?;
        loop {
            let part = message.split_to(message.len().min(FRAME_BYTES_MAX));
            let frame = Frame::message(part, OpCode::Data(kind), message.is_empty());
            patiently(self.stream.feed(Message::Frame(frame))).await?;
            if message.is_empty() {
                return Ok(());
            }
            kind = Data::Continue;
        }
    }

    /// Like [`Self::close`], after a message with the whole error.
    pub(crate) async fn close_with_error(mut self, end: End) {
        if let End::Refused(problem) = &end {
            let (status, code, text) =
                (problem.status().as_u16(), problem.code(), problem.detail());
            let error = json!({ "kind": "error", "status": status, "code": code, "detail": text });
            // The client may have left.
            _ = self.send_json(&error).await;
        }
        self.close(end).await;
    }

    pub(crate) async fn close(mut self, end: End) {
        let frame = match end {
            End::Left => None,
            End::Refused(problem) => {
                let mut reason = format!("{}: {}", problem.code(), problem.detail());
                reason.truncate(reason.floor_char_boundary(REASON_BYTES));
                let code = (CLOSE_CODES + problem.status().as_u16()).into();
                // The node may have refused a token.
                _ = self.caller.noted::<()>(Err(problem));
                Some(CloseFrame { code, reason: reason.into() })
            }
        };
        self.held.clear();
        let farewell = async {
            _ = self.stream.close(frame).await;
            // A socket that is closed with unread input sends a reset, which may overtake the
            // frame.
            let mut stream = self.stream.into_inner().into_inner();
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        _ = timeout(LINGER, farewell).await;
    }

    /// The payload, unless the frame is one of the protocol itself.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other errors are mistakes of the client")]
    fn take(&mut self, frame: Option<Result<Message, Error>>) -> Result<Option<Bytes>, End> {
        let message = frame.ok_or(End::Left)?.map_err(|error| match error {
            Error::Io(error) if error.kind() == io::ErrorKind::OutOfMemory => {
                no_memory(Shortage::Temporary(self.caller.pool().budget().limit())).into()
            }
            Error::Io(_) | Error::ConnectionClosed | Error::AlreadyClosed => End::Left,
            Error::Capacity(_) => {
                let detail =
                    format!("a message on this route has at most {} bytes", self.bytes_max);
                Problem::new(HttpError::MessageTooLarge, detail).into()
            }
            error => malformed(error).into(),
        })?;
        self.silent_pulses = 0;
        match message {
            Message::Text(_) | Message::Binary(_) => {
                self.held.extend(self.stream.get_mut().end_message());
                Ok(Some(message.into_data()))
            }
            Message::Close(_) => Err(End::Left),
            // A ping may come between the parts of a message, which must go on counting.
            Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {
                self.stream.get_mut().discount(message.len() + CONTROL_HEAD_BYTES);
                Ok(None)
            }
        }
    }
}

/// Bytes in front of the payload of a client's ping or pong.
const CONTROL_HEAD_BYTES: usize = 6;

/// Parses a message of a client.
pub(crate) fn parse<'a, T: Deserialize<'a>>(message: &'a [u8]) -> Result<T, Problem> {
    json::parse(message).map_err(|it| malformed(it.detail().replacen("the body", "the message", 1)))
}

/// A message that does not follow the protocol of its route.
pub(crate) fn malformed(detail: impl ToString) -> Problem {
    Problem::new(HttpError::InvalidMessage, detail.to_string())
}

fn no_memory(shortage: Shortage) -> Problem {
    Problem::no_memory_for_reply(shortage, Purpose::Read)
}

async fn patiently(write: impl Future<Output = Result<(), Error>>) -> Result<(), End> {
    timeout(SOCKET_SILENCE_MAX, write).await.ok().and_then(Result::ok).ok_or(End::Left)
}
