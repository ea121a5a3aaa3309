//! Where replies end, for whoever passes them on without decoding them.

use crate::{ProtocolError, decimal};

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
            let length = || {
                let length = decimal::parse(&rest[1..line]).ok_or(ProtocolError::InvalidReply)?;
                Ok(usize::try_from(length).ok())
            };
            let (bytes, elements) = match rest[0] {
                b'+' | b'-' | b':' | b',' | b'#' | b'_' | b'(' => (0, 0),
                b'$' | b'=' | b'!' => (length()?.map_or(0, |length| length + 2), 0),
                b'*' | b'~' | b'>' => (0, length()?.unwrap_or(0)),
                b'%' => (0, length()?.unwrap_or(0) * 2),
                // Attributes stand before the value that they are about.
                b'|' => (0, length()?.unwrap_or(0) * 2 + 1),
                got => return Err(ProtocolError::UnknownReplyType { got }),
            };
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
