//! A call of `SESSION.ONCE` has one execution and one answer, however often it is sent.

use std::collections::BTreeMap;

use crate::actors::{Answer, Journal, LOCK_MS, Told};
use crate::check::{TtlBound, Violation};

/// Needs sessions that have fewer calls than they keep. They outlast the run, unless all nodes were
/// down and the log clock started again from wall clocks that are far ahead.
pub(super) fn one_execution_one_answer(
    journal: &Journal,
    bound: &TtlBound,
) -> Result<(), Violation> {
    // The first answer of each call, and the call that has each value of the shared number.
    let (mut answers, mut owners) = (BTreeMap::new(), BTreeMap::new());
    for Told { session, attempt, node, at_ns, answer } in &journal.told {
        let call = (*session, attempt.serial);
        let words = match answer {
            Answer::Lost if *at_ns >= bound.readable_until_ns(attempt.opened_ns, LOCK_MS) => {
                continue;
            }
            Answer::Lost => "is told that its outcome is lost",
            Answer::Gap(next) if *next <= attempt.answered => "finds an answered call forgotten",
            Answer::Gap(next) if *next >= attempt.serial => "is refused without a gap",
            Answer::Gap(_) => continue,
            Answer::Counts(counts) if *answers.entry(call).or_insert(counts) != counts => {
                "gets another answer than before"
            }
            Answer::Counts(counts) if counts.first() != Some(&attempt.serial) => {
                "finds that the calls up to it were not executed once each"
            }
            Answer::Counts(counts) => match counts.get(1) {
                Some(shared) if *owners.entry(shared).or_insert(call) != call => {
                    "gets the answer of another call"
                }
                Some(_) | None => continue,
            },
        };
        let (serial, ms) = (attempt.serial, at_ns / 1_000_000);
        let sentence =
            format!("call {serial} of session {session} on n{node} {words} at {ms} ms: {answer:?}");
        return Err(Violation::safety("exactly once", &[], sentence));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;
    use crate::actors::Attempt;

    /// Judges a story in which call 1 is answered with 1 and 7, and then one more attempt.
    fn after_first(serial: u64, answer: Answer) -> Result<(), Violation> {
        after_first_within(serial, answer, &TtlBound::default())
    }

    fn after_first_within(serial: u64, answer: Answer, bound: &TtlBound) -> Result<(), Violation> {
        let told = |serial, answered, answer| {
            let attempt = Attempt { serial, answered, is_retry: false, opened_ns: 10 };
            Told { session: 5, attempt, node: 1, at_ns: 50, answer }
        };
        let told = vec![told(1, 0, Answer::Counts(vec![1, 7])), told(serial, 1, answer)];
        one_execution_one_answer(&Journal { told, ..Journal::default() }, bound)
    }

    #[test]
    fn each_wrong_answer_is_found() {
        assert_eq!(after_first(1, Answer::Counts(vec![1, 7])), Ok(()));
        assert_eq!(after_first(2, Answer::Counts(vec![2, 9])), Ok(()));
        assert_eq!(after_first(3, Answer::Gap(2)), Ok(()));
        assert_says(after_first(1, Answer::Counts(vec![1, 8])), "another answer");
        assert_says(after_first(2, Answer::Counts(vec![3, 9])), "once each");
        assert_says(after_first(2, Answer::Counts(vec![2, 7])), "another call");
        assert_says(after_first(2, Answer::Gap(1)), "forgotten");
        assert_says(after_first(2, Answer::Gap(2)), "without a gap");
        assert_says(after_first(1, Answer::Lost), "lost");
    }

    #[test]
    fn a_session_may_end_only_in_an_outage_after_it_was_opened() {
        let lost = |outage| {
            let bound = TtlBound { outages_ns: vec![outage], ..TtlBound::default() };
            after_first_within(1, Answer::Lost, &bound)
        };
        assert_eq!(lost((20, 30)), Ok(()));
        assert_says(lost((1, 5)), "lost");
        assert_says(lost((60, 70)), "lost");
    }
}
