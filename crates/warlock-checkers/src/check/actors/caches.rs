//! No cached value outlives its change.
//!
//! Invalidations and messages come in the order of the log. So when a connection hears a message,
//! it has been told of every change that was over before that message was published: whether the
//! key was written, deleted, flushed, evicted, or found to have expired.

use crate::actors::{CACHED_KEYS, DeedId, Fate, Heard, Journal, What};
use crate::check::Violation;

/// Needs a journal in which all that was heard was published.
pub(super) fn never_stale(journal: &Journal) -> Result<(), Violation> {
    let witnesses: [Vec<DeedId>; CACHED_KEYS] = std::array::from_fn(|key| {
        let of_key = journal.iter().filter(|(_, it)| it.what == What::Witness(key) && it.is_done());
        of_key.map(|(id, _)| id).collect()
    });
    for hearing in &journal.hearings {
        // For each cached value, the first deed that shows that it is one no more.
        let mut refuted: [Option<DeedId>; CACHED_KEYS] = [None; CACHED_KEYS];
        for heard in &hearing.heard {
            match *heard {
                Heard::Value { key, value, at_ns } => {
                    let all = &witnesses[key];
                    let later =
                        &all[all.partition_point(|id| journal.deed(*id).asked_ns <= at_ns)..];
                    let differs = |id: &DeedId| journal.deed(*id).fate != Fate::Done(value);
                    refuted[key] = later.iter().copied().find(differs);
                }
                Heard::Invalidation(Some(key)) => refuted[key] = None,
                Heard::Invalidation(None) => refuted = [None; CACHED_KEYS],
                Heard::Message(message) => {
                    let asked_ns = journal.deed(message).asked_ns;
                    let mut changes = refuted.into_iter().flatten();
                    if let Some(id) = changes.find(|id| journal.deed(*id).ended_ns < asked_ns) {
                        let (message, change) = (journal.describe(message), journal.describe(id));
                        let sentence = format!("{hearing} hears {message} and nothing of {change}");
                        return Err(Violation::safety("caches", &[], sentence));
                    }
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::{MILLISECOND, assert_says};
    use super::*;

    const READ: Heard = Heard::Value { key: 1, value: Some(DeedId(0)), at_ns: 3 * MILLISECOND };
    const EARLY: Heard = Heard::Message(DeedId(2));
    const LATE: Heard = Heard::Message(DeedId(4));

    /// A key is written, found unchanged, and found to be gone; behind each look is a message.
    fn heard(heard: &[Heard]) -> Result<(), Violation> {
        let mut journal = Journal::default();
        let value = journal.made(What::Witness(1), 1..2);
        journal.did(What::Witness(1), 4..5, Fate::Done(Some(value)));
        journal.made(What::Announce, 6..7);
        journal.did(What::Witness(1), 8..9, Fate::Done(None));
        journal.made(What::Announce, 10..11);
        journal.listened(0..0, heard);
        never_stale(&journal)
    }

    #[test]
    fn a_value_may_be_kept_until_it_changes() {
        assert_eq!(heard(&[READ, EARLY, Heard::Invalidation(Some(1)), LATE]), Ok(()));
        assert_eq!(heard(&[READ, EARLY, Heard::Invalidation(None), LATE]), Ok(()));
    }

    #[test]
    fn an_invalidation_that_is_missing_early_late_or_of_another_key_is_found() {
        let told = Heard::Invalidation(Some(1));
        assert_says(heard(&[READ, LATE]), "nothing of #3");
        assert_says(heard(&[told, READ, LATE]), "nothing of #3");
        assert_says(heard(&[READ, LATE, told]), "nothing of #3");
        assert_says(heard(&[READ, Heard::Invalidation(Some(0)), LATE]), "nothing of #3");
    }
}
