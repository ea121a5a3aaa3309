//! What `CONFIG SET` changes on one node, until it restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use warlock_paxos::Span;

use crate::client::limits::{Limits, TRACKED_MAX};

/// The limits in force, which begin as those of the settings, and the parameters that differ from
/// their initial values.
#[derive(Debug)]
pub struct Tuning {
    pub(crate) connections_max: Arc<AtomicUsize>,
    /// Zero without a limit.
    idle_nanos: AtomicU64,
    /// Tracked keys of all workers. Zero leaves each its own limit.
    tracked_max: AtomicUsize,
    changed: Mutex<BTreeMap<&'static str, Changed>>,
}

#[derive(Debug)]
struct Changed {
    initial: String,
    current: String,
}

impl Tuning {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            connections_max: Arc::new(AtomicUsize::new(limits.connections)),
            idle_nanos: AtomicU64::new(limits.idle.map_or(0, Span::nanos)),
            tracked_max: AtomicUsize::new(0),
            changed: Mutex::default(),
        }
    }

    pub(crate) fn set_connections_max(&self, connections: usize) {
        self.connections_max.store(connections, Ordering::Relaxed);
    }

    /// Zero removes the limit.
    pub(crate) fn set_idle_max(&self, idle: Span) {
        self.idle_nanos.store(idle.nanos(), Ordering::Relaxed);
    }

    pub(crate) fn set_tracked_max(&self, keys: usize) {
        self.tracked_max.store(keys, Ordering::Relaxed);
    }

    /// The keys that each of so many `workers` tracks at most.
    pub(crate) fn tracked_max(&self, workers: usize) -> usize {
        match self.tracked_max.load(Ordering::Relaxed) {
            0 => TRACKED_MAX,
            keys => keys.div_ceil(workers),
        }
    }

    /// Records that a parameter went from one value to another.
    pub(crate) fn note_change(&self, name: &'static str, before: String, current: String) {
        let mut changed = self.changed.lock();
        let initial = changed.remove(name).map_or(before, |it| it.initial);
        if initial != current {
            changed.insert(name, Changed { initial, current });
        }
    }

    /// What takes the place of [`Limits::connections`].
    #[must_use]
    pub fn connections_max(&self) -> usize {
        self.connections_max.load(Ordering::Relaxed)
    }

    /// What takes the place of [`Limits::idle`].
    #[must_use]
    pub fn idle_max(&self) -> Option<Span> {
        Some(self.idle_nanos.load(Ordering::Relaxed)).filter(|it| *it > 0).map(Span::from_nanos)
    }

    /// The value of a parameter, if it is not the initial one.
    pub(crate) fn changed_value(&self, name: &str) -> Option<String> {
        self.changed.lock().get(name).map(|it| it.current.clone())
    }

    /// The parameters that a restart would set back.
    pub(crate) fn changed_names(&self) -> Vec<&'static str> {
        self.changed.lock().keys().copied().collect()
    }
}

/// The least severe level that the node logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// Something failed, and the node or a client suffers from it.
    Error,
    /// Something is wrong, and the cluster copes.
    Warn,
    /// Changes that an operator wants to see.
    Info,
    /// Every decision of a role.
    Debug,
    /// Every message.
    Trace,
}
