//! The Watch service: the requests and responses of one stream.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, future, stream};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use warlock_etcd_messages::{Event, Message, WatchCreateRequest, WatchRequest, WatchResponse};

use super::{Call, Messages};
use crate::limits::{FRAGMENT_BYTES, PROGRESS_INTERVAL, PROGRESS_REQUESTS_MAX};
use crate::status::{Result, Status};
use crate::watches::{News, Watcher};

/// The id of a response that concerns all watches, or one that has not begun.
const NO_WATCH: i64 = -1;

struct WatchStream {
    call: Call,
    /// It never ends, because the watches go on when a client closes its side.
    requests: Messages<WatchRequest>,
    watcher: Watcher,
    responses: VecDeque<WatchResponse>,
    next_id: i64,
    /// The watches that have asked for `progress_notify`, and those that accept fragments.
    notified: BTreeSet<i64>,
    fragmented: BTreeSet<i64>,
    ticks: Interval,
    /// For each open request for progress, the revision that its response must reach.
    awaited: VecDeque<i64>,
}

pub(crate) async fn watch(
    call: &Call,
    requests: Messages<WatchRequest>,
) -> Result<Messages<WatchResponse>> {
    let watcher = match async { call.watcher(&*call.caller().await?).await }.await {
        Err(status) if status.is_about_user() => return Ok(refuse_all(call, requests, &status)),
        watcher => watcher?,
    };
    let mut ticks = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (call, requests) = (call.clone(), requests.chain(stream::pending()).boxed());
    let (responses, next_id, notified, fragmented, awaited) = Default::default();
    let watches = WatchStream {
        call,
        requests,
        watcher,
        responses,
        next_id,
        notified,
        fragmented,
        ticks,
        awaited,
    };
    Ok(stream::try_unfold(Box::new(watches), async |mut it| Ok(Some((it.next().await?, it))))
        .boxed())
}

/// Clients expect to hear of a missing login for each watch, and not as the end of the stream.
fn refuse_all(
    call: &Call,
    requests: Messages<WatchRequest>,
    status: &Status,
) -> Messages<WatchResponse> {
    let response = refusal(call, 0, status.reason());
    requests
        .try_filter_map(move |it| future::ok(it.create_request.map(|_| response.clone())))
        .boxed()
}

fn refusal(call: &Call, revision: i64, cancel_reason: String) -> WatchResponse {
    WatchResponse {
        created: true,
        canceled: true,
        cancel_reason,
        ..response(call, NO_WATCH, revision)
    }
}

fn response(call: &Call, watch_id: i64, revision: i64) -> WatchResponse {
    WatchResponse { header: call.header(revision), watch_id, ..WatchResponse::default() }
}

impl WatchStream {
    async fn next(&mut self) -> Result<WatchResponse> {
        loop {
            // The reader may move on meanwhile, on another thread.
            let reached = self.watcher.revision();
            if let Some(response) = self.responses.pop_front().or_else(|| self.answer_progress()) {
                return Ok(response);
            }
            tokio::select! {
                Some(request) = self.requests.next() => Box::pin(self.serve(request?)).await?,
                () = self.watcher.ready() => {
                    if let Some((id, news)) = self.watcher.take().await? {
                        self.tell(id, news);
                    }
                }
                _ = self.ticks.tick(), if !self.notified.is_empty() => self.notify_progress(),
                () = self.watcher.passed(reached), if !self.awaited.is_empty() => {}
            }
        }
    }

    async fn serve(&mut self, request: WatchRequest) -> Result<()> {
        let has_room = self.awaited.len() < PROGRESS_REQUESTS_MAX;
        if let Some(creation) = request.create_request {
            if let Some(reason) = self.create(creation).await? {
                self.responses.push_back(refusal(&self.call, self.watcher.revision(), reason));
            }
        } else if let Some(cancellation) = request.cancel_request {
            if self.watcher.cancel(cancellation.watch_id) {
                self.end(cancellation.watch_id);
            }
        } else if request.progress_request.is_some() && !self.watcher.is_empty() && has_room {
            self.awaited.push_back(self.watcher.newest().await?);
        }
        Ok(())
    }

    /// Returns the reason if the watch is refused.
    async fn create(&mut self, mut request: WatchCreateRequest) -> Result<Option<String>> {
        if request.key.is_empty() {
            request.key = Bytes::from_static(&[0]);
        }
        if !matches!(request.range_end[..], [] | [0]) && request.key >= request.range_end {
            return Ok(Some("mvcc: watcher range is empty".to_owned()));
        }
        let free = || (self.next_id..).find(|id| !self.watcher.has(*id));
        let id = if request.watch_id == 0 { free() } else { Some(request.watch_id) };
        let Some(id) = id.filter(|id| *id != NO_WATCH && !self.watcher.has(*id)) else {
            return Ok(Some("mvcc: duplicate watch ID provided on the WatchStream".to_owned()));
        };
        let (revision, floor) = match self.watcher.create(id, &request).await {
            Err(status) if !status.is_temporary() => return Ok(Some(status.reason())),
            created => created?,
        };
        if request.watch_id == 0 {
            self.next_id = id + 1;
        }
        if request.progress_notify && self.notified.insert(id) && self.notified.len() == 1 {
            self.ticks.reset();
        }
        self.fragmented.extend(request.fragment.then_some(id));
        self.responses
            .push_back(WatchResponse { created: true, ..response(&self.call, id, revision) });
        if let Some(floor) = floor {
            self.tell(id, News::Compacted(floor));
        }
        Ok(None)
    }

    fn tell(&mut self, id: i64, news: News) {
        match news {
            News::Events(events) => self.send_events(id, events),
            News::Compacted(floor) => self.end(id).compact_revision = floor,
            News::Refused(status) => self.end(id).cancel_reason = status.reason(),
        }
    }

    /// The header has the revision of the last event, because some clients resume behind it.
    fn send_events(&mut self, id: i64, events: Vec<Event>) {
        let empty = response(&self.call, id, events.last().map_or(0, Event::revision));
        if !self.fragmented.contains(&id) {
            return self.responses.push_back(WatchResponse { events, ..empty });
        }
        let (mut last, mut bytes) = (self.responses.push_back_mut(empty.clone()), 0);
        for event in events {
            let length = event.encoded_len() + 4;
            if bytes > 0 && bytes + length > FRAGMENT_BYTES {
                last.fragment = true;
                (last, bytes) = (self.responses.push_back_mut(empty.clone()), 0);
            }
            bytes += length;
            last.events.push(event);
        }
    }

    /// Queues the last response of a watch.
    fn end(&mut self, id: i64) -> &mut WatchResponse {
        self.notified.remove(&id);
        self.fragmented.remove(&id);
        let last =
            WatchResponse { canceled: true, ..response(&self.call, id, self.watcher.revision()) };
        self.responses.push_back_mut(last)
    }

    fn notify_progress(&mut self) {
        let progress = |id: &i64| Some(response(&self.call, *id, self.watcher.progress_of(*id)?));
        self.responses.extend(self.notified.iter().filter_map(progress));
    }

    fn answer_progress(&mut self) -> Option<WatchResponse> {
        self.awaited.front().filter(|awaited| **awaited <= self.watcher.revision())?;
        let revision = self.watcher.progress()?;
        self.awaited.pop_front();
        Some(response(&self.call, NO_WATCH, revision))
    }
}
