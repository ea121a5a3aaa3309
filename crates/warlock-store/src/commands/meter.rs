//! Measures what an entry has used of its batch.
//!
//! The measure decides which entries are postponed, so it is the same on every replica (B3). The
//! length of a reply is not: only the client's node writes it, within limits of its own.

use std::mem;

use warlock_data::base::limits::{
    BUDGET_PER_WORK, BUDGETS_PER_BATCH, SHORT_VALUE, UNMEASURED_PER_BUDGET,
};
use warlock_keyspace::features::clients::blocked::BlockMode;
use warlock_keyspace::keyspace::scope::{Budget, Scope};
use warlock_resp::{Protocol, ReplyWriter};

use super::spec::{CommandSpec, Group};
use super::step::Step;
use super::to_usize;

/// The replies and the work of the current entry, in bytes. Scripts count their own fuel.
#[derive(Debug)]
pub(crate) struct Meter {
    /// The feature version in force postpones entries.
    pub(crate) is_on: bool,
    pub(crate) bytes: u64,
    /// Takes the replies of the reads that are measured.
    scratch: Vec<u8>,
}

impl Default for Meter {
    /// A short read is measured without an allocation.
    fn default() -> Self {
        Self { is_on: false, bytes: 0, scratch: Vec::with_capacity(SHORT_VALUE) }
    }
}

impl Meter {
    #[inline]
    pub(crate) const fn add(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Counts a reply whose length may differ between replicas.
    pub(super) fn add_unmeasured(&mut self, scope: &Scope<'_>) {
        self.add(scope.state().settings.batch_budget().div_ceil(UNMEASURED_PER_BUDGET));
    }

    /// Measures a read by executing it for no client, as if its reply were kept in the state. One
    /// that exceeds the budget of a connection is stopped, and uses up that of the batch.
    pub(super) fn measure_read(&mut self, step: &mut Step<'_, '_, '_>, spec: &CommandSpec) {
        let most = step.scope.state().settings.batch_budget();
        let whole_batch = most * BUDGETS_PER_BATCH;
        let is_retry = matches!(step.block_mode, BlockMode::Retry(_));
        if self.bytes >= whole_batch || is_retry || spec.is_subscription() {
            return;
        }
        if !spec.is_confined_to_keys() && spec.group != Group::Etcd {
            if spec.is_listing() {
                self.add_unmeasured(step.scope);
            }
            return;
        }
        let mut reply = ReplyWriter::new(&mut self.scratch, Protocol::Resp3);
        reply.limit(to_usize(most));
        let request = step.request;
        let (bytes, is_stopped) = without_traces(step.scope, most / BUDGET_PER_WORK, |scope| {
            let mut probe = Step::new(scope, request, &mut reply);
            _ = probe.call(None, spec);
            let work = probe.scope.budget.spent().saturating_mul(BUDGET_PER_WORK);
            let bytes = work.max(probe.reply.position() as u64);
            (bytes, probe.is_read_cut() || probe.scope.budget.is_exhausted())
        });
        self.scratch.clear();
        self.scratch.shrink_to(SHORT_VALUE);
        self.add(if is_stopped { whole_batch } else { bytes });
    }
}

/// Runs a read with so much `work`, and leaves the scope and the statistics as they were.
fn without_traces<'a, T>(
    scope: &mut Scope<'a>,
    work: u64,
    read: impl FnOnce(&mut Scope<'a>) -> T,
) -> T {
    let before = (scope.budget, scope.seed, scope.is_kept, scope.judges_feeds);
    let (db, statistics) = (scope.db, (mem::take(&mut scope.lookups), mem::take(&mut scope.uses)));
    (scope.budget, scope.is_kept) = (Budget::of(work), true);
    scope.uses.decline();
    let result = read(scope);
    (scope.budget, scope.seed, scope.is_kept, scope.judges_feeds) = before;
    (scope.lookups, scope.uses) = statistics;
    scope.select(db);
    result
}

impl Step<'_, '_, '_> {
    /// The long strings and the work of the step so far. A write adds the same on every replica.
    #[inline]
    pub(super) const fn usage(&self) -> u64 {
        let work = self.scope.budget.spent().wrapping_mul(BUDGET_PER_WORK);
        work.wrapping_add(self.reply.volume() as u64)
    }
}
