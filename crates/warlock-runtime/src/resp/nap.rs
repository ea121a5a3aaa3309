//! A wait for events that is shorter than a millisecond, which `epoll_wait` cannot express.

use mio::Poll;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use warlock_paxos::Span;

/// Sleeps for at most `span`, and returns whether `queue` has events. It leaves them there.
pub(super) fn take(queue: &Poll, span: Span) -> bool {
    let Ok(timeout) = Timespec::try_from(std::time::Duration::from_nanos(span.nanos())) else {
        return false;
    };
    // An interrupted nap is only a short one.
    poll(&mut [PollFd::new(queue.registry(), PollFlags::IN)], Some(&timeout)).is_ok_and(|it| it > 0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mio::{Events, Token, Waker};

    use super::*;

    #[test]
    fn an_event_ends_a_nap_and_is_not_lost() {
        let (mut queue, mut events) = (Poll::new().unwrap(), Events::with_capacity(1));
        let waker = Waker::new(queue.registry(), Token(7)).unwrap();
        assert!(!take(&queue, Span::from_nanos(1000)));
        waker.wake().unwrap();
        assert!(take(&queue, Span::from_millis(60_000)));
        queue.poll(&mut events, Some(Duration::ZERO)).unwrap();
        assert_eq!(events.iter().map(mio::event::Event::token).collect::<Vec<_>>(), [Token(7)]);
    }
}
