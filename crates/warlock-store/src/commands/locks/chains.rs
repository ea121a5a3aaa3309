//! Follows who waits for whom, to find possible deadlocks.
//!
//! A lock leads to another if the session or lease of one of its holders waits for that one. A
//! cycle is only a possible deadlock, because the threads of a process may share a session. For the
//! same reason, a session that waits for a lock that it holds is no cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use warlock_data::base::limits::LOCK_CHAIN_WORK;
use warlock_keyspace::features::locks::{Claim, Locks};
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::ReplyWriter;

use super::etcd_locks::EtcdLocks;
use super::rows::Kind;
use super::shown;
use crate::commands::{Outcome, reply_bytes, reply_number, to_usize};

/// The most locks of a chain that a reply lists.
const LISTED_MAX: usize = 32;

type Lock = (Kind, Rc<[u8]>);

/// A holder or waiter: a session, or a lock request without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Party {
    Session(u64),
    Claim(u64),
}

#[derive(Debug)]
struct Holder {
    party: Party,
    owner: Rc<[u8]>,
    /// The number of the holder's lock request, if the lock is native.
    claim: Option<u64>,
}

/// A path in the wait-for graph that begins at one lock. Each lock comes with the holder that waits
/// for the next.
#[derive(Debug)]
pub(super) struct Chain {
    steps: Vec<(Lock, Option<Rc<[u8]>>)>,
    /// Whether the last lock leads back to the first. `None` if the search has met its limit.
    is_cycle: Option<bool>,
}

/// The searches of one command. They share what they have read, and one limit of work.
#[derive(Debug)]
pub(super) struct Chains<'v> {
    etcd: &'v EtcdLocks,
    visibility: &'v KeyVisibility,
    holders: BTreeMap<Lock, Rc<[Holder]>>,
    awaited: BTreeMap<Party, Rc<[Lock]>>,
    work: u64,
}

impl Chain {
    /// The entries that [`Self::write`] adds to a map.
    pub(super) const ENTRIES: usize = 2;
    /// The chain of a lock that is on no cycle because nobody waits for it.
    pub(super) const NONE: Self = Self { steps: Vec::new(), is_cycle: Some(false) };

    pub(super) fn write(&self, reply: &mut ReplyWriter<'_>) {
        reply.bulk(b"deadlock");
        reply_number(self.is_cycle.map(u64::from), reply);
        reply.bulk(b"chain");
        reply.array(self.steps.len());
        for ((kind, name), holder) in &self.steps {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(name);
            kind.write(reply);
            reply.bulk(b"holder");
            reply_bytes(holder.as_deref(), reply);
        }
    }
}

impl<'v> Chains<'v> {
    pub(super) const fn new(etcd: &'v EtcdLocks, visibility: &'v KeyVisibility) -> Self {
        Self { etcd, visibility, holders: BTreeMap::new(), awaited: BTreeMap::new(), work: 0 }
    }

