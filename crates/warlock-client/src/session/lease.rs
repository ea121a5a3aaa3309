//! Tracks how long a session may be relied on.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::clock::{self, LOOK_EVERY};
use crate::error::Loss;

/// The lease of a session. Once it has ended, nothing revives it.
pub(crate) struct Lease(watch::Sender<State>);

struct State {
    /// The end of the lease by `clock::now`, or the reason why the session is over.
    end: Result<Duration, Loss>,
    /// What has ended the lease, or would be to blame if it ran out now.
    cause: String,
}

impl Lease {
    pub(super) fn until(end: Duration) -> Self {
        Self(watch::Sender::new(State { end: Ok(end), cause: String::new() }))
    }

    /// Records a confirmed renewal, unless holders may already have been told of a loss.
    pub(super) fn extend(&self, end: Duration) {
        self.change(|state| {
            *state = State { end: state.end.map(|it| it.max(end)), cause: String::new() };
        });
    }

    /// Records why the renewals fail.
    pub(super) fn blame(&self, cause: String) {
        self.change(|state| state.cause = cause);
    }

    pub(crate) fn end(&self, loss: Loss, cause: &str) {
        self.change(|state| *state = State { end: Err(loss), cause: cause.to_owned() });
    }

    pub(crate) fn remaining(&self) -> Result<Duration, Loss> {
        // The clock is read while no renewal can be recorded.
        self.0.borrow().remaining()
    }

    /// What is known about the end of the lease beyond its [`Loss`]; empty if nothing.
    pub(crate) fn cause(&self) -> String {
        self.0.borrow().cause.clone()
    }

    /// Completes when no more than `margin` is left.
    pub(crate) async fn ending(&self, margin: Duration) -> Loss {
        let mut state = self.0.subscribe();
        loop {
            match self.remaining() {
                Ok(left) if left > margin => {
                    let _either = timeout((left - margin).min(LOOK_EVERY), state.changed()).await;
                }
                Ok(_) => return Loss::Unconfirmed,
                Err(loss) => return loss,
            }
        }
    }

    /// Changes a lease that has not ended. Only its end needs to wake a task.
    fn change(&self, change: impl FnOnce(&mut State)) {
        self.0.send_if_modified(|state| {
            state.remaining().is_ok() && {
                change(state);
                state.end.is_err()
            }
        });
    }
}

impl State {
    fn remaining(&self) -> Result<Duration, Loss> {
        self.end?.checked_sub(clock::now()).filter(|it| !it.is_zero()).ok_or(Loss::Unconfirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Lease, Loss};

    #[test]
    fn late_renewal_revives_nothing() {
        let lease = Lease::until(Duration::ZERO);
        lease.extend(Duration::MAX);
        assert_eq!(lease.remaining(), Err(Loss::Unconfirmed));
    }
}
