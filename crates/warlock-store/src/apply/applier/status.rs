//! What the host can ask the applier about the state.

use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::{ETCD_LEASED_MANY, ETCD_OUTAGE_US, LOCKS};
use warlock_keyspace::features::{etcd, feeds};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::clients::Clients;
use warlock_keyspace::keyspace::counts::EtcdCounts;
use warlock_keyspace::keyspace::locks::changes::{EtcdContender, LockChange};
use warlock_keyspace::keyspace::reserve::Scarcity;
use warlock_keyspace::keyspace::state::State;
use warlock_resp::RequestSpans;

use super::Applier;
use crate::commands::table::is_heavy;

/// What the state has after the last batch.
#[derive(Clone, Copy, Debug)]
pub struct Status<'a> {
    /// The feature version in force.
    pub feature_version: u32,
    /// The memory limit that a master has last recorded. `CONFIG SET maxmemory` takes precedence.
    pub master_memory_max: Option<u64>,
    /// What too many nodes are out of, as the log has recorded it.
    pub scarcity: Option<Scarcity>,
    /// The data is still too large, so the next batch continues to evict.
    pub is_evicting: bool,
    /// The next batch has due keys to remove, or work on locks, history or quotas.
    pub has_work_left: bool,
    /// There are locks or sessions.
    pub has_leases: bool,
    /// The size of the key space of the etcd API.
    pub etcd: &'a EtcdCounts,
    /// The clients that are blocked or subscribed, or have postponed entries.
    pub clients: &'a Clients,
}

/// What the last batch has done to locks.
#[derive(Clone, Copy, Debug)]
pub struct LockNews<'a> {
    /// The first slot that is not applied.
    pub next_slot: u64,
    /// The time of that batch.
    pub clock: Clock,
    /// The cluster has had a lock, a session or a lease.
    pub is_used: bool,
    /// In their order.
    pub changes: &'a [LockChange],
    /// The owners and names of those changes.
    pub words: &'a [u8],
}

impl Applier {
    /// What the last batch has done to locks.
    #[must_use]
    #[inline]
    pub fn lock_news(&self) -> LockNews<'_> {
        let State { lock_tally: tally, clock, .. } = &self.keyspace.state;
        let (changes, words, is_used) = (&tally.changes[..], &tally.words[..], tally.is_used());
        LockNews { next_slot: self.next_slot, clock: *clock, is_used, changes, words }
    }

    /// The holders and waiters of etcd's locks and elections. It looks at each key with a lease.
    #[must_use]
    pub fn etcd_contenders(&self) -> Vec<EtcdContender> {
        let has_leases = self.keyspace.state.etcd.counts.leased_keys > 0;
        if has_leases { etcd::all_contenders(&self.keyspace) } else { Vec::new() }
    }

    /// What the state has after the last batch.
    #[must_use]
    #[inline]
    pub fn status(&self) -> Status<'_> {
        let state = &self.keyspace.state;
        Status {
            feature_version: self.keyspace.shared.version().number(),
            master_memory_max: state.master_memory_max,
            scarcity: state.shortage.map(|shortage| shortage.scarcity),
            is_evicting: self.is_evicting,
            has_work_left: self.locks.is_behind
                || self.is_expiring
                || state.quotas.is_counting()
                || state.etcd.due_us.is_some_and(|us| us <= state.clock.log_time_us),
            has_leases: self.locks.may_reprieve(u64::MAX),
            etcd: &state.etcd.counts,
            clients: &state.clients,
        }
    }

    /// Whether a batch at this log time may take long, because of its commands or of the state.
    pub fn may_take_long<'p>(
        &self,
        time_us: u64,
        mut proposals: impl Iterator<Item = &'p [u8]>,
    ) -> bool {
        let State { clients, clock, etcd, quotas, .. } = &self.keyspace.state;
        let may_end_large_lease = etcd.counts.leased_keys > ETCD_LEASED_MANY
            && self.locks.first_due_us.is_some_and(|us| us <= time_us);
        let records = self.keyspace.state.stats.databases[LOCKS].keys;
        // After an outage, a batch may change the deadline of every lock, session and lease.
        let may_restart_many_leases = records.max(etcd.counts.leases) > ETCD_LEASED_MANY
            && time_us.saturating_sub(clock.log_time_us) >= ETCD_OUTAGE_US;
        let mut spans = RequestSpans::default();
        clients.is_crowded(self.locks.counts.waiting)
            || self.locks.is_behind
            || quotas.is_counting()
            || may_end_large_lease
            || may_restart_many_leases
            || proposals.any(|entries| is_heavy(entries, !clients.blocked.is_empty(), &mut spans))
    }

    /// When the next key, wait, lock or session ends, in microseconds since the Unix epoch; in the
    /// past while keys wait for their removal. A batch at or after this time makes it happen.
    #[must_use]
    pub fn next_deadline_us(&self) -> Option<u64> {
        let State { stats, clients, clock, quotas, .. } = &self.keyspace.state;
        let key = stats.first_deadline(*clock).map(|(deadline, ..)| clock.due_us(deadline));
        let pass = (self.is_evicting || quotas.is_counting()).then_some(clock.log_time_us);
        let feeds = feeds::next_deadline_us(&self.keyspace.state);
        let deadlines = [
            key,
            clients.next_deadline_us(self.keyspace.state.clock.log_time_us),
            self.locks.first_due_us,
            pass,
            self.keyspace.state.etcd.due_us,
            feeds,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// How many keys are due at this log time, with the date this far ahead of it.
    #[must_use]
    pub fn keys_due_at(&self, log_time_us: u64, date_ahead_us: i64) -> u64 {
        let clock = Clock { log_time_us, date_ahead_us };
        let stats = self.keyspace.state.stats.databases.iter();
        stats.map(|db_stats| db_stats.deadlines.due(clock) as u64).sum()
    }

    /// The log time from which a batch ends locks or sessions, or goes on with that.
    pub(crate) const fn locks_due_us(&self) -> Option<u64> {
        self.locks.first_due_us
    }

    pub(crate) const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }
}
