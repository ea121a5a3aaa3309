//! The acceptor's side of the master lease.
//!
//! While a grant lasts, the acceptor promises no ballot of another node (L1). Grants are not
//! durable, so after a restart it is *silent*: it promises no new ballot for as long as a grant
//! could last (L2). The disk records how long that is, and no grant is longer than the record.

use crate::base::limits::LEASE_MAX;
use crate::base::{Ballot, Instant, NodeId, Span, Timing};

/// The reasons for which an acceptor refuses a higher ballot.
#[derive(Clone, Debug, Hash)]
pub(super) struct Grants {
    /// The ballot of the newest grant, and its end.
    grant: Option<(Ballot, Instant)>,
    silent_until: Option<Instant>,
    /// The longest grant that the silence after a restart would cover.
    recorded: Span,
    /// What the host is writing in its place.
    recording: Option<Span>,
    /// No grant of this process or an earlier one ends later, whether it was released or not.
    last_end: Option<Instant>,
}

impl Grants {
    /// `earlier` is the longest grant that an earlier process of this node may have made. The disk
    /// records the longer of that and the grant of `settings`.
    pub(super) fn new(now: Instant, earlier: Option<Span>, settings: &Timing) -> Self {
        let recorded = settings.grant().max(earlier.unwrap_or(Span::ZERO));
        let is_silent = earlier.is_some() && !mutant!(NoSilenceAfterRestart);
        let silent_until = is_silent.then(|| now.after(recorded));
        Self { grant: None, silent_until, recorded, recording: None, last_end: silent_until }
    }

    /// Grants the lease to `ballot` unless a higher ballot has it. Returns the timing of the grant,
    /// whose lease is that `asked` for, or as much of it as the disk records.
    pub(super) fn grant(
        &mut self,
        now: Instant,
        ballot: Ballot,
        asked: Option<Span>,
        settings: &Timing,
    ) -> Option<Timing> {
        let wanted = asked.map_or(*settings, |lease| settings.with_lease(lease.min(LEASE_MAX)));
        let limit = self.recording.map_or(self.recorded, |it| it.min(self.recorded));
        let timing = if mutant!(GrantBeyondRecord) { wanted } else { wanted.within_grant(limit) };
        // A master that names no length would take any grant for one of the settings.
        if self.granted_to(now) > Some(ballot) || (asked.is_none() && timing != wanted) {
            return None;
        }
        let span = if mutant!(LeaseWithoutMargin) { timing.lease() } else { timing.grant() };
        let running = self.grant.filter(|it| it.0 == ballot && !mutant!(ShorterGrantCutsLonger));
        let end = running.map_or(now, |(_, end)| end).max(now.after(span));
        self.grant = Some((ballot, end));
        self.last_end = self.last_end.max(Some(end));
        Some(timing)
    }

    /// Returns the length that the host must record, if grants of length `wanted` call for another
    /// record. A shorter record must still cover what is left of every grant.
    pub(super) fn plan_record(&mut self, now: Instant, wanted: Span) -> Option<Span> {
        let is_covered = self.last_end.is_none_or(|end| end <= now.after(wanted));
        let is_due = wanted > self.recorded || (wanted < self.recorded && is_covered);
        (is_due && self.recording.is_none()).then(|| *self.recording.insert(wanted))
    }

    pub(super) fn note_recorded(&mut self) {
        self.recorded = self.recording.take().unwrap_or(self.recorded);
    }

    pub(super) fn release(&mut self, ballot: Ballot) {
        self.grant.take_if(|(granted, _)| *granted == ballot);
    }

    /// Whether the higher `ballot` must not be promised now. A master may raise its own ballot,
    /// because that gives up the lease of the lower one.
    pub(super) fn excludes(&self, now: Instant, ballot: Ballot) -> bool {
        let overridden =
            |granted: Ballot| mutant!(HigherViewEndsGrant) && granted.view < ballot.view;
        let leased =
            self.granted_to(now).is_some_and(|it| it.node != ballot.node && !overridden(it));
        self.is_silent(now) || (leased && !mutant!(PromiseDuringGrant))
    }

    pub(super) fn granted_to(&self, now: Instant) -> Option<Ballot> {
        self.grant.filter(|&(_, end)| now < end).map(|(ballot, _)| ballot)
    }

    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.silent_until.is_some_and(|end| now < end)
    }

    /// The ends of the grant and of the silence. With a `holder`, only a grant to that node counts.
    pub(super) fn ends(&self, holder: Option<NodeId>) -> impl Iterator<Item = Instant> {
        let grant = self.grant.filter(|(ballot, _)| holder.is_none_or(|node| ballot.node == node));
        grant.map(|(_, end)| end).into_iter().chain(self.silent_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::View;

    const SETTINGS: Timing = Timing::DEFAULT;
    const MASTER: Ballot = Ballot { view: View::new(1), round: 1, node: NodeId::new(1) };
    const RIVAL: Ballot = Ballot { view: View::new(1), round: 2, node: NodeId::new(2) };

    const fn ms(milliseconds: u64) -> Span {
        Span::from_millis(milliseconds)
    }

    const fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(ms(milliseconds))
    }

    fn granted(grants: &mut Grants, now: u64, asked: u64) -> Option<Span> {
        grants.grant(at(now), MASTER, Some(ms(asked)), &SETTINGS).map(|it| it.lease())
    }

    #[test]
    fn a_longer_lease_is_granted_once_the_disk_records_it() {
        let mut grants = Grants::new(at(0), None, &SETTINGS);
        assert_eq!(grants.plan_record(at(0), SETTINGS.grant()), None);
        assert_eq!(grants.plan_record(at(0), ms(2100)), Some(ms(2100)));
        assert_eq!(grants.plan_record(at(0), ms(4200)), None, "one record at a time");
        assert_eq!(granted(&mut grants, 0, 2000), Some(ms(500)));
        grants.note_recorded();
        assert_eq!(granted(&mut grants, 0, 2000), Some(ms(2000)));
        assert_eq!(granted(&mut grants, 0, 4000), Some(ms(2000)));
    }

    #[test]
    fn a_shorter_grant_cuts_neither_a_longer_one_nor_its_record() {
        let mut grants = Grants::new(at(0), Some(ms(2100)), &SETTINGS);
        assert_eq!(grants.plan_record(at(0), ms(210)), None, "an earlier process has granted");
        assert_eq!(granted(&mut grants, 3000, 2000), Some(ms(2000)));
        assert_eq!(granted(&mut grants, 3100, 200), Some(ms(200)));
        assert!(grants.excludes(at(5099), RIVAL) && !grants.excludes(at(5100), RIVAL));
        grants.release(MASTER);
        assert_eq!(grants.plan_record(at(4889), ms(210)), None);
        assert_eq!(grants.plan_record(at(4890), ms(210)), Some(ms(210)));
        assert_eq!(granted(&mut grants, 4890, 2000), Some(ms(200)), "it may be written already");
        assert_eq!(grants.grant(at(4890), MASTER, None, &SETTINGS), None);
    }

    #[test]
    fn no_lease_is_longer_than_the_limit() {
        let mut grants = Grants::new(at(0), Some(ms(1_000_000)), &SETTINGS);
        assert_eq!(granted(&mut grants, 0, LEASE_MAX.millis()), Some(LEASE_MAX));
        assert_eq!(granted(&mut grants, 0, LEASE_MAX.millis() + 1), Some(LEASE_MAX));
    }
}
