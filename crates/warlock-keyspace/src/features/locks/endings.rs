//! Remembers for a while when the request of an owner has ended, to refuse its late duplicates.
//!
//! A client that gets no reply repeats its request on another node, and the first try may still be
//! executed after the lock was released. It has the same words as a new request of that owner. Only
//! its [`Arrival`] tells them apart: a duplicate reached its node before the request ended.
//!
//! Endings are spread over a fixed number of buckets. A full bucket forgets its oldest ending, and
//! then refuses every request that is older than that. Buckets expire by themselves, so they are
//! kept with the parts of long commands, under `e` and their number.
//!
//! The locks of apps have a few buckets of their own, so visitors cannot fill the others (T10).

use std::borrow::Cow;

use warlock_data::access::APP_PREFIX;
use warlock_data::base::deadline::{Deadline, MICROSECONDS};
use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{
    APP_ENDING_BUCKETS, ENDING_BUCKETS, ENDING_KEPT_MS, ENDINGS_PER_BUCKET, LATE_MS_MIN, PARTS,
};
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::Arrival;
use warlock_data::value::Value;
use warlock_data::value::item::Item;
use warlock_resp::mutant;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use super::{Claim, Locks, WHOLE};
use crate::keyspace::clients::Client;
use crate::keyspace::quotas::Quota;
use crate::keyspace::scope::Scope;

const KEPT_US: u64 = ENDING_KEPT_MS * MICROSECONDS;

/// A record is a row of little-endian numbers: the time of the newest ending for which there was no
/// room, the count of endings, and three numbers for each. All times are microseconds of log time.
type Number = [u8; 8];
const HEAD: usize = 2;
const NUMBERS_MAX: usize = HEAD + 3 * ENDINGS_PER_BUCKET;

/// A view of a record. Every release of a lock changes one, so it is not decoded as a whole.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket<'r> {
    forgotten_us: u64,
    endings: &'r [[Number; 3]],
}

#[derive(Clone, Copy, Debug)]
struct Ending {
    /// A hash of name and owner.
    request: u64,
    time_us: u64,
    /// A hash of the connection that caused it, or 0. What follows in its pipeline is no duplicate.
    by: u64,
}

impl<'r> Bucket<'r> {
    fn of(record: &'r [u8]) -> Self {
        let [forgotten, _, rest @ ..] = record.as_chunks().0 else { return Self::default() };
        Self { forgotten_us: u64::from_le_bytes(*forgotten), endings: rest.as_chunks().0 }
    }

    fn endings(self) -> impl Iterator<Item = Ending> {
        self.endings.iter().map(|[request, time, by]| Ending {
            request: u64::from_le_bytes(*request),
            time_us: u64::from_le_bytes(*time),
            by: u64::from_le_bytes(*by),
        })
    }

    /// Writes the record that has `new` as well, unless it knows a later end of that request.
    fn with(self, new: Ending, now_us: u64, out: &mut [Number; NUMBERS_MAX]) -> &[u8] {
        let is_new =
            !self.endings().any(|it| it.request == new.request && it.time_us > new.time_us);
        let stays =
            |it: &Ending| !is_new || (it.request != new.request && it.time_us + KEPT_US > now_us);
        let (mut kept, mut forgotten_us) = (self.endings().filter(stays), self.forgotten_us);
        let is_full = is_new && self.endings().filter(stays).count() == ENDINGS_PER_BUCKET;
        if is_full && let Some(oldest) = kept.next() {
            forgotten_us = forgotten_us.max(oldest.time_us);
        }
        let (places, mut count) = (out[HEAD..].as_chunks_mut().0, 0);
        kept.chain(is_new.then_some(new)).for_each(|Ending { request, time_us, by }| {
            places[count] = [request.to_le_bytes(), time_us.to_le_bytes(), by.to_le_bytes()];
            count += 1;
        });
        (out[0], out[1]) = (forgotten_us.to_le_bytes(), (count as u64).to_le_bytes());
        out[..HEAD + 3 * count].as_flattened()
    }

    /// Whether another connection may have ended a request since it arrived.
    fn has_ended(self, request: u64, arrived_us: u64, from: u64) -> bool {
        let is_later = |it: &Ending| it.request == request && it.time_us > arrived_us;
        self.forgotten_us > arrived_us || self.endings().any(|it| is_later(&it) && it.by != from)
    }
}

