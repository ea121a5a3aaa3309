//! The framing of replies: what follows the first line of a value, and where a reply ends.

use crate::{ProtocolError, decimal};

/// What the first line of a value announces. Every reader of replies frames them with this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Body {
    /// The line is the whole value.
    Nothing,
    /// The line has a negative length, which is the null of RESP2.
    Null,
    /// So many bytes, and a line end.
    String(usize),
    /// So many values. A pair counts as two.
    Elements(usize),
    /// So many values, and then the value that they are about.
    Attributes(usize),
}

impl Body {
    /// Reads a first line, without its end.
    ///
    /// # Errors
    /// No value begins so, or the value is streamed.
    #[inline]
    pub fn announced(line: &[u8]) -> Result<Self, ProtocolError> {
        let (kind, text) = line.split_first().ok_or(ProtocolError::InvalidReply)?;
        let (body, per_unit): (fn(usize) -> Self, usize) = match *kind {
            b'+' | b'-' | b':' | b',' | b'#' | b'_' | b'(' => return Ok(Self::Nothing),
            b'$' | b'=' | b'!' => (Self::String, 1),
            b'*' | b'~' | b'>' => (Self::Elements, 1),
            b'%' => (Self::Elements, 2),
            b'|' => (Self::Attributes, 2),
            got => return Err(ProtocolError::UnknownReplyType { got }),
        };
        if text.starts_with(b"?") {
            return Err(ProtocolError::StreamedReply);
        }
        let length = decimal::parse(text).ok_or(ProtocolError::InvalidReply)?;
        Ok(usize::try_from(length).map_or(Self::Null, |it| body(it.saturating_mul(per_unit))))
    }

    /// The bytes that follow the line.
    #[must_use]
    pub const fn bytes(self) -> usize {
        if let Self::String(length) = self { length.saturating_add(2) } else { 0 }
    }

    /// The values that follow the line, if it opens an aggregate.
    #[must_use]
    pub const fn values(self) -> Option<usize> {
        match self {
            Self::Nothing | Self::Null | Self::String(_) => None,
            Self::Elements(count) => Some(count),
            Self::Attributes(count) => Some(count.saturating_add(1)),
        }
    }
}

/// Goes through replies of either protocol version. It remembers where it stopped, and takes no
/// memory however deep they are.
#[derive(Clone, Copy, Debug)]
pub struct Frames {
    position: usize,
    /// Values that are still to come, elements included.
    missing: usize,
}

impl Frames {
    /// For so many replies.
    #[must_use]
    pub const fn new(count: usize) -> Self {
        Self { position: 0, missing: count }
    }

    /// Where the last one ends in `input`, which begins with the first one; `None` if it is not
    /// whole yet. The next call is given the same bytes and those that have arrived since.
    ///
    /// # Errors
    /// The bytes are no replies.
    pub fn end(&mut self, input: &[u8]) -> Result<Option<usize>, ProtocolError> {
        while self.missing > 0 {
            let rest = &input[self.position..];
            let Some(line) = rest.windows(2).position(|pair| pair == b"\r\n") else {
                return Ok(None);
            };
            let body = Body::announced(&rest[..line])?;
            let (bytes, elements) = (body.bytes(), body.values().unwrap_or(0));
            if rest.len() - line - 2 < bytes {
                return Ok(None);
            }
            self.position += line + 2 + bytes;
            self.missing = (self.missing - 1).saturating_add(elements);
        }
        Ok(Some(self.position))
    }

    /// The whole replies that `input` begins with.
    pub fn split(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
        core::iter::from_fn(move || {
            let reply;
            (reply, input) = input.split_at(Self::new(1).end(input).ok()??);
            Some(reply)
        })
    }

    /// What stands behind the first line of a reply: the elements of an aggregate, or a string with
    /// its line end.
    #[must_use]
    pub fn body(reply: &[u8]) -> &[u8] {
        reply.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const REPLIES: [&[u8]; 7] = [
        b"+O\rK\r\n",
        b"$4\r\n\r\n\r\n\r\n",
        b"$-1\r\n",
        b"*-1\r\n",
        b"*2\r\n%1\r\n:1\r\n_\r\n*0\r\n",
        b"|1\r\n+key\r\n,1.5\r\n#t\r\n",
        b"=5\r\ntxt:a\r\n",
    ];

    #[test]
    fn replies_end_at_their_last_byte_however_they_arrive() {
        let all = REPLIES.concat();
        let mut frames = Frames::new(REPLIES.len());
        for length in 0..all.len() {
            assert_eq!(frames.end(&all[..length]), Ok(None));
        }
        assert_eq!(frames.end(&all), Ok(Some(all.len())));
        assert_eq!(Frames::split(&all).collect::<Vec<_>>(), REPLIES);
    }

    #[test]
    fn what_is_no_reply_is_refused() {
        for input in [&b"\r\n"[..], b"HTTP/1.1 400\r\n", b"$x\r\n", b"*\r\n"] {
            assert!(Frames::new(1).end(input).is_err());
        }
    }
}
