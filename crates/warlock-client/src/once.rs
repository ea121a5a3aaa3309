//! Exactly-once calls outside a lock, and the one session that a client keeps for them.
//!
//! The session holds nothing, so no task renews it. A call renews it if it might end too soon.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};
use warlock_resp::Value;

use crate::calls::Calls;
use crate::client::{Client, label};
use crate::clock::{self, usable};
use crate::command::Command;
use crate::error::{Error, Loss};
use crate::limits::SESSION_TTL_MAX;
use crate::reply::FromValue;

/// The margin by which the TTL of the session exceeds two call timeouts.
const SPARE_TTL: Duration = Duration::from_secs(20);

/// The time for which a client makes plain calls after its user was denied a session.
const DENIAL_LASTS: Duration = Duration::from_secs(5);

/// The session of a client's calls.
#[derive(Default)]
pub(crate) struct CallSession(Mutex<State>);

#[derive(Default)]
struct State {
    /// The calls of the session; `None` if the user may have no session.
    calls: Option<Arc<Calls>>,
    /// Until when `calls` is valid, by `clock::now`.
    end: Duration,
}

impl Client {
    /// Executes a command exactly once. If a node or the connection fails, the command is sent
    /// again until the cluster tells its outcome, within the call timeout of the options.
    ///
    /// Any number of tasks may call this at a time, and share one session. If the future is
    /// dropped, the command is executed once or not at all. The command must be one about data: not
    /// one about the connection or a node, and not `MULTI`. Use a script for several commands in
    /// one step.
    ///
    /// If the user may not open a session (`+@lock` allows it), this is the same as
    /// [`call`](Self::call).
    ///
    /// # Errors
    /// As for [`call`](Self::call). [`Error::Unknown`] remains for a cluster that does not answer
    /// before the deadline, and for a lost reply that was too large to be kept. The cluster may
    /// [need an upgrade](Error::needs_upgrade).
    pub async fn call_once(&self, command: &Command) -> Result<Value, Error> {
        let deadline = Instant::now() + self.options().call_timeout;
        let mut ended = None;
        loop {
            let calls = timeout_at(deadline, self.calls(ended.as_ref(), deadline)).await;
            let late = |_| Error::Refused("no session could be opened in time".to_owned());
            let Some(calls) = calls.map_err(late)?? else {
                return self.call_within(command, deadline - Instant::now()).await;
            };
            match calls.call(self, command, deadline).await {
                Err(Error::Lost(Loss::Ended)) if ended.is_none() => ended = Some(calls),
                result => return result,
            }
        }
    }

    /// As [`call_once`](Self::call_once), with the reply as a `T`.
    ///
    /// # Errors
    /// Those of `call_once`, and [`Error::Mismatch`] if the reply is not a `T`.
    pub async fn query_once<T: FromValue>(&self, command: &Command) -> Result<T, Error> {
        T::from_value(self.call_once(command).await?)
    }

    /// The calls of a session that lasts beyond `deadline`, and is not the one that has `ended`.
    async fn calls(
        &self,
        ended: Option<&Arc<Calls>>,
        deadline: Instant,
    ) -> Result<Option<Arc<Calls>>, Error> {
        let timeout = self.options().call_timeout.min(SESSION_TTL_MAX / 3);
        let ttl = timeout * 2 + SPARE_TTL;
        let mut state = self.call_session().0.lock().await;
        let now = clock::now();
        let is_current = now < state.end
            && state.calls.as_ref().zip(ended).is_none_or(|(it, ended)| !Arc::ptr_eq(it, ended));
        if is_current {
            let needed = now + timeout + SPARE_TTL / 4;
            let Some(calls) = state.calls.as_ref().filter(|_| state.end < needed) else {
                return Ok(state.calls.clone());
            };
            if self.repeat_until(&calls.renewal(), deadline).await.result.is_ok() {
                state.end = now + usable(ttl);
                return Ok(state.calls.clone());
            }
        }
        *state = match self.open_session(ttl, &format!("once:{}", label(self)), deadline).await {
            Ok((id, sent)) => State { calls: Some(Calls::new(id)), end: sent + usable(ttl) },
            Err(error) if error.lacks_right() => State { calls: None, end: now + DENIAL_LASTS },
            Err(error) => return Err(error),
        };
        Ok(state.calls.clone())
    }
}
