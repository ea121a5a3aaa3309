//! What may be wrong with a node that answers: heartbeats come from memory, and say nothing of the
//! disk, without which it confirms nothing.
//!
//! Each node tells what it knows of itself. Besides, whoever hears the master knows whom it waits
//! for in vain.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use wincode::{SchemaRead, SchemaWrite};

use crate::base::ids::{NodeId, Slot};
use crate::base::limits::PROMOTION_LAG_MAX;
use crate::base::time::{Instant, Span};

/// What is wrong with a node that answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, SchemaRead, SchemaWrite)]
pub enum Fault {
    /// Its disk does not confirm writes within a lease, or not at all.
    Disk,
    /// Its disk does not answer reads: it goes on, but can help nobody to catch up, nor start
    /// again.
    Reads,
    /// It lacks much of what is decided, and gets no further.
    Behind,
    /// Its state is not that of most others, so that its memory or its snapshot is damaged.
    Contradicted,
    /// Its state differs from another one, and no majority tells which is right.
    InDoubt,
}

impl Fault {
    /// Whether the node counts as absent for what is to be decided. Which state it has computed
    /// from the log makes no difference to that.
    #[must_use]
    pub const fn is_absence(self) -> bool {
        matches!(self, Self::Disk | Self::Behind)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disk => "its disk does not confirm writes in time",
            Self::Reads => "its disk does not answer reads",
            Self::Behind => "it lacks much of what is decided, and gets no further",
            Self::Contradicted => "its state is not that of most others",
            Self::InDoubt => "its state differs, and no majority tells which is right",
        })
    }
}

/// What a node is to get further with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Progress {
    /// What is durable.
    Held,
    /// What is applied.
    Applied,
}

/// How far a node is that lacks much.
#[derive(Clone, Copy, Debug, Hash)]
struct Lag {
    reached: Slot,
    /// What is below was decided when anybody last said so.
    decided: Slot,
    /// When it got as far as it is.
    since: Instant,
}

/// The faults of all nodes, this one included, as this node knows them.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Faults {
    /// How long a node may stand still.
    patience: Span,
    /// What each says of itself, and since when.
    own: BTreeMap<NodeId, (Fault, Instant)>,
    /// Those that lack much.
    lagging: BTreeMap<(NodeId, Progress), Lag>,
    /// Whose state is wrong, or may be, and since when.
    states: BTreeMap<NodeId, (Fault, Instant)>,
    told: BTreeMap<NodeId, (Fault, Instant)>,
}

impl Faults {
    pub(crate) const fn new(patience: Span) -> Self {
        Self {
            patience,
            own: BTreeMap::new(),
            lagging: BTreeMap::new(),
            states: BTreeMap::new(),
            told: BTreeMap::new(),
        }
    }

    /// Takes the word of a node about itself: what is wrong, and for how long.
    pub(crate) fn note_own(&mut self, now: Instant, node: NodeId, fault: Option<(Fault, Span)>) {
        let Some((fault, lasted)) = fault else {
            self.own.remove(&node);
            return;
        };
        if self.own.get(&node).is_none_or(|(known, _)| *known != fault) {
            self.own.insert(node, (fault, now.before(lasted)));
        }
    }

    /// Takes note of what the comparison of states says of a node.
    pub(crate) fn note_state(&mut self, now: Instant, node: NodeId, fault: Option<Fault>) {
        let Some(fault) = fault else {
            self.states.remove(&node);
            return;
        };
        let since = self.states.get(&node).map_or(now, |&(_, since)| since);
        self.states.insert(node, (fault, since));
    }

    /// What is wrong with the state of a node for certain: doubts may end as more nodes are heard.
    pub(crate) fn of_state(&self, now: Instant, node: NodeId) -> Option<Fault> {
        let &(fault, since) = self.states.get(&node)?;
        let certain = fault == Fault::Contradicted || now.since(since) > self.patience;
        certain.then_some(fault)
    }

    /// Takes note that a node has come to `reached`, when everything below `decided` is decided.
    pub(crate) fn note_progress(
        &mut self,
        now: Instant,
        of: (NodeId, Progress),
        reached: Slot,
        decided: Slot,
    ) {
        if decided.distance_from(reached) <= PROMOTION_LAG_MAX {
            self.lagging.remove(&of);
            return;
        }
        let known = self.lagging.get(&of).filter(|known| known.reached >= reached);
        let since = known.map_or(now, |known| known.since);
        self.lagging.insert(of, Lag { reached, decided, since });
    }

