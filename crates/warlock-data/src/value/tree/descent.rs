//! Descends several sorted trees side by side. Each step [prefetches](prefetch) for the next.

use super::Tree;
use super::node::{Child, Node};
use crate::base::prefetch;

/// The way to the leaf where elements are that begin with about this word.
#[derive(Clone, Copy, Debug)]
pub struct Descent<'t> {
    word: u64,
    child: &'t Child,
}

impl<'t> Descent<'t> {
    pub const fn new(tree: &'t Tree, word: u64) -> Self {
        Self { word, child: &tree.root }
    }

    /// Takes all of them to their leaves. The roots and their guides have been prefetched.
    pub fn complete(descents: &mut [Self]) {
        loop {
            for Self { word, child } in &mut *descents {
                if let Node::Inner(inner) = &child.node {
                    *child = &inner.children[inner.child_for_word(word.saturating_sub(1))];
                    prefetch::one(*child);
                }
            }
            let mut is_complete = true;
            for descent in &*descents {
                match &descent.child.node {
                    Node::Inner(inner) => {
                        prefetch::one(&**inner);
                        is_complete = false;
                    }
                    Node::Leaf(leaf) => prefetch::node(leaf),
                    Node::Stored(_) => {}
                }
            }
            if is_complete {
                return;
            }
            for descent in &*descents {
                if let Node::Inner(inner) = &descent.child.node {
                    prefetch::node(&inner.guides);
                }
            }
        }
    }

    /// The packed elements at its end, once it is there.
    #[inline]
    pub fn leaf(&self) -> Option<&'t [u8]> {
        if let Node::Leaf(leaf) = &self.child.node { Some(leaf) } else { None }
    }
}
