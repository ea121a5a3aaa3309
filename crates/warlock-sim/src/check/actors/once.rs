//! A call of `SESSION.ONCE` has one execution and one answer, however often it is sent.

use std::collections::BTreeMap;

use crate::actors::{Answer, Journal, Told};
use crate::check::Violation;

/// Needs sessions that outlast the run, and have fewer calls than they keep.
pub(super) fn one_execution_one_answer(journal: &Journal) -> Result<(), Violation> {
    // The first answer of each call, and the call that has each value of the shared number.
    let (mut answers, mut owners) = (BTreeMap::new(), BTreeMap::new());
    for Told { session, attempt, node, at_ns, answer } in &journal.told {
        let call = (*session, attempt.serial);
        let words = match answer {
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
        let told = |serial, answered, answer| {
            let attempt = Attempt { serial, answered, is_retry: false };
            Told { session: 5, attempt, node: 1, at_ns: 0, answer }
        };
        let told = vec![told(1, 0, Answer::Counts(vec![1, 7])), told(serial, 1, answer)];
        one_execution_one_answer(&Journal { told, ..Journal::default() })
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
}
