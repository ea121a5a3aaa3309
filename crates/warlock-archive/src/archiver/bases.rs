//! Decides when the archive gets a new base (V1), and uploads it beside the log.

use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use warlock_admin::shared::{Failure, Offer, bytes, parse};
use warlock_client::{Client, Value};
use warlock_errors::ErrorCode;
use warlock_node::limits::{BACKUP_TIME_MAX, SNAPSHOT_STREAM_IDLE};
use warlock_wal::{SnapshotReader, SnapshotSource};

use super::nodes::{Head, READ_TIME_MAX, Source, as_follower, backup};
use super::progress::Progress;
use crate::catalog::Plan;
use crate::format::keys::Sealing;
use crate::format::name::{BaseName, Name};
use crate::format::object::Header;
use crate::limits::{BASE_AGE_MAX, LOG_BYTES_MIN, OBJECT_BYTES};
use crate::store::folder::Folder;
use crate::time::Time;

/// The first and the longest pause after a failed upload. The pause doubles with each failure,
/// because every attempt costs a snapshot.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(10));

/// Requests for the snapshot that are sent at a time, to hide the round trip.
const REQUESTS_IN_FLIGHT: usize = 8;

/// How often the archiver keeps a snapshot download alive while the store is slow.
const REMINDER_PAUSE: Duration = Duration::from_millis(SNAPSHOT_STREAM_IDLE.millis() / 4);

/// The base from which the stored log leads to the present, and the upload of the next.
pub(super) struct Bases<'a> {
    folder: &'a Folder,
    sealing: &'a Sealing,
    progress: &'a Progress,
    current: Option<Base>,
    /// Bytes of the log since the last upload began.
    log_bytes: u64,
    running: Option<Running>,
    failure: Option<Failed>,
}

#[derive(Clone, Copy, Debug)]
struct Base {
    name: BaseName,
    bytes: u64,
}

/// An upload in progress. Dropping it cancels the upload.
struct Running {
    task: JoinSet<Result<Base, Failure>>,
    /// The address of the node that provides the snapshot.
    source: String,
    /// The bytes stored so far, and the total.
    stored: watch::Receiver<(u64, u64)>,
    log_bytes_before: u64,
}

struct Failed {
    message: String,
    at: Instant,
    pause: Duration,
}

/// The upload of one base.
struct Upload {
    client: Client,
    folder: Folder,
    sealing: Sealing,
    has_backing_redis: bool,
    /// The highest date of the slots before the base.
    time: Time,
    stored: watch::Sender<(u64, u64)>,
}

impl<'a> Bases<'a> {
    pub(super) const fn new(
        folder: &'a Folder,
        sealing: &'a Sealing,
        progress: &'a Progress,
    ) -> Self {
        Self {
            folder,
            sealing,
            progress,
            current: None,
            log_bytes: 0,
            running: None,
            failure: None,
        }
    }

    /// Resumes from the objects of the newest state, if that state can be restored.
    pub(super) fn resume(&mut self, plan: Option<Plan>) {
        let Some(Plan { base: name, objects, .. }) = plan else { return };
        let of_base = objects.iter().filter(|it| matches!(it.name, Name::Base(..)));
        let bytes = of_base.map(|it| it.bytes).sum();
        self.log_bytes = objects.iter().map(|it| it.bytes).sum::<u64>() - bytes;
        self.current = Some(Base { name, bytes });
    }

    /// Records that the log has a gap. No base that has begun so far leads across it.
    pub(super) fn discard(&mut self) {
        (self.current, self.running) = (None, None);
    }

    pub(super) const fn note_log(&mut self, bytes: u64) {
        self.log_bytes += bytes;
    }

    /// Starts an upload from `source` if one is due, and returns whether it did. `time` is that of
    /// the last stored slot.
    pub(super) fn start_if_due(&mut self, source: Source, head: &Head, time: Time) -> bool {
        // The log now comes from another node, so the upload's node has stalled or failed.
        self.running.take_if(|running| running.source != source.address);
        let is_resting = self.failure.as_ref().is_some_and(|it| it.at.elapsed() < it.pause);
        if self.running.is_some() || is_resting || !is_due(self.current, self.log_bytes, head) {
            return false;
        }
        let (stored_tx, stored) = watch::channel((0, 0));
        let upload = Upload {
            client: source.base,
            folder: self.folder.clone(),
            sealing: self.sealing.clone(),
            has_backing_redis: head.log.has_backing_redis,
            time,
            stored: stored_tx,
        };
        if self.current.is_none() {
            self.progress.note_activity(format!("storing a base from {}", source.address));
        }
        let (task, log_bytes_before) = (JoinSet::from_iter([upload.run()]), self.log_bytes);
        self.running = Some(Running { task, source: source.address, stored, log_bytes_before });
        true
    }

    /// Completes when an upload has ended. Safe to cancel.
    pub(super) async fn finish_upload(&mut self) {
        let Some(running) = &mut self.running else { return pending().await };
        while running.stored.changed().await.is_ok() {
            let (done, all) = *running.stored.borrow();
            if self.current.is_none() {
                self.progress.show(&format!("storing a base: {} of {}", bytes(done), bytes(all)));
            }
        }
        let outcome = running.task.join_next().await.expect("the set has the upload");
        match outcome.expect("an upload does not panic") {
            Ok(base) => {
                let (slot, size) = (base.name.slot - 1, bytes(base.bytes));
                self.progress.log(&format!("stored a base of {size} at slot {slot}"));
                self.log_bytes -= running.log_bytes_before;
                (self.current, self.failure) = (Some(base), None);
            }
            Err(failure) => {
                let (shortest, longest) = RETRY_PAUSES;
                let pause = self.failure.as_ref().map_or(shortest, |it| longest.min(2 * it.pause));
                let message = format!("cannot store a base: {}", failure.message);
                self.failure = Some(Failed { message, at: Instant::now(), pause });
            }
        }
        self.running = None;
    }

