//! The shortest hold of `lock`.

use std::time::Duration;

use rustix::process::Signal;
use tokio::time::sleep;

use super::channel::now;
use super::holder::Grant;
use super::watchdog::LOOK_EVERY;
use crate::cli::LockRequest;
use crate::commands::signals::{STOPPING, Signals};

/// The rest of `--min-hold`.
pub(super) struct Hold {
    /// By [`now`].
    earliest_end: Duration,
}

impl Hold {
    pub(super) fn begin(request: &LockRequest) -> Self {
        Self { earliest_end: now() + request.min_hold.unwrap_or_default() }
    }

    /// Whoever stops the program does not want to wait for the shortest hold.
    pub(super) fn note(&mut self, signal: Signal) {
        if STOPPING.contains(&signal) {
            self.earliest_end = Duration::ZERO;
        }
    }

    /// Waits for the rest of the shortest hold. If the lock is lost before, returns why.
    pub(super) async fn linger(&mut self, grant: &Grant, signals: &mut Signals) -> Option<String> {
        while let Some(left) = self.earliest_end.checked_sub(now()) {
            tokio::select! {
                () = sleep(left.min(LOOK_EVERY)) => {}
                (_, why) = grant.ending(Duration::ZERO) => return Some(why),
                signal = signals.next() => self.note(signal),
            }
        }
        None
    }
}
