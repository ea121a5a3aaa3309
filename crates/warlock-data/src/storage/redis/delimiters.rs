//! Assigns the replies of a backing Redis to their requests.
//!
//! Counting replies is not enough. Redis 8.8 replies twice to `SET key value IFDEQ short GET`, and
//! a module can omit its reply, announce a wrong array length or put a line break into a status.
//! Such a command is in the log, so every node would lose its place in the stream at every start.
//!
//! A request is therefore sent between two `PING`s with a secret text, unless it is known to have
//! one reply. The bytes between their echoes belong to that request, whatever they are.

use std::io;
use std::ops::Range;

use memchr::memmem;
use warlock_resp::{Frames, encode_request};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Replaces output that is not one reply. It is not an `ERR`, because the command was executed.
pub const MALFORMED_REPLY: &[u8] = b"-UNKNOWN the command was executed, but the backing \
    Redis did not send exactly one valid reply: check the arguments, or update Redis or the \
    module\r\n";

/// A `PING` whose echo occurs in no other reply.
#[derive(Debug)]
pub(super) struct Delimiter {
    pub(super) request: Vec<u8>,
    pub(super) echo: Vec<u8>,
}

impl Delimiter {
    /// The delimiter with this `number` for the server with this id, which clients are never told.
    pub(super) fn new(run_id: &[u8], number: u64) -> Self {
        let text = format!("{:016x}", xxh3_64_with_seed(run_id, number));
        let mut request = Vec::new();
        encode_request([b"PING", text.as_bytes()].into_iter(), &mut request);
        Self { request, echo: format!("${}\r\n{text}\r\n", text.len()).into_bytes() }
    }

    /// The number of bytes before its first echo in `output`.
    pub(super) fn find(&self, output: &[u8]) -> Option<usize> {
        memmem::find(output, &self.echo)
    }

    /// Whether `output` has all replies to a transaction that ends with this delimiter. `queued`
    /// is for the replies before that of `EXEC`, which no command writes.
    pub(super) fn ends(&self, queued: &mut Frames, output: &[u8]) -> io::Result<bool> {
        let Some(start) = queued.end(output).map_err(io::Error::other)? else { return Ok(false) };
        Ok(match &output[start..] {
            results @ [b'*', b'1'..=b'9', ..] => results.ends_with(&self.echo),
            refusal => refusal.ends_with(b"\r\n"),
        })
    }
}

/// The reply within all that a command has written. An error after other replies counts as the
/// reply, because the command had begun to answer when it found that it must fail.
pub(super) fn reply_in(output: &[u8]) -> Option<Range<usize>> {
    let last = Frames::split(output).fold(0..0, |last, reply| last.end..last.end + reply.len());
    let is_reply = match output.get(last.start)? {
        b'-' => true,
        // A client would not take a push message for its reply.
        b'>' => false,
        _ => last.start == 0,
    };
    (is_reply && last.end == output.len()).then_some(last)
}

/// Whether a request needs no delimiters: it is frequent, and all servers reply to it once.
pub(super) fn has_one_reply(words: &[&[u8]]) -> bool {
    #[rustfmt::skip]
    const SIMPLE: &[&str] = &[
        "get", "pexpiretime", "exists", "incr", "incrby", "decr", "decrby", "del", "unlink", "hget",
        "hset", "lpush", "rpush", "sadd", "mget", "mset", "info",
    ];
    let is_among = |names: &[&str], word: &[u8]| {
        names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    match words {
        [name, _, _, options @ ..] if name.eq_ignore_ascii_case(b"set") => {
            let is_number = |word: &[u8]| word.iter().all(u8::is_ascii_digit);
            options.iter().all(|it| is_among(&["pxat", "nx", "xx", "keepttl"], it) || is_number(it))
        }
        [name, ..] => is_among(SIMPLE, name),
        [] => false,
    }
}
