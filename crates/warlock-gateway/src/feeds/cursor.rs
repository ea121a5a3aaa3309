//! Reads a feed page by page, and notices what it has missed.

use std::sync::Arc;

use axum::http::StatusCode;
use bytes::Bytes;
use tokio::time::{Instant, sleep};
use warlock_bridge::link::{Access, Command, Exclusive, IntoResult as _, Pool, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use super::event::Event;
use super::position::{Position, Window};
use crate::limits::{FEED_BLOCK, FEED_OUTAGE_MAX, FEED_PAGE_BYTES, FEED_PAGE_ENTRIES, FEED_PAUSE};

/// Entries of the first page, before their length is known.
const FIRST_COUNT: usize = 16;

pub(super) struct Cursor {
    pool: Arc<Pool>,
    name: Bytes,
    /// With a connection of its own, it waits for entries.
    connection: Option<Exclusive>,
    /// How many entries to ask for, so that they about fill a page.
    count: usize,
    failing_since: Option<Instant>,
}

/// What follows a position.
pub(super) enum Page {
    /// The next entries, if any.
    Events(Vec<Event>),
    /// The position is gone. The feed now has this window.
    Gone(Window),
}

impl Cursor {
    pub(super) const fn new(pool: Arc<Pool>, name: Bytes, connection: Option<Exclusive>) -> Self {
        Self { pool, name, connection, count: FIRST_COUNT, failing_since: None }
    }

    /// The page after `position`. It waits out an election, but not a node that stays cut off.
    pub(super) async fn page(&mut self, position: Position) -> Result<Page, Problem> {
        loop {
            let problem = match self.attempt(position).await {
                Ok(page) => {
                    self.failing_since = None;
                    return Ok(page);
                }
                Err(problem) => problem,
            };
            let has_lasted = self.failing_since.get_or_insert_with(Instant::now).elapsed();
            if problem.is(HttpError::ReplyTooLarge) && self.count > 1 {
                self.count = 1;
            } else if problem.status() != StatusCode::SERVICE_UNAVAILABLE
                || has_lasted > FEED_OUTAGE_MAX
            {
                return Err(problem);
            }
            sleep(FEED_PAUSE).await;
        }
    }

    /// Whether the feed has an entry with this id. [`Window::read`] explains a refusal.
    pub(super) async fn has_entry(&mut self, position: Position) -> Result<bool, Problem> {
        let count = std::mem::replace(&mut self.count, 1);
        let reply = self.read(position.just_before()).await;
        self.count = count;
        let first = entries(&reply?).first().and_then(Event::of_entry);
        Ok(first.is_some_and(|it| it.position == position))
    }

    async fn attempt(&mut self, position: Position) -> Result<Page, Problem> {
        let reply = self.read(position).await?;
        let events = self.encode(entries(&reply));
        let first = events.as_ref().and_then(|it| it.first());
        if !first.is_some_and(|it| it.position.follows(position) && !it.is_gap()) {
            let window = Window::read(&self.pool, &self.name).await?;
            if first.is_some() || !window.holds(position) {
                return Ok(Page::Gone(window));
            }
        }
        reply.into_result()?;
        events.map(Page::Events).ok_or_else(|| Problem::unexpected("XREAD"))
    }

    async fn read(&mut self, position: Position) -> Result<Reply, Problem> {
        let command = Command::new("XREAD").arg("COUNT").number(self.count);
        let finish = |it: Command| it.arg("STREAMS").arg(&self.name).number(position);
        let reply = match &mut self.connection {
            Some(connection) => {
                let command = command.arg("BLOCK").number(FEED_BLOCK.as_millis());
                connection.watch(finish(command)).await?
            }
            None => self.pool.send(Access::Read, &[finish(command)]).await?.swap_remove(0),
        };
        // Any other refusal is best explained by the window: the feed may have been dropped.
        if let Reply::Error(text) = &reply
            && Problem::from_reply(text).status().is_server_error()
        {
            return Err(Problem::from_reply(text));
        }
        Ok(reply)
    }

    /// The first entries that fill a page. The rest is read again later.
    fn encode(&mut self, entries: &[Reply]) -> Option<Vec<Event>> {
        let (mut events, mut bytes) = (Vec::<Event>::new(), 0);
        for entry in entries {
            let event = Event::of_entry(entry)?;
            if let Some(last) = events.last_mut() {
                last.is_last_of_step = last.slot != event.slot;
            }
            if bytes >= FEED_PAGE_BYTES {
                self.count = events.len() + 1;
                return Some(events);
            }
            bytes += event.text.len();
            events.push(event);
        }
        match &mut events[..] {
            [.., last] if entries.len() < self.count => last.is_last_of_step = true,
            // Only the next page tells whether its step goes on.
            [_, _, ..] => _ = events.pop(),
            [] | [_] => {}
        }
        self.count = self.count.max(2 * entries.len()).min(FEED_PAGE_ENTRIES);
        Some(events)
    }
}

/// The entries in a reply to `XREAD` of one stream.
fn entries(reply: &Reply) -> &[Reply] {
    let Reply::Map(streams) = reply else { return &[] };
    streams.first().and_then(|(_, entries)| entries.as_array()).unwrap_or_default()
}
