//! What a node knows about logins, on whichever port: who has failed, and how often it has denied.

use std::hint::black_box;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dashmap::DashMap;
use sha2::{Digest, Sha256};
use warlock_paxos::Instant;
use warlock_store::access::{Access, Account, Denial};

use crate::access::old_passwords::OldPasswords;
use crate::access::restrictions::Restrictions;
use crate::access::throttle::{Attempt, Failures, Patience, Wait};
use crate::limits::{FAILED_LOGINS_KEPT, FAILURES_MAX, MASTER_AWAITED};

/// Checks passwords, slows down those who guess them (A8), and counts denials.
#[derive(Debug, Default)]
pub struct Logins {
    failures: DashMap<Source, Failures>,
    /// When old failures were last removed, in nanoseconds of the clock.
    swept: AtomicU64,
    /// By [`DenialKind`].
    denials: [AtomicU64; DenialKind::ALL.len()],
    knows_users: AtomicBool,
    /// Until when a master that was lost is expected back, in nanoseconds of the clock.
    master_awaited: AtomicU64,
    pub(crate) restrictions: Restrictions,
    pub(crate) old_passwords: OldPasswords,
}

/// The outcome of an attempt to log in.
#[derive(Clone, Copy, Debug)]
pub enum LoginVerdict<'a> {
    /// The password is one of this user, who is enabled.
    Accepted(&'a Account),
    /// The password is wrong, or the user is off or unknown.
    Refused,
    /// The address has failed too often with this name. It must not learn anything before the end
    /// of this wait.
    Withheld(Wait),
}

/// What a client was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialKind {
    /// A login.
    Login,
    /// A command.
    Command,
    /// A key.
    Key,
    /// A channel.
    Channel,
    /// A database.
    Database,
}

/// Whose failures are counted together. The wider kinds are used only while the table is full, so
/// that nobody escapes the limit by filling it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Source {
    /// An address, and the SHA-256 of the name that it tries.
    Name(IpAddr, [u8; 32]),
    Address(IpAddr),
    Anybody,
}

impl Logins {
    /// Those of a node that has started with these restrictions in its log.
    pub(crate) fn new(restrictions: Restrictions, has_state: bool) -> Self {
        Self { restrictions, knows_users: has_state.into(), ..Self::default() }
    }

