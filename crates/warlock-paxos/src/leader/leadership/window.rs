//! Tracks the slots in flight, and limits how many there may be (W1).

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;

use super::pace::Pace;
use super::rest::Rest;
use crate::base::limits::{WINDOW_MAX, WINDOW_MIN};
use crate::base::{Instant, NodeId, Slot};

/// The slots that one ballot has proposed and that are not yet both chosen and applied.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Window {
    /// Consecutive slots, which end just before `next_slot`.
    in_flight: VecDeque<InFlight>,
    next_slot: Slot,
    /// The shortest recent round to a quorum. It rises by at most 1/64 per sample.
    round_nanos: Option<u64>,
    /// The moving average of local syncs, with weight 1/8 for the newest sample.
    sync_nanos: Option<u64>,
    pub(super) pace: Pace,
    pub(super) rest: Rest,
}

#[derive(Clone, Debug, Hash)]
struct InFlight {
    slot: Slot,
    proposed_at: Instant,
    /// The length of the batch.
    bytes: usize,
    /// A quorum accepted the slot under this ballot.
    chosen: bool,
    /// Other nodes whose clients wait for the slot.
    waiting: Vec<NodeId>,
}

impl Window {
    pub(super) fn new(next_slot: Slot) -> Self {
        let (in_flight, pace, rest) = (VecDeque::new(), Pace::default(), Rest::default());
        Self { in_flight, next_slot, round_nanos: None, sync_nanos: None, pace, rest }
    }

    /// Puts the next slot in flight and returns it.
    pub(super) fn open(&mut self, now: Instant, bytes: usize, waiting: Vec<NodeId>) -> Slot {
        let slot = self.next_slot;
        let is_new = self.in_flight.back().is_none_or(|last| last.slot < slot);
        assert!(is_new, "P3: {slot} is proposed twice under one ballot");
        self.in_flight.push_back(InFlight {
            slot,
            proposed_at: now,
            bytes,
            chosen: false,
            waiting,
        });
        self.next_slot = slot.next();
        slot
    }

    pub(super) fn note_chosen(&mut self, now: Instant, slot: Slot) {
        if let Some(flight) = self.in_flight.iter_mut().find(|it| it.slot == slot) {
            flight.chosen = true;
            let took = now.since(flight.proposed_at).nanos();
            self.round_nanos =
                Some(self.round_nanos.map_or(took, |least| took.min(least + least / 64)));
        }
    }

    /// Measures the local disk: the local acceptor has synced every slot below `held`.
    pub(super) fn note_own_sync(&mut self, now: Instant, held: Slot) {
        if let Some(flight) = self.in_flight.iter().rfind(|it| it.slot < held) {
            let took = now.since(flight.proposed_at).nanos();
            self.sync_nanos = Some(self.sync_nanos.map_or(took, |mean| mean - mean / 8 + took / 8));
        }
    }

    /// Removes the leading slots that are chosen and below `applied`. Returns their positions, and
    /// adds the nodes that wait for them to `waiting`.
    pub(super) fn complete(
        &mut self,
        now: Instant,
        applied: Slot,
        waiting: &mut BTreeSet<NodeId>,
    ) -> Range<u64> {
        let start = self.decided();
        let is_complete =
            |it: &mut InFlight| it.slot < applied && (it.chosen || mutant!(WindowByOthersProgress));
        while let Some(flight) = self.in_flight.pop_front_if(is_complete) {
            self.pace.note_round(now.since(flight.proposed_at));
            waiting.extend(flight.waiting);
        }
        let end = self.decided();
        let open = self.next_slot.distance_from(end);
        assert!(
            open == self.in_flight.len() as u64,
            "W1: the slots in flight from {end} have a gap"
        );
        start.position()..end.position()
    }

    /// Whether another slot may be put in flight.
    pub(super) fn has_room(&self) -> bool {
        self.next_slot.distance_from(self.decided()) < self.size()
    }

