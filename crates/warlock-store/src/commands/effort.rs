//! Charges for a search that may end long before its worst case.

use std::cell::Cell;

use warlock_data::base::version::Feature;
use warlock_keyspace::keyspace::scope::Scope;

use super::Outcome;

/// Counts the steps of a search, which changes nothing and stops when its budget is used up. What
/// it has found is complete only if [`settle`](Self::settle) succeeds.
///
/// The charge never exceeds the worst case, so what an older feature version executes is never
/// refused.
#[derive(Debug)]
#[must_use]
pub(super) struct Effort {
    steps: Cell<u64>,
    /// So many steps are too many.
    steps_end: u64,
    steps_per_work: u64,
    /// The most work that is still to be charged.
    work_max: u64,
}

impl Effort {
    /// Begins a search that costs at most `worst`. Older feature versions charge all of that now.
    pub(super) fn begin(scope: &mut Scope<'_>, worst: u64, steps_per_work: u64) -> Outcome<Self> {
        let work_max = match scope.shared.has(Feature::MeteredWork) {
            true => worst,
            false => scope.work(worst).map(|()| 0)?,
        };
        let steps_end = match scope.budget.left() {
            left if left < work_max => (left + 1).saturating_mul(steps_per_work),
            _ => u64::MAX,
        };
        Ok(Self { steps: Cell::new(0), steps_end, steps_per_work, work_max })
    }

    #[inline]
    pub(super) fn count(&self, steps: u64) {
        self.steps.set(self.steps.get().saturating_add(steps));
    }

    /// Counts steps, and returns whether the search may take them.
    #[inline]
    pub(super) fn admits(&self, steps: u64) -> bool {
        self.count(steps);
        self.steps.get() < self.steps_end
    }

    /// Charges for the steps. Fails if they have reached [`steps_end`](Self::steps_end).
    pub(super) fn settle(&self, scope: &mut Scope<'_>) -> Outcome {
        scope.work((self.steps.get() / self.steps_per_work).min(self.work_max))
    }

    /// Where a search stops that counts its steps only afterwards.
    pub(super) fn steps_end(&self) -> usize {
        usize::try_from(self.steps_end).unwrap_or(usize::MAX)
    }
}
