//! Mailboxes of the role tasks. All tasks share one thread, so a hop is a push and a wake.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use warlock_paxos::Instant;

use super::alarm::Alarm;

/// A queue with one reader.
pub(crate) struct Mailbox<T> {
    items: RefCell<VecDeque<T>>,
    reader: RefCell<Option<Waker>>,
    closed: Cell<bool>,
}

impl<T> Default for Mailbox<T> {
    fn default() -> Self {
        Self { items: RefCell::default(), reader: RefCell::default(), closed: Cell::new(false) }
    }
}

impl<T> Mailbox<T> {
    #[inline(always)]
    pub(crate) fn push(&self, item: T) {
        self.items.borrow_mut().push_back(item);
        self.wake();
    }

    /// Queues an item that matters only once the reader has other work.
    pub(super) fn push_quietly(&self, item: T) {
        self.items.borrow_mut().push_back(item);
    }

    /// Lets the reader end once it has emptied the queue.
    pub(crate) fn close(&self) {
        self.closed.set(true);
        self.wake();
    }

    #[inline(always)]
    pub(crate) fn pop(&self) -> Option<T> {
        self.items.borrow_mut().pop_front()
    }

    /// Waits until something is in the queue. False once closed and empty.
    pub(super) fn wait(&self) -> impl Future<Output = bool> {
        poll_fn(|context| self.poll_arrival(context))
    }

    /// Like [`wait`](Self::wait), but no longer than until `deadline`.
    pub(super) fn wait_until(
        &self,
        deadline: Option<Instant>,
        alarm: &mut Alarm,
    ) -> impl Future<Output = bool> {
        poll_fn(move |context| {
            let arrival = self.poll_arrival(context);
            let is_due =
                arrival.is_pending() && deadline.is_some_and(|at| alarm.poll_due(at, context));
            if is_due { Poll::Ready(true) } else { arrival }
        })
    }

    fn poll_arrival(&self, context: &Context<'_>) -> Poll<bool> {
        if !self.items.borrow().is_empty() {
            return Poll::Ready(true);
        }
        if self.closed.get() {
            return Poll::Ready(false);
        }
        *self.reader.borrow_mut() = Some(context.waker().clone());
        Poll::Pending
    }

    /// Has the reader run before the tasks that are woken later.
    pub(super) fn wake(&self) {
        if let Some(reader) = self.reader.borrow_mut().take() {
            reader.wake();
        }
    }
}

/// The mailboxes of the running scouts.
pub(super) struct Mailboxes<K, T>(RefCell<BTreeMap<K, Rc<Mailbox<T>>>>);

impl<K, T> Default for Mailboxes<K, T> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<K: Ord, T> Mailboxes<K, T> {
    pub(super) fn open(&self, key: K) -> Rc<Mailbox<T>> {
        let mailbox = Rc::default();
        self.0.borrow_mut().insert(key, Rc::clone(&mailbox));
        mailbox
    }

    pub(super) fn close(&self, key: &K) {
        self.0.borrow_mut().remove(key).inspect(|mailbox| mailbox.close());
    }

    pub(super) fn close_all(&self) {
        self.0.borrow().values().for_each(|mailbox| mailbox.close());
    }

    pub(super) fn find(&self, key: &K) -> Option<Rc<Mailbox<T>>> {
        self.0.borrow().get(key).cloned()
    }
}
