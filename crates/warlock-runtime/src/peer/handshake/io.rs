//! Reads and writes handshake messages, with their envelopes and proofs.
//!
//! ```text
//! "WLCKPEER" | length u16 | body | crc32c u32 of body     (little endian)
//! ```

use std::io;

use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use warlock_node::Transcript;
use warlock_wal::ClusterKey;

use super::{HandshakeError, Nonce, Reply};
use crate::peer::limits::HANDSHAKE_LENGTH_MAX;
use crate::peer::secure::Stream;

const MAGIC: [u8; 8] = *b"WLCKPEER";

/// The messages after the preamble. With a key, each ends with a proof over all before it.
pub(in crate::peer) struct Exchange(Option<Transcript>);

impl Exchange {
    pub(in crate::peer) fn new(key: Option<&ClusterKey>, preamble: &[u8]) -> Self {
        Self(key.map(|key| Transcript::new(&key.secret, preamble)))
    }

    /// The same for proofs that hold only within the TLS session of `stream`, if it has one.
    pub(in crate::peer) fn on(stream: &Stream, key: Option<&ClusterKey>, preamble: &[u8]) -> Self {
        let mut exchange = Self::new(key, preamble);
        if let Some(session) = stream.session() {
            exchange.skip(&session.binding);
        }
        exchange
    }

    /// Whether the other side has to prove that it knows the key.
    pub(in crate::peer) const fn is_proven(&self) -> bool {
        self.0.is_some()
    }

    pub(in crate::peer) async fn write(
        &mut self,
        stream: &mut (impl AsyncWrite + Unpin),
        body: Vec<u8>,
    ) -> io::Result<()> {
        write(stream, &self.seal(body)).await
    }

    pub(in crate::peer) async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Result<Vec<u8>, HandshakeError> {
        self.open(&read_body(stream).await?)
    }

    /// Appends the proof to this side's next message.
    pub(in crate::peer) fn seal(&mut self, mut body: Vec<u8>) -> Vec<u8> {
        self.0.iter_mut().for_each(|transcript| transcript.seal(&mut body));
        body
    }

    /// Verifies and removes the proof of the other side's next message.
    pub(in crate::peer) fn open(&mut self, body: &[u8]) -> Result<Vec<u8>, HandshakeError> {
        let Some(transcript) = &mut self.0 else { return Ok(body.to_vec()) };
        // Of a refusal without proof, only the text is used.
        transcript.open(body).map(<[u8]>::to_vec).ok_or_else(|| match Reply::decode(body) {
            Ok(Reply::Refuse { reason, .. }) => HandshakeError::Refused(reason),
            Ok(_) | Err(_) => HandshakeError::Unproven,
        })
    }

    /// Records a message that was sealed under another key.
    pub(in crate::peer) fn skip(&mut self, body: &[u8]) {
        self.0.iter_mut().for_each(|transcript| transcript.note(body));
    }
}

pub(in crate::peer) fn nonce() -> Result<Nonce, HandshakeError> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(HandshakeError::Random)?;
    Ok(nonce)
}

/// Reads one body. Checks the length before allocating, and stops at the first wrong magic byte.
pub(in crate::peer) async fn read_body(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<Vec<u8>, HandshakeError> {
    let mut magic = [0; MAGIC.len()];
    let mut length = 0;
    while length < magic.len() {
        match stream.read(&mut magic[length..]).await? {
            0 => return Err(HandshakeError::Io(io::ErrorKind::UnexpectedEof.into())),
            count => length += count,
        }
        if magic[..length] != MAGIC[..length] {
            return Err(HandshakeError::Magic);
        }
    }
    let length = usize::from(stream.read_u16_le().await?);
    if length > HANDSHAKE_LENGTH_MAX {
        return Err(HandshakeError::Malformed);
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    if stream.read_u32_le().await? != crc32c::crc32c(&body) {
        return Err(HandshakeError::Checksum);
    }
    Ok(body)
}

pub(in crate::peer) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    body: &[u8],
) -> io::Result<()> {
    stream.write_all(&envelope(body)).await?;
    stream.flush().await
}

pub(in crate::peer) fn envelope(body: &[u8]) -> Vec<u8> {
    assert!(body.len() <= HANDSHAKE_LENGTH_MAX, "strings are cut so that every body fits");
    let length = u16::try_from(body.len()).expect("the limit of handshakes is below 64 KiB");
    let mut bytes = Vec::with_capacity(MAGIC.len() + 2 + body.len() + 4);
    bytes.put_slice(&MAGIC);
    bytes.put_u16_le(length);
    bytes.put_slice(body);
    bytes.put_u32_le(crc32c::crc32c(body));
    bytes
}
