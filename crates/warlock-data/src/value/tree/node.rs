//! The nodes of a tree: how they change, split and join.

use std::ops::Range;
use std::sync::Arc;

use super::leaf::{Leaf, fits};
use super::search::{Mark, Sought};
use super::stored::Stored;
use super::{Sequence, Summary};
use crate::base::prefetch;
use crate::value::packed::{self, element, offset, summarise};

/// Most nodes below a node.
pub(super) const FANOUT: usize = 32;
/// A node that is filled to less than one part of so many is joined with its neighbour.
const SPARSE: usize = 4;
/// A full leaf is not copied to give back less than one part in so many.
const UNUSED_SHARE: usize = 6;

/// A node and what is below it.
#[derive(Clone, Debug)]
pub(super) struct Child {
    pub(super) mark: Mark,
    pub(super) summary: Summary,
    pub(super) node: Node,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    Leaf(Leaf),
    Inner(Arc<Inner>),
    Stored(Arc<Stored>),
}

/// A change by position: the element that is there goes, if there is one, and another may come.
pub(super) struct Edit<'a> {
    pub(super) spot: Spot,
    pub(super) inserted: Option<&'a [u8]>,
    pub(super) sequence: Sequence,
    /// Gets a last look at the element that goes.
    pub(super) removed: &'a mut dyn FnMut(&[u8]),
}

/// Where a tree is changed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Spot {
    /// The gap before the element at this position.
    Before(u64),
    /// The element at this position.
    At(u64),
}

impl Default for Child {
    fn default() -> Self {
        Self { mark: Mark::default(), summary: Summary::NONE, node: Node::Leaf(Leaf::default()) }
    }
}

impl Child {
    pub(super) fn leaf(packed: &[u8], summary: Summary) -> Self {
        Self { mark: Mark::of_leaf(packed), summary, node: Node::Leaf(Leaf::new(packed)) }
    }

    /// A leaf with this element alone.
    fn single(element: &[u8], sequence: Sequence) -> Self {
        let mut leaf = Leaf::default();
        leaf.splice(0..0, Some(element), sequence);
        let (mark, summary) = (Mark::of_leaf(&leaf), Summary::of(element, sequence));
        Self { mark, summary, node: Node::Leaf(leaf) }
    }

    /// The node above these, which are at least one.
    pub(super) fn inner(children: Vec<Self>) -> Self {
        let (mark, summary) = (children[0].mark, summary_of(&children));
        let guides = children.iter().map(Guide::to).collect();
        let node = Node::Inner(Arc::new(Inner { guides, children, middle: None }));
        Self { mark, summary, node }
    }

    /// Makes a change. Gives the nodes that stand behind this one from now on.
    pub(super) fn edit(&mut self, edit: &mut Edit<'_>) -> Vec<Self> {
        self.fetch();
        let Node::Inner(inner) = &mut self.node else { return self.edit_leaf(edit) };
        let chosen = inner.descend(&mut edit.spot);
        prefetch::one(&inner.children[chosen]);
        let inner = Arc::make_mut(inner);
        let child = &mut inner.children[chosen];
        let before = child.summary;
        let siblings = child.edit(edit);
        let after = siblings.iter().fold(child.summary, |sum, next| sum.then(next.summary));
        inner.guides[chosen] = Guide::to(child);
        if siblings.is_empty() {
            if after.bytes < before.bytes || after.count < before.count {
                inner.tidy(chosen);
            }
        } else if let Some(right) = inner.adopt(chosen, siblings) {
            (self.mark, self.summary) = (inner.mark(), summary_of(&inner.children));
            return vec![right];
        }
        if chosen == 0 {
            self.mark = inner.mark();
        }
        self.summary = match edit.sequence {
            Sequence::Sorted => self.summary.without(before).then(after),
            Sequence::Given => inner.summary_after(chosen),
        };
        Vec::new()
    }

    /// Has the node in memory, to be changed.
    #[inline]
    pub(super) fn fetch(&mut self) {
        if let Node::Stored(stored) = &self.node {
            self.node = stored.child().node.clone();
        }
    }

