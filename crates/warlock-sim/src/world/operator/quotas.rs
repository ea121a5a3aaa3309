//! Operators set and delete quotas, and every node compares its sums with a recount (T8). In some
//! runs the quotas are reached, or the memory is full without eviction.

use warlock_store::access::{Act, Change, Edit};

use super::super::World;
use super::super::queue::NodeIndex;

/// Prefixes of the keys of clients and actors.
const PREFIXES: [&str; 9] = ["H", "L", "Z", "c", "f", "l", "q", "r", "t"];

/// Bytes that no run reaches.
const AMPLE: u64 = 1 << 40;

impl World {
    pub(in super::super) fn change_quotas(&mut self) {
        let Some(index) = self.serving().filter(|_| self.profile.has_quotas) else { return };
        let Some(process) = &self.nodes[index].process else { return };
        let (used, small) = (process.shared.store.used_bytes(), self.random.pick(&[1, 300, 3000]));
        let reached = [Some(small); 4].into_iter().filter(|_| self.profile.lacks_room);
        for max_bytes in [None, Some(AMPLE), Some(2 * AMPLE)].into_iter().chain(reached) {
            let prefix = self.random.pick(&PREFIXES).as_bytes().to_vec();
            process.shared.propose(Act::of_node("", vec![Change::Quota { prefix, max_bytes }]));
        }
        // Edits of settings are rare acts too. The digests compare their history.
        let edit = Edit { setting: 1, value: used % 3, after: small % 7 };
        process.shared.propose(Act::of_node("", vec![Change::Edited(edit)]));
        if self.profile.lacks_room && self.random.chance(300) {
            let limit = self.random.pick(&[used, AMPLE]);
            self.counters.memory_limited += u64::from(limit == used);
            self.configure(index, "maxmemory", limit);
        }
    }

    /// Once the faults are over, has a master lift the limits: the checkers of liveness expect
    /// writes to succeed.
    pub(in super::super) fn make_room(&mut self, index: NodeIndex) {
        if !(self.profile.lacks_room && self.is_calm && self.serving() == Some(index)) {
            return;
        }
        let Some(process) = &self.nodes[index].process else { return };
        let store = &process.shared.store;
        for quota in store.quotas().iter().filter(|it| it.max_bytes < AMPLE) {
            let change = Change::Quota { prefix: quota.prefix.clone(), max_bytes: Some(AMPLE) };
            process.shared.propose(Act::of_node("", vec![change]));
        }
        if store.setting(|it| it.memory_max).is_some_and(|limit| limit < AMPLE) {
            self.configure(index, "maxmemory", AMPLE);
        }
    }

    pub(in super::super) fn recount(&mut self) {
        let processes = self.nodes.iter_mut().filter_map(|node| node.process.as_mut());
        processes.for_each(|process| process.host.assert_counts());
    }
}
