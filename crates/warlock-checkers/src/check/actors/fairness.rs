//! Of two that wait at one queue, the one that came first gets the earlier element, unless there
//! is one for each.
//!
//! No client is told that it is parked, but others see it in `CLIENT LIST`. And where no time
//! passes within a turn of a node, a pop that is sent in one piece with a write is in the log when
//! that write is answered. Consumers of a group are promised no such order.

use crate::actors::{Deed, DeedId, Fate, Journal, Queue, What};
use crate::check::Violation;

/// Needs a journal in which all that was taken was pushed.
pub(super) fn first_come_first_served(journal: &Journal) -> Result<(), Violation> {
    for queue in [Queue::Busy, Queue::Quiet, Queue::Ranked] {
        let served = journal.iter().filter_map(|(id, pop)| Some((id, pop, pop.taken()?)));
        let served = served.filter(|(.., it)| journal.deed(*it).what == What::Push(queue));
        let served: Vec<_> = served.collect();
        let placed = served.iter().filter_map(|(id, pop, it)| Some((pop.placed_ns?, *it, *id)));
        let mut placed: Vec<_> = placed.collect();
        placed.sort_unstable();
        let mut placed = placed.into_iter().peekable();
        // The newest element that went to one who had a place before, and who that is.
        let mut newest: Option<(DeedId, DeedId)> = None;
        for (id, pop, element) in served {
            while let Some((_, it, by)) = placed.next_if(|(at_ns, ..)| *at_ns < pop.asked_ns) {
                newest = newest.max(Some((it, by)));
            }
            let push = journal.deed(element);
            if let Some((later, first)) = newest
                && push.is_done()
                && push.ended_ns < journal.deed(later).asked_ns
                && !may_leave_one(journal, pop, element)
            {
                let (first, second) = (journal.describe(first), journal.describe(id));
                let sentence = format!("{second} is served before {first}");
                return Err(Violation::safety("first come, first served", &[], sentence));
            }
        }
    }
    Ok(())
}

/// Whether another element may have stayed in the queue when `pop` took `element`.
fn may_leave_one(journal: &Journal, pop: &Deed, element: DeedId) -> bool {
    let push = journal.deed(element);
    let is_gone = |id: DeedId| {
        journal.deeds.iter().any(|it| it.taken() == Some(id) && it.ended_ns < push.asked_ns)
    };
    journal.iter().any(|(id, other)| {
        let is_ahead = other.is_done() && other.ended_ns < push.asked_ns;
        let may_have_come = other.fate != Fate::Refused && other.asked_ns < pop.ended_ns;
        id != element && other.what == push.what && may_have_come && !is_ahead && !is_gone(id)
    })
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;

    /// Two waits, of which the one that begins at 1 gets the later element.
    fn overtaken(second_asks: u64, second_push: u64) -> Result<(), Violation> {
        let mut journal = Journal::default();
        journal.waited(1..30, Fate::Done(Some(DeedId(3))));
        journal.waited(second_asks..20, Fate::Done(Some(DeedId(2))));
        journal.pushed(10..11);
        journal.pushed(second_push..second_push + 1);
        first_come_first_served(&journal)
    }

    #[test]
    fn only_who_comes_before_the_other_has_a_place_may_be_served_first() {
        assert_eq!(overtaken(2, 22), Ok(()));
        assert_says(overtaken(3, 22), "is served before #0");
    }

    #[test]
    fn a_later_client_may_take_the_surplus() {
        assert_eq!(overtaken(3, 12), Ok(()));
    }
}
