//! Remembers for a while when the request of an owner has ended, to refuse its late duplicates.
//!
//! A client that gets no reply repeats its request on another node, and the first try may still be
//! executed after the lock was released. It has the same words as a new request of that owner. Only
//! its [`Arrival`] tells them apart: a duplicate reached its node before the request ended.
//!
//! Endings are spread over a fixed number of buckets. A full bucket forgets its oldest ending, and
//! then refuses every request that is older than that. Buckets expire by themselves, so they are
//! kept with the parts of long commands, under `e` and their number.

use smallvec::SmallVec;
use warlock_data::base::deadline::{Deadline, MICROSECONDS};
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{
    ENDING_BUCKETS, ENDING_KEPT_MS, ENDINGS_PER_BUCKET, LATE_MS_MIN, PARTS,
};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::Arrival;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use super::{Claim, Locks};
use crate::keyspace::clients::Client;

const KEPT_US: u64 = ENDING_KEPT_MS * MICROSECONDS;

/// All its times are microseconds of log time.
#[derive(Debug, Default, SchemaRead, SchemaWrite)]
struct Bucket {
    /// The newest ending for which there was no room.
    forgotten_us: u64,
    endings: SmallVec<[Ending; ENDINGS_PER_BUCKET]>,
}

#[derive(Clone, Copy, Debug, SchemaRead, SchemaWrite)]
struct Ending {
    /// A hash of name and owner.
    request: u64,
    time_us: u64,
    /// A hash of the connection that caused it, or 0. What follows in its pipeline is no duplicate.
    by: u64,
}

impl Bucket {
    fn insert(&mut self, new: Ending, now_us: u64) {
        if self.endings.iter().any(|it| it.request == new.request && it.time_us > new.time_us) {
            return;
        }
        self.endings.retain(|it| it.request != new.request && it.time_us + KEPT_US > now_us);
        if self.endings.len() == ENDINGS_PER_BUCKET {
            let oldest = self.endings.remove(0);
            self.forgotten_us = self.forgotten_us.max(oldest.time_us);
        }
        self.endings.push(new);
    }

    fn encoded(&self) -> Vec<u8> {
        wincode::serialize(self).expect("a bucket is small")
    }

    /// Whether another connection may have ended a request since it arrived.
    fn has_ended(&self, request: u64, arrived_us: u64, from: u64) -> bool {
        let is_later = |it: &Ending| it.request == request && it.time_us > arrived_us;
        self.forgotten_us > arrived_us
            || self.endings.iter().any(|it| is_later(it) && it.by != from)
    }
}

pub struct Endings<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn endings(&mut self) -> Endings<'_, 'a> {
        Endings { locks: self.lend() }
    }
}

impl Endings<'_, '_> {
    /// Notes that the current command ends the request of an owner at one of its names.
    pub fn note(&mut self, name: &[u8], owner: &[u8]) -> Outcome {
        let by = self.arrival().map(|(_, client)| client);
        self.note_at(name, owner, self.locks.scope.moment.log.log_time_us, by)
    }

    pub(crate) fn note_at(
        &mut self,
        name: &[u8],
        owner: &[u8],
        time_us: u64,
        by: Option<Client>,
    ) -> Outcome {
        if !self.locks.has(Feature::LockEndings) {
            return Ok(());
        }
        let (key, request) = self.place_of_ending(name, owner);
        let (mut bucket, by) = (self.bucket(key)?, by.map_or(0, hash_of));
        bucket.insert(Ending { request, time_us, by }, self.locks.scope.moment.log.log_time_us);
        let record = bucket.encoded();
        let deadline = Deadline::new(self.locks.scope.moment.log_ms() + ENDING_KEPT_MS + 1, false);
        self.locks.records().charge(record.len());
        self.locks
            .scope
            .within(PARTS, |scope| scope.put_string(scope.key(&key), &record, Some(deadline)));
        Ok(())
    }

    /// Refuses a request that may be the duplicate of one that has ended.
    pub(super) fn refuse_if_late(&mut self, claim: &Claim) -> Outcome {
        let Some((arrival, client)) = self.arrival() else { return Ok(()) };
        let age_us = self.locks.scope.moment.log.log_time_us.saturating_sub(arrival.log_time_us);
        if age_us < LATE_MS_MIN * MICROSECONDS || mutant!(LateDuplicateGranted) {
            return Ok(());
        }
        if age_us >= KEPT_US && !arrival.is_guess && !mutant!(EndingsOutlived) {
            return Err(TOO_OLD);
        }
        for name in &claim.names {
            let (key, request) = self.place_of_ending(name, &claim.owner);
            if self.bucket(key)?.has_ended(request, arrival.log_time_us, hash_of(client)) {
                return Err(LATE);
            }
        }
        Ok(())
    }

    /// How the current entry has arrived, if it says so, and from whom.
    fn arrival(&self) -> Option<(Arrival, Client)> {
        let state = self.locks.scope.state();
        let arrival = state.locking.arrival.filter(|_| self.locks.has(Feature::LockEndings))?;
        Some((arrival, state.clients.client(arrival.connection)))
    }

    fn bucket(&mut self, key: [u8; 3]) -> Outcome<Bucket> {
        self.locks.scope.within(PARTS, |scope| {
            let text = scope.string(scope.key(&key))?;
            let bucket = text.and_then(|text| wincode::deserialize_exact(&text.bytes()).ok());
            Ok(bucket.unwrap_or_default())
        })
    }

    /// The key of the bucket for a request, and the hash by which that knows it.
    fn place_of_ending(&self, name: &[u8], owner: &[u8]) -> ([u8; 3], u64) {
        let hash = xxh3_128_with_seed(owner, self.locks.scope.hasher.hash(name)).to_le_bytes();
        let [first, second, _, _, _, _, _, _, request @ ..] = hash;
        let [high, low] = (u16::from_le_bytes([first, second]) % ENDING_BUCKETS).to_be_bytes();
        ([ENDINGS, high, low], u64::from_le_bytes(request))
    }
}

fn hash_of(client: Client) -> u64 {
    xxh3_64_with_seed(&client.connection.0.to_le_bytes(), client.node.into())
}

const ENDINGS: u8 = b'e';

const LATE: CommandError = CommandError::refused(
    "TRYAGAIN a request of this owner for this lock may have ended while this one was on its way; \
     it was not executed: send it again if you still want the lock",
);
const TOO_OLD: CommandError = CommandError::refused(
    "TRYAGAIN this request was on its way for too long; it was not executed: send it again if you \
     still want the lock",
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_bucket_refuses_what_is_older_than_the_ending_that_it_forgot() {
        let mut bucket = Bucket::default();
        for request in 1..=ENDINGS_PER_BUCKET as u64 {
            bucket.insert(Ending { request, time_us: 100 + request, by: 0 }, 200);
        }
        assert!(bucket.has_ended(1, 100, 7) && !bucket.has_ended(99, 100, 7));
        bucket.insert(Ending { request: 50, time_us: 200, by: 0 }, 200);
        assert_eq!(bucket.endings.len(), ENDINGS_PER_BUCKET);
        assert!(bucket.has_ended(1, 100, 7) && !bucket.has_ended(1, 101, 7));
    }
}