    /// The node, wherever it is.
    fn loaded(&self) -> &Node {
        if let Node::Stored(stored) = &self.node { &stored.child().node } else { &self.node }
    }

    fn edit_leaf(&mut self, edit: &mut Edit<'_>) -> Vec<Self> {
        let Node::Leaf(leaf) = &mut self.node else { unreachable!("it is a leaf") };
        let (inserted, sequence) = (edit.inserted, edit.sequence);
        let range = edit.spot.range(leaf, self.summary.count);
        let gone = element(&leaf[range.clone()]).map(|(gone, _)| gone);
        gone.into_iter().for_each(&mut edit.removed);
        if gone == inserted {
            return Vec::new();
        }
        if let Some(new) = inserted {
            let count = self.summary.count + u64::from(range.is_empty());
            if !fits(count, leaf.len() - range.len() + packed::length(new), sequence) {
                return self.split_leaf(range, new, sequence);
            }
        }
        let new = inserted.map_or(Summary::NONE, |new| Summary::of(new, sequence));
        self.summary = edited(leaf, self.summary, &range, new, sequence);
        leaf.splice(range.clone(), inserted, sequence);
        if range.start == 0 {
            self.mark = Mark::of_leaf(leaf);
        }
        Vec::new()
    }

    /// Puts an element for which there is no room in the place of these bytes of a leaf.
    pub(super) fn split_leaf(
        &mut self,
        range: Range<usize>,
        element: &[u8],
        sequence: Sequence,
    ) -> Vec<Self> {
        let Node::Leaf(leaf) = &mut self.node else { unreachable!("it is a leaf") };
        let leaf_of = |packed: &[u8]| Self::leaf(packed, summarise(packed, sequence));
        let mut new = Vec::new();
        packed::append(element, &mut new);
        if range.is_empty() && !leaf.is_empty() && (range.start == 0 || range.end == leaf.len()) {
            // The leaf stays as it is, which may be one long element.
            leaf.shrink(new.len().min(leaf.len() / UNUSED_SHARE));
            let mut sibling = Self::single(element, sequence);
            if range.start == 0 {
                std::mem::swap(self, &mut sibling);
            }
            return vec![sibling];
        }
        let (before, behind) = (&leaf[..range.start], &leaf[range.end..]);
        let mut leaves = match before.len() < behind.len() {
            _ if !fits(1, 2 * new.len(), sequence) => [before, &new, behind].map(leaf_of).into(),
            true => vec![leaf_of(&[before, &new].concat()), leaf_of(behind)],
            false => vec![leaf_of(before), leaf_of(&[&new, behind].concat())],
        };
        leaves.retain(|leaf| leaf.summary.count > 0);
        *self = leaves.remove(0);
        leaves
    }

    pub(super) fn remove_range(&mut self, range: Range<u64>) {
        match &mut self.node {
            Node::Leaf(leaf) => {
                let sequence = self.summary.sequence();
                let range = offset(leaf, range.start)..offset(leaf, range.end);
                let summary = edited(leaf, self.summary, &range, Summary::NONE, sequence);
                leaf.splice(range, None, sequence);
                (self.mark, self.summary) = (Mark::of_leaf(leaf), summary);
            }
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                inner.remove_range(&range);
                (self.mark, self.summary) = (inner.mark(), summary_of(&inner.children));
            }
            Node::Stored(_) => {
                self.fetch();
                self.remove_range(range);
            }
        }
    }

    /// The first element below; empty if there is none.
    pub(super) fn first(&self) -> &[u8] {
        match &self.node {
            Node::Leaf(leaf) => element(leaf).map_or(&[], |(first, _)| first),
            Node::Inner(inner) => inner.children.first().map_or(&[], Self::first),
            Node::Stored(stored) => stored.child().first(),
        }
    }

    #[inline]
    pub(super) fn is_sparse(&self) -> bool {
        let Self { summary, node, .. } = self;
        match node {
            Node::Leaf(leaf) => {
                fits(summary.count * SPARSE as u64, leaf.len() * SPARSE, summary.sequence())
            }
            Node::Inner(inner) => inner.children.len() * SPARSE < FANOUT,
            // It has not changed.
            Node::Stored(_) => false,
        }
    }

    /// The node that holds what both hold, if one can.
    fn joined(&self, next: &Self) -> Option<Self> {
        match (self.loaded(), next.loaded()) {
            (Node::Leaf(left), Node::Leaf(right)) => {
                let (own, other) = (self.summary, next.summary);
                fits(own.count + other.count, left.len() + right.len(), own.sequence())
                    .then(|| Self::leaf(&[&left[..], &right[..]].concat(), own.then(other)))
            }
            (Node::Inner(left), Node::Inner(right)) => {
                let both = [&left.children[..], &right.children[..]];
                (both[0].len() + both[1].len() <= FANOUT).then(|| Self::inner(both.concat()))
            }
            _ => unreachable!("neighbours are equally high"),
        }
    }
}

