//! Remembers how long the scripts and heavy commands of each user take.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use warlock_paxos::{Instant, Span};
use warlock_resp::Request;
use warlock_store::entry::User;
use warlock_store::{Class, CommandSpec};
use xxhash_rust::xxh3::xxh3_64;

use super::{SHORT_MAX, WORK_MAX};

/// Cells of the table. A key that loses its cell to another one counts as unmeasured again.
const CELLS: usize = 4096;

/// The peak of a key halves in this time.
const PEAK_HALF_LIFE: Span = Span::from_millis(60_000);

/// Each call takes this fraction (1/n) off the longest recent time of its key.
const RECENT_DECAY: u32 = 16;

/// Names what an entry runs, if that may take longer than its length shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CostKey(u64);

impl CostKey {
    /// The key of a script or a heavy command.
    #[inline]
    pub(crate) fn of(spec: &CommandSpec, request: Request<'_>) -> Option<Self> {
        let (spec, request) = spec.innermost(&request).unwrap_or((spec, request));
        if spec.runs_script() {
            return request.arg(1).map(|script| Self(xxh3_64(script)));
        }
        let is_heavy = spec.is_heavy(&request) && !matches!(spec.class, Class::Connection(_));
        is_heavy.then(|| Self(xxh3_64(spec.name_of(&request).as_bytes())))
    }

    /// The key of a transaction in which this follows the `earlier` ones.
    pub(crate) fn after(self, earlier: Option<Self>) -> Self {
        Self(earlier.map_or(0, |it| it.0.wrapping_mul(31)).wrapping_add(self.0))
    }
}

/// The measured times. Only the host writes, so workers need no lock.
#[derive(Debug)]
pub(super) struct Costs(Box<[Cell]>);

/// What is known of one key. Times are in microseconds.
#[derive(Debug, Default)]
struct Cell {
    /// Half of the hash of its user and key, and the expected time. Workers read only this.
    expected: AtomicU64,
    /// The newest time counts as much as all earlier ones together.
    mean: AtomicU32,
    /// The longest time of the last few dozen calls, which fades with each call.
    recent: AtomicU32,
    /// The longest time that two such calls have reached, and when they did, in nanoseconds. A
    /// single slow call does not count, because the thread may have been preempted.
    peak: AtomicU32,
    peak_at: AtomicU64,
}

impl Default for Costs {
    fn default() -> Self {
        Self((0..CELLS).map(|_| Cell::default()).collect())
    }
}

impl Costs {
    /// The time that the next call is expected to take.
    pub(super) fn get(&self, user: User, key: CostKey) -> Option<Span> {
        let (cell, tag) = self.cell(user, key);
        cell.expected(tag).map(|micros| Span::from_nanos(u64::from(micros) * 1000))
    }

    /// Records the time of a call. The next call may be slow if earlier ones were, however many
    /// quick ones lie between. The peak therefore sets the room that a call needs. It counts for at
    /// most the user's whole share, so only the mean makes a call rest.
    pub(super) fn note(&self, user: User, key: CostKey, took: Span, now: Instant) {
        let ((cell, tag), took) = (self.cell(user, key), micros(took));
        if cell.expected(tag).is_none() {
            cell.mean.store(took, Ordering::Relaxed);
            cell.recent.store(0, Ordering::Relaxed);
            cell.peak.store(0, Ordering::Relaxed);
        }
        let mean = cell.mean.load(Ordering::Relaxed).midpoint(took);
        let recent = cell.recent.load(Ordering::Relaxed);
        cell.mean.store(mean, Ordering::Relaxed);
        cell.recent.store(took.max(recent - recent / RECENT_DECAY), Ordering::Relaxed);
        let peak = cell.follow_peak(took.min(recent), now).min(micros(WORK_MAX));
        cell.expected.store(tag | u64::from(mean.max(peak)), Ordering::Relaxed);
    }

    fn cell(&self, user: User, key: CostKey) -> (&Cell, u64) {
        let hash = xxh3_64([key.0, user.0 as u64].map(u64::to_le_bytes).as_flattened());
        let [low, high, ..] = hash.to_le_bytes();
        (&self.0[usize::from(u16::from_le_bytes([low, high])) % CELLS], (hash >> 32 | 1) << 32)
    }
}

impl Cell {
    /// `None` unless the cell has the key with this tag.
    fn expected(&self, tag: u64) -> Option<u32> {
        u32::try_from(self.expected.load(Ordering::Relaxed) ^ tag).ok()
    }

    /// Takes a time that two calls have `reached`, and returns the present peak.
    fn follow_peak(&self, reached: u32, now: Instant) -> u32 {
        let peak = self.peak.load(Ordering::Relaxed);
        if peak.max(reached) <= micros(SHORT_MAX) {
            return 0;
        }
        let age = now.since(Instant::from_nanos(self.peak_at.load(Ordering::Relaxed)));
        let halvings = u32::try_from(age.nanos() / PEAK_HALF_LIFE.nanos()).unwrap_or(u32::MAX);
        let faded = peak.checked_shr(halvings).unwrap_or(0);
        if reached >= faded {
            self.peak.store(reached, Ordering::Relaxed);
            self.peak_at.store(now.nanos(), Ordering::Relaxed);
        }
        faded.max(reached)
    }
}

fn micros(span: Span) -> u32 {
    u32::try_from(span.nanos() / 1000).unwrap_or(u32::MAX)
}
