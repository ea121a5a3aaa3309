//! The two threads of a node that touch its disk: one appends and syncs the log, one reads and
//! writes snapshots. Their work takes time, and a kill may come in the middle of it.

use warlock_node::assembly::{self, Embedder};
use warlock_node::limits::SNAPSHOT_REST;
use warlock_node::{SnapshotEvent, SnapshotJob};
use warlock_paxos::{Output, Record, Slot};
use warlock_wal::WalError;

use super::super::World;
use super::super::profile::MILLISECOND;
use super::super::queue::{Event, NodeIndex};
use super::Process;

/// How many leases a log may hang under a master: one until it is noticed, and room for wrong
/// clocks and late timers.
const STUCK_LEASES: u64 = 3;

/// How long a log that finds no room waits before it looks again.
const ROOM_LOOK: u64 = 100 * MILLISECOND;

/// Work for the log thread.
#[derive(Debug)]
pub(in super::super) enum LogOp {
    /// Make the record durable, then carry out what waits for it.
    Persist { record: Option<Record>, then: Vec<Output> },
    /// Drop files that hold only slots below this one.
    Truncate(Slot),
}

impl Process {
    /// Whether nothing waits for the disk.
    fn is_synced(&self) -> bool {
        self.log.is_empty() && self.syncing.is_empty()
    }

    /// Bytes of content that wait for the disk.
    pub(in super::super) fn unwritten(&self) -> usize {
        let records = self.log.iter().chain(&self.syncing).filter_map(|op| match op {
            LogOp::Persist { record, .. } => record.as_ref(),
            LogOp::Truncate(_) => None,
        });
        records.map(Record::content_bytes).sum()
    }

    /// Does what the log thread does with one group of writes: one write, one sync. Says whether
    /// there was anything to write. If the disk was full, it goes on where it was.
    fn write_group(&mut self) -> Result<bool, WalError> {
        let before = self.wal.stats().syncs;
        for op in self.syncing.iter().skip(self.appended) {
            match op {
                LogOp::Persist { record: Some(record), .. } => self.wal.append(record),
                LogOp::Persist { record: None, .. } => {}
                LogOp::Truncate(slot) => self.wal.cover_below(*slot),
            }
            self.appended += 1;
        }
        self.wal.sync()?;
        let covered = self.syncing.iter().filter_map(|op| match op {
            LogOp::Truncate(slot) => Some(*slot),
            LogOp::Persist { .. } => None,
        });
        if let Some(slot) = covered.max() {
            self.wal.truncate_below(slot)?;
        }
        self.appended = 0;
        Ok(self.wal.stats().syncs > before)
    }
}

impl World {
    /// Queues work for the log thread. What needs no record and waits for none is done at once.
    pub(super) fn write_log(&mut self, index: NodeIndex, op: LogOp) {
        let now = self.now(index).boot;
        let Some(process) = &mut self.nodes[index].process else { return };
        match op {
            LogOp::Persist { record: None, then } if process.is_synced() => {
                process.node.persisted(now, then);
                return;
            }
            LogOp::Persist { record: Some(record), then } => {
                process.ballot = assembly::highest_ballot(process.ballot, &record);
                self.trace_record(index, &record);
                self.queue_log(index, LogOp::Persist { record: Some(record), then });
            }
            op @ (LogOp::Persist { .. } | LogOp::Truncate(_)) => self.queue_log(index, op),
        }
        self.sync_soon(index);
    }

    fn queue_log(&mut self, index: NodeIndex, op: LogOp) {
        let Some(process) = &mut self.nodes[index].process else { return };
        process.log.push_back(op);
    }

