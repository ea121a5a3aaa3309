//! News from the host to all I/O workers.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Effect, answer_all};
use crate::api::shared::Shared;
use crate::api::worker::{Answer, Bulletin, ConnectionId, Maintenance};

#[derive(Debug)]
pub(super) struct Workers {
    count: usize,
    shared: Arc<Shared>,
    /// The version of the users that they were last told of.
    access_version: u64,
}

impl Workers {
    pub(super) fn new(count: usize, shared: Arc<Shared>) -> Self {
        Self { count, access_version: shared.store.security().version(), shared }
    }

    pub(super) fn interrupt(
        &self,
        reason: &'static str,
        parked: Vec<ConnectionId>,
        out: &mut Vec<Effect>,
    ) {
        let is_watched = self.shared.counters.statistics.is_watched();
        if is_watched || self.shared.has_audience.load(Ordering::Relaxed) {
            self.broadcast(vec![Bulletin::Interrupted { reason, parked }], out);
        }
    }

    pub(super) fn notify(&self, notice: Maintenance, out: &mut Vec<Effect>) {
        if self.shared.notified.load(Ordering::Relaxed) > 0 {
            self.broadcast(vec![Bulletin::Maintenance(notice)], out);
        }
    }

    /// Sends bulletins to every I/O worker.
    pub(super) fn broadcast(&self, bulletins: Vec<Bulletin>, out: &mut Vec<Effect>) {
        let bulletins: Arc<[Bulletin]> = bulletins.into();
        answer_all((0..self.count).map(|it| (it, Answer::Told(Arc::clone(&bulletins)))), out);
    }

    /// Has the workers judge all their connections again, if the users have changed (A4).
    pub(super) fn announce_access(&mut self, out: &mut Vec<Effect>) {
        let version = self.shared.store.security().version();
        if mem::replace(&mut self.access_version, version) != version {
            self.broadcast(vec![Bulletin::AccessChanged], out);
        }
    }
}
