//! The watches of one stream, and how far each has come.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use warlock_bridge::auth::Caller;
use warlock_bridge::link::Command;
use warlock_bridge::places::Place;
use warlock_etcd_messages::{Event, Message, WatchCreateRequest};

use super::inbox::{Due, Inbox};
use super::index::Span;
use super::reader::{RETRY_PAUSE, Reader, probe};
use crate::commands::{Page, Words, span};
use crate::limits::EVENTS_BYTES;
use crate::seats::Seat;
use crate::status::{BUSY, Code, Result, Status};

pub(crate) struct Watcher {
    reader: Arc<Reader>,
    /// Its login outlasts its token, as a watch in etcd does.
    caller: Caller,
    seat: Seat,
    inbox: Arc<Inbox>,
    watches: BTreeMap<i64, Watch>,
    last_served: i64,
}

/// What a watch has next. All but events end it.
pub(crate) enum News {
    /// Those of whole revisions. There is at least one.
    Events(Vec<Event>),
    /// The first revision that can still be watched.
    Compacted(i64),
    Refused(Status),
}

struct Watch {
    span: Span,
    /// It has had all its events before this revision.
    next: i64,
    has_previous: bool,
    /// Whether it drops puts, and whether deletions.
    drops: [bool; 2],
    /// That of its entry in the reader's index.
    number: u64,
    _place: Place,
}

impl Watcher {
    pub(crate) async fn new(reader: &Arc<Reader>, caller: &Caller, seat: &Seat) -> Result<Self> {
        let page = probe(&caller.accepting_stale()).await?;
        let caller = caller.beyond_token();
        let inbox = Arc::new(Inbox::new(caller.accepting_stale()));
        reader.join(&inbox.caller, &page);
        let (reader, seat, watches) = (Arc::clone(reader), seat.clone(), BTreeMap::new());
        Ok(Self { reader, caller, seat, inbox, watches, last_served: 0 })
    }

    /// Begins a watch under a free id. Returns the newest revision, and the floor if the watch
    /// would start below that and has therefore not begun.
    pub(crate) async fn create(
        &mut self,
        id: i64,
        request: &WatchCreateRequest,
    ) -> Result<(i64, Option<i64>)> {
        // The bytes of the request would keep the whole input of their connection.
        let [key, end] = [&request.key, &request.range_end].map(|it| Bytes::copy_from_slice(it));
        let weight = 1 + (key.len() + end.len()) / 1024;
        let _place =
            self.reader.watches.take(self.caller.pool().user_name(), weight).ok_or(TOO_MANY)?;
        let span = Span { key, end };
        let page = self.judge(&span, request.start_revision).await?;
        let next =
            if request.start_revision == 0 { page.newest + 1 } else { request.start_revision };
        if next < page.floor {
            return Ok((page.newest, Some(page.floor.max(1))));
        }
        let mut state = self.reader.state.lock();
        let past = page.newest.max(self.revision());
        if next <= past || state.users != page.users {
            self.inbox.add(id, Due::unread(next, past));
        }
        let number = state.index.insert(span.clone(), (Arc::clone(&self.inbox), id));
        let drops = [0, 1].map(|kind| request.filters.contains(&kind));
        self.watches
            .insert(id, Watch { span, next, has_previous: request.prev_kv, drops, number, _place });
        self.reader.cluster.watches().fetch_add(1, Ordering::Relaxed);
        Ok((page.newest, None))
    }

    /// Returns whether there was such a watch.
    pub(crate) fn cancel(&mut self, id: i64) -> bool {
        let Some(watch) = self.watches.remove(&id) else { return false };
        self.reader.state.lock().index.remove(&watch.span, watch.number);
        self.inbox.remove(id);
        self.reader.cluster.watches().fetch_sub(1, Ordering::Relaxed);
        true
    }

    /// Waits until there may be something to [take](Self::take). To cancel it loses nothing.
    pub(crate) async fn ready(&self) {
        self.inbox.filled().await;
        self.seat.await_room().await;
    }

    /// Serves the watch whose turn it is. It must not be cancelled, and an error ends all watches.
    pub(crate) async fn take(&mut self) -> Result<Option<(i64, News)>> {
        let Some((id, due)) = self.take_due() else { return Ok(None) };
        self.last_served = id;
        let news = match self.take_from_tail(id, &due) {
            Some(events) => News::Events(events),
            None => Box::pin(self.catch_up(id, due)).await?,
        };
        match &news {
            News::Events(events) if events.is_empty() => return Ok(None),
            News::Events(_) => {}
            News::Compacted(_) | News::Refused(_) => _ = self.cancel(id),
        }
        Ok(Some((id, news)))
    }

    /// Waits for the news of any watch.
    pub(crate) async fn next(&mut self) -> Result<News> {
        loop {
            self.ready().await;
            if let Some((_, news)) = self.take().await? {
                return Ok(news);
            }
        }
    }

    /// The revision up to which the reader has come.
    pub(crate) fn revision(&self) -> i64 {
        *self.reader.revision.borrow()
    }

    /// Waits until the reader is beyond this revision.
    pub(crate) async fn passed(&self, revision: i64) {
        _ = self.reader.revision.subscribe().wait_for(|it| *it > revision).await;
    }

