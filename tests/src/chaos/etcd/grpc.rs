//! A gRPC client that expects its connection to break.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request, Response};
use percent_encoding::percent_decode;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use warlock_etcd_messages::{
    AuthenticateRequest, AuthenticateResponse, Message, PREFIX_LENGTH, frame,
};

use super::super::endpoints::Endpoints;

/// Longer than a node under chaos gives itself.
pub(super) const PATIENCE: Duration = Duration::from_secs(4);

/// The code of a request that may or may not have been executed.
pub(super) const UNAVAILABLE: u8 = 14;

/// Why a call has no response.
#[derive(Debug)]
pub(super) struct Status {
    pub(super) code: u8,
    pub(super) text: String,
}

/// A connection, and the token of its user.
#[derive(Debug)]
pub(super) struct Channel {
    sender: SendRequest<Bytes>,
    token: Option<String>,
}

/// One call.
#[derive(Debug)]
pub(super) struct Stream {
    requests: SendStream<Bytes>,
    head: ResponseFuture,
    response: Option<Response<RecvStream>>,
    buffer: BytesMut,
}

impl<E: Error> From<E> for Status {
    fn from(error: E) -> Self {
        Self { code: UNAVAILABLE, text: error.to_string() }
    }
}

impl Channel {
    /// Connects to the node at `position`, and logs in.
    pub(super) async fn open(
        nodes: &Endpoints,
        position: usize,
        login: &AuthenticateRequest,
    ) -> Result<Self, Status> {
        let address = nodes.addresses()[position];
        let socket = timeout(PATIENCE, TcpStream::connect(address)).await??;
        socket.set_nodelay(true)?;
        let sender = match nodes.tls()? {
            None => handshake(socket).await?,
            Some(config) => {
                let connector = TlsConnector::from(Arc::new(config));
                let secured = connector.connect(address.ip().into(), socket);
                handshake(timeout(PATIENCE, secured).await??).await?
            }
        };
        let stranger = Self { sender, token: None };
        let AuthenticateResponse { token, .. } = stranger.call("Auth/Authenticate", login).await?;
        Ok(Self { token: Some(token), ..stranger })
    }

    pub(super) async fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R, Status> {
        let mut stream = self.stream(method).await?;
        stream.requests.send_data(frame(request).into(), true)?;
        timeout(PATIENCE, stream.receive()).await?
    }

    pub(super) async fn stream(&self, method: &str) -> Result<Stream, Status> {
        let mut request = Request::post(format!("http://node/etcdserverpb.{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let mut sender = timeout(PATIENCE, self.sender.clone().ready()).await??;
        let (head, requests) = sender.send_request(request.body(())?, false)?;
        Ok(Stream { requests, head, response: None, buffer: BytesMut::new() })
    }
}

impl Stream {
    pub(super) fn send(&mut self, request: &impl Message) -> Result<(), Status> {
        Ok(self.requests.send_data(frame(request).into(), false)?)
    }

    /// The next response. It loses nothing if it is cancelled.
    pub(super) async fn receive<R: Message + Default>(&mut self) -> Result<R, Status> {
        let response = match &mut self.response {
            Some(response) => response,
            none => none.insert((&mut self.head).await?),
        };
        loop {
            if let Some(&[_, length @ ..]) = self.buffer.first_chunk::<PREFIX_LENGTH>()
                && let end = PREFIX_LENGTH + u32::from_be_bytes(length) as usize
                && end <= self.buffer.len()
            {
                let message = self.buffer.split_to(end);
                return Ok(R::decode(&message[PREFIX_LENGTH..]).expect("a response is valid"));
            }
            let Some(data) = response.body_mut().data().await.transpose()? else {
                let trailers = response.body_mut().trailers().await?;
                return Err(status(trailers.as_ref().unwrap_or_else(|| response.headers())));
            };
            response.body_mut().flow_control().release_capacity(data.len())?;
            self.buffer.extend_from_slice(&data);
        }
    }
}

async fn handshake(
    socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Bytes>, Status> {
    let (sender, connection) = timeout(PATIENCE, h2::client::handshake(socket)).await??;
    tokio::spawn(connection);
    Ok(sender)
}

fn status(headers: &HeaderMap) -> Status {
    let field = |name| Some(percent_decode(headers.get(name)?.as_bytes()).decode_utf8_lossy());
    Status {
        code: field("grpc-status").and_then(|it| it.parse().ok()).unwrap_or(UNAVAILABLE),
        text: field("grpc-message").unwrap_or_default().into_owned(),
    }
}