/// A node above others.
#[derive(Clone, Debug)]
pub(super) struct Inner {
    /// One for each child. They lie close together, so that to choose a child costs one wait for
    /// memory, where a binary search among the children would cost five.
    pub(super) guides: Vec<Guide>,
    pub(super) children: Vec<Child>,
    /// Of all children but the first and the last, if it is known: queues change at their ends.
    middle: Option<Summary>,
}

/// What it takes to choose a child, most of the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Guide {
    /// The first of its mark.
    word: u64,
    count: u64,
}

impl Guide {
    pub(super) const fn to(child: &Child) -> Self {
        Self { word: child.mark.0[0], count: child.summary.count }
    }
}

impl Inner {
    /// Which child has the element at `index`, or else the last one; and where that is in there.
    pub(super) fn child_at(&self, mut index: u64) -> (usize, u64) {
        let last = self.guides.len() - 1;
        for (chosen, guide) in self.guides[..last].iter().enumerate() {
            if index < guide.count {
                return (chosen, index);
            }
            index -= guide.count;
        }
        (last, index)
    }

    /// Which child has what is sought, or the place for it.
    #[inline]
    pub(super) fn child_for(&self, sought: &Sought<'_>) -> usize {
        let (lowest, highest) = sought.words;
        prefetch::node(&self.guides);
        let last = self.child_for_word(highest);
        if self.guides[last].word < lowest { last } else { self.child_among_tied(sought, last) }
    }

    /// The same where first words do not decide it, and it is not behind `last`.
    #[inline(never)]
    fn child_among_tied(&self, sought: &Sought<'_>, last: usize) -> usize {
        let is_before = |guide: &Guide| guide.word < sought.words.0;
        let first = self.guides[..last].iter().rposition(is_before).unwrap_or(0);
        first + sought.count_reached(&self.children[first + 1..=last])
    }

    /// The last child that does not begin with a greater word, or else the first.
    #[inline]
    pub(super) fn child_for_word(&self, word: u64) -> usize {
        self.guides[1..].partition_point(|guide| guide.word <= word)
    }

    /// How many elements the children before this one have.
    pub(super) fn count_before(&self, child: usize) -> u64 {
        self.guides[..child].iter().map(|guide| guide.count).sum()
    }

    /// Which child has a spot; that becomes the one in there.
    fn descend(&self, spot: &mut Spot) -> usize {
        let (chosen, within) = match *spot {
            Spot::Before(0) => return 0,
            // A gap between two children belongs to the first.
            Spot::Before(index) => {
                let (chosen, previous) = self.child_at(index - 1);
                (chosen, Spot::Before(previous + 1))
            }
            Spot::At(index) => {
                let (chosen, index) = self.child_at(index);
                (chosen, Spot::At(index))
            }
        };
        *spot = within;
        chosen
    }

    /// That of all children, of which this one has changed.
    fn summary_after(&mut self, changed: usize) -> Summary {
        let [first, middle @ .., last] = &self.children[..] else {
            return summary_of(&self.children);
        };
        if (1..=middle.len()).contains(&changed) {
            self.middle = None;
        }
        let middle = self.middle.get_or_insert_with(|| summary_of(middle));
        first.summary.then(*middle).then(last.summary)
    }

