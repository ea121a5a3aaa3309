//! Whether the node is ready to serve, for `/readyz` and the service manager.

use std::sync::atomic::Ordering;

use warlock_node::Shared;
use warlock_paxos::{Instant, Span};

/// The core publishes the status many times in this span, unless it hangs.
const STATUS_AGE_MAX: Span = Span::from_millis(1000);

pub(crate) const RECOVERING: &str = "this node recovers from its disk";

/// Why the node cannot serve linearizable requests, or has a fault. `None` if it is ready.
pub fn unready(shared: &Shared, now: Instant) -> Option<String> {
    let status = shared.status.lock().clone();
    let reason = if shared.stopping.load(Ordering::Acquire) {
        "this node is stopping"
    } else if !shared.recovered.load(Ordering::Acquire) && status.own_trouble().is_none() {
        RECOVERING
    } else if now.since(status.at) > STATUS_AGE_MAX {
        "the core of this node does not answer"
    } else {
        return status.unready.clone();
    };
    Some(reason.to_owned())
}

#[cfg(test)]
pub mod tests {
    use warlock_node::status::Status;

    use super::*;

    /// A recovered node with an empty store and no members.
    pub fn shared() -> Shared {
        let status = Status {
            feature_version: 1,
            lease: warlock_node::status::LeaseStatus::default(),
            unready: None,
            cluster: String::new(),
            view: 1,
            master: None,
            nodes: Vec::new(),
            local: 1,
            ballot: String::new(),
            at: Instant::from_nanos(0),
        };
        let shared = Shared::new(warlock_store::new(1).1, status);
        shared.recovered.store(true, Ordering::Release);
        shared
    }
}
