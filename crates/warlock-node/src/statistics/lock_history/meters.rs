//! Counts waits, holds and losses by user, for the metrics (H6).

use warlock_store::HoldEnd;
use warlock_store::access::Account;

use crate::limits::LOCK_METERS_MAX;
use crate::statistics::histogram::Distribution;

/// The label of all further users. No user's name has a space.
const OTHERS: &str = "other users";

/// What has happened to locks in the slots that this node applied while it served.
#[derive(Clone, Debug)]
pub struct Meters {
    /// `default`, the first other users that had locks, and then the rest as one.
    pub users: Vec<UserMeters>,
    /// How long the requests have waited that were not granted at once.
    pub waits: Distribution,
}

/// The locks of one user.
#[derive(Clone, Debug, Default)]
pub struct UserMeters {
    /// Its name.
    pub user: String,
    /// From the request to the grant.
    pub waits: Times,
    /// From the grant to the end.
    pub holds: Times,
    /// How many holds have had each of [`HoldEnd::ALL`].
    pub ends: [u64; HoldEnd::ALL.len()],
}

/// Durations in buckets that cost a few instructions.
#[derive(Clone, Debug, Default)]
pub struct Times {
    /// Those of at most 1, 4, 16 and so on milliseconds, and then all that are longer.
    pub counts: [u64; 15],
    /// Their sum.
    pub sum_ms: u64,
}

impl Default for Meters {
    fn default() -> Self {
        let default = UserMeters { user: Account::DEFAULT_NAME.into(), ..UserMeters::default() };
        Self { users: vec![default], waits: Distribution::default() }
    }
}

impl Meters {
    /// The place of the meters that count for a user.
    pub(super) fn place_of(&mut self, user: &str) -> usize {
        let find = |user: &str| self.users.iter().position(|it| it.user == user);
        let label = if self.users.len() < LOCK_METERS_MAX { user } else { OTHERS };
        find(user).or_else(|| find(label)).unwrap_or_else(|| {
            self.users.push(UserMeters { user: label.into(), ..UserMeters::default() });
            self.users.len() - 1
        })
    }

    /// How many requests got their locks.
    #[must_use]
    pub fn granted(&self) -> u64 {
        self.users.iter().flat_map(|it| it.waits.counts).sum()
    }

    /// How many holds have ended in this way.
    #[must_use]
    pub fn ended(&self, end: HoldEnd) -> u64 {
        self.users.iter().map(|it| it.ends[end as usize]).sum()
    }
}

impl Times {
    #[inline]
    pub(super) fn add(&mut self, ms: u64) {
        let bits = u64::BITS - ms.saturating_sub(1).leading_zeros();
        self.counts[(bits.div_ceil(2) as usize).min(self.counts.len() - 1)] += 1;
        self.sum_ms = self.sum_ms.saturating_add(ms);
    }
}
