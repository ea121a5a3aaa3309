//! What the cluster knows of the settings of its nodes: their edits, and their ports.
//!
//! An operator makes the same edit on every node, and each of them proposes it. The history tells
//! the first from the others, so a later node does not undo what was changed in between (A17).

use std::collections::BTreeMap;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::limits::EDITS_KEPT;

/// The key of the [`Declarations`] in their hidden database.
pub const DECLARATIONS: &[u8] = b"DECLARATIONS";

/// What nodes have declared of their settings.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Declarations {
    /// The values that edited settings have had, each with its setting, oldest first.
    history: Vec<(u64, u64)>,
    /// The ports of the members that `warlock-admin init` or `join` has set up, for a restore.
    pub ports: BTreeMap<u16, Ports>,
}

/// A change of one setting on a node. The numbers are digests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Edit {
    /// The name of the setting, or of a user in the users file.
    pub setting: u64,
    /// The value that the node had.
    pub from: u64,
    /// The value that it has now.
    pub to: u64,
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
    /// Whether the edit was applied: the setting has its new value, or has had that since it last
    /// had the old one.
    #[must_use]
    pub fn has(&self, edit: Edit) -> bool {
        let values = Vec::from_iter(self.values(edit.setting));
        let since = values.iter().rposition(|it| *it == edit.from).map(|at| &values[at..]);
        values.last() == Some(&edit.to) || since.is_some_and(|it| it.contains(&edit.to))
    }

    /// Records an edit. Returns false if it [was applied](Self::has).
    pub fn add(&mut self, edit: Edit) -> bool {
        if self.has(edit) {
            return false;
        }
        if self.values(edit.setting).next().is_none() {
            self.history.push((edit.setting, edit.from));
        }
        self.history.push((edit.setting, edit.to));
        self.history.drain(..self.history.len().saturating_sub(EDITS_KEPT));
        true
    }

    fn values(&self, setting: u64) -> impl Iterator<Item = u64> {
        self.history.iter().filter(move |it| it.0 == setting).map(|it| it.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn edit(from: u64, to: u64) -> Edit {
        Edit { setting: 1, from, to }
    }

    #[test]
    fn each_edit_is_applied_once_however_late_a_node_makes_it() {
        let mut all = Declarations::default();
        for (from, to, is_new) in [
            (1, 2, true),
            (1, 2, false),
            (2, 3, true),
            // A node returns that has missed both.
            (1, 2, false),
            (1, 3, false),
            // The operator goes back, and forth again.
            (3, 1, true),
            (1, 2, true),
            // A node has had settings of its own.
            (9, 2, false),
            (9, 3, true),
        ] {
            assert_eq!(all.add(edit(from, to)), is_new, "{from} to {to}");
        }
        assert!(all.add(Edit { setting: 2, ..edit(1, 2) }));
    }

    #[test]
    fn the_oldest_values_are_forgotten() {
        let mut all = Declarations { history: vec![(2, 0); EDITS_KEPT], ..Declarations::default() };
        assert!(all.add(edit(1, 2)) && all.has(edit(1, 2)));
        assert_eq!(all.history.len(), EDITS_KEPT);
    }
}
