//! Valkey with two replicas, whose clients send `WAIT 1` behind each write.
//!
//! A replica syncs its append-only file before it acknowledges a write, so the reply to `WAIT`
//! means that two disks have it. `WAITAOF` says so explicitly, but a replica reports its syncs only
//! once a second.

use std::path::Path;
use std::time::Duration;

use warlock_support::wait::wait_for;

use super::System;
use super::redis::Redis;
use crate::client::Client;
use crate::closed_loop::{Answer, ClosedLoop, Protocol};
use crate::link::Access;
use crate::resp::Encoder;
use crate::workload::{Load, Workload};
use crate::{Error, Result};

const PATIENCE: Duration = Duration::from_secs(60);

/// A primary and its replicas.
#[derive(Debug)]
pub struct ReplicatedValkey {
    primary: Redis,
    replicas: [Redis; 2],
    description: String,
}

impl ReplicatedValkey {
    /// Starts the servers with the command `wrapper` in front of each, and waits until both
    /// replicas acknowledge writes.
    pub fn start(root: &Path, wrapper: &[String]) -> Result<Self> {
        let start = || Redis::start_valkey_under(root, wrapper);
        let (primary, replicas) = (start()?, [start()?, start()?]);
        let (host, port) =
            (primary.address().ip().to_string(), primary.address().port().to_string());
        for replica in &replicas {
            let mut client = Client::connect(replica.address(), PATIENCE)?;
            client.request(&[b"REPLICAOF", host.as_bytes(), port.as_bytes()])?;
        }
        let mut client = Client::connect(primary.address(), PATIENCE)?;
        wait_for("two replicas of Valkey", PATIENCE, || {
            client.request(&[b"INCR", b"rounds"])?;
            // A replica rewrites its file after the first transfer, and syncs nothing meanwhile.
            let synced = client.request(&[b"WAITAOF", b"1", b"2", b"2000"])?;
            Ok(synced.filter(|it| it.contains('2')))
        })?;
        let description = primary.description().replace("1 node", "3 nodes") + ", WAIT 1";
        Ok(Self { primary, replicas, description })
    }

    /// The server that takes the load.
    pub const fn primary(&self) -> &Redis {
        &self.primary
    }
}

impl System for ReplicatedValkey {
    fn description(&self) -> &str {
        &self.description
    }

    fn pids(&self) -> Vec<u32> {
        self.replicas.iter().chain([&self.primary]).map(Redis::pid).collect()
    }

    fn master_pids(&self) -> Result<Vec<u32>> {
        Ok(self.primary.pids())
    }

    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        let (address, protocol) = (self.primary.address(), Awaited(Encoder::new(workload)));
        Ok(Box::new(ClosedLoop::open(address, workload, &Access::default(), protocol)?))
    }
}

/// Sends `WAIT` in the same packet as each request, and counts both as one operation.
#[derive(Debug)]
struct Awaited(Encoder);

impl Protocol for Awaited {
    fn append_operation(&mut self, connection: usize, out: &mut Vec<u8>) {
        self.0.append_operation(connection, out);
        out.extend_from_slice(b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n");
    }

    fn scan(input: &[u8]) -> Result<Option<Answer>> {
        let Some(reply) = Encoder::scan(input)? else { return Ok(None) };
        let rest = &input[reply.length..];
        let Some(waited) = Encoder::scan(rest)? else { return Ok(None) };
        if rest.starts_with(b":0\r\n") {
            return Err(Error::new("no replica has acknowledged a write"));
        }
        Ok(Some(Answer { length: reply.length + waited.length, ..reply }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_answered_only_when_a_replica_has_it() {
        assert_eq!(Awaited::scan(b"+OK\r\n").unwrap(), None);
        let answer = Awaited::scan(b"+OK\r\n:1\r\n+OK").unwrap();
        assert_eq!(answer, Some(Answer { length: 9, is_miss: false }));
        assert!(Awaited::scan(b"+OK\r\n:0\r\n").is_err());
    }
}
