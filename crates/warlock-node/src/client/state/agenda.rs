//! What the node itself has to do for a transaction, once the log has executed it.

use std::collections::VecDeque;

use warlock_resp::{Request, RequestSpans};

/// The items of one transaction, in the order of its commands. Most transactions have none.
#[derive(Debug, Default)]
pub(crate) struct Agenda {
    items: VecDeque<Item>,
    /// How many of all items so far are connection commands.
    commands: usize,
    /// What they take in memory.
    bytes: usize,
    /// One of them concerns which keys are tracked.
    concerns_tracking: bool,
}

#[derive(Debug)]
pub(crate) struct Item {
    /// How many replies of the log stand before it.
    pub(crate) place: usize,
    pub(crate) task: Task,
}

#[derive(Debug)]
pub(crate) enum Task {
    /// Runs a connection command, and puts its reply in.
    Run(Box<Queued>),
    /// Passes on the next reply as several: the confirmations of a subscription command.
    Confirm,
    /// Tracks the keys with these hashes, which the next command has read, if that is wanted now.
    Track(Vec<u64>),
}

/// A connection command in a transaction.
#[derive(Debug)]
pub(crate) struct Queued {
    words: Vec<u8>,
    spans: RequestSpans,
    pub(crate) database: u8,
    pub(crate) share: Share,
}

/// What the log does for a connection command in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// It tells what the state was at the place of the command.
    Glimpse,
    /// It also applies the act of the command, and gives the reply.
    Act { ends_anonymity: bool },
    /// It also registers the connection for changes of keys.
    Tracking,
}

impl Agenda {
    pub(crate) fn push(&mut self, place: usize, task: Task) {
        self.bytes += size_of::<Item>();
        match &task {
            Task::Run(queued) => {
                self.commands += 1;
                self.bytes += queued.words.len() + size_of::<usize>() * queued.request().len();
            }
            Task::Confirm => {}
            Task::Track(keys) => self.bytes += size_of_val(&keys[..]),
        }
        self.items.push_back(Item { place, task });
    }

    pub(crate) const fn note_tracking(&mut self) {
        self.concerns_tracking = true;
    }

    pub(crate) fn pop(&mut self) -> Option<Item> {
        self.items.pop_front()
    }

    /// Puts back the item that was just taken, to be tried again.
    pub(crate) fn put_back(&mut self, item: Item) {
        self.items.push_front(item);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) const fn commands(&self) -> usize {
        self.commands
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) const fn concerns_tracking(&self) -> bool {
        self.concerns_tracking
    }

    /// Whether the transaction makes the state machine know its connection.
    pub(crate) fn binds(&self) -> bool {
        self.items.iter().any(|item| matches!(item.task, Task::Confirm))
            || self.shares().any(|share| share == Share::Tracking)
    }

    /// One for each stop of the transaction.
    pub(crate) fn shares(&self) -> impl Iterator<Item = Share> {
        self.items.iter().filter_map(|item| match &item.task {
            Task::Run(queued) => Some(queued.share),
            Task::Confirm | Task::Track(_) => None,
        })
    }
}

impl Queued {
    pub(crate) fn new(request: Request<'_>, database: u8, share: Share) -> Self {
        let (mut words, mut spans) = (Vec::new(), RequestSpans::default());
        for word in request.args() {
            spans.push(words.len()..words.len() + word.len());
            words.extend_from_slice(word);
        }
        Self { words, spans, database, share }
    }

    pub(crate) fn request(&self) -> Request<'_> {
        self.spans.request(&self.words)
    }
}
