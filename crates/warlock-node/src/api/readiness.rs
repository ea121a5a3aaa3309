//! What the host tells its workers about requests that have to wait for the node itself.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use warlock_paxos::Instant;

/// The conditions under which a worker holds a request instead of running or refusing it.
#[derive(Debug, Default)]
pub struct Readiness {
    is_intact: AtomicBool,
    is_catching_up: AtomicBool,
    /// The time until which the node knows all pauses, in nanoseconds of the clock.
    pauses_known_until: KnownUntil,
}

/// A time that is unlimited by default, because a node without a host has no peers that could have
/// paused it.
#[derive(Debug)]
struct KnownUntil(AtomicU64);

impl Default for KnownUntil {
    fn default() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }
}

impl Readiness {
    pub(crate) fn set_intact(&self, is_intact: bool) {
        self.is_intact.store(is_intact, Ordering::Release);
    }

    pub(crate) fn set_catching_up(&self, is_catching_up: bool) {
        self.is_catching_up.store(is_catching_up, Ordering::Release);
    }

    /// Publishes until when the workers follow every pause of the cluster; `None` if they may not.
    pub(crate) fn set_pauses_known_until(&self, until: Option<Instant>) {
        self.pauses_known_until.0.store(until.map_or(0, Instant::nanos), Ordering::Release);
    }

    /// Whether the node has replayed its log, and its state is not known to be wrong.
    pub(crate) fn is_intact(&self) -> bool {
        self.is_intact.load(Ordering::Acquire)
    }

    /// Whether the node is on its way to the current state, and needs no operator to get there.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.is_catching_up.load(Ordering::Acquire)
    }

    /// Whether the workers follow every pause that the cluster has confirmed.
    pub(crate) fn knows_pauses(&self, now: Instant) -> bool {
        now.nanos() < self.pauses_known_until.0.load(Ordering::Acquire)
    }
}
