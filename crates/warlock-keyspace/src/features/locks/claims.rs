//! The records of claims, and the index of those that wait.

use smallvec::SmallVec;
use warlock_data::base::error::Outcome;
use warlock_data::base::placement::Hasher;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_resp::mutant;
use wincode::{SchemaRead, SchemaWrite};

use super::Locks;
use super::records::{encoded_with_user, numbered, user_in};
use crate::keyspace::app_usage::Resource;
use crate::keyspace::clients::Client;
use crate::keyspace::locks::deadlines::Lease;
use crate::keyspace::locks::holdings::{HoldingChange, PermitClaim};
use crate::keyspace::pending::Name;

/// An owner's request for some locks.
#[derive(Clone, Debug, SchemaRead, SchemaWrite)]
pub struct Claim {
    pub owner: Word,
    /// In ascending order.
    pub names: SmallVec<[Word; 1]>,
    /// How many may hold each name together: 1, some, or [`SHARED`]. The smallest count of the
    /// claims at a name applies, and shared ones get along only with each other.
    pub permits: u32,
    /// For how long it is granted.
    pub ttl_ms: Option<u64>,
    pub session: Option<u64>,
    /// Where its owner is told what becomes of it.
    pub channel: Option<Vec<u8>>,
    /// The log time at which it was made, or granted.
    pub since_ms: u64,
    /// The log time at which its wait ends, or its grant.
    pub deadline_ms: Option<u64>,
    /// Until it is granted: at how many names it is not admitted.
    pub missing: Option<u8>,
    /// Who is blocked until it is granted.
    pub client: Option<Client>,
    /// Who made it. It is stored behind the record.
    #[wincode(skip(default_val = User::ANONYMOUS))]
    pub user: User,
    /// The period in which the request's job [runs once](super::Marks). It is stored after the
    /// user.
    #[wincode(skip)]
    pub period_ms: Option<u64>,
    /// Whether `ttl_ms` limits the hold: nothing extends the grant, which ends as overdue.
    #[wincode(skip)]
    pub has_longest_hold: bool,
}

/// An owner or a name. Most need no allocation, which would be a third of what a lock costs.
pub type Word = SmallVec<[u8; 40]>;

/// The permits of a claim that gets along with any number of its kind.
pub const SHARED: u32 = u32::MAX;

impl Claim {
    #[inline]
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut claim: Self = wincode::deserialize_from(&mut bytes).ok()?;
        if bytes.len() % size_of::<u64>() == 1 {
            let flags = *bytes.split_off_last()?;
            claim.has_longest_hold = flags & HAS_LONGEST_HOLD != 0;
            if flags & HAS_PERIOD != 0 {
                let (rest, period) = bytes.split_last_chunk()?;
                (claim.period_ms, bytes) = (Some(u64::from_le_bytes(*period)), rest);
            }
        }
        claim.user = user_in(bytes)?;
        Some(claim)
    }

    /// The bytes that the lock request counts in the quota of an app: its record, and its entries
    /// in queues and indexes. A queue may store an owner twice.
    pub(super) fn accounted_bytes(&self) -> u64 {
        let names = self.names.iter().map(|name| NAME_BYTES + 2 * (name.len() + self.owner.len()));
        let channel = self.channel.as_ref().map_or(0, Vec::len);
        (CLAIM_BYTES + self.owner.len() + channel + names.sum::<usize>()) as u64
    }

    /// Whether it is for a permit of a semaphore.
    pub(super) const fn is_for_permit(&self) -> bool {
        1 < self.permits && self.permits < SHARED
    }

    /// Its entries in the index of permits.
    pub(super) fn permit_claims(
        &self,
        number: u64,
        hasher: Hasher,
    ) -> impl Iterator<Item = PermitClaim> {
        let (permits, waiting) = (self.permits, self.missing.map(|_| number));
        let names = self.names.iter().take_while(|_| self.is_for_permit());
        names.map(move |name| PermitClaim {
            name_hash: hasher.hash(name),
            permits,
            waiting,
            number,
        })
    }
}

pub struct Claims<'s, 'a> {
    locks: Locks<'s, 'a>,
}

impl<'a> Locks<'_, 'a> {
    pub const fn claims(&mut self) -> Claims<'_, 'a> {
        Claims { locks: self.lend() }
    }
}

impl Claims<'_, '_> {
    /// The claim with this number, also if it is over.
    pub fn get(&mut self, number: u64) -> Outcome<Option<Claim>> {
        let found = self.locks.records().decode(&numbered(CLAIM, number), Claim::decode);
        if let (Some(outlook), Ok(Some(claim))) = (self.locks.scope.outlook, &found) {
            match (&claim.names[..], claim.missing) {
                ([name], None) => outlook.depend_on(Name::Lock(self.locks.scope.hasher.hash(name))),
                // What happens at other names, or to its client, may grant or end it.
                _ => outlook.depend_on_all(),
            }
        }
        found
    }

