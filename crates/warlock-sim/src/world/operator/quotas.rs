//! Operators set and delete quotas, and every node compares its sums with a recount (T8).

use warlock_store::Feature;
use warlock_store::access::{Act, Change};

use super::super::World;

/// Prefixes of the keys of clients and actors.
const PREFIXES: [&str; 9] = ["H", "L", "Z", "c", "f", "l", "q", "r", "t"];

impl World {
    /// The limits are never reached, because the checkers of liveness expect writes to succeed.
    pub(in super::super) fn change_quotas(&mut self) {
        let Some(index) = self.serving().filter(|_| self.profile.has_quotas) else { return };
        let Some(process) = &self.nodes[index].process else { return };
        if !process.shared.store.has(Feature::Tenants) {
            return;
        }
        for max_bytes in [None, Some(1 << 40), Some(1 << 41)] {
            let prefix = self.random.pick(&PREFIXES).as_bytes().to_vec();
            process.shared.propose(Act::of_node("", vec![Change::Quota { prefix, max_bytes }]));
        }
    }

    pub(in super::super) fn recount(&mut self) {
        let processes = self.nodes.iter_mut().filter_map(|node| node.process.as_mut());
        processes.for_each(|process| process.host.assert_counts());
    }
}
