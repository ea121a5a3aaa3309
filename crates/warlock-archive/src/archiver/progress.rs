//! What an archiver has stored and what it does, for the cluster, its log and systemd.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::sync::Notify;
use warlock_admin::shared::{Failure, Output};
use warlock_node::status::ArchiveStatus;
use warlock_resp::text::escape;
use warlock_runtime::process::systemd::Manager;

use crate::time::Time;

/// The prefixes of the service's status. `setup` waits for one of them.
pub(crate) const ARCHIVING: &str = "archiving";
pub(crate) const STANDING_BY: &str = "standing by";
pub(crate) const FAILING: &str = "failing";

/// How often a lasting problem is logged again.
const REMINDER_PAUSE: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Progress {
    output: Output,
    manager: Manager,
    state: RefCell<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The first slot that the store has not confirmed.
    next_slot: Option<u64>,
    /// An instant, and the age of the newest restorable state at that instant.
    lag: Option<(Instant, Duration)>,
    problem: Option<String>,
    /// The last status of the service.
    activity: String,
    /// When a problem was last logged, and the code or text by which it is recognised.
    logged: Option<(Instant, String)>,
}

impl Progress {
    pub(super) fn new(output: Output) -> Self {
        let manager = Manager::of_this_process();
        Self { output, manager, state: RefCell::default(), changed: Notify::new() }
    }

    /// Records what the store has confirmed, and what the archive lacks nevertheless. Without a
    /// `lag`, the newest state that can be restored is the same as before.
    pub(super) fn note_stored(
        &self,
        next_slot: u64,
        lag: Option<(Instant, Duration)>,
        problem: Option<String>,
    ) {
        problem.iter().for_each(|problem| self.warn(problem, problem));
        let mut state = self.state.borrow_mut();
        (state.next_slot, state.lag, state.problem) = (Some(next_slot), lag.or(state.lag), problem);
        self.changed.notify_one();
    }

    pub(super) fn note_failure(&self, failure: &Failure) {
        self.note_cut_off(failure);
        self.state.borrow_mut().problem = Some(failure.message.clone());
    }

    /// Logs a failure that cannot be reported to the cluster.
    pub(super) fn note_cut_off(&self, Failure { code, message, next }: &Failure) {
        self.warn(code.code(), &format!("{message} [{code}]. {next}"));
        self.manager.tell_status(&escape(format!("{FAILING}: {message}")));
        self.state.borrow_mut().activity.clear();
    }

    pub(super) fn note_standing_by(&self, other: &str) {
        self.note_activity(format!("{STANDING_BY}: {other} writes the archive"));
    }

    /// Logs what the process does, if that has changed.
    pub(super) fn note_activity(&self, activity: String) {
        if self.state.borrow().activity != activity {
            self.log(&activity);
            self.show(&activity);
            self.state.borrow_mut().activity = activity;
        }
    }

    /// Forgets what was stored during a turn that has ended.
    pub(super) fn reset(&self) {
        let mut state = self.state.borrow_mut();
        (state.next_slot, state.lag, state.problem) = Default::default();
    }

    /// Sets the status of the service, without a line in the log.
    pub(super) fn show(&self, activity: &str) {
        self.manager.tell_status(&escape(activity));
    }

    pub(super) fn log(&self, message: &str) {
        let time = Time(Time::now().0 / 1_000_000 * 1_000_000);
        let object = json!({ "time": time, "message": message });
        self.output.remark(&format!("{time} {}", escape(message)), &object);
    }

    /// Completes when there is something new to report.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The part of a report that is about the store.
    pub(super) fn stored(&self) -> ArchiveStatus {
        let state = self.state.borrow();
        let lag = state.lag.map(|(at, lag)| at.elapsed() + lag);
        ArchiveStatus {
            next_slot: state.next_slot,
            lag_ms: lag.map(|lag| u64::try_from(lag.as_millis()).unwrap_or(u64::MAX)),
            problem: state.problem.clone(),
            ..ArchiveStatus::default()
        }
    }

    fn warn(&self, kind: &str, message: &str) {
        let is_recent =
            |(at, last): &(Instant, String)| last == kind && at.elapsed() < REMINDER_PAUSE;
        if !self.state.borrow().logged.as_ref().is_some_and(is_recent) {
            self.log(&format!("warning: {message}"));
            self.state.borrow_mut().logged = Some((Instant::now(), kind.to_owned()));
        }
    }
}