    /// Takes note of how far this node is by itself, whether it hears a master or not.
    pub(crate) fn note_own_progress(&mut self, now: Instant, node: NodeId, applied: Slot) {
        let of = (node, Progress::Applied);
        if let Some(known) = self.lagging.get(&of) {
            self.note_progress(now, of, applied, known.decided);
        }
    }

    /// Takes note of what a master knows to be durable where. Of nodes that it does not name it
    /// knows nothing: they may have all of it, by way of others.
    pub(crate) fn note_held(&mut self, now: Instant, held: &[(NodeId, Slot)], decided: Slot) {
        let is_named = |node: NodeId| held.iter().any(|(named, _)| *named == node);
        self.lagging.retain(|(node, what), _| *what != Progress::Held || is_named(*node));
        for &(node, held) in held {
            self.note_progress(now, (node, Progress::Held), held, decided);
        }
    }

    /// Nothing is known any more of a node that is gone, or comes back as another process.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.own.remove(&node);
        self.states.remove(&node);
        self.lagging.retain(|(lagging, _), _| *lagging != node);
    }

    /// What is wrong with a node, and since when.
    pub(crate) fn of(&self, now: Instant, node: NodeId) -> Option<(Fault, Instant)> {
        let lags = self.lagging.range((node, Progress::Held)..=(node, Progress::Applied));
        let since = lags.map(|(_, lag)| lag.since).min();
        let overdue = since.filter(|&since| now.since(since) > self.patience);
        let behind = overdue.map(|since| (Fault::Behind, since));
        let own = self.own.get(&node).copied();
        let state =
            self.of_state(now, node).zip(self.states.get(&node)).map(|(fault, it)| (fault, it.1));
        own.filter(|(fault, _)| fault.is_absence()).or(behind).or(own).or(state)
    }

    /// What has changed since the last call, for `nodes`.
    pub(crate) fn news(
        &mut self,
        now: Instant,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Vec<(NodeId, Option<(Fault, Instant)>)> {
        let mut told = BTreeMap::new();
        let mut news = Vec::new();
        for node in nodes {
            let (known, found) = (self.told.remove(&node), self.of(now, node));
            if known.map(|(fault, _)| fault) != found.map(|(fault, _)| fault) {
                news.push((node, found));
            }
            told.extend(found.map(|found| (node, found)));
        }
        news.extend(core::mem::replace(&mut self.told, told).into_keys().map(|gone| (gone, None)));
        news
    }
}

#[cfg(test)]
mod tests {
    use std::vec;

    use super::*;

    const N2: NodeId = NodeId::new(2);
    const PATIENCE: Span = Span::from_millis(1000);

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    #[test]
    fn a_fault_lasts_since_it_began_and_is_news_once() {
        let mut faults = Faults::new(PATIENCE);
        faults.note_own(at(900), N2, Some((Fault::Disk, Span::from_millis(600))));
        faults.note_own(at(1000), N2, Some((Fault::Disk, Span::from_millis(699))));
        let found = Some((Fault::Disk, at(300)));
        assert_eq!(faults.of(at(1000), N2), found);
        assert_eq!(faults.news(at(1000), [N2]), vec![(N2, found)]);
        assert_eq!(faults.news(at(1000), [N2]), vec![]);
        faults.note_own(at(1100), N2, None);
        assert_eq!(faults.news(at(1100), [N2]), vec![(N2, None)]);
    }

    #[test]
    fn only_who_lacks_much_and_stands_still_is_behind() {
        let mut faults = Faults::new(PATIENCE);
        let mut lags = |time, reached: u64, decided: u64| {
            faults.note_progress(
                at(time),
                (N2, Progress::Held),
                Slot::new(reached),
                Slot::new(decided),
            );
            faults.of(at(time), N2)
        };
        assert_eq!(lags(0, 5, 90), None);
        assert_eq!(lags(900, 6, 190), None, "it moves");
        assert_eq!(lags(1900, 6, 290), None);
        assert_eq!(lags(1901, 6, 290), Some((Fault::Behind, at(900))));
        assert_eq!(lags(2000, 290 - PROMOTION_LAG_MAX, 290), None);
    }

    #[test]
    fn nobody_is_behind_of_whom_the_master_knows_nothing() {
        let mut faults = Faults::new(PATIENCE);
        faults.note_held(at(0), &[(N2, Slot::new(5))], Slot::new(900));
        assert_eq!(faults.of(at(1001), N2), Some((Fault::Behind, at(0))));
        faults.note_held(at(1002), &[], Slot::new(900));
        assert_eq!(faults.of(at(1002), N2), None);
    }
}
