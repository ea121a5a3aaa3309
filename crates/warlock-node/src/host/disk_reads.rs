//! Whether the disk still answers reads. A node in good order needs none, so nobody would notice
//! before it has to start again.

use warlock_paxos::{Fault, Instant, Span};

use super::Effect;
use crate::api::roles::ToAcceptor;
use crate::snapshot::worker::{SnapshotEvent, SnapshotJob};

/// From one probe to the next.
const PAUSE: Span = Span::from_millis(10_000);

/// How long a read may take that waits behind all other work on snapshots.
const PATIENCE: Span = Span::from_millis(10_000);

/// The probes of a node.
#[derive(Debug, Default)]
pub(super) struct DiskReads {
    /// When the last probe was ordered, and whether it was answered.
    last: Option<(Instant, bool)>,
    is_told: bool,
    /// The last answer was that nothing is there: somebody has removed the directory.
    is_gone: bool,
}

impl DiskReads {
    /// Orders the next probe, or tells that the last one is not answered.
    pub(super) fn handle_tick(&mut self, now: Instant, out: &mut Vec<Effect>) {
        match self.last {
            Some((at, false)) if now.since(at) > PATIENCE && !self.is_told => {
                self.is_told = true;
                out.push(Effect::Acceptor(ToAcceptor::Fault(Some((Fault::Reads, at)))));
            }
            Some((at, true)) if now.since(at) < PAUSE => {}
            Some((_, false)) => {}
            None | Some((_, true)) => {
                self.last = Some((now, false));
                out.push(Effect::Snapshot(SnapshotJob::Probe));
            }
        }
    }

    /// Takes note of what the threads for snapshots did.
    pub(super) fn handle_event(
        &mut self,
        now: Instant,
        event: &SnapshotEvent,
        out: &mut Vec<Effect>,
    ) {
        match event {
            SnapshotEvent::Probed { is_good } => self.note_work(now, Some(*is_good), out),
            // What writes is done by another thread, and says nothing of reads.
            SnapshotEvent::Taken(_)
            | SnapshotEvent::Failed(_)
            | SnapshotEvent::WrittenBack { .. }
            | SnapshotEvent::Inexact
            | SnapshotEvent::Reserved { .. }
            | SnapshotEvent::Alone { .. } => {}
            SnapshotEvent::Read(..)
            | SnapshotEvent::Damaged { .. }
            | SnapshotEvent::LogRead { .. }
            | SnapshotEvent::Written { .. }
            | SnapshotEvent::Received { .. }
            | SnapshotEvent::Refused(_) => self.note_work(now, None, out),
        }
    }

    /// The disk did some work on snapshots: what was asked, which was there or not, or something
    /// before it.
    fn note_work(&mut self, now: Instant, answer: Option<bool>, out: &mut Vec<Effect>) {
        if let Some((at, is_answered)) = &mut self.last
            && !*is_answered
        {
            (*at, *is_answered) = (if answer.is_some() { *at } else { now }, answer.is_some());
        }
        self.is_gone = !answer.unwrap_or(!self.is_gone);
        if self.is_gone != self.is_told {
            self.is_told = self.is_gone;
            out.push(Effect::Acceptor(ToAcceptor::Fault(
                self.is_gone.then_some((Fault::Reads, now)),
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(1000 * seconds))
    }

    #[test]
    fn a_read_that_is_not_answered_is_told_once_and_its_end_too() {
        let (mut reads, mut out) = (DiskReads::default(), Vec::new());
        reads.handle_tick(at(1), &mut out);
        assert!(matches!(out.pop(), Some(Effect::Snapshot(SnapshotJob::Probe))));
        reads.handle_tick(at(11), &mut out);
        assert!(out.is_empty());
        reads.handle_tick(at(12), &mut out);
        reads.handle_tick(at(13), &mut out);
        assert!(
            matches!(out[..], [Effect::Acceptor(ToAcceptor::Fault(Some((Fault::Reads, since))))] if since == at(1))
        );
        out.clear();
        reads.note_work(at(14), Some(true), &mut out);
        assert!(matches!(out[..], [Effect::Acceptor(ToAcceptor::Fault(None))]));
        out.clear();
        reads.handle_tick(at(14), &mut out);
        assert!(matches!(out[..], [Effect::Snapshot(SnapshotJob::Probe)]));
    }

    #[test]
    fn a_read_that_waits_behind_other_work_is_no_fault() {
        let (mut reads, mut out) = (DiskReads::default(), Vec::new());
        reads.handle_tick(at(1), &mut out);
        out.clear();
        for second in 2..60 {
            reads.note_work(at(second), None, &mut out);
            reads.handle_tick(at(second), &mut out);
        }
        assert!(out.is_empty());
        reads.handle_tick(at(70), &mut out);
        assert!(matches!(out[..], [Effect::Acceptor(ToAcceptor::Fault(Some((Fault::Reads, _))))]));
    }

    #[test]
    fn a_directory_that_is_gone_is_told_until_it_is_back() {
        let (mut reads, mut out) = (DiskReads::default(), Vec::new());
        reads.note_work(at(1), Some(false), &mut out);
        assert!(matches!(out[..], [Effect::Acceptor(ToAcceptor::Fault(Some((Fault::Reads, _))))]));
        reads.note_work(at(2), None, &mut out);
        reads.note_work(at(3), Some(false), &mut out);
        assert_eq!(out.len(), 1);
        reads.note_work(at(4), Some(true), &mut out);
        assert!(matches!(out[..], [_, Effect::Acceptor(ToAcceptor::Fault(None))]));
    }
}
