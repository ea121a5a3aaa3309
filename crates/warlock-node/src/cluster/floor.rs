//! Gets the cluster to the floor of the feature versions, below which this program does not serve.
//!
//! A master of this release requests the floor by itself. One of release 0.6.0 requests only
//! version 5 while `cluster.upgrade` is `manual` or a member is silent, and takes no request for
//! the floor from a peer. It does hand over the leadership on request, so this node requests that.

use warlock_paxos::{Instant, Span};
use warlock_store::FEATURE_FLOOR;

use crate::status::Status;

/// How long a node is below the floor under a master before it asks, and between two requests. A
/// master of this release raises the version sooner.
const PATIENCE: Span = Span::from_millis(1000);

/// Decides when a voter asks for the leadership.
#[derive(Debug, Default)]
pub(crate) struct Floor {
    ask_at: Option<Instant>,
    has_asked: bool,
}

impl Floor {
    /// Whether to ask now. The node `is_held_back` if it follows a master, lacks no slot, and is
    /// still below the floor.
    pub(crate) fn is_due(&mut self, now: Instant, is_held_back: bool) -> bool {
        let is_due = is_held_back && self.ask_at.is_some_and(|at| at <= now);
        let later = now.after(PATIENCE);
        self.ask_at = is_held_back.then(|| self.ask_at.filter(|_| !is_due).unwrap_or(later));
        if is_due && !std::mem::replace(&mut self.has_asked, true) {
            tracing::warn!(
                "asking for the leadership, to put feature version {FEATURE_FLOOR} into force. \
                 After that, no node can go back to a release before 0.6.0"
            );
        }
        is_due
    }
}

/// Why a node below the floor is not ready.
pub(crate) fn reason(status: &Status) -> String {
    format!(
        "the cluster is at feature version {}, and this release serves from {FEATURE_FLOOR} on: \
         an upgraded voter raises it",
        status.feature_version
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_asks_once_a_second_while_it_is_held_back() {
        let mut floor = Floor::default();
        for (millis, is_held_back, is_due) in [
            (0, true, false),
            (999, true, false),
            (1000, true, true),
            (1999, true, false),
            (2000, false, false),
            (2001, true, false),
            (3001, true, true),
        ] {
            let now = Instant::from_nanos(0).after(Span::from_millis(millis));
            assert_eq!(floor.is_due(now, is_held_back), is_due, "at {millis} ms");
        }
    }
}
