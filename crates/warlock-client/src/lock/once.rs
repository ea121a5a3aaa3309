//! Jobs that run once in a period.

use std::time::Duration;

use super::request::Wait;
use super::{Guard, Lock, Section};
use crate::error::Error;
use crate::session::Session;

/// The outcome of [`Lock::wait_once`].
#[derive(Debug)]
#[must_use = "a guard that is dropped releases its lock"]
pub enum Turn {
    /// The caller is to run the job. It has succeeded if [`Guard::section`] commits.
    Granted(Guard),
    /// A run has succeeded within the period, or during the wait.
    Done,
    /// The lock was not free in time.
    Busy,
}

impl Session {
    /// Runs `work` unless it has succeeded within `period`; see [`Lock::once`].
    ///
    /// # Errors
    /// As for `Lock::once`.
    pub async fn once<T, E: From<Error>>(
        &self,
        name: impl AsRef<[u8]>,
        period: Duration,
        work: impl AsyncFnOnce(&mut Section) -> Result<T, E>,
    ) -> Result<Option<T>, E> {
        self.lock(name).once(period, work).await
    }
}

impl Lock {
    /// Runs `work` as a [section](Guard::section), unless a run that has succeeded was granted this
    /// lock less than `period` ago. Returns the result of `work`, or `None` if it was skipped.
    ///
    /// A caller waits for a run that is under way, and skips if that succeeds. If it fails or its
    /// process dies, one of the waiters runs. The writes of `work` commit together with the mark of
    /// its success. Choose a period that is shorter than the interval of the schedule.
    ///
    /// # Errors
    /// As for [`wait`](Self::wait) and `Guard::section`. The lock must be exclusive, and have one
    /// name. The period is from a millisecond to ten years.
    pub async fn once<T, E: From<Error>>(
        &self,
        period: Duration,
        work: impl AsyncFnOnce(&mut Section) -> Result<T, E>,
    ) -> Result<Option<T>, E> {
        match self.wait_once(period, Duration::MAX).await? {
            Turn::Granted(guard) => guard.section(work).await.map(Some),
            Turn::Done => Ok(None),
            Turn::Busy => unreachable!("only a limit ends a wait"),
        }
    }

    /// The first half of [`once`](Self::once), with a `limit` on the wait.
    ///
    /// # Errors
    /// As for [`wait_for`](Self::wait_for).
    pub async fn wait_once(&self, period: Duration, limit: Duration) -> Result<Turn, Error> {
        let job = Self { period: Some(period), ..self.clone() };
        job.acquire(Wait::new(limit, self.session.client())).await
    }
}

impl Turn {
    pub(super) fn into_guard(self) -> Option<Guard> {
        if let Self::Granted(guard) = self { Some(guard) } else { None }
    }
}
