//! The framing of messages after the handshake.
//!
//! ```text
//! length u32 | crc32c u32 of length and payload | payload      (little endian)
//! ```
//! The payload is one message in the encoding of `warlock_paxos`. If the highest bit of the length
//! is set, the frame is a filler, which is longer than a packet. Some networks drop only long
//! packets, so heartbeats would pass while no value ever does. A lost filler blocks the heartbeats
//! behind it, which reveals the broken link.

use bytes::{Buf, Bytes, BytesMut};
use warlock_paxos::{DecodeError, MESSAGE_LENGTH_MAX, Message, decode, encode_around};

use super::limits::{BUFFER_LENGTH_MIN, READ_BUFFER_KEPT_MAX, READ_BUFFER_LENGTH};

const HEAD_LENGTH: usize = 8;

/// Room for a vote, a heartbeat or the proposal of one short command.
const USUAL_LENGTH: usize = 512;

/// Set in the length of a filler.
const FILLER: u32 = 1 << 31;

/// The longest filler, in bytes: more than the longest packets of usual networks, which take 9000.
const FILLER_LENGTH: u32 = 16 * 1024;

/// Why a connection cannot go on.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("frame of {0} bytes, allowed are 1 to {MESSAGE_LENGTH_MAX}")]
    Length(usize),
    #[error("frame with a wrong checksum")]
    Checksum,
    #[error("frame without a message: {0}")]
    Message(DecodeError),
}

/// The bytes of a frame, or of several short ones.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(super) first: Bytes,
    /// Long content, which shares its memory with the message, and what follows it.
    rest: Option<Box<[Bytes; 2]>>,
}

impl From<Bytes> for Frame {
    fn from(first: Bytes) -> Self {
        Self { first, rest: None }
    }
}

impl Frame {
    pub(super) fn len(&self) -> usize {
        self.first.len() + self.rest.as_ref().map_or(0, |rest| rest[0].len() + rest[1].len())
    }

    /// Whether it may be written at once. Such a frame has only its first part.
    pub(super) fn is_short(&self) -> bool {
        self.rest.is_none() && self.first.len() <= BUFFER_LENGTH_MIN
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.first).chain(self.rest.iter().flat_map(|rest| rest.iter()))
    }
}

/// The frame of `message` in this message `version`; `None` if it is above the length limit.
pub(crate) fn encode(message: &Message, version: u8) -> Option<Frame> {
    let mut bytes = Vec::with_capacity(USUAL_LENGTH);
    bytes.resize(HEAD_LENGTH, 0);
    let content = encode_around(message, version, BUFFER_LENGTH_MIN, &mut bytes);
    let length = bytes.len() - HEAD_LENGTH + content.map_or(0, |(_, content)| content.len());
    let length = u32::try_from(length).ok().filter(|_| length <= MESSAGE_LENGTH_MAX)?;
    let rest = content.map(|(at, content)| Box::new([content.clone(), bytes.split_off(at).into()]));
    fill_head(&mut bytes, length, rest.as_deref().map_or(&[], |rest| rest));
    Some(Frame { first: bytes.into(), rest })
}

/// The frame of a vote, with room for a few more behind it.
pub(super) fn encode_vote(vote: &Message, version: u8) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_LENGTH);
    bytes.resize(HEAD_LENGTH, 0);
    warlock_paxos::encode(vote, version, &mut bytes);
    let length = u32::try_from(bytes.len() - HEAD_LENGTH).expect("a vote is short");
    fill_head(&mut bytes, length, &[]);
    bytes
}

/// The message version of a frame; 0 for a filler.
pub(super) fn version(frame: &[u8]) -> u8 {
    frame.get(HEAD_LENGTH).copied().unwrap_or(0)
}

