//! Large values of every type: a sequence of byte strings that is copied at once, and changed in
//! any place in logarithmic time.
//!
//! It is a B+tree whose nodes are shared between copies until one of them changes. Each node is
//! known by a [`Summary`] of what is below it, so that position, size and digest cost no look at
//! the elements. Whoever keeps elements in an order finds them by [`Tree::partition_point`]; the
//! tree itself knows of positions only.
//!
//! Elements are packed into leaves, with nothing around them but their length. A long one has a
//! leaf of its own, so that changes beside it do not copy it.
//!
//! Lists and streams change at their ends, and with many of them nothing stays in the cache. A
//! large item therefore has its key and the roots of its trees in one allocation, and a leaf has
//! free space at both ends.

mod descent;
mod keyed;
mod leaf;
mod node;
mod search;
mod stored;
mod summary;

use std::ops::Range;

use smallvec::SmallVec;

pub use self::descent::Descent;
use self::keyed::KeyedEdit;
use self::leaf::fits;
use self::node::{Child, Edit, FANOUT, Node, Spot, summary_of};
use self::search::Sought;
pub use self::stored::{Part, Saved, Saving, Source};
use self::summary::Difference;
pub use self::summary::{Sequence, Summary};
use super::packed::{self, append, element, elements, offset};
use crate::base::prefetch::{self, Ends};

/// Nodes take one byte for so many of the elements, and leaves are not quite full.
const NODES_SHARE: u64 = 6;
/// Sorted elements take one more byte for so many.
const SORTED_NODES_SHARE: u64 = 2;
/// What the block of a leaf takes beyond its elements.
const FIRST_LEAF: u64 = 40;

/// A sequence of byte strings.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    root: Child,
}

impl Tree {
    /// One of these elements, which are all different, in the order of their bytes.
    pub fn sorted<E: AsRef<[u8]> + Ord>(mut elements: Vec<E>) -> Self {
        elements.sort_unstable();
        let mut leaves = Leaves::new(Sequence::Sorted);
        elements.iter().for_each(|element| leaves.push(element.as_ref()));
        leaves.into_tree()
    }

    pub const fn summary(&self) -> &Summary {
        &self.root.summary
    }

    /// About how many bytes it takes in memory; depends on the elements, not on its shape.
    #[inline]
    pub fn footprint(&self) -> u64 {
        let Summary { count, bytes, .. } = self.root.summary;
        let packed = bytes + count;
        packed + packed / NODES_SHARE
    }

    /// What [`footprint`](Self::footprint) leaves out: the block of the first leaf, and the many
    /// short leaves of sorted elements. A long element fills its own leaf.
    #[inline]
    pub const fn nodes_footprint(&self) -> u64 {
        let Summary { count, bytes, long_bytes, .. } = self.root.summary;
        match self.root.summary.sequence() {
            _ if count == 0 => 0,
            Sequence::Given => FIRST_LEAF,
            Sequence::Sorted => FIRST_LEAF + (bytes - long_bytes + count) / SORTED_NODES_SHARE,
        }
    }

    /// Gets its first or its second level on the way from memory.
    pub fn prefetch(&self, is_second: bool) {
        match (&self.root.node, is_second) {
            (Node::Leaf(leaf), false) => prefetch::all(leaf),
            (Node::Leaf(_), true) | (Node::Stored(_), _) => {}
            (Node::Inner(inner), false) => prefetch::one(&**inner),
            (Node::Inner(inner), true) => {
                prefetch::all(&inner.guides);
                inner.children.iter().take(3).chain(inner.children.last()).for_each(prefetch::one);
            }
        }
    }

    /// Prefetches `depth` steps towards the ends of a queue. Returns whether there is more.
    pub(crate) fn prefetch_ends(&self, depth: usize, ends: Ends) -> bool {
        let lowest = match (&self.root.node, depth) {
            (Node::Inner(inner), 0) => {
                prefetch::one(&**inner);
                return true;
            }
            (Node::Inner(inner), 1) => {
                prefetch::all(&inner.guides);
                // The summary of the whole is put together from both.
                let ends = [inner.children.first(), inner.children.last()];
                ends.into_iter().flatten().for_each(prefetch::one);
                return true;
            }
            (Node::Inner(inner), _) => &inner.children[..],
            (Node::Leaf(_) | Node::Stored(_), _) => std::slice::from_ref(&self.root),
        };
        if ends != Ends::End
            && let Some(Child { node: Node::Leaf(leaf), .. }) = lowest.first()
        {
            leaf.prefetch_start();
        }
        if ends != Ends::Start
            && let Some(Child { node: Node::Leaf(leaf), .. }) = lowest.last()
        {
            leaf.prefetch_end();
        }
        false
    }

    pub fn get(&self, index: u64) -> Option<&[u8]> {
        match &self.root.node {
            _ if index >= self.root.summary.count => None,
            _ if index == 0 => Some(self.root.first()),
            Node::Leaf(leaf) => elements(&leaf[offset(leaf, index)..]).next(),
            Node::Inner(_) | Node::Stored(_) => self.iter_from(index).next(),
        }
    }

