//! The one reader of a feed that all followers with the same login share (G1).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Semaphore, watch};
use tokio::task::AbortHandle;
use warlock_bridge::link::{Identity, Pool, WeakMap};
use warlock_bridge::places::Place;
use warlock_bridge::problem::Problem;

use super::cursor::{Cursor, Page};
use super::event::Event;
use super::position::{Position, Window};
use crate::limits::{FEED_CATCH_UPS_MAX, FEED_TAIL_BYTES};

/// All readers of a gateway, and the limits on them.
pub(super) struct Readers {
    all: WeakMap<(Bytes, Identity), Reader>,
    /// Followers that read for themselves at a time.
    pub(super) catch_ups: Semaphore,
}

/// It reads while a follower holds it, and never waits for one.
pub(super) struct Reader {
    pub(super) tail: watch::Receiver<Tail>,
    task: AbortHandle,
    _place: Place,
}

/// The newest entries of a feed.
pub(super) struct Tail {
    /// The feed has lost what follows any earlier position.
    pub(super) floor: Position,
    /// The position before `events`.
    pub(super) start: Position,
    events: VecDeque<Event>,
    bytes: usize,
    /// Why nothing more is read.
    pub(super) end: Option<Problem>,
}

impl Readers {
    pub(super) fn new() -> Self {
        Self { all: WeakMap::default(), catch_ups: Semaphore::new(FEED_CATCH_UPS_MAX) }
    }

    /// The reader for a follower that has just been allowed to see `window`.
    pub(super) fn join(
        &self,
        pool: &Arc<Pool>,
        name: &Bytes,
        window: Window,
    ) -> Result<Arc<Reader>, Problem> {
        let key = (name.clone(), pool.identity().standing());
        if let Some(reader) = self.all.find(&key).filter(|it| it.tail.borrow().end.is_none()) {
            return Ok(reader);
        }
        let place = pool.feed_reader_place()?;
        let cursor = Cursor::new(Arc::clone(pool), name.clone(), Some(pool.exclusive()?));
        let (tx, tail) = watch::channel(Tail::new(window));
        let task = tokio::spawn(read(cursor, window.last, tx)).abort_handle();
        Ok(self.all.insert(key, Reader { tail, task, _place: place }))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Tail {
    const fn new(Window { floor, last }: Window) -> Self {
        Self { floor, start: last, events: VecDeque::new(), bytes: 0, end: None }
    }

    /// Old events go first, so that even the longest new one reaches the followers that keep up.
    fn extend(&mut self, events: Vec<Event>) {
        while let Some(old) = self.events.pop_front_if(|_| self.bytes > FEED_TAIL_BYTES) {
            (self.start, self.bytes) = (old.position, self.bytes - old.text.len());
        }
        self.bytes += events.iter().map(|it| it.text.len()).sum::<usize>();
        self.events.extend(events);
    }

    /// The events after a position that is not before [`Self::start`].
    pub(super) fn after(&self, position: Position) -> impl Iterator<Item = &Event> {
        self.events.range(self.events.partition_point(|it| it.position <= position)..)
    }
}

async fn read(mut cursor: Cursor, mut position: Position, tail: watch::Sender<Tail>) {
    loop {
        match cursor.page(position).await {
            Ok(Page::Events(events)) => {
                let Some(last) = events.last() else { continue };
                position = last.position;
                tail.send_modify(|tail| tail.extend(events));
            }
            Ok(Page::Gone(window)) => {
                position = window.last;
                tail.send_modify(|tail| *tail = Tail::new(window));
            }
            Err(problem) => return tail.send_modify(|tail| tail.end = Some(problem)),
        }
    }
}
