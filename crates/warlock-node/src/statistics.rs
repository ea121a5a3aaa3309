//! What the workers and the state machine tell each other for `INFO`, `SLOWLOG` and `MONITOR`.

pub mod activity;
pub mod archives;
pub(crate) mod counters;
pub(crate) mod histogram;
pub mod history;
pub(crate) mod journal;
pub mod lock_history;
pub mod report;
pub(crate) mod tally;
pub(crate) mod totals;
pub(crate) mod turn;
pub mod users;
pub(crate) mod words;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Span;
use warlock_store::entry::ConnectionId;
use warlock_store::{Reader, Removals};

use self::tally::Tally;
use crate::limits::SLOW_COMMAND;

/// What the state machine needs to know in order to report on the commands of a chunk.
#[derive(Clone, Debug, Default)]
pub struct Remarks {
    /// Commands that take so long belong into the slow log; none without it.
    pub(crate) slow_from: Option<Span>,
    /// The addresses of the clients, while there is a monitor.
    pub(crate) peers: BTreeMap<ConnectionId, String>,
}

/// Whether the slow log needs even those commands timed that are always fast.
pub(crate) fn times_all(slow_from: Option<Span>) -> bool {
    slow_from.is_some_and(|least| least < SLOW_COMMAND)
}

/// What the commands of a worker have done in the state machine or the backing Redis. The worker
/// itself counts the calls and errors of those that it has sent.
#[derive(Debug, Default)]
pub(crate) struct CommandReport {
    pub(crate) tally: Tally,
    pub(crate) slow: Vec<SlowCommand>,
}

/// A command for the slow log.
#[derive(Debug)]
pub(crate) struct SlowCommand {
    pub(crate) connection: ConnectionId,
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) took: Span,
}

/// The part of a node's statistics that the host takes part in.
#[derive(Debug, Default)]
pub(crate) struct Statistics {
    /// Connections in `MONITOR`.
    pub(crate) monitors: AtomicU64,
    /// Connections in `WARLOCK WATCH`.
    pub(crate) watchers: AtomicU64,
    /// Snapshots that this node has begun to send to peers.
    pub(crate) snapshots_sent: AtomicU64,
    /// What the store had counted at the last reset; `None` while the log on disk is replayed.
    removed_before: Mutex<Option<Removals>>,
}

impl Statistics {
    #[inline]
    pub(crate) fn is_monitored(&self) -> bool {
        self.monitors.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.watchers.load(Ordering::SeqCst) > 0
    }

    /// Starts to count removals. An earlier process has counted those of the log on disk.
    pub(crate) fn note_recovered(&self, store: &Reader) {
        *self.removed_before.lock() = Some(store.statistics().removals);
    }

    pub(crate) fn reset(&self, store: &Reader) {
        self.snapshots_sent.store(0, Ordering::Relaxed);
        if let Some(before) = &mut *self.removed_before.lock() {
            *before = store.statistics().removals;
        }
    }

    /// The removals since the recovery or the last reset.
    pub(crate) fn removals(&self, store: &Reader) -> Removals {
        let before = *self.removed_before.lock();
        before.map(|before| store.statistics().removals.since(before)).unwrap_or_default()
    }
}