    pub fn iter_from(&self, index: u64) -> Iter<'_> {
        let mut iter = Iter { above: SmallVec::new(), leaf: &[] };
        iter.descend(&self.root, index);
        iter
    }

    /// The elements before `index`, from the last to the first.
    pub fn iter_back(&self, index: u64) -> impl Iterator<Item = &[u8]> {
        backwards(index, |start| self.iter_from(start))
    }

    /// The number of leading elements for which `is_before` holds, as in a slice.
    pub fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> u64 {
        let (mut child, mut index) = (&self.root, 0);
        loop {
            match &child.node {
                Node::Leaf(leaf) => {
                    let before = elements(leaf).take_while(|element| is_before(element));
                    return index + before.count() as u64;
                }
                Node::Inner(inner) => {
                    let behind = inner.children.partition_point(|child| is_before(child.first()));
                    let chosen = behind.saturating_sub(1);
                    index += inner.count_before(chosen);
                    child = &inner.children[chosen];
                }
                Node::Stored(stored) => child = stored.child(),
            }
        }
    }

    /// The first element that is not smaller than `key`, in a sorted tree.
    pub fn find(&self, key: &[u8]) -> Option<&[u8]> {
        self.seek::<false, true>(key).1
    }

    /// The same with its position, or that behind the last.
    pub fn lower_bound(&self, key: &[u8]) -> (u64, Option<&[u8]>) {
        self.seek::<true, true>(key)
    }

    /// Only that position. A stored element need not be read for it.
    pub fn position(&self, key: &[u8]) -> u64 {
        self.seek::<true, false>(key).0
    }

    /// The position is right only if it `COUNTS`, and the element only if it `FINDS`.
    fn seek<const COUNTS: bool, const FINDS: bool>(&self, key: &[u8]) -> (u64, Option<&[u8]>) {
        let sought = Sought::new(key, true);
        let (mut child, mut next, mut index) = (&self.root, None, 0);
        loop {
            match &child.node {
                Node::Leaf(leaf) => {
                    let (smaller, rest) = sought.skip(leaf);
                    let found = elements(rest).next().or_else(|| next.map(Child::first));
                    return (index + smaller, found);
                }
                Node::Inner(inner) => {
                    let chosen = inner.child_for(&sought);
                    index += if COUNTS { inner.count_before(chosen) } else { 0 };
                    next = inner.children.get(chosen + 1).filter(|_| FINDS).or(next);
                    child = &inner.children[chosen];
                }
                Node::Stored(stored) if stored.is_known_before(key) => {
                    return (index + 1, next.map(Child::first));
                }
                Node::Stored(stored) => child = stored.child(),
            }
        }
    }

    /// Inserts an element before `index`, which is at most the length.
    pub fn insert(&mut self, index: u64, element: &[u8]) {
        assert!(index <= self.root.summary.count, "an element is put behind others");
        self.edit(Spot::Before(index), Some(element), Sequence::Given, |_| ());
    }

    /// Inserts a sorted element, replacing one that begins with `key`. Returns whether it is new.
    pub fn put(&mut self, key: &[u8], element: &[u8]) -> bool {
        self.swap(key, Some(element), |_| ()).is_none()
    }

    /// The same for an element or none; gives what `read` makes of the one that was there.
    pub fn swap<T>(
        &mut self,
        key: &[u8],
        element: Option<&[u8]>,
        read: impl FnMut(&[u8]) -> T,
    ) -> Option<T> {
        debug_assert!(element.is_none_or(|it| it.starts_with(key)));
        self.edit_by_key(Sought::new(key, false), element, read)
    }

    /// Inserts a sorted element that may share a prefix with others. Returns whether it is new.
    pub fn add(&mut self, element: &[u8]) -> bool {
        self.edit_by_key(Sought::new(element, true), Some(element), |_| ()).is_none()
    }

    /// Removes the one sorted element that begins with `key`, or is it. Says whether there was one.
    pub fn delete(&mut self, key: &[u8], is_whole: bool) -> bool {
        self.edit_by_key(Sought::new(key, is_whole), None, |_| ()).is_some()
    }

    /// Replaces the element at `index`, which must exist.
    pub fn replace(&mut self, index: u64, element: &[u8]) {
        assert!(index < self.root.summary.count, "there is an element");
        self.edit(Spot::At(index), Some(element), Sequence::Given, |_| ());
    }

    /// Removes the element at `index`, which must exist, after `read` has seen it.
    pub fn remove(&mut self, index: u64, read: impl FnMut(&[u8])) {
        assert!(index < self.root.summary.count, "there is an element");
        self.edit(Spot::At(index), None, self.root.summary.sequence(), read);
    }

    /// Removes a range of elements, which must exist.
    pub fn remove_range(&mut self, range: Range<u64>) {
        assert!(range.end <= self.root.summary.count, "there are so many elements");
        if range.start < range.end {
            self.root.remove_range(range);
            self.shrink();
        }
    }

    /// Gives what `read` makes of the element that goes, if one does.
    #[inline]
    fn edit_by_key<T>(
        &mut self,
        sought: Sought<'_>,
        inserted: Option<&[u8]>,
        mut read: impl FnMut(&[u8]) -> T,
    ) -> Option<T> {
        let (mut old, difference) = (None, Difference::default());
        let removed = &mut |element: &[u8]| old = Some(read(element));
        let mut edit = KeyedEdit { sought, inserted, removed, difference, siblings: Vec::new() };
        if self.root.edit_by_key(&mut edit) {
            self.mend(edit.siblings);
        }
        old
    }

    fn edit(
        &mut self,
        spot: Spot,
        inserted: Option<&[u8]>,
        sequence: Sequence,
        mut read: impl FnMut(&[u8]),
    ) {
        let siblings = self.root.edit(&mut Edit { spot, inserted, sequence, removed: &mut read });
        self.mend(siblings);
    }

    /// Adds a level above the root and the nodes that were split off it, or removes needless ones.
    fn mend(&mut self, mut children: Vec<Child>) {
        if !children.is_empty() {
            children.insert(0, std::mem::take(&mut self.root));
            self.root = Child::inner(children);
        }
        self.shrink();
    }

    fn shrink(&mut self) {
        while let Node::Inner(inner) = &self.root.node
            && inner.children.len() < 2
        {
            self.root = inner.children.first().cloned().unwrap_or_default();
        }
    }
}

