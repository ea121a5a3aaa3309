//! The record of an unfinished import or undo: a key that each of its transactions sets.
//!
//! The key keeps other runs away, reveals a flush by another client, and tells a later run how far
//! this one has come. [`Calls`] executes each transaction exactly once.

use warlock_errors::ErrorCode;
use warlock_errors::texts::EXEC_REFUSED;
use warlock_resp::Value;
use warlock_resp::text::escape;

use super::calls::{CallOutcome, Calls};
use super::cluster::Cluster;
use super::connection::{Requests, bytes};
use super::endpoint::Endpoint;
use super::limits::DATABASES;
use crate::output::failure::Failure;

/// The database of markers: the one that applications use least.
pub(super) const MARKER_DATABASE: u64 = DATABASES as u64 - 1;

pub(super) struct Marker {
    key: Vec<u8>,
    /// What the key holds.
    pub(super) held: Value,
    /// Whether a transaction may have reached the cluster.
    pub(super) has_sent: bool,
    calls: Option<Calls>,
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
        Self { key: key.to_vec(), held: Value::Null, has_sent: false, calls: None }
    }

    /// Executes the commands once, and sets the marker with them. They begin in the marker's
    /// database. `progress` must differ from all earlier values.
    pub(super) fn transact(
        &mut self,
        cluster: &mut Cluster,
        commands: &Requests,
        progress: &str,
    ) -> Result<Outcome, Failure> {
        self.require_held(cluster)?;
        loop {
            let mut calls = self.take_calls(cluster)?;
            let next = format!("{progress} session={}", calls.session());
            let mut transaction = Requests::of(&[b"GET", &self.key]);
            if self.held != Value::Null {
                // A `SWAPDB` among the commands would take it elsewhere.
                transaction.push(&[b"DEL", &self.key]);
            }
            let first = transaction.count();
            transaction.append(commands);
            transaction.select(MARKER_DATABASE);
            // With `NX` it is a key that no eviction takes.
            transaction.push(&[b"SET", &self.key, next.as_bytes(), b"NX"]);
            let own =
                |all: Vec<Value>| all.into_iter().skip(first).take(commands.count()).collect();
            let next = Value::Bulk(next.into_bytes());
            self.has_sent = true;
            let outcome = calls.transact(cluster, MARKER_DATABASE, &transaction);
            self.calls = Some(calls);
            match outcome? {
                CallOutcome::Decided(Value::Array(replies), _) => {
                    if replies.first() != Some(&self.held) {
                        return Err(self.displaced());
                    }
                    self.held = next;
                    return Ok(Outcome::Executed(own(replies)));
                }
                CallOutcome::Decided(refusal, queued) => {
                    refuse_full(std::slice::from_ref(&refusal))?;
                    let reason = String::from_utf8_lossy(bytes(&refusal)).into_owned();
                    return Ok(Outcome::Refused(reason, own(queued)));
                }
                CallOutcome::Forgotten => {
                    self.close(cluster);
                    if self.read(cluster)? == next {
                        self.held = next;
                        return Ok(Outcome::Executed(Vec::new()));
                    }
                    self.require_held(cluster)?;
                }
            }
        }
    }

    /// Deletes the key, unless another program has it.
    pub(super) fn remove(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        // The back end `redis` may lack `DELIFEQ`, and a repeated `DEL` could hit the next import.
        let delete = Requests::of(&[b"DEL", &self.key]);
        while self.read(cluster)? == self.held {
            let mut calls = self.take_calls(cluster)?;
            let outcome = calls.transact(cluster, MARKER_DATABASE, &delete)?;
            Calls::close(cluster, calls.session());
            if let CallOutcome::Decided(Value::Error(text), _) = outcome {
                return Err(super::refusal("DEL", &text));
            }
        }
        self.close(cluster);
        Ok(())
    }

    /// What the key holds now.
    pub(super) fn read(&self, cluster: &mut Cluster) -> Result<Value, Failure> {
        let value = cluster.read(MARKER_DATABASE, &Requests::of(&[b"GET", &self.key]))?.remove(0);
        if let Value::Error(text) = &value {
            return Err(super::refusal("GET", text));
        }
        Ok(value)
    }

    fn require_held(&self, cluster: &mut Cluster) -> Result<(), Failure> {
        (self.read(cluster)? == self.held).ok_or_else(|| self.displaced())
    }

    /// The session of this run. Opening it ends the one that the marker names, because a
    /// transaction of a killed run may linger in a paused node.
    fn take_calls(&mut self, cluster: &mut Cluster) -> Result<Calls, Failure> {
        if let Some(calls) = self.calls.take() {
            return Ok(calls);
        }
        let held = String::from_utf8_lossy(bytes(&self.held));
        if let Some(session) = held.rsplit_once(" session=").and_then(|it| it.1.parse().ok()) {
            Calls::close(cluster, session);
            self.require_held(cluster)?;
        }
        Calls::open(cluster)
    }

    /// Ends the session, and leaves the key as it is.
    pub(super) fn close(&mut self, cluster: &mut Cluster) {
        self.calls.take().inspect(|calls| Calls::close(cluster, calls.session()));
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
