//! Reports grants, releases and losses to the hook of a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::AbortHandle;

use super::hold::Hold;
use crate::clock;
use crate::lock_events::{Hook, LockEvent, LockEventKind};

/// Reports the end of one grant, at the latest when it is dropped.
pub(super) struct Reporter {
    shared: Arc<Shared>,
    /// The task that reports a loss at once.
    watcher: AbortHandle,
}

struct Shared {
    hook: Hook,
    hold: Arc<Hold>,
    grant: LockEvent,
    /// The time of the grant, by `clock::now`.
    granted: Duration,
    is_ended: AtomicBool,
}

impl Reporter {
    /// Reports a grant whose request began at `requested`, by `clock::now`.
    pub(super) fn begin(hook: &Hook, hold: &Arc<Hold>, name: &[u8], requested: Duration) -> Self {
        let granted = clock::now();
        let grant = LockEvent {
            kind: LockEventKind::Granted,
            name: name.to_vec(),
            token: hold.token,
            waited: granted.saturating_sub(requested),
            held: Duration::ZERO,
            cause: String::new(),
        };
        hook(&grant);
        let (hook, hold, is_ended) = (Arc::clone(hook), Arc::clone(hold), AtomicBool::new(false));
        let shared = Arc::new(Shared { hook, hold, grant, granted, is_ended });
        let watched = Arc::clone(&shared);
        // The hook runs on the application's runtime, so that it cannot delay a renewal.
        let watcher = tokio::spawn(async move {
            watched.hold.ending(Duration::ZERO).await;
            watched.end();
        });
        Self { shared, watcher: watcher.abort_handle() }
    }

    /// Stops watching for a loss, because the stream may report the holder's own release before its
    /// reply arrives.
    pub(super) fn expect_end(&self) {
        self.watcher.abort();
    }
}

impl Shared {
    fn end(&self) {
        if self.is_ended.swap(true, Ordering::Relaxed) {
            return;
        }
        let (kind, cause) = match self.hold.loss.get() {
            Some((loss, _)) => (LockEventKind::Lost, self.hold.explain(*loss)),
            None => (LockEventKind::Released, String::new()),
        };
        let held = clock::now().saturating_sub(self.granted);
        (self.hook)(&LockEvent { kind, held, cause, ..self.grant.clone() });
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.watcher.abort();
        self.shared.end();
    }
}
