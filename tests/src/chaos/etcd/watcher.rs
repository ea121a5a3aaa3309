//! A client that watches some keys, and resumes on another node where it has stopped.
//!
//! Each response enters the record as a page that begins behind the last one. The checkers so
//! require a stream to be ordered and complete, across connections and progress notices.

use std::time::Duration;

use tokio::time::timeout;
use warlock_checkers::actors::etcd::{ALL_KEYS, Request, Span};
use warlock_checkers::random::Random;
use warlock_etcd_messages::{Empty, Event, WatchCreateRequest, WatchRequest, WatchResponse};
use warlock_resp::Value::{self, Array, Integer};

use super::calls::{bounds, pair, revision};
use super::grpc::{Channel, PATIENCE, Status};
use super::{Stage, stay};

/// A stream that is quiet for so long is asked for its progress.
const QUIET: Duration = Duration::from_millis(150);

#[derive(Debug)]
pub(super) struct Watcher {
    span: Span,
    /// It has every event below this revision.
    next: i64,
}

impl Watcher {
    pub(super) const fn new(span: Span) -> Self {
        Self { span, next: 2 }
    }

    /// Watches on one connection for a while.
    pub(super) async fn watch(
        &mut self,
        channel: &Channel,
        stage: &Stage,
        random: &mut Random,
    ) -> Result<(), Status> {
        // The checkers need every event of all keys, so only the others go back.
        if self.span != ALL_KEYS && random.chance(300) {
            self.next = (self.next - random.below(60).cast_signed()).max(2);
        }
        let ((key, range_end), start_revision) = (bounds(&self.span), self.next);
        let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let create = WatchCreateRequest { prev_kv: true, progress_notify: true, ..create };
        let mut stream = channel.stream("Watch/Watch").await?;
        stream.send(&WatchRequest { create_request: Some(create), ..Default::default() })?;
        let (end, mut silence) = (stay(random), Duration::ZERO);
        while stage.goes_on(end) && silence < PATIENCE {
            let Ok(response) = timeout(QUIET, stream.receive::<WatchResponse>()).await else {
                silence += QUIET;
                stream.send(&WatchRequest {
                    progress_request: Some(Empty {}),
                    ..Default::default()
                })?;
                continue;
            };
            let response = response?;
            silence = Duration::ZERO;
            if response.compact_revision > 0 || !(response.created || response.canceled) {
                self.record(&response, stage);
            }
            if response.canceled {
                break;
            }
        }
        Ok(())
    }

    fn record(&mut self, response: &WatchResponse, stage: &Stage) {
        let (start, header) = (self.next, revision(response.header.as_ref()));
        let is_compacted = response.compact_revision > 0;
        let covered = match response.events.last() {
            _ if is_compacted => response.compact_revision - 1,
            Some(event) => event.revision(),
            None => header,
        };
        let record = &mut *stage.record();
        if covered < start - 1 {
            record.oddities.push(format!("a watch from {start} goes back: {response:?}"));
        }
        // The compacted revision has lost its previous values.
        let floor = if stage.has_lacked_memory() { covered } else { record.floor };
        let (page, floor) = match is_compacted {
            true => (Value::Null, response.compact_revision),
            false => (Array(response.events.iter().flat_map(fields).collect()), floor),
        };
        let newest = if is_compacted { floor } else { covered };
        let numbers = [covered, newest, floor.min(newest), 0].map(Integer);
        let request = Request::Changes { start, span: self.span.clone(), count: 0 };
        let number = record.calls.begin(request, stage.meter.now_ns());
        // A watch may lag behind what other clients have seen.
        record.calls.all[number].known = 1;
        let reply = Array([page].into_iter().chain(numbers).collect());
        record.calls.end(number, reply, stage.meter.now_ns());
        record.tally.events += response.events.len() as u64;
        record.tally.notices += u64::from(response.events.is_empty());
        self.next = covered + 1;
    }
}

/// The new pair of an event, and the previous one.
fn fields(event: &Event) -> [Value; 2] {
    [&event.kv, &event.prev_kv].map(|it| it.as_ref().map_or(Value::Null, pair))
}
