//! Sizes the replies to a distant peer that catches up.
//!
//! The peer asks again when it has a reply, so the link is idle for one round trip per reply. The
//! replies therefore grow until they take a few round trips, and stay within the peer's patience.

use alloc::collections::BTreeMap;

use crate::base::limits::{FAR, FAR_LEARNED_BYTES, LEARNED_BYTES};
use crate::base::{Instant, NodeId, Slot, Span};

/// A reply that takes twice as long, after its round trip, is still awaited.
const TRANSFER_MAX: Span = Span::from_millis(180);

/// The bytes of batches that each distant peer gets in one `Learned`.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Portions(BTreeMap<NodeId, Asked>);

#[derive(Clone, Copy, Debug, Hash)]
struct Asked {
    at: Instant,
    from: Slot,
    bytes: usize,
}

impl Portions {
    /// Records that `peer` asks for the slots `from` one on. `is_behind`: it lacks more than the
    /// slots that are in flight anyway.
    pub(super) fn note_request(
        &mut self,
        now: Instant,
        (peer, round_trip): (NodeId, Span),
        from: Slot,
        is_behind: bool,
    ) {
        let last = self.0.remove(&peer);
        if round_trip < FAR || !is_behind {
            return;
        }
        let bytes = last.filter(|last| last.from < from).map_or(LEARNED_BYTES, |last| {
            match now.since(last.at.after(round_trip)) {
                took if took < TRANSFER_MAX => (2 * last.bytes).min(FAR_LEARNED_BYTES),
                took if took < TRANSFER_MAX.plus(TRANSFER_MAX) => last.bytes,
                _ => LEARNED_BYTES,
            }
        });
        self.0.insert(peer, Asked { at: now, from, bytes });
    }

    pub(super) fn bytes(&self, peer: NodeId) -> usize {
        self.0.get(&peer).map_or(LEARNED_BYTES, |asked| asked.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId::new(2);

    /// The portion after twenty requests over a link of so many bytes per millisecond.
    fn settled(round_trip_ms: u64, rate: u64, slots_per_reply: u64) -> usize {
        let (mut portions, mut now) = (Portions::default(), Instant::from_nanos(0));
        for number in 0..20 {
            let from = Slot::new(1 + number * slots_per_reply);
            portions.note_request(now, (PEER, Span::from_millis(round_trip_ms)), from, true);
            now = now.after(Span::from_millis(round_trip_ms + portions.bytes(PEER) as u64 / rate));
        }
        portions.bytes(PEER)
    }

    #[test]
    fn replies_grow_only_for_a_distant_peer_that_gets_on_over_a_fast_link() {
        assert_eq!(settled(80, 5_000, 1), 4 * LEARNED_BYTES);
        assert_eq!(settled(80, 125_000, 1), FAR_LEARNED_BYTES);
        assert_eq!(settled(80, 1_250, 1), LEARNED_BYTES);
        assert_eq!(settled(80, 125_000, 0), LEARNED_BYTES);
        assert_eq!(settled(1, 125_000, 1), LEARNED_BYTES);
    }
}
