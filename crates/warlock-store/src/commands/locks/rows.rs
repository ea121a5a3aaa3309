//! Describes a lock of either kind, with some of its holders and waiters.

use warlock_data::access::{Access, Account};
use warlock_data::log::entry::User;
use warlock_keyspace::features::locks::{LinePart, Locks, SHARED};
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::ReplyWriter;

use super::{left_ms, shown};
use crate::commands::{Outcome, reply_bytes, reply_entry_number, reply_number};

/// The kind of a lock. A native lock and an etcd lock may have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Native,
    Etcd,
}

/// A lock with some of its holders and waiters.
#[derive(Debug)]
pub(super) struct LockRow {
    pub(super) kind: Kind,
    pub(super) name: Vec<u8>,
    pub(super) totals: [u64; 2],
    pub(super) requests: [Vec<RequestRow>; 2],
}

/// A lock request with only the names that the user may see, or a contender for an etcd lock.
#[derive(Debug)]
pub(super) struct RequestRow {
    pub(super) owner: Vec<u8>,
    pub(super) user: User,
    pub(super) token: Option<u64>,
    pub(super) permits: Option<u64>,
    pub(super) session: Option<u64>,
    pub(super) age_ms: u64,
    pub(super) left_ms: Option<u64>,
    pub(super) name_count: u64,
    pub(super) first_name: Vec<u8>,
    /// The lease of a contender, and the revision that has created its key.
    pub(super) contender: Option<(i64, u64)>,
}

impl Kind {
    /// Writes the entry `kind`.
    pub(super) fn write(self, reply: &mut ReplyWriter<'_>) {
        reply.bulk(b"kind");
        reply.bulk(if self == Self::Etcd { b"etcd" } else { b"native" });
    }
}

impl LockRow {
    pub(super) fn native(
        locks: &mut Locks<'_, '_>,
        name: Vec<u8>,
        (offset, most): (u64, usize),
        visibility: &KeyVisibility,
    ) -> Outcome<Self> {
        let parts = locks.queues().parts(&name, offset, most)?;
        let mut row =
            Self { kind: Kind::Native, name, totals: [0; 2], requests: Default::default() };
        for (side, LinePart { total, numbers }) in parts.into_iter().enumerate() {
            row.requests[side] = RequestRow::all(locks, &numbers, visibility)?;
            row.totals[side] = total - (numbers.len() - row.requests[side].len()) as u64;
        }
        Ok(row)
    }

    /// Begins a map, to which the caller adds `more` entries.
    pub(super) fn write(&self, more: usize, access: &Access, reply: &mut ReplyWriter<'_>) {
        reply.map(5 + more);
        reply.bulk(b"name");
        reply.bulk(&self.name);
        for (side, [count, list]) in
            [["holder-count", "holders"], ["waiter-count", "waiters"]].into_iter().enumerate()
        {
            reply_entry_number(count, self.totals[side], reply);
            reply.bulk(list.as_bytes());
            reply.array(self.requests[side].len());
            self.requests[side].iter().for_each(|it| it.write(access, reply));
        }
    }
}

impl RequestRow {
    /// The rows of the lock requests with these numbers, except those that have expired.
    pub(super) fn all(
        locks: &mut Locks<'_, '_>,
        numbers: &[u64],
        visibility: &KeyVisibility,
    ) -> Outcome<Vec<Self>> {
        let mut rows = Vec::new();
        for &number in numbers {
            let Some(claim) = locks.claims().get(number)? else { continue };
            if locks.claims().lasts(number, &claim)?
                && let Some(claim) = shown(&claim, visibility)
            {
                rows.push(Self {
                    owner: claim.owner.to_vec(),
                    user: claim.user,
                    token: claim.missing.is_none().then_some(number),
                    permits: (claim.permits != SHARED).then_some(claim.permits.into()),
                    session: claim.session,
                    age_ms: locks.scope.moment.now_ms().saturating_sub(claim.since_ms),
                    left_ms: left_ms(locks, &claim)?,
                    name_count: claim.names.len() as u64,
                    first_name: claim.names[0].to_vec(),
                    contender: None,
                });
            }
        }
        Ok(rows)
    }

    pub(super) fn write(&self, access: &Access, reply: &mut ReplyWriter<'_>) {
        let numbers = [
            ("token", self.token),
            ("permits", self.permits),
            ("session", self.session),
            ("age", Some(self.age_ms)),
            ("ttl", self.left_ms),
            ("name-count", Some(self.name_count)),
        ];
        reply.map(3 + numbers.len() + 2 * usize::from(self.contender.is_some()));
        reply.bulk(b"owner");
        reply.bulk(&self.owner);
        write_user(self.user, access, reply);
        for (name, number) in numbers {
            reply.bulk(name.as_bytes());
            reply_number(number, reply);
        }
        reply.bulk(b"first-name");
        reply.bulk(&self.first_name);
        if let Some((lease, revision)) = self.contender {
            reply.bulk(b"lease");
            reply.bulk(format!("{lease:016x}").as_bytes());
            reply_entry_number("revision", revision, reply);
        }
    }
}

/// Writes the entry `user`, which is nil if that user was deleted.
pub(super) fn write_user(user: User, access: &Access, reply: &mut ReplyWriter<'_>) {
    let name = match user {
        User::ANONYMOUS => Some(Account::DEFAULT_NAME),
        user => access.users.numbered(user).map(Account::name),
    };
    reply.bulk(b"user");
    reply_bytes(name.map(str::as_bytes), reply);
}
