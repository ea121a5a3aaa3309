//! Follows the queues of etcd's locks and elections, whose keys do not say since when they hold.

use std::collections::{BTreeMap, BTreeSet};

use warlock_store::entry::User;
use warlock_store::limits::LOCK_NAME_MAX;
use warlock_store::{EtcdContender, EtcdPlace};

use super::record::Head;

#[derive(Debug, Default)]
pub(super) struct EtcdQueues {
    all: BTreeMap<EtcdPlace, Contender>,
    /// The names that the current revision has changed.
    unsettled: BTreeSet<Vec<u8>>,
    /// The holders whose grants have no record yet.
    unrecorded: BTreeSet<EtcdPlace>,
    holders: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Contender {
    pub(super) user: User,
    pub(super) owner: String,
    /// The date at which it joined, if this process has seen that.
    joined_ms: Option<u64>,
    /// Its grant, once it holds the lock.
    pub(super) grant: Option<Head>,
}

impl EtcdQueues {
    /// The queues of a state. When their holders were granted is not known.
    pub(super) fn of(contenders: Vec<EtcdContender>) -> Self {
        let mut queues = Self::default();
        contenders.into_iter().for_each(|it| queues.join(it, None));
        queues.settle(0, None);
        queues
    }

    pub(super) fn join(&mut self, new: EtcdContender, joined_ms: Option<u64>) {
        let EtcdContender { place, user, owner } = new;
        if let Some(known) = self.all.get_mut(&place) {
            known.owner = owner;
        } else if place.name.len() <= LOCK_NAME_MAX {
            self.unsettled.insert(place.name.clone());
            self.all.insert(place, Contender { user, owner, joined_ms, grant: None });
        }
    }

    /// Removes a contender, and returns it if it was known.
    pub(super) fn leave(&mut self, place: &EtcdPlace) -> Option<Contender> {
        let contender = self.all.remove(place)?;
        if contender.grant.is_some() {
            self.holders -= 1;
            self.unrecorded.remove(place);
            self.unsettled.insert(place.name.clone());
        }
        Some(contender)
    }

    /// Ends a revision. Returns the user and the wait of each new holder.
    pub(super) fn settle(
        &mut self,
        slot: u64,
        granted_ms: Option<u64>,
    ) -> Vec<(User, Option<u64>)> {
        let mut granted = Vec::new();
        for name in std::mem::take(&mut self.unsettled) {
            let first = self.all.range_mut(start_of(&name)..).next();
            let first = first.filter(|(place, it)| place.name == name && it.grant.is_none());
            let Some((place, holder)) = first else { continue };
            let waited_ms = granted_ms.zip(holder.joined_ms).map(|(to, at)| to.saturating_sub(at));
            let (token, date_ms) = (place.created.cast_unsigned(), granted_ms.unwrap_or(0));
            holder.grant = Some(Head {
                slot,
                date_ms,
                token,
                granted_ms,
                waited_ms,
                renewed_ms: None,
                end: None,
            });
            self.holders += 1;
            self.unrecorded.extend(granted_ms.map(|_| place.clone()));
            granted.push((holder.user, waited_ms));
        }
        granted
    }

    /// The grants up to this date that have not been returned before.
    pub(super) fn take_grants(&mut self, until_ms: u64) -> Vec<(EtcdPlace, Head)> {
        let mut due = Vec::new();
        self.unrecorded.retain(|place| {
            let grant = self.all.get(place).and_then(|it| it.grant);
            let grant = grant.filter(|it| it.date_ms <= until_ms);
            due.extend(grant.map(|grant| (place.clone(), grant)));
            grant.is_none()
        });
        due
    }

    pub(super) fn holder(&self, name: &[u8]) -> Option<(EtcdPlace, Contender)> {
        let (place, first) = self.all.range(start_of(name)..).next()?;
        (place.name == name).then(|| (place.clone(), first.clone()))
    }

    /// How many hold, and how many wait.
    pub(super) fn counts(&self) -> [u64; 2] {
        [self.holders, self.all.len() as u64 - self.holders]
    }
}

fn start_of(name: &[u8]) -> EtcdPlace {
    EtcdPlace { name: name.into(), created: i64::MIN, key: Vec::new() }
}
