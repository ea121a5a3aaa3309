//! Each element goes to one consumer.
//!
//! One may be lost to a pop whose client never learned its fate, as in Redis: one element to each
//! such pop, and only while the state may still have had that client. Nothing that was pushed after
//! the end of a node is lost to a client that was blocked there, unless it has replaced an older
//! element that was on offer.

use std::collections::{BTreeMap, BTreeSet};

use crate::actors::{Deed, DeedId, Fate, Journal, Queue, What};
use crate::check::Violation;

const PROPERTY: &str = "elements";

/// Whatever was taken was pushed to that queue, and was taken by nobody else.
pub(super) fn taken_once(journal: &Journal) -> Result<(), Violation> {
    let mut takers = BTreeMap::new();
    for (id, pop) in journal.iter() {
        let (Some(element), What::Pop { queues, .. }) = (pop.taken(), pop.what) else { continue };
        let is_pushed = journal.deeds.get(element.0).is_some_and(|push| {
            push.fate != Fate::Refused && queues.iter().any(|it| push.what == What::Push(*it))
        });
        let sentence = match takers.insert(element, id) {
            Some(other) => format!("was taken by {} too", journal.describe(other)),
            None if is_pushed => continue,
            None => format!("was never there: {}", journal.describe(element)),
        };
        let sentence = format!("what {} took {sentence}", journal.describe(id));
        return Err(Violation::safety(PROPERTY, &[], sentence));
    }
    Ok(())
}

/// Whatever was pushed for certain was taken, in a journal whose queues have been emptied.
pub(super) fn none_lost(journal: &Journal) -> Result<(), Violation> {
    let lost = lost(journal);
    let suspects: Vec<Suspect> =
        journal.deeds.iter().filter_map(|it| suspect(journal, it)).collect();
    let mut blamed = vec![None; suspects.len()];
    for (place, loss) in lost.iter().enumerate() {
        if !blame(place, &lost, &suspects, &mut blamed, &mut BTreeSet::new()) {
            let push = journal.describe(loss.element);
            let sentence = format!("{push} is lost, and no client that went away can have it");
            return Err(Violation::safety(PROPERTY, &[], sentence));
        }
    }
    Ok(())
}

/// An element that nobody has, from when it may have been on offer, and by when it left its queue.
struct Loss {
    element: DeedId,
    queue: Queue,
    from_ns: u64,
    until_ns: u64,
}

/// A pop of unknown fate.
struct Suspect {
    queues: &'static [Queue],
    asked_ns: u64,
    /// What is pushed later does not go to it.
    forgotten_ns: u64,
}

fn lost(journal: &Journal) -> Vec<Loss> {
    let taken = journal.deeds.iter().filter_map(|pop| Some((pop.taken()?, pop.ended_ns)));
    let taken: BTreeMap<DeedId, u64> = taken.collect();
    let losses = journal.iter().filter_map(|(element, push)| {
        let What::Push(queue) = push.what else { return None };
        if !push.is_done() || taken.contains_key(&element) {
            return None;
        }
        // It had left when one was taken that came behind it.
        let mut behind = taken.range(element..).map(|(id, at_ns)| (journal.deed(*id), *at_ns));
        let next = behind.find(|(it, _)| it.what == push.what && it.asked_ns > push.ended_ns);
        let until_ns = next.map_or(u64::MAX, |(_, at_ns)| at_ns);
        Some(Loss { element, queue, from_ns: filled_since_ns(journal, &taken, push), until_ns })
    });
    losses.collect()
}

/// Since when the queue of `push` may have had elements without a break.
fn filled_since_ns(journal: &Journal, taken: &BTreeMap<DeedId, u64>, push: &Deed) -> u64 {
    let mut since_ns = push.asked_ns;
    for (id, taken_ns) in taken.iter().rev() {
        let other = journal.deed(*id);
        if other.what == push.what && *taken_ns >= since_ns {
            since_ns = since_ns.min(other.asked_ns);
        }
    }
    since_ns
}

