//! Once the faults are over nobody waits beside an element, and no connection stays open and deaf.

use crate::actors::Journal;
use crate::check::Violation;

pub(super) fn nobody_left(journal: &Journal) -> Result<(), Violation> {
    let wait = journal.open.iter().find(|id| journal.waits(**id));
    let sentence = if let Some(id) = wait {
        format!("{} is never answered", journal.describe(*id))
    } else if let Some(hearing) = journal.unreached().next() {
        format!("{hearing} neither gets the last message nor is closed")
    } else if !journal.is_complete() {
        let last = journal.iter().last().map(|(id, _)| journal.describe(id));
        format!("the queues cannot be emptied; the last try is {}", last.unwrap_or_default())
    } else {
        return Ok(());
    };
    Err(Violation::liveness("endless waits", &[], sentence))
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;
    use crate::actors::{Heard, Queue, What};

    #[test]
    fn whoever_is_left_behind_is_found() {
        let mut journal = Journal::default();
        assert_says(nobody_left(&journal), "cannot be emptied");
        let last = journal.made(What::Announce, 5..6);
        journal.last_word = Some(last);
        journal.listened(1..2, &[Heard::Message(last)]);
        journal.listened(4..7, &[]);
        assert_eq!(nobody_left(&journal), Ok(()));
        journal.listened(1..2, &[]);
        assert_says(nobody_left(&journal), "nor is closed");
        journal.begin(1, 1, What::Pop { queues: &[Queue::Quiet], timeout_ms: Some(0) }, 0);
        assert_says(nobody_left(&journal), "never answered");
    }
}
