//! The connections of a worker that receive pushes, and the pushes for other workers.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::Instant;

use crate::api::shared::Shared;
use crate::api::worker::{Bulletin, ConnectionId};
use crate::client::front::Front;
use crate::util::throttle::LogThrottle;

/// Lists the recipients of each kind of push, and keeps the node-wide counts of them up to date.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    /// Connections that have ever blocked, subscribed or tracked keys.
    bound: BTreeSet<ConnectionId>,
    monitors: BTreeSet<ConnectionId>,
    /// Connections in `WARLOCK WATCH`. Each change goes through them, so they are not copied.
    watchers: Arc<BTreeSet<ConnectionId>>,
    /// Connections that want maintenance notices.
    notified: BTreeSet<ConnectionId>,
    /// Pushes for the connections of all workers.
    bulletins: Vec<Bulletin>,
    dismissals: LogThrottle,
}

impl Subscribers {
    /// Adds a connection that the state machine is about to know of.
    pub(crate) fn bind(&mut self, id: ConnectionId, shared: &Shared) {
        self.bound.insert(id);
        shared.has_audience.store(true, Ordering::Relaxed);
    }

    pub(crate) fn set_monitor(&mut self, id: ConnectionId, is_monitor: bool, shared: &Shared) {
        if is_monitor && self.monitors.insert(id) {
            shared.counters.statistics.monitors.fetch_add(1, Ordering::Relaxed);
        } else if !is_monitor && self.monitors.remove(&id) {
            shared.counters.statistics.monitors.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Every batch that begins after this has added a watcher is described to it.
    pub(crate) fn set_watcher(&mut self, id: ConnectionId, is_watcher: bool, shared: &Shared) {
        let (watchers, count) =
            (Arc::make_mut(&mut self.watchers), &shared.counters.statistics.watchers);
        if is_watcher && watchers.insert(id) {
            count.fetch_add(1, Ordering::SeqCst);
        } else if !is_watcher && watchers.remove(&id) {
            count.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Starts maintenance notices for a connection that gets none.
    pub(crate) fn start_notices(&mut self, id: ConnectionId, shared: &Shared) {
        self.notified.insert(id);
        shared.notified.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn stop_notices(&mut self, id: ConnectionId, shared: &Shared) {
        if self.notified.remove(&id) {
            shared.notified.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Forgets a connection that has closed.
    pub(crate) fn remove(&mut self, id: ConnectionId, shared: &Shared) {
        self.bound.remove(&id);
        self.stop_notices(id, shared);
    }

    /// Queues a bulletin for all workers, including this one.
    pub(crate) fn broadcast(&mut self, bulletin: Bulletin) {
        self.bulletins.push(bulletin);
    }

    pub(super) fn take_bulletins(&mut self) -> Option<Vec<Bulletin>> {
        (!self.bulletins.is_empty()).then(|| mem::take(&mut self.bulletins))
    }

    /// Counts, and occasionally logs, a client that is closed because it would miss messages.
    pub(crate) fn note_dismissal(&mut self, client: u64, why: &str, front: &Front, now: Instant) {
        front.dismissed.fetch_add(1, Ordering::Relaxed);
        if self.dismissals.lasts(now) {
            tracing::warn!(
                client,
                reason = why,
                "closing a client connection that would miss messages"
            );
        }
    }

    pub(crate) const fn bound(&self) -> &BTreeSet<ConnectionId> {
        &self.bound
    }

    pub(crate) const fn monitors(&self) -> &BTreeSet<ConnectionId> {
        &self.monitors
    }

    pub(crate) fn watchers(&self) -> Arc<BTreeSet<ConnectionId>> {
        Arc::clone(&self.watchers)
    }

    pub(crate) const fn notified(&self) -> &BTreeSet<ConnectionId> {
        &self.notified
    }
}
