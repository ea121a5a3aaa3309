//! The recent changes of the master, the members and their states, as this node has seen them.

use std::collections::VecDeque;

use serde::Serialize;
use warlock_paxos::{Ballot, Instant, NodeId, Span};

use crate::status::{State, Status};

const ENTRIES_MAX: usize = 50;

/// An election counts as planned for so long after a master has asked this node to succeed it.
const INVITATION_LASTS: Span = Span::from_millis(10_000);

/// One change, as it is replied.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    ago_ms: u64,
    kind: Kind,
    text: String,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    Master,
    NoMaster,
    Membership,
    Up,
    Trouble,
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    entries: VecDeque<(Instant, Kind, String)>,
    /// The ballot of the last master that was known.
    master: Option<Ballot>,
    /// The ballot of the last election that has an entry.
    entered: String,
    invited: Option<Instant>,
}

impl Journal {
    /// Enters the differences between two statuses that follow each other.
    pub(crate) fn compare(&mut self, old: &Status, new: &Status) {
        if (old.master, &old.ballot) != (new.master, &new.ballot) {
            match (new.master, old.master) {
                (Some(node), _) if self.entered == new.ballot => {
                    self.enter(new.at, Kind::Master, format!("n{node} is reachable again"));
                }
                (Some(node), _) => {
                    self.entered.clone_from(&new.ballot);
                    self.enter(new.at, Kind::Master, format!("n{node} is elected master"));
                }
                (None, Some(node)) => {
                    self.enter(new.at, Kind::NoMaster, format!("n{node} is no longer master"));
                }
                (None, None) => {}
            }
        }
        // Until a starting node has heard of a master, all its peers seem to be down.
        if self.master.is_none() {
            return;
        }
        if old.view != new.view {
            let nodes: Vec<String> = new.nodes.iter().map(|it| format!("n{}", it.id)).collect();
            self.enter(
                new.at,
                Kind::Membership,
                format!("view v{}: {}", new.view, nodes.join(" ")),
            );
        }
        for node in &new.nodes {
            if old.nodes.iter().any(|it| it.id == node.id && it.state != node.state) {
                let kind = if node.state == State::Up { Kind::Up } else { Kind::Trouble };
                self.enter(new.at, kind, format!("n{} is {}", node.id, node.state.name()));
            }
        }
    }

    /// Records that a master has asked this node to succeed it.
    pub(crate) const fn note_invitation(&mut self, now: Instant) {
        self.invited = Some(now);
    }

    /// Records a master. Returns whether it is `local`, by an election that nobody has planned. The
    /// first election of a node and that of a new membership are planned.
    pub(crate) fn note_master(&mut self, now: Instant, master: Ballot, local: NodeId) -> bool {
        let last = self.master.replace(master);
        let succeeds = last.is_some_and(|last| last != master && last.view == master.view);
        master.node == local
            && succeeds
            && self.invited.take().is_none_or(|at| now.since(at) > INVITATION_LASTS)
    }

    /// The newest first.
    pub(crate) fn entries(&self, now: Instant) -> Vec<Entry> {
        let entry = |(at, kind, text): &(Instant, Kind, String)| Entry {
            ago_ms: now.since(*at).millis(),
            kind: *kind,
            text: text.clone(),
        };
        self.entries.iter().map(entry).collect()
    }

    fn enter(&mut self, now: Instant, kind: Kind, text: String) {
        self.entries.truncate(ENTRIES_MAX - 1);
        self.entries.push_front((now, kind, text));
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::View;

    use super::*;

    #[test]
    fn only_an_election_after_a_loss_of_the_master_is_a_failover() {
        let (mut journal, local) = (Journal::default(), NodeId::new(1));
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        let ballot =
            |view, round, node| Ballot { view: View::new(view), round, node: NodeId::new(node) };
        assert!(!journal.note_master(at(0), ballot(1, 1, 1), local), "the first");
        assert!(!journal.note_master(at(1), ballot(1, 1, 1), local), "the same again");
        assert!(!journal.note_master(at(2), ballot(1, 2, 2), local), "another node counts it");
        journal.note_invitation(at(3));
        assert!(!journal.note_master(at(4), ballot(1, 3, 1), local), "a transfer");
        assert!(journal.note_master(at(5), ballot(1, 5, 1), local));
        assert!(!journal.note_master(at(6), ballot(2, 1, 1), local), "a new membership");
    }
}
