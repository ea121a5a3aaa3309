//! All followers of a feed read pieces of one sequence, in which each change is once and in order.
//!
//! Trimming may take entries before anybody has read them. The numbers of the entries show where
//! that happened, and everything is judged as far as they leave no doubt.

use std::collections::{BTreeMap, BTreeSet};

use crate::actors::{DeedId, EXPIRING, Edit, Entry, Fate, Journal, Reading, What};
use crate::check::Violation;

/// The entries that anybody has read, by their numbers.
type Feed<'a> = BTreeMap<u64, &'a Entry>;

pub(super) fn every_change_once(journal: &Journal) -> Result<(), Violation> {
    let judged = merge(&journal.readings).and_then(|feed| {
        let places = place_deeds(journal, &feed)?;
        in_order(journal, &feed, &places)?;
        expiries(&feed)
    });
    judged.map_err(|sentence| Violation::safety("feeds", &[], sentence))
}

/// Every node gives the same entry for a number, and leaves out only what it says is trimmed.
fn merge(readings: &[Reading]) -> Result<Feed<'_>, String> {
    let mut feed = Feed::new();
    for reading @ Reading { node, after, entries, floor, .. } in readings {
        let numbers = || entries.iter().map(|entry| entry.id.1);
        let is_dense = numbers().zip(numbers().skip(1)).all(|(one, next)| one + 1 == next);
        let is_trimmed = |first: &Entry| after.1 < first.id.1 && first.id.1 <= floor.1 + 1;
        if !is_dense || (reading.has_gap() && !entries.first().is_some_and(is_trimmed)) {
            let numbers = Vec::from_iter(numbers());
            return Err(format!("n{node} gives {numbers:?} after {after:?}, with floor {floor:?}"));
        }
        if let Some(reset) = reading.reset {
            let is_followed = entries.first().is_none_or(|first| first.id.1 == reset.1 + 1);
            if !(after.1 < reset.1 && reset.1 <= floor.1 && is_followed) {
                return Err(format!("n{node} resets {after:?} to {reset:?}, with floor {floor:?}"));
            }
        }
        for entry in entries {
            let known = *feed.entry(entry.id.1).or_insert(entry);
            if known != entry {
                return Err(format!("n{node} gives {entry:?}, and another reading {known:?}"));
            }
        }
    }
    let mut pairs = feed.values().zip(feed.values().skip(1));
    match pairs.find(|(one, next)| one.id.0 > next.id.0 || one.slot > next.slot) {
        Some((one, next)) => Err(format!("{next:?} is behind {one:?}")),
        None => Ok(feed),
    }
}

/// The number of the `set` of each deed. Its other entries are around that, and there are no more.
fn place_deeds(journal: &Journal, feed: &Feed<'_>) -> Result<BTreeMap<DeedId, u64>, String> {
    let (mut places, mut explained) = (BTreeMap::new(), BTreeSet::new());
    for (&number, set) in feed.iter().filter(|(_, entry)| entry.event == "set") {
        let made = set.value.and_then(|id| Some((id, journal.deeds.get(id.0)?)));
        let Some((id, deed)) = made else { return Err(format!("nobody made {set:?}")) };
        let fail = |what: &str| Err(format!("{} {what}", journal.describe(id)));
        let is_void = matches!(deed.fate, Fate::Refused | Fate::Done(None));
        let What::Edit(edit) = deed.what else { return fail("is not about the feed") };
        if is_void || edit == Edit::Undone {
            return fail(&format!("had no effect, and yet there is {set:?}"));
        }
        if places.insert(id, number).is_some() {
            return fail("is in the feed twice");
        }
        let first = number.saturating_sub(u64::from(edit == Edit::Flush));
        for (number, &(event, key)) in (first..).zip(edit.entries()) {
            explained.insert(number);
            let is_meant = |it: &Entry| (&*it.event, &*it.key, it.slot) == (event, key, set.slot);
            if let Some(other) = feed.get(&number).filter(|it| !is_meant(it)) {
                return fail(&format!("lacks its {event}, in whose place is {other:?}"));
            }
        }
    }
    let is_stray = |&(number, entry): &(&u64, &&Entry)| {
        let beside = if entry.event == "reset" { number + 1 } else { number.saturating_sub(1) };
        entry.event != "expired" && !explained.contains(number) && feed.contains_key(&beside)
    };
    feed.iter().find(is_stray).map_or(Ok(places), |(_, it)| Err(format!("no change made {it:?}")))
}