    /// Judges the attempt of `address` to log in as `name`. It never waits.
    pub fn check<'a>(
        &self,
        access: &'a Access,
        address: IpAddr,
        (name, password): (&[u8], &[u8]),
        patience: Patience,
        now: Instant,
    ) -> LoginVerdict<'a> {
        // An unknown name must take as long as a known one.
        let account = access.users.named(name).filter(|account| account.is_enabled());
        if account.is_none() {
            black_box(Sha256::digest(password));
        }
        let account = account.filter(|account| account.accepts(password));
        let source = self.source(address.to_canonical(), name, now);
        let digest =
            Sha256::new_with_prefix(name).chain_update([0]).chain_update(password).finalize();
        let digest = u64::from_le_bytes(*digest.first_chunk().expect("it has 32 bytes"));
        let attempt = Attempt { digest, is_right: account.is_some(), patience };
        let withheld = match account {
            Some(_) => {
                self.failures.get_mut(&source).and_then(|mut it| it.admit(attempt, now).err())
            }
            // Without users there is nothing to guess.
            None if !access.has_users() => None,
            None => {
                self.failures.entry(source).or_insert(Failures::none(now)).admit(attempt, now).err()
            }
        };
        match (withheld, account) {
            (Some(wait), _) => LoginVerdict::Withheld(wait),
            (None, Some(account)) => LoginVerdict::Accepted(account),
            (None, None) => {
                self.count(DenialKind::Login);
                LoginVerdict::Refused
            }
        }
    }

    pub(crate) fn count(&self, kind: DenialKind) {
        self.denials[kind as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn reset_counts(&self) {
        self.denials.iter().for_each(|count| count.store(0, Ordering::Relaxed));
    }

    /// Records that the local state has been the cluster's state at some moment.
    pub(crate) fn note_users_known(&self) {
        self.knows_users.store(true, Ordering::Release);
    }

    pub(crate) fn note_master_lost(&self, now: Instant) {
        self.master_awaited.store(now.after(MASTER_AWAITED).nanos(), Ordering::Release);
    }

    /// Whether the node has lost its master only just now.
    pub(crate) fn awaits_master(&self, now: Instant) -> bool {
        now.nanos() < self.master_awaited.load(Ordering::Acquire)
    }

    /// Whether the node has learned the users of its cluster. Until then, a state without users may
    /// be one from before they were made.
    #[must_use]
    pub fn knows_users(&self) -> bool {
        self.knows_users.load(Ordering::Acquire)
    }

    /// How often this was denied since the start, or since `CONFIG RESETSTAT`.
    #[must_use]
    pub fn denied(&self, kind: DenialKind) -> u64 {
        self.denials[kind as usize].load(Ordering::Relaxed)
    }

    /// The narrowest source that is in the table, or for which it has room.
    fn source(&self, address: IpAddr, name: &[u8], now: Instant) -> Source {
        let swept = Instant::from_nanos(self.swept.load(Ordering::Relaxed));
        if now.since(swept) >= FAILED_LOGINS_KEPT {
            self.swept.store(now.nanos(), Ordering::Relaxed);
            self.failures.retain(|_, failures| !failures.is_old(now));
        }
        let length = self.failures.len();
        let by_name = Source::Name(address, Sha256::digest(name).into());
        [(by_name, FAILURES_MAX / 2), (Source::Address(address), FAILURES_MAX - 1)]
            .into_iter()
            .find(|(source, room)| length < *room || self.failures.contains_key(source))
            .map_or(Source::Anybody, |(source, _)| source)
    }
}

impl DenialKind {
    /// All kinds, in the order of `INFO`.
    pub const ALL: [Self; 5] =
        [Self::Login, Self::Command, Self::Key, Self::Channel, Self::Database];

    /// The kind of a denial, and what was denied. A missing login is not recorded, as in Redis.
    pub(crate) fn of(denial: &Denial) -> Option<(Self, Vec<u8>)> {
        match denial {
            Denial::NoLogin => None,
            Denial::Command(name) => Some((Self::Command, name.as_bytes().to_vec())),
            Denial::Key(key) => Some((Self::Key, key.clone())),
            Denial::Channel(channel) => Some((Self::Channel, channel.clone())),
            Denial::Database(number) => Some((Self::Database, number.to_string().into_bytes())),
        }
    }

    /// The `reason` in `ACL LOG` and in the metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Login => "auth",
            Self::Command => "command",
            Self::Key => "key",
            Self::Channel => "channel",
            Self::Database => "database",
        }
    }

    /// The name of its counter in `INFO`.
    pub(crate) const fn counter(self) -> &'static str {
        match self {
            Self::Login => "acl_access_denied_auth",
            Self::Command => "acl_access_denied_cmd",
            Self::Key => "acl_access_denied_key",
            Self::Channel => "acl_access_denied_channel",
            Self::Database => "acl_access_denied_db",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const NOW: Instant = Instant::from_nanos(1);

    fn fail(logins: &Logins, address: usize, name: &str, now: Instant) -> Source {
        let address = Ipv4Addr::from_bits(u32::try_from(address).unwrap()).into();
        let source = logins.source(address, name.as_bytes(), now);
        logins.failures.insert(source, Failures::none(now));
        source
    }

    #[test]
    fn a_full_table_counts_by_address_then_everybody_together_and_forgets_nobody() {
        let logins = Logins::default();
        let first = fail(&logins, 0, "admin", NOW);
        for name in 1..FAILURES_MAX / 2 {
            assert!(matches!(fail(&logins, 0, &name.to_string(), NOW), Source::Name(..)));
        }
        for address in 0..FAILURES_MAX / 2 - 1 {
            assert!(matches!(fail(&logins, address, "other", NOW), Source::Address(_)));
        }
        assert_eq!(fail(&logins, FAILURES_MAX, "other", NOW), Source::Anybody);
        assert_eq!(fail(&logins, 0, "admin", NOW), first);
        assert_eq!(logins.failures.len(), FAILURES_MAX);
        assert!(matches!(fail(&logins, 1, "x", NOW.after(FAILED_LOGINS_KEPT)), Source::Name(..)));
        assert_eq!(logins.failures.len(), 1);
    }
}