    /// Lets the log thread take everything that queued, if it is idle.
    fn sync_soon(&mut self, index: NodeIndex) {
        let (time, start) = (self.time, self.nodes[index].start);
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return };
        if !process.syncing.is_empty() || process.log.is_empty() {
            return;
        }
        process.syncing.extend(process.log.drain(..));
        process.syncing_since = time;
        let at = node.disk_latency.draw_end(time, &mut self.random);
        self.queue.push(at, Event::LogDone { node: index, start });
    }

    /// The log thread has done its group: what waited for it follows.
    pub(in super::super) fn log_done(&mut self, index: NodeIndex) {
        if let Some(stall) = self.nodes[index].disk_latency.stall(self.time) {
            let start = self.nodes[index].start;
            self.queue.push(stall, Event::LogDone { node: index, start });
            return;
        }
        self.observe_stuck_disk(index);
        let now = self.now(index).boot;
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return };
        let removed = process.wal.stats().segments_removed;
        let records = match process.write_group() {
            Ok(records) => records,
            Err(WalError::Full(_)) => {
                self.counters.log_without_room += 1;
                // What is behind may make room.
                process.syncing.extend(process.log.drain(..));
                let start = node.start;
                let at = self.time + ROOM_LOOK;
                self.queue.push(at, Event::LogDone { node: index, start });
                return;
            }
            Err(_) => {
                self.stop_by_disk(index);
                return;
            }
        };
        if records {
            node.trust.syncs_since_damage += 1;
        }
        self.counters.segments_removed += process.wal.stats().segments_removed - removed;
        for op in std::mem::take(&mut process.syncing) {
            if let LogOp::Persist { record, then } = op {
                self.observe_durable(index, record.as_ref());
                let Some(process) = &mut self.nodes[index].process else { return };
                record.iter().for_each(|record| process.starts.own_memory().note(record));
                process.node.persisted(now, then);
            }
        }
        self.settle(index);
        self.sync_soon(index);
    }

    /// For how long the log of a node has hung with something that is to be answered, if it has for
    /// longer than anybody may take to notice.
    pub(in super::super) fn hung_for(&self, index: NodeIndex) -> Option<u64> {
        let process = self.nodes[index].process.as_ref()?;
        let mut ops = process.syncing.iter();
        let is_answer_waiting = ops.any(|op| matches!(op, LogOp::Persist { .. }));
        let stuck = self.time - process.syncing_since;
        let counts = is_answer_waiting && stuck > STUCK_LEASES * self.longest_lease().nanos();
        counts.then_some(stuck)
    }

    /// A disk that hangs ends the mastership (P8): the others could go on without this node.
    fn observe_stuck_disk(&mut self, index: NodeIndex) {
        let id = self.nodes[index].id;
        let Some(stuck) = self.hung_for(index) else { return };
        let Some(process) = &self.nodes[index].process else { return };
        let Some(ballot) = process.node.leader.leads() else {
            self.counters.follower_hung += 1;
            return;
        };
        let millis = stuck / MILLISECOND;
        let sentence = format!("{id} leads with {ballot}, but its log has hung for {millis} ms");
        self.violate("stuck disks", &[id], sentence);
    }

    /// Gives work to the snapshot thread.
    pub(super) fn order(&mut self, index: NodeIndex, job: SnapshotJob) {
        let Some(process) = &mut self.nodes[index].process else { return };
        process.desk.give(job);
        if process.desk_at.is_none() {
            self.begin_step(index);
        }
    }

    /// The snapshot thread makes a step, which takes a while: meanwhile everything else goes on.
    fn begin_step(&mut self, index: NodeIndex) {
        let (time, start) = (self.time, self.nodes[index].start);
        let node = &mut self.nodes[index];
        let at = node.disk_latency.draw_end(time, &mut self.random);
        let Some(process) = &mut node.process else { return };
        process.desk_at = Some(at);
        self.queue.push(at, Event::JobDone { node: index, start });
    }

    /// Has the disk finish at once what it is doing.
    pub(in super::super) fn finish_io(&mut self, index: NodeIndex) {
        let (time, start) = (self.time, self.nodes[index].start);
        let Some(process) = &mut self.nodes[index].process else { return };
        if !process.syncing.is_empty() {
            self.queue.push(time, Event::LogDone { node: index, start });
        }
        if !process.desk.is_idle() {
            process.desk_at = Some(time);
            self.queue.push(time, Event::JobDone { node: index, start });
        }
    }

    /// A snapshot could not be written, and the next is not tried at once. Who needs one of a node
    /// with an engine waits for that, so any master counts as known from then on only.
    fn observe_unwritten(&mut self, index: NodeIndex, error: &str) {
        self.trace_node(index, || format!("cannot write a snapshot: {error}"));
        if self.profile.has_backends {
            self.rest_end = self.time + SNAPSHOT_REST.nanos();
        }
    }

    /// The snapshot thread has made a step.
    pub(in super::super) fn job_done(&mut self, index: NodeIndex) {
        let time = self.time;
        let Some(process) = &mut self.nodes[index].process else { return };
        // Of several events for one step, the first counts.
        if process.desk_at.is_none_or(|at| at > time) {
            return;
        }
        process.desk_at = None;
        if let Some(event) = process.desk.step() {
            if let SnapshotEvent::Failed(error) = &event {
                self.observe_unwritten(index, error);
            }
            let mut node = self.embedded(index);
            node.with_host(|host, now, out| host.handle_snapshot_event(now, event, out));
        }
        self.settle(index);
        let Some(process) = &self.nodes[index].process else { return };
        if !process.desk.is_idle() && process.desk_at.is_none() {
            self.begin_step(index);
        }
    }

    /// Has the disk stop in the middle of what the threads are doing, if they do anything. Says
    /// whether it did.
    pub(in super::super) fn crash_in_io(&mut self, index: NodeIndex) -> bool {
        let steps = self.random.between(1, 5);
        let node = &mut self.nodes[index];
        let Some(process) = &mut node.process else { return false };
        if !process.syncing.is_empty() {
            node.disk.crash_at(node.disk.steps() + steps);
            // Fails where the power went, which is the point; the process is gone anyway.
            let _ = process.write_group();
        } else if !process.desk.is_idle() {
            node.disk.crash_at(node.disk.steps() + steps);
            while !process.desk.is_idle() && !node.disk.is_crashed() {
                let _ = process.desk.step();
            }
        } else {
            return false;
        }
        node.disk.is_crashed()
    }
}
