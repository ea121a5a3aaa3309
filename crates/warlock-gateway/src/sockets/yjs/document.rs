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
use warlock_errors::{ErrorCode, HttpError};

use super::worker::Workers;
use crate::auth::Caller;
use crate::limits::{DOCUMENT_BYTES_MAX, MERGE_TIME_MAX, UNCOMPACTED_BYTES};
use crate::link::{Access, Command, Interest, Reply};
use crate::problem::Problem;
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
    caller: Caller,
    workers: Arc<Workers>,
    size: Size,
    /// The ids of the entries of this client that the socket has yet to read.
    own: VecDeque<Bytes>,
    compaction_due: Instant,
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
    pub(super) fn new(key: Bytes, caller: Caller, workers: Arc<Workers>) -> Self {
        let (tail, size, own) = (Tail::new(key, None), Size::default(), VecDeque::new());
        Self { tail, caller, workers, size, own, compaction_due: Instant::now() }
    }

    /// Reads the document for a client that has the state vector `known`.
    pub(super) async fn load(
        &mut self,
        interest: &mut Interest,
        known: Bytes,
    ) -> Result<Loaded, Problem> {
        let _turn = self.workers.loads.acquire().await;
        (self.tail, self.size) = (Tail::new(self.tail.key.clone(), None), Size::default());
        self.own.clear();
        let entries = read_all(&mut self.tail, interest, &mut self.size).await?;
        let mut updates = Vec::from_iter(entries.into_iter().map(|(_, update)| update));
        Ok(match self.workers.merge(known, &updates).await {
            Ok([last, state_vector]) => Loaded { earlier: Vec::new(), last, state_vector },
            // The client can merge them itself.
            Err(reason) => {
                let document = self.tail.key.escape_ascii();
                tracing::warn!(%document, %reason, "a Yjs document cannot be merged");
                let last = updates.pop().unwrap_or(super::EMPTY_UPDATE.into());
                Loaded { earlier: updates, last, state_vector: NOTHING.into() }
            }
        })
    }

    /// The updates of others that were stored since the last call.
    pub(super) async fn follow(&mut self, interest: &mut Interest) -> Result<Vec<Bytes>, Problem> {
        let Page { entries, is_last, is_gone } = self.tail.page(interest).await?;
        if is_gone {
            return Err(deleted());
        } else if !is_last {
            interest.revisit(&self.tail.key);
        }
        let mut updates = Vec::new();
        for entry in entries {
            let (id, update) = self.size.count(entry)?;
            match self.own.iter().position(|own| *own == id) {
                Some(place) => drop(self.own.drain(..=place)),
                None => updates.push(update),
            }
        }
        Ok(updates)
    }

    /// Checks and stores updates. Returns the reason if this client may not change the document.
    ///
    /// # Errors
    /// An update is malformed, in which case those before it are stored, or the outcome is unknown.
    pub(super) async fn append(
        &mut self,
        mut updates: Vec<Bytes>,
    ) -> Result<Option<String>, Problem> {
        if updates.is_empty() {
            return Ok(None);
        }
        let fault = self.workers.keep_valid(&mut updates).await?;
        let bytes =
            self.size.merged + self.size.updates + updates.iter().map(Bytes::len).sum::<usize>();
        self.compact_if_due();
        if bytes > DOCUMENT_BYTES_MAX {
            return Ok(Some(format!("a document has at most {DOCUMENT_BYTES_MAX} bytes")));
        }
        let add = |update: &Bytes| {
            let command = Command::new("XADD").arg(&self.tail.key);
            // An update is of no use without the entries that it builds on.
            let command = command.args(self.tail.has_begun().then_some("NOMKSTREAM"));
            command.arg("*").arg(UPDATE).arg(update)
        };
        for reply in self.caller.pipeline(Access::Write, updates.iter().map(add).collect()).await? {
            match reply.into_result() {
                Ok(Reply::Bulk(id)) => self.own.push_back(id),
                Ok(_) => return Err(deleted()),
                Err(it) if it.is(ErrorCode::NoPerm) => return Ok(Some(it.detail().to_owned())),
                Err(problem) => return Err(problem),
            }
        }
        self.own.drain(..self.own.len().saturating_sub(2 * super::BATCH_MAX));
        fault.map_or(Ok(None), Err)
    }

    /// Only a client that writes does this, because it needs the same rights.
    fn compact_if_due(&mut self) {
        if !self.size.is_due() || Instant::now() < self.compaction_due {
            return;
        }
        self.compaction_due = Instant::now() + COMPACTION_PAUSE;
        let (key, caller) = (self.tail.key.clone(), self.caller.clone());
        let workers = Arc::clone(&self.workers);
        tokio::spawn(async move {
            if let Err(problem) = compact(&key, &caller, &workers).await
                && workers.may_warn()
            {
                let (document, reason) = (key.escape_ascii(), problem.detail().escape_debug());
                tracing::warn!(%document, %reason, "a Yjs document cannot be compacted");
            }
        });
    }
}

