//! Takes the changes that no caller has taken yet.
//!
//! It reads the feed in short steps, so that writes go on between them. A last step moves the
//! position that all callers share, unless another caller has moved it meanwhile.

use std::collections::HashMap;
use std::sync::LazyLock;

use warlock_gateway::{Caller, Command, ErrorCode, Problem, Reply, Script};

use super::answer::Answer;
use super::limits::{
    FEED_ENTRIES, RECEIPT_MS, REPLY_BYTES, REPLY_RECORDS, RETENTION_MS, STEP_BYTES, STEP_ENTRIES,
    TAKE_ATTEMPTS,
};
use super::record::{Kind, Record};
use super::store::{FEED, GONE, elements, eval, record, refusal, unexpected};

static READ: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("scripts/updated.lua")));
static TAKE: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("scripts/taken.lua")));

/// The records whose status has changed.
#[derive(Debug)]
pub(crate) struct Updated {
    pub(crate) records: Vec<Record>,
    /// The feed has dropped entries that nobody had read, or the cluster was restored.
    pub(crate) has_missed: bool,
    /// The reply is full, or the request has read as much as it may.
    pub(crate) has_more: bool,
}

/// What one request has read so far.
#[derive(Default)]
struct Reading {
    /// The shared position, and how far the request has come.
    start: String,
    position: String,
    /// A request with its receipt has taken the changes already.
    is_repeated: bool,
    is_cluster_known: bool,
    has_missed: bool,
    has_more: bool,
    found: Vec<Found>,
    /// The place of each id in `found`.
    places: HashMap<String, usize>,
    bytes: usize,
}

struct Found {
    kind: Kind,
    id: String,
    stored: Reply,
    status: Reply,
}

/// With the `receipt` of an earlier request, it returns the changes of that one again.
pub(crate) async fn take(caller: &Caller, receipt: Option<&str>) -> Answer<Updated> {
    let receipt = receipt.map(|it| format!("registry:updated:{it}"));
    let keys = ["registry:updated", FEED, GONE, "registry:cluster"];
    let keys = Vec::from_iter(keys.into_iter().chain(receipt.as_deref()));
    let greeting = caller.read(Command::new("HELLO").args(["3", "IDENTIFY", "warlock-gateway"]));
    let greeting = greeting.await.map_err(|problem| refusal(caller, problem))?;
    let cluster = greeting.field("cluster_id").and_then(Reply::as_str).ok_or_else(unexpected)?;
    for _ in 0..TAKE_ATTEMPTS {
        let Some(reading) = Reading::of(caller, &keys, cluster).await? else { continue };
        let is_idle = reading.position == reading.start && reading.is_cluster_known;
        let is_recorded = reading.is_repeated || (is_idle && receipt.is_none());
        if is_recorded || reading.record(caller, &keys, cluster).await? {
            return reading.finish();
        }
    }
    let detail = "other callers keep taking the changes first; this request has taken none";
    Err(refusal(caller, Problem::new(ErrorCode::TryAgain, detail)))
}

impl Reading {
    /// `None` if another request has taken changes meanwhile.
    async fn of(caller: &Caller, keys: &[&str], cluster: &str) -> Answer<Option<Self>> {
        let mut reading = Self::default();
        for step in 0..FEED_ENTRIES / STEP_ENTRIES {
            let (words, limits) = ([cluster, &reading.position], [STEP_ENTRIES, STEP_BYTES]);
            let [missed, more, repeated, known, start, end, rows] =
                elements(eval(caller, &READ, keys, &words, &limits).await?)?;
            let [missed, more, repeated, known] =
                [missed, more, repeated, known].map(|it| it.as_integer() == Some(1));
            if step > 0 && (text(&start)?, repeated) != (&reading.start, reading.is_repeated) {
                return Ok(None);
            }
            (reading.start, reading.position) = (text(&start)?.into(), text(&end)?.into());
            (reading.is_repeated, reading.is_cluster_known) = (repeated, known);
            (reading.has_missed, reading.has_more) = (reading.has_missed || missed, more);
            if !reading.add_all(rows.into_array().ok_or_else(unexpected)?)? || !more {
                break;
            }
        }
        Ok(Some(reading))
    }

    /// Returns whether all rows fit into the reply.
    fn add_all(&mut self, rows: Vec<Reply>) -> Answer<bool> {
        for row in rows {
            if row.as_array().is_some_and(|it| it.len() == 1) {
                // A flush has taken the position too, so what came before may have been reported.
                (self.found, self.places, self.bytes) = Default::default();
                self.has_missed = true;
                continue;
            }
            let [before, kind, id, stored, status, is_change] = elements(row)?;
            let is_hyperty = text(&kind)? == Kind::Hyperty.name();
            let kind = if is_hyperty { Kind::Hyperty } else { Kind::DataObject };
            let found = Found { kind, id: text(&id)?.to_owned(), stored, status };
            if !self.add(found, is_change.as_integer() == Some(1)) {
                (self.position, self.has_more) = (text(&before)?.to_owned(), true);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns false if the entry must wait for the next reply.
    fn add(&mut self, found: Found, is_change: bool) -> bool {
        match self.places.get(&found.id).map(|place| &mut self.found[*place]) {
            // A reply has one place for a hyperty and a data object with the same id.
            Some(earlier) if earlier.kind != found.kind => return false,
            Some(earlier) => *earlier = found,
            None if !is_change => {}
            None => {
                self.bytes += found.stored.as_bytes().map_or(found.id.len(), <[u8]>::len);
                if self.found.len() == REPLY_RECORDS || self.bytes > REPLY_BYTES {
                    return false;
                }
                self.places.insert(found.id.clone(), self.found.len());
                self.found.push(found);
            }
        }
        true
    }

    /// Moves the shared position. Returns false if another request has come first.
    async fn record(&self, caller: &Caller, keys: &[&str], cluster: &str) -> Answer<bool> {
        let gone = self.found.iter().filter(|it| it.status.is_null());
        let gone = gone.map(|it| format!("{}:{}", it.kind.name(), it.id));
        let times = [RECEIPT_MS, RETENTION_MS].map(|it| it.to_string());
        let rest = Vec::from_iter(times.into_iter().chain(gone));
        let words = [cluster, &self.start, &self.position].into_iter();
        let words = Vec::from_iter(words.chain(rest.iter().map(String::as_str)));
        Ok(eval(caller, &TAKE, keys, &words, &[]).await?.as_integer() == Some(1))
    }

    fn finish(self) -> Answer<Updated> {
        let Self { found, has_missed, has_more, .. } = self;
        let records = found.into_iter().map(|Found { kind, id, stored, status }| {
            record(kind, [Reply::Bulk(id.into()), stored, status])
        });
        Ok(Updated { records: records.collect::<Answer<_>>()?, has_missed, has_more })
    }
}

fn text(reply: &Reply) -> Answer<&str> {
    reply.as_str().ok_or_else(unexpected)
}
