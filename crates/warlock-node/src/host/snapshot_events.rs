//! Dispatch for the results of the snapshot worker.

use warlock_paxos::{Instant, NodeId, SnapshotChunk};

use super::operating::answer;
use super::{Effect, Host, count};
use crate::api::roles::ToReplica;
use crate::snapshot::job::{Downloader, SnapshotEvent, no_snapshot};
use crate::snapshot::policy::LogUse;

impl Host {
    /// Handles the result of a step of the [`SnapshotWorker`](crate::SnapshotWorker).
    pub fn handle_snapshot_event(
        &mut self,
        now: Instant,
        event: SnapshotEvent,
        out: &mut Vec<Effect>,
    ) {
        if event.shows_read_progress() {
            out.extend(self.health.disk_reads.note_work(now, None).map(Effect::Acceptor));
        }
        match event {
            SnapshotEvent::Taken(slot) => self.saving().handle_taken(now, slot, out),
            SnapshotEvent::Failed(error) => {
                self.snapshots.policy.note_failed(now, &error, &self.shared);
                self.snapshots.write_backs.note_snapshot_failed();
                for (client, refusal) in self.snapshots.backups.refuse_waiting(&error) {
                    answer(client, Err(refusal), out);
                }
            }
            SnapshotEvent::WrittenBack { slot, failure } => {
                if self.snapshots.write_backs.note_end(now, slot, failure) {
                    self.snapshots.log.note_written_back(slot);
                    self.saving().truncate(now, LogUse::default(), out);
                    self.saving().consider_write_back(out);
                }
            }
            SnapshotEvent::Inexact => self.health.recompute("its memory is damaged", out),
            SnapshotEvent::Read(to, chunk) => self.saving().deliver(now, to, chunk, out),
            SnapshotEvent::Damaged { to, slot, error } => {
                tracing::error!(%slot, %error, "a snapshot is damaged: taking another");
                self.snapshots.policy.want();
                self.snapshots.log.note_damaged(slot);
                self.saving().deliver(now, to, no_snapshot(slot), out);
            }
            SnapshotEvent::LogRead { to: Downloader::Client(worker, id), from, batches } => {
                self.ship((worker, id), from, &batches, out);
            }
            SnapshotEvent::LogRead { to: Downloader::Peer(to), from, batches } => {
                let bytes = batches.iter().map(|batch| batch.as_bytes().len() as u64).sum();
                count(&self.shared.counters.log_sent_bytes, bytes);
                out.push(Effect::Replica(ToReplica::LogRead { to, from, batches }));
            }
            SnapshotEvent::OwnLogRead(from, batches) => {
                self.after_gap.note_read();
                out.push(Effect::Replica(ToReplica::OwnLogRead(from, batches)));
            }
            SnapshotEvent::Probed { is_good } => {
                out.extend(
                    self.health.disk_reads.note_work(now, Some(is_good)).map(Effect::Acceptor),
                );
            }
            SnapshotEvent::Alone { slot, is_good } => {
                if !is_good {
                    self.snapshots.policy.want();
                }
                out.extend(self.snapshots.log.note_kept_only(slot, is_good).map(Effect::Truncate));
            }
            SnapshotEvent::Written { slot, end } => {
                out.push(Effect::Replica(ToReplica::SnapshotWritten(slot, end)));
            }
            SnapshotEvent::Received { meta, restored } => self.install(now, &meta, *restored, out),
            SnapshotEvent::Refused(error) => {
                self.snapshots.transfers.note_refused(now, &error);
                out.push(Effect::Replica(ToReplica::SnapshotRefused));
            }
            SnapshotEvent::KeptForUndo(undo) => self.saving().publish_reach(&undo),
            SnapshotEvent::Reserved { wanted, held, undo } => {
                self.saving().publish_reach(&undo);
                if self.health.capacity.note_reserved(now, held < wanted) {
                    self.report_shortage(now, out);
                }
            }
        }
    }

    /// Records a part of a snapshot that goes to a peer. The owner calls this if it sends the part
    /// itself, without [`SnapshotEvent::Read`].
    pub fn note_sent(&mut self, to: NodeId, chunk: &SnapshotChunk) {
        self.saving().note_sent(to, chunk);
    }

    /// Whether this node would need its peers if its newest snapshot were damaged.
    #[must_use]
    pub fn hangs_by_one_snapshot(&self) -> bool {
        self.snapshots.log.lacks_fallback() || self.shared.store.backend().has_engine()
    }
}
