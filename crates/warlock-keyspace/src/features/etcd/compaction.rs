//! Bounds the history (E7).
//!
//! A compaction moves the floor at once. The versions below it stay for a moment of *grace*, in
//! which the watches that were up to date read their last events. Later batches then free them.
//! History beyond its budget goes with its oldest revision first. It gets a grace only after a
//! large deletion.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::{
    ETCD_GRACE_US, ETCD_HISTORY_LEAST, ETCD_HISTORY_SHARE, ETCD_REVISION_MAX,
};
use warlock_data::base::version::Feature;
use warlock_resp::mutant;

use super::space::{COMPACTED, Change, FUTURE, Space};
use super::version::sought_at;
use crate::keyspace::scope::Scope;
use crate::keyspace::settings::Policy;
use crate::keyspace::state::State;

/// What a restore adds to the revision, and what it adds for each second of the state's age.
const RESTORE_STEP: u64 = 1_000_000_000;
const RESTORE_STEP_PER_SECOND: u64 = 100_000;

/// The date that stands for revision 0, in microseconds: 1 January 2025.
const FIRST_DATE_US: u64 = 1_735_689_600_000_000;

/// The revision of a date in 2053. A later one would leave too few for the cluster.
const DATED_MAX: i64 = ETCD_REVISION_MAX / 10 * 9;

/// The bytes of history from which a deletion is large, and those that earn it one more grace.
const LARGE_DELETION_BYTES: u64 = 1024 * 1024;
const BYTES_PER_GRACE: u64 = 16 * LARGE_DELETION_BYTES;
const GRACES_MAX: u64 = 30;

