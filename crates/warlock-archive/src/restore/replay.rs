//! Loads a base, applies the log after it, and compares the digests that the cluster has reported.
//! It blocks, so it has a thread of its own.

use std::io;
use std::path::Path;

use bytes::{Buf as _, Bytes};
use tokio::sync::mpsc::Receiver;
use warlock_admin::shared::Failure;
use warlock_errors::ErrorCode;
use warlock_node::{BackupError, RecoveryError, RollForward, decode_batches};
use warlock_runtime::backend::{lsm, redis};
use warlock_store::{Backend, RestoreError};
use warlock_wal::limits::MEMBERSHIP_BYTES_MAX;
use warlock_wal::{FsDisk, SnapshotReader, SnapshotSource};

use crate::catalog::Plan;
use crate::format::name::{Name, Segment};
use crate::format::object::{Content, Header, ReadError};
use crate::time::Time;

/// Small keys take up to this many times more memory than they take in a snapshot.
const MEMORY_FACTOR: u64 = 4;

/// The limits of the memory for a replay on disk, in bytes.
const CACHE_BYTES: (u64, u64) = (16 << 20, 1 << 30);

/// The resources that a replay may use.
#[derive(Clone, Debug)]
pub(super) struct Means {
    pub(super) memory_max: u64,
    /// Whether to replay on disk, because the state has not fitted into memory.
    pub(super) is_on_disk: bool,
    pub(super) backend_program: Option<String>,
}

/// The state after the last slot at or before some time.
#[derive(Debug)]
pub(crate) struct Replayed {
    pub(crate) state: RollForward,
    /// The time of that slot.
    pub(crate) time: Time,
    /// How many digests of the cluster were equal to those of the replay.
    pub(crate) digests: u64,
    /// The first segment whose digest differs from that of the replay. A later equal digest clears
    /// the field, because then only the reporting node was wrong, and only for a moment.
    differs: Option<Segment>,
}

/// Why a replay has no result.
#[derive(Debug)]
pub(super) enum Stop {
    /// An object cannot be used. The text completes "the object ...".
    Unusable(Name, String),
    /// The state does not fit into memory.
    OutOfMemory,
    Failed(Failure),
}

/// The objects of a plan, in order.
struct Objects(Receiver<(Name, Result<Content, ReadError>)>);

/// The parts of a base as one file.
struct Parts<'a> {
    objects: &'a mut Objects,
    length: u64,
    current: Bytes,
    /// The number of parts that follow the current one.
    left: u64,
    stop: &'a mut Option<Stop>,
}

/// Replays the `objects` of a plan up to a time. `scratch` is an empty directory.
pub(super) fn run(
    (plan, at): &(Plan, Option<Time>),
    objects: Receiver<(Name, Result<Content, ReadError>)>,
    means: &Means,
    scratch: &Path,
) -> Result<Replayed, Stop> {
    let mut objects = Objects(objects);
    let state = load(plan, &mut objects, means, scratch)?;
    let backend = state.store().backend();
    let is_in_memory = !backend.has_engine() && !backend.is_remote();
    let memory_max = if is_in_memory { means.memory_max } else { u64::MAX };
    let mut replayed = Replayed { state, time: plan.base.time, digests: 0, differs: None };
    for listed in &plan.objects {
        if let Name::Log(segment) = listed.name
            && !replayed.apply(segment, objects.next()?, *at, memory_max)?
        {
            break;
        }
    }
    match replayed.differs {
        Some(segment) => {
            let mut why = "has another digest than its replay".to_owned();
            why.extend(backend.is_remote().then_some(" with this --backend-program"));
            Err(Stop::Unusable(Name::Log(segment), why))
        }
        None => Ok(replayed),
    }
}

impl Replayed {
    /// Applies the slots that the state lacks. Returns false if one of them is after `at`.
    fn apply(
        &mut self,
        segment: Segment,
        Content { header, body }: Content,
        at: Option<Time>,
        memory_max: u64,
    ) -> Result<bool, Stop> {
        let malformed = || Stop::Unusable(Name::Log(segment), "does not fit its name".to_owned());
        let batches = decode_batches(body).map_err(|_| malformed())?;
        let membership = header.membership.as_ref().and_then(|it| hex::decode(it).ok());
        let membership = membership.filter(|it| it.len() <= MEMBERSHIP_BYTES_MAX);
        if batches.len() as u64 != segment.end - segment.first {
            return Err(malformed());
        }
        self.state.set_membership(membership.ok_or_else(malformed)?);
        let next_slot = self.state.checkpoint().next_slot;
        self.compare(segment, &header, next_slot);
        for (slot, batch) in (segment.first..).zip(batches).filter(|(slot, _)| *slot >= next_slot) {
            let time = self.time.max(Time(batch.stamp().log_time.date_micros()));
            if at.is_some_and(|at| time > at) {
                return Ok(false);
            }
            self.state.apply(batch).map_err(|error| stop(Name::Log(segment), error))?;
            self.time = time;
            self.compare(segment, &header, slot + 1);
            if self.state.store().used_bytes() > memory_max {
                return Err(Stop::OutOfMemory);
            }
        }
        Ok(true)
    }

