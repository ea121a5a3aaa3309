//! Where an operator wants reads answered and the master to run.
//!
//! The state machine knows no membership. An entry therefore names a node together with its data
//! directory, and counts only while both are a member: a cluster that is restored from this state
//! has other directories under the same ids.

use wincode::{SchemaRead, SchemaWrite};

/// The wishes for all nodes that have any.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Placement {
    /// Sorted by the id, which each entry has alone.
    entries: Vec<(Placed, Wishes)>,
}

/// A node with its data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub struct Placed {
    /// The id of the node.
    pub node: u16,
    /// The incarnation of its data directory.
    pub directory: u128,
}

/// What an operator wants of one node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Wishes {
    /// It should hold a read lease.
    pub local_reads: bool,
    /// The healthy voter with the highest priority should be the master.
    pub priority: u32,
}

/// One change of the [`Placement`]. The order of the variants is part of the log format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SchemaRead, SchemaWrite)]
pub enum PlacementChange {
    /// Sets whether the node should hold a read lease.
    LocalReads(Placed, bool),
    /// Sets the priority of the node.
    Priority(Placed, u32),
    /// Drops the entry of a node that is no member.
    Forget(Placed),
}

impl Placement {
    /// The wishes for a member.
    #[must_use]
    pub fn of(&self, member: Placed) -> Wishes {
        let entry = self.entries.iter().find(|(placed, _)| *placed == member);
        entry.map(|(_, wishes)| *wishes).unwrap_or_default()
    }

    /// The nodes that have an entry, including former members.
    pub fn nodes(&self) -> impl Iterator<Item = Placed> {
        self.entries.iter().map(|(placed, _)| *placed)
    }

    pub fn apply(&mut self, change: PlacementChange) {
        let (member, wishes) = match change {
            PlacementChange::LocalReads(it, local_reads) => {
                (it, Wishes { local_reads, ..self.of(it) })
            }
            PlacementChange::Priority(it, priority) => (it, Wishes { priority, ..self.of(it) }),
            PlacementChange::Forget(gone) => return self.entries.retain(|(it, _)| *it != gone),
        };
        self.entries.retain(|(it, _)| it.node != member.node);
        if wishes != Wishes::default() {
            let place = self.entries.partition_point(|(it, _)| it.node < member.node);
            self.entries.insert(place, (member, wishes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_directory_with_the_same_id_inherits_nothing() {
        let [old, new] = [7, 8].map(|directory| Placed { node: 2, directory });
        let mut placement = Placement::default();
        placement.apply(PlacementChange::LocalReads(old, true));
        placement.apply(PlacementChange::Priority(old, 5));
        assert_eq!(placement.of(old), Wishes { local_reads: true, priority: 5 });
        assert_eq!(placement.of(new), Wishes::default());
        placement.apply(PlacementChange::Priority(new, 1));
        placement.apply(PlacementChange::Forget(old));
        assert_eq!(placement.of(new), Wishes { local_reads: false, priority: 1 });
        placement.apply(PlacementChange::Priority(new, 0));
        assert_eq!(placement, Placement::default());
    }
}
