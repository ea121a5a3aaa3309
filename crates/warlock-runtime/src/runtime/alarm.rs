//! The timer of a role task.

use std::pin::{Pin, pin};
use std::task::Context;
use std::time::Duration;

use tokio::task::coop::unconstrained;
use tokio::time::{self, Sleep};
use warlock_paxos::Instant;

use crate::process::clock;

/// A timer that is set again only for an earlier deadline. Under load a role's deadline moves back
/// with every slot, and one needless wake-up is cheaper than following it.
pub(super) struct Alarm {
    sleep: Pin<Box<Sleep>>,
    set_for: Option<Instant>,
}

impl Alarm {
    pub(super) fn new() -> Self {
        Self { sleep: Box::pin(time::sleep(Duration::ZERO)), set_for: None }
    }

    /// Whether `deadline` has passed. If not, the task is woken by then. Only one task may ask.
    pub(super) fn poll_due(&mut self, deadline: Instant, context: &mut Context<'_>) -> bool {
        if self.set_for.is_some_and(|at| at <= deadline) && !self.sleep.is_elapsed() {
            return false;
        }
        let left = Duration::from_nanos(deadline.since(clock::now()).nanos());
        if left.is_zero() {
            return true;
        }
        self.set_for = Some(deadline);
        self.sleep.as_mut().reset(time::Instant::now() + left);
        // A task that has used up its budget would not be registered with the timer.
        pin!(unconstrained(self.sleep.as_mut())).poll(context).is_ready()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use warlock_paxos::Span;

    use super::*;

    #[tokio::test]
    async fn an_alarm_follows_a_deadline_that_moves_either_way() {
        let mut alarm = Alarm::new();
        for millis in [[3_600_000, 5], [5, 30]] {
            let [first, second] = millis.map(|it| clock::now().after(Span::from_millis(it)));
            poll_fn(|context| Poll::Ready(alarm.poll_due(first, context))).await;
            poll_fn(|context| match alarm.poll_due(second, context) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
            assert!(clock::now() >= second);
        }
    }
}
