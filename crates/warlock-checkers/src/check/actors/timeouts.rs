//! The timeout of a wait is a lower bound, by the same clock as a time to live.

use crate::actors::{Fate, Journal, What};
use crate::check::{TtlBound, Violation};

pub(super) fn never_early(journal: &Journal, bound: &TtlBound) -> Result<(), Violation> {
    for (id, pop) in journal.iter().filter(|(_, deed)| deed.fate == Fate::Done(None)) {
        let What::Pop { timeout_ms: Some(ms), .. } = pop.what else { continue };
        if ms == 0 || pop.ended_ns < bound.readable_until_ns(pop.asked_ns, ms) {
            let sentence = format!("{} ends before its time", journal.describe(id));
            return Err(Violation::safety("timeouts", &[], sentence));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;
    use crate::actors::Queue;

    fn ended(timeout_ms: u64, after_ms: u64) -> Result<(), Violation> {
        let mut journal = Journal::default();
        let what = What::Pop { queues: &[Queue::Busy], timeout_ms: Some(timeout_ms) };
        journal.did(what, 10..10 + after_ms, Fate::Done(None));
        never_early(&journal, &TtlBound::default())
    }

    #[test]
    fn a_wait_that_ends_early_is_found() {
        assert_eq!(ended(100, 100), Ok(()));
        assert_says(ended(100, 99), "before its time");
        assert_says(ended(0, 1_000_000), "before its time");
    }
}
