//! Unary gRPC calls on one connection to a member of etcd.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use percent_encoding::percent_decode;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use warlock_client::internal::Tls;
use warlock_etcd_messages::{Message, PREFIX_LENGTH, frame};

use crate::import::limits::{CONNECT_TIMEOUT, ETCD_PAGE_LENGTH, ETCD_REPLY_LENGTH};

/// It holds a token, and so has no `Debug`.
pub(super) struct Channel {
    sender: SendRequest<Bytes>,
    origin: String,
    /// The longest silence of the member.
    patience: Duration,
    pub(super) token: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    #[error("{1}")]
    Status(u8, String),
    #[error("{}", Tls::reason(.0))]
    Io(#[from] io::Error),
    #[error("no answer in gRPC ({0})")]
    Http(#[from] h2::Error),
    #[error("no answer in time")]
    Silent(#[from] tokio::time::error::Elapsed),
    #[error("its reply is not one of etcd's v3 API")]
    Malformed,
    #[error("its reply is longer than {ETCD_REPLY_LENGTH} bytes")]
    TooLong,
    #[error("it belongs to another cluster than the member that answered first")]
    OtherCluster,
}

impl Channel {
    pub(super) async fn open(
        member: &str,
        tls: Option<&Tls>,
        patience: Duration,
    ) -> Result<Self, CallError> {
        let socket = warlock_client::internal::connect(member, CONNECT_TIMEOUT).await?;
        socket.set_nodelay(true)?;
        let (scheme, sender) = match tls {
            Some(tls) => {
                let stream = timeout(patience, tls.connect_http2(member, socket)).await??;
                ("https", handshake(stream).await?)
            }
            None => ("http", handshake(socket).await?),
        };
        Ok(Self { sender, origin: format!("{scheme}://{member}"), patience, token: None })
    }

    /// Returns the encoded reply to a method such as `KV/Range`.
    pub(super) async fn call(
        &self,
        method: &str,
        message: &impl Message,
    ) -> Result<Bytes, CallError> {
        let request = http::Request::post(format!("{}/etcdserverpb.{method}", self.origin))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        let request = self.token.iter().fold(request, |it, token| it.header("token", token));
        let mut sender = timeout(self.patience, self.sender.clone().ready()).await??;
        let (response, mut stream) =
            sender.send_request(request.body(()).map_err(io::Error::other)?, false)?;
        stream.send_data(frame(message).into(), true)?;

        let (head, mut body) = timeout(self.patience, response).await??.into_parts();
        let mut reply = Vec::new();
        while let Some(chunk) = timeout(self.patience, body.data()).await?.transpose()? {
            body.flow_control().release_capacity(chunk.len())?;
            reply.extend_from_slice(&chunk);
            if reply.len() > ETCD_REPLY_LENGTH {
                return Err(CallError::TooLong);
            }
        }
        let trailers = timeout(self.patience, body.trailers()).await??.unwrap_or(head.headers);
        let status = trailers.get("grpc-status").and_then(|it| it.to_str().ok()?.parse().ok());
        match (status, reply.split_first_chunk::<PREFIX_LENGTH>()) {
            (Some(status @ 1..), _) => {
                let text = trailers.get("grpc-message").map_or(&[][..], |it| it.as_bytes());
                Err(CallError::Status(status, percent_decode(text).decode_utf8_lossy().into()))
            }
            (Some(0), Some((&[0, ref length @ ..], rest)))
                if u32::from_be_bytes(*length) as usize == rest.len() =>
            {
                Ok(Bytes::from(reply).slice(PREFIX_LENGTH..))
            }
            _ => Err(CallError::Malformed),
        }
    }
}

pub(super) fn decode<T: Message + Default>(reply: Bytes) -> Result<T, CallError> {
    T::decode(reply).map_err(|_| CallError::Malformed)
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Bytes>, h2::Error> {
    let (sender, connection) = Builder::new()
        .initial_window_size(ETCD_PAGE_LENGTH)
        .initial_connection_window_size(ETCD_PAGE_LENGTH)
        .handshake(stream)
        .await?;
    tokio::spawn(connection);
    Ok(sender)
}