/// An acknowledged deed is behind all that was known when it was asked for, and before all that was
/// asked for after it had ended.
fn in_order(
    journal: &Journal,
    feed: &Feed<'_>,
    places: &BTreeMap<DeedId, u64>,
) -> Result<(), String> {
    // From when to when, and the numbers up to which the feed went at the least and at the most.
    let read = journal.readings.iter().map(|it| (it.asked_ns, it.ended_ns, it.last.1, it.last.1));
    let made = places.iter().map(|(id, number)| {
        let deed = journal.deed(*id);
        let ended_ns = if deed.is_done() { deed.ended_ns } else { u64::MAX };
        (deed.asked_ns, ended_ns, *number, number.saturating_sub(1))
    });
    let marks = Vec::from_iter(read.chain(made));
    for (id, deed) in journal.iter() {
        if !matches!(deed.what, What::Edit(_)) || deed.fate != Fate::Done(Some(id)) {
            continue;
        }
        let low = marks.iter().filter(|it| it.1 < deed.asked_ns).map(|it| it.2).max();
        let high = marks.iter().filter(|it| it.0 > deed.ended_ns).map(|it| it.3).min();
        let range = low.map_or(0, |low| low + 1)..=high.unwrap_or(u64::MAX);
        let fault = match places.get(&id) {
            Some(number) if !range.contains(number) => format!("is out of order at {number}"),
            None if range.clone().all(|number| feed.contains_key(&number)) => "is missing".into(),
            Some(_) | None => continue,
        };
        return Err(format!("{} {fault}: it belongs in {range:?}", journal.describe(id)));
    }
    Ok(())
}

/// The key that expires is set only while it is absent, and expires only while it is there.
fn expiries(feed: &Feed<'_>) -> Result<(), String> {
    let mut is_there = None;
    for (number, entry) in feed {
        is_there = is_there.filter(|_| feed.contains_key(&number.wrapping_sub(1)));
        is_there = match (&*entry.event, entry.key == EXPIRING, is_there) {
            ("set", true, Some(true)) => return Err(format!("no expiry is before {entry:?}")),
            ("expired", true, Some(false)) | ("expired", false, _) => {
                return Err(format!("no key was there for {entry:?}"));
            }
            ("set", true, _) => Some(true),
            ("expired" | "reset", ..) => Some(false),
            _ => is_there,
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::story::{MILLISECOND, assert_says};
    use super::*;

    const WHOLE: &str = "1 set f:p 0, 2 set f:t 1, 3 del f:t, 4 set f:e 2, 5 expire f:e, \
                         6 expired f:e, 7 set f:e 3, 8 expire f:e";

    /// #0 to #3 follow each other, and #4 is refused. Each reading lists `number event key deed`,
    /// and begins at the oldest entry.
    fn story(readings: &[&str]) -> Journal {
        let mut journal = Journal::default();
        let edits = [Edit::Plain, Edit::Transaction, Edit::Expiring, Edit::Expiring];
        for (ms, edit) in (1..).step_by(10).zip(edits) {
            journal.made(What::Edit(edit), ms..ms + 1);
        }
        journal.did(What::Edit(Edit::Plain), 50..51, Fate::Refused);
        let entry = |text: &str| {
            let words = Vec::from_iter(text.split(' '));
            let (id, value) = ((9, words[0].parse().unwrap()), words.get(3));
            let value = value.map(|it| DeedId(it.parse().unwrap()));
            Entry { id, event: words[1].into(), key: words[2].into(), slot: 1, value }
        };
        for text in readings {
            let (entries, ns) = (text.split(", ").map(entry).collect(), 60 * MILLISECOND);
            let reading = Reading { entries, last: (9, 8), ..Reading::default() };
            journal.readings.push(Reading { asked_ns: ns, ended_ns: ns, ..reading });
        }
        journal
    }

    fn read(readings: &[&str]) -> Result<(), Violation> {
        every_change_once(&story(readings))
    }

    #[test]
    fn pieces_of_one_sequence_pass() {
        assert_eq!(read(&[WHOLE, "3 del f:t, 4 set f:e 2"]), Ok(()));
        assert_eq!(read(&["1 set f:p 0", "5 expire f:e", "7 set f:e 3"]), Ok(()));
    }

    #[test]
    fn nodes_that_differ_are_found() {
        assert_says(read(&[WHOLE, "1 set f:t 1"]), "another reading");
    }

    #[test]
    fn a_gap_is_allowed_only_below_the_floor() {
        assert_says(read(&["1 set f:p 0, 3 del f:t"]), "gives [1, 3]");
        let mut journal = story(&["3 del f:t"]);
        journal.readings[0].after = (9, 1);
        assert_says(every_change_once(&journal), "gives [3] after");
        journal.readings[0].floor = (9, 2);
        assert_eq!(every_change_once(&journal), Ok(()));
        journal.readings[0].reset = Some((9, 2));
        assert_eq!(every_change_once(&journal), Ok(()));
        journal.readings[0].reset = Some((9, 1));
        assert_says(every_change_once(&journal), "resets (9, 1) to");
    }

    #[test]
    fn what_is_missing_is_found() {
        assert_says(read(&["1 set f:p 0, 2 set f:e 2"]), "is missing");
        assert_says(read(&["2 set f:t 1, 3 set f:e 2"]), "lacks its del");
        assert_says(read(&["4 set f:e 2, 5 expire f:e, 6 set f:e 3"]), "no expiry");
    }

    #[test]
    fn what_is_doubled_refused_or_out_of_order_is_found() {
        assert_says(read(&["1 set f:p 0, 2 set f:p 0"]), "twice");
        assert_says(read(&["2 set f:t 1, 3 del f:t, 4 del f:t"]), "no change made");
        assert_says(read(&["6 expired f:e, 7 expired f:e"]), "no key was there");
        assert_says(read(&["8 set f:p 4"]), "had no effect");
        assert_says(read(&["1 set f:t 1, 2 del f:t, 3 set f:p 0"]), "out of order");
    }
}