/// A frame that says nothing, and shows that packets of this length get through.
pub(crate) fn filler(packet_length: u32) -> Frame {
    static ZEROS: [u8; FILLER_LENGTH as usize] = [0; _];
    let (length, mut head) = (packet_length.clamp(1, FILLER_LENGTH), vec![0; HEAD_LENGTH]);
    let rest = [Bytes::from_static(&ZEROS[..length as usize]), Bytes::new()];
    fill_head(&mut head, FILLER | length, &rest);
    Frame { first: head.into(), rest: Some(Box::new(rest)) }
}

/// Fills the space in front of a payload, which goes on in `rest`.
fn fill_head(bytes: &mut [u8], length: u32, rest: &[Bytes]) {
    let first = checksum(length.to_le_bytes(), bytes);
    let checksum = rest.iter().fold(first, |sum, part| crc32c::crc32c_append(sum, part));
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes[4..HEAD_LENGTH].copy_from_slice(&checksum.to_le_bytes());
}

/// Overwrites the checksum in `frame`: next to the payload, the length needs no call of its own.
fn checksum(length: [u8; 4], frame: &mut [u8]) -> u32 {
    frame[4..HEAD_LENGTH].copy_from_slice(&length);
    crc32c::crc32c(&frame[4..])
}

/// Bytes of one connection that are received and not decoded yet.
#[derive(Debug, Default)]
pub(crate) struct FrameBuffer {
    bytes: BytesMut,
}

impl FrameBuffer {
    pub(crate) fn new() -> Self {
        Self { bytes: BytesMut::with_capacity(READ_BUFFER_LENGTH) }
    }

    /// Where the next read appends. Grows with what arrived and not with what a length promises.
    pub(crate) fn space(&mut self) -> &mut BytesMut {
        if self.bytes.is_empty() && self.bytes.capacity() > READ_BUFFER_KEPT_MAX {
            self.bytes = BytesMut::with_capacity(READ_BUFFER_LENGTH);
        }
        if self.bytes.capacity() - self.bytes.len() < READ_BUFFER_LENGTH / 4 {
            self.bytes.reserve(self.bytes.len().max(READ_BUFFER_LENGTH));
        }
        &mut self.bytes
    }

    /// Decodes all complete frames. After an error the connection must be closed, because the start
    /// of the next frame is unknown.
    pub(crate) fn decode(&mut self) -> Result<Vec<Message>, FrameError> {
        // A first push would make room for four, which is beyond the allocator's fast path.
        let mut messages = Vec::with_capacity(2);
        while let Some(head) = self.bytes.first_chunk::<HEAD_LENGTH>() {
            let [l0, l1, l2, l3, c0, c1, c2, c3] = *head;
            let length = [l0, l1, l2, l3];
            let is_filler = u32::from_le_bytes(length) & FILLER != 0;
            let promised = (u32::from_le_bytes(length) & !FILLER) as usize;
            let most = if is_filler { FILLER_LENGTH as usize } else { MESSAGE_LENGTH_MAX };
            if promised == 0 || promised > most {
                return Err(FrameError::Length(promised));
            }
            let Some(frame) = self.bytes.get_mut(..HEAD_LENGTH + promised) else { break };
            if checksum(length, frame) != u32::from_le_bytes([c0, c1, c2, c3]) {
                return Err(FrameError::Checksum);
            }
            if !is_filler {
                messages.push(decode(&frame[HEAD_LENGTH..]).map_err(FrameError::Message)?);
            }
            self.bytes.advance(HEAD_LENGTH + promised);
        }
        Ok(messages)
    }

