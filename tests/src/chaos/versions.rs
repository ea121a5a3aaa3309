//! Chooses the program of each node in a cluster of mixed versions.

use std::collections::BTreeSet;

use crate::releases::MANUAL_UPGRADE;
use crate::{Node, Programs};

/// One node always runs the old release and one the new programs. Every other node is upgraded or
/// rolled back at each start.
#[derive(Debug)]
pub(super) struct Versions {
    old: Programs,
    upgraded: BTreeSet<u16>,
}

impl Versions {
    const ALWAYS_OLD: u16 = 1;
    pub(super) const ALWAYS_NEW: u16 = 2;

    /// For a cluster whose nodes all run `old`.
    pub(super) const fn new(old: Programs) -> Self {
        Self { old, upgraded: BTreeSet::new() }
    }

    /// Installs the program for the next start of `node`.
    pub(super) fn choose(&mut self, node: &mut Node) {
        let was_new = self.upgraded.remove(&node.id);
        if node.id == Self::ALWAYS_NEW || (node.id != Self::ALWAYS_OLD && !was_new) {
            self.upgraded.insert(node.id);
            // Otherwise the feature version would rise while a fault replaces the last old member.
            node.install(&Programs::current(), MANUAL_UPGRADE);
        } else {
            node.install(&self.old, &[]);
        }
    }
}
