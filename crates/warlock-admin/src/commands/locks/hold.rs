//! The shortest and the longest hold of `lock`.

use std::future::pending;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::sleep;
use warlock_client::{Guard, Loss};

use super::channel::now;
use super::watchdog::LOOK_EVERY;
use crate::cli::LockRequest;
use crate::commands::signals::{STOPPING, Signals};

/// A grant, with its limits as times of [`now`].
pub(super) struct Hold<'a> {
    pub(super) guard: &'a Guard,
    /// The time between SIGTERM and SIGKILL.
    grace: Duration,
    earliest_end: Duration,
    latest_end: Option<Duration>,
}

impl<'a> Hold<'a> {
    pub(super) fn begin(request: &LockRequest, guard: &'a Guard, grace: Duration) -> Self {
        let earliest_end = now() + request.min_hold.unwrap_or_default();
        Self { guard, grace, earliest_end, latest_end: request.max_hold.map(|it| now() + it) }
    }

    /// Whoever stops the program does not want to wait for the shortest hold.
    pub(super) fn note(&mut self, signal: Signal) {
        if STOPPING.contains(&signal) {
            self.earliest_end = Duration::ZERO;
        }
    }

    /// Waits for the rest of the shortest hold, or until the lock is lost.
    pub(super) async fn linger(&mut self, signals: &mut Signals) -> Option<Loss> {
        loop {
            tokio::select! {
                biased;
                () = reach(Some(self.earliest_end)) => return None,
                loss = self.guard.lost() => return Some(loss),
                signal = signals.next() => self.note(signal),
            }
        }
    }

    /// When the program must be killed for its longest hold. The lock is still renewed then, so it
    /// cannot pass on before the program has ended.
    pub(super) fn kill_time(&self) -> Duration {
        self.latest_end.map_or(Duration::MAX, |end| end + self.grace)
    }

    /// Completes when only `margin` of the lock is left, or the longest hold has passed.
    pub(super) async fn ending(&self, margin: Duration) -> Loss {
        tokio::select! {
            loss = self.guard.ending(margin) => loss,
            () = reach(self.latest_end) => Loss::HeldTooLong,
        }
    }
}

async fn reach(time: Option<Duration>) {
    let Some(time) = time else { return pending().await };
    while let Some(left) = time.checked_sub(now()) {
        sleep(left.min(LOOK_EVERY)).await;
    }
}
