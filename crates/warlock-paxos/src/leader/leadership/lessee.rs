//! What the master knows of one node that wants a read lease, and what it has granted (R2 to R4).

use super::punctuality::Punctuality;
use crate::base::{Ballot, Instant, Slot, Span, Timing};
use crate::wire::{Claim, Holding, ReadLease};

/// A request for a lease, as it arrived.
#[derive(Clone, Copy, Debug, Hash)]
struct Request {
    arrived: Instant,
    /// The master's newest heartbeat round at that time.
    round: u64,
}

/// An unbroken series of leases.
#[derive(Clone, Copy, Debug, Hash)]
struct Series {
    floor: Slot,
    /// No lease of the series outlasts this instant of the master's clock.
    end: Instant,
}

/// One process that asks one ballot for leases.
#[derive(Clone, Debug, Hash)]
pub(super) struct Lessee {
    boot: u64,
    /// The highest number in its claims. A claim below it has been overtaken.
    claimed: Option<u64>,
    /// The request with that number, unless it is withdrawn.
    request: Option<Request>,
    /// Every heartbeat round from this one on has named it.
    named_from: Option<u64>,
    series: Option<Series>,
    /// The slots below this one have been sent to it a second time, or need not be.
    repeated: Slot,
    pub(super) punctuality: Punctuality,
}

impl Lessee {
    pub(super) const fn new(boot: u64, punctuality: Punctuality) -> Self {
        let repeated = Slot::FIRST;
        Self {
            boot,
            claimed: None,
            request: None,
            named_from: None,
            series: None,
            repeated,
            punctuality,
        }
    }

    /// Returns whether `holding` counts. Another process of the node takes this one's place only
    /// when its lease is over, and never speaks for it (R6).
    pub(super) fn admit(&mut self, now: Instant, holding: &Holding) -> bool {
        if holding.boot != self.boot && !self.is_leased(now) {
            *self = Self::new(holding.boot, self.punctuality.restarted());
        }
        holding.boot == self.boot || mutant!(EarlierBootCounts)
    }

    /// Records a claim that arrives after heartbeat round `round` was sent. Returns whether it is a
    /// new request.
    pub(super) fn note_claim(&mut self, now: Instant, round: u64, claim: Claim) -> bool {
        match claim {
            Claim::Ask(number) if Some(number) > self.claimed => {
                (self.claimed, self.request) =
                    (Some(number), Some(Request { arrived: now, round }));
                return true;
            }
            Claim::Return(number) if Some(number) >= self.claimed => {
                (self.claimed, self.request, self.series) = (Some(number), None, None);
            }
            Claim::Ask(_) | Claim::Return(_) => {}
        }
        false
    }

    /// Records whether heartbeat round `round` names it.
    pub(super) fn note_named(&mut self, round: u64, is_named: bool) {
        self.named_from = is_named.then(|| self.named_from.unwrap_or(round));
    }

    /// Grants a lease within the master's, which a quorum granted in `round` until `end` (R3).
    /// `next_slot` is the first slot not yet proposed.
    ///
    /// No round counts that was sent after the request arrived, so a dead holder's lease ends
    /// within one lease period. A lease is not granted if it would end during the `round_trip`.
    pub(super) fn grant(
        &mut self,
        now: Instant,
        ballot: Ballot,
        (round, end): (u64, Instant),
        next_slot: Slot,
        round_trip: Span,
        timing: &Timing,
    ) -> Option<ReadLease> {
        let (request, asked) = self.request.zip(self.claimed)?;
        let is_named = self.named_from.is_some_and(|from| from <= round);
        if !(is_named || mutant!(UnnamedHolderGranted)) || round > request.round || now >= end {
            return None;
        }
        let span = match mutant!(ReadLeaseWithoutMargin) {
            false => timing.least_elsewhere(end.since(request.arrived)),
            true => end.since(request.arrived),
        };
        if span <= now.since(request.arrived).plus(round_trip) {
            return None;
        }
        let running = self.series.filter(|series| now < series.end);
        let Series { floor, end: before } = running.unwrap_or(Series { floor: next_slot, end });
        assert!(floor <= next_slot, "R4: the floor {floor} is above the next slot {next_slot}");
        self.series = Some(Series { floor, end: end.max(before) });
        Some(ReadLease { ballot, boot: self.boot, asked, span, floor })
    }

    /// Forgets a lease that has run out.
    pub(super) fn expire(&mut self, now: Instant) {
        self.series.take_if(|series| series.end <= now);
    }

    /// Returns the first slot to send again, now that all below `next_slot` will be.
    pub(super) fn repeat(&mut self, next_slot: Slot) -> Slot {
        core::mem::replace(&mut self.repeated, next_slot).max(self.punctuality.held())
    }

