//! The set of all node ids that were ever assigned (P7), in bounded space.

use alloc::vec::Vec;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::NodeId;
use crate::base::limits::ID_RANGES_MAX;

/// Sorted ranges of node ids that neither overlap nor touch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
pub struct UsedIds(Vec<IdRange>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, SchemaRead, SchemaWrite)]
struct IdRange {
    first: u16,
    last: u16,
}

impl UsedIds {
    /// No ids.
    pub const NONE: Self = Self(Vec::new());

    /// The ids of these nodes.
    #[must_use]
    pub fn of(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let mut used = Self::NONE;
        nodes.into_iter().for_each(|node| used.add(node));
        used
    }

    /// Whether a node ever had this id.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        let id = node.number();
        self.0.iter().any(|range| (range.first..=range.last).contains(&id))
    }

    /// Whether every id of `other` is one of these.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let includes = |inner: &IdRange| {
            self.0.iter().any(|range| range.first <= inner.first && inner.last <= range.last)
        };
        other.0.iter().all(includes)
    }

    /// The id for a joining node: `wish` if it was never used, or else the lowest unused one.
    #[must_use]
    pub fn free(&self, wish: Option<NodeId>) -> Option<NodeId> {
        let is_free = |wish: &NodeId| {
            let mut with = self.clone();
            with.add(*wish);
            // One more range may be needed for the lowest id.
            !self.contains(*wish) && with.0.len() < ID_RANGES_MAX
        };
        let lowest = || match self.0.first() {
            Some(range) if range.first == 1 => range.last.checked_add(1),
            Some(_) | None => Some(1),
        };
        let wish = wish.filter(|wish| wish.number() > 0).filter(is_free);
        wish.or_else(|| lowest().map(NodeId::new))
    }

    /// Marks the id as used.
    pub(crate) fn add(&mut self, node: NodeId) {
        let id = node.number();
        if self.contains(node) {
            return;
        }
        let at = self.0.partition_point(|range| range.last < id);
        let joins_before = at > 0 && self.0[at - 1].last.checked_add(1) == Some(id);
        let joins_after =
            self.0.get(at).is_some_and(|range| id.checked_add(1) == Some(range.first));
        match (joins_before, joins_after) {
            (true, true) => self.0[at - 1].last = self.0.remove(at).last,
            (true, false) => self.0[at - 1].last = id,
            (false, true) => self.0[at].first = id,
            (false, false) => self.0.insert(at, IdRange { first: id, last: id }),
        }
    }

    /// Whether the ranges are as [`add`](Self::add) makes them, and not too many.
    pub(crate) fn is_sound(&self) -> bool {
        let ordered = self.0.iter().all(|range| 0 < range.first && range.first <= range.last);
        let apart = |pair: &[IdRange]| pair[0].last < pair[1].first.saturating_sub(1);
        self.0.len() <= ID_RANGES_MAX && ordered && self.0.windows(2).all(apart)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn used(numbers: &[u16]) -> UsedIds {
        UsedIds::of(numbers.iter().copied().map(node))
    }

    #[test]
    fn a_wish_is_granted_once() {
        let mut ids = used(&[1, 2, 3]);
        assert_eq!(ids.free(Some(node(7))), Some(node(7)));
        ids.add(node(7));
        assert_eq!(ids.free(Some(node(7))), Some(node(4)));
        assert_eq!(ids.free(None), Some(node(4)));
        assert_eq!(used(&[2, 3]).free(None), Some(node(1)));
    }

    #[test]
    fn the_highest_id_shuts_nobody_out() {
        let ids = used(&[1, 2, 3, u16::MAX]);
        assert_eq!(ids.free(Some(node(u16::MAX))), Some(node(4)));
        assert!(ids.is_sound());
    }

    #[test]
    fn neighbours_become_one_range_in_any_order() {
        for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
            assert_eq!(used(&order), used(&[1, 2, 3]));
            assert_eq!(used(&order).0.len(), 1);
        }
        assert!(used(&[1, 2, 3]).includes(&used(&[1, 3])));
        assert!(!used(&[1, 3]).includes(&used(&[1, 2, 3])));
    }

    #[test]
    fn wishes_end_before_the_ranges_do() {
        let mut ids = UsedIds::NONE;
        let mut wish = u16::MAX;
        for _ in 0..2 * ID_RANGES_MAX {
            let given = ids.free(Some(node(wish))).unwrap();
            ids.add(given);
            assert!(ids.is_sound());
            wish -= 2;
        }
        assert!(ids.contains(node(1)) && ids.free(Some(node(wish))) < Some(node(100)));
        let all = UsedIds(vec![IdRange { first: 1, last: u16::MAX }]);
        assert_eq!(all.free(None), None);
    }
}
