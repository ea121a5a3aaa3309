//! Queues proposals until they get a slot, and takes each one at most once and in order.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::base::limits::QUEUE_BYTES_MAX;
use crate::base::{Incarnation, NodeId, Origin};
use crate::wire::{Proposal, Propose};

/// The proposals that one ballot has taken but not yet proposed.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct ProposalQueue {
    /// The last sequence taken from each sender.
    streams: BTreeMap<(NodeId, Incarnation), u64>,
    proposals: VecDeque<Proposal>,
    bytes: usize,
    /// A batch is needed even without proposals, to advance log time or the feature version.
    is_batch_requested: bool,
}

impl ProposalQueue {
    /// Queues a proposal. Drops it if it is a duplicate, its predecessor is missing or the queue is
    /// full; the sender repeats it.
    pub(super) fn push(&mut self, propose: Propose) {
        let Propose { origin, previous, commands, .. } = propose;
        let stream = (origin.node, origin.incarnation);
        let last = self.streams.get(&stream).copied();
        let repeated = last.is_some_and(|last| origin.sequence <= last) && !mutant!(NoDedup);
        let gap = previous.is_some() && previous != last && !mutant!(NoDedup);
        let full = self.bytes + commands.len() > QUEUE_BYTES_MAX && self.bytes > 0;
        if repeated || gap || full {
            return;
        }
        self.streams.insert(stream, origin.sequence);
        self.bytes += commands.len();
        self.proposals.push_back(Proposal { origin, commands });
    }

    pub(super) const fn request_batch(&mut self) {
        self.is_batch_requested = true;
    }

    /// Takes the proposals for one batch until it has `enough` bytes: up to `most`, or a single
    /// larger one.
    pub(super) fn take_batch(&mut self, enough: usize, most: usize) -> Vec<Proposal> {
        self.is_batch_requested = false;
        let mut bytes = 0;
        let mut batch = Vec::with_capacity(self.proposals.len().min(64));
        while let Some(next) = self.proposals.front() {
            if bytes >= enough || (bytes > 0 && bytes + next.commands.len() > most) {
                break;
            }
            bytes += next.commands.len();
            batch.extend(self.proposals.pop_front());
        }
        self.bytes -= bytes;
        assert!(self.bytes == 0 || !self.proposals.is_empty(), "an empty queue counts bytes");
        batch
    }

    /// Empties the queue, and returns the first queued sequence of each sender.
    pub(super) fn clear(&mut self) -> Vec<(NodeId, u64)> {
        let mut firsts = BTreeMap::new();
        for Proposal { origin, .. } in self.proposals.drain(..) {
            firsts.entry((origin.node, origin.incarnation)).or_insert(origin.sequence);
        }
        self.bytes = 0;
        firsts.into_iter().map(|((node, _), sequence)| (node, sequence)).collect()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    pub(super) fn has_batch(&self) -> bool {
        self.has_proposals() || self.is_batch_requested
    }

    /// Whether this proposal was ever queued, so that it may be in the log.
    pub(super) fn has_taken(&self, origin: Origin) -> bool {
        let stream = self.streams.get(&(origin.node, origin.incarnation));
        stream.is_some_and(|&last| origin.sequence <= last)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::base::limits::BATCH_BYTES;
    use crate::base::{Ballot, View};

    const BALLOT: Ballot = Ballot { view: View::new(1), round: 1, node: NodeId::new(1) };

    fn propose(node: u16, sequence: u64, previous: Option<u64>) -> Propose {
        let incarnation = Incarnation::new(u128::from(node));
        let origin = Origin { node: NodeId::new(node), incarnation, sequence };
        Propose { ballot: BALLOT, origin, previous, commands: Bytes::from_static(b"x") }
    }

    fn sequences(queue: &mut ProposalQueue) -> Vec<u64> {
        queue
            .take_batch(usize::MAX, BATCH_BYTES)
            .into_iter()
            .map(|proposal| proposal.origin.sequence)
            .collect()
    }

    #[test]
    fn each_proposal_is_taken_once_and_in_order() {
        let mut queue = ProposalQueue::default();
        queue.push(propose(2, 6, Some(5)));
        queue.push(propose(2, 5, None));
        queue.push(propose(2, 5, None));
        queue.push(propose(2, 6, Some(5)));
        queue.push(propose(2, 5, None));
        queue.push(propose(2, 8, Some(7)));
        assert_eq!(sequences(&mut queue), [5, 6]);
        queue.push(propose(2, 6, None));
        assert_eq!(sequences(&mut queue), [0_u64; 0]);
    }

    #[test]
    fn what_was_given_up_leaves_no_gap() {
        let mut queue = ProposalQueue::default();
        queue.push(propose(2, 5, None));
        queue.push(propose(2, 9, None));
        queue.push(propose(2, 7, None));
        assert_eq!(sequences(&mut queue), [5, 9]);
    }

    #[test]
    fn nodes_and_incarnations_have_streams_of_their_own() {
        let mut queue = ProposalQueue::default();
        queue.push(propose(2, 5, None));
        queue.push(propose(3, 1, None));
        let mut other = propose(2, 1, None);
        other.origin.incarnation = Incarnation::new(99);
        queue.push(other);
        assert_eq!(sequences(&mut queue), [5, 1, 1]);
    }

    #[test]
    fn declining_names_the_first_of_each_stream() {
        let mut queue = ProposalQueue::default();
        queue.push(propose(2, 5, None));
        queue.push(propose(3, 7, None));
        queue.push(propose(2, 6, Some(5)));
        assert_eq!(queue.clear(), [(NodeId::new(2), 5), (NodeId::new(3), 7)]);
        assert_eq!(queue.clear(), []);
        assert!(queue.has_taken(propose(2, 6, None).origin));
        assert!(!queue.has_taken(propose(2, 7, None).origin));
    }

    #[test]
    fn a_batch_ends_at_its_bound_but_takes_one_larger_proposal() {
        let mut queue = ProposalQueue::default();
        let large = Bytes::from(alloc::vec![0; BATCH_BYTES]);
        for sequence in 1..=2 {
            queue.push(Propose { commands: large.clone(), ..propose(2, sequence, None) });
        }
        queue.push(propose(2, 3, None));
        assert_eq!(sequences(&mut queue), [1]);
        assert_eq!(sequences(&mut queue), [2]);
        assert_eq!(sequences(&mut queue), [3]);
    }

    #[test]
    fn a_full_queue_takes_nothing_more() {
        let mut queue = ProposalQueue::default();
        let half = Bytes::from(alloc::vec![0; QUEUE_BYTES_MAX / 2]);
        for sequence in 1..=2 {
            queue.push(Propose { commands: half.clone(), ..propose(2, sequence, None) });
        }
        queue.push(propose(2, 3, None));
        assert!(!queue.has_taken(propose(2, 3, None).origin));
        queue.take_batch(usize::MAX, BATCH_BYTES);
        queue.push(propose(2, 3, None));
        assert!(queue.has_taken(propose(2, 3, None).origin));
    }
}
