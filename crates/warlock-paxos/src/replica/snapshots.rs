//! Receives a peer's snapshot, and continues the log after it (P5).

use super::Replica;
use crate::base::{Instant, LogTime, NodeId, Slot};
use crate::role::{Emit, Outputs, Tell};
use crate::wire::SnapshotChunk;

impl Replica {
    /// Handles a chunk of a snapshot.
    pub fn handle_snapshot_chunk(
        &mut self,
        now: Instant,
        from: NodeId,
        chunk: SnapshotChunk,
        out: &mut Outputs,
    ) {
        self.catch_up.handle_chunk(now, from, chunk, self.applied, out);
    }

    /// Handles the host's report that it has installed a snapshot of everything below `slot`.
    pub fn handle_snapshot_installed(
        &mut self,
        now: Instant,
        slot: Slot,
        log_time: LogTime,
        out: &mut Outputs,
    ) {
        assert!(slot > self.applied, "P5: snapshot {slot} is older than {}", self.applied);
        self.catch_up.handle_install_finished();
        self.applied = slot;
        self.log_time = log_time;
        self.log.restart_at(slot);
        self.accepted = self.accepted.split_off(&slot);
        self.chosen = self.chosen.split_off(&slot);
        self.submissions.handle_skipped(out);
        out.tell(Tell::Installed(slot));
        out.tell(Tell::Restored);
        out.tell(Tell::Applied { slot, log_time });
        // No later input is certain to come and release these.
        self.submissions.flush(now, self.mastership, slot, out);
        self.reads.release(slot, out);
        self.advance(now, out);
    }

    /// Handles the host's report that it has written the incoming snapshot up to byte `end`.
    pub fn handle_snapshot_written(&mut self, slot: Slot, end: u64, out: &mut Outputs) {
        self.catch_up.note_written(slot, end, out);
    }

    /// Handles the host's report that the received snapshot could not be installed.
    pub fn handle_snapshot_refused(&mut self) {
        self.catch_up.handle_install_refused();
    }
}
