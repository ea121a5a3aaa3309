//! Probes whether the disk still answers reads. A healthy node reads nothing from it, so a failure
//! would otherwise go unnoticed until the next restart.

use std::mem;

use warlock_paxos::{Fault, Instant, Span};

use crate::api::roles::ToAcceptor;

/// The time between two probes.
const PAUSE: Span = Span::from_millis(10_000);

/// How long a probe may take while the snapshot worker makes no other progress.
const PATIENCE: Span = Span::from_millis(10_000);

/// Schedules the probes, and turns their results into fault reports.
#[derive(Debug, Default)]
pub(crate) struct DiskReads {
    /// When the last probe was started, and whether it was answered.
    last: Option<(Instant, bool)>,
    is_reported: bool,
    /// The last probe found no file: the data directory was removed.
    is_gone: bool,
}

impl DiskReads {
    /// Whether to start a probe now.
    pub(crate) fn start_probe(&mut self, now: Instant) -> bool {
        let is_due = self.last.is_none_or(|(at, answered)| answered && now.since(at) >= PAUSE);
        if is_due {
            self.last = Some((now, false));
        }
        is_due
    }

    /// Does not count a `pause` of this process against the disk.
    pub(crate) fn note_pause(&mut self, now: Instant, pause: Span) {
        self.last = self.last.map(|(at, answered)| (at.after(pause).min(now), answered));
    }

    /// Reports an overdue probe, once.
    pub(crate) fn overdue(&mut self, now: Instant) -> Option<ToAcceptor> {
        let (at, _) = self.last.filter(|(at, answered)| !answered && now.since(*at) > PATIENCE)?;
        let is_news = !mem::replace(&mut self.is_reported, true);
        is_news.then_some(ToAcceptor::Fault(Some((Fault::Reads, at))))
    }

    /// Records the `answer` to the probe, or with `None` the end of a job that was ahead of it.
    /// Returns a report if the fault has begun or ended.
    pub(crate) fn note_work(&mut self, now: Instant, answer: Option<bool>) -> Option<ToAcceptor> {
        if let Some((at, is_answered)) = &mut self.last
            && !*is_answered
        {
            (*at, *is_answered) = (if answer.is_some() { *at } else { now }, answer.is_some());
        }
        self.is_gone = !answer.unwrap_or(!self.is_gone);
        let is_news = mem::replace(&mut self.is_reported, self.is_gone) != self.is_gone;
        is_news.then_some(ToAcceptor::Fault(self.is_gone.then_some((Fault::Reads, now))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(1000 * seconds))
    }

    #[test]
    fn an_unanswered_probe_is_reported_once_and_so_is_its_end() {
        let mut reads = DiskReads::default();
        assert!(reads.start_probe(at(1)));
        assert!(reads.overdue(at(11)).is_none() && !reads.start_probe(at(11)));
        let report = reads.overdue(at(12));
        assert!(matches!(report, Some(ToAcceptor::Fault(Some((_, since)))) if since == at(1)));
        assert!(reads.overdue(at(13)).is_none() && !reads.start_probe(at(13)));
        assert!(matches!(reads.note_work(at(14), Some(true)), Some(ToAcceptor::Fault(None))));
        assert!(reads.start_probe(at(14)));
    }

    #[test]
    fn a_probe_that_waits_behind_other_work_is_no_fault() {
        let mut reads = DiskReads::default();
        assert!(reads.start_probe(at(1)));
        for now in (2..60).map(at) {
            assert!(reads.note_work(now, None).is_none());
            assert!(reads.overdue(now).is_none() && !reads.start_probe(now));
        }
        assert!(reads.overdue(at(70)).is_some());
    }

    #[test]
    fn a_pause_of_the_process_is_no_fault() {
        let mut reads = DiskReads::default();
        assert!(reads.start_probe(at(1)));
        reads.note_pause(at(31), Span::from_millis(30_000));
        assert!(reads.overdue(at(41)).is_none() && reads.overdue(at(42)).is_some());
    }

    #[test]
    fn a_removed_directory_is_a_fault_until_it_is_back() {
        let mut reads = DiskReads::default();
        assert!(matches!(reads.note_work(at(1), Some(false)), Some(ToAcceptor::Fault(Some(_)))));
        assert!(reads.note_work(at(2), None).is_none());
        assert!(reads.note_work(at(3), Some(false)).is_none());
        assert!(matches!(reads.note_work(at(4), Some(true)), Some(ToAcceptor::Fault(None))));
    }
}
