//! Tracks how long a grant may be relied on.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::claims::Token;
use crate::clock::{self, LOOK_EVERY};
use crate::error::Loss;
use crate::session::{Core, Status};

/// A grant, as its session and the cluster's events report it.
pub(super) struct Hold {
    pub(super) core: Arc<Core>,
    pub(super) status: watch::Sender<Status>,
    pub(super) token: Token,
    /// The end of the longest hold, in log time.
    pub(super) end: Option<Duration>,
    /// The first loss that was seen, and its cause.
    pub(super) loss: OnceLock<(Loss, String)>,
}

impl Hold {
    /// The time that remains and the loss that would end it, or the loss that has happened.
    pub(super) fn left(&self) -> Result<(Duration, Loss), Loss> {
        if let Some((loss, _)) = self.loss.get() {
            return Err(*loss);
        }
        let core = &self.core;
        let hold = self.end.map(|end| core.local_time(end).saturating_sub(clock::now()));
        let end = self.status.borrow().end(self.token).cloned();
        let loss = match (end, hold, core.lease().remaining()) {
            (Some(end), ..) if !end.cause.is_empty() => (end.loss, end.cause),
            (_, Some(Duration::ZERO), _) => (Loss::HeldTooLong, String::new()),
            (.., Err(loss)) => (loss, core.lease().cause()),
            (Some(end), ..) => (end.loss, end.cause),
            (None, Some(hold), Ok(lease)) if hold < lease => return Ok((hold, Loss::HeldTooLong)),
            (None, _, Ok(lease)) => return Ok((lease, Loss::Unconfirmed)),
        };
        Err(self.loss.get_or_init(|| loss).0)
    }

    /// Completes when no more than `margin` remains.
    pub(super) async fn ending(&self, margin: Duration) -> Loss {
        let mut status = self.status.subscribe();
        loop {
            let left = match self.left() {
                Ok((left, _)) if left > margin => left,
                Ok((_, loss)) | Err(loss) => return loss,
            };
            let changed = timeout((left - margin).min(LOOK_EVERY), status.changed());
            tokio::select! {
                _ = changed => {}
                _ = self.core.lease().ending(margin) => {}
            }
        }
    }

    pub(super) fn explain(&self, loss: Loss) -> String {
        let cause = match self.loss.get() {
            Some((known, cause)) if *known == loss => cause.clone(),
            _ if loss == Loss::Unconfirmed => self.core.lease().cause(),
            _ => String::new(),
        };
        if cause.is_empty() { loss.to_string() } else { format!("{loss}: {cause}") }
    }
}
