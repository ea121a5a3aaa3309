//! Dispatch for eviction by use: samples of reads to the peers, and victims to the log.

use std::sync::atomic::Ordering;

use warlock_paxos::{Instant, LogTime, NodeId};
use warlock_store::Directive;

use super::{Effect, Host};
use crate::api::notes::{Note, NoteKind};
use crate::api::worker::Chunk;
use crate::apply::samples::usage_sync::{self, LocalReplica};

impl Host {
    /// Tells the other members of the reads that only this node has seen.
    pub(super) fn share_uses(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.shared.recovered.load(Ordering::Relaxed)
            && let Some(time) = self.shared.log_clock.at(now)
            && let Some(body) = self.samples.take(now, &self.shared.store, time.micros())
        {
            let note = Note { kind: NoteKind::Usage, body };
            let peers = self.overview.membership().others(self.node);
            let peers = peers.iter().filter(|peer| self.overview.answers(now, **peer));
            out.extend(peers.map(|peer| Effect::SendNote { to: *peer, note: note.clone() }));
        }
    }

    /// Takes in the samples of a peer. The next read of a key makes up for one that is left out.
    pub(super) fn merge_uses(&self, now: Instant, samples: &[u8]) {
        let (store, time) = (&self.shared.store, self.shared.log_clock.at(now));
        drop(store.merge_uses(samples, time.map_or_else(|| store.log_time_us(), LogTime::micros)));
    }

    /// Goes on to learn of the uses that this node has missed, if the policy goes by them.
    pub(super) fn learn_uses(&mut self, now: Instant, out: &mut Vec<Effect>) {
        if self.shared.store.evicts_by_use()
            && self.shared.recovered.load(Ordering::Relaxed)
            && let Some(time) = self.shared.log_clock.at(now)
        {
            let (store, applied) = (&self.shared.store, self.applied());
            let local = LocalReplica { now, store, applied, log_time_us: time.micros() };
            let peers = self.overview.membership().everyone().iter().copied();
            let peers =
                peers.filter(|peer| *peer != self.node && self.overview.answers(now, *peer));
            self.samples.usage_sync.advance(&local, peers, |to, body| {
                out.push(Effect::SendNote { to, note: Note { kind: NoteKind::UsageWanted, body } });
            });
        }
    }

    /// Answers a peer that learns.
    pub(super) fn recall_uses(&self, to: NodeId, request: &[u8], out: &mut Vec<Effect>) {
        if self.shared.recovered.load(Ordering::Relaxed)
            && let Some(body) = usage_sync::answer(&self.shared.store, self.applied(), request)
        {
            out.push(Effect::SendNote { to, note: Note { kind: NoteKind::UsageRecalled, body } });
        }
    }

    /// Follows a batch, after which the master may have chosen `victims`. They pass the commands
    /// that are held back, which would need their room.
    pub(super) fn continue_eviction(
        &mut self,
        now: Instant,
        victims: Option<Vec<u8>>,
        out: &mut Vec<Effect>,
    ) {
        if let Some(victims) = victims {
            let (chunk, patience) =
                (Chunk::of(Directive::Evict(&victims)), self.proposer.timeout());
            out.push(Effect::Replica(self.proposer.submit(chunk, now.after(patience))));
        }
        if self.shared.store.evicts_by_use() {
            self.share_uses(now, out);
            self.learn_uses(now, out);
        }
    }
}
