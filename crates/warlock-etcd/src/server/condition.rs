//! The conditions of the node under which streams and waits end.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::host::Cluster;
use crate::limits::LEADERLESS_TIME_MAX;
use crate::status::{NO_LEADER, Result, STOPPED, Status};

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(super) struct Conditions(watch::Sender<Condition>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Serving,
    Leaderless,
    Stopping,
}

impl Conditions {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(Condition::Serving))
    }

    pub(super) async fn follow(&self, cluster: &dyn Cluster) -> Infallible {
        let mut lost = None;
        loop {
            lost = cluster.master().is_none().then(|| lost.unwrap_or_else(Instant::now));
            let new = match lost.is_some_and(|since| since.elapsed() >= LEADERLESS_TIME_MAX) {
                true => Condition::Leaderless,
                false => Condition::Serving,
            };
            self.0.send_if_modified(|condition| std::mem::replace(condition, new) != new);
            sleep(LOOK_INTERVAL).await;
        }
    }

    pub(super) fn stop(&self) {
        self.0.send_replace(Condition::Stopping);
    }

    /// Refuses a request with the header `hasleader` at once, so that it can go to another node.
    pub(super) fn require_leader(&self, cluster: &dyn Cluster) -> Result<()> {
        let is_leaderless = *self.0.borrow() == Condition::Leaderless && cluster.master().is_none();
        if is_leaderless { Err(NO_LEADER) } else { Ok(()) }
    }

    /// Completes when the node stops, or loses its master for a call that `needs_leader` (E9).
    pub(super) fn interruption(&self, needs_leader: bool) -> impl Future<Output = Status> + use<> {
        let mut conditions = self.0.subscribe();
        async move {
            while *conditions.borrow() != Condition::Stopping && conditions.changed().await.is_ok()
            {
                if needs_leader && *conditions.borrow() == Condition::Leaderless {
                    return NO_LEADER;
                }
            }
            STOPPED
        }
    }
}
