//! One event stream. It holds only a position, so a slow client costs no memory and delays nobody.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use warlock_bridge::auth::Caller;
use warlock_bridge::places::Place;
use warlock_bridge::problem::Problem;

use super::cursor::{Cursor, Page};
use super::event::{self, Bookmarks, Event};
use super::position::{Position, Window};
use super::reader::{Reader, Readers, Tail};
use crate::limits::{FEED_CHUNK_BYTES, FEED_KEEP_ALIVE, FEED_PAGE_BYTES};

/// The start of every stream: how many milliseconds a browser waits before it reconnects.
pub(super) const OPENING: &[u8] = b"retry: 1000\n\n";

pub(super) const KEEP_ALIVE: &[u8] = b": keep-alive\n\n";

pub(super) struct Follower {
    caller: Caller,
    readers: Arc<Readers>,
    tail: watch::Receiver<Tail>,
    /// Reads what is no longer in the tail.
    cursor: Cursor,
    progress: Progress,
    _holds: (Arc<Reader>, Place),
}

/// What a follower has asked for.
pub(super) struct Wishes {
    /// The events, unless it wants all.
    pub(super) names: Option<Vec<String>>,
    /// How it learns where a stream from now on begins.
    pub(super) start: Bookmarks,
    /// How it learns of later positions without a change.
    pub(super) bookmarks: Bookmarks,
    pub(super) has_commits: bool,
}

/// How far a follower has come.
struct Progress {
    wishes: Wishes,
    /// It has got changes since the last commit.
    is_in_step: bool,
    position: Position,
    /// The last position that its client has got. A filter makes it fall behind.
    told: Position,
}

impl Follower {
    /// The body of the stream after `start`, or from now on.
    pub(super) async fn open(
        (caller, readers): (Caller, Arc<Readers>),
        name: Bytes,
        start: Option<Position>,
        wishes: Wishes,
    ) -> Result<Body, Problem> {
        let (place, pool) = (caller.stream_place()?, Arc::clone(caller.pool()));
        let mut cursor = Cursor::new(Arc::clone(&pool), name.clone(), None);
        // In this order, an entry that is trimmed between the two reads is found by one of them.
        let resumed = start.filter(|it| *it != Position::OLDEST);
        let is_entry = match resumed {
            Some(position) => caller.noted(cursor.has_entry(position).await)?,
            None => false,
        };
        let window = caller.noted(Window::read(&pool, &name).await)?;
        let (position, first) = match start {
            None => (window.last, wishes.start.at(window.last)),
            Some(position) if window.resumes(position, is_entry) => (position, Bytes::new()),
            Some(_) => (window.last, event::reset(window.last)),
        };
        let reader = readers.join(&pool, &name, window)?;
        let follower = Self {
            caller,
            readers,
            tail: reader.tail.clone(),
            cursor,
            progress: Progress { wishes, is_in_step: resumed.is_some(), position, told: position },
            _holds: (reader, place),
        };
        Ok(follower.into_body([OPENING, &first].concat().into()))
    }

    fn into_body(self, first: Bytes) -> Body {
        let caller = self.caller.clone();
        let dismissed = Box::pin(async move { caller.dismissed().await });
        let mut pulse = interval_at(Instant::now() + FEED_KEEP_ALIVE, FEED_KEEP_ALIVE);
        pulse.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rest = stream::unfold(Some((Box::new(self), dismissed, pulse)), |state| async {
            let (mut follower, mut dismissed, mut pulse) = state?;
            let next = tokio::select! {
                biased;
                problem = &mut dismissed => Err(problem),
                _ = pulse.tick() => Ok(follower.progress.keep_alive()),
                next = follower.next() => next,
            };
            Some(match follower.caller.noted(next) {
                Ok(text) => (text, Some((follower, dismissed, pulse))),
                Err(problem) => (event::farewell(&problem), None),
            })
        });
        Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>))
    }

    /// The next events. To cancel it loses nothing.
    async fn next(&mut self) -> Result<Bytes, Problem> {
        loop {
            let before = self.progress.position;
            let text = match self.read_tail()? {
                Some(text) => text,
                None => self.catch_up().await?,
            };
            if !text.is_empty() {
                return Ok(text);
            }
            if self.progress.position == before && self.tail.changed().await.is_err() {
                // The reader has said why it ends before it ended.
                return Err(self.tail.borrow().end.clone().unwrap_or(Problem::unexpected("XREAD")));
            }
        }
    }

    /// What the tail has for this follower, or `None` if it does not go back far enough.
    fn read_tail(&mut self) -> Result<Option<Bytes>, Problem> {
        let (tail, position) = (self.tail.borrow_and_update(), self.progress.position);
        if position < tail.start {
            let is_gone = position != Position::OLDEST && position < tail.floor;
            return Ok(is_gone.then(|| self.progress.reset(tail.start)));
        }
        match (tail.after(position).next(), &tail.end) {
            (None, Some(problem)) => Err(problem.clone()),
            (Some(next), _) if !next.position.follows(position) => {
                let last = tail.after(position).last().unwrap_or(next);
                Ok(Some(self.progress.reset(last.position)))
            }
            _ => Ok(Some(self.progress.take(tail.after(position), FEED_CHUNK_BYTES))),
        }
    }

    async fn catch_up(&mut self) -> Result<Bytes, Problem> {
        let start = self.tail.borrow().start;
        let _turn = self.readers.catch_ups.acquire().await;
        Ok(match self.cursor.page(self.progress.position).await? {
            Page::Gone(window) => self.progress.reset(window.last),
            // Only the oldest position has no entries behind it and is intact: the feed is empty.
            Page::Events(events) if events.is_empty() => {
                self.progress.position = start;
                Bytes::new()
            }
            Page::Events(events) => self.progress.take(events.iter(), FEED_PAGE_BYTES),
        })
    }
}

impl Progress {
    /// Moves over the first events, until those that pass the filter have `length` bytes.
    fn take<'a>(&mut self, events: impl Iterator<Item = &'a Event>, length: usize) -> Bytes {
        let (mut first, mut joined) = (Bytes::new(), Vec::new());
        for event in events {
            for text in self.pass(event).into_iter().flatten() {
                // A single event is the usual case, and is not copied.
                if first.is_empty() {
                    first = text;
                    continue;
                } else if joined.is_empty() {
                    joined.extend_from_slice(&first);
                }
                joined.extend_from_slice(&text);
            }
            if first.len().max(joined.len()) >= length {
                break;
            }
        }
        if joined.is_empty() { first } else { joined.into() }
    }

    /// Moves over one event. Returns its text and the commit after it, if the follower gets them.
    fn pass(&mut self, event: &Event) -> [Option<Bytes>; 2] {
        self.position = event.position;
        let is_wanted = event.passes(self.wishes.names.as_deref());
        if is_wanted {
            (self.told, self.is_in_step) = (event.position, true);
        }
        let ends_step = event.is_last_of_step && std::mem::take(&mut self.is_in_step);
        let commit = (ends_step && self.wishes.has_commits).then(|| event::commit(event.slot));
        [is_wanted.then(|| event.text.clone()), commit]
    }

    fn reset(&mut self, position: Position) -> Bytes {
        (self.position, self.told) = (position, position);
        event::reset(position)
    }

    /// Also keeps the client's position within the history while the filter lets nothing pass.
    fn keep_alive(&mut self) -> Bytes {
        let is_told = std::mem::replace(&mut self.told, self.position) == self.position;
        if is_told {
            Bytes::from_static(KEEP_ALIVE)
        } else {
            self.wishes.bookmarks.at(self.position)
        }
    }
}