impl Size {
    /// The id and the update of an entry.
    fn count(&mut self, entry: Entry) -> Result<(Bytes, Bytes), Problem> {
        match &entry.fields[..] {
            [name, _] if name == UPDATE => self.updates += entry.bytes(),
            [name, _] if name == MERGED => *self = Self { merged: entry.bytes(), updates: 0 },
            _ => {
                let detail = "the key holds a stream that is no Yjs document: choose another name";
                return Err(Problem::new(HttpError::InvalidRequest, detail));
            }
        }
        Ok((entry.id, entry.fields[1].clone()))
    }

    /// Every reader gets the merger, so it is made only when the updates are as long as the last.
    fn is_due(self) -> bool {
        let room = DOCUMENT_BYTES_MAX.saturating_sub(self.merged);
        self.updates > self.merged.min(room / 2).max(UNCOMPACTED_BYTES)
    }
}

async fn read_all(
    tail: &mut Tail,
    interest: &mut Interest,
    size: &mut Size,
) -> Result<Vec<(Bytes, Bytes)>, Problem> {
    let (mut all, mut bytes) = (Vec::new(), 0);
    loop {
        let Page { entries, is_last, is_gone } = tail.page(interest).await?;
        bytes += entries.iter().map(Entry::bytes).sum::<usize>();
        if is_gone {
            return Err(deleted());
        } else if bytes > 4 * DOCUMENT_BYTES_MAX {
            let detail = "the stream is too long to be a document";
            return Err(Problem::new(HttpError::ReplyTooLarge, detail));
        }
        for entry in entries {
            all.push(size.count(entry)?);
        }
        if is_last {
            return Ok(all);
        }
    }
}

async fn compact(key: &Bytes, caller: &Caller, workers: &Workers) -> Result<(), Problem> {
    let _turn = workers.loads.acquire().await;
    let lock = [key, &b":compaction"[..]].concat();
    let owner = format!("gateway-{:016x}", getrandom::u64().unwrap_or_default());
    let acquire = Command::new("LOCK.ACQUIRE").arg(&lock).arg(owner).arg("PX");
    let grant = caller.write(acquire.number(2 * MERGE_TIME_MAX.as_millis())).await?;
    let Some(token) = grant.as_integer() else { return Ok(()) };
    let (mut tail, mut size) = (Tail::new(key.clone(), None), Size::default());
    let entries = read_all(&mut tail, &mut caller.pool().interest()?, &mut size).await?;
    let (ids, updates): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
    if let Some(next) = ids.last().filter(|_| size.is_due()).and_then(|id| id_after(id)) {
        // After a failure the lock stays until it expires, which paces the next attempts.
        let merged = workers.merge(NOTHING.into(), &updates).await;
        let [merged, _] = merged.map_err(|reason| Problem::new(HttpError::Internal, reason))?;
        let add = Command::new("LOCK.GUARD").arg(&lock).number(token).arg("XADD").arg(key);
        caller.write(add.args(["NOMKSTREAM", "MINID", &next, "*"]).arg(MERGED).arg(merged)).await?;
    }
    caller.write(Command::new("LOCK.RELEASE").arg(&lock).number(token)).await.map(drop)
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
