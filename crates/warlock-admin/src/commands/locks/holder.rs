//! The session and the grant of `lock`, in a cluster of any feature version.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;
use warlock_client::{Client, Error, Guard, Loss, Session, Token, Turn};

use super::channel::now;
use super::legacy;
use crate::cli::LockRequest;
use crate::output::Output;

/// The program gets SIGTERM when one part in this many of the TTL is left.
pub(super) const WARNING_PARTS: u32 = 4;
/// How long to wait for the cluster before exiting, besides the time that it usually takes.
pub(super) const FAILOVER_MAX: Duration = Duration::from_secs(2);
/// The round trips that connecting and opening a session may take.
const OPENING_ROUND_TRIPS: u32 = 12;
/// The pause before a waiter queues again, after a grant whose session is about to end.
const REQUEUE_PAUSE: Duration = Duration::from_millis(200);

/// The session that waits for the lock, and holds it.
pub(super) enum Holder {
    Current(Session),
    Legacy(legacy::Session),
}

/// The lock while it is held.
pub(super) enum Grant {
    Current(Guard),
    Legacy(legacy::Grant),
}

/// How a wait has ended.
pub(super) enum Outcome {
    Granted(Grant),
    Busy,
    /// A run has succeeded within `--once-in`.
    Done,
}

impl Holder {
    /// Opens a session. That takes no longer than `--wait`, unless the wait is short.
    pub(super) async fn open(request: &LockRequest, client: &Client) -> Result<Self, Error> {
        let timeout = client.options().call_timeout;
        let limit = request.wait.map_or(timeout, |wait| wait.max(FAILOVER_MAX).min(timeout));
        let mut opened = client.session_within(request.ttl, limit).await;
        let needed = (client.round_trip() * OPENING_ROUND_TRIPS).min(timeout);
        if matches!(opened, Err(Error::Connect { .. })) && needed > limit {
            opened = client.session_within(request.ttl, needed).await;
        }
        match opened {
            Err(error) if error.needs_upgrade() && request.once_in.is_none() => {
                Ok(Self::Legacy(legacy::Session::new(client.clone(), request.ttl)))
            }
            opened => opened.map(Self::Current),
        }
    }

    /// Waits for the lock until `end`, by [`now`].
    ///
    /// The longest hold of the grant exceeds `--max-hold` by the time between SIGTERM and the end
    /// of a grant. So the program is dead before the cluster frees the lock.
    pub(super) async fn acquire(
        &mut self,
        request: &LockRequest,
        end: Option<Duration>,
        output: &Output,
    ) -> Result<Outcome, Error> {
        let warning = request.ttl / WARNING_PARTS;
        let max_hold = request.max_hold.map(|limit| limit.saturating_add(warning));
        let session = match self {
            Self::Current(session) => session,
            Self::Legacy(session) => {
                let grant = session.acquire(request, end, max_hold).await?;
                return Ok(grant.map_or(Outcome::Busy, |it| Outcome::Granted(Grant::Legacy(it))));
            }
        };
        let lock = session.lock(&request.name).permits(request.permits.unwrap_or(1));
        let lock = if request.shared { lock.shared() } else { lock };
        let lock = lock.max_hold(max_hold.unwrap_or(Duration::MAX));
        let mut is_reported = false;
        loop {
            let limit = end.map_or(Duration::MAX, |end| end.saturating_sub(now()));
            let mut waiting = std::pin::pin!(async {
                match request.once_in {
                    Some(period) => lock.wait_once(period, limit).await,
                    None => Ok(lock.wait_for(limit).await?.map_or(Turn::Busy, Turn::Granted)),
                }
            });
            let turn = loop {
                tokio::select! {
                    turn = &mut waiting => break turn?,
                    _ = session.lost(), if !is_reported => {
                        let text = "the session could not be renewed, and its queue position is \
                                    lost: queueing again when the cluster responds";
                        output.remark(text, &json!({ "lock": request.name, "place_lost": true }));
                        is_reported = true;
                    }
                }
            };
            let guard = match turn {
                Turn::Granted(guard) => guard,
                Turn::Busy => return Ok(Outcome::Busy),
                Turn::Done => return Ok(Outcome::Done),
            };
            if guard.remaining() > warning
                || limit.is_zero()
                || guard.ending(warning).await == Loss::HeldTooLong
            {
                return Ok(Outcome::Granted(Grant::Current(guard)));
            }
            drop(guard);
            sleep(REQUEUE_PAUSE).await;
        }
    }

    /// Releases the lock and closes the session. If the program was stopped for a `loss`, the
    /// history must show the hold as lost: it is released as overdue, or ends with the session.
    pub(super) async fn close(
        &self,
        grant: Option<Grant>,
        loss: Option<Loss>,
    ) -> Result<(), Error> {
        let outage = match (&grant, loss) {
            (Some(Grant::Current(guard)), Some(loss @ Loss::Unconfirmed)) => {
                Some(guard.explain(loss))
            }
            _ => None,
        };
        let mut kept = None;
        let _or_with_the_session = match (grant, loss) {
            (Some(Grant::Current(guard)), None) => guard.release().await,
            (Some(Grant::Current(guard)), Some(Loss::HeldTooLong)) => {
                guard.mark_overdue();
                guard.release().await
            }
            (Some(Grant::Legacy(grant)), None) => grant.release().await,
            (grant, _) => {
                kept = grant;
                Ok(())
            }
        };
        let closed = match self {
            Self::Current(session) if let Some(cause) = outage => {
                session.close_with_reason(format!("outage: {cause}")).await
            }
            Self::Current(session) => session.close().await,
            Self::Legacy(session) => session.close().await,
        };
        drop(kept);
        closed
    }
}

impl Grant {
    /// Records that the job of `--once-in` has succeeded, and releases the lock.
    pub(super) async fn succeed(self) -> Result<(), Error> {
        let Self::Current(guard) = self else { unreachable!("--once-in needs feature version 7") };
        guard.section(async |_| Ok(())).await
    }

    pub(super) const fn token(&self) -> Token {
        match self {
            Self::Current(guard) => guard.token(),
            Self::Legacy(grant) => grant.token,
        }
    }

    /// How much longer the lock may be relied on.
    pub(super) fn remaining(&self) -> Duration {
        match self {
            Self::Current(guard) => guard.remaining(),
            Self::Legacy(grant) => grant.remaining().0,
        }
    }

    /// Completes when no more than `margin` remains, with the loss and its explanation.
    pub(super) async fn ending(&self, margin: Duration) -> (Loss, String) {
        match self {
            Self::Current(guard) => {
                let loss = guard.ending(margin).await;
                (loss, guard.explain(loss))
            }
            Self::Legacy(grant) => {
                let loss = grant.ending(margin).await;
                (loss, loss.to_string())
            }
        }
    }
}
