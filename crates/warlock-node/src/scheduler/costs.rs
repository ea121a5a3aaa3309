//! Remembers how long the scripts and heavy commands of each user take.

use std::sync::atomic::{AtomicU64, Ordering};

use warlock_paxos::Span;
use warlock_resp::Request;
use warlock_store::entry::User;
use warlock_store::{Class, CommandSpec};
use xxhash_rust::xxh3::xxh3_64;

/// Cells of the table. A key that loses its cell to another one counts as unmeasured again.
const CELLS: usize = 4096;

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

/// The measured times. A cell has half of the hash of its user and key, and microseconds. Only the
/// host writes, so workers need no lock.
#[derive(Debug)]
pub(super) struct Costs(Box<[AtomicU64]>);

impl Default for Costs {
    fn default() -> Self {
        Self((0..CELLS).map(|_| AtomicU64::new(0)).collect())
    }
}

impl Costs {
    pub(super) fn get(&self, user: User, key: CostKey) -> Option<Span> {
        let (cell, tag) = self.cell(user, key);
        let micros = u32::try_from(cell.load(Ordering::Relaxed) ^ tag).ok()?;
        Some(Span::from_nanos(u64::from(micros) * 1000))
    }

    /// A new time counts as much as all earlier ones together.
    pub(super) fn note(&self, user: User, key: CostKey, took: Span) {
        let mean = self.get(user, key).unwrap_or(took).nanos().midpoint(took.nanos());
        let (cell, tag) = self.cell(user, key);
        cell.store(tag | (mean / 1000).min(u32::MAX.into()), Ordering::Relaxed);
    }

    fn cell(&self, user: User, key: CostKey) -> (&AtomicU64, u64) {
        let hash = xxh3_64([key.0, user.0 as u64].map(u64::to_le_bytes).as_flattened());
        let [low, high, ..] = hash.to_le_bytes();
        (&self.0[usize::from(u16::from_le_bytes([low, high])) % CELLS], (hash >> 32 | 1) << 32)
    }
}
