//! Builds what follows from the records: after a snapshot, and when the feature version rises.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_data::base::version::{Feature, Version};

use super::admission::reconsider_semaphores;
use super::deadlines::{LeaseRecord, lease_in};
use super::{LINE, Locks, Mark, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::locks::deadlines::{Lease, LockDeadlines};
use crate::keyspace::locks::holdings::{HoldingChange, LockHoldings};
use crate::keyspace::locks::tally::LockTally;

/// Replaces what the applier keeps beside the database of locks.
pub fn load(keyspace: &mut Keyspace) {
    let Derived { tally, holdings, deadlines } = Derived::of(keyspace);
    let state = &mut keyspace.state;
    (state.lock_tally, state.lock_holdings, state.lock_deadlines) = (tally, holdings, deadlines);
}

/// Adapts the items to the feature version in force, which follows `before`.
pub fn upgrade(keyspace: &mut Keyspace, before: Version) {
    if keyspace.state.stats.databases[LOCKS].keys == 0 {
        return;
    }
    let done = Locks::with(&mut keyspace.scope(LOCKS), |locks| -> Outcome {
        if !before.has(Feature::LockIndexes) && locks.has(Feature::LockIndexes) {
            locks.sessions().build_index()?;
            locks.claims().build_index()?;
        }
        if locks.has(Feature::CompactLocks) {
            locks.deadlines().remove_stored();
        }
        if !before.has(Feature::MixedPermits) && locks.has(Feature::MixedPermits) {
            reconsider_semaphores(locks)?;
        }
        Ok(())
    });
    done.expect(WHOLE);
}

#[derive(Default)]
pub(super) struct Derived {
    pub(super) tally: LockTally,
    pub(super) holdings: LockHoldings,
    pub(super) deadlines: LockDeadlines,
}

impl Derived {
    /// Reads all records.
    pub(super) fn of(keyspace: &Keyspace) -> Self {
        if keyspace.state.stats.databases[LOCKS].keys == 0 {
            return Self::default();
        }
        Locks::with(&mut keyspace.view(LOCKS), Self::read).expect(WHOLE)
    }

    fn read(locks: &mut Locks<'_, '_>) -> Outcome<Self> {
        let (Self { mut tally, mut holdings, .. }, mut deadlines) = (Self::default(), Vec::new());
        let hasher = locks.scope.hasher;
        locks.records().visit(|item| {
            tally.lines += u64::from(item.key().first() == Some(&LINE));
            if let Some((_, mark)) = Mark::of_item(item) {
                tally.marks += 1;
                holdings.apply(HoldingChange::Claims(mark.user, 1));
            }
            let Some(LeaseRecord { lease, due_ms, user, claim }) = lease_in(item) else {
                return;
            };
            if let (Lease::Claim(number), Some(claim)) = (lease, claim) {
                holdings.apply(HoldingChange::Queued(user, claim.missing.is_some().into()));
                for entry in claim.permit_claims(number, hasher) {
                    holdings.apply(HoldingChange::Permit(entry, true));
                }
            }
            deadlines.extend(due_ms.map(|ms| (lease, ms)));
            holdings.apply(match lease {
                Lease::Claim(_) => HoldingChange::Claims(user, 1),
                Lease::Session(_) => HoldingChange::Sessions(user, 1),
            });
        })?;
        for (id, kept) in locks.calls().all_kept()? {
            holdings.apply(HoldingChange::Kept(id, Some(kept)));
        }
        (tally.counters, tally.forced) =
            (locks.counters().stored(), locks.sweeps().count_forced()?);
        Ok(Self { tally, holdings, deadlines: deadlines.into_iter().collect() })
    }
}
