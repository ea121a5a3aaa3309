//! The locks and elections of etcd clients, for `LOCK.SCAN`, `LOCK.QUEUE` and `LOCK.FORCE`.

use std::sync::Arc;

use warlock_data::access::Access;
use warlock_data::base::error::CommandError;
use warlock_data::base::limits::{ETCD_QUEUE_KEYS_MAX, LOCK_PAGE_WORK};
use warlock_data::base::pattern::Pattern;
use warlock_keyspace::features::etcd::{Contender, LeasedPlace, Space, Version, force_lease};
use warlock_keyspace::features::locks::Locks;
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::visibility::KeyVisibility;

use super::rows::{Kind, LockRow, RequestRow};
use crate::commands::spec::CommandSpec;
use crate::commands::{Outcome, refuse, to_usize};

const HIDDEN: CommandError = CommandError::refused(
    "NOPERM this user may not see this etcd lock: it needs +etcd.lease_ro, and the right to read \
     the keys below its name",
);
const FOREIGN_KEYS: CommandError = CommandError::refused(
    "NOPERM the lease of the holder has keys or locks that this user may not force: log in as a \
     user who has the right to all of them",
);

/// The etcd locks that `ETCD.LEASE_RO LOCKS` would show to the user of a step (A5).
#[derive(Debug)]
pub(super) struct EtcdLocks {
    pub(super) space: Space,
    visibility: KeyVisibility,
    access: Arc<Access>,
}

/// A name, and the keys of its contenders.
type Queue<'s> = (Vec<u8>, Vec<Version<'s>>);

impl EtcdLocks {
    pub(super) fn of(scope: &mut Scope<'_>) -> Outcome<Self> {
        scope.outlook.inspect(|outlook| outlook.depend_on_all());
        let (space, asker) = (Space::for_locks(scope)?, scope.asker());
        scope.release()?;
        let access = Arc::clone(&asker.0);
        Ok(Self { space, visibility: CommandSpec::visible_contenders(asker), access })
    }

