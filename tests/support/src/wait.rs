//! Waiting for conditions.

use std::thread;
use std::time::{Duration, Instant};

use crate::{Error, Result};

/// The pause before the second look at a condition.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The longest pause of a test, which should leave the processors to its nodes.
const PAUSE_MAX: Duration = Duration::from_millis(25);
/// The longest pause of a benchmark, which may time the wait.
const TIMED_PAUSE_MAX: Duration = Duration::from_millis(2);

/// Looks at a condition until it holds, at most for `limit`. The error is what was seen last.
pub fn poll<T>(
    limit: Duration,
    probe: impl FnMut() -> std::result::Result<T, String>,
) -> std::result::Result<T, String> {
    repeat(limit, PAUSE_MAX, probe)
}

/// Looks at `condition` every 2 ms until it yields a value or fails, at most for `patience`.
pub fn wait_for<T>(
    what: &str,
    patience: Duration,
    mut condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let waited = repeat(patience, TIMED_PAUSE_MAX, || condition().transpose().ok_or(()));
    waited.map_err(|()| Error::new(format!("gave up after {patience:?} waiting for {what}")))?
}

fn repeat<T, E>(
    limit: Duration,
    pause_max: Duration,
    mut probe: impl FnMut() -> std::result::Result<T, E>,
) -> std::result::Result<T, E> {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        match probe() {
            Err(_) if began.elapsed() < limit => thread::park_timeout(pause),
            outcome => return outcome,
        }
        pause = (pause * 2).min(pause_max);
    }
}
