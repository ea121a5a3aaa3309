//! How gRPC and JSON delimit and encode messages.

use std::io::Read;

use bytes::{Buf, Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use warlock_etcd_messages::{Empty, Json, Message, PREFIX_LENGTH, TxnRequest, frame};

use crate::limits::{JSON_COMMAS_MAX, TXN_ENTRIES_MAX, json_bytes_max, message_bytes_max};
use crate::status::{Code, Result, Status, TOO_LARGE, TOO_MANY_OPERATIONS};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wire {
    Grpc,
    Json,
}

/// Cuts the body of a request into messages. It looks at each byte once.
#[derive(Default)]
pub(super) struct Splitter {
    pub(super) buffer: BytesMut,
    /// The bytes of a JSON object that were looked at, and where in it they end.
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    commas: usize,
}

/// A transaction without the contents of its entries, which take 70 times their bytes if empty.
#[derive(Message)]
struct TxnOutline {
    #[prost(message, repeated, tag = 1)]
    compare: Vec<Empty>,
    #[prost(message, repeated, tag = 2)]
    success: Vec<StepOutline>,
    #[prost(message, repeated, tag = 3)]
    failure: Vec<StepOutline>,
}

#[derive(Message)]
struct StepOutline {
    #[prost(message, tag = 4)]
    txn: Option<Box<TxnOutline>>,
}

impl TxnOutline {
    fn entries(&self) -> usize {
        let entries = |step: &StepOutline| 1 + step.txn.as_deref().map_or(0, Self::entries);
        self.compare.len() + self.success.iter().chain(&self.failure).map(entries).sum::<usize>()
    }
}

impl Wire {
    pub(super) fn decode<M: Message + Json + Default>(
        self,
        bytes: Bytes,
        most: usize,
    ) -> Result<M> {
        if self == Self::Grpc {
            return if bytes.len() > most {
                Err(TOO_LARGE)
            } else {
                M::decode(bytes).map_err(malformed)
            };
        }
        let mut message = M::default();
        read_json(&bytes, &mut message)?;
        if message.encoded_len() > most { Err(TOO_LARGE) } else { Ok(message) }
    }

    pub(super) fn decode_txn(self, bytes: Bytes, most: usize) -> Result<TxnRequest> {
        let may_be_many = self == Self::Grpc && bytes.len() > 2 * TXN_ENTRIES_MAX;
        if may_be_many
            && TxnOutline::decode(&bytes[..]).map_err(malformed)?.entries() > TXN_ENTRIES_MAX
        {
            return Err(TOO_MANY_OPERATIONS);
        }
        self.decode(bytes, most)
    }

    /// A response of a JSON stream is one line.
    pub(super) fn encode(self, message: &(impl Message + Json), is_of_stream: bool) -> Vec<u8> {
        if self == Self::Json {
            let [before, after] = if is_of_stream { ["{\"result\":", "}\n"] } else { [""; 2] };
            let mut text = before.to_owned();
            message.write(&mut text, &[]);
            return (text + after).into_bytes();
        }
        frame(message)
    }
}

fn malformed(error: prost::DecodeError) -> Status {
    Code::Internal.because(format!("grpc: error unmarshalling request: {error}"))
}

fn decompress(packed: &[u8], most: usize) -> Result<Bytes> {
    const GZIP: [u8; 2] = [0x1f, 0x8b];
    if !packed.starts_with(&GZIP) {
        return Err(Code::Unimplemented.saying("grpc: compressed messages must use gzip"));
    }
    let mut message = Vec::new();
    match MultiGzDecoder::new(packed).take(most as u64 + 1).read_to_end(&mut message) {
        Ok(length) if length <= most => Ok(message.into()),
        Ok(_) => Err(Code::ResourceExhausted
            .because(format!("grpc: received message after decompression larger than max {most}"))),
        Err(error) => Err(Code::Internal
            .because(format!("grpc: failed to decompress the received message: {error}"))),
    }
}

fn read_json(bytes: &[u8], message: &mut dyn Json) -> Result<()> {
    let value = serde_json::from_slice(bytes).map_err(|error| format!("invalid JSON: {error}"));
    value
        .and_then(|value| message.read(&value, &[]))
        .map_err(|it| Code::InvalidArgument.because(it))
}

impl Splitter {
    /// Takes the next message out of the buffer, if it is complete.
    pub(super) fn next(&mut self, wire: Wire, request_bytes_max: usize) -> Result<Option<Bytes>> {
        match wire {
            Wire::Grpc => self.next_frame(message_bytes_max(request_bytes_max)),
            Wire::Json => self.next_object(json_bytes_max(request_bytes_max)),
        }
    }

    fn next_frame(&mut self, most: usize) -> Result<Option<Bytes>> {
        let Some(&[flag, ref length @ ..]) = self.buffer.first_chunk::<PREFIX_LENGTH>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*length) as usize;
        if length > most {
            let text = format!("grpc: received message larger than max ({length} vs. {most})");
            return Err(Code::ResourceExhausted.because(text));
        } else if self.buffer.len() < PREFIX_LENGTH + length {
            return Ok(None);
        }
        self.buffer.advance(PREFIX_LENGTH);
        let message = self.take(length);
        if flag == 0 { Ok(Some(message)) } else { decompress(&message, most).map(Some) }
    }

    fn next_object(&mut self, most: usize) -> Result<Option<Bytes>> {
        if self.scanned == 0 {
            self.buffer.advance(self.buffer.len() - self.buffer.trim_ascii_start().len());
        }
        while let Some(byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            match (byte, self.is_in_string) {
                _ if self.scanned > most => return Err(TOO_LARGE),
                (b'{' | b'[', false) => self.depth += 1,
                _ if self.depth == 0 => {
                    return Err(Code::InvalidArgument.saying("a request is a JSON object"));
                }
                (b'}' | b']', false) => self.depth -= 1,
                (b',', false) if self.commas == JSON_COMMAS_MAX => return Err(TOO_MANY_OPERATIONS),
                (b',', false) => self.commas += 1,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'\\', true) => self.scanned += 1,
                _ => {}
            }
            if self.depth == 0 {
                self.commas = 0;
                let length = std::mem::take(&mut self.scanned);
                return Ok(Some(self.take(length)));
            }
        }
        Ok(None)
    }

    /// A stream that waits for its next message keeps no buffer.
    fn take(&mut self, length: usize) -> Bytes {
        match length == self.buffer.len() {
            true => std::mem::take(&mut self.buffer).freeze(),
            false => self.buffer.split_to(length).freeze(),
        }
    }
}