    /// Whether another slot may be put in flight, and its time has come.
    pub(super) fn admits(&mut self, now: Instant) -> bool {
        self.has_room()
            && !self.pace.awaits(now, self.rest.end())
            && self.pace.admits(now, self.in_flight.len() as u64)
    }

    /// The bytes after which a batch is full if slots are spread, while so many are `queued`.
    pub(super) fn batch_bytes(&self, queued: usize) -> Option<usize> {
        self.pace.batch_bytes(queued + self.in_flight.iter().map(|it| it.bytes).sum::<usize>())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// The first slot in flight, if it is chosen.
    pub(super) fn first_chosen(&self) -> Option<Slot> {
        self.in_flight.front().filter(|it| it.chosen).map(|it| it.slot)
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.in_flight.iter().map(|it| it.slot)
    }

    pub(crate) const fn next_slot(&self) -> Slot {
        self.next_slot
    }

    /// Every lower slot that this ballot proposed was chosen under it, and is applied. A slot that
    /// only another ballot decided does not count, for the window or for the watermark.
    pub(crate) fn decided(&self) -> Slot {
        self.in_flight.front().map_or(self.next_slot, |it| it.slot)
    }

    /// The slot after the last chosen one, ignoring gaps; only for the mutant `DecidedBeyondGap`.
    pub(super) fn past_last_chosen(&self) -> Slot {
        let last = self.in_flight.iter().rfind(|flight| flight.chosen);
        last.map_or_else(|| self.decided(), |flight| flight.slot.next())
    }

    /// The window is small on a LAN, where a further slot only splits batches. It grows when a
    /// round to a quorum takes much longer than a local sync. The shortest round counts, because
    /// longer ones waited for data, and a further slot would make that worse.
    fn size(&self) -> u64 {
        match (self.round_nanos, self.sync_nanos) {
            _ if self.pace.is_spreading() => WINDOW_MAX,
            (Some(round), Some(sync)) => (round / sync.max(1)).clamp(WINDOW_MIN, WINDOW_MAX),
            _ => WINDOW_MIN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(0);

    fn complete(window: &mut Window, applied: u64) -> Range<u64> {
        window.complete(NOW, Slot::new(applied), &mut BTreeSet::new())
    }

    #[test]
    fn the_window_counts_from_what_this_ballot_chose() {
        let mut window = Window::new(Slot::new(10));
        window.open(NOW, 0, Vec::new());
        assert!(window.has_room());
        window.open(NOW, 0, Vec::new());
        assert!(!window.has_room());
        // Both slots are applied because a later ballot decided them. That frees nothing.
        assert_eq!(complete(&mut window, 12), 10..10);
        assert!(!window.has_room());
        window.note_chosen(NOW, Slot::new(11));
        assert_eq!(complete(&mut window, 12), 10..10);
        window.note_chosen(NOW, Slot::new(10));
        assert_eq!(complete(&mut window, 11), 10..11);
        assert!(window.has_room());
        assert_eq!(complete(&mut window, 12), 11..12);
        assert_eq!(window.decided(), Slot::new(12));
    }

    #[test]
    fn the_window_grows_where_the_round_is_longer_than_the_sync() {
        let mut window = Window::new(Slot::new(10));
        let slot = window.open(NOW, 0, Vec::new());
        assert_eq!(window.size(), WINDOW_MIN);
        window.note_own_sync(Instant::from_nanos(1_000), slot.next());
        window.note_chosen(Instant::from_nanos(5_000), slot);
        assert_eq!(window.size(), 5);
        window.note_chosen(Instant::from_nanos(1_000_000), slot);
        assert_eq!(window.size(), 5, "one slow round changes nothing");
        for _ in 0..50 {
            window.note_chosen(Instant::from_nanos(1_000_000), slot);
        }
        assert_eq!(window.size(), WINDOW_MAX, "the network has become slower");
    }
}
