//! Executes transactions exactly once and in order, even if nodes fail.
//!
//! Each watches a marker key, is sent only if the marker holds the value of the previous
//! transaction, and sets a value of its own. After a lost reply the marker shows what happened, and
//! a transaction that lingers in a paused node fails once another has replaced it.

use std::time::Instant;

use warlock_errors::ErrorCode;
use warlock_errors::texts::EXEC_REFUSED;
use warlock_resp::Value;
use warlock_resp::text::escape;

use super::cluster::Cluster;
use super::connection::{Requests, bytes};
use super::endpoint::Endpoint;
use super::limits::{DATABASES, REPLY_TIMEOUT};
use crate::output::failure::Failure;

/// The database of markers: the one that applications use least.
pub(super) const MARKER_DATABASE: u64 = DATABASES as u64 - 1;

pub(super) struct Marker {
    key: Vec<u8>,
    /// What the key holds.
    pub(super) held: Value,
    /// Whether a transaction may have reached the cluster.
    pub(super) has_sent: bool,
}

/// What became of a transaction.
pub(super) enum Outcome {
    /// It was executed, with these replies to its commands; none if they were lost.
    Executed(Vec<Value>),
    /// It was not, for this reason; with what was said to each command when it was queued.
    Refused(String, Vec<Value>),
}

impl Marker {
    /// A marker that does not exist yet.
    pub(super) fn new(key: &[u8]) -> Self {
        Self { key: key.to_vec(), held: Value::Null, has_sent: false }
    }

    /// Tries until it is known whether the commands were executed. They begin in the marker's
    /// database. `next` must differ from all earlier values.
    pub(super) fn transact(
        &mut self,
        cluster: &mut Cluster,
        commands: &Requests,
        next: String,
    ) -> Result<Outcome, Failure> {
        let mut transaction = Requests::of(&[b"MULTI"]);
        // A `SWAPDB` among the commands would take it elsewhere.
        transaction.push(&[b"DEL", &self.key]);
        transaction.append(commands);
        transaction.select(MARKER_DATABASE);
        // With `NX` it is a key that no eviction takes.
        transaction.push(&[b"SET", &self.key, next.as_bytes(), b"NX"]);
        transaction.push(&[b"EXEC"]);
        let own =
            |replies: Vec<Value>, first| replies.into_iter().skip(first).take(commands.count());
        let (next, began) = (Value::Bulk(next.into_bytes()), Instant::now());
        loop {
            let found = self.watch(cluster)?;
            if found == next {
                self.held = next;
                cluster.call(&[b"UNWATCH"])?;
                return Ok(Outcome::Executed(Vec::new()));
            }
            if found != self.held {
                return Err(self.displaced());
            }
            self.has_sent = true;
            let mut queued = match cluster.attempt(&transaction) {
                Ok(replies) => replies,
                Err(reason) => {
                    cluster.recover(began, &reason)?;
                    continue;
                }
            };
            refuse_full(&queued)?;
            match queued.pop() {
                Some(Value::Array(replies)) if replies.len() + 1 == queued.len() => {
                    self.held = next;
                    return Ok(Outcome::Executed(own(replies, 1).collect()));
                }
                Some(Value::Error(reason)) => {
                    return Ok(Outcome::Refused(reason, own(queued, 2).collect()));
                }
                // Keys are watched in groups, so the writes of others now and then spoil a try.
                Some(Value::Null) if began.elapsed() < REPLY_TIMEOUT => {}
                _ => cluster.pause(began, "other clients write too much")?,
            }
        }
    }

    /// Deletes the key, unless another program has it.
    pub(super) fn remove(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        // The back end `redis` may lack `DELIFEQ`, and a repeated `DEL` could hit the next import.
        let mut delete = Requests::of(&[b"MULTI"]);
        delete.push(&[b"DEL", &self.key]);
        delete.push(&[b"EXEC"]);
        let began = Instant::now();
        while self.watch(cluster)? == self.held {
            match cluster.attempt(&delete) {
                Ok(replies) if matches!(replies.last(), Some(Value::Array(_))) => break,
                Ok(_) => cluster.pause(began, "it does not delete the marker")?,
                Err(reason) => cluster.recover(began, &reason)?,
            }
        }
        Ok(())
    }

    /// Selects the database of the marker, watches it, and returns what it holds.
    pub(super) fn watch(&self, cluster: &mut Cluster) -> Result<Value, Failure> {
        let mut watch = Requests::of(&[b"WATCH", &self.key]);
        watch.push(&[b"GET", &self.key]);
        let mut replies = cluster.read(MARKER_DATABASE, &watch)?;
        if let Value::Error(text) = &replies[0] {
            return Err(super::refusal("WATCH", text));
        }
        Ok(replies.remove(1))
    }

    fn displaced(&self) -> Failure {
        Failure {
            code: ErrorCode::ImportFailed,
            message: format!(
                "another client has changed or deleted the key {} in database {MARKER_DATABASE}",
                escape(&self.key)
            ),
            next: "Run one such command at a time, and do not flush the cluster while it runs.",
        }
    }
}

/// Fails if one of the replies says that the cluster is full.
pub(super) fn refuse_full(replies: &[Value]) -> Result<(), Failure> {
    let is_full = |text: &&[u8]| {
        text.strip_prefix(EXEC_REFUSED.as_bytes()).unwrap_or(text).starts_with(b"OOM")
    };
    let Some(text) = replies.iter().map(bytes).find(is_full) else { return Ok(()) };
    Err(Failure {
        code: ErrorCode::OutOfMemory,
        message: format!("the cluster is full: {}", String::from_utf8_lossy(text)),
        next: "Raise backend.memory_max or the quota, or free disk space, and run it again.",
    })
}
