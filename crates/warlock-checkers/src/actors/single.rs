//! A client that sends a single command, and records the reply.

use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use super::Step;

/// How long the client waits before it tries another node, in nanoseconds.
const RECONNECT_NS: u64 = 1000;

/// One command on a connection of its own.
#[derive(Debug)]
pub struct SingleCall {
    pub command: String,
    pub sent_ns: u64,
    /// The reply, and when it came. A lost connection counts as an error reply.
    pub outcome: Option<(Value, u64)>,
    pub due_ns: u64,
    input: Vec<u8>,
}

impl SingleCall {
    /// A call at `due_ns`. Spaces separate the words of `command`.
    pub const fn new(command: String, due_ns: u64) -> Self {
        Self { command, sent_ns: u64::MAX, outcome: None, due_ns, input: Vec::new() }
    }

    pub const fn step(&mut self, now_ns: u64) -> Step {
        if now_ns < self.due_ns {
            return Step::Rest;
        }
        self.due_ns = now_ns + RECONNECT_NS;
        Step::Connect
    }

    pub fn connected(&mut self, now_ns: u64) -> Step {
        self.sent_ns = now_ns;
        self.due_ns = u64::MAX;
        let words: Vec<&[u8]> = self.command.split(' ').map(str::as_bytes).collect();
        let mut request = Vec::new();
        encode_request(words.into_iter(), &mut request);
        Step::Send(request)
    }

    pub fn receive(&mut self, bytes: &[u8], now_ns: u64) -> Step {
        self.input.extend_from_slice(bytes);
        let parsed = ReplyParser::new(ReplyLimits::DEFAULT).parse(&self.input);
        let Some((reply, _)) = parsed.expect("nodes send valid replies") else { return Step::Rest };
        self.outcome = Some((reply, now_ns));
        Step::HangUp
    }

    pub fn closed(&mut self, now_ns: u64) {
        self.outcome = Some((Value::Error(String::from("the connection was closed")), now_ns));
    }
}
