//! Exchanges samples of reads with the peers, for eviction by use.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, LogTime, NodeId, Slot};

use super::Effect;
use super::health::Health;
use crate::api::notes::{Note, NoteKind};
use crate::api::shared::Shared;
use crate::apply::samples::Samples;
use crate::apply::samples::usage_sync::{self, LocalReplica};

#[derive(Debug)]
pub(super) struct UseExchange {
    shared: Arc<Shared>,
    pub(super) samples: Samples,
}

impl UseExchange {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, samples: Samples::default() }
    }

    /// Tells the other members of the reads that only this node has seen.
    pub(super) fn share(&mut self, now: Instant, health: &Health, out: &mut Vec<Effect>) {
        if self.shared.recovered.load(Ordering::Relaxed)
            && let Some(time) = self.shared.log_clock.at(now)
            && let Some(body) = self.samples.take(now, &self.shared.store, time.micros())
        {
            health.tell_peers(now, &Note { kind: NoteKind::Usage, body }, out);
        }
    }

    /// Takes in the samples of a peer. The next read of a key makes up for one that is left out.
    pub(super) fn merge(&self, now: Instant, samples: &[u8]) {
        let (store, time) = (&self.shared.store, self.shared.log_clock.at(now));
        drop(
            store
                .uses()
                .merge(samples, time.map_or_else(|| store.clock().log_time_us, LogTime::micros)),
        );
    }

    /// Goes on to learn of the uses that this node has missed, if the policy goes by them.
    pub(super) fn learn(
        &mut self,
        now: Instant,
        health: &Health,
        applied: Slot,
        out: &mut Vec<Effect>,
    ) {
        if self.shared.store.uses().evicts_by_use()
            && self.shared.recovered.load(Ordering::Relaxed)
            && let Some(time) = self.shared.log_clock.at(now)
        {
            let store = &self.shared.store;
            let local = LocalReplica { now, store, applied, log_time_us: time.micros() };
            self.samples.usage_sync.advance(&local, health.answering_peers(now), |to, body| {
                out.push(Effect::SendNote { to, note: Note { kind: NoteKind::UsageWanted, body } });
            });
        }
    }

    /// Answers a peer that learns.
    pub(super) fn recall(&self, to: NodeId, applied: Slot, request: &[u8], out: &mut Vec<Effect>) {
        if self.shared.recovered.load(Ordering::Relaxed)
            && let Some(body) = usage_sync::answer(&self.shared.store, applied, request)
        {
            out.push(Effect::SendNote { to, note: Note { kind: NoteKind::UsageRecalled, body } });
        }
    }
}
