//! The queues of blocked clients as they were earlier in the batch.

use std::collections::BTreeMap;
use std::iter::from_fn;
use std::sync::Arc;

use warlock_data::base::placement::Hasher;

use crate::keyspace::clients::blocked::{BlockedClients, Link, QueueEntry, Waiter};

/// Numbers the changes of the queues, and keeps clients that have left them.
#[derive(Debug, Default)]
pub(super) struct QueueHistory {
    revision: u64,
    departed: BTreeMap<QueueEntry, Arc<Departure>>,
}

#[derive(Debug)]
struct Departure {
    waiter: Arc<Waiter>,
    link: Option<Link>,
    /// The first revision without this client.
    revision: u64,
}

impl QueueHistory {
    /// Begins the next revision, and returns its number.
    pub(super) const fn advance(&mut self) -> u64 {
        self.revision += 1;
        self.revision
    }

    /// Keeps the client whose departure has begun the present revision.
    pub(super) fn keep(&mut self, waiter: &Arc<Waiter>, hasher: Hasher) {
        let (link, revision) = (waiter.link(hasher), self.revision);
        let departure = Arc::new(Departure { waiter: Arc::clone(waiter), link, revision });
        self.departed.extend(waiter.entries(hasher).map(|entry| (entry, Arc::clone(&departure))));
    }

    /// Forgets all revisions before the present one.
    pub(super) fn clear(&mut self) {
        self.departed.clear();
    }

    pub(super) const fn revision(&self) -> u64 {
        self.revision
    }

    /// The clients of the queue with this `front` at a revision, in their order.
    pub(super) fn queue<'a>(
        &'a self,
        front: QueueEntry,
        revision: u64,
        blocked: &'a BlockedClients,
    ) -> impl Iterator<Item = (&'a Waiter, Option<&'a Link>)> {
        let departed =
            (revision < self.revision).then(|| self.departed.range(front..=front.back()));
        let departed = departed.into_iter().flatten().filter(move |(_, it)| it.revision > revision);
        let mut departed = departed.map(|(_, it)| (&*it.waiter, it.link.as_ref())).peekable();
        let mut present = blocked.queue_with_links(front).peekable();
        let merged = from_fn(move || {
            let next = present.peek().map(|(waiter, _)| waiter.place);
            let is_first = |(waiter, _): &(&Waiter, _)| next.is_none_or(|it| waiter.place < it);
            departed.next_if(is_first).or_else(|| present.next())
        });
        merged.filter(move |(waiter, _)| waiter.revision <= revision)
    }
}
