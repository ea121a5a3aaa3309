//! What the host can ask the applier about the state.

use warlock_data::base::deadline::Clock;
use warlock_data::base::limits::{ETCD_LEASED_MANY, ETCD_OUTAGE_US};
use warlock_data::log::entry::ConnectionId;
use warlock_keyspace::features::feeds;
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::clients::{Presence, Process};
use warlock_keyspace::keyspace::counts::{EtcdCounts, LockChange};
use warlock_keyspace::keyspace::reserve::Scarcity;
use warlock_keyspace::keyspace::state::State;

use super::Applier;

impl Applier {
    /// The slot of the batch that is being applied, or was last.
    #[must_use]
    pub const fn slot(&self) -> u64 {
        self.keyspace.state.slot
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

    /// The feature version in force.
    #[must_use]
    pub fn feature_version(&self) -> u32 {
        self.keyspace.shared.version().number()
    }

    /// Bytes that the data may take, if the log has set a limit.
    #[must_use]
    pub const fn memory_max(&self) -> Option<u64> {
        self.keyspace.state.memory_max
    }

    /// The limit that a master has last recorded. `CONFIG SET maxmemory` takes precedence.
    #[must_use]
    pub const fn master_memory_max(&self) -> Option<u64> {
        self.keyspace.state.master_memory_max
    }

    /// Whether the log has recorded that too many nodes are out of disk space or memory.
    #[must_use]
    pub const fn lacks_room(&self) -> bool {
        self.keyspace.state.shortage.is_some()
    }

    /// What the log has recorded that they are out of.
    #[must_use]
    pub fn scarcity(&self) -> Option<Scarcity> {
        self.keyspace.state.shortage.map(|shortage| shortage.scarcity)
    }

    /// Whether the data is still too large, so that the next batch continues to evict.
    #[must_use]
    pub const fn is_evicting(&self) -> bool {
        self.is_evicting
    }

    /// The nodes that have blocked or subscribed clients, or had some under this master.
    pub fn presences(&self) -> impl Iterator<Item = Presence> {
        self.keyspace.state.clients.presences()
    }

    /// The process of this replica, once it has applied a proposal of its own.
    #[must_use]
    pub const fn own_process(&self) -> Option<Process> {
        self.keyspace.state.clients.own()
    }

    /// The blocked connections of this process, in ascending order.
    #[must_use]
    pub fn own_blocked(&self) -> Vec<ConnectionId> {
        let clients = &self.keyspace.state.clients;
        let blocked = clients.own().into_iter().flat_map(|own| clients.blocked.clients(own.node));
        blocked.filter(|client| clients.is_own(*client)).map(|client| client.connection).collect()
    }

    /// Whether so many clients are blocked or subscribed, or so much work is left, that any batch
    /// may take long.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.keyspace.state.clients.is_crowded(self.locks.counts.waiting)
            || self.locks.is_behind
            || self.keyspace.state.quotas.is_counting()
    }

    /// Whether the last batch has left due keys, or work on locks, history or quotas, for
    /// the next one.
    #[must_use]
    pub const fn has_work_left(&self) -> bool {
        let State { etcd, clock, .. } = &self.keyspace.state;
        self.locks.is_behind
            || self.is_expiring
            || self.keyspace.state.quotas.is_counting()
            || matches!(etcd.due_us, Some(us) if us <= clock.log_time_us)
    }

    /// Whether a batch at this log time may delete many etcd keys at once, because a lease ends.
    #[must_use]
    pub fn may_end_large_lease(&self, log_time_us: u64) -> bool {
        self.keyspace.state.etcd.counts.leased_keys > ETCD_LEASED_MANY
            && self.locks.first_due_us.is_some_and(|us| us <= log_time_us)
    }

    /// Whether a batch at this log time may end an outage, after which many etcd leases restart.
    #[must_use]
    pub const fn may_restart_many_leases(&self, log_time_us: u64) -> bool {
        let State { etcd, clock, .. } = &self.keyspace.state;
        etcd.counts.leases > ETCD_LEASED_MANY
            && log_time_us.saturating_sub(clock.log_time_us) >= ETCD_OUTAGE_US
    }

    /// The size of the key space of the etcd API, as of the last batch.
    #[must_use]
    pub const fn etcd_counts(&self) -> EtcdCounts {
        self.keyspace.state.etcd.counts
    }

    /// What has happened to requests for locks in the last batch.
    #[must_use]
    pub fn lock_changes(&self) -> &[LockChange] {
        &self.keyspace.state.lock_tally.changes
    }

    /// Whether a lock or a session may end at about this log time, in microseconds.
    #[must_use]
    pub fn may_end_lease(&self, log_time_us: u64) -> bool {
        self.locks.may_reprieve(log_time_us)
    }

    /// The log time from which a batch ends locks or sessions, or goes on with that.
    pub(crate) const fn locks_due_us(&self) -> Option<u64> {
        self.locks.first_due_us
    }

    pub(crate) const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Whether any client is blocked.
    #[must_use]
    pub fn has_blocked(&self) -> bool {
        !self.keyspace.state.clients.blocked.is_empty()
    }
}
