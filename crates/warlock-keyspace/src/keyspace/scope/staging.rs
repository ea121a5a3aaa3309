//! Keeps the parts of long commands out of the size of the data.
//!
//! A command that is refused later would otherwise evict keys, or fill the memory for other users.

use warlock_data::base::limits::{PART_NAME_LENGTH, PARTS};
use warlock_data::base::placement::Key;
use warlock_data::base::version::Feature;
use warlock_data::value::Kind;
use warlock_data::value::item::Item;

use super::Scope;
use crate::keyspace::Keyspace;

impl Scope<'_> {
    /// Runs `change`, which may add, replace or remove the part with this name.
    pub(crate) fn change_part(&mut self, key: Key<'_>, change: impl FnOnce(&mut Self)) {
        debug_assert_eq!(self.table, PARTS);
        if !self.shared.has(Feature::ExactLimits) {
            return change(self);
        }
        let bytes = |it: &mut Self| it.editor().find(key).map_or(0, |item| part_bytes(&item));
        let others = self.state().stats.staged_bytes() - bytes(self);
        self.state_mut().stats.set_staged_bytes(others);
        change(self);
        let all = others + bytes(self);
        self.state_mut().stats.set_staged_bytes(all);
    }
}

impl Keyspace {
    /// Measures the parts of a state that was just installed or upgraded.
    pub fn count_parts(&mut self) {
        if !self.shared.has(Feature::ExactLimits) {
            return;
        }
        let bytes = {
            let mut scope = self.view(PARTS);
            scope.lock_all().expect("the applier waits for no shard");
            scope.locked().all().map(|item| part_bytes(&item)).sum()
        };
        self.state.stats.set_staged_bytes(bytes);
        self.shared.publish_stats(PARTS, &self.state);
    }
}

/// The memory of a hidden record if it is a part, and otherwise 0.
fn part_bytes(item: &Item) -> u64 {
    let is_named = item.key().len() == PART_NAME_LENGTH;
    let is_part = is_named && item.kind() == Kind::String && item.deadline().is_some();
    if is_part { item.footprint() } else { 0 }
}
