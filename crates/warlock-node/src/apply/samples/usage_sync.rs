//! Learns all records of use from the peers, after this node has missed their samples.
//!
//! It asks every peer, because any of them may have just started too, for one piece at a time.
//!
//! ```text
//! request: | position |
//! piece:   | position | position of the next piece | first slot that is not applied | samples |
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use warlock_paxos::{Instant, NodeId, Slot, Span};
use warlock_store::Reader;

/// Bytes of a piece before its samples.
pub(super) const HEAD: usize = 3 * size_of::<u64>();

/// The position after the last piece.
const END: u64 = u64::MAX;

/// A piece that has not been merged after so long is lost or outdated, and is asked for again.
const PATIENCE: Span = Span::from_millis(500);

/// A peer is asked for at most so many pieces in a period, which is 3.3 MB per second.
const PIECES_PER_PERIOD: u32 = 8;
const PERIOD: Span = Span::from_millis(100);

/// How far this node has learned from each peer.
#[derive(Debug, Default)]
pub(crate) struct UsageSync(BTreeMap<NodeId, PeerSync>);

/// This node at the present moment.
#[derive(Debug)]
pub(crate) struct LocalReplica<'s> {
    pub(crate) now: Instant,
    pub(crate) store: &'s Reader,
    /// Every slot below is applied.
    pub(crate) applied: Slot,
    pub(crate) log_time_us: u64,
}

#[derive(Debug, Default)]
struct PeerSync {
    /// Of the first piece that is not merged.
    position: u64,
    /// When to ask for it again.
    again_at: Option<Instant>,
    piece: Option<Piece>,
    period_end: Option<Instant>,
    asked_in_period: u32,
}

#[derive(Debug)]
struct Piece {
    next: u64,
    /// The piece waits until this node has applied as much as the peer had, because the entry that
    /// creates a key replaces its record.
    applied: Slot,
    samples: Vec<u8>,
}

/// The piece that a peer has asked for. This node has applied every slot below `applied`.
pub(crate) fn answer(store: &Reader, applied: Slot, request: &[u8]) -> Option<Bytes> {
    let position = u64::from_le_bytes(request.try_into().ok()?);
    let (samples, next) = store.uses().recall(position);
    let head = [position, next.unwrap_or(END), applied.position()].map(u64::to_le_bytes);
    Some([head.as_flattened(), samples.as_slice()].concat().into())
}

impl UsageSync {
    /// Begins anew, because this node has missed uses.
    pub(crate) fn restart(&mut self) {
        self.0.clear();
    }

    /// Keeps a piece for [`advance`](Self::advance), if it is the one that is due.
    pub(crate) fn handle_piece(&mut self, from: NodeId, body: &[u8]) {
        if let Some(peer_sync) = self.0.get_mut(&from)
            && let Some((head, samples)) = body.split_at_checked(HEAD)
            && let [position, next, applied] = *head.as_chunks::<8>().0
            && u64::from_le_bytes(position) == peer_sync.position
        {
            let (next, applied) = (u64::from_le_bytes(next), u64::from_le_bytes(applied));
            peer_sync.piece =
                Some(Piece { next, applied: Slot::new(applied), samples: samples.to_vec() });
        }
    }

    /// Merges the pieces of the `peers` that answer, and has `ask` send the requests that are due.
    /// A node without such peers is cut off, and misses their samples.
    pub(crate) fn advance(
        &mut self,
        local: &LocalReplica<'_>,
        peers: impl Iterator<Item = NodeId>,
        mut ask: impl FnMut(NodeId, Bytes),
    ) {
        let mut is_cut_off = true;
        for peer in peers {
            is_cut_off = false;
            let peer_sync = self.0.entry(peer).or_default();
            peer_sync.merge(local);
            if let Some(request) = peer_sync.request(local.now) {
                ask(peer, request);
            }
        }
        if is_cut_off {
            self.restart();
        }
    }
}

impl PeerSync {
    fn merge(&mut self, local: &LocalReplica<'_>) {
        if let Some(piece) = self.piece.as_mut().filter(|it| it.applied <= local.applied) {
            piece.samples = local.store.uses().merge(&piece.samples, local.log_time_us);
            if piece.samples.is_empty() {
                (self.position, self.again_at) = (piece.next, None);
                self.piece = None;
            }
        }
    }

