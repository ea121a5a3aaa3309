//! What the cluster knows of the settings of its nodes: their edits, and their ports.
//!
//! An operator makes the same edit on every node, and each of them proposes it. The history tells
//! the first from the others, so a later node does not undo what was changed in between (A17).

use std::collections::{BTreeMap, VecDeque};

use wincode::{SchemaRead, SchemaWrite};
use xxhash_rust::xxh3::xxh3_64;

use super::index::HashIndex;
use super::memo::Memo;
use crate::base::limits::EDITS_KEPT;

/// The key of the [`Declarations`] in their hidden database.
pub const DECLARATIONS: &[u8] = b"DECLARATIONS";

/// What nodes have declared of their settings.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Declarations {
    /// The number of the newest edit. They count from 1.
    pub count: u64,
    /// The setting and the new value of the last edits, oldest first.
    history: VecDeque<(u64, u64)>,
    /// The ports of the members that `warlock-admin init` or `join` has set up, for a restore.
    pub ports: BTreeMap<u16, Ports>,
    /// The numbers of the edits in the history.
    #[wincode(skip)]
    index: Memo<HashIndex<u64>>,
}

/// A change of one setting on a node. Settings and values are digests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Edit {
    /// The name of the setting, or of a user in the users file.
    pub setting: u64,
    /// The value that the node has now.
    pub value: u64,
    /// The number of the edit that had brought its old value, or 0.
    pub after: u64,
}

/// What a node serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Ports {
    /// The port of `client.listen`.
    pub client: u16,
    /// The port of `peer.listen`.
    pub peer: u16,
    /// The port of `http.listen`.
    pub http: u16,
    /// Whether `gateway.listen` is set.
    pub has_gateway: bool,
    /// Whether `etcd.listen` is set.
    pub has_etcd: bool,
}

impl Declarations {
    /// The edit of a node that had the `old` value when it last saw the edit with number `seen`.
    #[must_use]
    pub fn edit(&self, setting: u64, [old, value]: [u64; 2], seen: u64) -> Edit {
        let after = self.numbers(setting, old).filter(|it| *it <= seen).max().unwrap_or(0);
        Edit { setting, value, after }
    }

    /// Whether the edit was applied: the setting has got its value since it had the old one.
    #[must_use]
    pub fn has(&self, edit: Edit) -> bool {
        self.numbers(edit.setting, edit.value).any(|number| number > edit.after)
    }

    /// Records an edit. Returns false if it [was applied](Self::has).
    pub fn add(&mut self, edit: Edit) -> bool {
        let is_new = !self.has(edit);
        if is_new {
            self.count += 1;
            self.history.push_back((edit.setting, edit.value));
            if let Some(index) = self.index.derived_mut() {
                index.insert(hash((edit.setting, edit.value)), self.count);
            }
            self.history.drain(..self.history.len().saturating_sub(EDITS_KEPT));
        }
        is_new
    }

    fn numbers(&self, setting: u64, value: u64) -> impl Iterator<Item = u64> {
        let index = self.index.or_derive(|| {
            HashIndex::of(self.history.iter().rev().map(|it| hash(*it)).zip((1..=self.count).rev()))
        });
        let numbers = index.candidates(hash((setting, value)));
        numbers.filter(move |number| self.numbered(*number) == Some((setting, value)))
    }

    /// The setting and the value of an edit, unless it is forgotten.
    fn numbered(&self, number: u64) -> Option<(u64, u64)> {
        #[cfg(test)]
        super::growth::note_read();
        self.history.iter().nth_back(usize::try_from(self.count - number).ok()?).copied()
    }
}

fn hash((setting, value): (u64, u64)) -> u64 {
    xxh3_64([setting.to_le_bytes(), value.to_le_bytes()].as_flattened())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_edit_is_applied_once_however_late_a_node_makes_it() {
        let mut all = Declarations::default();
        for (values, seen, is_new) in [
            ([1, 2], 0, true),
            ([1, 2], 1, false),
            ([2, 3], 1, true),
            // A node returns that has missed both.
            ([1, 2], 0, false),
            ([1, 3], 0, false),
            // The operator goes back. Only a node that has seen that goes forth again.
            ([3, 1], 2, true),
            ([1, 2], 0, false),
            ([1, 2], 3, true),
        ] {
            assert_eq!(all.add(all.edit(1, values, seen)), is_new, "{values:?} after {seen}");
        }
        assert!(all.add(all.edit(2, [1, 2], 0)));
    }

    #[test]
    fn the_oldest_edits_are_forgotten() {
        let (count, history) =
            (EDITS_KEPT as u64, (0..EDITS_KEPT as u64).map(|it| (2, it)).collect());
        let mut all = Declarations { count, history, ..Declarations::default() };
        let edit = all.edit(1, [1, 2], count);
        assert!(all.add(edit) && all.has(edit) && all.history.len() == EDITS_KEPT);
        assert_eq!(
            [0, 1].map(|value| all.has(Edit { setting: 2, value, after: 0 })),
            [false, true]
        );
    }

    #[test]
    fn the_record_has_its_released_layout() {
        let mut all = Declarations::default();
        assert!(all.add(Edit { setting: 5, value: 6, after: 0 }));
        let stored = [1_u64, 1, 5, 6, 0].map(u64::to_le_bytes).concat();
        assert_eq!(wincode::serialize(&all).unwrap(), stored);
        assert_eq!(wincode::deserialize_exact::<Declarations>(&stored).unwrap(), all);
    }
}
