//! The progress of an import: updated by the worker thread, and shown by the main thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::json;

use crate::output::Output;

/// Time between two lines that are written for a log.
const LINES_APART: Duration = Duration::from_secs(5);

/// What is being done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    Preparing,
    Copying,
    Replaying,
    CatchingUp,
    Level,
    Draining,
    Finishing,
    Verifying,
}

/// Shared by both threads.
pub(super) struct Progress {
    output: Output,
    state: Mutex<State>,
    /// Keys of this phase, or writes since the copy.
    done: AtomicU64,
    is_asked_to_stop: AtomicBool,
}

struct State {
    phase: Phase,
    began: Instant,
    /// Keys that this phase expects, or bytes that the cluster is behind.
    amount: u64,
    last_line: Instant,
}

impl Progress {
    pub(super) fn new(output: Output) -> Self {
        let now = Instant::now();
        let state = State { phase: Phase::Preparing, began: now, amount: 0, last_line: now };
        let (done, is_asked_to_stop) = Default::default();
        Self { output, state: Mutex::new(state), done, is_asked_to_stop }
    }

    /// A phase begins that expects so many keys.
    pub(super) fn begin(&self, phase: Phase, keys: u64) {
        self.follow(phase, 0, keys);
    }

    pub(super) fn advance(&self, keys: u64) {
        self.done.fetch_add(keys, Ordering::Relaxed);
    }

    /// So many writes were repeated, and so many bytes of them are still to be.
    pub(super) fn follow(&self, phase: Phase, writes: u64, behind: u64) {
        let mut state = self.state();
        self.done.store(writes, Ordering::Relaxed);
        state.amount = behind;
        if state.phase != phase {
            (state.phase, state.began) = (phase, Instant::now());
            self.show_state(&mut state, true);
        }
    }

    /// Asks the job to finish. Says whether it was not asked before.
    pub(super) fn ask_to_stop(&self) -> bool {
        !self.is_asked_to_stop.swap(true, Ordering::Relaxed)
    }

    pub(super) fn is_asked_to_stop(&self) -> bool {
        self.is_asked_to_stop.load(Ordering::Relaxed)
    }

    pub(super) fn phase(&self) -> Phase {
        self.state().phase
    }

    /// Renews the line on a terminal; elsewhere writes one now and then.
    pub(super) fn show(&self) {
        self.show_state(&mut self.state(), false);
    }

    /// Says something at once, on a line that stays.
    pub(super) fn warn(&self, text: &str) {
        self.output.remark(&format!("warning: {text}"), &json!({ "warning": text }));
    }

    fn show_state(&self, state: &mut State, is_news: bool) {
        let (State { phase, amount, .. }, done) = (&*state, self.done.load(Ordering::Relaxed));
        let keys = || pace(done, *amount, state.began.elapsed());
        let writes = || format!("{done} writes followed, {amount} bytes behind");
        let text = match phase {
            Phase::Preparing => "preparing: waiting for both sides to answer".to_owned(),
            Phase::Copying => format!("copying: {}", keys()),
            Phase::Replaying => format!("copying: {done} writes of the AOF"),
            Phase::CatchingUp => format!("catching up: {}", writes()),
            Phase::Level => format!("level: {}; stop the writers, then Ctrl-C", writes()),
            Phase::Draining => format!("taking the last writes: {}", writes()),
            Phase::Finishing if done == 0 => "finishing".to_owned(),
            Phase::Finishing => format!("finishing: {done} keys have their times to live"),
            Phase::Verifying => format!("comparing: {}", keys()),
        };
        if self.output.shows_progress() {
            self.output.progress(&text);
        } else if is_news || state.last_line.elapsed() >= LINES_APART {
            let object = match phase {
                Phase::Preparing | Phase::Finishing => json!({ "phase": phase }),
                Phase::Replaying => json!({ "phase": phase, "writes": done }),
                Phase::Copying | Phase::Verifying => {
                    json!({ "phase": phase, "keys": done, "keys_expected": amount })
                }
                Phase::CatchingUp | Phase::Level | Phase::Draining => {
                    json!({ "phase": phase, "writes": done, "bytes_behind": amount })
                }
            };
            self.output.remark(&text, &object);
            state.last_line = Instant::now();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Share, rate, and the time that is left.
fn pace(done: u64, expected: u64, elapsed: Duration) -> String {
    let expected = expected.max(done);
    let rate = u128::from(done) * 1000 / elapsed.as_millis().max(1);
    match u128::from(expected - done).checked_div(rate) {
        Some(left) => {
            let share = done * 100 / expected;
            format!("{done} of {expected} keys ({share} %), {rate} a second, {left} s left")
        }
        None => format!("{done} of {expected} keys"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::pace;

    #[test]
    fn pace_tells_what_is_left_once_it_is_known() {
        let pace = |done, expected| pace(done, expected, Duration::from_secs(2));
        assert_eq!(pace(0, 0), "0 of 0 keys");
        assert_eq!(pace(100, 400), "100 of 400 keys (25 %), 50 a second, 6 s left");
        assert_eq!(pace(100, 90), "100 of 100 keys (100 %), 50 a second, 0 s left");
    }
}