    /// The log time at which a claim ends unless something is done, in milliseconds.
    pub fn end_ms(&mut self, claim: &Claim) -> Outcome<Option<u64>> {
        let Some(id) = claim.session else { return Ok(claim.deadline_ms) };
        let session_ms = self.locks.sessions().record(id)?.map_or(0, |it| it.deadline_ms);
        Ok(Some(session_ms.min(claim.deadline_ms.unwrap_or(u64::MAX))))
    }

    /// Whether a claim is not over. Many may end at once, and not all are removed then.
    pub fn lasts(&mut self, number: u64, claim: &Claim) -> Outcome<bool> {
        if self.locks.sweeps().is_forced(number, claim)? && !mutant!(ForcedHolderLasts) {
            return Ok(false);
        }
        self.end_ms(claim)?.map_or(Ok(true), |ms| self.locks.deadlines().lasts_until(ms))
    }

    /// The first numbers of the claims that are not granted, from `from` on.
    pub fn waiting(&mut self, from: u64, most: usize) -> Outcome<Vec<u64>> {
        self.locks.records().listed(&[WAITING], from, most)
    }

    pub(super) fn all(&mut self) -> Outcome<Vec<(u64, Claim)>> {
        let mut all = Vec::new();
        for number in self.locks.records().numbers_of(CLAIM)? {
            all.extend(self.get(number)?.map(|claim| (number, claim)));
        }
        Ok(all)
    }

    #[inline]
    pub(super) fn insert(&mut self, number: u64, claim: &Claim) -> Outcome {
        self.enter(number, claim, true)?;
        self.count(number, claim, 1);
        self.replace(number, None, claim)
    }

    /// Stores a claim whose record has the deadline `old_ms`. It must wait if that one does.
    pub(super) fn replace(&mut self, number: u64, old_ms: Option<u64>, claim: &Claim) -> Outcome {
        let mut record = encoded_with_user(claim, claim.user);
        let mut flags = if claim.has_longest_hold { HAS_LONGEST_HOLD } else { 0 };
        if let Some(period_ms) = claim.period_ms {
            record.extend_from_slice(&period_ms.to_le_bytes());
            flags |= HAS_PERIOD;
        }
        if flags != 0 {
            record.push(flags);
        }
        self.locks.records().put(&numbered(CLAIM, number), &record);
        self.locks.deadlines().change(Lease::Claim(number), old_ms, claim.deadline_ms)
    }

    pub(super) fn remove(&mut self, number: u64, claim: &Claim) -> Outcome {
        let was_there = self.locks.records().remove(&numbered(CLAIM, number));
        if was_there {
            self.count(number, claim, -1);
        }
        let old_ms = claim.deadline_ms.filter(|_| was_there);
        self.locks.deadlines().change(Lease::Claim(number), old_ms, None)?;
        self.enter(number, claim, false)
    }

    /// Enters the claims that were made under feature version 1, which has no index.
    pub(super) fn build_index(&mut self) -> Outcome {
        if self.locks.counters().get().waiting > 0 {
            for (number, _) in self.all()?.iter().filter(|(_, claim)| claim.missing.is_some()) {
                self.locks.records().list(&[WAITING], *number, true)?;
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn count(&mut self, number: u64, claim: &Claim, difference: i64) {
        if claim.is_for_permit() {
            self.index_permits(number, claim, difference > 0);
        }
        let state = self.locks.scope.state_mut();
        state.change_lock_holdings(HoldingChange::Claims(claim.user, difference));
        let bytes = || difference * claim.accounted_bytes().cast_signed();
        state.charge_app(claim.user, Resource::Locks, bytes);
        if claim.missing.is_some() {
            state.change_lock_holdings(HoldingChange::Queued(claim.user, difference));
        }
    }

    #[inline(never)]
    fn index_permits(&mut self, number: u64, claim: &Claim, exists: bool) {
        for entry in claim.permit_claims(number, self.locks.scope.hasher) {
            self.locks.scope.state_mut().change_lock_holdings(HoldingChange::Permit(entry, exists));
        }
    }

    /// Enters a claim among those that wait and those of its session, or takes it out.
    #[inline]
    fn enter(&mut self, number: u64, claim: &Claim, is_entered: bool) -> Outcome {
        if claim.missing.is_some() {
            self.locks.counters().count_waiting(claim.names.len() as u64, is_entered);
            if self.locks.has(Feature::LockIndexes) {
                self.locks.records().list(&[WAITING], number, is_entered)?;
            }
        }
        claim.session.map_or(Ok(()), |id| self.locks.sessions().list_claim(id, number, is_entered))
    }
}

/// The bits of the last byte of a record. A lock request without any of them lacks that byte.
const HAS_LONGEST_HOLD: u8 = 1;
const HAS_PERIOD: u8 = 2;

/// The bytes that a lock request, and each of its names, takes besides its strings.
const CLAIM_BYTES: usize = 256;
const NAME_BYTES: usize = 128;

/// Kinds of items.
pub(super) const CLAIM: u8 = b'R';
const WAITING: u8 = b'Q';