    /// Compares the state, if the segment has a digest for the state before `next_slot`.
    fn compare(&mut self, segment: Segment, header: &Header, next_slot: u64) {
        if let Some((_, digest)) = header.checkpoint.filter(|(slot, _)| *slot == next_slot) {
            let is_equal = digest == self.state.checkpoint().digest;
            self.digests += u64::from(is_equal);
            self.differs = self.differs.or(Some(segment)).filter(|_| !is_equal);
        }
    }
}

fn load(
    plan: &Plan,
    objects: &mut Objects,
    means: &Means,
    scratch: &Path,
) -> Result<RollForward, Stop> {
    let (name, Content { header, body }) = (Name::Base(plan.base, 1), objects.next()?);
    let length = header.base_bytes.unwrap_or(0);
    let backend =
        backend(header.has_backing_redis, length, means, scratch).map_err(Stop::Failed)?;
    let (left, mut stopped) = (plan.base.parts - 1, None);
    let parts = Parts { objects, length, current: body, left, stop: &mut stopped };
    let loaded = SnapshotReader::open(parts, "the base")
        .map_err(RecoveryError::from)
        .and_then(|mut reader| RollForward::load(&mut reader, backend));
    match loaded {
        Ok(state) if state.checkpoint().next_slot == plan.base.slot => Ok(state),
        Ok(_) => Err(Stop::Unusable(name, "does not fit its name".to_owned())),
        Err(error) => Err(stopped.unwrap_or_else(|| stop(name, error))),
    }
}

fn backend(
    has_backing_redis: bool,
    base_bytes: u64,
    means: &Means,
    scratch: &Path,
) -> Result<Backend, Failure> {
    let fits = !means.is_on_disk && base_bytes.saturating_mul(MEMORY_FACTOR) <= means.memory_max;
    if fits && !has_backing_redis {
        return Ok(Backend::Memory);
    }
    let disk = FsDisk::open(scratch).map_err(|error| no_scratch(&error))?.without_sync();
    if !has_backing_redis {
        let cache = means.memory_max.clamp(CACHE_BYTES.0, CACHE_BYTES.1);
        return lsm::open(&disk, cache).map(Backend::Disk).map_err(|error| no_scratch(&error));
    }
    let refusal = |message| {
        Failure::new(ErrorCode::InvalidUsage, message).advise(
            "Pass --backend-program with the Redis or Valkey of the nodes and its modules, as in \
             their setting backend.program.",
        )
    };
    let program = means.backend_program.as_deref();
    let program = program.ok_or_else(|| refusal("the cluster has the redis backend".to_owned()))?;
    let server = redis::start(program, disk.path());
    server.map(Backend::Redis).map_err(|error| refusal(format!("--backend-program: {error}")))
}

/// Distinguishes a flaw of the object `name` from a problem of this program or this machine.
#[expect(clippy::wildcard_enum_match_arm, reason = "all others are failures of the backend")]
fn stop(name: Name, error: RecoveryError) -> Stop {
    let error = match error {
        RecoveryError::Outdated(version, _) => BackupError::Newer(version.to_string()),
        RecoveryError::Snapshot(error) => error.into(),
        RecoveryError::Restore(error) if !matches!(error, RestoreError::Engine(_)) => error.into(),
        other => return Stop::Failed(no_scratch(&other)),
    };
    match error {
        BackupError::Newer(_) => {
            Stop::Failed(Failure::new(ErrorCode::BackupTooNew, format!("{name}: {error}")))
        }
        _ => Stop::Unusable(name, format!("is part of a base that fails: {error}")),
    }
}

fn no_scratch(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(ErrorCode::FileNotWritable, format!("cannot replay on disk: {error}"))
        .advise("Make room beside the backup and in TMPDIR, or raise --memory-max.")
}

impl Objects {
    fn next(&mut self) -> Result<Content, Stop> {
        // The sender is gone only if the process is about to exit.
        let interrupted = || Stop::Failed(Failure::new(ErrorCode::Unknown, "interrupted"));
        let (name, outcome) = self.0.blocking_recv().ok_or_else(interrupted)?;
        outcome.map_err(|error| match error {
            ReadError::Missing => Stop::Unusable(name, "is missing".to_owned()),
            ReadError::Unusable(why) => Stop::Unusable(name, why.to_owned()),
            ReadError::Failed(failure) => Stop::Failed(failure),
        })
    }
}

impl SnapshotSource for Parts<'_> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn fill(&mut self, buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() && (self.left > 0 || !self.current.is_empty()) {
            if self.current.is_empty() {
                let part = self.objects.next().map_err(|stop| *self.stop = Some(stop));
                self.current = part.map_err(|()| io::Error::other("a part is unusable"))?.body;
                self.left -= 1;
            }
            let count = self.current.len().min(buffer.len() - filled);
            self.current.copy_to_slice(&mut buffer[filled..filled + count]);
            filled += count;
        }
        Ok(filled)
    }
}