/// The elements before `index`, from the last to the first, of what can only be read forwards.
pub(crate) fn backwards<'a, I: Iterator<Item = &'a [u8]>>(
    index: u64,
    iter_from: impl Fn(u64) -> I,
) -> impl Iterator<Item = &'a [u8]> {
    const READ_BACK_MAX: u64 = 128;
    let (mut end, mut next, mut count) = (index, Vec::new(), READ_BACK_MAX / 8);
    std::iter::from_fn(move || {
        if next.is_empty() {
            let start = end.saturating_sub(count);
            count = READ_BACK_MAX;
            next.extend(iter_from(start).take(usize::try_from(end - start).unwrap_or(usize::MAX)));
            end = start;
        }
        next.pop()
    })
}

/// Elements on their way into a tree, from the first to the last.
#[derive(Debug)]
pub struct Leaves {
    full: Vec<Child>,
    /// What the next leaf holds so far.
    open: (Vec<u8>, Summary),
    sequence: Sequence,
}

impl Leaves {
    pub fn new(sequence: Sequence) -> Self {
        Self { full: Vec::new(), open: Default::default(), sequence }
    }

    pub fn push(&mut self, element: &[u8]) {
        let (packed, summary) = &self.open;
        if !fits(summary.count + 1, packed.len() + packed::length(element), self.sequence) {
            self.close();
        }
        let (packed, summary) = &mut self.open;
        append(element, packed);
        *summary = summary.then(Summary::of(element, self.sequence));
    }

    /// Adds all elements of another one behind those of this one.
    pub fn append(&mut self, mut other: Self) {
        self.close();
        other.close();
        self.full.append(&mut other.full);
    }

    pub fn summary(&self) -> Summary {
        summary_of(&self.full).then(self.open.1)
    }

    /// Forgets the elements, but not what there is to know of them all.
    pub fn hollowed(mut self) -> Self {
        self.close();
        let summary = summary_of(&self.full);
        Self { full: vec![Child { summary, ..Child::default() }], ..Self::new(self.sequence) }
    }

    pub fn into_tree(mut self) -> Tree {
        self.close();
        let mut level = self.full;
        while level.len() > 1 {
            let mut rest = level.into_iter();
            level = Vec::new();
            while rest.len() > 0 {
                level.push(Child::inner(rest.by_ref().take(FANOUT).collect()));
            }
        }
        level.pop().map_or_else(Tree::default, |root| Tree { root })
    }

    fn close(&mut self) {
        let (packed, summary) = &mut self.open;
        if !packed.is_empty() {
            self.full.push(Child::leaf(packed, std::mem::take(summary)));
            packed.clear();
        }
    }
}

#[derive(Clone, Debug)]
pub struct Iter<'a> {
    /// What comes later, the next last.
    above: SmallVec<[std::slice::Iter<'a, Child>; 4]>,
    leaf: &'a [u8],
}

impl<'a> Iter<'a> {
    /// Goes on with the element at `index` of `child`.
    fn descend(&mut self, mut child: &'a Child, mut index: u64) {
        loop {
            match &child.node {
                Node::Leaf(packed) => {
                    let count = child.summary.count;
                    self.leaf = &packed[offset(packed, index.min(count))..];
                    return;
                }
                Node::Inner(inner) => {
                    let (chosen, within) = inner.child_at(index);
                    self.above.push(inner.children[chosen + 1..].iter());
                    (child, index) = (&inner.children[chosen], within);
                }
                Node::Stored(stored) => child = stored.child(),
            }
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        while self.leaf.is_empty() {
            let next = loop {
                match self.above.last_mut()?.next() {
                    Some(next) => break next,
                    None => drop(self.above.pop()),
                }
            };
            self.descend(next, 0);
        }
        let (element, rest) = element(self.leaf)?;
        self.leaf = rest;
        Some(element)
    }
}

#[cfg(test)]
mod tests;