    /// The revision of every write that has been acknowledged.
    pub(crate) async fn newest(&self) -> Result<i64> {
        Ok(self.read_fresh(Command::new("ETCD.CHANGES").arg("0")).await?.newest)
    }

    /// A revision up to which a watch has had all its events, and none beyond (E5).
    pub(crate) fn progress_of(&self, id: i64) -> Option<i64> {
        // In this order: the reader fills the inbox before it raises its revision.
        let reached = self.revision();
        let revision = self.inbox.first_due(id).map_or(reached, |it| reached.min(it - 1));
        (self.watches.get(&id)?.next <= revision + 1).then_some(revision)
    }

    /// The same for all watches.
    pub(crate) fn progress(&self) -> Option<i64> {
        let revision = self.revision();
        let is_level =
            self.inbox.is_empty() && self.watches.values().all(|it| it.next <= revision + 1);
        is_level.then_some(revision)
    }

    pub(crate) fn has(&self, id: i64) -> bool {
        self.watches.contains_key(&id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// Has the node check the right to a range. A watch that resumes need not ask the master,
    /// unless this node lags behind it or refuses it.
    async fn judge(&self, span: &Span, start: i64) -> Result<Page> {
        if start > 0
            && let Ok(reply) = self.inbox.caller.read(changes(0, span)).await
            && let page = Page::of(reply)?
            && start <= page.newest + 1
        {
            return Ok(page);
        }
        self.read_fresh(changes(0, span)).await
    }

    /// As in etcd, a node without a master serves watches from what it has.
    async fn read_fresh(&self, command: Command) -> Result<Page> {
        if self.reader.cluster.master().is_some()
            && let Ok(reply) = self.caller.read(command.clone()).await
        {
            return Page::of(reply);
        }
        Page::of(self.inbox.caller.read(command).await?)
    }

    /// The reader notes a revision event by event, and holds its lock until it has noted all (E4).
    fn take_due(&self) -> Option<(i64, Due)> {
        let _whole_revisions = self.reader.state.lock();
        self.inbox.take_after(self.last_served)
    }

    /// The next events, if the tail has all that are due.
    fn take_from_tail(&mut self, id: i64, due: &Due) -> Option<Vec<Event>> {
        let (state, watch) = (self.reader.state.lock(), self.watches.get_mut(&id)?);
        let numbers = due.events.clone().filter(|it| it.start >= state.tail_start)?;
        let (mut events, mut bytes, mut next) = (Vec::<Event>::new(), 0, due.last + 1);
        for number in numbers.clone() {
            let event = &state.tail[number - state.tail_start];
            if bytes >= EVENTS_BYTES
                && events.last().is_some_and(|it| it.revision() < event.revision())
            {
                next = event.revision();
                self.inbox.add(
                    id,
                    Due { first: next, last: due.last, events: Some(number..numbers.end) },
                );
                break;
            }
            if watch.wants(event) {
                let prev_kv = event.prev_kv.as_ref().filter(|_| watch.has_previous).cloned();
                bytes += events
                    .push_mut(Event { kind: event.kind, kv: event.kv.clone(), prev_kv })
                    .encoded_len();
            }
        }
        watch.next = watch.next.max(next);
        Some(events)
    }

    /// Reads one page of the range of a watch, for which the node checks the right.
    async fn catch_up(&mut self, id: i64, due: Due) -> Result<News> {
        let watch = self.watches.get_mut(&id).expect("only a watch has something due");
        let command =
            changes(watch.next.max(due.first), &watch.span).flag("PREV", watch.has_previous);
        let turn = self.reader.catching_up.acquire().await;
        let reply = match self.seat.has_room() {
            true => self.inbox.caller.read(command).await.map_err(Status::from),
            false => Err(BUSY),
        };
        drop(turn);
        let page = match reply.and_then(Page::of) {
            Ok(page) => page,
            Err(status) if status == BUSY => {
                self.inbox.add(id, due);
                tokio::time::sleep(RETRY_PAUSE).await;
                return Ok(News::Events(Vec::new()));
            }
            Err(status) if status.is_temporary() || status.lacks_login() => return Err(status),
            Err(status) => return Ok(News::Refused(status)),
        };
        let Some(mut events) = page.events else { return Ok(News::Compacted(page.floor)) };
        events.retain(|event| watch.wants(event));
        watch.next = watch.next.max(page.covered + 1);
        if watch.next <= due.last {
            self.inbox.add(id, Due::unread(watch.next, due.last));
        }
        Ok(News::Events(events))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        while let Some(&id) = self.watches.keys().next() {
            self.cancel(id);
        }
        self.reader.leave();
    }
}

impl Watch {
    fn wants(&self, event: &Event) -> bool {
        let is_dropped = self.drops[usize::from(event.kind != Event::PUT)];
        event.revision() >= self.next && !is_dropped && self.span.contains(event.key())
    }
}

fn changes(start: i64, of: &Span) -> Command {
    span(Command::new("ETCD.CHANGES").integer(start).arg("KEY"), &of.key, &of.end)
}

const TOO_MANY: Status = Code::ResourceExhausted
    .saying("this node is at its limit of watches: cancel some, or use another node");
