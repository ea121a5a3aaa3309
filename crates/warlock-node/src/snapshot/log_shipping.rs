//! What a node gives to an archiver: the head of its log, and the decided batches on its disk.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use warlock_errors::ErrorCode;
use warlock_paxos::{Batch, Instant, MalformedBatch, encode_membership};

use crate::api::operations::{Client, OperatorError};
use crate::api::shared::Shared;
use crate::limits::{LOG_FOLLOWERS_MAX, SNAPSHOT_STREAM_IDLE};
use crate::snapshot::job::{Downloader, SnapshotJob};

/// The reply to `WARLOCK BACKUP HEAD`: how far the state of a node has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogHead {
    /// The first slot that is not applied.
    pub next_slot: u64,
    /// The digest of the state before that slot.
    pub digest: u64,
    /// The cluster's date, in microseconds since the Unix epoch.
    pub date_us: u64,
    /// The membership in force as a backup has it, in hexadecimal.
    pub membership: String,
    /// The fingerprints of the built-in certificate authorities.
    pub authorities: Vec<[u8; 32]>,
    /// Whether the keys are in a backing Redis.
    pub has_backing_redis: bool,
}

impl LogHead {
    pub(crate) fn of(shared: &Shared, now: Instant) -> Self {
        let (checkpoint, access) = (shared.store.checkpoint(), shared.store.access());
        Self {
            next_slot: checkpoint.next_slot,
            digest: checkpoint.digest,
            date_us: shared.date_us(now),
            membership: hex::encode(encode_membership(shared.membership.lock().record())),
            authorities: access.trust.authorities().map(|it| it.fingerprint).collect(),
            has_backing_redis: shared.store.backend().is_remote(),
        }
    }
}

/// Frames batches as `WARLOCK BACKUP LOG` returns them and an archive stores them.
pub(crate) fn encode_batches(batches: &[Batch]) -> Bytes {
    let mut out = Vec::with_capacity(batches.iter().map(|it| 4 + it.as_bytes().len()).sum());
    for batch in batches.iter().map(Batch::as_bytes) {
        out.put_u32_le(u32::try_from(batch.len()).expect("a batch is below 4 GiB"));
        out.put_slice(batch);
    }
    out.into()
}

/// The batches in a reply to `WARLOCK BACKUP LOG`, or in several replies in a row.
pub fn decode_batches(mut bytes: Bytes) -> Result<Vec<Batch>, MalformedBatch> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let length = bytes.try_get_u32_le().map_err(|_| MalformedBatch)? as usize;
        if length > bytes.len() {
            return Err(MalformedBatch);
        }
        batches.push(Batch::from_bytes(bytes.split_to(length))?);
    }
    Ok(batches)
}

/// The connections that have sent `WARLOCK BACKUP FOLLOW`. The audit trail records that command,
/// and none of the reads that it permits: they would displace all other entries.
#[derive(Debug, Default)]
pub(crate) struct LogFollowers {
    /// The time of each follower's last request, unless its files are closed.
    asked_at: BTreeMap<Client, Option<Instant>>,
}

impl LogFollowers {
    pub(crate) fn admit(&mut self, client: Client) -> Result<(), OperatorError> {
        if self.asked_at.len() >= LOG_FOLLOWERS_MAX && !self.asked_at.contains_key(&client) {
            let message = "this node is serving its maximum number of archivers";
            return Err(OperatorError::try_again(ErrorCode::TooManyBackups, message));
        }
        self.asked_at.entry(client).or_default();
        Ok(())
    }

    /// Refuses a client that does not follow the log.
    pub(crate) fn require(&self, client: Client) -> Result<(), OperatorError> {
        let message = "this connection has not sent WARLOCK BACKUP FOLLOW";
        let refusal = || OperatorError::refused(ErrorCode::NotFollowing, message);
        self.asked_at.contains_key(&client).then_some(()).ok_or_else(refusal)
    }

    /// Keeps the log file of a follower open. Reopening it means reading it from its start.
    pub(crate) fn note_request(&mut self, now: Instant, client: Client) {
        self.asked_at.entry(client).and_modify(|asked_at| *asked_at = Some(now));
    }

    /// Returns the jobs that close the files of idle followers, which may be deleted meanwhile.
    pub(crate) fn expire(&mut self, now: Instant) -> impl Iterator<Item = SnapshotJob> {
        self.asked_at.iter_mut().filter_map(move |(client, asked_at)| {
            asked_at.take_if(|at| now.since(*at) > SNAPSHOT_STREAM_IDLE).map(|_| close(*client))
        })
    }

    /// Forgets a client, and returns the job that closes its file.
    pub(crate) fn forget(&mut self, gone: Client) -> Option<SnapshotJob> {
        self.asked_at.remove(&gone).flatten().map(|_| close(gone))
    }
}

const fn close((worker, connection): Client) -> SnapshotJob {
    SnapshotJob::Close(Downloader::Client(worker, connection))
}

#[cfg(test)]
mod tests {
    use warlock_paxos::{FeatureVersion, LogTime, Span, Stamp};

    use super::*;
    use crate::api::worker::ConnectionId;

    #[test]
    fn batches_come_back_and_a_cut_reply_is_refused() {
        let feature_version = FeatureVersion::FIRST;
        let batch = |seed| Batch::no_op(Stamp { log_time: LogTime::ZERO, seed, feature_version });
        let bytes = encode_batches(&[batch(1), batch(2)]);
        assert_eq!(decode_batches(bytes.clone()), Ok(vec![batch(1), batch(2)]));
        for length in (1..bytes.len()).filter(|length| *length != bytes.len() / 2) {
            assert_eq!(decode_batches(bytes.slice(..length)), Err(MalformedBatch), "{length}");
        }
    }

    #[test]
    fn followers_are_limited_and_an_idle_one_keeps_its_right_but_no_file() {
        let (mut followers, start) = (LogFollowers::default(), Instant::from_nanos(0));
        let client = |number: usize| (0, ConnectionId(number as u64));
        assert!(followers.require(client(0)).is_err());
        assert!((0..LOG_FOLLOWERS_MAX).all(|number| followers.admit(client(number)).is_ok()));
        assert!(followers.admit(client(LOG_FOLLOWERS_MAX)).is_err());
        followers.note_request(start, client(0));
        let last = start.after(SNAPSHOT_STREAM_IDLE);
        assert_eq!(followers.expire(last).count(), 0);
        assert_eq!(followers.expire(last.after(Span::from_millis(1))).count(), 1);
        assert!(followers.require(client(0)).is_ok());
        assert!(followers.forget(client(0)).is_none());
        assert!(followers.admit(client(LOG_FOLLOWERS_MAX)).is_ok());
    }
}