/// The bucket under a key of the scope's database.
fn bucket<'s>(scope: &'s mut Scope<'_>, key: Key<'_>) -> Outcome<Bucket<'s>> {
    Ok(match scope.get(key)?.map(Item::value) {
        Some(Value::Packed(Cow::Borrowed(record))) => Bucket::of(record),
        Some(Value::Packed(Cow::Owned(_)) | Value::Trees(_)) => unreachable!("{WHOLE}"),
        None => Bucket::default(),
    })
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
        let (mut key, request) = self.place_of_ending(name, owner);
        let quotas = &self.locks.scope.state().quotas;
        if quotas.has_apps()
            && self.may_be_of_app(name)
            && quotas.of(name).is_some_and(Quota::is_of_app)
        {
            key = key_for_apps(key);
        }
        let (new, moment) =
            (Ending { request, time_us, by: by.map_or(0, hash_of) }, self.locks.scope.moment);
        let deadline = Deadline::new(moment.log_ms() + ENDING_KEPT_MS + 1, false);
        let length = self.locks.scope.within(PARTS, |scope| -> Outcome<usize> {
            let (key, mut room) = (scope.key(&key), [[0; 8]; NUMBERS_MAX]);
            let record = bucket(scope, key)?.with(new, moment.log.log_time_us, &mut room);
            scope.put_string(key, record, Some(deadline));
            Ok(record.len())
        })?;
        self.locks.records().charge(length);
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
        let from = hash_of(client);
        for name in &claim.names {
            let (key, request) = self.place_of_ending(name, &claim.owner);
            let has_ended = |it: Bucket<'_>| it.has_ended(request, arrival.log_time_us, from);
            // The name may have gained or lost the quota of an app since the ending.
            for key in [key].into_iter().chain(self.may_be_of_app(name).then(|| key_for_apps(key)))
            {
                if self.locks.scope.within(PARTS, |it| bucket(it, it.key(&key)).map(has_ended))? {
                    return Err(LATE);
                }
            }
        }
        Ok(())
    }

    fn may_be_of_app(&self, name: &[u8]) -> bool {
        name.starts_with(APP_PREFIX.as_bytes()) && self.locks.has(Feature::AppQuotas)
    }

    /// How the current entry has arrived, if it says so, and from whom.
    fn arrival(&self) -> Option<(Arrival, Client)> {
        let state = self.locks.scope.state();
        let arrival = state.locking.arrival.filter(|_| self.locks.has(Feature::LockEndings))?;
        Some((arrival, state.clients.client(arrival.connection)))
    }

    /// The key of the bucket for a request, and the hash by which that knows it.
    fn place_of_ending(&self, name: &[u8], owner: &[u8]) -> ([u8; 3], u64) {
        let hash = xxh3_128_with_seed(owner, self.locks.scope.hasher.hash(name)).to_le_bytes();
        let [first, second, _, _, _, _, _, _, request @ ..] = hash;
        let [high, low] = (u16::from_le_bytes([first, second]) % ENDING_BUCKETS).to_be_bytes();
        ([ENDINGS, high, low], u64::from_le_bytes(request))
    }
}

/// The key of the bucket that the locks of apps use instead of this one.
const fn key_for_apps([kind, high, low]: [u8; 3]) -> [u8; 3] {
    let number = ENDING_BUCKETS + u16::from_be_bytes([high, low]) % APP_ENDING_BUCKETS;
    let [high, low] = number.to_be_bytes();
    [kind, high, low]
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
        let with = |record: &[u8], request, time_us| {
            let (new, mut room) = (Ending { request, time_us, by: 0 }, [[0; 8]; NUMBERS_MAX]);
            Bucket::of(record).with(new, 200, &mut room).to_vec()
        };
        let requests = 1..=ENDINGS_PER_BUCKET as u64;
        let full = requests.fold(Vec::new(), |record, it| with(&record, it, 100 + it));
        assert!(Bucket::of(&full).has_ended(1, 100, 7) && !Bucket::of(&full).has_ended(99, 100, 7));
        assert_eq!(with(&full, 2, 101), full, "an earlier end of the same request");
        let record = with(&full, 50, 200);
        let bucket = Bucket::of(&record);
        assert_eq!(bucket.endings.len(), ENDINGS_PER_BUCKET);
        assert!(bucket.has_ended(1, 100, 7) && !bucket.has_ended(1, 101, 7));
    }

    #[test]
    fn a_record_has_the_released_layout() {
        let (new, mut room) = (Ending { request: 5, time_us: 6, by: 7 }, [[0; 8]; NUMBERS_MAX]);
        let record = Bucket { forgotten_us: 4, endings: &[] }.with(new, 0, &mut room);
        assert_eq!(record, wincode::serialize(&(4_u64, vec![(5_u64, 6_u64, 7_u64)])).unwrap());
    }
}