    /// Whether the received bytes end with a whole frame.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{
        Ballot, Batch, FeatureVersion, Incarnation, Learn, LogTime, NodeId, Origin, P2a, Proposal,
        Propose, Slot, Stamp,
    };

    use super::*;

    fn framed(message: &Message) -> Bytes {
        encode(message, warlock_paxos::MESSAGE_VERSION).unwrap().first
    }

    fn message(position: u64) -> Message {
        Message::Learn(Learn { from: Slot::new(position), wait: false })
    }

    fn feed(buffer: &mut FrameBuffer, bytes: &[u8]) {
        buffer.space().extend_from_slice(bytes);
    }

    #[test]
    fn frames_are_decoded_however_they_are_cut() {
        let bytes: Vec<u8> = (0..20).flat_map(|n| framed(&message(n)).to_vec()).collect();
        for step in 1..40 {
            let mut buffer = FrameBuffer::new();
            let mut decoded = Vec::new();
            for part in bytes.chunks(step) {
                feed(&mut buffer, part);
                decoded.extend(buffer.decode().unwrap());
            }
            assert_eq!(decoded, (0..20).map(message).collect::<Vec<_>>());
            assert!(buffer.is_empty());
        }
    }

    #[test]
    fn long_content_is_shared_and_the_bytes_stay_the_same() {
        let origin = Origin { node: NodeId::new(2), incarnation: Incarnation::new(3), sequence: 4 };
        let stamp =
            Stamp { log_time: LogTime::ZERO, seed: 1, feature_version: FeatureVersion::FIRST };
        let (ballot, slot, decided) = (Ballot::ZERO, Slot::new(9), Slot::new(7));
        for length in [0, 3, 1000, BUFFER_LENGTH_MIN, BUFFER_LENGTH_MIN + 1] {
            let commands: Bytes = (0..=250).cycle().take(length).collect();
            let batch = Batch::new(stamp, &[Proposal { origin, commands: commands.clone() }]);
            let messages = [
                (batch.as_bytes().clone(), Message::P2a(P2a { ballot, slot, batch, decided })),
                (
                    commands.clone(),
                    Message::Propose(Propose { ballot, origin, previous: Some(3), commands }),
                ),
            ];
            let version = warlock_paxos::MESSAGE_VERSION;
            for (content, message) in &messages {
                let mut payload = Vec::new();
                warlock_paxos::encode(message, version, &mut payload);
                let length = u32::try_from(payload.len()).unwrap().to_le_bytes();
                let checksum = crc32c::crc32c_append(crc32c::crc32c(&length), &payload);
                let whole = [&length[..], &checksum.to_le_bytes(), &payload].concat();
                let frame = encode(message, version).unwrap();
                assert!(frame.parts().flatten().eq(&whole) && frame.len() == whole.len());
                let is_shared = frame.parts().any(|part| part.as_ptr() == content.as_ptr());
                assert_eq!(is_shared, content.len() > BUFFER_LENGTH_MIN);
            }
        }
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let good = framed(&message(77));
        for bit in 0..good.len() * 8 {
            let mut bad = good.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            let mut buffer = FrameBuffer::new();
            feed(&mut buffer, &bad);
            // A larger length waits for bytes that make the checksum fail when they come.
            feed(&mut buffer, &good.repeat(3));
            match buffer.decode() {
                Ok(messages) => assert_eq!(messages, Vec::new(), "bit {bit}"),
                Err(error) => assert_ne!(error, FrameError::Message(DecodeError::Empty)),
            }
        }
    }

    #[test]
    fn length_is_taken_at_the_limit_and_refused_beyond() {
        for (length, refused) in
            [(0, true), (MESSAGE_LENGTH_MAX, false), (MESSAGE_LENGTH_MAX + 1, true)]
        {
            let mut buffer = FrameBuffer::new();
            feed(&mut buffer, &u32::try_from(length).unwrap().to_le_bytes());
            feed(&mut buffer, &[0; 4]);
            let expected = if refused { Err(FrameError::Length(length)) } else { Ok(Vec::new()) };
            assert_eq!(buffer.decode(), expected);
            assert!(buffer.bytes.capacity() <= 2 * READ_BUFFER_LENGTH, "a promise costs nothing");
        }
    }

    #[test]
    fn large_buffer_is_given_back() {
        let mut buffer = FrameBuffer::new();
        buffer.space().reserve(2 * READ_BUFFER_KEPT_MAX);
        assert!(buffer.space().capacity() <= READ_BUFFER_KEPT_MAX);
    }
}
