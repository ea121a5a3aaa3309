//! Holds back pipelines whose keys were fetched from disk, so that single commands can pass them.
//!
//! A disk back end applies about 20 MB a second, and the log keeps the order of arrival. With all
//! pipelines in the log, a client that writes one key would wait for megabytes of theirs. So the
//! log gets only enough to keep it busy. The reads of a turn are limited in the same way.

use std::collections::VecDeque;

use warlock_paxos::Instant;

use crate::client::limits::ADMISSION_WAIT_MAX;

/// The pipelines that wait, each known by a `T`, in the order in which they came.
#[derive(Debug, Default)]
pub struct Admission<T>(VecDeque<Waiting<T>>);

#[derive(Debug)]
struct Waiting<T> {
    who: T,
    size: usize,
    until: Instant,
}

impl<T> Admission<T> {
    /// Has a pipeline wait that needs so much room.
    pub fn push(&mut self, now: Instant, who: T, size: usize) {
        self.0.push_back(Waiting { who, size, until: now.after(ADMISSION_WAIT_MAX) });
    }

    /// The pipelines that fit into the [room](crate::client::Turn::room_for_pipelines), or are
    /// overdue: others may keep the log full, or it may not answer.
    pub fn admit(&mut self, now: Instant, mut room: usize) -> impl Iterator<Item = T> {
        std::iter::from_fn(move || {
            let next = self.0.pop_front_if(|next| room > 0 || next.until <= now)?;
            room = room.saturating_sub(next.size);
            Some(next.who)
        })
    }

    /// When the first one goes on at the latest.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.0.front().map(|first| first.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipelines_go_on_in_order_as_there_is_room_and_none_waits_for_ever() {
        let (mut admission, now) = (Admission::default(), Instant::from_nanos(0));
        (1..=4).for_each(|who| admission.push(now, who, 100));
        assert_eq!(admission.admit(now, 0).count(), 0);
        assert!(admission.admit(now, 101).eq([1, 2]));
        let deadline = admission.deadline().unwrap();
        assert!(admission.admit(deadline, 0).eq([3, 4]));
        assert_eq!(admission.deadline(), None);
    }
}
