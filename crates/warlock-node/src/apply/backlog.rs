//! Backpressure for a node whose disk or state machine is slower than the master's.
//!
//! First the node delays its votes. A master that needs them then proposes no more than this node
//! applies, and one that does not continues. If that does not help, the node drops messages with
//! content. Both are safe, because any network may delay and lose messages.

use warlock_paxos::{Message, Span};

use crate::limits::UNWRITTEN_BYTES_MAX;

/// Whether to accept a message while `waiting` bytes are unwritten or unapplied. Senders retry.
///
/// Catch-up gets half of the room, so that the node can still vote. A snapshot offer frees room.
#[must_use]
pub fn takes_in(message: &Message, waiting: usize) -> bool {
    if let Message::Learned(learned) = message {
        return learned.batches.is_empty() || waiting < UNWRITTEN_BYTES_MAX / 2;
    }
    !matches!(message, Message::P2a(_)) || waiting < UNWRITTEN_BYTES_MAX
}

/// For how long a node keeps a message back, if at all, while so many decided bytes are unapplied.
///
/// The delay grows quadratically: a brief pause costs clients little, and a quorum that stays
/// slow finds its pace long before it has to drop messages.
#[must_use]
pub fn vote_delay(message: &Message, unapplied: usize) -> Option<Span> {
    let steps = (unapplied.min(UNWRITTEN_BYTES_MAX) / STEP_BYTES) as u64;
    (steps > 0 && matches!(message, Message::P2b(_))).then(|| Span::from_millis(steps * steps))
}

/// Bytes per step of the delay. Its maximum, 256 ms, is below a master's default retry interval.
const STEP_BYTES: usize = UNWRITTEN_BYTES_MAX / 16;

#[cfg(test)]
mod tests {
    use warlock_paxos::{Ballot, Batch, FeatureVersion, Learned, LogTime, P2a, P2b, Slot, Stamp};

    use super::*;

    const SLOT: Slot = Slot::FIRST;

    #[test]
    fn a_node_that_catches_up_has_room_left_to_vote() {
        let batch = Batch::no_op(Stamp {
            log_time: LogTime::ZERO,
            seed: 0,
            feature_version: FeatureVersion::FIRST,
        });
        let missed =
            Learned { from: SLOT, batches: vec![batch.clone()], decided: SLOT, snapshot: None };
        let offer = Learned { batches: Vec::new(), snapshot: Some(SLOT), ..missed };
        let proposal = P2a { ballot: Ballot::ZERO, slot: SLOT, batch, decided: SLOT };
        let messages = [Message::Learned(missed), Message::P2a(proposal), Message::Learned(offer)];
        let taken = |waiting| messages.each_ref().map(|message| takes_in(message, waiting));
        assert_eq!(taken(UNWRITTEN_BYTES_MAX / 2 - 1), [true; 3]);
        assert_eq!(taken(UNWRITTEN_BYTES_MAX - 1), [false, true, true]);
        assert_eq!(taken(UNWRITTEN_BYTES_MAX), [false, false, true]);
    }

    #[test]
    fn a_vote_is_late_only_behind_megabytes_and_comes_in_any_case() {
        let (asked, promised) = (Ballot::ZERO, Ballot::ZERO);
        let vote = Message::P2b(P2b { asked, promised, slot: SLOT, held: SLOT });
        assert_eq!(vote_delay(&vote, STEP_BYTES - 1), None);
        assert_eq!(vote_delay(&vote, 4 * STEP_BYTES), Some(Span::from_millis(16)));
        assert_eq!(vote_delay(&vote, usize::MAX), Some(Span::from_millis(256)));
    }
}
