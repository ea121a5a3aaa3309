//! Finds the locks and elections of etcd's recipe, where each contender has the key `NAME/LEASE`.

use warlock_data::access::Access;
use warlock_data::base::limits::{ETCD_CANDIDATE_LENGTH, PARTS};
use warlock_data::log::entry::User;

use super::space::{Space, WHOLE};
use super::version::Version;
use crate::features::locks::Locks;
use crate::keyspace::Keyspace;
use crate::keyspace::locks::changes::{EtcdContender, EtcdMove, EtcdPlace, HoldEnd, LockChange};
use crate::keyspace::state::State;

/// A holder or a waiter. Of those with one name, the first holds the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contender<'a> {
    pub name: &'a [u8],
    /// The revision that has created its key.
    pub created: i64,
    pub key: &'a [u8],
    pub lease: i64,
}

/// Why keys are deleted, and the log time at which a lease that has expired was last renewed.
pub(crate) type Cause = (HoldEnd, Option<u64>);

/// The contenders that one step has changed, for the history.
#[derive(Debug, Default)]
pub(super) struct Moves {
    pub(super) cause: Cause,
    /// Each has its identity, unless it has left.
    changed: Vec<(EtcdPlace, Option<Identity>)>,
}

/// What the space knows of who a contender is.
#[derive(Debug)]
struct Identity {
    lease: i64,
    address: Vec<u8>,
    candidate: Vec<u8>,
}

/// All contenders between two batches, in order. There are none during an import.
pub fn all_contenders(keyspace: &Keyspace) -> Vec<EtcdContender> {
    let mut scope = keyspace.view(PARTS);
    let Ok(space) = Space::of(&mut scope) else { return Vec::new() };
    let describe = |it: Contender<'_>| {
        let record = |number| Locks::with(&mut scope, |locks| locks.sessions().record(number));
        let session = space.session_of(it.lease).map(record).and_then(|it| it.expect(WHOLE));
        let user = session.map_or(User::ANONYMOUS, |it| it.user);
        let owner = space.owner_of(&it, user, &keyspace.state.access);
        EtcdContender { place: it.place(), user, owner }
    };
    space.contenders().into_iter().map(describe).collect()
}

impl<'a> Contender<'a> {
    /// The contender whose key this is, if it is one.
    pub(super) fn of(
        key: &'a [u8],
        lease: i64,
        created: impl FnOnce() -> Option<i64>,
    ) -> Option<Self> {
        if lease == 0 {
            return None;
        }
        let (name, suffix) = key.split_at(memchr::memrchr(b'/', key)?);
        let named = i64::from_str_radix(str::from_utf8(&suffix[1..]).ok()?, 16).ok();
        let lease = named.filter(|it| *it == lease)?;
        Some(Self { name, created: created()?, key, lease })
    }

    fn place(&self) -> EtcdPlace {
        EtcdPlace { name: self.name.into(), created: self.created, key: self.key.into() }
    }
}

impl Moves {
    /// Adds them to the changes of the batch.
    pub(super) fn report(self, state: &mut State) {
        if self.changed.is_empty() {
            return;
        }
        let ((end, renewed_ms), user, access) = (self.cause, state.user, &state.access);
        let moves = self.changed.into_iter().map(|(place, identity)| match identity {
            Some(it) => {
                EtcdMove::Joined(EtcdContender { place, user, owner: it.owner(user, access) })
            }
            None => EtcdMove::Left { place, end, by: user, renewed_ms, forced_for: None },
        });
        let moves = moves.chain([EtcdMove::Settled]);
        state.lock_tally.changes.extend(moves.map(|it| LockChange::Etcd(Box::new(it))));
    }
}

impl Identity {
    /// As in `lease 694d7a1b2c3d4e5f billing@10.0.0.7 batch-7`.
    fn owner(&self, user: User, access: &Access) -> String {
        let mut owner = format!("lease {:016x} {}", self.lease, access.shown_name(user));
        for (separator, part) in [('@', &self.address), (' ', &self.candidate)] {
            if !part.is_empty() {
                owner.push(separator);
                owner.push_str(&String::from_utf8_lossy(part));
            }
        }
        owner
    }
}

impl Space {
    /// Follows a new version of a key.
    pub(super) fn note_joining(&mut self, new: &Version<'_>) {
        if let Some(contender) = Contender::of(&new.key, new.lease, || Some(new.created)) {
            let identity = self.identity(new.lease, new.value);
            self.moves.changed.push((contender.place(), Some(identity)));
        }
    }

    /// Follows a key that has had this lease.
    pub(super) fn note_leaving(&mut self, key: &[u8], lease: i64, created: i64) {
        let contender = Contender::of(key, lease, || Some(created));
        self.moves.changed.extend(contender.map(|it| (it.place(), None)));
    }

    /// The lease, the user, the address and the candidate of a contender, for people.
    pub fn owner_of(&self, contender: &Contender<'_>, user: User, access: &Access) -> String {
        let value = self.get(contender.key).map(|it| it.value).unwrap_or_default();
        self.identity(contender.lease, value).owner(user, access)
    }

    fn identity(&self, lease: i64, value: &[u8]) -> Identity {
        let address = self.grant_of(lease).map(|(_, it)| it.to_vec()).unwrap_or_default();
        Identity {
            lease,
            address,
            candidate: value[..value.len().min(ETCD_CANDIDATE_LENGTH)].into(),
        }
    }

    /// The number of keys that [`Self::contenders`] looks at.
    pub fn leased_keys(&self) -> u64 {
        self.leased.summary().count
    }

    /// All contenders, in order.
    pub fn contenders(&self) -> Vec<Contender<'_>> {
        let found = self.leased.iter_from(0).filter_map(|element| {
            let (lease, key) = element.split_first_chunk().expect(WHOLE);
            Contender::of(key, i64::from_be_bytes(*lease), || Some(self.get(key)?.created))
        });
        let mut all = Vec::from_iter(found);
        all.sort_unstable();
        all
    }
}