    /// The shortest cycle through a lock, or else the path to the farthest lock that it leads to.
    pub(super) fn of(
        &mut self,
        locks: &mut Locks<'_, '_>,
        kind: Kind,
        name: &[u8],
    ) -> Outcome<Chain> {
        let (start, work) = ((kind, Rc::from(name)), self.work);
        // Each lock, with the index of the lock before it, and the holder of that one.
        let mut reached = vec![(start.clone(), None::<(usize, Rc<[u8]>)>)];
        let (mut seen, mut place, mut closing) = (BTreeSet::from([start.clone()]), 0, None);
        'search: while let Some((lock, _)) = reached.get(place).cloned() {
            for holder in &*self.holders(locks, &lock)? {
                self.work += 1;
                for next in &*self.awaited(locks, holder.party)? {
                    self.work += 1;
                    if *next == start && place > 0 {
                        closing = Some(Rc::clone(&holder.owner));
                        break 'search;
                    } else if seen.insert(next.clone()) {
                        reached.push((next.clone(), Some((place, Rc::clone(&holder.owner)))));
                    }
                }
                if self.left() == 0 {
                    break 'search;
                }
            }
            place += 1;
        }
        locks.scope.budget.charge(self.work - work);
        let is_cycle = (closing.is_some() || self.left() > 0).then_some(closing.is_some());
        let (mut steps, mut last) = (Vec::new(), closing.map(|owner| (place, owner)));
        if last.is_none() && reached.len() > 1 {
            let (lock, before) = reached.swap_remove(reached.len() - 1);
            let holder = self.holders(locks, &lock)?.first().map(|it| Rc::clone(&it.owner));
            (steps, last) = (vec![(lock, holder)], before);
        }
        while let Some((place, owner)) = last {
            steps.push((reached[place].0.clone(), Some(owner)));
            last = reached[place].1.clone();
        }
        Ok(Chain { steps: steps.into_iter().rev().take(LISTED_MAX).collect(), is_cycle })
    }

    /// The remaining work budget. Nothing more is read once it is used up.
    fn left(&self) -> usize {
        to_usize(LOCK_CHAIN_WORK.saturating_sub(self.work))
    }

    fn holders(&mut self, locks: &mut Locks<'_, '_>, lock: &Lock) -> Outcome<Rc<[Holder]>> {
        if let Some(known) = self.holders.get(lock) {
            return Ok(Rc::clone(known));
        }
        let ((kind, name), mut holders) = (lock, Vec::new());
        if *kind == Kind::Native {
            let [admitted, _] = locks.queues().parts(name, 0, self.left())?;
            for number in admitted.numbers {
                holders.extend(self.claim(locks, number)?.map(|claim| Holder {
                    party: claim.session.map_or(Party::Claim(number), Party::Session),
                    owner: claim.owner[..].into(),
                    claim: Some(number),
                }));
            }
        } else if self.left() > 0
            && let Some(key) = self.etcd.queue(name, &mut self.work).unwrap_or_default().first()
            && let Some(request) = self.etcd.request(locks, name, key, true)?
            && let Some(id) = request.session
        {
            let owner = request.owner.into();
            holders.push(Holder { party: Party::Session(id), owner, claim: None });
        }
        Ok(Rc::clone(self.holders.entry(lock.clone()).or_insert(holders.into())))
    }

    /// The locks for which a party waits, as far as the user may see them.
    fn awaited(&mut self, locks: &mut Locks<'_, '_>, party: Party) -> Outcome<Rc<[Lock]>> {
        if let Some(known) = self.awaited.get(&party) {
            return Ok(Rc::clone(known));
        }
        let (numbers, mut awaited) = match party {
            Party::Claim(number) => (vec![number], Vec::new()),
            Party::Session(id) => {
                (locks.sessions().claims_of(id, self.left())?, self.awaited_in_etcd(locks, id)?)
            }
        };
        for number in numbers {
            let claim = self.claim(locks, number)?.filter(|it| it.missing > Some(0));
            for name in claim.iter().flat_map(|it| &it.names) {
                let lock = (Kind::Native, Rc::from(&name[..]));
                // A request for several names may be admitted at some of them. Holders are in
                // order.
                let holders = self.holders(locks, &lock)?;
                if holders.binary_search_by_key(&Some(number), |it| it.claim).is_err() {
                    awaited.push(lock);
                }
            }
        }
        Ok(Rc::clone(self.awaited.entry(party).or_insert(awaited.into())))
    }

    fn awaited_in_etcd(&mut self, locks: &mut Locks<'_, '_>, id: u64) -> Outcome<Vec<Lock>> {
        let (etcd, mut awaited) = (self.etcd, Vec::new());
        let lease = locks.sessions().record(id)?.and_then(|it| etcd.space.lease_of(id, &it.name));
        for contender in lease.into_iter().flat_map(|it| etcd.space.contenders_of(it)) {
            if self.left() == 0 {
                break;
            }
            self.work += 1;
            let Some(contender) = contender else { continue };
            let lock = (Kind::Etcd, Rc::from(contender.name));
            if self.holders(locks, &lock)?.iter().any(|it| it.party != Party::Session(id)) {
                awaited.push(lock);
            }
        }
        Ok(awaited)
    }

    /// A lock request that has not expired, with the names that the user may see.
    fn claim(&mut self, locks: &mut Locks<'_, '_>, number: u64) -> Outcome<Option<Claim>> {
        if self.left() == 0 {
            return Ok(None);
        }
        self.work += 1;
        let Some(claim) = locks.claims().get(number)? else { return Ok(None) };
        let lasts = locks.claims().lasts(number, &claim)?;
        locks.scope.release()?;
        Ok(shown(&claim, self.visibility).filter(|_| lasts))
    }
}
