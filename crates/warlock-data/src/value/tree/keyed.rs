//! Changes a sorted tree by key, in one descent.
//!
//! The summary of sorted elements is a sum. So the leaf computes what the change adds, and each
//! level above only adds that too.

use std::sync::Arc;

use super::Sequence;
use super::leaf::fits;
use super::node::{Child, Guide, Node};
use super::search::{Mark, Sought};
use super::summary::Difference;
use crate::value::packed;

/// The element that is sought goes, if it is there, and another may come.
pub(super) struct KeyedEdit<'a> {
    pub(super) sought: Sought<'a>,
    pub(super) inserted: Option<&'a [u8]>,
    /// Gets a last look at the element that goes.
    pub(super) removed: &'a mut dyn FnMut(&[u8]),
    /// What the leaf has gained.
    pub(super) difference: Difference,
    /// The nodes that were split off the one that was changed last.
    pub(super) siblings: Vec<Child>,
}

impl Child {
    /// Makes a change. Returns whether the node has split, or should be joined with another.
    #[inline]
    pub(super) fn edit_by_key(&mut self, edit: &mut KeyedEdit<'_>) -> bool {
        match self.node {
            Node::Inner(_) => self.edit_inner_by_key(edit),
            Node::Leaf(_) | Node::Stored(_) => self.edit_leaf_by_key(edit),
        }
    }

    fn edit_inner_by_key(&mut self, edit: &mut KeyedEdit<'_>) -> bool {
        let Node::Inner(inner) = &mut self.node else { unreachable!("it is an inner node") };
        let inner = Arc::make_mut(inner);
        let chosen = inner.child_for(&edit.sought);
        let child = &mut inner.children[chosen];
        let needs_mending = child.edit_by_key(edit);
        inner.guides[chosen] = Guide::to(child);
        if chosen == 0 {
            self.mark = child.mark;
        }
        self.summary.add(&edit.difference);
        needs_mending && self.mend(chosen, &mut edit.siblings)
    }

    /// Adopts the siblings of a child, or else joins it. Returns whether this node needs the same.
    #[cold]
    fn mend(&mut self, child: usize, siblings: &mut Vec<Self>) -> bool {
        let Node::Inner(inner) = &mut self.node else { unreachable!("it is an inner node") };
        let inner = Arc::make_mut(inner);
        if siblings.is_empty() {
            inner.tidy(child);
            self.mark = inner.mark();
            return true;
        }
        let Some(right) = inner.adopt(child, std::mem::take(siblings)) else { return false };
        self.summary = self.summary.without(right.summary);
        siblings.push(right);
        true
    }

    #[inline(never)]
    fn edit_leaf_by_key(&mut self, edit: &mut KeyedEdit<'_>) -> bool {
        let Node::Leaf(leaf) = &mut self.node else {
            self.fetch();
            return self.edit_by_key(edit);
        };
        let ((range, gone), inserted) = (edit.sought.find(leaf), edit.inserted);
        if let Some(gone) = gone {
            (edit.removed)(gone);
        }
        if gone == inserted {
            return false;
        }
        edit.difference = Difference::between(gone, inserted);
        let (added, mut summary) = (inserted.map_or(0, packed::length), self.summary);
        summary.add(&edit.difference);
        if let Some(new) = inserted
            && !fits(summary.count, leaf.len() - range.len() + added, Sequence::Sorted)
        {
            edit.siblings = self.split_leaf(range, new, Sequence::Sorted);
            return true;
        }
        self.summary = summary;
        leaf.splice_sorted(range.clone(), inserted);
        if range.start == 0 {
            self.mark = Mark::of_leaf(leaf);
        }
        added < range.len() && self.is_sparse()
    }
}
