//! Receives the messages of a request, within limits on their time and memory.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout, timeout_at};
use warlock_etcd_messages::{Json, Message};

use super::wire::{Splitter, Wire};
use crate::limits::REQUEST_TIME_MAX;
use crate::seats::{Held, Seat};
use crate::services::Messages;
use crate::status::{Code, Result, Status, TIMED_OUT};

pub(super) struct Input {
    body: Incoming,
    wire: Wire,
    seat: Seat,
    /// Of a request, in protobuf.
    pub(super) bytes_max: usize,
    splitter: Splitter,
    /// For the buffer, and for the last message that came out of it.
    memory: Option<Held>,
}

impl Input {
    pub(super) fn new(body: Incoming, wire: Wire, seat: Seat, bytes_max: usize) -> Self {
        Self { body, wire, seat, bytes_max, splitter: Splitter::default(), memory: None }
    }

    /// The one message of a request. In JSON, an empty body stands for `{}`.
    pub(super) async fn only(&mut self) -> Result<Bytes> {
        let deadline = Some(Instant::now() + REQUEST_TIME_MAX);
        match (self.next(deadline).await, self.wire) {
            (Ok(None), Wire::Json) => Ok(Bytes::from_static(b"{}")),
            (Ok(None), Wire::Grpc) => Err(self.cut_off()),
            (Ok(Some(bytes)), _) => self.finish().await.map(|()| bytes),
            (Err(status), _) if status == TIMED_OUT => Err(status),
            (Err(status), _) => self.finish().await.and(Err(status)),
        }
    }

    pub(super) fn stream<M: Message + Json + Default + 'static>(self) -> Messages<M> {
        let next = async |mut input: Self| {
            let message = input
                .next(None)
                .await?
                .map(|bytes| input.wire.decode(bytes, input.bytes_max))
                .transpose()?;
            input.memory = None;
            Ok(message.map(|message| (message, input)))
        };
        stream::try_unfold(self, next).boxed()
    }

    /// Without a deadline, the time runs from the first byte of the message.
    async fn next(&mut self, mut deadline: Option<Instant>) -> Result<Option<Bytes>> {
        loop {
            let received = self.splitter.buffer.len();
            if let Some(message) = self.splitter.next(self.wire, self.bytes_max)? {
                // It was compressed.
                if message.len() > received {
                    self.memory = None;
                    self.memory = self.seat.hold(received + message.len())?;
                }
                return Ok(Some(message));
            }
            let has_begun = !self.splitter.buffer.is_empty();
            deadline = deadline.or_else(|| has_begun.then(|| Instant::now() + REQUEST_TIME_MAX));
            let frame = match deadline {
                Some(deadline) => {
                    timeout_at(deadline, self.body.frame()).await.or(Err(TIMED_OUT))?
                }
                None => self.body.frame().await,
            };
            let data = match frame {
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                None if !has_begun => return Ok(None),
                Some(Err(_)) | None => return Err(self.cut_off()),
            };
            self.memory = None;
            self.memory = self.seat.hold(self.splitter.buffer.len() + data.len())?;
            self.splitter.buffer.extend_from_slice(&data);
        }
    }

    /// Discards the rest of the body. Many clients read no response while they still send.
    async fn finish(&mut self) -> Result<()> {
        self.splitter = Splitter::default();
        if hyper::body::Body::is_end_stream(&self.body) {
            return Ok(());
        }
        let rest = async { while let Some(Ok(_)) = self.body.frame().await {} };
        timeout(REQUEST_TIME_MAX, rest).await.or(Err(TIMED_OUT))
    }

    const fn cut_off(&self) -> Status {
        match self.wire {
            Wire::Grpc => Code::Internal.saying("unexpected EOF"),
            Wire::Json => Code::InvalidArgument.saying("unexpected EOF"),
        }
    }
}
