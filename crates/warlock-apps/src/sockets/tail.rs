//! Reads a stream page by page, from a position on.

use bytes::Bytes;
use warlock_bridge::link::{Command, Interest, IntoResult as _, Reply};
use warlock_bridge::problem::Problem;
use warlock_errors::HttpError;

use crate::limits::{STREAM_PAGE_BYTES, STREAM_PAGE_ENTRIES};

/// Entries of the first page, before their length is known.
const FIRST_COUNT: usize = 8;

pub(crate) struct Tail {
    pub(crate) key: Bytes,
    /// The id of the last entry that was read.
    position: Option<Bytes>,
    /// The position is that of an entry, and not one that the client has named.
    has_read: bool,
    /// How many entries to ask for, so that they about fill a page.
    count: usize,
}

pub(crate) struct Entry {
    pub(crate) id: Bytes,
    /// Names and values in turn.
    pub(crate) fields: Vec<Bytes>,
}

pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    /// The stream had no more.
    pub(crate) is_last: bool,
    /// The stream whose entries were read before no longer exists, or has lost its newest entries.
    pub(crate) is_gone: bool,
}

impl Tail {
    pub(crate) const fn new(key: Bytes, position: Option<Bytes>) -> Self {
        Self { key, position, has_read: false, count: FIRST_COUNT }
    }

    pub(crate) const fn has_begun(&self) -> bool {
        self.position.is_some()
    }

    /// The next entries. Any later change of the stream is news for `interest`.
    pub(crate) async fn page(&mut self, interest: &mut Interest) -> Result<Page, Problem> {
        let start =
            self.position.as_ref().map_or_else(|| b"-".to_vec(), |id| [b"(", &id[..]].concat());
        let replies = loop {
            let range = Command::new("XRANGE").arg(&self.key).arg(&start).args(["+", "COUNT"]);
            let commands = [Command::new("EXISTS").arg(&self.key), range.number(self.count)];
            match interest.read(&self.key, &commands).await {
                Err(problem) if is_for_length(&problem) && self.count > 1 => {
                    self.count = 1;
                }
                replies => break replies?,
            }
        };
        let unexpected = || Problem::unexpected("XRANGE");
        let [exists, range] = <[Reply; 2]>::try_from(replies).map_err(|_| unexpected())?;
        let entries = range.into_result()?.into_array().ok_or_else(unexpected)?.into_iter();
        let entries: Vec<_> =
            entries.map(Entry::of).collect::<Option<_>>().ok_or_else(unexpected)?;
        let is_gone = self.has_begun() && exists.into_result()?.as_integer() == Some(0);
        let is_gone = is_gone || (entries.is_empty() && self.is_rewound(interest).await?);
        let is_last = entries.len() < self.count;
        if let Some(last) = entries.last() {
            let mean = entries.iter().map(Entry::bytes).sum::<usize>() / entries.len();
            self.count =
                (STREAM_PAGE_BYTES / mean).clamp(2, STREAM_PAGE_ENTRIES.min(4 * self.count));
            (self.position, self.has_read) = (Some(last.id.clone()), true);
        }
        Ok(Page { entries, is_last, is_gone })
    }

    /// Whether the stream ends before the last entry that was read, as when an older copy has
    /// replaced it.
    async fn is_rewound(&self, interest: &mut Interest) -> Result<bool, Problem> {
        let Some(id) = self.position.as_ref().filter(|_| self.has_read) else { return Ok(false) };
        let rest = Command::new("XRANGE").arg(&self.key).arg(id).args(["+", "COUNT", "1"]);
        let reply = interest.read(&self.key, &[rest]).await?.pop();
        Ok(reply.and_then(Reply::into_array).is_some_and(|it| it.is_empty()))
    }
}

/// Whether a shorter page may succeed.
fn is_for_length(problem: &Problem) -> bool {
    problem.is(HttpError::ReplyTooLarge) || problem.is(HttpError::GatewayBusy)
}

impl Entry {
    fn of(reply: Reply) -> Option<Self> {
        let [id, fields] = <[Reply; 2]>::try_from(reply.into_array()?).ok()?;
        let fields = fields.into_array()?.into_iter().map(Reply::into_bytes).collect::<Option<_>>();
        Some(Self { id: id.into_bytes()?, fields: fields? })
    }

    /// About what it takes in the store.
    pub(crate) fn bytes(&self) -> usize {
        const OVERHEAD: usize = 32;
        OVERHEAD + self.fields.iter().map(Bytes::len).sum::<usize>()
    }
}