    /// The contenders for a name, the holder first, unless the user may not see them all.
    pub(super) fn queue(&self, name: &[u8], work: &mut u64) -> Option<Vec<Version<'_>>> {
        self.space.queue(name, work).filter(|queue| self.shows(queue))
    }

    /// Finds up to `most` locks, each at the key of its holder. Returns the position of the next
    /// page.
    pub(super) fn page(
        &self,
        from: LeasedPlace,
        (pattern, most): (Option<&Pattern>, usize),
        needs_waiters: bool,
        work: &mut u64,
    ) -> (Vec<Queue<'_>>, Option<LeasedPlace>) {
        let mut found = Vec::new();
        for (place, contender) in self.space.leased_from(from) {
            if found.len() >= most || *work >= LOCK_PAGE_WORK {
                return (found, Some(place));
            }
            *work += 1;
            let Some(contender) = contender else { continue };
            *work += pattern.map_or(0, |it| it.cost(contender.name));
            if pattern.is_none_or(|it| it.matches(contender.name))
                && self.visibility.shows(contender.key)
                && self.space.is_holder(&contender, work)
                && let Some(queue) = self.queue(contender.name, work)
                && (queue.len() > 1 || !needs_waiters)
            {
                found.push((contender.name.to_vec(), queue));
            }
        }
        (found, None)
    }

    /// The queue of a lock that a command names.
    pub(super) fn named(&self, scope: &mut Scope<'_>, name: &[u8]) -> Outcome<Vec<Version<'_>>> {
        if !self.visibility.shows(&[name, b"/"].concat()) {
            return Err(HIDDEN);
        }
        let mut work = 0;
        let Some(queue) = self.space.queue(name, &mut work) else {
            return refuse(format!(
                "ERR more than {ETCD_QUEUE_KEYS_MAX} etcd keys are below this name: list its \
                 holder with ETCD.LEASE_RO LOCKS, and revoke that lease"
            ));
        };
        scope.budget.charge(work);
        if self.shows(&queue) { Ok(queue) } else { Err(HIDDEN) }
    }

    pub(super) fn row(
        &self,
        locks: &mut Locks<'_, '_>,
        (name, queue): (&[u8], &[Version<'_>]),
        (offset, most): (u64, usize),
    ) -> Outcome<LockRow> {
        let (holders, waiters) = queue.split_at(queue.len().min(1));
        let totals = [holders, waiters].map(|it| it.len() as u64);
        let mut row =
            LockRow { kind: Kind::Etcd, name: name.into(), totals, requests: Default::default() };
        for (side, keys) in [holders, waiters].into_iter().enumerate() {
            for key in keys.iter().skip(to_usize(offset)).take(most) {
                row.requests[side].extend(self.request(locks, name, key, side == 0)?);
            }
        }
        Ok(row)
    }

    /// Describes a contender. A key has no date, so the age is that of its lease.
    pub(super) fn request(
        &self,
        locks: &mut Locks<'_, '_>,
        name: &[u8],
        key: &Version<'_>,
        is_holder: bool,
    ) -> Outcome<Option<RequestRow>> {
        let Some(id) = self.space.session_of(key.lease) else { return Ok(None) };
        let Some(session) = locks.sessions().record(id)? else { return Ok(None) };
        locks.scope.release()?;
        let (now_ms, revision) = (locks.scope.moment.now_ms(), key.created.cast_unsigned());
        let contender = Contender { name, created: key.created, key: &key.key, lease: key.lease };
        Ok(Some(RequestRow {
            owner: self.space.owner_of(&contender, session.user, &self.access).into(),
            user: session.user,
            token: is_holder.then_some(revision),
            permits: Some(1),
            session: Some(id),
            age_ms: now_ms.saturating_sub(session.since_ms),
            left_ms: Some(session.deadline_ms.saturating_sub(now_ms)),
            name_count: 1,
            first_name: name.into(),
            contender: Some((key.lease, revision)),
        }))
    }

    /// Counts the contenders of a lease, and describes up to `most` of them after `offset`.
    pub(super) fn of_lease(
        &self,
        locks: &mut Locks<'_, '_>,
        lease: i64,
        (offset, most): (usize, usize),
        work: &mut u64,
    ) -> Outcome<(u64, Vec<RequestRow>)> {
        let all = Vec::from_iter(self.space.contenders_of(lease).inspect(|_| *work += 1).flatten());
        let mut rows = Vec::new();
        for contender in all.iter().skip(offset).take(most) {
            let key = self.space.get(contender.key).filter(|it| self.visibility.shows(&it.key));
            let Some(key) = key else { continue };
            let is_holder = self.space.is_holder(contender, work);
            rows.extend(self.request(locks, contender.name, &key, is_holder)?);
        }
        Ok((all.len() as u64, rows))
    }

    fn shows(&self, queue: &[Version<'_>]) -> bool {
        queue.iter().all(|it| self.visibility.shows(&it.key))
    }
}

/// `LOCK.FORCE name reason ETCD`. It revokes the lease of the holder, because etcd's clients watch
/// their lease and not their key. Returns the session of that lease, and whether it is gone.
pub(super) fn force(
    locks: &mut Locks<'_, '_>,
    (name, reason): (&[u8], &[u8]),
    token: Option<u64>,
) -> Outcome<Option<(u64, bool)>> {
    let etcd = EtcdLocks::of(locks.scope)?;
    let holder = match etcd.named(locks.scope, name)?.first() {
        Some(key) => etcd.request(locks, name, key, true)?,
        None => None,
    };
    if let Some(token) = token.filter(|it| holder.as_ref().is_none_or(|h| h.token != Some(*it))) {
        let holder = match holder {
            Some(RequestRow { owner, token: Some(token), .. }) => {
                format!("{} does, with token {token}", owner.escape_ascii())
            }
            Some(_) | None => "nobody does".to_owned(),
        };
        return refuse(format!("FENCED token {token} does not hold the etcd lock; {holder}"));
    }
    let Some(RequestRow { owner, session: Some(id), contender: Some((lease, token)), .. }) = holder
    else {
        return Ok(None);
    };
    let (access, user) = locks.scope.asker();
    if let Some(account) = access.users.acting(user).ok().filter(|it| !it.is_unrestricted()) {
        for key in etcd.space.keys_of(lease) {
            locks.scope.work(1)?;
            CommandSpec::is_allowed_on_lock((&access, user), "lock.force", key)
                .ok_or(FOREIGN_KEYS)?;
        }
        (account.has_all_keys() || locks.rights().may_write_holdings(account, id)?)
            .ok_or(FOREIGN_KEYS)?;
    }
    // An edit would copy the nodes that this copy shares.
    drop(etcd);
    let is_done = force_lease(locks, id, reason)?;
    let [name, owner, reason] = [name, &owner, reason].map(<[u8]>::escape_ascii);
    let line = format!("etcd lock \"{name}\" was taken from {owner} (token {token}): {reason}");
    locks.scope.state_mut().events.push(Event::Audited("LOCK.FORCE", line));
    Ok(Some((id, is_done)))
}