fn suspect(journal: &Journal, pop: &Deed) -> Option<Suspect> {
    let (What::Pop { queues, .. }, Fate::Unknown) = (pop.what, pop.fate) else { return None };
    let settled = journal.settled.iter().find(|(ended_ns, _)| pop.ended_ns < *ended_ns);
    let is_own = |(node, at_ns): &&(u16, u64)| *node == pop.node && pop.asked_ns < *at_ns;
    // A pop without a place may enter the log after the end of its node, and find an element.
    let end = journal.ends.iter().find(is_own).filter(|_| pop.placed_ns.is_some());
    let deaths = journal.deaths.iter().find(is_own).into_iter().chain(end);
    let times = settled.map(|(_, at_ns)| *at_ns).into_iter().chain(deaths.map(|(_, at_ns)| *at_ns));
    Some(Suspect { queues, asked_ns: pop.asked_ns, forgotten_ns: times.min().unwrap_or(u64::MAX) })
}

/// Finds a suspect for a loss, if need be by finding another one for a loss that has it.
fn blame(
    place: usize,
    lost: &[Loss],
    suspects: &[Suspect],
    blamed: &mut [Option<usize>],
    tried: &mut BTreeSet<usize>,
) -> bool {
    let loss = &lost[place];
    for (number, suspect) in suspects.iter().enumerate() {
        let may_have = suspect.queues.contains(&loss.queue)
            && suspect.asked_ns <= loss.until_ns
            && loss.from_ns <= suspect.forgotten_ns;
        if may_have
            && tried.insert(number)
            && blamed[number].is_none_or(|other| blame(other, lost, suspects, blamed, tried))
        {
            blamed[number] = Some(place);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::super::story::{MILLISECOND, assert_says};
    use super::*;

    #[test]
    fn an_element_that_two_have_taken_is_found() {
        let mut journal = Journal::default();
        let element = journal.pushed(1..2);
        journal.waited(3..4, Fate::Done(Some(element)));
        assert_eq!(taken_once(&journal), Ok(()));
        journal.waited(5..6, Fate::Done(Some(element)));
        assert_says(taken_once(&journal), "too");
    }

    #[test]
    fn an_element_that_was_refused_or_is_of_another_queue_is_found() {
        for (queue, fate) in [(Queue::Busy, Fate::Refused), (Queue::Quiet, Fate::Unknown)] {
            let mut journal = Journal::default();
            let element = journal.did(What::Push(queue), 1..2, fate);
            journal.waited(3..4, Fate::Done(Some(element)));
            assert_says(taken_once(&journal), "never there");
        }
    }

    #[test]
    fn each_pop_of_unknown_fate_excuses_one_loss_and_no_other_pop_any() {
        let mut journal = Journal::default();
        journal.waited(1..9, Fate::Refused);
        journal.waited(1..9, Fate::Done(None));
        journal.waited(1..9, Fate::Unknown);
        journal.pushed(5..6);
        assert_eq!(none_lost(&journal), Ok(()));
        journal.pushed(7..8);
        assert_says(none_lost(&journal), "#4");
    }

    #[test]
    fn an_element_for_a_client_that_is_long_gone_is_found() {
        let marks: [fn(&mut Journal); 3] = [
            |journal| journal.note_settled(3 * MILLISECOND, 4 * MILLISECOND),
            |journal| journal.note_master_dead(1, 4 * MILLISECOND),
            |journal| journal.note_node_ended(1, 4 * MILLISECOND),
        ];
        for mark in marks {
            let mut journal = Journal::default();
            journal.waited(1..2, Fate::Unknown);
            journal.pushed(5..6);
            assert_eq!(none_lost(&journal), Ok(()));
            mark(&mut journal);
            assert_says(none_lost(&journal), "is lost");
        }
    }

    #[test]
    fn a_pop_that_came_after_the_loss_excuses_nothing() {
        let mut journal = Journal::default();
        journal.pushed(1..2);
        let next = journal.pushed(3..4);
        journal.waited(5..6, Fate::Done(Some(next)));
        journal.waited(7..8, Fate::Unknown);
        assert_says(none_lost(&journal), "#0");
    }
}