    fn request(&mut self, now: Instant) -> Option<Bytes> {
        if self.position == END || Some(now) < self.again_at {
            return None;
        }
        if Some(now) >= self.period_end {
            (self.period_end, self.asked_in_period) = (Some(now.after(PERIOD)), 0);
        }
        if self.asked_in_period == PIECES_PER_PERIOD {
            return None;
        }
        self.asked_in_period += 1;
        (self.again_at, self.piece) = (Some(now.after(PATIENCE)), None);
        Some(Bytes::copy_from_slice(&self.position.to_le_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use warlock_store::conformance::Replica;
    use warlock_store::limits::USE_SAMPLES_MAX;
    use warlock_store::{Backend, with_backend};

    use super::*;

    const PEER: NodeId = NodeId::new(2);
    const SLOT: Slot = Slot::new(7);

    /// A peer with records of use, and a node with the same keys that has just started.
    struct Class {
        peer: Replica,
        own: Replica,
        usage_sync: UsageSync,
        now: Instant,
        applied: Slot,
    }

    impl Class {
        fn new(keys: usize) -> Self {
            let names = Vec::from_iter((0..keys).map(|key| format!("k{key}")));
            let [peer, own] = [(); 2].map(|()| {
                let mut replica = Replica::new(with_backend(4, Backend::Memory));
                for some in names.chunks(500) {
                    let mut words: Vec<&[u8]> = vec![b"MSET"];
                    words.extend(some.iter().flat_map(|name| [name.as_bytes(); 2]));
                    assert_eq!(replica.apply(&words), b"+OK\r\n");
                }
                replica
            });
            own.reader.uses().forget();
            let now = Instant::from_nanos(1);
            Self { peer, own, usage_sync: UsageSync::default(), now, applied: SLOT }
        }

        fn advance(&mut self, peers: &[NodeId]) -> Option<Bytes> {
            let (store, log_time_us) = (&self.own.reader, self.own.log_time_us);
            let local = LocalReplica { now: self.now, store, applied: self.applied, log_time_us };
            let mut request = None;
            self.usage_sync.advance(&local, peers.iter().copied(), |_, it| request = Some(it));
            request
        }

        /// Answers, twice, every request that is made at this moment. Returns how many there were.
        fn teach(&mut self) -> u32 {
            let mut pieces = 0;
            while let Some(request) = self.advance(&[PEER]) {
                let piece = answer(&self.peer.reader, SLOT, &request).unwrap();
                assert!(piece.len() <= HEAD + 10 * USE_SAMPLES_MAX);
                (0..2).for_each(|_| self.usage_sync.handle_piece(PEER, &piece));
                pieces += 1;
            }
            pieces
        }
    }

    /// All samples of a replica, in their order.
    fn records(replica: &Replica) -> Vec<[u8; 10]> {
        let (mut all, mut next) = (Vec::new(), Some(0));
        while let Some(position) = next {
            let (samples, rest) = replica.reader.uses().recall(position);
            all.extend_from_slice(samples.as_chunks::<10>().0);
            next = rest;
        }
        all.sort_unstable();
        all
    }

    #[test]
    fn all_records_are_learned_at_a_bounded_pace() {
        let mut class = Class::new(10 * USE_SAMPLES_MAX);
        assert_eq!(class.teach(), PIECES_PER_PERIOD);
        class.now = class.now.after(PERIOD);
        assert!(class.teach() > 0);
        let learned = records(&class.own);
        // The peer has given up some records while its tables grew.
        assert!(learned.len() > 8 * USE_SAMPLES_MAX, "{}", learned.len());
        assert_eq!(learned, records(&class.peer));
        class.now = class.now.after(PATIENCE);
        assert_eq!(class.teach(), 0);
    }

    #[test]
    fn a_piece_waits_until_the_node_has_caught_up() {
        let mut class = Class::new(10);
        class.applied = Slot::FIRST;
        assert_eq!((class.teach(), records(&class.own).len()), (1, 0));
        class.applied = SLOT;
        assert_eq!((class.teach(), records(&class.own).len()), (0, 10));
    }

    #[test]
    fn a_piece_that_is_lost_or_damaged_is_asked_for_again() {
        let mut class = Class::new(10);
        assert!(class.advance(&[PEER]).is_some());
        class.usage_sync.handle_piece(PEER, &[0; HEAD - 1]);
        class.usage_sync.handle_piece(PEER, &[0xff; HEAD]);
        assert_eq!(class.teach(), 0);
        class.now = class.now.after(PATIENCE);
        assert_eq!((class.teach(), records(&class.own).len()), (1, 10));
        assert_eq!(answer(&class.peer.reader, SLOT, b"short"), None);
    }

    #[test]
    fn a_node_that_was_cut_off_learns_again() {
        let mut class = Class::new(10);
        assert_eq!([class.teach(), class.teach()], [1, 0]);
        assert_eq!(class.advance(&[]), None);
        assert_eq!(class.teach(), 1);
    }
}