    /// Whether the end of the stored log can be restored.
    pub(super) const fn has_one(&self) -> bool {
        self.current.is_some()
    }

    pub(super) fn problem(&self) -> Option<&str> {
        self.failure.as_ref().map(|it| &*it.message)
    }
}

fn is_due(current: Option<Base>, log_bytes: u64, head: &Head) -> bool {
    current.is_none_or(|Base { name, bytes }| {
        let is_old = Time::now().distance(name.began) >= BASE_AGE_MAX;
        log_bytes > bytes.max(LOG_BYTES_MIN) || (is_old && head.log.next_slot > name.slot)
    })
}

impl Upload {
    async fn run(self) -> Result<Base, Failure> {
        let (began, patience) = (Time::now(), Duration::from_millis(BACKUP_TIME_MAX.millis()));
        let reply = as_follower(&self.client, &backup("BASE"), patience).await?;
        let offer: Offer = parse(&reply, "BACKUP BASE")?;
        let step = (OBJECT_BYTES as u64).checked_next_multiple_of(offer.part_bytes);
        let step = step.ok_or_else(|| Failure::unexpected("BACKUP BASE"))?;
        let parts = offer.bytes.div_ceil(step);
        let mut name = BaseName { slot: offer.slot, time: self.time, began, parts };
        for number in 1..=parts {
            let (start, end) = ((number - 1) * step, offer.bytes.min(number * step));
            let body = self.download(&offer, start, end).await?;
            if number == 1 {
                name.time = name.time.max(date_of(&body, offer.bytes)?);
            }
            let (base_bytes, has_backing_redis) = (Some(offer.bytes), self.has_backing_redis);
            let header = Header { base_bytes, has_backing_redis, ..Header::default() };
            let mut put =
                pin!(self.folder.put(Name::Base(name, number), header, body, &self.sealing));
            loop {
                match timeout(REMINDER_PAUSE, &mut put).await {
                    Ok(stored) => break stored?,
                    // The node closes an idle download, and may then delete the snapshot.
                    Err(_) if end < offer.bytes => self.download(&offer, 0, 1).await.map(drop)?,
                    Err(_) => {}
                }
            }
            self.stored.send_replace((end, offer.bytes));
        }
        Ok(Base { name, bytes: offer.bytes })
    }

    /// The parts of the snapshot that begin from `start` to `end`.
    async fn download(&self, offer: &Offer, start: u64, end: u64) -> Result<Vec<u8>, Failure> {
        let unexpected = || Failure::unexpected("BACKUP");
        let step = usize::try_from(offer.part_bytes).map_err(|_| unexpected())?;
        let command = |offset: &u64| backup(&offer.slot.to_string()).arg(offset.to_string());
        let mut body = Vec::with_capacity(usize::try_from(end - start).unwrap_or(0));
        for offsets in Vec::from_iter((start..end).step_by(step)).chunks(REQUESTS_IN_FLIGHT) {
            let commands = Vec::from_iter(offsets.iter().map(command));
            let replies = self.client.pipeline_within(&commands, READ_TIME_MAX).await;
            for (offset, reply) in offsets.iter().zip(replies) {
                let length = offer.part_bytes.min(offer.bytes - offset);
                let Value::Bulk(part) = reply? else { return Err(unexpected()) };
                body.extend(
                    Some(part).filter(|it| it.len() as u64 == length).ok_or_else(unexpected)?,
                );
            }
        }
        Ok(body)
    }
}

/// The date in the header of a snapshot of `length` bytes that begins with `start`.
fn date_of(start: &[u8], length: u64) -> Result<Time, Failure> {
    struct Start<'a>(&'a [u8], u64);
    impl SnapshotSource for Start<'_> {
        fn size(&self) -> io::Result<u64> {
            Ok(self.1)
        }

        fn fill(&mut self, buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
            io::Read::read(&mut self.0, buffer)
        }
    }
    match SnapshotReader::open(Start(start, length), "the node's snapshot") {
        Ok(reader) => Ok(Time(reader.meta().log_time.date_micros())),
        Err(error) => Err(Failure::new(ErrorCode::UnexpectedReply, error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use warlock_node::LogHead;

    use super::*;

    #[test]
    fn a_base_is_due_when_the_log_has_outgrown_the_last_and_daily_unless_idle() {
        let is_due_after = |age: Duration, bytes, log_bytes, next_slot| {
            let began = Time::now().before(age);
            let name = BaseName { slot: 5, time: began, began, parts: 1 };
            let (membership, authorities, has_backing_redis) = Default::default();
            let log = LogHead {
                next_slot,
                digest: 0,
                date_us: 0,
                membership,
                authorities,
                has_backing_redis,
            };
            let head = Head { log, date: Time::now(), asked_at: Instant::now() };
            is_due(Some(Base { name, bytes }), log_bytes, &head)
        };
        let (young, large) = (BASE_AGE_MAX / 2, 2 * LOG_BYTES_MIN);
        assert!(!is_due_after(young, 1, LOG_BYTES_MIN, 9));
        assert!(is_due_after(young, 1, LOG_BYTES_MIN + 1, 9));
        assert!(!is_due_after(young, large, large, 9) && is_due_after(young, large, large + 1, 9));
        assert!(is_due_after(BASE_AGE_MAX, 1, 1, 6) && !is_due_after(BASE_AGE_MAX, 1, 0, 5));
    }
}