    /// Whether `slot` must not be applied for its sake (R4).
    pub(super) fn lacks(&self, now: Instant, slot: Slot) -> bool {
        self.series
            .is_some_and(|it| now < it.end && slot >= it.floor && slot >= self.punctuality.held())
    }

    /// Whether it has asked for a lease within `span`.
    pub(super) fn has_asked(&self, now: Instant, span: Span) -> bool {
        self.request.is_some_and(|request| now.since(request.arrived) < span)
    }

    pub(super) fn is_leased(&self, now: Instant) -> bool {
        self.lease_end().is_some_and(|end| now < end)
    }

    pub(super) fn lease_end(&self) -> Option<Instant> {
        self.series.map(|series| series.end)
    }

    pub(super) const fn boot(&self) -> u64 {
        self.boot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOOT: u64 = 7;

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    /// Round `n` is sent at `100 n` ms. The request with the number `n` arrives 25 ms later.
    fn ask(lessee: &mut Lessee, round: u64) {
        lessee.note_named(round, true);
        assert!(lessee.note_claim(at(100 * round + 25), round, Claim::Ask(round)));
    }

    fn grant(lessee: &mut Lessee, round: u64, next_slot: u64) -> Option<ReadLease> {
        let (now, lease) = (at(100 * round + 30), (round, at(100 * round + 475)));
        lessee.grant(now, Ballot::ZERO, lease, Slot::new(next_slot), Span::ZERO, &Timing::DEFAULT)
    }

    fn leased() -> Lessee {
        let mut lessee = Lessee::new(BOOT, Punctuality::NEW);
        ask(&mut lessee, 1);
        grant(&mut lessee, 1, 10).unwrap();
        lessee
    }

    #[test]
    fn a_read_lease_ends_before_the_masters_on_any_clock() {
        let mut lessee = Lessee::new(BOOT, Punctuality::NEW);
        ask(&mut lessee, 1);
        let span = grant(&mut lessee, 1, 10).unwrap().span;
        // The holder's clock is 5 % slow, and the master's 5 % fast.
        assert!(span.nanos() * 1050 <= Span::from_millis(450).nanos() * 950, "{span:?}");
        assert!(lessee.lacks(at(574), Slot::new(10)));
        assert!(!lessee.lacks(at(574), Slot::new(9)) && !lessee.lacks(at(575), Slot::new(10)));
    }

    #[test]
    fn a_read_lease_needs_a_round_that_names_the_holder_and_precedes_the_request() {
        let mut lessee = Lessee::new(BOOT, Punctuality::NEW);
        ask(&mut lessee, 2);
        assert_eq!(grant(&mut lessee, 1, 10), None);
        lessee.note_named(3, true);
        assert_eq!(grant(&mut lessee, 3, 10), None);
    }

    #[test]
    fn a_read_lease_keeps_its_floor_until_the_series_breaks() {
        let mut lessee = leased();
        ask(&mut lessee, 5);
        assert_eq!(grant(&mut lessee, 5, 20).unwrap().floor, Slot::new(10));
        ask(&mut lessee, 10);
        assert_eq!(grant(&mut lessee, 10, 30).unwrap().floor, Slot::new(30));
    }

    #[test]
    fn a_read_lease_is_returned_only_by_the_newest_claim() {
        let mut lessee = leased();
        lessee.note_claim(at(140), 1, Claim::Return(0));
        assert!(lessee.is_leased(at(140)));
        lessee.note_claim(at(150), 1, Claim::Return(1));
        assert!(!lessee.is_leased(at(150)));
        assert!(!lessee.note_claim(at(160), 1, Claim::Ask(1)), "a duplicate");
    }

    #[test]
    fn another_boot_waits_for_the_end_of_the_read_lease() {
        let mut lessee = leased();
        let held = Slot::new(99);
        let other = Holding { ballot: Ballot::ZERO, boot: BOOT + 1, held, claim: None };
        assert!(!lessee.admit(at(574), &other));
        assert!(lessee.admit(at(575), &other));
        assert_eq!(grant(&mut lessee, 1, 10), None);
    }

    #[test]
    fn no_read_lease_is_granted_that_would_end_on_its_way() {
        let mut lessee = Lessee::new(BOOT, Punctuality::NEW);
        ask(&mut lessee, 1);
        let (lease, far) = ((1, at(575)), Span::from_millis(400));
        let granted =
            lessee.grant(at(130), Ballot::ZERO, lease, Slot::FIRST, far, &Timing::DEFAULT);
        assert!(granted.is_none() && !lessee.is_leased(at(130)));
    }
}
