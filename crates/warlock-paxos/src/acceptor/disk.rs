//! Counts the acceptor's writes until they are durable, and detects a slow or hung disk (P8).

use alloc::vec::Vec;

use crate::base::limits::PROBE_ROUNDS;
use crate::base::{Fault, Instant, Span};
use crate::role::{Output, Outputs};
use crate::wire::Record;

/// The source of every [`Output::Persist`], and of the fault that this node reports.
#[derive(Clone, Debug, Hash)]
pub(super) struct DiskMonitor {
    /// A sync that takes longer is a fault.
    limit: Span,
    outstanding: u64,
    /// Since when no outstanding persist has become durable.
    waiting_since: Option<Instant>,
    /// Since when every sync has exceeded the limit.
    slow_since: Option<Instant>,
    host_fault: Option<(Fault, Instant)>,
    /// When this process was last seen to run.
    running_at: Option<Instant>,
}

impl DiskMonitor {
    pub(super) const fn new(limit: Span) -> Self {
        Self {
            limit,
            outstanding: 0,
            waiting_since: None,
            slow_since: None,
            host_fault: None,
            running_at: None,
        }
    }

    /// Has the host write `record`, and carry out `then` once it is durable (P1).
    pub(super) fn persist(
        &mut self,
        now: Instant,
        record: Option<Record>,
        then: Vec<Output>,
        out: &mut Outputs,
    ) {
        self.discount_pause(now);
        self.outstanding += 1;
        self.waiting_since.get_or_insert(now);
        out.push(Output::Persist { record, then });
    }

    /// Probes an idle disk, whose hang would otherwise go unnoticed: periodically, and in every
    /// heartbeat `round` after it was slow.
    pub(super) fn probe(&mut self, now: Instant, round: u64, out: &mut Outputs) {
        if self.is_idle() && (self.slow_since.is_some() || round.is_multiple_of(PROBE_ROUNDS)) {
            self.persist(now, Some(Record::Probe), Vec::new(), out);
        }
    }

    pub(super) fn note_synced(&mut self, now: Instant, persists: u64) {
        self.discount_pause(now);
        self.outstanding -= persists;
        self.slow_since = self.overdue_since(now).map(|since| self.slow_since.unwrap_or(since));
        self.waiting_since = (!self.is_idle()).then_some(now);
    }

    /// Does not count against the disk the time in which this process did not run. A process that
    /// runs gets at least four heartbeats of its own within the limit, even if its disk hangs.
    pub(super) fn discount_pause(&mut self, now: Instant) {
        let gap = now.since(self.running_at.replace(now).unwrap_or(now));
        if gap.nanos() > self.limit.nanos() / 2 {
            self.waiting_since = self.waiting_since.map(|since| since.after(gap).min(now));
        }
    }

    pub(super) const fn set_limit(&mut self, limit: Span) {
        self.limit = limit;
    }

    pub(super) const fn note_host_fault(&mut self, fault: Option<(Fault, Instant)>) {
        self.host_fault = fault;
    }

    pub(super) const fn outstanding(&self) -> u64 {
        self.outstanding
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.outstanding == 0
    }

    /// This node's fault and how long it has lasted. A slow disk outranks what the host found.
    pub(super) fn fault(&self, now: Instant) -> Option<(Fault, Span)> {
        let slow = self.slow_since.or(self.overdue_since(now)).map(|since| (Fault::Disk, since));
        slow.or(self.host_fault).map(|(fault, since)| (fault, now.since(since)))
    }

    fn overdue_since(&self, now: Instant) -> Option<Instant> {
        self.waiting_since.filter(|&since| now.since(since) > self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(millis))
    }

    fn waiting() -> DiskMonitor {
        let mut disk = DiskMonitor::new(Span::from_millis(500));
        disk.persist(at(0), Some(Record::Probe), Vec::new(), &mut Vec::new());
        disk
    }

    #[test]
    fn a_pause_of_the_process_is_no_fault_of_the_disk() {
        let mut disk = waiting();
        disk.discount_pause(at(3_000));
        assert_eq!(disk.fault(at(3_000)), None);
        let mut disk = waiting();
        disk.note_synced(at(3_000), 1);
        assert_eq!(disk.fault(at(3_000)), None);
    }

    #[test]
    fn a_disk_that_hangs_after_a_pause_is_reported() {
        let mut disk = waiting();
        (3_000..=3_600).step_by(100).for_each(|millis| disk.discount_pause(at(millis)));
        assert_eq!(disk.fault(at(3_600)), Some((Fault::Disk, Span::from_millis(600))));
    }
}
