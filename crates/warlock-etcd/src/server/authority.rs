//! Overwrites the `:authority` of each request before HTTP/2 sees it.
//!
//! Some clients put all their addresses there. etcd ignores the field, but the crate h2 refuses a
//! request unless it names one host. The new value has the same encoded length, so no frame changes
//! its size. It decodes to no more bytes than the old one, so the table of HPACK (RFC 7541) keeps
//! every entry that the client may refer to. Malformed input passes, and h2 refuses it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use warlock_bridge::listener::Socket;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Types of frames, and the flags of the first.
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The name as plain text and in Huffman code, and its index in the static table.
const NAMES: [&[u8]; 2] = [b":authority", b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f"];
const INDEX: usize = 1;

/// A socket whose input is rewritten.
pub(super) struct AnyAuthority {
    socket: Box<dyn Socket>,
    frame: Frame,
    field: Field,
}

/// The place among the frames.
#[derive(Clone, Copy)]
enum Frame {
    Preface {
        read: usize,
    },
    NotHttp2,
    Head {
        bytes: [u8; 9],
        read: usize,
    },
    PadLength {
        before: usize,
        rest: usize,
    },
    /// So many bytes before the fields, of them, and after them.
    Payload([usize; 3]),
}

/// The place within a header field, which may span frames.
#[derive(Clone, Copy)]
enum Field {
    /// Before the first byte of a part.
    Before(Part),
    /// Within the integer with which a part begins.
    Integer {
        part: Part,
        is_huffman: bool,
        value: usize,
        shift: u32,
    },
    Text {
        part: Part,
        is_huffman: bool,
        length: usize,
        read: usize,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// A field that is only an index, or a size of the table. Also any field before its first byte.
    Whole,
    NameIndex,
    /// A name that is `:authority` so far.
    Name,
    OtherName,
    Authority,
    OtherValue,
}

impl AnyAuthority {
    pub(super) fn new(socket: Box<dyn Socket>) -> Self {
        Self { socket, frame: Frame::Preface { read: 0 }, field: Field::Before(Part::Whole) }
    }

    fn rewrite(&mut self, mut input: &mut [u8]) {
        while !input.is_empty() && !matches!(self.frame, Frame::NotHttp2) {
            let Frame::Payload(lengths) = &mut self.frame else {
                self.frame = self.frame.after(input[0]);
                input = &mut input[1..];
                continue;
            };
            for (left, has_fields) in lengths.iter_mut().zip([false, true, false]) {
                let length = input.len().min(*left);
                let (bytes, rest) = input.split_at_mut(length);
                input = rest;
                *left -= length;
                if has_fields {
                    self.field = bytes.iter_mut().fold(self.field, Field::after);
                }
            }
            if *lengths == [0; 3] {
                self.frame = Frame::NEXT;
            }
        }
    }
}

impl Frame {
    const NEXT: Self = Self::Head { bytes: [0; 9], read: 0 };

    fn after(self, byte: u8) -> Self {
        match self {
            Self::Preface { read } if byte != PREFACE[read] => Self::NotHttp2,
            Self::Preface { read } if read + 1 == PREFACE.len() => Self::NEXT,
            Self::Preface { read } => Self::Preface { read: read + 1 },
            Self::Head { bytes, read: 8 } => Self::with_head(bytes),
            Self::Head { mut bytes, read } => {
                bytes[read] = byte;
                Self::Head { bytes, read: read + 1 }
            }
            Self::PadLength { before, rest } => {
                Self::Payload([before, rest.saturating_sub(1 + usize::from(byte)), byte.into()])
            }
            Self::NotHttp2 | Self::Payload(_) => self,
        }
    }

    fn with_head([high, middle, low, kind, flags, ..]: [u8; 9]) -> Self {
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let before = if flags & PRIORITY == 0 { 0 } else { length.min(5) };
        match kind {
            HEADERS if flags & PADDED != 0 => Self::PadLength { before, rest: length - before },
            HEADERS => Self::Payload([before, length - before, 0]),
            CONTINUATION => Self::Payload([0, length, 0]),
            _ => Self::Payload([length, 0, 0]),
        }
    }
}

impl Field {
    fn after(self, byte: &mut u8) -> Self {
        let has_top_bit = *byte >= 0x80;
        match self {
            Self::Before(part) => {
                let (part, mask) = match (part, *byte) {
                    (Part::Whole, 0x00..0x20) => (Part::NameIndex, 0x0f),
                    (Part::Whole, 0x20..0x40) => (Part::Whole, 0x1f),
                    (Part::Whole, 0x40..0x80) => (Part::NameIndex, 0x3f),
                    _ => (part, 0x7f),
                };
                let value = usize::from(*byte) & mask;
                match value == mask {
                    true => Self::Integer { part, is_huffman: has_top_bit, value, shift: 0 },
                    false => Self::at(part, has_top_bit, value, 0),
                }
            }
            Self::Integer { part, is_huffman, value, shift } => {
                let value = value + (usize::from(*byte & 0x7f) << shift);
                // A longer integer exceeds every limit.
                match has_top_bit && shift < 21 {
                    true => Self::Integer { part, is_huffman, value, shift: shift + 7 },
                    false => Self::at(part, is_huffman, value, 0),
                }
            }
            Self::Text { mut part, is_huffman, length, read } => {
                let name = NAMES[usize::from(is_huffman)];
                if part == Part::Name && (length != name.len() || *byte != name[read]) {
                    part = Part::OtherName;
                } else if part == Part::Authority {
                    *byte = if is_huffman { huffman_filler(length, read) } else { b'a' };
                }
                Self::at(part, is_huffman, length, read + 1)
            }
        }
    }

    /// The place behind the integer of a part, and behind `read` bytes of its text.
    const fn at(part: Part, is_huffman: bool, integer: usize, read: usize) -> Self {
        Self::Before(match (part, integer) {
            (Part::Whole, _) => Part::Whole,
            (Part::NameIndex, 0) => Part::Name,
            (Part::NameIndex, INDEX) => Part::Authority,
            (Part::NameIndex, _) | (Part::Name, 0) => Part::OtherValue,
            (_, length) if read < length => return Self::Text { part, is_huffman, length, read },
            (Part::Name, _) => Part::Authority,
            (Part::OtherName, _) => Part::OtherValue,
            (Part::Authority | Part::OtherValue, _) => Part::Whole,
        })
    }
}

/// One byte of a host name that has `length` bytes in Huffman code. The name repeats `~`, whose
/// code 1111111111101 is as long as any in an address. A `0`, or 00000, keeps the padding short.
fn huffman_filler(length: usize, place: usize) -> u8 {
    let (tildes_end, rest) = (8 * length / 13 * 13, 8 * length % 13);
    let is_set = |bit: usize| match bit.checked_sub(tildes_end) {
        None => bit % 13 != 11,
        Some(behind) => rest < 8 || behind >= 5,
    };
    (0..8).fold(0, |byte, bit| byte << 1 | u8::from(is_set(8 * place + bit)))
}

impl AsyncRead for AnyAuthority {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let old = buffer.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(context, buffer))?;
        self.rewrite(&mut buffer.filled_mut()[old..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for AnyAuthority {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::limits::HANDSHAKE_TIME_MAX;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
    }

    fn rewritten(mut input: Vec<u8>, piece: usize) -> Vec<u8> {
        let mut socket = AnyAuthority::new(Box::new(tokio::io::empty()));
        input.chunks_mut(piece).for_each(|piece| socket.rewrite(piece));
        input
    }

    #[tokio::test]
    async fn any_authority_is_served_in_every_encoding_and_the_rest_stays() {
        let literal = [[b"\x40\x0a", NAMES[0]].concat(), [b"\x00\x88", NAMES[1]].concat()];
        let names = [b"\x41", b"\x01", b"\x11", &literal[0][..], &literal[1]];
        for (length, huffman) in (1..200_u8).flat_map(|it| [(it, 0), (it, 0x80)]) {
            let (mut fields, size) = (b"\x3f\xe1\x1f\x83\x86\x84".to_vec(), usize::from(length));
            fields.extend(names[size % names.len()]);
            fields.extend([huffman | length.min(127)].into_iter().chain(length.checked_sub(127)));
            fields.extend(b"#;/".iter().cycle().take(size).chain(b"\x00\x05token\x03A\x41#"));
            let (first, second) = fields.split_at(size * 7 % fields.len());
            let input = [
                PREFACE.to_vec(),
                frame(4, 0, 0, &[]),
                frame(HEADERS, PADDED | PRIORITY, 1, &[b"\x02\0\0\0\0A", first, b"\0\0"].concat()),
                frame(CONTINUATION, 4, 1, second),
                frame(0, 1, 1, &fields),
            ];
            let (mut client, server) = tokio::io::duplex(4096);
            let input = rewritten(input.concat(), 1 + size % 23);
            tokio::io::copy(&mut &input[..], &mut client).await.unwrap();
            let mut connection = h2::server::handshake(server).await.unwrap();
            let accepted = tokio::time::timeout(HANDSHAKE_TIME_MAX, connection.accept()).await;
            let (request, _) = accepted.expect("it is not refused").unwrap().unwrap();
            assert!(request.uri().host().unwrap().len() <= size);
            assert_eq!(request.headers()["token"], "AA#");
            assert!(input.ends_with(&fields));
        }
    }

    proptest! {
        #[test]
        fn the_result_does_not_depend_on_the_reads_and_http_1_stays(
            frames in vec((0..10_u8, any::<u8>(), vec(any::<u8>(), 0..40)), 0..20),
            piece in 1..30_usize,
        ) {
            let frames = frames.iter().flat_map(|(kind, flags, it)| frame(*kind, *flags, 1, it));
            let mut input = Vec::from_iter(PREFACE.iter().copied().chain(frames));
            prop_assert_eq!(rewritten(input.clone(), piece), rewritten(input.clone(), usize::MAX));
            input[1] = b'O';
            prop_assert_eq!(rewritten(input.clone(), piece), input);
        }
    }
}
