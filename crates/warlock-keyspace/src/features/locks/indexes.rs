//! Lists the claims that wait and the sessions in the order of their age, and counts locks.
//!
//! With these, a page of either list and the numbers for the metrics cost the same however many
//! locks there are. Feature version 1 has no indexes: they are built when it ends.

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::LOCKS;
use warlock_data::base::version::Feature;
use warlock_data::value::sorted::SortedSet;

use super::records::number_of;
use super::{CLAIM, Claim, Locks, WHOLE};
use crate::keyspace::Keyspace;
use crate::keyspace::counts::LockCounts;

/// A sorted set of numbers. Its value is the key of its item.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub enum Index {
    /// The claims that are not granted.
    Waiting = b'Q',
    Sessions = b'I',
}

/// A part of the line of one name.
#[derive(Debug, Default)]
pub struct LinePart {
    /// How many claims the line has of this kind.
    pub total: u64,
    /// The numbers of some of them, the oldest first.
    pub numbers: Vec<u64>,
}

/// Enters the claims and sessions that were made under feature version 1.
pub fn build_indexes(keyspace: &mut Keyspace) {
    if keyspace.state.stats.databases[LOCKS].keys == 0 {
        return;
    }
    let done = Locks::with(&mut keyspace.scope(LOCKS), |locks| -> Outcome {
        for id in locks.sessions()? {
            locks.index(Index::Sessions, id, true)?;
        }
        let claims = if locks.counters()?.waiting > 0 { locks.keys_of(CLAIM)? } else { Vec::new() };
        for number in claims.iter().filter_map(|key| key.first_chunk().copied()) {
            let number = u64::from_be_bytes(number);
            if locks.claim(number)?.is_some_and(|claim| claim.missing.is_some()) {
                locks.index(Index::Waiting, number, true)?;
            }
        }
        Ok(())
    });
    done.expect(WHOLE);
}

impl Locks<'_, '_> {
    /// Enters a number into an index, or removes it.
    pub(super) fn index(&mut self, index: Index, number: u64, is_listed: bool) -> Outcome {
        if !self.has(Feature::LockIndexes) {
            return Ok(());
        }
        self.rank(&[index as u8], &number.to_be_bytes(), is_listed.then_some(number as f64))
    }

    /// The first numbers of an index that are not below `from`.
    pub fn indexed(&mut self, index: Index, from: u64, most: usize) -> Outcome<Vec<u64>> {
        let numbers = self.ranking(&[index as u8], |all| {
            let first = all.before_score(|score| number_of(score) < from);
            Some(all.iter_from(first).take(most).map(|(_, score)| number_of(score)).collect())
        });
        Ok(numbers?.unwrap_or_default())
    }

    /// So many of the admitted claims at a name, and of the others, each after the first `offset`.
    pub fn line_parts(&mut self, name: &[u8], offset: u64, most: usize) -> Outcome<[LinePart; 2]> {
        let parts = |line: &SortedSet<'_>| {
            let admitted = line.before_score(|score| score < 0.0);
            let waiting = line.len() - admitted;
            let number = |(_, score)| number_of(score);
            // The scores of admitted claims are negative, so the oldest of them is the last.
            let left = admitted.saturating_sub(offset);
            let taken = left.min(most as u64);
            let oldest = line.iter_from(left - taken).zip(0..taken).map(|(it, _)| number(it));
            let mut oldest: Vec<u64> = oldest.collect();
            oldest.reverse();
            let next = line.iter_from(admitted + offset.min(waiting)).take(most).map(number);
            Some([
                LinePart { total: admitted, numbers: oldest },
                LinePart { total: waiting, numbers: next.collect() },
            ])
        };
        Ok(self.line(name, parts)?.unwrap_or_default())
    }

    /// The names at which the claim with this number is the first that is not admitted.
    pub fn names_led_by(&mut self, number: u64) -> Outcome<Vec<Vec<u8>>> {
        let Some(Claim { names, .. }) = self.claim(number)? else { return Ok(Vec::new()) };
        let mut led = Vec::new();
        for name in names {
            if self.first_waiting(&name)? == Some(number) {
                led.push(name.to_vec());
            }
        }
        Ok(led)
    }

    /// The numbers for the metrics, apart from those that the caller has.
    pub(super) fn counts(&mut self) -> Outcome<LockCounts> {
        let sessions = self.ranking(&[Index::Sessions as u8], |all| Some(all.len()))?.unwrap_or(0);
        let oldest = match self.indexed(Index::Waiting, 0, 1)?.first() {
            Some(number) => self.claim(*number)?,
            None => None,
        };
        let waiting_since_ms = oldest.map(|claim| claim.since_ms);
        Ok(LockCounts { sessions, waiting_since_ms, ..LockCounts::default() })
    }
}
