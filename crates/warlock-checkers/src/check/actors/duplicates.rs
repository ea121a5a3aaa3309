//! A late duplicate of a request that was released is never granted.

use std::collections::BTreeMap;

use crate::actors::{Fate, Journal, Move};
use crate::check::Violation;

/// A node may notice no shorter pause, and then takes what it reads afterwards for new.
const UNNOTICED_NS: u64 = 500_000_000;

pub(super) fn never_granted(journal: &Journal) -> Result<(), Violation> {
    // By request: when its last try of unknown outcome was sent, and its release.
    let (mut tried, mut released) = (BTreeMap::new(), BTreeMap::new());
    for (id, deed, made) in journal.moves().filter(|_| journal.refuses_late) {
        match (made, deed.fate) {
            (Move::Take(_), Fate::Unknown) => _ = tried.insert(id, deed.asked_ns),
            (Move::Retake(take), Fate::Unknown) => _ = tried.insert(take, deed.asked_ns),
            (Move::Release(take), Fate::Done(Some(_)))
                if tried.get(&take).is_some_and(|ns| ns + UNNOTICED_NS <= deed.asked_ns) =>
            {
                released.insert(take, id);
            }
            (Move::Recheck(take), Fate::Number(_)) if let Some(release) = released.get(&take) => {
                let (found, release) = (journal.describe(id), journal.describe(*release));
                let sentence = format!("{found} finds a lock granted again after {release}");
                return Err(Violation::safety("late duplicates", &[], sentence));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::{EXCLUSIVE, assert_says};
    use super::*;
    use crate::actors::What;

    #[test]
    fn a_first_try_that_is_granted_after_the_release_is_found() {
        let judged = |found| {
            let mut journal = Journal { refuses_late: true, ..Journal::default() };
            let take = journal.moved(Move::Take(EXCLUSIVE), 0..900, Fate::Unknown);
            journal.moved(Move::Retake(take), 901..902, Fate::Number(5));
            journal.made(What::Contend(Move::Release(take)), 903..904);
            journal.moved(Move::Recheck(take), 2000..2001, found);
            never_granted(&journal)
        };
        assert_eq!(judged(Fate::Done(None)), Ok(()));
        assert_says(judged(Fate::Number(6)), "granted again");
    }
}
