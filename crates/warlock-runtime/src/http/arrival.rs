//! Whether the other voters reach a node that has just started, for `/readyz/peers`.
//!
//! A pod returns at a new address, which each peer learns only when its DNS cache expires. Until
//! then the node serves through the master, but the cluster cannot spare another node.

use parking_lot::Mutex;
use warlock_node::status::{NodeStatus, State, Status};
use warlock_paxos::{Instant, Span};

/// After so long, a voter that this node cannot reach either counts as down. DNS caches commonly
/// keep an address for 30 seconds.
const ABSENCE_MAX: Span = Span::from_millis(35_000);

/// It is awaited once after each start, so that a later failure leaves the other nodes ready.
#[derive(Debug, Default)]
pub(super) struct Arrival(Mutex<Stage>);

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Starting,
    Awaited(Instant),
    Complete,
}

impl Arrival {
    /// Why the arrival of a node that is ready is not complete.
    pub(super) fn obstacle(&self, status: &Status, now: Instant) -> Option<String> {
        let mut stage = self.0.lock();
        let since = match *stage {
            Stage::Starting => now,
            Stage::Awaited(since) => since,
            Stage::Complete => return None,
        };
        let is_awaited = |voter: &&NodeStatus| match voter.encrypted {
            _ if voter.id == status.local => false,
            // This node is connected to it, so it runs.
            Some(_) => voter.state == State::Down,
            None => now.since(since) < ABSENCE_MAX,
        };
        let awaited =
            Vec::from_iter(status.voters().filter(is_awaited).map(|it| format!("n{}", it.id)));
        *stage = if awaited.is_empty() { Stage::Complete } else { Stage::Awaited(since) };
        (!awaited.is_empty())
            .then(|| format!("this node waits until it is connected with {}", awaited.join(", ")))
    }
}
