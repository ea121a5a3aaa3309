//! A gRPC client for the etcd API, on the bare HTTP/2 library.

use std::net::SocketAddr;

use bytes::{Buf as _, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use warlock_etcd_messages::{Message, PREFIX_LENGTH, frame};

use crate::{Context as _, Error, Result};

/// Flow control must not hold up a page of a list.
const WINDOW: u32 = 16 << 20;

/// One connection.
#[derive(Clone, Debug)]
pub(crate) struct Channel(SendRequest<Bytes>);

/// The replies to one request.
#[derive(Debug)]
pub(crate) struct Replies {
    _requests: SendStream<Bytes>,
    body: RecvStream,
    input: BytesMut,
}

pub(crate) fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}

impl Channel {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await;
        let stream = stream.context(format_args!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        let mut options = h2::client::Builder::new();
        options.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
        let (channel, connection) = options.handshake(stream).await.context("HTTP/2 handshake")?;
        // The connection ends with its channel, or with an error that the calls report as well.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Self(channel))
    }

    /// One unary call.
    pub(crate) async fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R> {
        let mut replies = self.send(method, request, true).await.context(method)?;
        while replies.read().await.context(method)? {}
        replies.next().await.context(method)
    }

    /// Begins a stream with one request, and keeps it open.
    pub(crate) async fn stream(&self, method: &str, request: &impl Message) -> Result<Replies> {
        self.send(method, request, false).await.context(method)
    }

    async fn send(&self, method: &str, message: &impl Message, is_last: bool) -> Result<Replies> {
        let request = Request::post(format!("http://etcd{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())
            .context("request")?;
        let mut channel = self.0.clone().ready().await.context("channel")?;
        let (response, mut requests) = channel.send_request(request, false).context("headers")?;
        requests.send_data(frame(message).into(), is_last).context("message")?;
        let (head, body) = response.await.context("response")?.into_parts();
        if head.headers.contains_key("grpc-status") {
            check_status(&head.headers)?;
        }
        Ok(Replies { _requests: requests, body, input: BytesMut::new() })
    }
}

impl Replies {
    pub(crate) async fn next<R: Message + Default>(&mut self) -> Result<R> {
        loop {
            let end = self
                .input
                .get(1..PREFIX_LENGTH)
                .map(|mut it| PREFIX_LENGTH + it.get_u32() as usize);
            if let Some(end) = end.filter(|end| *end <= self.input.len()) {
                let frame = self.input.split_to(end).freeze();
                return R::decode(frame.slice(PREFIX_LENGTH..)).context("reply");
            } else if !self.read().await? {
                return Err(Error::new("a stream has ended without a reply"));
            }
        }
    }

    /// Returns false at the end of a stream whose status is OK.
    async fn read(&mut self) -> Result<bool> {
        let Some(chunk) = self.body.data().await.transpose().context("body")? else {
            let trailers = self.body.trailers().await.context("trailers")?;
            return check_status(&trailers.unwrap_or_default()).map(|()| false);
        };
        self.body.flow_control().release_capacity(chunk.len()).context("window")?;
        self.input.extend_from_slice(&chunk);
        Ok(true)
    }
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    match (headers.get("grpc-status"), headers.get("grpc-message")) {
        (Some(status), _) if status == "0" => Ok(()),
        (status, message) => Err(Error::new(format!("gRPC status {status:?}, {message:?}"))),
    }
}
