//! A client that sends one pipeline, and records the replies.

use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};

use super::Step;

/// How long the client waits before it tries another node, in nanoseconds.
const RECONNECT_NS: u64 = 1000;

/// One command, or one pipeline, on a connection of its own.
#[derive(Debug)]
pub struct SingleCall {
    pub command: String,
    /// The index of its node, unless any will do.
    pub node: Option<usize>,
    pub sent_ns: u64,
    /// The replies before the last.
    pub earlier: Vec<Value>,
    /// The last reply, and when it came. A lost connection counts as an error reply.
    pub outcome: Option<(Value, u64)>,
    pub due_ns: u64,
    replies: usize,
    input: Vec<u8>,
}

impl SingleCall {
    /// A call at `due_ns`. Spaces separate the words of `command`, and `; ` several commands.
    pub fn new(command: String, due_ns: u64) -> Self {
        let (replies, earlier, input) = (command.split("; ").count(), Vec::new(), Vec::new());
        Self {
            command,
            node: None,
            sent_ns: u64::MAX,
            earlier,
            outcome: None,
            due_ns,
            replies,
            input,
        }
    }

    #[must_use]
    pub fn at(self, node: usize) -> Self {
        Self { node: Some(node), ..self }
    }

    /// The same call, which waits for a message behind its replies.
    #[must_use]
    pub fn and_a_push(self) -> Self {
        Self { replies: self.replies + 1, ..self }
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
        let mut request = Vec::new();
        for command in self.command.split("; ") {
            let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            encode_request(words.into_iter(), &mut request);
        }
        Step::Send(request)
    }

    pub fn receive(&mut self, bytes: &[u8], now_ns: u64) -> Step {
        self.input.extend_from_slice(bytes);
        loop {
            let parsed = ReplyParser::new(ReplyLimits::DEFAULT).parse(&self.input);
            let Some((reply, length)) = parsed.expect("nodes send valid replies") else {
                return Step::Rest;
            };
            self.input.drain(..length);
            if self.earlier.len() + 1 == self.replies {
                self.outcome = Some((reply, now_ns));
                return Step::HangUp;
            }
            self.earlier.push(reply);
        }
    }

    pub fn closed(&mut self, now_ns: u64) {
        self.outcome = Some((Value::Error(String::from("the connection was closed")), now_ns));
    }
}
