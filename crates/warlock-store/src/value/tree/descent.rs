//! Descends several sorted trees side by side. Each step [prefetches](prefetch) for the next.

use super::Tree;
use super::node::{Child, Inner, Node};
use crate::base::prefetch;

/// The way to the leaf where elements are that begin with about this word.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Descent<'t> {
    word: u64,
    next: Next<'t>,
}

/// What is on its way from memory.
#[derive(Clone, Copy, Debug)]
enum Next<'t> {
    Child(&'t Child),
    Inner(&'t Inner),
    Guides(&'t Inner),
    Leaf(&'t [u8]),
}

impl<'t> Descent<'t> {
    pub(crate) const fn new(tree: &'t Tree, word: u64) -> Self {
        Self { word, next: Next::Child(&tree.root) }
    }

    /// Takes all of them to their leaves.
    pub(crate) fn complete(descents: &mut [Self]) {
        while descents.iter().any(|descent| descent.leaf().is_none()) {
            descents.iter_mut().for_each(Self::step);
        }
    }

    /// The packed elements at its end, once it is there.
    pub(crate) const fn leaf(&self) -> Option<&'t [u8]> {
        if let Next::Leaf(leaf) = self.next { Some(leaf) } else { None }
    }

    fn step(&mut self) {
        self.next = match self.next {
            Next::Child(Child { node: Node::Leaf(leaf), .. }) => {
                prefetch::all(leaf);
                Next::Leaf(leaf)
            }
            Next::Child(Child { node: Node::Inner(inner), .. }) => {
                prefetch::one(&**inner);
                Next::Inner(inner)
            }
            Next::Child(Child { node: Node::Stored(_), .. }) => Next::Leaf(&[]),
            Next::Inner(inner) => {
                prefetch::all(&inner.guides);
                Next::Guides(inner)
            }
            Next::Guides(inner) => {
                let child = &inner.children[inner.children_before(self.word).saturating_sub(1)];
                prefetch::one(child);
                Next::Child(child)
            }
            Next::Leaf(_) => return,
        };
    }
}
