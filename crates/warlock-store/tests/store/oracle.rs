//! A real server to compare with.
#![expect(clippy::disallowed_types, reason = "the server to compare with is behind a socket")]

use std::io::{Read, Write};
use std::net::TcpStream;

use warlock_resp::{ReplyLimits, ReplyParser, Value, encode_request};
use warlock_store::conformance::Replica;

pub(crate) struct Oracle {
    stream: TcpStream,
    input: Vec<u8>,
    parser: ReplyParser,
}

impl Oracle {
    /// Connects, and empties the server.
    pub(crate) fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect("the server listens");
        stream.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
        let parser = ReplyParser::new(ReplyLimits::DEFAULT);
        let mut oracle = Self { stream, input: Vec::new(), parser };
        let emptied = oracle.command(&[b"FLUSHALL".to_vec()]);
        assert_eq!(emptied, Value::Simple("OK".to_owned()));
        oracle
    }

    pub(crate) fn command(&mut self, words: &[Vec<u8>]) -> Value {
        self.pipeline(&[words.to_vec()]).remove(0)
    }

    /// Sends all commands before it reads the replies.
    pub(crate) fn pipeline(&mut self, commands: &[Vec<Vec<u8>>]) -> Vec<Value> {
        let mut bytes = Vec::new();
        for words in commands {
            encode_request(words.iter().map(Vec::as_slice), &mut bytes);
        }
        self.stream.write_all(&bytes).unwrap();
        commands.iter().map(|words| self.reply(words)).collect()
    }

    pub(crate) fn reply(&mut self, words: &[Vec<u8>]) -> Value {
        loop {
            if let Some((value, length)) = self.parser.parse(&self.input).unwrap() {
                self.input.drain(..length);
                return value;
            }
            let mut chunk = [0; 4096];
            let length = self.stream.read(&mut chunk).unwrap_or(0);
            assert!(length > 0, "the server hung up on {words:?}");
            self.input.extend_from_slice(&chunk[..length]);
        }
    }
}

pub(crate) fn own(replica: &mut Replica, words: &[Vec<u8>]) -> Value {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    parsed(&replica.apply(&words))
}

pub(crate) fn parsed(bytes: &[u8]) -> Value {
    let reply = ReplyParser::new(ReplyLimits::DEFAULT).parse(bytes).unwrap();
    reply.expect("a whole reply").0
}
