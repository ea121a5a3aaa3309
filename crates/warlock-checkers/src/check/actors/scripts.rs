//! A script happens once and whole, or, if it is beyond its budget and only then, not at all.

use crate::actors::{Effort, Fate, Journal, Move};
use crate::check::Violation;

/// Needs a journal in which one actor runs all scripts.
pub(super) fn whole_or_not_at_all(journal: &Journal) -> Result<(), Violation> {
    let (mut last, mut unknown) = (0, 0);
    for (id, deed, made) in journal.moves() {
        let Move::Run(effort) = made else { continue };
        let words = match (deed.fate, effort == Effort::Excessive) {
            (Fate::Number(0), _) => "finds half of another script",
            (Fate::Number(_), true) => "is not stopped",
            (Fate::Done(_), false) => "is stopped within its budget",
            (Fate::Number(count), _) if count <= last => "misses a script before it",
            (Fate::Number(count), _) if count > last + 1 + unknown => "counts a script twice",
            (Fate::Number(count), _) => {
                (last, unknown) = (count, unknown - (count - last - 1));
                continue;
            }
            (fate, is_excessive) => {
                unknown += u64::from(fate == Fate::Unknown && !is_excessive);
                continue;
            }
        };
        return Err(Violation::safety("scripts", &[], format!("{} {words}", journal.describe(id))));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;

    fn after(effort: Effort, fate: Fate, count: u64) -> Result<(), Violation> {
        let mut journal = Journal::default();
        journal.moved(Move::Run(effort), 1..2, fate);
        journal.moved(Move::Run(Effort::Short), 3..4, Fate::Number(count));
        whole_or_not_at_all(&journal)
    }

    #[test]
    fn each_way_to_miscount_is_found() {
        assert_eq!(after(Effort::Long, Fate::Unknown, 2), Ok(()));
        assert_eq!(after(Effort::Excessive, Fate::Done(None), 1), Ok(()));
        assert_says(after(Effort::Excessive, Fate::Done(None), 0), "half");
        assert_says(after(Effort::Excessive, Fate::Number(1), 2), "not stopped");
        assert_says(after(Effort::Long, Fate::Done(None), 1), "within its budget");
        assert_says(after(Effort::Long, Fate::Number(1), 1), "misses");
        assert_says(after(Effort::Long, Fate::Number(1), 3), "twice");
    }
}
