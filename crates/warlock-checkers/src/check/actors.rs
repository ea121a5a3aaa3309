//! Runs all checkers on the journal of the client actors.

mod caches;
mod calls;
mod commits;
mod duplicates;
mod elements;
mod endless;
mod etcd;
mod fairness;
mod feeds;
mod grants;
#[cfg(test)]
mod holder_story;
mod lifetimes;
mod limits;
mod locks;
mod marks;
mod messages;
mod once;
mod scripts;
#[cfg(test)]
mod story;
mod streams;
mod timeouts;

pub use self::etcd::judge_etcd;
use super::{TtlBound, Violation};
use crate::actors::Journal;

/// Judges the journal of a run that has been closed, or has had time enough for that.
///
/// | property | |
/// |---|---|
/// | elements | none is doubled or made up; none is lost but to a client that just went away |
/// | first come, first served | who waits gets an element before anybody who comes later |
/// | timeouts | no wait ends early |
/// | messages | subscribers get all, once, and in one order, which is that of the writes |
/// | caches | an invalidation comes before anything that is behind its change in the log |
/// | feeds | no change is missing, doubled or out of order, and all nodes give the same ids |
/// | eviction | no lock is evicted |
/// | tokens | they only grow, and who excludes another holder is used in their order |
/// | one holder | no two hold a lock that exclude each other, and no more than any has asked for |
/// | lifetimes | locks and sessions last as long as was asked for, and what is over stays over |
/// | late duplicates | a request that was repeated and released is not granted again |
/// | scripts | each happens once and whole, or not at all if it is beyond its budget |
/// | exactly once | a repeated call has one execution and one answer |
/// | session streams | a stream tells every grant and every end once, in order, with its cause |
/// | calls | a call runs once, after the one that it names, and never below the lowest serial |
/// | commits | a section writes all or nothing, as its reply says, and releases its lock |
/// | limits | waits and holds end at their limits, and the holder's deadline comes first |
/// | marks | a job never succeeds twice in a period, and is skipped only for a success |
/// | endless waits | in the end all who wait are served, and all who listen hear |
///
/// # Errors
/// The first of them that does not hold.
pub fn judge_journal(journal: &Journal, bound: &TtlBound) -> Result<(), Violation> {
    no_oddity(journal)?;
    elements::taken_once(journal)?;
    fairness::first_come_first_served(journal)?;
    timeouts::never_early(journal, bound)?;
    messages::one_order(journal)?;
    caches::never_stale(journal)?;
    feeds::every_change_once(journal)?;
    locks::never_evicted(journal, bound)?;
    grants::tokens_grow(journal)?;
    grants::holders_get_along(journal)?;
    grants::nobody_overtaken(journal)?;
    lifetimes::as_long_as_asked(journal, bound)?;
    duplicates::never_granted(journal)?;
    scripts::whole_or_not_at_all(journal)?;
    once::one_execution_one_answer(journal, bound)?;
    streams::complete_and_ordered(&journal.holders)?;
    calls::once_and_in_order(&journal.callers.exchanges, bound)?;
    commits::all_or_nothing(&journal.holders)?;
    limits::never_early(&journal.holders, bound)?;
    limits::never_late(&journal.holders, bound)?;
    marks::once_in_a_period(&journal.holders)?;
    endless::nobody_left(journal)?;
    elements::none_lost(journal)
}

/// No actor has had a reply that its request cannot have.
pub fn no_oddity(journal: &Journal) -> Result<(), Violation> {
    journal.oddities.first().map_or(Ok(()), |it| Err(Violation::safety("replies", &[], it.clone())))
}
