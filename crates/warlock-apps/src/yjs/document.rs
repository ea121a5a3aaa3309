//! A Yjs document in the store: a stream whose entries have one field, `update` or `merged`.
//!
//! To compact it, one command adds the merger of all entries and trims those. A reader whose
//! position is trimmed away thus finds what it has missed further on, and needs to know nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use tokio::time::Instant;
use warlock_bridge::auth::Caller;
use warlock_bridge::budget::{Purpose, Reservation};
use warlock_bridge::link::{Access, Command, Interest, IntoResult as _, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::{ErrorCode, HttpError};
use warlock_resp::text::decode;

use super::worker::Merger;
use crate::limits::{DOCUMENT_BYTES_MAX, MERGE_TIME_MAX, STORED_BYTES_MAX, UNCOMPACTED_BYTES};
use crate::sockets::tail::{Entry, Page, Tail};

const UPDATE: &[u8] = b"update";
const MERGED: &[u8] = b"merged";

/// A state vector that knows no client.
const NOTHING: &[u8] = &[0];

/// The time between two attempts of one socket to compact its document.
const COMPACTION_PAUSE: Duration = Duration::from_secs(1);

/// The document as one socket knows it.
pub(super) struct Document {
    tail: Tail,
    source: Source,
    size: Size,
    /// The ids of the entries of this client that the socket has yet to read.
    own: VecDeque<Bytes>,
    compaction_due: Instant,
}

/// Where a document is, and who reads it.
#[derive(Clone)]
struct Source {
    key: Bytes,
    caller: Caller,
    merger: Arc<Merger>,
}

/// All entries of a document.
struct Contents {
    updates: Vec<Bytes>,
    last_id: Option<Bytes>,
    size: Size,
    _memory: Reservation,
}

/// An entry that another client or a compaction has added.
pub(super) struct Added {
    pub(super) update: Bytes,
    pub(super) is_merged: bool,
}

/// Why updates were not stored.
pub(super) enum Refusal {
    Full,
    /// With the node's reason.
    Denied(String),
}

/// What a client gets in answer to its state vector.
pub(super) struct Loaded {
    pub(super) earlier: Vec<Bytes>,
    pub(super) last: Bytes,
    pub(super) state_vector: Bytes,
}

/// Bytes of the newest merged entry, and of the updates behind it.
#[derive(Clone, Copy, Default)]
struct Size {
    merged: usize,
    updates: usize,
}

impl Document {
    pub(super) fn new(key: Bytes, caller: Caller, merger: Arc<Merger>) -> Self {
        let (tail, size, own) = (Tail::new(key.clone(), None), Size::default(), VecDeque::new());
        let source = Source { key, caller, merger };
        Self { tail, source, size, own, compaction_due: Instant::now() }
    }

    /// Reads the document for a client that has the state vector `known`.
    pub(super) async fn load(
        &mut self,
        interest: &mut Interest,
        known: &[u8],
    ) -> Result<Loaded, Problem> {
        let Source { key, merger, .. } = &self.source;
        let _turn = merger.loads.acquire().await;
        self.tail = Tail::new(key.clone(), None);
        self.own.clear();
        let Contents { mut updates, size, _memory, .. } =
            self.source.read_from(&mut self.tail, interest).await?;
        self.size = size;
        Ok(match merger.merge(known, &updates).await {
            Ok([last, state_vector]) => Loaded { earlier: Vec::new(), last, state_vector },
            // The client can merge them itself.
            Err(reason) => {
                let document = decode(key);
                tracing::warn!(%document, %reason, "a Yjs document cannot be merged");
                let last = updates.pop().unwrap_or(super::EMPTY_UPDATE.into());
                Loaded { earlier: updates, last, state_vector: NOTHING.into() }
            }
        })
    }

    /// What the document would have beyond `known` with these `updates`, and its state vector.
    /// `None` if it cannot be merged.
    pub(super) async fn try_merge(
        &self,
        known: &[u8],
        updates: &[Bytes],
    ) -> Result<Option<[Bytes; 2]>, Problem> {
        let _turn = self.source.merger.loads.acquire().await;
        let mut contents = self.source.read().await?;
        contents.updates.extend_from_slice(updates);
        Ok(self.source.merger.merge(known, &contents.updates).await.ok())
    }

    /// Whether `update`, which has no blocks, deletes nothing that the document still has.
    pub(super) async fn has_deletions_of(
        &self,
        known: &[u8],
        update: &Bytes,
    ) -> Result<bool, Problem> {
        let merger = &self.source.merger;
        let _turn = merger.loads.acquire().await;
        let mut contents = self.source.read().await?;
        let before = merger.merge(known, &contents.updates).await;
        contents.updates.push(update.clone());
        Ok(before.is_ok() && before == merger.merge(known, &contents.updates).await)
    }

    /// The entries of others that were stored since the last call.
    pub(super) async fn follow(&mut self, interest: &mut Interest) -> Result<Vec<Added>, Problem> {
        let Page { entries, is_last, is_gone } = self.tail.page(interest).await?;
        if is_gone {
            return Err(deleted());
        } else if !is_last {
            interest.revisit(&self.tail.key);
        }
        let mut all = Vec::new();
        for entry in entries {
            let added = self.size.count(&entry)?;
            match self.own.iter().position(|own| *own == entry.id) {
                Some(place) => drop(self.own.drain(..=place)),
                None => all.push(added),
            }
        }
        Ok(all)
    }

    /// Stores valid updates. Those without blocks only delete, and a full document takes them too.
    pub(super) async fn append(
        &mut self,
        updates: &[Bytes],
        have_blocks: bool,
    ) -> Result<Option<Refusal>, Problem> {
        if updates.is_empty() {
            return Ok(None);
        }
        let bytes =
            self.size.merged + self.size.updates + updates.iter().map(Bytes::len).sum::<usize>();
        let may_be_full = bytes > DOCUMENT_BYTES_MAX;
        let is_full =
            bytes > STORED_BYTES_MAX || (may_be_full && have_blocks && !self.fits(updates).await?);
        let refusal = if is_full { Some(Refusal::Full) } else { self.add(updates).await? };
        if self.size.is_due() || (may_be_full && refusal.is_none()) || bytes > STORED_BYTES_MAX {
            self.start_compaction(may_be_full);
        }
        Ok(refusal)
    }

    async fn fits(&self, updates: &[Bytes]) -> Result<bool, Problem> {
        let merged = self.try_merge(NOTHING, updates).await?;
        Ok(merged.is_some_and(|[whole, _]| whole.len() <= DOCUMENT_BYTES_MAX))
    }

    async fn add(&mut self, updates: &[Bytes]) -> Result<Option<Refusal>, Problem> {
        let add = |update: &Bytes| {
            let command = Command::new("XADD").arg(&self.tail.key);
            // An update is of no use without the entries that it builds on.
            let command = command.args(self.tail.has_begun().then_some("NOMKSTREAM"));
            command.arg("*").arg(UPDATE).arg(update)
        };
        let commands = updates.iter().map(add).collect();
        for reply in self.source.caller.pipeline(Access::Write, commands).await? {
            match reply.into_result() {
                Ok(Reply::Bulk(id)) => self.own.push_back(id.into()),
                Ok(_) => return Err(deleted()),
                Err(it) if it.is(ErrorCode::NoPerm) => {
                    return Ok(Some(Refusal::Denied(it.detail().to_owned())));
                }
                Err(problem) => return Err(problem),
            }
        }
        self.own.drain(..self.own.len().saturating_sub(2 * super::BATCH_MAX));
        Ok(None)
    }

    /// Only a client that writes does this, because it needs the same rights.
    fn start_compaction(&mut self, is_urgent: bool) {
        if Instant::now() < self.compaction_due {
            return;
        }
        self.compaction_due = Instant::now() + COMPACTION_PAUSE;
        let source = self.source.clone();
        tokio::spawn(async move {
            if let Err(problem) = source.compact(is_urgent).await
                && source.merger.may_warn()
            {
                let document = decode(&source.key);
                let reason = problem.detail();
                tracing::warn!(%document, %reason, "a Yjs document cannot be compacted");
            }
        });
    }
}

impl Size {
    fn count(&mut self, entry: &Entry) -> Result<Added, Problem> {
        match &entry.fields[..] {
            [name, _] if name == UPDATE => self.updates += entry.bytes(),
            [name, _] if name == MERGED => *self = Self { merged: entry.bytes(), updates: 0 },
            _ => {
                let detail = "the key holds a stream that is no Yjs document: choose another name";
                return Err(Problem::new(HttpError::InvalidRequest, detail));
            }
        }
        Ok(Added { update: entry.fields[1].clone(), is_merged: entry.fields[0] == MERGED })
    }

    /// Every reader gets the merger, so it is made only when the updates are as long as the last.
    fn is_due(self) -> bool {
        let room = DOCUMENT_BYTES_MAX.saturating_sub(self.merged);
        self.updates > self.merged.min(room / 2).max(UNCOMPACTED_BYTES)
    }
}

impl Source {
    async fn read(&self) -> Result<Contents, Problem> {
        let mut interest = self.caller.pool().interest()?;
        self.read_from(&mut Tail::new(self.key.clone(), None), &mut interest).await
    }

    async fn read_from(
        &self,
        tail: &mut Tail,
        interest: &mut Interest,
    ) -> Result<Contents, Problem> {
        let (mut updates, mut size, mut last_id, mut bytes) =
            (Vec::new(), Size::default(), None, 0);
        let mut memory = self.caller.pool().budget().reservation();
        loop {
            let Page { entries, is_last, is_gone } = tail.page(interest).await?;
            bytes += entries.iter().map(Entry::bytes).sum::<usize>();
            if is_gone {
                return Err(deleted());
            } else if bytes > STORED_BYTES_MAX + DOCUMENT_BYTES_MAX {
                let detail = "the stream is too long to be a document";
                return Err(Problem::new(HttpError::ReplyTooLarge, detail));
            }
            memory.grow_to(bytes, Purpose::Other).map_err(Problem::no_memory)?;
            for entry in entries {
                updates.push(size.count(&entry)?.update);
                last_id = Some(entry.id);
            }
            if is_last {
                // Updates that were stored during a compaction precede its merged entry.
                size.updates = bytes - size.merged;
                return Ok(Contents { updates, last_id, size, _memory: memory });
            }
        }
    }

    /// Unless it `is_urgent`, it does nothing if another gateway has just done it.
    async fn compact(&self, is_urgent: bool) -> Result<(), Problem> {
        let Self { key, caller, merger } = self;
        let _turn = merger.loads.acquire().await;
        let lock = [key, &b":compaction"[..]].concat();
        let owner = format!("gateway-{:016x}", getrandom::u64().unwrap_or_default());
        let acquire = Command::new("LOCK.ACQUIRE").arg(&lock).arg(owner).arg("PX");
        let grant = caller.write(acquire.number(2 * MERGE_TIME_MAX.as_millis())).await?;
        let Some(token) = grant.as_integer() else { return Ok(()) };
        // After a failure the lock stays until it expires, which paces the next attempts.
        for is_urgent in [is_urgent, false] {
            let Some((merged, next)) = self.merge_if_due(is_urgent).await? else { break };
            let is_large = merged.len() > DOCUMENT_BYTES_MAX / 2;
            let add = Command::new("LOCK.GUARD").arg(&lock).number(token).arg("XADD").arg(key);
            let add = add.args(["NOMKSTREAM", "MINID", &next, "*"]).arg(MERGED).arg(merged);
            caller.write(add).await?;
            // No socket counts the updates that came meanwhile. They may have filled a large one.
            if !is_large {
                break;
            }
        }
        caller.write(Command::new("LOCK.RELEASE").arg(&lock).number(token)).await.map(drop)
    }

    /// The merger of all entries, and the first id that it does not cover.
    async fn merge_if_due(&self, is_urgent: bool) -> Result<Option<(Bytes, String)>, Problem> {
        let Contents { updates, last_id, size, _memory } = self.read().await?;
        let is_due = size.is_due() || (is_urgent && updates.len() > 1);
        let Some(next) = last_id.filter(|_| is_due).and_then(|id| id_after(&id)) else {
            return Ok(None);
        };
        let merged = self.merger.merge(NOTHING, &updates).await;
        let [merged, _] = merged.map_err(|reason| Problem::new(HttpError::Internal, reason))?;
        Ok(Some((merged, next)))
    }
}

fn id_after(id: &[u8]) -> Option<String> {
    let (ms, sequence) = str::from_utf8(id).ok()?.split_once('-')?;
    Some(format!("{ms}-{}", sequence.parse::<u64>().ok()?.checked_add(1)?))
}

/// The client connects again, and then uploads what it has.
fn deleted() -> Problem {
    let problem = Problem::new(HttpError::NotFound, "the document was deleted");
    problem.with_status(StatusCode::SERVICE_UNAVAILABLE)
}
