//! Reads single locks of etcd's recipe, and force-releases them.
//!
//! The locks have no index. A queue is found among the keys below its name, and a listing walks the
//! keys that have a lease. The functions add the keys that they look at to `work`.

use std::ops::Range;

use warlock_data::base::error::Outcome;
use warlock_data::base::limits::ETCD_QUEUE_KEYS_MAX;

use super::contenders::Contender;
use super::leases::id_in;
use super::space::{Space, WHOLE, positions};
use super::span::Span;
use super::version::Version;
use crate::features::locks::Locks;
use crate::keyspace::locks::changes::{EtcdMove, LockChange};
use crate::keyspace::scope::Scope;

/// A position among the keys that have a lease: the lease, and the number of its keys that precede
/// the position.
pub type LeasedPlace = (i64, u64);

/// Revokes the lease of this session, which releases its locks, and records the reason in the
/// history. Returns whether nothing is left of the session.
pub fn force_lease(locks: &mut Locks<'_, '_>, session: u64, reason: &[u8]) -> Outcome<bool> {
    let first = locks.scope.state().lock_tally.changes.len();
    let is_done = locks.sweeps().close(session, reason)?;
    for change in &mut locks.scope.state_mut().lock_tally.changes[first..] {
        if let LockChange::Etcd(change) = change
            && let EtcdMove::Left { forced_for, .. } = &mut **change
        {
            *forced_for = Some(reason.into());
        }
    }
    Ok(is_done)
}

impl Space {
    /// A copy of the etcd key space in which to look for locks. It is empty during an import.
    pub fn for_locks(scope: &mut Scope<'_>) -> Outcome<Self> {
        Ok(Self::stored(scope)?.filter(|it| it.head.import.is_none()).unwrap_or_default())
    }

    /// The keys of the contenders for a name, the holder first. `None` if too many keys are below
    /// the name.
    pub fn queue(&self, name: &[u8], work: &mut u64) -> Option<Vec<Version<'_>>> {
        let keys = self.below(name)?.inspect(|_| *work += 1);
        let mut queue = Vec::from_iter(keys.filter(|it| is_contender(it, name)));
        queue.sort_by_key(|it| it.created);
        Some(queue)
    }

    /// Whether a contender is the first of its [`queue`](Self::queue).
    pub fn is_holder(&self, contender: &Contender<'_>, work: &mut u64) -> bool {
        let Contender { name, created, key, .. } = *contender;
        let is_ahead =
            |it: Version<'_>| (it.created, &*it.key) < (created, key) && is_contender(&it, name);
        self.below(name).is_some_and(|keys| !keys.inspect(|_| *work += 1).any(is_ahead))
    }

    /// The keys that have a lease, from a position on, each with its contender if it is one.
    pub fn leased_from(
        &self,
        (lease, skipped): LeasedPlace,
    ) -> impl Iterator<Item = (LeasedPlace, Option<Contender<'_>>)> {
        let Range { start, end } = self.places_of(lease);
        let skipped = skipped.min(end - start);
        let mut next = (lease, skipped);
        self.leased.iter_from(start + skipped).map(move |element| {
            let (lease, key) = element.split_first_chunk().expect(WHOLE);
            let lease = i64::from_be_bytes(*lease);
            let place = if lease == next.0 { next } else { (lease, 0) };
            next = (lease, place.1 + 1);
            (place, Contender::of(key, lease, || Some(self.get(key)?.created)))
        })
    }

    /// The keys of one lease, each as its contender if it is one.
    pub fn contenders_of(&self, lease: i64) -> impl Iterator<Item = Option<Contender<'_>>> {
        self.leased_from((lease, 0)).take_while(move |(at, _)| at.0 == lease).map(|(_, it)| it)
    }

    /// The id of the lease that the session with this number and name represents, if any.
    pub fn lease_of(&self, session: u64, name: &[u8]) -> Option<i64> {
        id_in(name).filter(|id| self.session_of(*id) == Some(session))
    }

    fn below(&self, name: &[u8]) -> Option<impl Iterator<Item = Version<'_>>> {
        let [key, end] = [b"/", b"0"].map(|it| [name, it].concat());
        let places = positions(&self.current, Span { key: &key, end: Some(&end) });
        let (count, elements) = (places.end - places.start, self.current.iter_from(places.start));
        (count <= ETCD_QUEUE_KEYS_MAX).then(|| places.zip(elements).map(|it| Version::decode(it.1)))
    }
}

fn is_contender(version: &Version<'_>, name: &[u8]) -> bool {
    Contender::of(&version.key, version.lease, || Some(0)).is_some_and(|it| it.name == name)
}
