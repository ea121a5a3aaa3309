//! Load on ZooKeeper, in its own protocol.
//!
//! A message is its length in four bytes, followed by big-endian numbers and by strings that also
//! begin with their length.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::closed_loop::{Answer, ClosedLoop, Protocol};
use crate::link::Access;
use crate::workload::{OperationSource, Workload};
use crate::{Error, Result};

const CREATE: i32 = 1;
const DELETE: i32 = 2;
const SET_DATA: i32 = 5;
const ANY_VERSION: i32 = -1;
const ALL_RIGHTS: i32 = 31;

/// The longest that ZooKeeper grants by default. A load rests while another system has its turn.
const SESSION_MS: i32 = 40_000;

/// Counts the loads, whose locks outlast them and must have different names.
static LOADS: AtomicU64 = AtomicU64::new(0);

/// Connections to one server, each with a session.
pub type ZooKeeperLoad = ClosedLoop<Requests>;

/// What the connections send.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    /// Creates the node of a key.
    Create,
    /// Replaces the value of a key.
    Write,
    /// Creates and deletes an ephemeral node in turns, so that two operations are one lock. The
    /// usual recipe also lists the waiting clients, which would take a third.
    Lock,
}

impl ZooKeeperLoad {
    /// Connects all connections of `workload` to `address`.
    pub fn to_zookeeper(
        address: SocketAddr,
        workload: &Workload,
        operation: Operation,
    ) -> Result<Self> {
        let requests = Requests {
            operation,
            source: OperationSource::new(workload),
            value_length: workload.value_length,
            load: LOADS.fetch_add(1, Ordering::Relaxed),
            sent: vec![0; workload.connections],
        };
        Self::open(address, workload, &Access::default(), requests)
    }
}

/// Writes the requests of a load.
#[derive(Debug)]
pub struct Requests {
    operation: Operation,
    source: OperationSource,
    value_length: usize,
    load: u64,
    /// The number of requests of each connection.
    sent: Vec<i32>,
}

impl Protocol for Requests {
    fn greet(stream: &mut (impl Read + Write)) -> Result<()> {
        let mut hello = Vec::new();
        // The protocol version, the last transaction seen, the timeout, a session and its password.
        Message::append(&mut hello, |it| it.numbers(&[0, 0, 0, SESSION_MS, 0, 0]).text(&[0; 16]));
        stream.write_all(&hello)?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        Ok(stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])?)
    }

    fn append_operation(&mut self, connection: usize, out: &mut Vec<u8>) {
        self.sent[connection] += 1;
        let (id, mut value) = (self.sent[connection], Vec::new());
        let path = match self.operation {
            Operation::Lock => format!("/lock:{}:{connection}", self.load).into_bytes(),
            Operation::Create | Operation::Write => {
                self.source.append_value(self.value_length, &mut value);
                [&b"/"[..], &self.source.next_operation().key].concat()
            }
        };
        Message::append(out, |it| match self.operation {
            Operation::Write => {
                it.numbers(&[id, SET_DATA]).text(&path).text(&value).numbers(&[ANY_VERSION])
            }
            Operation::Lock if id % 2 == 0 => {
                it.numbers(&[id, DELETE]).text(&path).numbers(&[ANY_VERSION])
            }
            Operation::Create | Operation::Lock => {
                let is_ephemeral = matches!(self.operation, Operation::Lock);
                let node = it.numbers(&[id, CREATE]).text(&path).text(&value);
                let rights = node.numbers(&[1, ALL_RIGHTS]).text(b"world").text(b"anyone");
                rights.numbers(&[is_ephemeral.into()])
            }
        });
    }

    /// A reply begins with the number of its request, that of its transaction, and an error code.
    fn scan(input: &[u8]) -> Result<Option<Answer>> {
        let Some((length, rest)) = input.split_first_chunk() else { return Ok(None) };
        let Some(reply) = rest.get(..u32::from_be_bytes(*length) as usize) else { return Ok(None) };
        match reply.get(12..).and_then(<[u8]>::first_chunk).map(|it| i32::from_be_bytes(*it)) {
            Some(0) => Ok(Some(Answer { length: length.len() + reply.len(), is_miss: false })),
            code => Err(Error::new(format!("ZooKeeper replies with the error {code:?}"))),
        }
    }
}

/// The body of a message.
struct Message(Vec<u8>);

impl Message {
    fn append(out: &mut Vec<u8>, write: impl FnOnce(Self) -> Self) {
        let body = write(Self(Vec::with_capacity(128)));
        *out = Self(std::mem::take(out)).text(&body.0).0;
    }

    fn numbers(mut self, numbers: &[i32]) -> Self {
        self.0.extend(numbers.iter().flat_map(|it| it.to_be_bytes()));
        self
    }

    fn text(self, bytes: &[u8]) -> Self {
        let mut message = self.numbers(&[i32::try_from(bytes.len()).unwrap_or(i32::MAX)]);
        message.0.extend_from_slice(bytes);
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_counts_when_it_is_complete_and_has_no_error() {
        let reply = |code| {
            let mut bytes = Vec::new();
            Message::append(&mut bytes, |it| it.numbers(&[1, 0, 7, code]));
            bytes
        };
        assert_eq!(Requests::scan(&reply(0)[..19]).unwrap(), None);
        assert_eq!(Requests::scan(&reply(0)).unwrap().map(|it| it.length), Some(20));
        assert!(Requests::scan(&reply(-110)).is_err());
    }
}