    pub(super) fn mark(&self) -> Mark {
        self.children.first().map_or(Mark::default(), |first| first.mark)
    }

    /// Adopts the nodes split off a child. Returns the new right sibling if this node overflows.
    pub(super) fn adopt(&mut self, child: usize, siblings: Vec<Child>) -> Option<Child> {
        let (behind, is_last) = (child + 1..child + 1, child + 1 == self.children.len());
        self.middle = None;
        self.guides.splice(behind.clone(), siblings.iter().map(Guide::to));
        self.children.splice(behind, siblings);
        let kept = match self.children.len() {
            0..=FANOUT => return None,
            // Appending at an end leaves full nodes behind.
            _ if is_last => FANOUT,
            all if child == 0 => all - FANOUT,
            _ => FANOUT / 2,
        };
        let right = self.children.split_off(kept);
        self.children.shrink_to_fit();
        self.guides = self.guides[..kept].to_vec();
        Some(Child::inner(right))
    }

    /// Removes the child at `index` if it is empty, and joins it with a neighbour if nearly so.
    pub(super) fn tidy(&mut self, index: usize) {
        let children = &self.children;
        let Some(child) = children.get(index).filter(|child| child.is_sparse()) else { return };
        let mut gone = index;
        if child.summary.count > 0 {
            let join = |left: usize| Some((left, children[left].joined(children.get(left + 1)?)?));
            let joined = index.checked_sub(1).and_then(join).or_else(|| join(index));
            let Some((left, joined)) = joined else { return };
            (self.guides[left], self.children[left]) = (Guide::to(&joined), joined);
            gone = left + 1;
        }
        self.middle = None;
        self.guides.remove(gone);
        self.children.remove(gone);
    }

    fn remove_range(&mut self, range: &Range<u64>) {
        let mut end = 0;
        self.children.retain_mut(|child| {
            let start = end;
            end += child.summary.count;
            let within = range.start.clamp(start, end) - start..range.end.clamp(start, end) - start;
            let stays = within != (0..child.summary.count);
            if stays && !within.is_empty() {
                child.remove_range(within);
            }
            stays
        });
        self.middle = None;
        self.guides = self.children.iter().map(Guide::to).collect();
        (0..self.children.len()).rev().for_each(|index| self.tidy(index));
    }
}

impl Spot {
    /// The bytes that go in a leaf of so many elements.
    fn range(&self, leaf: &mut Leaf, count: u64) -> Range<usize> {
        let (index, removed) = match *self {
            Self::Before(index) if index == count => return leaf.len()..leaf.len(),
            Self::At(index) if index + 1 == count => return leaf.last(),
            Self::Before(index) => (index, 0),
            Self::At(index) => (index, 1),
        };
        if index > 0 {
            prefetch::all(leaf);
        }
        let start = offset(leaf, index);
        start..start + offset(&leaf[start..], removed)
    }
}

pub(super) fn summary_of(children: &[Child]) -> Summary {
    children.iter().fold(Summary::NONE, |sum, child| sum.then(child.summary))
}

/// What there is to know of a leaf once `new` is in the place of some of its bytes.
fn edited(
    packed: &[u8],
    summary: Summary,
    range: &Range<usize>,
    new: Summary,
    sequence: Sequence,
) -> Summary {
    let gone = summarise(&packed[range.clone()], sequence);
    let (before, behind) = (&packed[..range.start], &packed[range.end..]);
    match before.len() < behind.len() {
        _ if sequence == Sequence::Sorted => summary.without(gone).then(new),
        // Only the shorter side is looked at.
        true => {
            let before = summarise(before, sequence);
            before.then(new).then(summary.without_first(before.then(gone)))
        }
        false => {
            let behind = summarise(behind, sequence);
            summary.without_last(gone.then(behind)).then(new).then(behind)
        }
    }
}
