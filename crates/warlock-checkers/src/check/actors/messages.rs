//! All subscribers hear pieces of one sequence, without gaps, from their subscription on.
//!
//! Messages and notifications of writes are in that sequence as their commands are in the log: one
//! that was answered before another was asked, or was sent before it by the same client, is first.

use std::collections::{BTreeMap, BTreeSet};

use crate::actors::{DeedId, Fate, Heard, Hearing, Journal, What};
use crate::check::Violation;

pub(super) fn one_order(journal: &Journal) -> Result<(), Violation> {
    let (mut behind, mut before) = (BTreeMap::new(), BTreeMap::new());
    for hearing in &journal.hearings {
        let fail = |what| Violation::safety("messages", &[], format!("{hearing} {what}"));
        let messages = hearing.heard.iter().filter_map(|heard| match heard {
            Heard::Message(id) => Some(*id),
            Heard::Value { .. } | Heard::Invalidation(_) => None,
        });
        let messages: Vec<DeedId> = messages.collect();
        in_order(journal, hearing, &messages).map_err(fail)?;
        complete(journal, hearing, &messages).map_err(fail)?;
        for (&one, &next) in messages.iter().zip(messages.iter().skip(1)) {
            let others = (*before.entry(next).or_insert(one), *behind.entry(one).or_insert(next));
            if others != (one, next) {
                let (first, second) =
                    if others.0 == one { (one, others.1) } else { (others.0, next) };
                return Err(fail(format!("hears {one}, {next} and another one {first}, {second}")));
            }
        }
    }
    Ok(())
}

fn in_order(journal: &Journal, hearing: &Hearing, messages: &[DeedId]) -> Result<(), String> {
    let mut asked_ns = hearing.asked_ns;
    let (mut seen, mut newest_of) = (BTreeSet::new(), BTreeMap::new());
    for &id in messages {
        let deed = journal.deeds.get(id.0);
        let Some(deed) = deed.filter(|it| it.what == What::Announce && it.fate != Fate::Refused)
        else {
            return Err(format!("hears {}, which was not published", journal.describe(id)));
        };
        if !seen.insert(id) {
            return Err(format!("hears {} twice", journal.describe(id)));
        }
        if deed.is_done()
            && (deed.ended_ns < asked_ns || newest_of.insert(deed.actor, id) > Some(id))
        {
            return Err(format!("hears {} behind something later", journal.describe(id)));
        }
        asked_ns = asked_ns.max(deed.asked_ns);
    }
    Ok(())
}

/// It has all that was published between its subscription and the newest that it has.
fn complete(journal: &Journal, hearing: &Hearing, messages: &[DeedId]) -> Result<(), String> {
    let heard: BTreeSet<DeedId> = messages.iter().copied().collect();
    let Some(&newest) = heard.last() else { return Ok(()) };
    let first = journal.deeds.partition_point(|deed| deed.asked_ns <= hearing.confirmed_ns);
    let is_missed = |id: &DeedId| {
        let deed = journal.deed(*id);
        let is_before = deed.is_done() && deed.ended_ns < journal.deed(newest).asked_ns;
        deed.what == What::Announce && is_before && !heard.contains(id)
    };
    let missed = (first..newest.0).map(DeedId).find(is_missed);
    missed.map_or(Ok(()), |id| Err(format!("hears {newest} and not {}", journal.describe(id))))
}

#[cfg(test)]
mod tests {
    use super::super::story::assert_says;
    use super::*;

    /// #0 is published before anybody subscribes, #2 and #3 at the same time, #5 is refused.
    fn heard(connections: &[&[usize]]) -> Result<(), Violation> {
        let mut journal = Journal::default();
        for during in [1..2, 10..11, 20..22, 21..23, 30..31] {
            journal.made(What::Announce, during);
        }
        journal.did(What::Announce, 40..41, Fate::Refused);
        for ids in connections {
            let messages: Vec<Heard> = ids.iter().map(|id| Heard::Message(DeedId(*id))).collect();
            journal.listened(5..6, &messages);
        }
        one_order(&journal)
    }

    #[test]
    fn beginnings_of_one_sequence_pass() {
        assert_eq!(heard(&[&[1, 3, 2, 4], &[1, 3], &[]]), Ok(()));
    }

    #[test]
    fn two_orders_are_found() {
        assert_says(heard(&[&[1, 3, 2, 4], &[1, 2, 3, 4]]), "another one #3, #2");
    }

    #[test]
    fn gaps_are_found() {
        assert_says(heard(&[&[1, 2, 4]]), "and not #3");
        assert_says(heard(&[&[2, 3]]), "and not #1");
    }

    #[test]
    fn what_is_late_doubled_or_refused_is_found() {
        assert_says(heard(&[&[0, 1]]), "behind something later");
        assert_says(heard(&[&[2, 1]]), "behind something later");
        assert_says(heard(&[&[1, 1]]), "twice");
        assert_says(heard(&[&[1, 2, 3, 4, 5]]), "not published");
    }
}
