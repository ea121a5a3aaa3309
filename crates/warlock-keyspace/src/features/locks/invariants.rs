//! Checks that the parts of the database of locks agree with each other, for tests.

use std::collections::BTreeMap;

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_data::base::version::Feature;

use super::admission::is_postponed;
use super::derived::Derived;
use super::queues::Place;
use super::{Claim, Locks, SHARED, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::locks::deadlines::Lease;

type Claims = BTreeMap<u64, Claim>;

/// Checks the invariants after each batch that changes locks, in builds with debug assertions. A
/// check reads all records, so a large state is checked only after every few such batches.
#[derive(Debug, Default)]
pub struct LockChecks {
    /// That of the database of locks after the last batch.
    digest: u64,
    /// The records that the next check may read.
    credit: u64,
}

/// A state of up to so many records is small. A large one gains so much credit with each batch.
const SMALL: u64 = 64;
const RECORDS_PER_BATCH: u64 = 2;
/// Locking so many shards takes as long as checking a record.
const SHARDS_PER_RECORD: u64 = 4;

impl LockChecks {
    #[inline]
    pub fn end_batch(&mut self, keyspace: &Keyspace) {
        // A mutant must be caught by what clients see.
        if !cfg!(debug_assertions) || cfg!(warlock_mutants) {
            return;
        }
        let stats = &keyspace.state.stats.databases[LOCKS];
        if std::mem::replace(&mut self.digest, stats.digest) != stats.digest {
            self.credit += RECORDS_PER_BATCH;
            let cost = stats.keys + keyspace.shared.shards() as u64 / SHARDS_PER_RECORD;
            if cost <= SMALL.max(self.credit) {
                self.credit = 0;
                assert_invariants(keyspace);
            }
        }
    }
}

/// Reads all records between two batches.
///
/// # Panics
/// If they contradict each other, or what the applier keeps beside them.
pub fn assert_invariants(keyspace: &Keyspace) {
    let (Derived { tally, holdings, deadlines }, state) = (Derived::of(keyspace), &keyspace.state);
    assert!(state.lock_holdings == holdings, "T4: the holdings of users differ from a recount");
    assert!(state.lock_deadlines == deadlines, "locks: the deadlines differ from the records");
    assert_eq!(
        state.lock_tally.counts(),
        tally.counts(),
        "locks: the tally differs from a recount"
    );
    if state.stats.databases[LOCKS].keys > 0 {
        Locks::with(&mut keyspace.view(LOCKS), check_parts).expect(WHOLE);
    }
}

fn check_parts(locks: &mut Locks<'_, '_>) -> Outcome {
    let claims = Claims::from_iter(locks.claims().all()?);
    check_queues(locks, &claims)?;
    check_waiting(locks, &claims)?;
    check_sessions(locks, &claims)?;
    let marks = locks.scope.state().lock_tally.marks;
    assert_eq!(locks.marks().indexed()?, marks, "locks: the length of the index of marks");
    check_stored_deadlines(locks)
}

/// The queues have exactly the claims, and each claim knows at how many names it waits.
fn check_queues(locks: &mut Locks<'_, '_>, claims: &Claims) -> Outcome {
    let mut stands = BTreeMap::<u64, [usize; 2]>::new();
    for name in locks.queues().names()? {
        let (mut admitted, mut first_waiting) = (Vec::new(), None);
        for (owner, place) in locks.queues().places(&name)? {
            let (Place::Admitted(number) | Place::Waiting(number)) = place;
            let claim = claims.get(&number).expect("locks: a queue has only claims that exist");
            let is_own = claim.owner[..] == owner && claim.names.iter().any(|it| it[..] == name);
            assert!(is_own, "locks: claim {number} stands in a queue that is not its own");
            let is_waiting = place == Place::Waiting(number);
            stands.entry(number).or_default()[usize::from(is_waiting)] += 1;
            match is_waiting {
                true => first_waiting = first_waiting.or(Some(claim.permits)),
                false => admitted.push(claim.permits),
            }
        }
        let may_mix = locks.has(Feature::MixedPermits);
        let fits = |permits: u32, more: usize| {
            let gets_along = |it: u32| it == permits || (may_mix && it.max(permits) < SHARED);
            let least = admitted.iter().copied().fold(permits, u32::min);
            admitted.iter().copied().all(gets_along) && admitted.len() + more <= least as usize
        };
        let name_shown = name.escape_ascii();
        assert!(admitted.first().is_none_or(|it| fits(*it, 0)), "locks: {name_shown} is overfull");
        let is_stalled =
            first_waiting.is_some_and(|it| fits(it, 1)) && !is_postponed(locks, &name)?;
        assert!(!is_stalled, "locks: nothing admits the next claim at {name_shown}");
    }
    for (number, claim) in claims {
        let missing = claim.missing.map_or(0, usize::from);
        let expected = [claim.names.len() - missing, missing];
        assert_eq!(stands.get(number), Some(&expected), "locks: the places of claim {number}");
    }
    Ok(())
}

/// The counter and the index have the claims that are not granted.
fn check_waiting(locks: &mut Locks<'_, '_>, claims: &Claims) -> Outcome {
    let waiting = claims.iter().filter(|(_, claim)| claim.missing.is_some());
    let (places, counters) = (waiting.clone().map(|it| it.1.names.len()), locks.counters().get());
    assert_eq!(counters.waiting, places.sum::<usize>() as u64, "locks: the count of waiters");
    assert!(claims.keys().all(|it| *it <= counters.last_number), "locks: a number will repeat");
    if locks.has(Feature::LockIndexes) {
        let numbers = Vec::from_iter(waiting.map(|(number, _)| *number));
        assert_eq!(locks.claims().waiting(0, usize::MAX)?, numbers, "locks: the index of waiters");
    }
    Ok(())
}

/// Each session lists its claims, and no claim outlives its session.
fn check_sessions(locks: &mut Locks<'_, '_>, claims: &Claims) -> Outcome {
    let (ids, mut owned) = (locks.sessions().all()?, BTreeMap::<u64, Vec<u64>>::new());
    for (id, number) in claims.iter().filter_map(|(number, it)| Some((it.session?, *number))) {
        owned.entry(id).or_default().push(number);
    }
    for &id in &ids {
        let listed = locks.sessions().claims_of(id, usize::MAX)?;
        assert_eq!(listed, owned.remove(&id).unwrap_or_default(), "locks: the claims of {id}");
    }
    assert!(owned.is_empty(), "locks: claims have outlived their sessions: {owned:?}");
    if locks.has(Feature::LockIndexes) {
        assert_eq!(locks.sessions().listed(0, usize::MAX)?, ids, "locks: the index of sessions");
    }
    Ok(())
}

/// The stored index has the times of the derived one, except for sessions that are being removed.
fn check_stored_deadlines(locks: &mut Locks<'_, '_>) -> Outcome {
    let stored = locks.deadlines().stored()?;
    let mut derived = BTreeMap::from_iter(locks.scope.state().lock_deadlines.all());
    if locks.has(Feature::CompactLocks) {
        derived.clear();
    }
    assert_eq!(stored.len(), derived.len(), "locks: the length of the stored index of deadlines");
    for (lease, ms) in stored {
        let is_over = match lease {
            Lease::Session(id) => {
                locks.sessions().record(id)?.is_some_and(|it| it.deadline_ms == 0)
            }
            Lease::Claim(_) => false,
        };
        assert!(is_over || derived.get(&lease) == Some(&ms), "locks: the deadline of {lease:?}");
    }
    Ok(())
}