/// The next thing to do.
#[derive(Clone, Copy, Debug)]
enum Task<'a> {
    EndGrace(i64),
    /// Removes a change, and the version that it has replaced.
    Forget(Change<'a>),
    /// Removes only that version.
    Strip(Change<'a>),
    CompactAll,
}

/// Moves the floor for a client. Returns the newest revision.
pub fn compact(scope: &mut Scope<'_>, revision: i64) -> Outcome<i64> {
    let head = Space::of(scope)?.head;
    if revision > head.revision {
        return Err(FUTURE);
    } else if revision <= head.floor && (revision, head.floor) != (0, 0) {
        return Err(COMPACTED);
    }
    Space::edit(scope, |space| space.raise_floor(revision));
    Ok(head.revision)
}

/// Like [`Space::edit`], for a step that deletes keys. A large deletion would push all events out
/// of the history at once, also those that watches on other keys have yet to read.
pub(super) fn edit_deleting<T>(scope: &mut Scope<'_>, edit: impl FnOnce(&mut Space) -> T) -> T {
    let budget = budget(scope.state(), scope.state().etcd.counts.history_bytes);
    let may_hold = scope.shared.has(Feature::EtcdSizes);
    Space::edit(scope, |space| {
        let before = space.history_bytes();
        let (result, after) = (edit(space), space.history_bytes());
        let (added, head) = (after.saturating_sub(before), &mut space.head);
        // A series of deletions must not hold the history for ever.
        let was_within = before <= budget.saturating_add(LARGE_DELETION_BYTES);
        if may_hold && added >= LARGE_DELETION_BYTES && after > budget && was_within {
            let grace_us = ETCD_GRACE_US * added.div_ceil(BYTES_PER_GRACE).min(GRACES_MAX);
            let floor = head.grace.map_or(head.stripped, |(floor, _)| floor);
            (head.grace, head.is_held) = (Some((floor, space.now_us + grace_us)), true);
        }
        result
    })
}

/// Passes every revision that the cluster may have reached after this state, and compacts (E8).
///
/// A backup knows nothing of the restores since it was taken. All that they share is the date, so
/// the revision follows from that. Only if the date is of no use does it follow from the state.
pub fn note_restore(scope: &mut Scope<'_>) {
    let since_us = scope.moment.log.date_us().saturating_sub(FIRST_DATE_US);
    let dated = (since_us / (1_000_000 / RESTORE_STEP_PER_SECOND)).cast_signed();
    let is_dated = scope.shared.has(Feature::EtcdDatedRevisions) && dated < DATED_MAX;
    Space::edit(scope, |Space { head, now_us, .. }| {
        let age = now_us.saturating_sub(head.changed_us.unwrap_or(*now_us)) / 1_000_000;
        // A wrong clock must not use up the revisions.
        let room = (ETCD_REVISION_MAX - head.revision).max(0).cast_unsigned() / 2;
        let step = (RESTORE_STEP + (age * RESTORE_STEP_PER_SECOND).min(room)).cast_signed();
        head.revision =
            if is_dated && dated > head.revision { dated } else { head.revision + step };
        (head.floor, head.kept, head.stripped) = (head.revision, head.revision, head.revision);
        (head.changed_us, head.grace, head.is_held) = (Some(*now_us), None, false);
    });
}

/// The bytes that the history may take, if it takes `history` now. A cache evicts keys for it.
pub(super) fn budget(state: &State, history: u64) -> u64 {
    if mutant!(HistoryUnbounded) {
        return u64::MAX;
    }
    let wanted = state.settings.etcd_history_bytes();
    let Some(limit) = state.memory_max else { return wanted };
    let most = wanted.min(limit / ETCD_HISTORY_SHARE);
    if state.settings.eviction != Policy::None && !state.has_shortage() {
        return most;
    }
    let data = state.stats.used_bytes.saturating_sub(history + state.stats.history_bytes());
    most.min(limit.saturating_sub(data) / 2)
}

/// The log time from which there is something to [`free`].
pub(super) fn due_us(space: &Space, state: &State) -> Option<u64> {
    let (now_us, budget) = (state.clock.log_time_us, budget(state, space.history_bytes()));
    space.next_task(now_us, budget).map(|_| now_us).or(space.head.grace.map(|(_, end_us)| end_us))
}

/// Frees what at most so many changes have left behind.
pub(super) fn free(scope: &mut Scope<'_>, changes_max: u64) {
    let budget = budget(scope.state(), scope.state().etcd.counts.history_bytes);
    Space::edit(scope, |space| (0..changes_max).all(|_| space.do_next_task(budget)));
}

impl Space {
    fn raise_floor(&mut self, revision: i64) {
        self.head.floor = revision;
        self.head.grace.get_or_insert((revision, self.now_us + ETCD_GRACE_US));
    }

    fn next_task(&self, now_us: u64, budget: u64) -> Option<Task<'_>> {
        let (head, bytes) = (&self.head, self.history_bytes());
        if let Some((floor, _)) = head.grace.filter(|(_, end_us)| *end_us <= now_us) {
            return Some(Task::EndGrace(floor));
        }
        let oldest = Change::decode(self.changes.get(0)?);
        let is_excess = bytes > budget.max(ETCD_HISTORY_LEAST) && oldest.revision < head.revision;
        if oldest.revision < head.kept || (is_excess && !head.is_held) {
            return Some(Task::Forget(oldest));
        }
        if oldest.revision == head.stripped {
            let next = self.changes.get(head.unstripped.into()).map(Change::decode);
            if let Some(change) = next.filter(|it| it.revision == head.stripped) {
                return Some(Task::Strip(change));
            }
        }
        let can_shrink = head.stripped < head.revision && head.grace.is_none();
        (bytes > budget && can_shrink).then_some(Task::CompactAll)
    }

    /// Returns whether there was one.
    fn do_next_task(&mut self, budget: u64) -> bool {
        match self.next_task(self.now_us, budget) {
            None => return false,
            Some(Task::CompactAll) => self.raise_floor(self.head.revision),
            Some(Task::EndGrace(floor)) => {
                let head = &mut self.head;
                head.is_held = false;
                (head.kept, head.stripped, head.unstripped) = (head.kept.max(floor), floor, 0);
                head.grace =
                    (head.floor > floor).then_some((head.floor, self.now_us + ETCD_GRACE_US));
            }
            Some(Task::Strip(Change { revision, key, .. })) => {
                let key = key.to_vec();
                self.remove_replaced(&key, revision);
                self.head.unstripped += 1;
            }
            Some(Task::Forget(Change { revision, position, growth, key })) => {
                let key = key.to_vec();
                self.remove_replaced(&key, revision);
                if growth < 0 {
                    self.past.delete(&sought_at(&key, revision), false);
                }
                self.changes.delete(&Change::sought(revision, position), false);
                self.head.kept = self.head.kept.max(revision + 1);
                self.head.floor = self.head.floor.max(revision + 1);
            }
        }
        true
    }

    /// Removes the version that the change of `key` in this revision has replaced.
    fn remove_replaced(&mut self, key: &[u8], revision: i64) {
        if let Some(replaced) = self.past_at(key, revision - 1).map(|it| it.revision) {
            self.past.delete(&sought_at(key, replaced), false);
        }
    }
}
