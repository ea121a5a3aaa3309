//! A key that `SET NX` has made is never evicted: nobody gets the lock again while it lasts.

use crate::actors::{Fate, Journal, LOCK_MS, What};
use crate::check::{TtlBound, Violation};

pub(super) fn never_evicted(journal: &Journal, bound: &TtlBound) -> Result<(), Violation> {
    let granted = journal.iter().filter(|(_, deed)| deed.what == What::Lock);
    let granted: Vec<_> = granted.filter(|(id, deed)| deed.fate == Fate::Done(Some(*id))).collect();
    for ((first, held), (second, taken)) in granted.iter().zip(granted.iter().skip(1)) {
        if taken.ended_ns < bound.readable_until_ns(held.asked_ns, LOCK_MS) {
            let (first, second) = (journal.describe(*first), journal.describe(*second));
            let sentence = format!("{second} gets the lock that {first} holds");
            return Err(Violation::safety("eviction", &[], sentence));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;

    #[test]
    fn a_lock_that_is_granted_twice_is_found() {
        let mut journal = Journal::default();
        journal.made(What::Lock, 1..2);
        journal.did(What::Lock, 3..4, Fate::Done(None));
        assert_eq!(never_evicted(&journal, &TtlBound::default()), Ok(()));
        journal.made(What::Lock, 5..6);
        assert_says(never_evicted(&journal, &TtlBound::default()), "gets the lock");
    }
}
